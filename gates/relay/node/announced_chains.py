"""What neighbours say of chains, and ask for: each goes to the stream that the chain is of, as its certificate says.

What is said of a chain without a good certificate waits until that has been had from whoever said it (`CertificateRequests`).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from triplewire.broker.errors import Unauthorized
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.neighbours import PeerLink
from triplewire.gates.relay.protocol.messages import (
    MOST_NEEDED,
    Absent,
    Certified,
    Head,
    Heads,
    Need,
    Wanted,
    encode,
)
from triplewire.gates.relay.protocol.tickets import TrackerKeys

from .membership import Membership

_ANSWER_S: Final = 1.0
_TRIES: Final = 3  # who says that there is a chain may have made it up
_MOST_TELLERS: Final = 8
_MOST_LINKS: Final = 8  # that may speak of as many chains as there may be; where there are more, of fewer
_PARCEL_S: Final = 1.0  # between two parcels of a link whose chains are asked for


class AnnouncedChains:
    """Routes messages about chains to `members`, by stream; `chains` are certified, at most `most` others are asked of a link."""

    def __init__(
        self,
        members: Mapping[str, Membership],
        chains: MutableMapping[bytes, Membership],
        keys: TrackerKeys,
        counted: NodeCounts,
        most: int,
    ) -> None:
        self._members = members
        self._chains = chains
        self._keys = keys
        self._counted = counted
        self._needs = CertificateRequests(most)
        self._loop = asyncio.get_running_loop()

    def __len__(self) -> int:
        """How many wait for their certificates."""
        return len(self._needs)

    def certified(self, message: Certified, link: PeerLink) -> None:
        """A certificate; what was said of its chain counts now.

        Raises:
            Unauthorized: it is not good (Forged, where it is made up), or there are too many chains.
        """
        certificate = self._keys.certificate(message.token, time.time())
        chain = certificate.chain
        told = self._needs.came(chain, self._loop.time())
        member = self._members.get(certificate.stream)
        if member is None or not member.joined:
            return
        heads = {teller: head for teller, head in told.items() if head is not None}
        if not member.forwarding.certified(
            certificate, message.token, link.peer, begun=message.begun, told=heads
        ):
            raise Unauthorized("there are too many chains")
        self._chains[chain] = member

    def heads(self, message: Heads, link: PeerLink) -> None:
        """What a neighbour has."""
        by_member: dict[str, dict[bytes, tuple[int, int]]] = {}
        shares = self._shares(link)
        for chain, head in message.heads.items():
            member = self._chains.get(chain)
            if shares and (member is None or member.forwarding.lacks(chain)):
                self._needs.told(chain, link, Head(*head, message.recent.get(chain, head[0])))
            if member is not None and member.joined:
                by_member.setdefault(member.stream, {})[chain] = head
        for stream, some in by_member.items():
            self._members[stream].forwarding.heads(Heads(some, message.recent), link)
        self._needs.ask(self._loop.time())

    def lacks(self, chain: bytes, link: PeerLink) -> None:
        """A parcel came whose chain has no good certificate here."""
        if self._shares(link):
            self._needs.parcel(chain, link, self._loop.time())

    def asked(self, message: Wanted | Need, link: PeerLink) -> None:
        """Who shares the stream is given what it misses."""
        for chain in (message.chain,) if isinstance(message, Wanted) else message.chains:
            member = self._chains.get(chain)
            if member is None or not member.may_ask(link):
                self._counted.misfit += 1
            elif isinstance(message, Wanted):
                member.forwarding.wanted(message, link)
            else:
                member.forwarding.needed(chain, link)

    def absent(self, message: Absent, link: PeerLink) -> None:
        """A neighbour has not what it was asked for."""
        member = self._chains.get(message.chain)
        if member is not None:
            member.forwarding.absent(message, link)

    def tick(self) -> None:
        """Now and then: who has not answered is not waited for."""
        self._needs.ask(self._loop.time())

    def closed(self, link: PeerLink) -> None:
        """What was said over it is forgotten, but of certified chains."""
        self._needs.closed(link)

    def _shares(self, link: PeerLink) -> bool:
        return any(member.joined and member.may_ask(link) for member in self._members.values())


@dataclass(slots=True)
class _Missing:
    """A chain; `told` is who spoke of it, and what."""

    told: dict[PeerLink, Head | None] = field(default_factory=dict)
    is_asked: bool = False


@dataclass(slots=True)
class _Asking:
    """A link, with how often it was asked in vain for each chain that it spoke of.

    `asked` are those that it was asked for, `waiting` those that it will be; at `at` it answered last.
    """

    waiting: dict[bytes, int] = field(default_factory=dict)
    asked: dict[bytes, int] = field(default_factory=dict)
    at: float = 0.0
    parcel_at: float = float("-inf")

    def __len__(self) -> int:
        return len(self.waiting) + len(self.asked)


class CertificateRequests:
    """The certificates that are missing here: neighbours are asked for them, each chain's of one at a time, and few at a time.

    What a neighbour says of a chain means nothing before its certificate is here: it is kept so long, and counts then.
    Each has its own bound and its own turn, so that one who makes up chains, or never answers, keeps nobody from being
    asked for theirs.

    Of at most `most` chains of each link.  All times are of one clock that never goes back, in seconds.
    """

    def __init__(self, most: int) -> None:
        self._most = most
        self._chains: dict[bytes, _Missing] = {}
        self._links: dict[PeerLink, _Asking] = {}

    def __len__(self) -> int:
        return len(self._chains)

    def told(self, chain: bytes, link: PeerLink, head: Head | None = None) -> None:
        """A neighbour speaks of a chain whose certificate is missing; it is asked with the next `ask`."""
        missing = self._chains.get(chain)
        if missing is not None and link in missing.told:
            missing.told[link] = head or missing.told[link]
            return
        asking = self._asking(link)
        most = min(self._most, self._most * _MOST_LINKS // len(self._links))
        if len(asking) < most and (missing is None or len(missing.told) < _MOST_TELLERS):
            self._chains.setdefault(chain, _Missing()).told[link] = head
            asking.waiting[chain] = 0

    def parcel(self, chain: bytes, link: PeerLink, now: float) -> None:
        """The same by a parcel, of which one in a second counts, as anybody can make up chains."""
        asking = self._asking(link)
        if now - asking.parcel_at >= _PARCEL_S:
            asking.parcel_at = now
            self.told(chain, link)
            self.ask(now)

    def came(self, chain: bytes, now: float) -> dict[PeerLink, Head | None]:
        """The certificate is here: who spoke of the chain, and what they said."""
        missing = self._chains.pop(chain, None)
        if missing is None:
            return {}
        for link in missing.told:
            asking = self._links[link]
            asking.waiting.pop(chain, None)
            if asking.asked.pop(chain, None) is not None:
                asking.at = now
        self.ask(now)
        return missing.told

    def ask(self, now: float) -> None:
        """Ask whoever has answered all that it was asked; who has not in time, is asked for the same later, after the others."""
        for link, asking in tuple(self._links.items()):
            if asking.asked and now - asking.at >= _ANSWER_S:
                self._links[link] = self._links.pop(link)
                self._ask_later(link, asking)
        for link, asking in self._links.items():
            if asking.waiting and not asking.asked:
                free = (chain for chain in asking.waiting if not self._chains[chain].is_asked)
                some = tuple(islice(free, MOST_NEEDED))
                if some:
                    asking.asked = {chain: asking.waiting.pop(chain) for chain in some}
                    asking.at = now
                    for chain in some:
                        self._chains[chain].is_asked = True
                    link.send(encode(Need(some)))

    def closed(self, link: PeerLink) -> None:
        """It can't be asked any more, and what it said is forgotten."""
        asking = self._links.pop(link, None)
        if asking is not None:
            for chain in asking.asked:
                self._chains[chain].is_asked = False
            for chain in (*asking.asked, *asking.waiting):
                self._unsay(chain, link)

    def _ask_later(self, link: PeerLink, asking: _Asking) -> None:
        asked, asking.asked = asking.asked, {}
        for chain, tries in asked.items():
            self._chains[chain].is_asked = False
            if tries + 1 < _TRIES:
                asking.waiting[chain] = tries + 1
            else:
                self._unsay(chain, link)

    def _unsay(self, chain: bytes, link: PeerLink) -> None:
        told = self._chains[chain].told
        del told[link]
        if not told:
            del self._chains[chain]

    def _asking(self, link: PeerLink) -> _Asking:
        return self._links.setdefault(link, _Asking())
