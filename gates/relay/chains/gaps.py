"""The sequencer's data structures: a chain's gaps and buffered batches, and the schedule of resend requests.

Gaps and buffered batches are kept sorted, so every lookup is a binary search.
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
# After this multiple of the 99th percentile of the delay, a batch that was not lost has almost certainly arrived.
_P99_WAIT_FACTOR: Final = 3
_MIN_P99_MS: Final = 50.0
_MAX_P99_MS: Final = 3_000.0
_RETRY_GROWTH_FACTOR: Final = 1.5
_MAX_RETRY_DELAY_S: Final = 10.0
_LAST_WAIT_S: Final = 5.0  # The reply to the last attempt may be queued behind much other traffic.
_MAX_RETRY_EXPONENT: Final = 32
_JITTER_FRACTION: Final = 0.1  # so that neighbors with the same gap do not all ask at the same time
_MIN_HEAP_SIZE_TO_COMPACT: Final = 1_024


@dataclass(frozen=True, slots=True)
class Piece:
    """A batch to deliver from the sequence number `first` on. Any earlier events in it were already delivered."""

    parcel: Parcel
    first: int

    def of(self, events: list[Item]) -> list[Item]:
        """Return those of the batch's `events` that are still to be delivered."""
        return events[self.first - self.parcel.first :]


@dataclass(frozen=True, slots=True)
class GapMarker:
    """Report that the events `first` to `last` of a chain could not be recovered.

    If the marker is not certain, the events were only claimed, and are still delivered if they arrive. A
    marker with an empty
    chain ID covers everything that was published between the Unix times `first` and `last`.
    """

    chain: bytes
    first: int
    last: int
    certain: bool = True


Delivery: TypeAlias = Piece | GapMarker


class Sink(Protocol):
    """Receiver of the events that other nodes publish in a stream. Calls may take long, and never overlap."""

    async def take(self, events: Sequence[Item], publisher: str) -> None:
        """Store the next events of one chain."""

    async def missing(self, chain: str, publisher: str, first: int, last: int) -> None:
        """Report that the events `first` to `last` of a chain could not be recovered."""


@dataclass(slots=True, eq=False)
class Chain:
    """The sequencer's state of one chain.

    All events before `next_number` have been delivered. Each event from there to `newest` is either in
    `buffered` or in one of
    the `gaps`. These fields are meaningful only after the first batch has arrived.

    Attributes:
        start_after: Sequence number after which the chain was told to start.
        backfill_start: Before the chain has started, events below this number are too old to request.
        position_before_leave: Next sequence number at the time when the node last left the stream.
        tail: Range that neighbors claim beyond `newest`.
        claims: Oldest and newest sequence number that each peer claims to have.
    """

    name: bytes
    used_at: float
    started: bool = False
    begun: int | None = None
    floor: int | None = None
    was: int | None = None
    next: int = 1
    newest: int = 0
    held: list[Parcel] = field(default_factory=list)
    held_bytes: int = 0
    gaps: list[Gap] = field(default_factory=list)
    tail: Gap | None = None
    claims: dict[str, tuple[int, int]] = field(default_factory=dict)

    def wanted_from(self, oldest: int, backfill_start: int) -> int:
        """Return the first event to request from a neighbor whose claim starts at `oldest`."""
        if self.started or self.begun is not None:
            return oldest
        if self.was is not None:
            return max(oldest, self.was)
        self.floor = backfill_start if self.floor is None else min(self.floor, backfill_start)
        return max(oldest, self.floor)

    def begin(self, after: int) -> None:
        """Make the chain start after this sequence number, whatever older events the neighbors claim."""
        self.begun = after if self.begun is None else min(self.begun, after)
        self.newest = self.begun

    def start(self, first: int) -> None:
        """Start the chain at its first batch, or earlier if a set start or a neighbor's claim lies before that."""
        if self.begun is not None:
            first = min(first, self.begun + 1)
        elif self.claims:
            first = min(first, *(oldest for oldest, _ in self.claims.values()))
        self.go_on(max(first, self.was or first))

    def go_on(self, number: int) -> None:
        """Make `number` the next event to deliver."""
        self.started = True
        self.next = number
        self.newest = number - 1

    def holders(self, first: int, last: int) -> frozenset[str]:
        """Return the peers that claim to have any event in the range."""
        return frozenset(
            peer for peer, (oldest, newest) in self.claims.items() if max(oldest, first) <= min(newest, last)
        )

    def disclaim(self, peer: str, first: int, last: int) -> bool:
        """Remove a range that a peer turned out to lack from its claim. Return whether the claim changed."""
        claim = self.claims.get(peer)
        if claim is None or claim[0] > last or claim[1] < first:
            return False
        oldest, newest = (last + 1, claim[1]) if claim[0] >= first else (claim[0], first - 1)
        if oldest <= newest:
            self.claims[peer] = (oldest, newest)
        else:
            del self.claims[peer]
        return True

    def beyond(self) -> tuple[int, int] | None:
        """Return the range that neighbors claim beyond the newest received event, or None."""
        longer_claims = [claim for claim in self.claims.values() if claim[0] <= claim[1] > self.newest]
        if not longer_claims:
            return None
        oldest = min(claim[0] for claim in longer_claims)
        return max(self.newest + 1, oldest), max(claim[1] for claim in longer_claims)

    def gaps_in(self, first: int, last: int) -> list[Gap]:
        """Return the gaps that overlap the range, in order."""
        index = bisect_left(self.gaps, first, key=_last)
        matching_gaps = []
        while index < len(self.gaps) and self.gaps[index].first <= last:
            matching_gaps.append(self.gaps[index])
            index += 1
        return matching_gaps

    def fill(self, first: int, last: int) -> tuple[bool, Gap | None]:
        """Remove received events from the gaps.

        Returns:
            Whether any of the events were missing, and the new second half of a gap that they split, if any.
        """
        matching_gaps = self.gaps_in(first, last)
        for gap in matching_gaps:
            if gap.first < first and gap.last > last:
                remainder = self._behind(gap, last + 1)
                gap.last = first - 1
                return True, remainder
            if gap.last > last:
                gap.first = last + 1
            elif gap.first < first:
                gap.last = first - 1
            else:
                self.gaps.remove(gap)
                gap.close()
        return bool(matching_gaps), None

    def cut(self, number: int) -> Gap | None:
        """Split the gap that contains `number` just before it, and return the second half, or None if nothing was split."""
        matching_gaps = self.gaps_in(number, number)
        if not matching_gaps or matching_gaps[0].first == number:
            return None
        remainder = self._behind(matching_gaps[0], number)
        matching_gaps[0].last = number - 1
        return remainder

    def hold(self, batch: Parcel) -> None:
        """Buffer a batch until the gaps before it are filled or given up."""
        insort(self.held, batch, key=_first)
        self.held_bytes += len(batch.data)

    def release(self) -> list[Delivery]:
        """Remove and return the buffered batches and gap markers that are next in order."""
        deliveries: list[Delivery] = []
        batch_count = gap_count = 0
        while True:
            if batch_count < len(self.held) and self.held[batch_count].first <= self.next:
                batch = self.held[batch_count]
                batch_count += 1
                self.held_bytes -= len(batch.data)
                if batch.last >= self.next:
                    deliveries.append(Piece(batch, self.next))
                    self.next = batch.last + 1
            elif (
                gap_count < len(self.gaps)
                and self.gaps[gap_count].lost
                and self.gaps[gap_count].first == self.next
            ):
                gap = self.gaps[gap_count]
                gap_count += 1
                first = gap.first
                if deliveries and isinstance(deliveries[-1], GapMarker):
                    first = deliveries.pop().first
                deliveries.append(GapMarker(self.name, first, gap.last))
                self.next = gap.last + 1
            else:
                break
        del self.held[:batch_count]
        del self.gaps[:gap_count]
        return deliveries

    def _behind(self, gap: Gap, first: int) -> Gap:
        remainder = gap.behind(first)
        insort(self.gaps, remainder, key=_first)
        return remainder


@dataclass(frozen=True, slots=True)
class Want:
    """A range of missing events that should now be requested from one neighbor.

    Attributes:
        failed_attempts: Number of earlier requests that were not answered in time.
        holders: Peers that claim to have some of the events.
        absent_peers: Peers that replied during this attempt that they have none.
        is_proven: Whether a signed batch proves that the events exist. If not, only holders should be asked.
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
    """A range of a chain's events that have not arrived.

    The gap is proven if a later signed batch shows that the events exist. Otherwise only neighbors' claims say so.
    """

    chain: Chain
    first: int
    last: int
    due: float  # time of the next request, or of giving up
    proven: bool
    tried: int = 0
    asked: int = 0  # last sequence number of the latest request
    absent: set[str] = field(default_factory=set)  # Peers that lacked the events in this attempt.
    lost: bool = False  # given up; the marker is delivered when its turn comes

    @property
    def open(self) -> bool:
        """Whether the gap still has events to request."""
        return self.first <= self.last and not self.lost

    def want(self, max_events: int) -> Want:
        """Build a request for the gap's first `max_events` events, and record them as requested."""
        self.asked = min(self.last, self.first + max_events - 1)
        holders = self.chain.holders(self.first, self.asked) - self.absent
        failed_attempts = max(self.tried - 1, 0)
        return Want(
            self.chain.name,
            self.first,
            self.asked,
            failed_attempts,
            holders,
            frozenset(self.absent),
            self.proven,
        )

    def close(self) -> None:
        """Make the gap empty, because it was filled or its events do not exist."""
        self.last = self.first - 1

    def behind(self, first: int) -> Gap:
        """Return a copy of the gap that starts at the sequence number `first`."""
        return replace(self, first=first, absent=set(self.absent))


class Schedule:
    """Priority queue of gaps, ordered by the time of their next resend request.

    A gap is requested `max_attempts` times, and each wait is 1.5 times the previous one. It is given up no
    sooner than 5 seconds
    after the last attempt. Times are seconds on a monotonic clock.
    """

    def __init__(self, rng: Random, max_attempts: int, p99_ms: float) -> None:
        self._rng = rng
        self.tries = max_attempts
        self.p99_ms = p99_ms
        # Every open gap has an entry at or before its due time. Entries of closed gaps are dropped when they reach
        # the top.
        self._heap: list[tuple[float, int, Gap]] = []
        self._tiebreaker = count()
        self._compaction_size = _MIN_HEAP_SIZE_TO_COMPACT

    @property
    def patience_s(self) -> float:
        """Time to wait before requesting events that no neighbor has claimed."""
        return _P99_WAIT_FACTOR * min(max(self.p99_ms, _MIN_P99_MS), _MAX_P99_MS) / 1000

    @property
    def longest_s(self) -> float:
        """Maximum time from noticing a gap to giving it up, if none of its events arrive."""
        total_wait_s = sum(self._compute_retry_delay(attempts) for attempts in range(1, self.tries + 1))
        return self.patience_s + (1 + _JITTER_FRACTION) * total_wait_s

    def soon(self, now: float) -> float:
        """Return a random time in the near future, for requesting events that a neighbor has claimed."""
        return now + self._rng.uniform(0, _JITTER_FRACTION * self.patience_s)

    def again(self, attempts: int, now: float) -> float:
        """Return the time of the next request for a gap that has been requested `attempts` times."""
        return now + self._compute_retry_delay(attempts) * self._rng.uniform(1, 1 + _JITTER_FRACTION)

    def put(self, gap: Gap) -> None:
        """Schedule a new gap, or a gap whose due time has moved earlier."""
        heapq.heappush(self._heap, (gap.due, next(self._tiebreaker), gap))
        if len(self._heap) > self._compaction_size:
            self._compact()

    def pop(self, now: float) -> Gap | None:
        """Remove and return a gap that is due, or None. The caller must `put` it back for another attempt."""
        due = self.next()
        if due is None or due > now:
            return None
        return heapq.heappop(self._heap)[2]

    def next(self) -> float | None:
        """Return the earliest due time of an open gap, or None if there is no open gap."""
        while self._heap:
            due, _, gap = self._heap[0]
            if not gap.open:
                heapq.heappop(self._heap)
            elif gap.due > due:
                heapq.heapreplace(self._heap, (gap.due, next(self._tiebreaker), gap))
            else:
                return due
        return None

    def _compute_retry_delay(self, attempts: int) -> float:
        wait_s = min(
            self.patience_s * _RETRY_GROWTH_FACTOR ** min(attempts - 1, _MAX_RETRY_EXPONENT),
            _MAX_RETRY_DELAY_S,
        )
        return wait_s if attempts < self.tries else max(wait_s, _LAST_WAIT_S)

    def _compact(self) -> None:
        self._heap = [entry for entry in self._heap if entry[2].open]
        heapq.heapify(self._heap)
        self._compaction_size = max(_MIN_HEAP_SIZE_TO_COMPACT, 2 * len(self._heap))
