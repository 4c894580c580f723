"""The gaps of one chain: what has come too early is held back behind them, and what is missing is asked for in time.

No search goes through the gaps: they are in order where they are kept.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, insort
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from operator import attrgetter
from random import Random
from typing import Final, Protocol, TypeAlias

from triplewire.broker.wire.items import Item
from triplewire.gates.relay.protocol.parcels import Parcel

_first = attrgetter("first")
_last = attrgetter("last")
# Times the delay that only one in a hundred parcels exceeds: what comes at all has come by then
_PATIENCE: Final = 3
_LEAST_P99_MS: Final = 50.0
_MOST_P99_MS: Final = 3_000.0
_BACKOFF: Final = 1.5
_MOST_WAIT_S: Final = 10.0
_LAST_WAIT_S: Final = 5.0  # at least, after the last time: an answer may wait behind much else that is sent
_MOST_POWER: Final = 32
_SPREAD: Final = 0.1  # of each wait, at random: neighbours that miss the same do not ask at the same moment
_LEAST_COMPACTED: Final = 1_024


@dataclass(frozen=True, slots=True)
class Piece:
    """A parcel from its item with the number `first` on: all of it, but where it overlaps with what was delivered before."""

    parcel: Parcel
    first: int

    def of(self, items: list[Item]) -> list[Item]:
        """Of all items of the parcel those that are to be delivered."""
        return items[self.first - self.parcel.first :]


@dataclass(frozen=True, slots=True)
class GapMarker:
    """The items `first` to `last` of the chain are not to be had.

    Where that is not `certain`, there may be such items, and what comes of them later is given all the same.  Without a chain
    it is about all that was published between two times, in seconds since 1970.
    """

    chain: bytes
    first: int
    last: int
    certain: bool = True


Delivery: TypeAlias = Piece | GapMarker


class Sink(Protocol):
    """Where a stream's items from others go.  Both calls return when that is taken, which may last: one at a time."""

    async def take(self, items: Sequence[Item], publisher: str) -> None:
        """These are next of their chain."""

    async def missing(self, chain: str, publisher: str, first: int, last: int) -> None:
        """Items `first` to `last` of a chain could not be had."""


@dataclass(slots=True, eq=False)
class Chain:
    """Delivered is all before `next`; from there to `newest` each number is held back, or in one of the `gaps`.

    Nothing of that counts until the chain has started, with its first parcel.  `claims` are what others say that they have,
    by their names: from the oldest number to the newest.  What they have beyond `newest` is the `tail`.  What they have before
    the `floor` is too old to be wanted where the chain has not started; `was` is where it stood before everything was left.
    """

    name: bytes
    used_at: float
    started: bool = False
    begun: int | None = None  # what comes after this is wanted
    floor: int | None = None
    was: int | None = None
    next: int = 1
    newest: int = 0
    held: list[Parcel] = field(default_factory=list)
    held_bytes: int = 0
    gaps: list[Gap] = field(default_factory=list)
    tail: Gap | None = None
    claims: dict[str, tuple[int, int]] = field(default_factory=dict)

    def wanted_from(self, oldest: int, recent: int) -> int:
        """From where on what somebody has from `oldest` on is wanted here, of which what comes before `recent` is old."""
        if self.started or self.begun is not None:
            return oldest
        if self.was is not None:
            return max(oldest, self.was)
        self.floor = recent if self.floor is None else min(self.floor, recent)
        return max(oldest, self.floor)

    def begin(self, after: int) -> None:
        """What comes after this number is wanted, and nothing else that others say they have."""
        self.begun = after if self.begun is None else min(self.begun, after)
        self.newest = self.begun

    def start(self, first: int) -> None:
        """With the item of this number, or before it where that is wanted, or others have what stands there."""
        if self.begun is not None:
            first = min(first, self.begun + 1)
        elif self.claims:
            first = min(first, *(oldest for oldest, _ in self.claims.values()))
        self.go_on(max(first, self.was or first))

    def go_on(self, number: int) -> None:
        """The item of this number is the next one to be delivered."""
        self.started = True
        self.next = number
        self.newest = number - 1

    def holders(self, first: int, last: int) -> frozenset[str]:
        """Who says that it has some of these."""
        return frozenset(
            name for name, (oldest, newest) in self.claims.items() if max(oldest, first) <= min(newest, last)
        )

    def disclaim(self, name: str, first: int, last: int) -> bool:
        """One that claimed to have some of these has none of them; whether it did."""
        claim = self.claims.get(name)
        if claim is None or claim[0] > last or claim[1] < first:
            return False
        oldest, newest = (last + 1, claim[1]) if claim[0] >= first else (claim[0], first - 1)
        if oldest <= newest:
            self.claims[name] = (oldest, newest)
        else:
            del self.claims[name]
        return True

    def beyond(self) -> tuple[int, int] | None:
        """From where to where others have more than what came; None where they have not."""
        beyond = [claim for claim in self.claims.values() if claim[0] <= claim[1] > self.newest]
        if not beyond:
            return None
        oldest = min(claim[0] for claim in beyond)
        return max(self.newest + 1, oldest), max(claim[1] for claim in beyond)

    def gaps_in(self, first: int, last: int) -> list[Gap]:
        """Those that have some of these numbers, in order."""
        at = bisect_left(self.gaps, first, key=_last)
        found = []
        while at < len(self.gaps) and self.gaps[at].first <= last:
            found.append(self.gaps[at])
            at += 1
        return found

    def fill(self, first: int, last: int) -> tuple[bool, Gap | None]:
        """Whether any of these was missing, which it is not any more; and what a gap in whose middle they are has behind them."""
        found = self.gaps_in(first, last)
        for gap in found:
            if gap.first < first and gap.last > last:
                rest = self._behind(gap, last + 1)
                gap.last = first - 1
                return True, rest
            if gap.last > last:
                gap.first = last + 1
            elif gap.first < first:
                gap.last = first - 1
            else:
                self.gaps.remove(gap)
                gap.close()
        return bool(found), None

    def cut(self, at: int) -> Gap | None:
        """The gap that has this number and the one before it is two from now on, and this is the second."""
        found = self.gaps_in(at, at)
        if not found or found[0].first == at:
            return None
        rest = self._behind(found[0], at)
        found[0].last = at - 1
        return rest

    def hold(self, parcel: Parcel) -> None:
        """Until what is missing before it is there, or given up."""
        insort(self.held, parcel, key=_first)
        self.held_bytes += len(parcel.data)

    def release(self) -> list[Delivery]:
        """What can be delivered now."""
        out: list[Delivery] = []
        taken = marked = 0
        while True:
            if taken < len(self.held) and self.held[taken].first <= self.next:
                parcel = self.held[taken]
                taken += 1
                self.held_bytes -= len(parcel.data)
                if parcel.last >= self.next:
                    out.append(Piece(parcel, self.next))
                    self.next = parcel.last + 1
            elif marked < len(self.gaps) and self.gaps[marked].lost and self.gaps[marked].first == self.next:
                gap = self.gaps[marked]
                marked += 1
                first = gap.first
                if out and isinstance(out[-1], GapMarker):
                    first = out.pop().first
                out.append(GapMarker(self.name, first, gap.last))
                self.next = gap.last + 1
            else:
                break
        del self.held[:taken]
        del self.gaps[:marked]
        return out

    def _behind(self, gap: Gap, first: int) -> Gap:
        rest = gap.behind(first)
        insort(self.gaps, rest, key=_first)
        return rest


@dataclass(frozen=True, slots=True)
class Want:
    """The items `first` to `last` of a chain are to be asked for, of one neighbour.

    `tried` is how often it was asked for before, without an answer in time.  `holders` say that they have some of them;
    `absent` said, since it was asked for in this round, that they have none.  Where it is not `proven` that there are such items,
    only holders are to be asked.
    """

    chain: bytes
    first: int
    last: int
    tried: int
    holders: frozenset[str]
    absent: frozenset[str]
    proven: bool


@dataclass(slots=True, eq=False)
class Gap:
    """The numbers `first` to `last` of a chain, which have not come.

    `proven` says that a later parcel has come, which is signed, so that there are such items; else only heads say so.
    """

    chain: Chain
    first: int
    last: int
    due: float  # when to ask, or when to give up
    proven: bool
    tried: int = 0
    asked: int = 0  # up to which number, the last time
    absent: set[str] = field(default_factory=set)  # those that said in this round that they have not got it
    lost: bool = False  # given up: its marker waits for its place

    @property
    def open(self) -> bool:
        """Whether it is still to be asked for."""
        return self.first <= self.last and not self.lost

    def want(self, most: int) -> Want:
        """The first `most` of it, which have been asked for from now on."""
        self.asked = min(self.last, self.first + most - 1)
        holders = self.chain.holders(self.first, self.asked) - self.absent
        tried = max(self.tried - 1, 0)
        return Want(
            self.chain.name, self.first, self.asked, tried, holders, frozenset(self.absent), self.proven
        )

    def close(self) -> None:
        """It is filled, or there is no such gap."""
        self.last = self.first - 1

    def behind(self, first: int) -> Gap:
        """What is left of it from `first` on, when something has come in its middle."""
        return replace(self, first=first, absent=set(self.absent))


class Schedule:
    """Gaps by the time at which they are due.

    A gap is asked for `tries` times, each wait half as long again as the one before, and then given up, 5 s after the last time at the soonest.  Times are of one
    clock that never goes back, in seconds.
    """

    def __init__(self, rng: Random, tries: int, p99_ms: float) -> None:
        self._rng = rng
        self.tries = tries
        self.p99_ms = p99_ms
        # Each open gap is here at the time when it is due or earlier; what has been closed goes when it comes up.
        self._heap: list[tuple[float, int, Gap]] = []
        self._serial = count()
        self._compact_at = _LEAST_COMPACTED

    @property
    def patience_s(self) -> float:
        """How long to wait for what nobody is known to have, before asking for it."""
        return _PATIENCE * min(max(self.p99_ms, _LEAST_P99_MS), _MOST_P99_MS) / 1000

    @property
    def longest_s(self) -> float:
        """From when a gap is seen to when it is given up, if nothing of it comes."""
        waits = sum(self._wait(tried) for tried in range(1, self.tries + 1))
        return self.patience_s + (1 + _SPREAD) * waits

    def soon(self, now: float) -> float:
        """When to ask for what somebody has."""
        return now + self._rng.uniform(0, _SPREAD * self.patience_s)

    def again(self, tried: int, now: float) -> float:
        """When to ask again what has been asked for `tried` times."""
        return now + self._wait(tried) * self._rng.uniform(1, 1 + _SPREAD)

    def put(self, gap: Gap) -> None:
        """A new gap, or one that is due earlier than before."""
        heapq.heappush(self._heap, (gap.due, next(self._serial), gap))
        if len(self._heap) > self._compact_at:
            self._compact()

    def pop(self, now: float) -> Gap | None:
        """One that is due, which has to be put again if it is to be due again; None where there is none."""
        due = self.next()
        if due is None or due > now:
            return None
        return heapq.heappop(self._heap)[2]

    def next(self) -> float | None:
        """When the next one is due; None where nothing is missing."""
        while self._heap:
            due, _, gap = self._heap[0]
            if not gap.open:
                heapq.heappop(self._heap)
            elif gap.due > due:
                heapq.heapreplace(self._heap, (gap.due, next(self._serial), gap))
            else:
                return due
        return None

    def _wait(self, tried: int) -> float:
        wait_s = min(self.patience_s * _BACKOFF ** min(tried - 1, _MOST_POWER), _MOST_WAIT_S)
        return wait_s if tried < self.tries else max(wait_s, _LAST_WAIT_S)

    def _compact(self) -> None:
        self._heap = [entry for entry in self._heap if entry[2].open]
        heapq.heapify(self._heap)
        self._compact_at = max(_LEAST_COMPACTED, 2 * len(self._heap))
