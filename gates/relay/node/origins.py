"""Asks the node where a chain begins for what no neighbour has: a tracker gives a ticket for one link with it.

The link is wanted until `_ANSWER_S` after the question; then it is closed like any that nobody wants.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.gaps import Want
from triplewire.gates.relay.protocol.messages import Join, Wanted, encode
from triplewire.gates.relay.protocol.statuses import Neighbour
from triplewire.gates.relay.protocol.tickets import Certificate

from .links import Links
from .trackers import Trackers

log = logging.getLogger("triplewire.gates.relay")

_MOST: Final = 4  # nodes at a time that are asked
_ANSWER_S: Final = 2.0  # for the answer, and before the next question to the same node


class Origins:
    """Asks origins for `node`; each question costs the tracker a request, so there are few, whoever publishes what gaps."""

    def __init__(
        self, node: str, dial_s: float, tracked: Trackers, links: Links, counted: NodeCounts
    ) -> None:
        """`dial_s`: see `relay.dial_s`."""
        self._node = node
        self._dial_s = dial_s
        self._tracked = tracked
        self._links = links
        self._counted = counted
        self._asked: dict[str, asyncio.Task[None]] = {}  # by node
        self._dialled: dict[str, tuple[Neighbour, asyncio.Event]] = {}
        self._closed = False

    def __contains__(self, peer: str) -> bool:
        return peer in self._dialled

    def target(self, peer: str) -> Neighbour | None:
        """Where to dial a node that is asked; None where it is not."""
        return self._dialled[peer][0] if peer in self._dialled else None

    def opened(self, peer: str) -> None:
        """There is a link to that node."""
        if peer in self._dialled:
            self._dialled[peer][1].set()

    def ask(self, certificate: Certificate, want: Want) -> None:
        """Ask where this chain begins, if that node is not asked already; the answer comes like that of a neighbour."""
        peer = certificate.node
        if self._closed or peer == self._node or peer in self._asked or len(self._asked) >= _MOST:
            return
        wanted = Wanted(want.chain, want.first, want.last)
        self._asked[peer] = asyncio.create_task(self._ask(certificate, wanted))

    async def _ask(self, certificate: Certificate, wanted: Wanted) -> None:
        peer = certificate.node
        try:
            target = await self._tracked.origin(certificate.stream, certificate.chain.hex())
            if target is not None and target.node == peer:
                await self._ask_there(target, Join(certificate.stream, target.ticket), wanted)
            await asyncio.sleep(_ANSWER_S)
        except TimeoutError:
            log.info("! %s, where a chain of %s begins, can't be reached", peer, certificate.stream)
        finally:
            self._dialled.pop(peer, None)
            del self._asked[peer]

    async def _ask_there(self, target: Neighbour, join: Join, wanted: Wanted) -> None:
        there = asyncio.Event()
        self._dialled[target.node] = (target, there)
        if self._links.get(target.node) is None:
            self._links.dial(target.node)
            async with asyncio.timeout(self._dial_s):
                await there.wait()
        link = self._links.get(target.node)
        if link is not None:
            self._counted.origins += 1
            link.send(encode(join))
            link.send(encode(wanted))

    async def close(self) -> None:
        """Ask nobody any more."""
        self._closed = True
        for task in self._asked.values():
            task.cancel()
        await asyncio.gather(*self._asked.values(), return_exceptions=True)
