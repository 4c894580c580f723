"""Ordering of a stream's batches: each chain's events are delivered once and in order, and gaps are recovered or reported.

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

from .counts import NodeCounts
from .gaps import BatchSlice, ChainGap, ChainState, Delivery, GapMarker, GapRequest, GapSchedule

_MAX_PEERS_PER_CHAIN: Final = 32  # Claims of further peers are ignored.
_UNLINKED_CLAIM_LIFETIME_S: Final = 10.0  # for claims of a peer that cannot be asked yet


@dataclass(frozen=True, slots=True)
class SequencerLimits:
    """Limits on a sequencer's resend requests, on the batches buffered behind gaps, and on the number of chains."""

    max_attempts: int = 5
    max_events_per_request: int = 1_000
    max_buffered_batches: int = 10_000
    max_buffered_bytes: int = 16 * 1024 * 1024
    max_chains: int = 10_000
    chain_idle_s: float = 600.0


SEQUENCER_LIMITS: Final = SequencerLimits()


class ChainSequencer:
    """Orders the batches of one stream within their chains, and decides which missing events to request.

    Adding a chain evicts those that have been idle for too long, or the least recently used one if there are
    too many. An evicted chain's gaps become markers, and its position is remembered for up to `max_chains` evicted
    chains. If too much is buffered, the chain with the largest buffer gives up its oldest gap early.

    `p99_ms` is the 99th percentile of the delay from a publisher to this node; it is clamped to between 50
    and 3,000. Times are seconds on a monotonic clock.
    """

    def __init__(
        self,
        rng: Random,
        limits: SequencerLimits = SEQUENCER_LIMITS,
        *,
        p99_ms: float = 200.0,
        counters: NodeCounts | None = None,
    ) -> None:
        self.request_count = 0
        self.gap_count = 0
        self.counters = counters if counters is not None else NodeCounts()
        self._limits = limits
        self._schedule = GapSchedule(rng, limits.max_attempts, p99_ms)
        self._chains: OrderedDict[bytes, ChainState] = OrderedDict()  # least recently used first
        self._evicted_positions: OrderedDict[bytes, int] = OrderedDict()  # next number, by chain
        self._positions_before_leave: dict[bytes, int] = {}  # next number, by chain
        self._stalled_chains: dict[bytes, ChainState] = {}  # chains with buffered batches
        self.buffered_batches = 0
        self.buffered_bytes = 0
        self._gaps_to_request: dict[ChainGap, None] = {}  # an ordered set
        self._ready_deliveries: list[Delivery] = []
        self._now = 0.0

    def __len__(self) -> int:
        return len(self._chains)

    @property
    def p99_ms(self) -> float:
        """Current estimate of the 99th percentile of the delivery delay, in ms."""
        return self._schedule.p99_ms

    @p99_ms.setter
    def p99_ms(self, value: float) -> None:
        self._schedule.p99_ms = value

    @property
    def max_gap_wait_s(self) -> float:
        """Maximum time that a gap blocks later events, if none of its own events arrive."""
        return self._schedule.max_gap_wait_s

    def get_position(self, chain: bytes) -> int | None:
        """Return the sequence number of the chain's next event to deliver, or None before its first batch."""
        state = self._chains.get(chain)
        if state is not None:
            return state.next_number if state.has_started else None
        return self._evicted_positions.get(chain)

    def start_after(self, chain: bytes, after: int, now: float) -> None:
        """Set a chain to start after the sequence number `after`, unless a batch of it has already arrived.

        By default a chain starts where neighbors' claims start, or else with its first batch. If the first
        batch has an even lower number, it is still delivered, because it is signed.
        """
        self._now = now
        state = self._chains.get(chain) or self._create_chain(chain, now)
        if not state.has_started:
            state.set_start_after(after)
            self._update_tail(state, now)

    def record_claim(  # noqa: PLR0913, PLR0917 - the fields of a claim, its sender and the time
        self, chain: bytes, oldest: int, newest: int, peer: str, now: float, backfill_start: int = 1
    ) -> None:
        """Record a neighbor's claim to have the chain's events from `oldest` to `newest`, possibly with holes.

        If the neighbor has none, `oldest` is `newest + 1`. For a chain that is new to this node, events
        before `backfill_start` are not requested.
        """
        self._now = now
        state = self._chains.get(chain)
        if state is None:
            if newest < self._evicted_positions.get(chain, 0):
                return
            state = self._create_chain(chain, now)
        if state.has_started and newest < state.next_number:
            state.claims.pop(peer, None)
        elif peer in state.claims or len(state.claims) < _MAX_PEERS_PER_CHAIN:
            oldest = state.get_first_wanted(oldest, max(oldest, backfill_start))
            state.claims[peer] = (oldest, newest)
            self._split_gap(state, oldest, now)
            for gap in state.find_gaps(oldest, newest):
                if gap.is_open and not gap.requested_until:
                    self._reschedule_earlier(gap, self._schedule.pick_prompt_time(now))
        self._update_tail(state, now)

    def record_absent(self, chain: bytes, first: int, last: int, peer: str, now: float) -> None:
        """Record that a neighbor cannot supply the requested events, so that the next neighbor is asked at once."""
        self._now = now
        state = self._chains.get(chain)
        if state is None:
            return
        for gap in state.find_gaps(first, last):
            if (
                gap.is_open
                and gap.requested_until
                and peer not in gap.absent_peers
                and len(gap.absent_peers) < _MAX_PEERS_PER_CHAIN
            ):
                gap.absent_peers.add(peer)
                self._gaps_to_request[gap] = None
        tail = state.tail
        if tail is None or tail.first > last or tail.last < first:
            return
        if state.shrink_claim(peer, first, last):
            self._update_tail(state, now)
            if tail.is_open:
                # This counts as an attempt. Otherwise a neighbor with false claims could be asked forever.
                self._reschedule_earlier(tail, now)

    def postpone_tail(self, chain: bytes, now: float) -> None:
        """Keep a chain's claimed events pending for a while, because none of the claiming peers can be asked yet."""
        state = self._chains.get(chain)
        if state is not None and state.tail is not None:
            state.tail.attempts, state.tail.due_at = (
                self._schedule.max_attempts,
                now + _UNLINKED_CLAIM_LIFETIME_S,
            )

    def add_peer(self, peer: str, now: float) -> None:
        """Record that a neighbor can now be asked, and soon request the events that it claimed earlier."""
        self._now = now
        for chain in self._chains.values():
            if chain.tail is not None and peer in chain.claims:
                chain.tail.attempts = 0
                self._reschedule_earlier(chain.tail, self._schedule.pick_prompt_time(now))

    def remove_peer(self, peer: str, now: float) -> None:
        """Drop a disconnected neighbor's claims, except those that determine where a chain starts."""
        self._now = now
        for chain in self._chains.values():
            if chain.has_started and chain.claims.pop(peer, None) is not None:
                self._update_tail(chain, now)

    def add_batch(self, batch: SignedBatch, now: float) -> list[Delivery]:
        """Add a batch, and return what can now be delivered. A full buffer may also release events of other chains."""
        self._now = now
        chain = self._chains.get(batch.chain)
        if chain is None:
            chain = self._create_chain(batch.chain, now)
        else:
            chain.used_at = now
            self._chains.move_to_end(batch.chain)
        if not chain.has_started:
            self._start_chain(chain, batch.first)
        if batch.last < chain.next_number:
            self.counters.late += batch.count
        else:
            self._deliver_or_buffer(chain, batch, now)
        return self._take_ready_deliveries()

    def is_missing(self, chain: bytes, first: int, last: int) -> bool:
        """Return whether any event in the range is in a gap, or beyond the newest event of a started chain."""
        state = self._chains.get(chain)
        return (
            state is not None
            and state.has_started
            and (last > state.newest or bool(state.find_gaps(first, last)))
        )

    def mark_published(self, chain: bytes, first: int, last: int, now: float) -> None:
        """Record that these events provably exist, so that any of them that have not been added become a gap."""
        self._now = now
        state = self._chains.get(chain) or self._create_chain(chain, now)
        if not state.has_started:
            self._start_chain(state, first)
        if last > state.newest:
            state.gaps.append(self._create_gap(state, state.newest + 1, last, now))
            state.newest = last
            self.gap_count += 1
            self._update_tail(state, now)

    def pop_deliveries(self, now: float) -> list[Delivery]:
        """Give up the gaps whose time has run out, and return the markers and batches that this releases."""
        self._process_due_gaps(now)
        return self._take_ready_deliveries()

    def pop_requests(self, now: float) -> list[GapRequest]:
        """Return the resend requests that are due. A gap is returned again only when its next attempt is due."""
        self._process_due_gaps(now)
        gaps, self._gaps_to_request = self._gaps_to_request, {}
        requests = [gap.build_request(self._limits.max_events_per_request) for gap in gaps if gap.is_open]
        self.request_count += len(requests)
        return requests

    def next_deadline(self) -> float | None:
        """Return when `pop_requests` or `pop_deliveries` next has work, or None if nothing is missing."""
        if self._ready_deliveries or self._gaps_to_request:
            return self._now
        return self._schedule.next_deadline()

    def suspend(self) -> None:
        """Drop all gaps and buffers because the node leaves the stream, but remember each chain's position.

        After rejoining, each chain continues with what the neighbors still have, and a marker reports the rest.
        """
        for chain in list(self._chains.values()):
            for gap in chain.gaps:
                gap.close()
            if chain.tail is not None:
                chain.tail.close()
            self.buffered_batches -= len(chain.buffered)
            self.buffered_bytes -= chain.buffered_bytes
            if chain.has_started or chain.position_before_leave is not None:
                self._positions_before_leave[chain.chain_id] = (
                    chain.next_number if chain.has_started else chain.position_before_leave or 1
                )
        self._positions_before_leave |= self._evicted_positions
        self._chains.clear()
        self._evicted_positions.clear()
        self._stalled_chains.clear()
        self._gaps_to_request.clear()
        while len(self._positions_before_leave) > self._limits.max_chains:
            del self._positions_before_leave[next(iter(self._positions_before_leave))]

    def _start_chain(self, chain: ChainState, first: int) -> None:
        chain.start(first)
        if chain.position_before_leave is not None and chain.position_before_leave < chain.next_number:
            self._ready_deliveries.append(
                self._count_marker(
                    GapMarker(chain.chain_id, chain.position_before_leave, chain.next_number - 1)
                )
            )

    def _count_marker(self, marker: GapMarker) -> GapMarker:
        self.counters.markers += 1
        self.counters.lost += marker.last - marker.first + 1
        return marker

    def _deliver_or_buffer(self, chain: ChainState, batch: SignedBatch, now: float) -> None:
        has_new_events = self._extend_chain(chain, batch, now)
        if chain.gaps:
            has_new_events = self._fill_gaps(chain, batch, now) or has_new_events
        if chain.claims:
            self._update_tail(chain, now, after_batch=True)
        if not has_new_events:
            return
        if batch.first <= chain.next_number:
            self._ready_deliveries.append(BatchSlice(batch, chain.next_number))
            chain.next_number = batch.last + 1
            self._release_buffered(chain)
        else:
            chain.buffer_batch(batch)
            self._stalled_chains[chain.chain_id] = chain
            self.buffered_batches += 1
            self.buffered_bytes += len(batch.data)
            self._enforce_buffer_limits()

    def _extend_chain(self, chain: ChainState, batch: SignedBatch, now: float) -> bool:
        """Advance the chain's newest number, opening gaps for skipped events. Return whether the batch went beyond it."""
        first, last = chain.newest + 1, batch.first - 1
        if batch.last < first:
            return False
        chain.newest = batch.last
        if last < first:
            return True
        # Split the gap where each neighbor's claim starts. Requests for the part before that will fail, but the
        # rest can be recovered.
        split_points = {oldest for oldest, _ in chain.claims.values() if first < oldest <= last}
        for gap_first, gap_end in pairwise((first, *sorted(split_points), last + 1)):
            chain.gaps.append(self._create_gap(chain, gap_first, gap_end - 1, now))
            self.gap_count += 1
        return True

    def _create_gap(self, chain: ChainState, first: int, last: int, now: float) -> ChainGap:
        gap = ChainGap(chain, first, last, now + self._schedule.initial_wait_s, is_proven=True)
        tail = chain.tail
        if tail is not None and tail.first <= first <= tail.requested_until:
            # These events were already requested as part of the tail, so wait for that reply.
            gap.requested_until = min(tail.requested_until, last)
            gap.due_at = min(gap.due_at, tail.due_at)
        elif chain.find_holders(first, last):
            gap.due_at = self._schedule.pick_prompt_time(now)
        self._schedule.put(gap)
        return gap

    def _fill_gaps(self, chain: ChainState, batch: SignedBatch, now: float) -> bool:
        has_new_events, remainder = chain.fill(batch.first, batch.last)
        if remainder is not None:
            self._schedule.put(remainder)
        if has_new_events:
            for gap in chain.find_gaps(batch.last + 1, batch.last + 1):
                self._reschedule_after_progress(gap, now)
        return has_new_events

    def _split_gap(self, chain: ChainState, number: int, now: float) -> None:
        """Split the gap that contains `number`, because a neighbor's claim starts there."""
        if (
            len(chain.gaps) < len(chain.buffered) + _MAX_PEERS_PER_CHAIN
            and (remainder := chain.split_gap(number)) is not None
        ):
            self._schedule.put(remainder)
            if remainder.first > remainder.requested_until:
                self._reschedule_after_progress(remainder, now)

    def _reschedule_after_progress(self, gap: ChainGap, now: float) -> None:
        """Reschedule a gap whose first events have arrived: wait for the rest of the reply, or request the next part."""
        if not gap.requested_until or not gap.is_open:
            return
        if gap.first > gap.requested_until:
            gap.attempts = gap.requested_until = 0
            gap.absent_peers.clear()
            gap.due_at = now
            self._schedule.put(gap)
        else:
            gap.due_at = max(gap.due_at, self._schedule.pick_retry_time(max(gap.attempts, 1), now))

    def _reschedule_earlier(self, gap: ChainGap, due: float) -> None:
        if due < gap.due_at:
            gap.due_at = due
            self._schedule.put(gap)

    def _update_tail(self, chain: ChainState, now: float, *, after_batch: bool = False) -> None:
        """Recompute the range that neighbors claim beyond the newest event. With `after_batch`, no claim has changed."""
        if chain.has_started:
            chain.claims = {
                peer: claim for peer, claim in chain.claims.items() if claim[1] >= chain.next_number
            }
        claimed_range, tail = chain.get_claimed_tail(), chain.tail
        if claimed_range is None:
            if tail is not None:
                tail.close()
                chain.tail = None
        elif tail is None:
            chain.tail = ChainGap(
                chain, *claimed_range, self._schedule.pick_prompt_time(now), is_proven=False
            )
            self._schedule.put(chain.tail)
        else:
            previous_first, (tail.first, tail.last) = tail.first, claimed_range
            if after_batch:
                if tail.first > previous_first:
                    self._reschedule_after_progress(tail, now)
            elif tail.first != previous_first:
                self._reschedule_earlier(tail, self._schedule.pick_prompt_time(now))

    def _process_due_gaps(self, now: float) -> None:
        self._now = now
        while (gap := self._schedule.pop_due(now)) is not None:
            chain = gap.chain
            if gap.attempts < self._schedule.max_attempts:
                gap.attempts += 1
                gap.absent_peers.clear()
                gap.due_at = self._schedule.pick_retry_time(gap.attempts, now)
                self._schedule.put(gap)
                self._gaps_to_request[gap] = None
            elif gap.is_proven:
                gap.is_lost = True
                self._release_buffered(chain)
            else:
                self.counters.forgotten += 1
                chain.claims = {
                    peer: claim for peer, claim in chain.claims.items() if claim[1] <= chain.newest
                }
                self._update_tail(chain, now)

    def _release_buffered(self, chain: ChainState) -> None:
        if not chain.gaps and not chain.buffered:
            return
        batch_count, size = len(chain.buffered), chain.buffered_bytes
        for delivery in chain.pop_deliverable():
            self._ready_deliveries.append(
                self._count_marker(delivery) if isinstance(delivery, GapMarker) else delivery
            )
        self.buffered_batches -= batch_count - len(chain.buffered)
        self.buffered_bytes -= size - chain.buffered_bytes
        if not chain.buffered:
            self._stalled_chains.pop(chain.chain_id, None)

    def _enforce_buffer_limits(self) -> None:
        while (
            self.buffered_batches > self._limits.max_buffered_batches
            or self.buffered_bytes > self._limits.max_buffered_bytes
        ):
            chain = max(self._stalled_chains.values(), key=self._get_buffer_share)
            chain.gaps[0].is_lost = True
            self.counters.early += 1
            self._release_buffered(chain)

    def _get_buffer_share(self, chain: ChainState) -> float:
        return (
            len(chain.buffered) / self._limits.max_buffered_batches
            + chain.buffered_bytes / self._limits.max_buffered_bytes
        )

    def _take_ready_deliveries(self) -> list[Delivery]:
        deliveries, self._ready_deliveries = self._ready_deliveries, []
        return deliveries

    def _create_chain(self, chain_id: bytes, now: float) -> ChainState:
        chain = self._chains[chain_id] = ChainState(chain_id, now)
        position = self._evicted_positions.pop(chain_id, None)
        if position is not None:
            chain.resume_at(position)
        else:
            chain.position_before_leave = self._positions_before_leave.pop(chain_id, None)
        while (oldest := next(iter(self._chains.values()))) is not chain:
            if (
                len(self._chains) <= self._limits.max_chains
                and oldest.used_at + self._limits.chain_idle_s > now
            ):
                break
            self._evict_chain(oldest)
        return chain

    def _evict_chain(self, chain: ChainState) -> None:
        for gap in chain.gaps:
            gap.is_lost = True
        self._release_buffered(chain)
        if chain.tail is not None:
            chain.tail.close()
        del self._chains[chain.chain_id]
        if chain.has_started:
            self._evicted_positions[chain.chain_id] = chain.next_number
            if len(self._evicted_positions) > self._limits.max_chains:
                self._evicted_positions.popitem(last=False)
