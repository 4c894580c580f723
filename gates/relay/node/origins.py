"""Requests to a chain's origin, the node that publishes it, for events that no neighbor has.

The tracker issues a ticket for a temporary link to the origin. The link is kept for `_RESEND_REPLY_WAIT_S` after the
request, and then closes like any other idle link.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.chains.gaps import MissingEventsRequest
from triplewire.gates.relay.protocol.messages import JoinStreamMessage, ResendRequest, encode_message
from triplewire.gates.relay.protocol.statuses import NeighborContact
from triplewire.gates.relay.protocol.tickets import PublisherChainCertificate

from .links import LinkManager
from .trackers import TrackerSessions

log = logging.getLogger("triplewire.gates.relay")

_MAX_CONCURRENT_PUBLISHER_REQUESTS: Final = 4
_RESEND_REPLY_WAIT_S: Final = 2.0  # also the minimum time between two requests to one origin


class PublisherResendRequester:
    """Requests missing events from the nodes that published them.

    Each request also costs a request to the tracker, so only a few run at a time, however many gaps a
    publisher causes.
    """

    def __init__(
        self,
        node_id: str,
        dial_timeout_s: float,
        tracker_sessions: TrackerSessions,
        link_manager: LinkManager,
        counters: RelayNodeCounters,
    ) -> None:
        self._node_id = node_id
        self._dial_timeout_s = dial_timeout_s
        self._tracker_sessions = tracker_sessions
        self._link_manager = link_manager
        self._counters = counters
        self._request_tasks: dict[str, asyncio.Task[None]] = {}  # by origin
        self._publishers_being_contacted: dict[str, tuple[NeighborContact, asyncio.Event]] = {}
        self._is_closed = False

    def __contains__(self, peer: str) -> bool:
        return peer in self._publishers_being_contacted

    def get_publisher_url_and_ticket(self, peer: str) -> NeighborContact | None:
        """Return the URL and link ticket of a publishing relay that is being asked for events, or else None."""
        return self._publishers_being_contacted[peer][0] if peer in self._publishers_being_contacted else None

    def on_link_opened(self, peer: str) -> None:
        """Wake up the request that is waiting for a link to `peer`, if there is one."""
        if peer in self._publishers_being_contacted:
            self._publishers_being_contacted[peer][1].set()

    def request_missing_events(self, certificate: PublisherChainCertificate, gap_request: MissingEventsRequest) -> None:
        """Ask the relay that published some missing events to resend them, unless it is being asked already.

        The publishing relay replies like a neighbor.
        """
        peer = certificate.node_id
        if (
            self._is_closed
            or peer == self._node_id
            or peer in self._request_tasks
            or len(self._request_tasks) >= _MAX_CONCURRENT_PUBLISHER_REQUESTS
        ):
            return
        message = ResendRequest(gap_request.chain_id, gap_request.first_event_number, gap_request.last_event_number)
        self._request_tasks[peer] = asyncio.create_task(self._run_request(certificate, message))

    async def _run_request(self, certificate: PublisherChainCertificate, message: ResendRequest) -> None:
        peer = certificate.node_id
        try:
            target = await self._tracker_sessions.find_publishing_node(
                certificate.stream_name, certificate.chain_id.hex()
            )
            if target is not None and target.node == peer:
                await self._connect_and_send(target, JoinStreamMessage(certificate.stream_name, target.ticket), message)
            await asyncio.sleep(_RESEND_REPLY_WAIT_S)
        except TimeoutError:
            log.info(
                "cannot reach %s, the origin of a chain of %s",
                peer,
                certificate.stream_name,
                extra=FAILED_REQUEST_LOG_EXTRA,
            )
        finally:
            self._publishers_being_contacted.pop(peer, None)
            del self._request_tasks[peer]

    async def _connect_and_send(self, target: NeighborContact, join: JoinStreamMessage, message: ResendRequest) -> None:
        link_opened = asyncio.Event()
        self._publishers_being_contacted[target.node] = (target, link_opened)
        if self._link_manager.get(target.node) is None:
            self._link_manager.dial(target.node)
            async with asyncio.timeout(self._dial_timeout_s):
                await link_opened.wait()
        link = self._link_manager.get(target.node)
        if link is not None:
            self._counters.origins += 1
            link.send_control_message(encode_message(join))
            link.send_control_message(encode_message(message))

    async def close(self) -> None:
        """Cancel the running requests, and accept no new ones."""
        self._is_closed = True
        for task in self._request_tasks.values():
            task.cancel()
        await asyncio.gather(*self._request_tasks.values(), return_exceptions=True)
