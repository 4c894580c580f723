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

_get_first_event_number = attrgetter("first_event_number")
_get_last_event_number = attrgetter("last_event_number")
# After this multiple of the 99th percentile of the delay, a batch that was not lost has almost certainly arrived.
_WAIT_MULTIPLE_OF_P99_DELAY: Final = 3
_MIN_P99_DELAY_MS: Final = 50.0
_MAX_P99_DELAY_MS: Final = 3_000.0
_RETRY_GROWTH_FACTOR: Final = 1.5
_MAX_RETRY_DELAY_S: Final = 10.0
# The reply to the last attempt may be queued behind much other traffic.
_MIN_WAIT_AFTER_LAST_RETRY_S: Final = 5.0
_MAX_RETRY_EXPONENT: Final = 32
_RETRY_JITTER_FRACTION: Final = 0.1  # so that neighbors with the same gap do not all ask at the same time
_MIN_HEAP_SIZE_TO_COMPACT: Final = 1_024


@dataclass(frozen=True, slots=True)
class BatchSlice:
    """A batch to deliver from the sequence number `first_event_number` on.

    Any earlier events in it were already delivered.
    """

    batch: SignedBatch
    first_event_number: int

    def select_undelivered_events(self, events: list[Item]) -> list[Item]:
        """Return those of the batch's `events` that are still to be delivered."""
        return events[self.first_event_number - self.batch.first_event_number :]


@dataclass(frozen=True, slots=True)
class LostEventsMarker:
    """A report that a publisher's events `first_event_number` to `last_event_number` could not be recovered.

    If the marker is not certain, the events were only claimed, and are still delivered if they arrive. A
    marker with an empty chain ID covers everything that was published between the Unix times `first_event_number` and
    `last_event_number`.
    """

    chain_id: bytes
    first_event_number: int
    last_event_number: int
    is_loss_certain: bool = True


BatchSliceOrGapMarker: TypeAlias = BatchSlice | LostEventsMarker


class EventSink(Protocol):
    """Receiver of the events that other nodes publish in a stream. Calls may take long, and never overlap."""

    async def accept_events(self, events: Sequence[Item], publisher: str) -> None:
        """Store the next events of one publisher, which arrive in order."""

    async def report_lost_events(self, chain: str, publisher: str, first: int, last: int) -> None:
        """Report that a publisher's events with the numbers `first` to `last` could not be recovered."""


@dataclass(slots=True, eq=False)
class PublisherChainState:
    """The ordering state of one publishing relay's events: which are delivered, buffered or missing.

    All events before `next_number_to_deliver` have been delivered. Each event from there to `newest_event_number` is
    either in `buffered_batches` or in one of the `missing_event_ranges`. These fields are meaningful only after the
    first batch has arrived.

    Attributes:
        start_after_event_number: Sequence number after which the chain was set to start.
        backfill_start_number: Before the chain has started, events below this number are too old to request.
        next_number_when_stream_left: Next sequence number at the time when the node last left the stream.
        announced_unreceived_range: Range that neighbors claim beyond `newest_event_number`.
        announced_ranges_by_peer: Oldest and newest sequence number that each peer claims to have.
    """

    chain_id: bytes
    last_used_at: float
    has_started_delivery: bool = False
    start_after_event_number: int | None = None
    backfill_start_number: int | None = None
    next_number_when_stream_left: int | None = None
    next_number_to_deliver: int = 1
    newest_event_number: int = 0
    buffered_batches: list[SignedBatch] = field(default_factory=list)
    buffered_bytes: int = 0
    missing_event_ranges: list[EventGap] = field(default_factory=list)
    announced_unreceived_range: EventGap | None = None
    announced_ranges_by_peer: dict[str, tuple[int, int]] = field(default_factory=dict)

    def get_first_number_to_request(self, oldest: int, backfill_start: int) -> int:
        """Return the number of the first event to request from a neighbor that has the events from `oldest` on."""
        if self.has_started_delivery or self.start_after_event_number is not None:
            return oldest
        if self.next_number_when_stream_left is not None:
            return max(oldest, self.next_number_when_stream_left)
        self.backfill_start_number = (
            backfill_start if self.backfill_start_number is None else min(self.backfill_start_number, backfill_start)
        )
        return max(oldest, self.backfill_start_number)

    def set_start_after_event_number(self, after: int) -> None:
        """Make delivery start after the event number `after`, even if neighbors announce older events."""
        self.start_after_event_number = (
            after if self.start_after_event_number is None else min(self.start_after_event_number, after)
        )
        self.newest_event_number = self.start_after_event_number

    def start_delivery(self, first: int) -> None:
        """Choose the first event to deliver: `first`, or an earlier one that was set as the start or announced."""
        if self.start_after_event_number is not None:
            first = min(first, self.start_after_event_number + 1)
        elif self.announced_ranges_by_peer:
            first = min(first, *(oldest for oldest, _ in self.announced_ranges_by_peer.values()))
        self.resume_at_event_number(max(first, self.next_number_when_stream_left or first))

    def resume_at_event_number(self, number: int) -> None:
        """Make `number` the next event to deliver."""
        self.has_started_delivery = True
        self.next_number_to_deliver = number
        self.newest_event_number = number - 1

    def find_peers_with_events(self, first: int, last: int) -> frozenset[str]:
        """Return the peers that have announced having any of the events `first` to `last`."""
        return frozenset(
            peer
            for peer, (oldest, newest) in self.announced_ranges_by_peer.items()
            if max(oldest, first) <= min(newest, last)
        )

    def shrink_announced_range(self, peer: str, first: int, last: int) -> bool:
        """Remove events that a peer turned out to lack from its announced range. Return whether that changed."""
        claim = self.announced_ranges_by_peer.get(peer)
        if claim is None or claim[0] > last or claim[1] < first:
            return False
        oldest, newest = (last + 1, claim[1]) if claim[0] >= first else (claim[0], first - 1)
        if oldest <= newest:
            self.announced_ranges_by_peer[peer] = (oldest, newest)
        else:
            del self.announced_ranges_by_peer[peer]
        return True

    def get_announced_unreceived_range(self) -> tuple[int, int] | None:
        """Return the range of event numbers that neighbors have announced beyond the newest received event, or None."""
        longer_claims = [
            claim for claim in self.announced_ranges_by_peer.values() if claim[0] <= claim[1] > self.newest_event_number
        ]
        if not longer_claims:
            return None
        oldest = min(claim[0] for claim in longer_claims)
        return max(self.newest_event_number + 1, oldest), max(claim[1] for claim in longer_claims)

    def find_overlapping_gaps(self, first: int, last: int) -> list[EventGap]:
        """Return, in order, the ranges of missing events that overlap the event numbers `first` to `last`."""
        index = bisect_left(self.missing_event_ranges, first, key=_get_last_event_number)
        matching_gaps = []
        while index < len(self.missing_event_ranges) and self.missing_event_ranges[index].first_event_number <= last:
            matching_gaps.append(self.missing_event_ranges[index])
            index += 1
        return matching_gaps

    def mark_events_received(self, first: int, last: int) -> tuple[bool, EventGap | None]:
        """Remove the received events `first` to `last` from the ranges of missing events.

        Returns:
            Whether any of the events were missing, and the new second half of a gap that they split, if any.
        """
        matching_gaps = self.find_overlapping_gaps(first, last)
        for gap in matching_gaps:
            if gap.first_event_number < first and gap.last_event_number > last:
                remainder = self._insert_gap_remainder(gap, last + 1)
                gap.last_event_number = first - 1
                return True, remainder
            if gap.last_event_number > last:
                gap.first_event_number = last + 1
            elif gap.first_event_number < first:
                gap.last_event_number = first - 1
            else:
                self.missing_event_ranges.remove(gap)
                gap.mark_empty()
        return bool(matching_gaps), None

    def split_gap_at_event_number(self, number: int) -> EventGap | None:
        """Split the range of missing events just before `number`.

        Return the second half, or None if nothing was split.
        """
        matching_gaps = self.find_overlapping_gaps(number, number)
        if not matching_gaps or matching_gaps[0].first_event_number == number:
            return None
        remainder = self._insert_gap_remainder(matching_gaps[0], number)
        matching_gaps[0].last_event_number = number - 1
        return remainder

    def buffer_batch(self, batch: SignedBatch) -> None:
        """Buffer a batch until the missing events before it have arrived or been given up as lost."""
        insort(self.buffered_batches, batch, key=_get_first_event_number)
        self.buffered_bytes += len(batch.wire_bytes)

    def pop_in_order_deliveries(self) -> list[BatchSliceOrGapMarker]:
        """Remove and return the buffered batches and gap markers that are next in order."""
        deliveries: list[BatchSliceOrGapMarker] = []
        batch_count = gap_count = 0
        while True:
            if (
                batch_count < len(self.buffered_batches)
                and self.buffered_batches[batch_count].first_event_number <= self.next_number_to_deliver
            ):
                batch = self.buffered_batches[batch_count]
                batch_count += 1
                self.buffered_bytes -= len(batch.wire_bytes)
                if batch.last_event_number >= self.next_number_to_deliver:
                    deliveries.append(BatchSlice(batch, self.next_number_to_deliver))
                    self.next_number_to_deliver = batch.last_event_number + 1
            elif (
                gap_count < len(self.missing_event_ranges)
                and self.missing_event_ranges[gap_count].is_given_up
                and self.missing_event_ranges[gap_count].first_event_number == self.next_number_to_deliver
            ):
                gap = self.missing_event_ranges[gap_count]
                gap_count += 1
                first = gap.first_event_number
                if deliveries and isinstance(deliveries[-1], LostEventsMarker):
                    first = deliveries.pop().first_event_number
                deliveries.append(LostEventsMarker(self.chain_id, first, gap.last_event_number))
                self.next_number_to_deliver = gap.last_event_number + 1
            else:
                break
        del self.buffered_batches[:batch_count]
        del self.missing_event_ranges[:gap_count]
        return deliveries

    def _insert_gap_remainder(self, gap: EventGap, first: int) -> EventGap:
        remainder = gap.copy_starting_at(first)
        insort(self.missing_event_ranges, remainder, key=_get_first_event_number)
        return remainder


@dataclass(frozen=True, slots=True)
class MissingEventsRequest:
    """A range of missing events that should now be requested from one neighbor.

    Attributes:
        failed_attempt_count: Number of earlier requests that were not answered in time.
        peers_with_events: Peers that claim to have some of the events.
        peers_without_events: Peers that replied during this attempt that they have none.
        are_events_known_to_exist: Whether a signed batch proves that the events exist. If not, only holders should be
            asked.
    """

    chain_id: bytes
    first_event_number: int
    last_event_number: int
    failed_attempt_count: int
    peers_with_events: frozenset[str]
    peers_without_events: frozenset[str]
    are_events_known_to_exist: bool


@dataclass(slots=True, eq=False)
class EventGap:
    """A range of one publisher's events that have not arrived, with the state of the requests to resend them.

    The gap is proven if a later signed batch shows that the events exist. Otherwise only neighbors' claims say so.
    """

    chain_state: PublisherChainState
    first_event_number: int
    last_event_number: int
    next_attempt_at: float  # time of the next request, or of giving up
    are_events_known_to_exist: bool
    resend_request_count: int = 0
    last_requested_event_number: int = 0  # last sequence number of the latest request
    # Peers that lacked the events in this attempt.
    peers_without_events: set[str] = field(default_factory=set)
    is_given_up: bool = False  # given up; the marker is delivered when its turn comes

    @property
    def has_events_to_request(self) -> bool:
        """Whether the gap still has events to request."""
        return self.first_event_number <= self.last_event_number and not self.is_given_up

    def build_resend_request(self, max_events: int) -> MissingEventsRequest:
        """Build a request for the gap's first `max_events` events, and record them as requested."""
        self.last_requested_event_number = min(self.last_event_number, self.first_event_number + max_events - 1)
        holders = (
            self.chain_state.find_peers_with_events(self.first_event_number, self.last_requested_event_number)
            - self.peers_without_events
        )
        failed_attempts = max(self.resend_request_count - 1, 0)
        return MissingEventsRequest(
            self.chain_state.chain_id,
            self.first_event_number,
            last_event_number=self.last_requested_event_number,
            failed_attempt_count=failed_attempts,
            peers_with_events=holders,
            peers_without_events=frozenset(self.peers_without_events),
            are_events_known_to_exist=self.are_events_known_to_exist,
        )

    def mark_empty(self) -> None:
        """Make the gap empty, because it was filled or its events do not exist."""
        self.last_event_number = self.first_event_number - 1

    def copy_starting_at(self, first: int) -> EventGap:
        """Return a copy of the gap that starts at the sequence number `first`."""
        return replace(self, first_event_number=first, peers_without_events=set(self.peers_without_events))


class ResendRequestSchedule:
    """A priority queue of the ranges of missing events (gaps), ordered by the time of their next resend request.

    A gap is requested `max_attempts` times, and each wait is 1.5 times the previous one. It is given up no
    sooner than 5 seconds after the last attempt. Times are seconds on a monotonic clock.
    """

    def __init__(self, rng: Random, max_attempts: int, delivery_delay_p99_ms: float) -> None:
        self._rng = rng
        self.max_attempts = max_attempts
        self.delivery_delay_p99_ms = delivery_delay_p99_ms
        # Every open gap has an entry at or before its due time. Entries of closed gaps are dropped when they reach
        # the top.
        self._gaps_by_due_time: list[tuple[float, int, EventGap]] = []
        self._heap_tiebreaker = count()
        self._heap_compaction_threshold = _MIN_HEAP_SIZE_TO_COMPACT

    @property
    def first_request_delay_s(self) -> float:
        """Time to wait before requesting missing events that no neighbor has announced, which may be in flight."""
        return (
            _WAIT_MULTIPLE_OF_P99_DELAY
            * min(max(self.delivery_delay_p99_ms, _MIN_P99_DELAY_MS), _MAX_P99_DELAY_MS)
            / 1000
        )

    @property
    def max_wait_before_giving_up_s(self) -> float:
        """Maximum time from noticing a gap to giving it up, if none of its events arrive."""
        total_wait_s = sum(self._compute_retry_delay(attempts) for attempts in range(1, self.max_attempts + 1))
        return self.first_request_delay_s + (1 + _RETRY_JITTER_FRACTION) * total_wait_s

    def pick_immediate_request_time(self, now: float) -> float:
        """Return now plus a little jitter: the time to request events that a neighbor has announced."""
        return now + self._rng.uniform(0, _RETRY_JITTER_FRACTION * self.first_request_delay_s)

    def pick_retry_time(self, attempts: int, now: float) -> float:
        """Return the time of the next request for a gap that has been requested `attempts` times."""
        return now + self._compute_retry_delay(attempts) * self._rng.uniform(1, 1 + _RETRY_JITTER_FRACTION)

    def schedule_gap(self, gap: EventGap) -> None:
        """Schedule the resend request for a missing range that is new, or whose due time has moved earlier."""
        heapq.heappush(self._gaps_by_due_time, (gap.next_attempt_at, next(self._heap_tiebreaker), gap))
        if len(self._gaps_by_due_time) > self._heap_compaction_threshold:
            self._remove_resolved_gaps()

    def pop_due_gap(self, now: float) -> EventGap | None:
        """Remove and return a range of missing events whose next resend request is due, or None.

        The caller must pass it to `schedule_gap` again for another attempt.
        """
        due = self.next_deadline()
        if due is None or due > now:
            return None
        return heapq.heappop(self._gaps_by_due_time)[2]

    def next_deadline(self) -> float | None:
        """Return when missing events are next to be requested or given up, or None if none are missing."""
        while self._gaps_by_due_time:
            due, _, gap = self._gaps_by_due_time[0]
            if not gap.has_events_to_request:
                heapq.heappop(self._gaps_by_due_time)
            elif gap.next_attempt_at > due:
                heapq.heapreplace(self._gaps_by_due_time, (gap.next_attempt_at, next(self._heap_tiebreaker), gap))
            else:
                return due
        return None

    def _compute_retry_delay(self, attempts: int) -> float:
        wait_s = min(
            self.first_request_delay_s * _RETRY_GROWTH_FACTOR ** min(attempts - 1, _MAX_RETRY_EXPONENT),
            _MAX_RETRY_DELAY_S,
        )
        return wait_s if attempts < self.max_attempts else max(wait_s, _MIN_WAIT_AFTER_LAST_RETRY_S)

    def _remove_resolved_gaps(self) -> None:
        self._gaps_by_due_time = [entry for entry in self._gaps_by_due_time if entry[2].has_events_to_request]
        heapq.heapify(self._gaps_by_due_time)
        self._heap_compaction_threshold = max(_MIN_HEAP_SIZE_TO_COMPACT, 2 * len(self._gaps_by_due_time))
