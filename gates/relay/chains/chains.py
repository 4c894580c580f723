"""Ordering of a stream's batches: each chain's events are delivered once and in order, and gaps are recovered or reported.

A gap becomes visible when a later batch arrives, or when a neighbor's HEADS message *claims* more than has
arrived. If a
neighbor claims the missing events, they are requested at once. Otherwise they are probably still in flight, and the
request waits for three times the 99th percentile of the delay. An unanswered request is repeated to another
neighbor, and
finally given up: a gap marker takes the place of the events, and the batches buffered behind it are
delivered. No chain
waits for another.

Claims are not signed. Events known only from a claim (the chain's *tail*) are therefore requested only from
the neighbors
that claimed them, and are forgotten without a marker if they do not arrive. Otherwise a lying neighbor could make all
nodes skip future events. A later batch is signed, so it *proves* that the events before it exist.

This module does no I/O. The caller chooses which neighbor to ask, drops duplicates (duplicates.py), and
supplies the time.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from itertools import pairwise
from random import Random
from typing import Final

from triplewire.gates.relay.protocol.parcels import Parcel

from .counts import NodeCounts
from .gaps import Chain, Delivery, Gap, GapMarker, Piece, Schedule, Want

_MAX_PEERS_PER_CHAIN: Final = 32  # Claims of further peers are ignored.
_UNLINKED_CLAIM_LIFETIME_S: Final = 10.0  # for claims of a peer that cannot be asked yet


@dataclass(frozen=True, slots=True)
class SequencerLimits:
    """Limits on a sequencer's resend requests, on the batches buffered behind gaps, and on the number of chains."""

    tries: int = 5
    want_items: int = 1_000
    held_parcels: int = 10_000
    held_bytes: int = 16 * 1024 * 1024
    chains: int = 10_000
    idle_s: float = 600.0


SEQUENCER_LIMITS: Final = SequencerLimits()


class Sequencer:
    """Orders the batches of one stream within their chains, and decides which missing events to request.

    Adding a chain evicts those that have been idle for too long, or the least recently used one if there are
    too many. An
    evicted chain's gaps become markers, and its position is remembered for up to `max_chains` evicted chains.
    If too much is
    buffered, the chain with the largest buffer gives up its oldest gap early.

    `p99_ms` is the 99th percentile of the delay from a publisher to this node; it is clamped to between 50
    and 3,000. Times
    are seconds on a monotonic clock.
    """

    def __init__(
        self,
        rng: Random,
        limits: SequencerLimits = SEQUENCER_LIMITS,
        *,
        p99_ms: float = 200.0,
        counted: NodeCounts | None = None,
    ) -> None:
        self.asked = 0
        self.gaps = 0
        self.counted = counted if counted is not None else NodeCounts()
        self._limits = limits
        self._schedule = Schedule(rng, limits.tries, p99_ms)
        self._chains: OrderedDict[bytes, Chain] = OrderedDict()  # least recently used first
        self._gone: OrderedDict[bytes, int] = OrderedDict()  # next number, by chain
        self._left: dict[bytes, int] = {}  # next number, by chain
        self._stalled_chains: dict[bytes, Chain] = {}  # chains with buffered batches
        self.held_parcels = 0
        self.held_bytes = 0
        self._gaps_to_request: dict[Gap, None] = {}  # an ordered set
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
    def longest_s(self) -> float:
        """Maximum time that a gap blocks later events, if none of its own events arrive."""
        return self._schedule.longest_s

    def position(self, chain: bytes) -> int | None:
        """Return the sequence number of the chain's next event to deliver, or None before its first batch."""
        state = self._chains.get(chain)
        if state is not None:
            return state.next if state.started else None
        return self._gone.get(chain)

    def begin(self, chain: bytes, after: int, now: float) -> None:
        """Set a chain to start after the sequence number `after`, unless a batch of it has already arrived.

        By default a chain starts where neighbors' claims start, or else with its first batch. If the first
        batch has an even lower
        number, it is still delivered, because it is signed.
        """
        self._now = now
        state = self._chains.get(chain) or self._create_chain(chain, now)
        if not state.started:
            state.begin(after)
            self._update_tail(state, now)

    def heads(  # noqa: PLR0913, PLR0917 - the fields of a claim, its sender and the time
        self, chain: bytes, oldest: int, newest: int, peer: str, now: float, recent: int = 1
    ) -> None:
        """Record a neighbor's claim to have the chain's events from `oldest` to `newest`, possibly with holes.

        If the neighbor has none, `oldest` is `newest + 1`. For a chain that is new to this node, events
        before `backfill_start` are
        not requested.
        """
        self._now = now
        state = self._chains.get(chain)
        if state is None:
            if newest < self._gone.get(chain, 0):
                return
            state = self._create_chain(chain, now)
        if state.started and newest < state.next:
            state.claims.pop(peer, None)
        elif peer in state.claims or len(state.claims) < _MAX_PEERS_PER_CHAIN:
            oldest = state.wanted_from(oldest, max(oldest, recent))
            state.claims[peer] = (oldest, newest)
            self._split_gap(state, oldest, now)
            for gap in state.gaps_in(oldest, newest):
                if gap.open and not gap.asked:
                    self._reschedule_earlier(gap, self._schedule.soon(now))
        self._update_tail(state, now)

    def absent(self, chain: bytes, first: int, last: int, peer: str, now: float) -> None:
        """Record that a neighbor cannot supply the requested events, so that the next neighbor is asked at once."""
        self._now = now
        state = self._chains.get(chain)
        if state is None:
            return
        for gap in state.gaps_in(first, last):
            if gap.open and gap.asked and peer not in gap.absent and len(gap.absent) < _MAX_PEERS_PER_CHAIN:
                gap.absent.add(peer)
                self._gaps_to_request[gap] = None
        tail = state.tail
        if tail is None or tail.first > last or tail.last < first:
            return
        if state.disclaim(peer, first, last):
            self._update_tail(state, now)
            if tail.open:
                # This counts as an attempt. Otherwise a neighbor with false claims could be asked forever.
                self._reschedule_earlier(tail, now)

    def unasked(self, chain: bytes, now: float) -> None:
        """Keep a chain's claimed events pending for a while, because none of the claiming peers can be asked yet."""
        state = self._chains.get(chain)
        if state is not None and state.tail is not None:
            state.tail.tried, state.tail.due = self._schedule.tries, now + _UNLINKED_CLAIM_LIFETIME_S

    def linked(self, peer: str, now: float) -> None:
        """Record that a neighbor can now be asked, and soon request the events that it claimed earlier."""
        self._now = now
        for chain in self._chains.values():
            if chain.tail is not None and peer in chain.claims:
                chain.tail.tried = 0
                self._reschedule_earlier(chain.tail, self._schedule.soon(now))

    def unlinked(self, peer: str, now: float) -> None:
        """Drop a disconnected neighbor's claims, except those that determine where a chain starts."""
        self._now = now
        for chain in self._chains.values():
            if chain.started and chain.claims.pop(peer, None) is not None:
                self._update_tail(chain, now)

    def arrived(self, batch: Parcel, now: float) -> list[Delivery]:
        """Add a batch, and return what can now be delivered. A full buffer may also release events of other chains."""
        self._now = now
        chain = self._chains.get(batch.chain)
        if chain is None:
            chain = self._create_chain(batch.chain, now)
        else:
            chain.used_at = now
            self._chains.move_to_end(batch.chain)
        if not chain.started:
            self._start(chain, batch.first)
        if batch.last < chain.next:
            self.counted.late += batch.count
        else:
            self._take(chain, batch, now)
        return self._take_ready_deliveries()

    def misses(self, chain: bytes, first: int, last: int) -> bool:
        """Return whether any event in the range is in a gap, or beyond the newest event of a started chain."""
        state = self._chains.get(chain)
        return (
            state is not None and state.started and (last > state.newest or bool(state.gaps_in(first, last)))
        )

    def passed(self, chain: bytes, first: int, last: int, now: float) -> None:
        """Record that these events provably exist, so that any of them that have not been added become a gap."""
        self._now = now
        state = self._chains.get(chain) or self._create_chain(chain, now)
        if not state.started:
            self._start(state, first)
        if last > state.newest:
            state.gaps.append(self._create_gap(state, state.newest + 1, last, now))
            state.newest = last
            self.gaps += 1
            self._update_tail(state, now)

    def given_up(self, now: float) -> list[Delivery]:
        """Give up the gaps whose time has run out, and return the markers and batches that this releases."""
        self._process_due_gaps(now)
        return self._take_ready_deliveries()

    def wants(self, now: float) -> list[Want]:
        """Return the resend requests that are due. A gap is returned again only when its next attempt is due."""
        self._process_due_gaps(now)
        gaps, self._gaps_to_request = self._gaps_to_request, {}
        requests = [gap.want(self._limits.want_items) for gap in gaps if gap.open]
        self.asked += len(requests)
        return requests

    def due(self) -> float | None:
        """Return when `pop_requests` or `pop_deliveries` next has work, or None if nothing is missing."""
        if self._ready_deliveries or self._gaps_to_request:
            return self._now
        return self._schedule.next()

    def leave(self) -> None:
        """Drop all gaps and buffers because the node leaves the stream, but remember each chain's position.

        After rejoining, each chain continues with what the neighbors still have, and a marker reports the rest.
        """
        for chain in list(self._chains.values()):
            for gap in chain.gaps:
                gap.close()
            if chain.tail is not None:
                chain.tail.close()
            self.held_parcels -= len(chain.held)
            self.held_bytes -= chain.held_bytes
            if chain.started or chain.was is not None:
                self._left[chain.name] = chain.next if chain.started else chain.was or 1
        self._left |= self._gone
        self._chains.clear()
        self._gone.clear()
        self._stalled_chains.clear()
        self._gaps_to_request.clear()
        while len(self._left) > self._limits.chains:
            del self._left[next(iter(self._left))]

    def _start(self, chain: Chain, first: int) -> None:
        chain.start(first)
        if chain.was is not None and chain.was < chain.next:
            self._ready_deliveries.append(
                self._count_marker(GapMarker(chain.name, chain.was, chain.next - 1))
            )

    def _count_marker(self, marker: GapMarker) -> GapMarker:
        self.counted.markers += 1
        self.counted.lost += marker.last - marker.first + 1
        return marker

    def _take(self, chain: Chain, batch: Parcel, now: float) -> None:
        has_new_events = self._extend_chain(chain, batch, now)
        if chain.gaps:
            has_new_events = self._fill_gaps(chain, batch, now) or has_new_events
        if chain.claims:
            self._update_tail(chain, now, after_batch=True)
        if not has_new_events:
            return
        if batch.first <= chain.next:
            self._ready_deliveries.append(Piece(batch, chain.next))
            chain.next = batch.last + 1
            self._release_buffered(chain)
        else:
            chain.hold(batch)
            self._stalled_chains[chain.name] = chain
            self.held_parcels += 1
            self.held_bytes += len(batch.data)
            self._enforce_buffer_limits()

    def _extend_chain(self, chain: Chain, batch: Parcel, now: float) -> bool:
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
            self.gaps += 1
        return True

    def _create_gap(self, chain: Chain, first: int, last: int, now: float) -> Gap:
        gap = Gap(chain, first, last, now + self._schedule.patience_s, proven=True)
        tail = chain.tail
        if tail is not None and tail.first <= first <= tail.asked:
            # These events were already requested as part of the tail, so wait for that reply.
            gap.asked = min(tail.asked, last)
            gap.due = min(gap.due, tail.due)
        elif chain.holders(first, last):
            gap.due = self._schedule.soon(now)
        self._schedule.put(gap)
        return gap

    def _fill_gaps(self, chain: Chain, batch: Parcel, now: float) -> bool:
        has_new_events, remainder = chain.fill(batch.first, batch.last)
        if remainder is not None:
            self._schedule.put(remainder)
        if has_new_events:
            for gap in chain.gaps_in(batch.last + 1, batch.last + 1):
                self._reschedule_after_progress(gap, now)
        return has_new_events

    def _split_gap(self, chain: Chain, number: int, now: float) -> None:
        """Split the gap that contains `number`, because a neighbor's claim starts there."""
        if (
            len(chain.gaps) < len(chain.held) + _MAX_PEERS_PER_CHAIN
            and (remainder := chain.cut(number)) is not None
        ):
            self._schedule.put(remainder)
            if remainder.first > remainder.asked:
                self._reschedule_after_progress(remainder, now)

    def _reschedule_after_progress(self, gap: Gap, now: float) -> None:
        """Reschedule a gap whose first events have arrived: wait for the rest of the reply, or request the next part."""
        if not gap.asked or not gap.open:
            return
        if gap.first > gap.asked:
            gap.tried = gap.asked = 0
            gap.absent.clear()
            gap.due = now
            self._schedule.put(gap)
        else:
            gap.due = max(gap.due, self._schedule.again(max(gap.tried, 1), now))

    def _reschedule_earlier(self, gap: Gap, due: float) -> None:
        if due < gap.due:
            gap.due = due
            self._schedule.put(gap)

    def _update_tail(self, chain: Chain, now: float, *, after_batch: bool = False) -> None:
        """Recompute the range that neighbors claim beyond the newest event. With `after_batch`, no claim has changed."""
        if chain.started:
            chain.claims = {peer: claim for peer, claim in chain.claims.items() if claim[1] >= chain.next}
        claimed_range, tail = chain.beyond(), chain.tail
        if claimed_range is None:
            if tail is not None:
                tail.close()
                chain.tail = None
        elif tail is None:
            chain.tail = Gap(chain, *claimed_range, self._schedule.soon(now), proven=False)
            self._schedule.put(chain.tail)
        else:
            previous_first, (tail.first, tail.last) = tail.first, claimed_range
            if after_batch:
                if tail.first > previous_first:
                    self._reschedule_after_progress(tail, now)
            elif tail.first != previous_first:
                self._reschedule_earlier(tail, self._schedule.soon(now))

    def _process_due_gaps(self, now: float) -> None:
        self._now = now
        while (gap := self._schedule.pop(now)) is not None:
            chain = gap.chain
            if gap.tried < self._schedule.tries:
                gap.tried += 1
                gap.absent.clear()
                gap.due = self._schedule.again(gap.tried, now)
                self._schedule.put(gap)
                self._gaps_to_request[gap] = None
            elif gap.proven:
                gap.lost = True
                self._release_buffered(chain)
            else:
                self.counted.forgotten += 1
                chain.claims = {
                    peer: claim for peer, claim in chain.claims.items() if claim[1] <= chain.newest
                }
                self._update_tail(chain, now)

    def _release_buffered(self, chain: Chain) -> None:
        if not chain.gaps and not chain.held:
            return
        batch_count, size = len(chain.held), chain.held_bytes
        for delivery in chain.release():
            self._ready_deliveries.append(
                self._count_marker(delivery) if isinstance(delivery, GapMarker) else delivery
            )
        self.held_parcels -= batch_count - len(chain.held)
        self.held_bytes -= size - chain.held_bytes
        if not chain.held:
            self._stalled_chains.pop(chain.name, None)

    def _enforce_buffer_limits(self) -> None:
        while self.held_parcels > self._limits.held_parcels or self.held_bytes > self._limits.held_bytes:
            chain = max(self._stalled_chains.values(), key=self._get_buffer_share)
            chain.gaps[0].lost = True
            self.counted.early += 1
            self._release_buffered(chain)

    def _get_buffer_share(self, chain: Chain) -> float:
        return len(chain.held) / self._limits.held_parcels + chain.held_bytes / self._limits.held_bytes

    def _take_ready_deliveries(self) -> list[Delivery]:
        deliveries, self._ready_deliveries = self._ready_deliveries, []
        return deliveries

    def _create_chain(self, chain_id: bytes, now: float) -> Chain:
        chain = self._chains[chain_id] = Chain(chain_id, now)
        position = self._gone.pop(chain_id, None)
        if position is not None:
            chain.go_on(position)
        else:
            chain.was = self._left.pop(chain_id, None)
        while (oldest := next(iter(self._chains.values()))) is not chain:
            if len(self._chains) <= self._limits.chains and oldest.used_at + self._limits.idle_s > now:
                break
            self._evict_chain(oldest)
        return chain

    def _evict_chain(self, chain: Chain) -> None:
        for gap in chain.gaps:
            gap.lost = True
        self._release_buffered(chain)
        if chain.tail is not None:
            chain.tail.close()
        del self._chains[chain.name]
        if chain.started:
            self._gone[chain.name] = chain.next
            if len(self._gone) > self._limits.chains:
                self._gone.popitem(last=False)
