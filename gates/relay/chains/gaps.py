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
from triplewire.gates.relay.protocol.signed_batches import SignedBatch

_get_first = attrgetter("first")
_get_last = attrgetter("last")
# After this multiple of the 99th percentile of the delay, a batch that was not lost has almost certainly arrived.
_P99_WAIT_FACTOR: Final = 3
_MIN_P99_MS: Final = 50.0
_MAX_P99_MS: Final = 3_000.0
_RETRY_GROWTH_FACTOR: Final = 1.5
_MAX_RETRY_DELAY_S: Final = 10.0
_MIN_FINAL_WAIT_S: Final = 5.0  # The reply to the last attempt may be queued behind much other traffic.
_MAX_RETRY_EXPONENT: Final = 32
_JITTER_FRACTION: Final = 0.1  # so that neighbors with the same gap do not all ask at the same time
_MIN_HEAP_SIZE_TO_COMPACT: Final = 1_024


@dataclass(frozen=True, slots=True)
class BatchSlice:
    """A batch to deliver from the sequence number `first` on. Any earlier events in it were already delivered."""

    batch: SignedBatch
    first: int

    def select_events(self, events: list[Item]) -> list[Item]:
        """Return those of the batch's `events` that are still to be delivered."""
        return events[self.first - self.batch.first :]


@dataclass(frozen=True, slots=True)
class GapMarker:
    """Report that the events `first` to `last` of a chain could not be recovered.

    If the marker is not certain, the events were only claimed, and are still delivered if they arrive. A
    marker with an empty chain ID covers everything that was published between the Unix times `first` and `last`.
    """

    chain: bytes
    first: int
    last: int
    is_certain: bool = True


Delivery: TypeAlias = BatchSlice | GapMarker


class EventSink(Protocol):
    """Receiver of the events that other nodes publish in a stream. Calls may take long, and never overlap."""

    async def accept_events(self, events: Sequence[Item], publisher: str) -> None:
        """Store the next events of one chain."""

    async def report_gap(self, chain: str, publisher: str, first: int, last: int) -> None:
        """Report that the events `first` to `last` of a chain could not be recovered."""


@dataclass(slots=True, eq=False)
class ChainState:
    """The sequencer's state of one chain.

    All events before `next_number` have been delivered. Each event from there to `newest` is either in
    `buffered` or in one of the `gaps`. These fields are meaningful only after the first batch has arrived.

    Attributes:
        start_after: Sequence number after which the chain was told to start.
        backfill_start: Before the chain has started, events below this number are too old to request.
        position_before_leave: Next sequence number at the time when the node last left the stream.
        tail: Range that neighbors claim beyond `newest`.
        claims: Oldest and newest sequence number that each peer claims to have.
    """

    chain_id: bytes
    used_at: float
    has_started: bool = False
    start_after: int | None = None
    backfill_start: int | None = None
    position_before_leave: int | None = None
    next_number: int = 1
    newest: int = 0
    buffered: list[SignedBatch] = field(default_factory=list)
    buffered_bytes: int = 0
    gaps: list[ChainGap] = field(default_factory=list)
    tail: ChainGap | None = None
    claims: dict[str, tuple[int, int]] = field(default_factory=dict)

    def get_first_wanted(self, oldest: int, backfill_start: int) -> int:
        """Return the first event to request from a neighbor whose claim starts at `oldest`."""
        if self.has_started or self.start_after is not None:
            return oldest
        if self.position_before_leave is not None:
            return max(oldest, self.position_before_leave)
        self.backfill_start = (
            backfill_start if self.backfill_start is None else min(self.backfill_start, backfill_start)
        )
        return max(oldest, self.backfill_start)

    def set_start_after(self, after: int) -> None:
        """Make the chain start after this sequence number, whatever older events the neighbors claim."""
        self.start_after = after if self.start_after is None else min(self.start_after, after)
        self.newest = self.start_after

    def start(self, first: int) -> None:
        """Start the chain at its first batch, or earlier if a set start or a neighbor's claim lies before that."""
        if self.start_after is not None:
            first = min(first, self.start_after + 1)
        elif self.claims:
            first = min(first, *(oldest for oldest, _ in self.claims.values()))
        self.resume_at(max(first, self.position_before_leave or first))

    def resume_at(self, number: int) -> None:
        """Make `number` the next event to deliver."""
        self.has_started = True
        self.next_number = number
        self.newest = number - 1

    def find_holders(self, first: int, last: int) -> frozenset[str]:
        """Return the peers that claim to have any event in the range."""
        return frozenset(
            peer for peer, (oldest, newest) in self.claims.items() if max(oldest, first) <= min(newest, last)
        )

    def shrink_claim(self, peer: str, first: int, last: int) -> bool:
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

    def get_claimed_tail(self) -> tuple[int, int] | None:
        """Return the range that neighbors claim beyond the newest received event, or None."""
        longer_claims = [claim for claim in self.claims.values() if claim[0] <= claim[1] > self.newest]
        if not longer_claims:
            return None
        oldest = min(claim[0] for claim in longer_claims)
        return max(self.newest + 1, oldest), max(claim[1] for claim in longer_claims)

    def find_gaps(self, first: int, last: int) -> list[ChainGap]:
        """Return the gaps that overlap the range, in order."""
        index = bisect_left(self.gaps, first, key=_get_last)
        matching_gaps = []
        while index < len(self.gaps) and self.gaps[index].first <= last:
            matching_gaps.append(self.gaps[index])
            index += 1
        return matching_gaps

    def fill(self, first: int, last: int) -> tuple[bool, ChainGap | None]:
        """Remove received events from the gaps.

        Returns:
            Whether any of the events were missing, and the new second half of a gap that they split, if any.
        """
        matching_gaps = self.find_gaps(first, last)
        for gap in matching_gaps:
            if gap.first < first and gap.last > last:
                remainder = self._insert_remainder(gap, last + 1)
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

    def split_gap(self, number: int) -> ChainGap | None:
        """Split the gap that contains `number` just before it, and return the second half, or None if nothing was split."""
        matching_gaps = self.find_gaps(number, number)
        if not matching_gaps or matching_gaps[0].first == number:
            return None
        remainder = self._insert_remainder(matching_gaps[0], number)
        matching_gaps[0].last = number - 1
        return remainder

    def buffer_batch(self, batch: SignedBatch) -> None:
        """Buffer a batch until the gaps before it are filled or given up."""
        insort(self.buffered, batch, key=_get_first)
        self.buffered_bytes += len(batch.data)

    def pop_deliverable(self) -> list[Delivery]:
        """Remove and return the buffered batches and gap markers that are next in order."""
        deliveries: list[Delivery] = []
        batch_count = gap_count = 0
        while True:
            if batch_count < len(self.buffered) and self.buffered[batch_count].first <= self.next_number:
                batch = self.buffered[batch_count]
                batch_count += 1
                self.buffered_bytes -= len(batch.data)
                if batch.last >= self.next_number:
                    deliveries.append(BatchSlice(batch, self.next_number))
                    self.next_number = batch.last + 1
            elif (
                gap_count < len(self.gaps)
                and self.gaps[gap_count].is_lost
                and self.gaps[gap_count].first == self.next_number
            ):
                gap = self.gaps[gap_count]
                gap_count += 1
                first = gap.first
                if deliveries and isinstance(deliveries[-1], GapMarker):
                    first = deliveries.pop().first
                deliveries.append(GapMarker(self.chain_id, first, gap.last))
                self.next_number = gap.last + 1
            else:
                break
        del self.buffered[:batch_count]
        del self.gaps[:gap_count]
        return deliveries

    def _insert_remainder(self, gap: ChainGap, first: int) -> ChainGap:
        remainder = gap.copy_from(first)
        insort(self.gaps, remainder, key=_get_first)
        return remainder


@dataclass(frozen=True, slots=True)
class GapRequest:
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
    failed_attempts: int
    holders: frozenset[str]
    absent_peers: frozenset[str]
    is_proven: bool


@dataclass(slots=True, eq=False)
class ChainGap:
    """A range of a chain's events that have not arrived.

    The gap is proven if a later signed batch shows that the events exist. Otherwise only neighbors' claims say so.
    """

    chain: ChainState
    first: int
    last: int
    due_at: float  # time of the next request, or of giving up
    is_proven: bool
    attempts: int = 0
    requested_until: int = 0  # last sequence number of the latest request
    absent_peers: set[str] = field(default_factory=set)  # Peers that lacked the events in this attempt.
    is_lost: bool = False  # given up; the marker is delivered when its turn comes

    @property
    def is_open(self) -> bool:
        """Whether the gap still has events to request."""
        return self.first <= self.last and not self.is_lost

    def build_request(self, max_events: int) -> GapRequest:
        """Build a request for the gap's first `max_events` events, and record them as requested."""
        self.requested_until = min(self.last, self.first + max_events - 1)
        holders = self.chain.find_holders(self.first, self.requested_until) - self.absent_peers
        failed_attempts = max(self.attempts - 1, 0)
        return GapRequest(
            self.chain.chain_id,
            self.first,
            self.requested_until,
            failed_attempts,
            holders,
            frozenset(self.absent_peers),
            self.is_proven,
        )

    def close(self) -> None:
        """Make the gap empty, because it was filled or its events do not exist."""
        self.last = self.first - 1

    def copy_from(self, first: int) -> ChainGap:
        """Return a copy of the gap that starts at the sequence number `first`."""
        return replace(self, first=first, absent_peers=set(self.absent_peers))


class GapSchedule:
    """Priority queue of gaps, ordered by the time of their next resend request.

    A gap is requested `max_attempts` times, and each wait is 1.5 times the previous one. It is given up no
    sooner than 5 seconds after the last attempt. Times are seconds on a monotonic clock.
    """

    def __init__(self, rng: Random, max_attempts: int, p99_ms: float) -> None:
        self._rng = rng
        self.max_attempts = max_attempts
        self.p99_ms = p99_ms
        # Every open gap has an entry at or before its due time. Entries of closed gaps are dropped when they reach
        # the top.
        self._heap: list[tuple[float, int, ChainGap]] = []
        self._tiebreaker = count()
        self._compaction_size = _MIN_HEAP_SIZE_TO_COMPACT

    @property
    def initial_wait_s(self) -> float:
        """Time to wait before requesting events that no neighbor has claimed."""
        return _P99_WAIT_FACTOR * min(max(self.p99_ms, _MIN_P99_MS), _MAX_P99_MS) / 1000

    @property
    def max_gap_wait_s(self) -> float:
        """Maximum time from noticing a gap to giving it up, if none of its events arrive."""
        total_wait_s = sum(
            self._compute_retry_delay(attempts) for attempts in range(1, self.max_attempts + 1)
        )
        return self.initial_wait_s + (1 + _JITTER_FRACTION) * total_wait_s

    def pick_prompt_time(self, now: float) -> float:
        """Return a random time in the near future, for requesting events that a neighbor has claimed."""
        return now + self._rng.uniform(0, _JITTER_FRACTION * self.initial_wait_s)

    def pick_retry_time(self, attempts: int, now: float) -> float:
        """Return the time of the next request for a gap that has been requested `attempts` times."""
        return now + self._compute_retry_delay(attempts) * self._rng.uniform(1, 1 + _JITTER_FRACTION)

    def put(self, gap: ChainGap) -> None:
        """Schedule a new gap, or a gap whose due time has moved earlier."""
        heapq.heappush(self._heap, (gap.due_at, next(self._tiebreaker), gap))
        if len(self._heap) > self._compaction_size:
            self._compact()

    def pop_due(self, now: float) -> ChainGap | None:
        """Remove and return a gap that is due, or None. The caller must `put` it back for another attempt."""
        due = self.next_deadline()
        if due is None or due > now:
            return None
        return heapq.heappop(self._heap)[2]

    def next_deadline(self) -> float | None:
        """Return the earliest due time of an open gap, or None if there is no open gap."""
        while self._heap:
            due, _, gap = self._heap[0]
            if not gap.is_open:
                heapq.heappop(self._heap)
            elif gap.due_at > due:
                heapq.heapreplace(self._heap, (gap.due_at, next(self._tiebreaker), gap))
            else:
                return due
        return None

    def _compute_retry_delay(self, attempts: int) -> float:
        wait_s = min(
            self.initial_wait_s * _RETRY_GROWTH_FACTOR ** min(attempts - 1, _MAX_RETRY_EXPONENT),
            _MAX_RETRY_DELAY_S,
        )
        return wait_s if attempts < self.max_attempts else max(wait_s, _MIN_FINAL_WAIT_S)

    def _compact(self) -> None:
        self._heap = [entry for entry in self._heap if entry[2].is_open]
        heapq.heapify(self._heap)
        self._compaction_size = max(_MIN_HEAP_SIZE_TO_COMPACT, 2 * len(self._heap))
