"""Ordering of batches: each chain's events are delivered once and in order, and gaps are recovered or reported.

A gap becomes visible when a later batch arrives, or when a neighbor's HEADS message *claims* more than has
arrived. If a neighbor claims the missing events, they are requested at once. Otherwise they are probably still in
flight, and the request waits for three times the 99th percentile of the delay. An unanswered request is repeated to
another neighbor, and finally given up: a gap marker takes the place of the events, and the batches buffered behind it
are delivered. No chain waits for another.

Claims are not signed. Events known only from a claim (the chain's *tail*) are therefore requested only from
the neighbors that claimed them, and are forgotten without a marker if they do not arrive. Otherwise a lying neighbor
could make all nodes skip future events. A later batch is signed, so it *proves* that the events before it exist.

This module does no I/O. The caller chooses which neighbor to ask, drops duplicates (duplicates.py), and
supplies the time.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from itertools import pairwise
from random import Random
from typing import Final

from triplewire.gates.relay.protocol.signed_batches import SignedBatch

from .counts import RelayNodeCounters
from .gaps import (
    BatchSlice,
    BatchSliceOrGapMarker,
    EventGap,
    LostEventsMarker,
    MissingEventsRequest,
    PublisherChainState,
    ResendRequestSchedule,
)

_MAX_ANNOUNCING_PEERS_PER_CHAIN: Final = 32  # Claims of further peers are ignored.
_UNLINKED_PEER_ANNOUNCEMENT_TTL_S: Final = 10.0  # for claims of a peer that cannot be asked yet


@dataclass(frozen=True, slots=True)
class EventSequencerLimits:
    """Limits on the reordering of events: resend requests, buffered batches, and the number of publishers tracked."""

    max_resend_attempts: int = 5
    max_events_per_request: int = 1_000
    max_buffered_batches: int = 10_000
    max_buffered_bytes: int = 16 * 1024 * 1024
    max_publisher_chains: int = 10_000
    chain_idle_timeout_s: float = 600.0


DEFAULT_SEQUENCER_LIMITS: Final = EventSequencerLimits()


class EventSequencer:
    """A reorder buffer for one stream, which puts each publisher's events in order and finds missing ones.

    Adding a chain evicts those that have been idle for too long, or the least recently used one if there are
    too many. An evicted chain's gaps become markers, and its position is remembered for a limited number of evicted
    chains. If too much is buffered, the chain with the largest buffer gives up its oldest gap early.

    `delivery_delay_p99_ms` is the 99th percentile of the delay from a publisher to this node; it is clamped to between
    50 and 3,000. Times are seconds on a monotonic clock.
    """

    def __init__(
        self,
        rng: Random,
        limits: EventSequencerLimits = DEFAULT_SEQUENCER_LIMITS,
        *,
        p99_ms: float = 200.0,
        counters: RelayNodeCounters | None = None,
    ) -> None:
        self.counters = counters if counters is not None else RelayNodeCounters()
        self._limits = limits
        self._resend_schedule = ResendRequestSchedule(rng, limits.max_resend_attempts, p99_ms)
        # Least recently used first.
        self._publisher_chains_by_id: OrderedDict[bytes, PublisherChainState] = OrderedDict()
        self._next_number_by_evicted_chain: OrderedDict[bytes, int] = OrderedDict()  # next number, by chain
        self._next_numbers_when_stream_left: dict[bytes, int] = {}  # next number, by chain
        self._chains_with_buffered_batches: dict[bytes, PublisherChainState] = {}
        self.buffered_batch_count = 0
        self.buffered_bytes = 0
        self._gaps_to_request: dict[EventGap, None] = {}  # an ordered set
        self._ready_deliveries: list[BatchSliceOrGapMarker] = []
        self._last_call_at = 0.0

    def __len__(self) -> int:
        return len(self._publisher_chains_by_id)

    @property
    def delivery_delay_p99_ms(self) -> float:
        """Current estimate of the 99th percentile of the delivery delay, in ms."""
        return self._resend_schedule.delivery_delay_p99_ms

    @delivery_delay_p99_ms.setter
    def delivery_delay_p99_ms(self, value: float) -> None:
        self._resend_schedule.delivery_delay_p99_ms = value

    @property
    def max_wait_for_missing_events_s(self) -> float:
        """Maximum time that a gap blocks later events, if none of its own events arrive."""
        return self._resend_schedule.max_wait_before_giving_up_s

    def get_next_event_number(self, chain: bytes) -> int | None:
        """Return the number of a publisher's next event to deliver, or None before its first batch has arrived."""
        state = self._publisher_chains_by_id.get(chain)
        if state is not None:
            return state.next_number_to_deliver if state.has_started_delivery else None
        return self._next_number_by_evicted_chain.get(chain)

    def start_after_event_number(self, chain: bytes, after: int, now: float) -> None:
        """Deliver a publisher's events starting after the number `after`, unless one of its batches has arrived.

        By default a chain starts where neighbors' claims start, or else with its first batch. If the first
        batch has an even lower number, it is still delivered, because it is signed.
        """
        self._last_call_at = now
        state = self._publisher_chains_by_id.get(chain) or self._create_publisher_chain_state(chain, now)
        if not state.has_started_delivery:
            state.set_start_after_event_number(after)
            self._update_announced_unreceived_range(state, now)

    def record_peer_event_range(  # noqa: PLR0917 - the fields of a claim, its sender and the time
        self, chain: bytes, oldest: int, newest: int, peer: str, now: float, backfill_start: int = 1
    ) -> None:
        """Record that a neighbor says it has a publisher's events from `oldest` to `newest`, possibly with holes.

        If the neighbor has none, `oldest` is `newest + 1`. For a chain that is new to this node, events
        before `backfill_start` are not requested.
        """
        self._last_call_at = now
        state = self._publisher_chains_by_id.get(chain)
        if state is None:
            if newest < self._next_number_by_evicted_chain.get(chain, 0):
                return
            state = self._create_publisher_chain_state(chain, now)
        if state.has_started_delivery and newest < state.next_number_to_deliver:
            state.announced_ranges_by_peer.pop(peer, None)
        elif (
            peer in state.announced_ranges_by_peer
            or len(state.announced_ranges_by_peer) < _MAX_ANNOUNCING_PEERS_PER_CHAIN
        ):
            oldest = state.get_first_number_to_request(oldest, max(oldest, backfill_start))
            state.announced_ranges_by_peer[peer] = (oldest, newest)
            self._split_gap_at_event_number(state, oldest, now)
            for gap in state.find_overlapping_gaps(oldest, newest):
                if gap.has_events_to_request and not gap.last_requested_event_number:
                    self._move_resend_request_earlier(gap, self._resend_schedule.pick_immediate_request_time(now))
        self._update_announced_unreceived_range(state, now)

    def record_peer_lacks_events(self, chain: bytes, first: int, last: int, peer: str, now: float) -> None:
        """Record that a neighbor cannot supply the requested events, so that the next neighbor is asked at once."""
        self._last_call_at = now
        state = self._publisher_chains_by_id.get(chain)
        if state is None:
            return
        for gap in state.find_overlapping_gaps(first, last):
            if (
                gap.has_events_to_request
                and gap.last_requested_event_number
                and peer not in gap.peers_without_events
                and len(gap.peers_without_events) < _MAX_ANNOUNCING_PEERS_PER_CHAIN
            ):
                gap.peers_without_events.add(peer)
                self._gaps_to_request[gap] = None
        tail = state.announced_unreceived_range
        if tail is None or tail.first_event_number > last or tail.last_event_number < first:
            return
        if state.shrink_announced_range(peer, first, last):
            self._update_announced_unreceived_range(state, now)
            if tail.has_events_to_request:
                # This counts as an attempt. Otherwise a neighbor with false claims could be asked forever.
                self._move_resend_request_earlier(tail, now)

    def postpone_announced_event_request(self, chain: bytes, now: float) -> None:
        """Delay the request for events that peers have only announced, because none of those peers is linked yet."""
        state = self._publisher_chains_by_id.get(chain)
        if state is not None and state.announced_unreceived_range is not None:
            state.announced_unreceived_range.resend_request_count = self._resend_schedule.max_attempts
            state.announced_unreceived_range.next_attempt_at = now + _UNLINKED_PEER_ANNOUNCEMENT_TTL_S

    def add_peer(self, peer: str, now: float) -> None:
        """Record that a neighbor is now linked, and soon request the missing events that it announced earlier."""
        self._last_call_at = now
        for chain in self._publisher_chains_by_id.values():
            if chain.announced_unreceived_range is not None and peer in chain.announced_ranges_by_peer:
                chain.announced_unreceived_range.resend_request_count = 0
                self._move_resend_request_earlier(
                    chain.announced_unreceived_range, self._resend_schedule.pick_immediate_request_time(now)
                )

    def remove_peer(self, peer: str, now: float) -> None:
        """Forget which events a disconnected neighbor announced, except for publishers with nothing received yet."""
        self._last_call_at = now
        for chain in self._publisher_chains_by_id.values():
            if chain.has_started_delivery and chain.announced_ranges_by_peer.pop(peer, None) is not None:
                self._update_announced_unreceived_range(chain, now)

    def add_batch(self, batch: SignedBatch, now: float) -> list[BatchSliceOrGapMarker]:
        """Add a received batch, and return the batches and reports of lost events that are now ready, in order.

        If the reorder buffer overflows, it gives up waiting for some missing events, which may also release the
        batches of other publishers.
        """
        self._last_call_at = now
        chain = self._publisher_chains_by_id.get(batch.chain_id)
        if chain is None:
            chain = self._create_publisher_chain_state(batch.chain_id, now)
        else:
            chain.last_used_at = now
            self._publisher_chains_by_id.move_to_end(batch.chain_id)
        if not chain.has_started_delivery:
            self._start_chain_delivery(chain, batch.first_event_number)
        if batch.last_event_number < chain.next_number_to_deliver:
            self.counters.late += batch.event_count
        else:
            self._deliver_or_buffer_batch(chain, batch, now)
        return self._take_ready_deliveries()

    def has_missing_events(self, chain: bytes, first: int, last: int) -> bool:
        """Return whether any of a publisher's events `first` to `last` is still awaited, once delivery has started.

        An event is awaited if it is in a gap, or beyond the newest received event.
        """
        state = self._publisher_chains_by_id.get(chain)
        return (
            state is not None
            and state.has_started_delivery
            and (last > state.newest_event_number or bool(state.find_overlapping_gaps(first, last)))
        )

    def mark_events_known_to_exist(self, chain: bytes, first: int, last: int, now: float) -> None:
        """Record that a publisher's events `first` to `last` exist, so that those not yet added count as missing."""
        self._last_call_at = now
        state = self._publisher_chains_by_id.get(chain) or self._create_publisher_chain_state(chain, now)
        if not state.has_started_delivery:
            self._start_chain_delivery(state, first)
        if last > state.newest_event_number:
            state.missing_event_ranges.append(self._create_gap(state, state.newest_event_number + 1, last, now))
            state.newest_event_number = last
            self._update_announced_unreceived_range(state, now)

    def pop_ready_deliveries(self, now: float) -> list[BatchSliceOrGapMarker]:
        """Give up the missing events that are overdue, and return the loss reports and batches that this releases."""
        self._retry_or_give_up_due_gaps(now)
        return self._take_ready_deliveries()

    def pop_due_resend_requests(self, now: float) -> list[MissingEventsRequest]:
        """Return the resend requests that are due. A gap is returned again only when its next attempt is due."""
        self._retry_or_give_up_due_gaps(now)
        gaps = self._gaps_to_request
        self._gaps_to_request = {}
        return [
            gap.build_resend_request(self._limits.max_events_per_request) for gap in gaps if gap.has_events_to_request
        ]

    def next_deadline(self) -> float | None:
        """Return when `pop_due_resend_requests` or `pop_ready_deliveries` next has work, or None without gaps."""
        if self._ready_deliveries or self._gaps_to_request:
            return self._last_call_at
        return self._resend_schedule.next_deadline()

    def reset_keeping_positions(self) -> None:
        """Drop all gaps and buffered batches on leaving the stream, but remember each publisher's next event number.

        After rejoining, each chain continues with what the neighbors still have, and a marker reports the rest.
        """
        for chain in list(self._publisher_chains_by_id.values()):
            for gap in chain.missing_event_ranges:
                gap.mark_empty()
            if chain.announced_unreceived_range is not None:
                chain.announced_unreceived_range.mark_empty()
            self.buffered_batch_count -= len(chain.buffered_batches)
            self.buffered_bytes -= chain.buffered_bytes
            if chain.has_started_delivery or chain.next_number_when_stream_left is not None:
                self._next_numbers_when_stream_left[chain.chain_id] = (
                    chain.next_number_to_deliver
                    if chain.has_started_delivery
                    else chain.next_number_when_stream_left or 1
                )
        self._next_numbers_when_stream_left |= self._next_number_by_evicted_chain
        self._publisher_chains_by_id.clear()
        self._next_number_by_evicted_chain.clear()
        self._chains_with_buffered_batches.clear()
        self._gaps_to_request.clear()
        while len(self._next_numbers_when_stream_left) > self._limits.max_publisher_chains:
            del self._next_numbers_when_stream_left[next(iter(self._next_numbers_when_stream_left))]

    def _start_chain_delivery(self, chain: PublisherChainState, first: int) -> None:
        chain.start_delivery(first)
        if (
            chain.next_number_when_stream_left is not None
            and chain.next_number_when_stream_left < chain.next_number_to_deliver
        ):
            self._ready_deliveries.append(
                self._count_lost_events(
                    LostEventsMarker(
                        chain.chain_id, chain.next_number_when_stream_left, chain.next_number_to_deliver - 1
                    )
                )
            )

    def _count_lost_events(self, marker: LostEventsMarker) -> LostEventsMarker:
        self.counters.markers += 1
        self.counters.lost += marker.last_event_number - marker.first_event_number + 1
        return marker

    def _deliver_or_buffer_batch(self, chain: PublisherChainState, batch: SignedBatch, now: float) -> None:
        has_new_events = self._advance_newest_event_number(chain, batch, now)
        if chain.missing_event_ranges:
            has_new_events = self._fill_gaps_from_batch(chain, batch, now) or has_new_events
        if chain.announced_ranges_by_peer:
            self._update_announced_unreceived_range(chain, now, after_batch=True)
        if not has_new_events:
            return
        if batch.first_event_number <= chain.next_number_to_deliver:
            self._ready_deliveries.append(BatchSlice(batch, chain.next_number_to_deliver))
            chain.next_number_to_deliver = batch.last_event_number + 1
            self._release_buffered_batches(chain)
        else:
            chain.buffer_batch(batch)
            self._chains_with_buffered_batches[chain.chain_id] = chain
            self.buffered_batch_count += 1
            self.buffered_bytes += len(batch.wire_bytes)
            self._enforce_buffer_limits()

    def _advance_newest_event_number(self, chain: PublisherChainState, batch: SignedBatch, now: float) -> bool:
        """Raise a publisher's newest event number to the end of `batch`, and return whether the number rose.

        Events that the batch skips are recorded as gaps.
        """
        first = chain.newest_event_number + 1
        last = batch.first_event_number - 1
        if batch.last_event_number < first:
            return False
        chain.newest_event_number = batch.last_event_number
        if last < first:
            return True
        # Split the gap where each neighbor's claim starts. Requests for the part before that will fail, but the
        # rest can be recovered.
        split_points = {oldest for oldest, _ in chain.announced_ranges_by_peer.values() if first < oldest <= last}
        for gap_first, gap_end in pairwise((first, *sorted(split_points), last + 1)):
            chain.missing_event_ranges.append(self._create_gap(chain, gap_first, gap_end - 1, now))
        return True

    def _create_gap(self, chain: PublisherChainState, first: int, last: int, now: float) -> EventGap:
        gap = EventGap(
            chain,
            first,
            last,
            now + self._resend_schedule.first_request_delay_s,
            are_events_known_to_exist=True,
        )
        tail = chain.announced_unreceived_range
        if tail is not None and tail.first_event_number <= first <= tail.last_requested_event_number:
            # These events were already requested as part of the tail, so wait for that reply.
            gap.last_requested_event_number = min(tail.last_requested_event_number, last)
            gap.next_attempt_at = min(gap.next_attempt_at, tail.next_attempt_at)
        elif chain.find_peers_with_events(first, last):
            gap.next_attempt_at = self._resend_schedule.pick_immediate_request_time(now)
        self._resend_schedule.schedule_gap(gap)
        return gap

    def _fill_gaps_from_batch(self, chain: PublisherChainState, batch: SignedBatch, now: float) -> bool:
        has_new_events, remainder = chain.mark_events_received(batch.first_event_number, batch.last_event_number)
        if remainder is not None:
            self._resend_schedule.schedule_gap(remainder)
        if has_new_events:
            for gap in chain.find_overlapping_gaps(batch.last_event_number + 1, batch.last_event_number + 1):
                self._reschedule_partly_filled_gap(gap, now)
        return has_new_events

    def _split_gap_at_event_number(self, chain: PublisherChainState, number: int, now: float) -> None:
        """Split the range of missing events at `number`, because a neighbor has only the events from there on."""
        if (
            len(chain.missing_event_ranges) < len(chain.buffered_batches) + _MAX_ANNOUNCING_PEERS_PER_CHAIN
            and (remainder := chain.split_gap_at_event_number(number)) is not None
        ):
            self._resend_schedule.schedule_gap(remainder)
            if remainder.first_event_number > remainder.last_requested_event_number:
                self._reschedule_partly_filled_gap(remainder, now)

    def _reschedule_partly_filled_gap(self, gap: EventGap, now: float) -> None:
        """Reschedule the request for a range of missing events whose first ones have arrived.

        Either wait for the rest of the reply, or request the next events at once.
        """
        if not gap.last_requested_event_number or not gap.has_events_to_request:
            return
        if gap.first_event_number > gap.last_requested_event_number:
            gap.resend_request_count = gap.last_requested_event_number = 0
            gap.peers_without_events.clear()
            gap.next_attempt_at = now
            self._resend_schedule.schedule_gap(gap)
        else:
            gap.next_attempt_at = max(
                gap.next_attempt_at,
                self._resend_schedule.pick_retry_time(max(gap.resend_request_count, 1), now),
            )

    def _move_resend_request_earlier(self, gap: EventGap, due: float) -> None:
        if due < gap.next_attempt_at:
            gap.next_attempt_at = due
            self._resend_schedule.schedule_gap(gap)

    def _update_announced_unreceived_range(
        self, chain: PublisherChainState, now: float, *, after_batch: bool = False
    ) -> None:
        """Recompute the range of events that neighbors have announced beyond the newest received one.

        `after_batch` means that a batch has arrived and no announcement has changed.
        """
        if chain.has_started_delivery:
            chain.announced_ranges_by_peer = {
                peer: claim
                for peer, claim in chain.announced_ranges_by_peer.items()
                if claim[1] >= chain.next_number_to_deliver
            }
        claimed_range = chain.get_announced_unreceived_range()
        tail = chain.announced_unreceived_range
        if claimed_range is None:
            if tail is not None:
                tail.mark_empty()
                chain.announced_unreceived_range = None
        elif tail is None:
            chain.announced_unreceived_range = EventGap(
                chain,
                *claimed_range,
                self._resend_schedule.pick_immediate_request_time(now),
                are_events_known_to_exist=False,
            )
            self._resend_schedule.schedule_gap(chain.announced_unreceived_range)
        else:
            previous_first = tail.first_event_number
            (tail.first_event_number, tail.last_event_number) = claimed_range
            if after_batch:
                if tail.first_event_number > previous_first:
                    self._reschedule_partly_filled_gap(tail, now)
            elif tail.first_event_number != previous_first:
                self._move_resend_request_earlier(tail, self._resend_schedule.pick_immediate_request_time(now))

    def _retry_or_give_up_due_gaps(self, now: float) -> None:
        self._last_call_at = now
        while (gap := self._resend_schedule.pop_due_gap(now)) is not None:
            chain = gap.chain_state
            if gap.resend_request_count < self._resend_schedule.max_attempts:
                gap.resend_request_count += 1
                gap.peers_without_events.clear()
                gap.next_attempt_at = self._resend_schedule.pick_retry_time(gap.resend_request_count, now)
                self._resend_schedule.schedule_gap(gap)
                self._gaps_to_request[gap] = None
            elif gap.are_events_known_to_exist:
                gap.is_given_up = True
                self._release_buffered_batches(chain)
            else:
                self.counters.forgotten += 1
                chain.announced_ranges_by_peer = {
                    peer: claim
                    for peer, claim in chain.announced_ranges_by_peer.items()
                    if claim[1] <= chain.newest_event_number
                }
                self._update_announced_unreceived_range(chain, now)

    def _release_buffered_batches(self, chain: PublisherChainState) -> None:
        if not chain.missing_event_ranges and not chain.buffered_batches:
            return
        batch_count = len(chain.buffered_batches)
        size = chain.buffered_bytes
        for delivery in chain.pop_in_order_deliveries():
            self._ready_deliveries.append(
                self._count_lost_events(delivery) if isinstance(delivery, LostEventsMarker) else delivery
            )
        self.buffered_batch_count -= batch_count - len(chain.buffered_batches)
        self.buffered_bytes -= size - chain.buffered_bytes
        if not chain.buffered_batches:
            self._chains_with_buffered_batches.pop(chain.chain_id, None)

    def _enforce_buffer_limits(self) -> None:
        while (
            self.buffered_batch_count > self._limits.max_buffered_batches
            or self.buffered_bytes > self._limits.max_buffered_bytes
        ):
            chain = max(self._chains_with_buffered_batches.values(), key=self._get_buffer_usage_fraction)
            chain.missing_event_ranges[0].is_given_up = True
            self.counters.early += 1
            self._release_buffered_batches(chain)

    def _get_buffer_usage_fraction(self, chain: PublisherChainState) -> float:
        return (
            len(chain.buffered_batches) / self._limits.max_buffered_batches
            + chain.buffered_bytes / self._limits.max_buffered_bytes
        )

    def _take_ready_deliveries(self) -> list[BatchSliceOrGapMarker]:
        deliveries = self._ready_deliveries
        self._ready_deliveries = []
        return deliveries

    def _create_publisher_chain_state(self, chain_id: bytes, now: float) -> PublisherChainState:
        chain = self._publisher_chains_by_id[chain_id] = PublisherChainState(chain_id, now)
        position = self._next_number_by_evicted_chain.pop(chain_id, None)
        if position is not None:
            chain.resume_at_event_number(position)
        else:
            chain.next_number_when_stream_left = self._next_numbers_when_stream_left.pop(chain_id, None)
        while (oldest := next(iter(self._publisher_chains_by_id.values()))) is not chain:
            if (
                len(self._publisher_chains_by_id) <= self._limits.max_publisher_chains
                and oldest.last_used_at + self._limits.chain_idle_timeout_s > now
            ):
                break
            self._evict_publisher_chain(oldest)
        return chain

    def _evict_publisher_chain(self, chain: PublisherChainState) -> None:
        for gap in chain.missing_event_ranges:
            gap.is_given_up = True
        self._release_buffered_batches(chain)
        if chain.announced_unreceived_range is not None:
            chain.announced_unreceived_range.mark_empty()
        del self._publisher_chains_by_id[chain.chain_id]
        if chain.has_started_delivery:
            self._next_number_by_evicted_chain[chain.chain_id] = chain.next_number_to_deliver
            if len(self._next_number_by_evicted_chain) > self._limits.max_publisher_chains:
                self._next_number_by_evicted_chain.popitem(last=False)
