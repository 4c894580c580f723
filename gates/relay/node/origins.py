"""Requests to a chain's origin, the node that publishes it, for events that no neighbor has.

The tracker issues a ticket for a temporary link to the origin. The link is kept for `_REPLY_WAIT_S` after the
request, and then
closes like any other idle link.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from triplewire.broker.telemetry.logs import FAILURE
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.gaps import Want
from triplewire.gates.relay.protocol.messages import Join, Wanted, encode
from triplewire.gates.relay.protocol.statuses import Neighbour
from triplewire.gates.relay.protocol.tickets import Certificate

from .links import Links
from .trackers import Trackers

log = logging.getLogger("triplewire.gates.relay")

_MAX_CONCURRENT_ORIGINS: Final = 4
_REPLY_WAIT_S: Final = 2.0  # also the minimum time between two requests to one origin


class Origins:
    """Requests missing events from the nodes that published them.

    Each request also costs a request to the tracker, so only a few run at a time, however many gaps a
    publisher causes.
    """

    def __init__(
        self, node: str, dial_timeout_s: float, trackers: Trackers, links: Links, counters: NodeCounts
    ) -> None:
        self._node = node
        self._dial_timeout_s = dial_timeout_s
        self._tracked = trackers
        self._links = links
        self._counters = counters
        self._asked: dict[str, asyncio.Task[None]] = {}  # by origin
        self._dial_targets: dict[str, tuple[Neighbour, asyncio.Event]] = {}
        self._closed = False

    def __contains__(self, peer: str) -> bool:
        return peer in self._dial_targets

    def target(self, peer: str) -> Neighbour | None:
        """Return the URL and ticket of an origin that is being asked, or None for any other peer."""
        return self._dial_targets[peer][0] if peer in self._dial_targets else None

    def opened(self, peer: str) -> None:
        """Wake up the request that is waiting for a link to `peer`, if there is one."""
        if peer in self._dial_targets:
            self._dial_targets[peer][1].set()

    def ask(self, certificate: Certificate, gap_request: Want) -> None:
        """Ask a chain's origin to resend events, unless it is being asked already. It replies like a neighbor."""
        peer = certificate.node
        if (
            self._closed
            or peer == self._node
            or peer in self._asked
            or len(self._asked) >= _MAX_CONCURRENT_ORIGINS
        ):
            return
        message = Wanted(gap_request.chain, gap_request.first, gap_request.last)
        self._asked[peer] = asyncio.create_task(self._run_request(certificate, message))

    async def _run_request(self, certificate: Certificate, message: Wanted) -> None:
        peer = certificate.node
        try:
            target = await self._tracked.origin(certificate.stream, certificate.chain.hex())
            if target is not None and target.node == peer:
                await self._connect_and_send(target, Join(certificate.stream, target.ticket), message)
            await asyncio.sleep(_REPLY_WAIT_S)
        except TimeoutError:
            log.info("cannot reach %s, the origin of a chain of %s", peer, certificate.stream, extra=FAILURE)
        finally:
            self._dial_targets.pop(peer, None)
            del self._asked[peer]

    async def _connect_and_send(self, target: Neighbour, join: Join, message: Wanted) -> None:
        link_opened = asyncio.Event()
        self._dial_targets[target.node] = (target, link_opened)
        if self._links.get(target.node) is None:
            self._links.dial(target.node)
            async with asyncio.timeout(self._dial_timeout_s):
                await link_opened.wait()
        link = self._links.get(target.node)
        if link is not None:
            self._counters.origins += 1
            link.send(encode(join))
            link.send(encode(message))

    async def close(self) -> None:
        """Cancel the running requests, and accept no new ones."""
        self._closed = True
        for task in self._asked.values():
            task.cancel()
        await asyncio.gather(*self._asked.values(), return_exceptions=True)
