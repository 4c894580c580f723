"""What a node tells its neighbours of chains: unasked how far each is here, and the parcels and certificates they ask for."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

from triplewire.broker.config.overlay import RelayConfig
from triplewire.gates.relay.protocol.messages import (
    Absent,
    Certified,
    Heads,
    Resent,
    Wanted,
    encode,
    heads_of,
)
from triplewire.gates.relay.protocol.tickets import Certificate

from .chains import SEQUENCER_LIMITS, Sequencer
from .counts import NodeCounts
from .kept import Kept

_QUIET_S: Final = 0.5
_NODES: Final = 1_000  # of which Allowances knows how much they were given
_HOLES: Final = 10  # ranges that one answer names as absent
_WANT_COST: Final = 4096  # bytes, to look for what somebody misses
_BUSY: Final = 2  # a link with more than this part of its queue in use is asked for nothing


class PeerLink(Protocol):
    """The sending side of a link to the node `peer`; `waiting_bytes` is the size of its send queue."""

    peer: str
    waiting_bytes: int

    @property
    def rtt_ms(self) -> float:
        """Round-trip time in ms, or 0 if it has not been measured yet."""

    def send(self, message: bytes) -> None:
        """Queue a control message, which is never dropped."""

    def send_parcel(self, message: bytes) -> None:
        """Queue a signed batch, which may be dropped if the peer reads too slowly."""


@dataclass(slots=True, eq=False)
class CertifiedChain:
    """A chain of a stream, as one node knows it: whose it is, and how far it is here.

    `newest` is its last item that is here; at `heard_at` something of it came last.  A chain `begins` here with that
    number, as far as others say; None where nobody has said so.  A `fresh` one begins while this node is there: all its
    items are still to come, or on their way.  One that is `new` may have begun while this node was there and did not
    hear of it: all that is kept of it is wanted.
    """

    certificate: Certificate
    token: str = field(repr=False)
    fresh: bool
    new: bool
    heard_at: float
    newest: int = 0
    own: bool = False  # published here
    begins: int | None = None

    @property
    def is_to_begin(self) -> bool:
        """Whether nothing of it has come, and all of it is to."""
        return self.fresh and not self.newest

    @property
    def has_ended(self) -> bool:
        """Whether its certificate has."""
        return time.time() > self.certificate.expires

    @property
    def message(self) -> bytes:
        """Its certificate."""
        return encode(Certified(self.token, begun=not self.is_to_begin))


class Announcements:
    """Tells neighbours what is kept of each chain of one stream, and how far it is here.

    What is `withheld` is not in the `sequencer`'s order yet.  Newcomers want what is not older than `recent_s`.  All
    times are of one clock that never goes back, in seconds.
    """

    def __init__(self, kept: Kept, sequencer: Sequencer, withheld: Container[bytes], recent_s: float) -> None:
        self._kept = kept
        self._sequencer = sequencer
        self._withheld = withheld
        self._recent_s = recent_s
        self._loud: dict[bytes, CertifiedChain] = {}  # neighbours do not know yet how far these are here

    def came(self, name: bytes, chain: CertifiedChain) -> None:
        """An item of that chain."""
        self._loud[name] = chain

    @property
    def loud(self) -> list[CertifiedChain]:
        """Of which something has come in the last moment."""
        return [*self._loud.values()]

    def forget(self, name: bytes) -> None:
        """A chain is over."""
        self._loud.pop(name, None)

    def quiet(self, now: float) -> dict[bytes, CertifiedChain]:
        """Of which chains nothing has come for a moment, each once."""
        found = {name: chain for name, chain in self._loud.items() if now - chain.heard_at >= _QUIET_S}
        for name in found:
            del self._loud[name]
        return found

    def messages(
        self, chains: Mapping[bytes, CertifiedChain], now: float, *, waited: bool = True
    ) -> Iterator[bytes]:
        """What is kept of those of which there is something; of what is not, the number that comes next.

        What is `waited` for here is told as well, or whoever hears of the chain by this would take it to begin behind that.
        """
        found: dict[bytes, tuple[int, int]] = {}
        recents: dict[bytes, int] = {}
        for name, chain in chains.items():
            if not chain.newest and chain.begins is None:
                continue
            newest = chain.newest or (chain.begins or 1) - 1
            following = newest + 1
            oldest, _ = self._kept.head(name) or (following, 0)
            recent = self._kept.recent(name, now - self._recent_s) or following
            waits = waited and not chain.own and name not in self._withheld
            position = self._sequencer.position(name) if waits else None
            if position is not None:
                oldest = min(oldest, position)
                # What a kept stream lacks from before is for nobody else
                recent = min(recent, max(position, chain.begins or recent))
            found[name] = oldest, newest
            if recent > oldest:
                recents[name] = recent
        return map(encode, heads_of(Heads(found, recents)))


class Allowances:
    """How much is given again to each node that says it misses something.

    It is `rate` bytes in a second, whatever links the node has had; of a quiet one, a second's worth is kept.

    Times are of one clock that never goes back, in seconds.
    """

    def __init__(self, rate: float) -> None:
        self._rate = rate
        self._left: dict[str, tuple[float, float]] = {}  # bytes, and when

    def take(self, node: str, size: int, now: float) -> bool:
        """Whether there is something left, of which `size` bytes are used up then; the last ones may be more than that."""
        left, at = self._left.pop(node, (self._rate, now))
        left = min(self._rate, left + (now - at) * self._rate)
        if len(self._left) >= _NODES:
            del self._left[next(iter(self._left))]
        self._left[node] = (left - size if left > 0 else left, now)
        return left > 0


class Answers:
    """Gives others what they ask for of one stream, as much in a second to each node as a link's queue holds.

    What is refused is counted, and asked for again.
    """

    def __init__(self, kept: Kept, config: RelayConfig, counted: NodeCounts) -> None:
        self._kept = kept
        self._most_bytes = config.link_bytes
        self._counted = counted
        self._allowances = Allowances(config.link_bytes)
        self._loop = asyncio.get_running_loop()

    def wanted(self, want: Wanted, link: PeerLink) -> bool:
        """Give what is kept of it, then say what is not; whether there is such a thing.

        Only the first so many items are looked for, as nobody who misses more asks for more at a time.
        """
        if not self._may_have(link, _WANT_COST):
            return False
        following, end = want.first, min(want.last, want.first + SEQUENCER_LIMITS.want_items - 1)
        holes: list[tuple[int, int]] = []
        for parcel in self._kept.between(want.chain, want.first, end):
            if parcel.first > following:
                holes.append((following, parcel.first - 1))
            following = parcel.last + 1
            if not self._may_have(link, len(parcel.data)):
                return False
            self._counted.resent += 1
            link.send_parcel(encode(Resent(parcel)))
        if following <= end:
            holes.append((following, end))
        for hole in holes[:_HOLES]:
            link.send(encode(Absent(want.chain, *hole)))
        return bool(holes)

    def needed(self, chain: CertifiedChain, link: PeerLink, heads: Iterable[bytes] = ()) -> None:
        """Give a chain's certificate, and what is to be told of it then, unless it has ended."""
        messages = [chain.message, *heads]
        if not chain.has_ended and self._may_have(link, sum(map(len, messages))):
            for message in messages:
                link.send(message)

    def is_busy(self, link: PeerLink) -> bool:
        """Whether more waits for it than should."""
        return link.waiting_bytes > self._most_bytes // _BUSY

    def _may_have(self, link: PeerLink, size: int) -> bool:
        """Whatever links the same node has had."""
        may = not self.is_busy(link) and self._allowances.take(link.peer, size, self._loop.time())
        self._counted.resent_refused += not may
        return may
