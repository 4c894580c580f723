"""Requests to a chain's origin, the node that publishes it, for events that no neighbor has.

The tracker issues a ticket for a temporary link to the origin. The link is kept for `_REPLY_WAIT_S` after the
request, and then closes like any other idle link.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from triplewire.broker.telemetry.logs import FAILURE
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.gaps import GapRequest
from triplewire.gates.relay.protocol.messages import JoinMessage, ResendRequest, encode_message
from triplewire.gates.relay.protocol.statuses import Neighbor
from triplewire.gates.relay.protocol.tickets import ChainCertificate

from .links import LinkManager
from .trackers import TrackerSessions

log = logging.getLogger("triplewire.gates.relay")

_MAX_CONCURRENT_ORIGINS: Final = 4
_REPLY_WAIT_S: Final = 2.0  # also the minimum time between two requests to one origin


class OriginRequester:
    """Requests missing events from the nodes that published them.

    Each request also costs a request to the tracker, so only a few run at a time, however many gaps a
    publisher causes.
    """

    def __init__(
        self,
        node: str,
        dial_timeout_s: float,
        trackers: TrackerSessions,
        links: LinkManager,
        counters: NodeCounts,
    ) -> None:
        self._node = node
        self._dial_timeout_s = dial_timeout_s
        self._trackers = trackers
        self._links = links
        self._counters = counters
        self._request_tasks: dict[str, asyncio.Task[None]] = {}  # by origin
        self._dial_targets: dict[str, tuple[Neighbor, asyncio.Event]] = {}
        self._is_closed = False

    def __contains__(self, peer: str) -> bool:
        return peer in self._dial_targets

    def get_dial_target(self, peer: str) -> Neighbor | None:
        """Return the URL and ticket of an origin that is being asked, or None for any other peer."""
        return self._dial_targets[peer][0] if peer in self._dial_targets else None

    def on_link_opened(self, peer: str) -> None:
        """Wake up the request that is waiting for a link to `peer`, if there is one."""
        if peer in self._dial_targets:
            self._dial_targets[peer][1].set()

    def request_events(self, certificate: ChainCertificate, gap_request: GapRequest) -> None:
        """Ask a chain's origin to resend events, unless it is being asked already. It replies like a neighbor."""
        peer = certificate.node
        if (
            self._is_closed
            or peer == self._node
            or peer in self._request_tasks
            or len(self._request_tasks) >= _MAX_CONCURRENT_ORIGINS
        ):
            return
        message = ResendRequest(gap_request.chain, gap_request.first, gap_request.last)
        self._request_tasks[peer] = asyncio.create_task(self._run_request(certificate, message))

    async def _run_request(self, certificate: ChainCertificate, message: ResendRequest) -> None:
        peer = certificate.node
        try:
            target = await self._trackers.find_origin(certificate.stream, certificate.chain.hex())
            if target is not None and target.node == peer:
                await self._connect_and_send(target, JoinMessage(certificate.stream, target.ticket), message)
            await asyncio.sleep(_REPLY_WAIT_S)
        except TimeoutError:
            log.info("cannot reach %s, the origin of a chain of %s", peer, certificate.stream, extra=FAILURE)
        finally:
            self._dial_targets.pop(peer, None)
            del self._request_tasks[peer]

    async def _connect_and_send(self, target: Neighbor, join: JoinMessage, message: ResendRequest) -> None:
        link_opened = asyncio.Event()
        self._dial_targets[target.node] = (target, link_opened)
        if self._links.get(target.node) is None:
            self._links.dial(target.node)
            async with asyncio.timeout(self._dial_timeout_s):
                await link_opened.wait()
        link = self._links.get(target.node)
        if link is not None:
            self._counters.origins += 1
            link.send(encode_message(join))
            link.send(encode_message(message))

    async def close(self) -> None:
        """Cancel the running requests, and accept no new ones."""
        self._is_closed = True
        for task in self._request_tasks.values():
            task.cancel()
        await asyncio.gather(*self._request_tasks.values(), return_exceptions=True)
