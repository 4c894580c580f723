"""Property tests of the sequencer: under loss, duplication and reordering, each event is delivered once or reported."""

from __future__ import annotations

import heapq
from collections import defaultdict
from dataclasses import dataclass, field
from itertools import count
from random import Random

from hypothesis import event, given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.signed_batches import make_chain_id, placeholder_batch

from triplewire.gates.relay.chains.gaps import LostEventsMarker
from triplewire.gates.relay.chains.sequencer import EventSequencer, EventSequencerLimits

P99_MS = 100.0
ROUNDING_S = 1e-6


@dataclass(frozen=True)
class NetworkConditions:
    """Parameters of a simulated network. Probabilities are from 0 to 1, and delays are in seconds."""

    seed: int
    chains: int
    parcels: int
    largest: int  # maximum events in a batch
    copies: int  # of each batch, over different links
    loses: float  # probability that a copy is lost
    longest_s: float  # maximum delay of a copy
    peers: int
    keeps: float  # probability that a neighbor has a batch
    deaf: float  # probability that a request or reply is lost
    says_absent: bool  # Otherwise a neighbor without the events stays silent.
    tells_heads: float  # probability that a neighbor sends heads after a batch
    lies: bool  # One neighbor claims events that do not exist.
    begins: bool  # Each chain's start is set in advance.
    want_items: int
    max_buffered_batches: int


NETWORK_CONDITIONS = st.builds(
    NetworkConditions,
    seed=st.integers(0, 2**32),
    chains=st.integers(1, 3),
    parcels=st.integers(1, 25),
    largest=st.integers(1, 4),
    copies=st.integers(1, 3),
    loses=st.sampled_from([0.0, 0.1, 0.5, 0.9]),
    longest_s=st.sampled_from([0.0, 0.05, 0.2, 3.0]),
    peers=st.integers(0, 3),
    keeps=st.sampled_from([0.0, 0.5, 1.0]),
    deaf=st.sampled_from([0.0, 0.3, 1.0]),
    says_absent=st.booleans(),
    tells_heads=st.sampled_from([0.0, 0.2, 1.0]),
    lies=st.booleans(),
    begins=st.booleans(),
    want_items=st.sampled_from([1, 3, 1_000]),
    max_buffered_batches=st.sampled_from([3, 1_000]),
)


@dataclass
class ChainModel:
    """Reference model of one chain: the events that arrived, were delivered, or were reported as lost."""

    come: set[int] = field(default_factory=set)
    delivered: set[int] = field(default_factory=set)
    marked: set[int] = field(default_factory=set)
    next: int | None = None
    moved_at: float = 0.0

    def take(self, delivery, now):
        """Check that a delivery is next in order, and that a marker covers only events that have not arrived."""
        last = (
            delivery.last_event_number if isinstance(delivery, LostEventsMarker) else delivery.batch.last_event_number
        )
        assert self.next is None or delivery.first_event_number == self.next
        assert delivery.first_event_number <= last
        numbers = set(range(delivery.first_event_number, last + 1))
        if isinstance(delivery, LostEventsMarker):
            assert not numbers & self.come
            self.marked |= numbers
        else:
            assert delivery.batch.first_event_number <= delivery.first_event_number
            assert numbers <= self.come
            self.delivered |= numbers
        self.next = last + 1
        self.moved_at = now

    def waits(self):
        """Return whether an event has arrived that has not been delivered yet."""
        return bool(self.come) and self.next is not None and max(self.come) >= self.next


class SequencerSimulation:
    """Discrete-event simulation of one sequencer with its publishers and neighbors."""

    def __init__(self, conditions):
        self.weather = conditions
        self.rng = Random(conditions.seed)
        limits = EventSequencerLimits(
            max_events_per_request=conditions.want_items, max_buffered_batches=conditions.max_buffered_batches
        )
        self.into = EventSequencer(Random(conditions.seed), limits, p99_ms=P99_MS)
        self.now = 0.0
        self.chain_models = defaultdict(ChainModel)
        self.published = {}
        self.kept = [defaultdict(list) for _ in range(conditions.peers)]
        self.asks = 0
        self._events = []
        self._steps = count()
        self._serial = count()
        for number in range(conditions.chains):
            self._schedule_chain(make_chain_id(number))

    def run(self):
        """Run until no event or deadline is left."""
        while self._events or self.into.next_deadline() is not None:
            due = self.into.next_deadline()
            assert next(self._steps) < 20_000  # The simulation must terminate.
            if self._events and (due is None or self._events[0][0] <= due):
                self.now, _, happens = heapq.heappop(self._events)
                happens()
            else:
                self.now = max(self.now, due)
            self._record_deliveries(self.into.pop_ready_deliveries(self.now))
            for want in self.into.pop_due_resend_requests(self.now):
                self._answer_request(want)
            self._check_invariants()

    def _schedule_chain(self, chain):
        conditions, first, at = self.weather, 1, 0.0
        if conditions.begins:
            self.into.start_after_event_number(chain, 0, 0.0)
        for _ in range(conditions.parcels):
            parcel = placeholder_batch(first, self.rng.randint(1, conditions.largest), chain)
            first = parcel.last_event_number + 1
            at += self.rng.choice((0.0, 0.01, 0.1))
            for _ in range(conditions.copies):
                if self.rng.random() >= conditions.loses:
                    self._schedule(
                        at + self.rng.uniform(0, conditions.longest_s),
                        lambda one=parcel: self._receive_batch(one),
                    )
            for peer in range(conditions.peers):
                if self.rng.random() < conditions.keeps:
                    self._schedule(at, lambda peer=peer, one=parcel: self.kept[peer][chain].append(one))
                if self.rng.random() < conditions.tells_heads:
                    self._schedule(at + self.rng.uniform(0, 0.5), lambda peer=peer: self._send_heads(peer, chain))
        self.published[chain] = first - 1

    def _schedule(self, at, action):
        heapq.heappush(self._events, (at, next(self._serial), action))

    def _receive_batch(self, parcel):
        model = self.chain_models[parcel.chain_id]
        if model.next is None or parcel.last_event_number >= model.next:
            # Events whose position has passed do not count as arrived.
            passed = 0 if model.next is None else model.next - 1
            if not model.waits():
                model.moved_at = self.now
            model.come.update(range(max(parcel.first_event_number, passed + 1), parcel.last_event_number + 1))
        self._record_deliveries(self.into.add_batch(parcel, self.now))
        if model.next is None:
            model.next = self.into.get_next_event_number(parcel.chain_id)

    def _send_heads(self, peer, chain):
        if self.weather.lies and peer == 0:
            oldest = self.rng.choice((1, 5, 1_000, 2**60))
            newest = oldest + self.rng.choice((-1, 0, 3, 2**61))
        else:
            kept = self.kept[peer][chain]
            if not kept:
                return
            oldest, newest = (
                min(one.first_event_number for one in kept),
                max(one.last_event_number for one in kept),
            )
        self.into.record_peer_event_range(chain, oldest, newest, f"peer {peer}", self.now)

    def _answer_request(self, want):
        self.asks += 1
        assert want.first_event_number > 0
        assert 0 < want.last_event_number - want.first_event_number + 1 <= self.weather.want_items
        asked = [name for name in sorted(want.peers_with_events) if name not in want.peers_without_events]
        if not asked and want.are_events_known_to_exist:
            asked = [
                name
                for name in map("peer {}".format, range(self.weather.peers))
                if name not in want.peers_without_events
            ]
        if not asked or self.rng.random() < self.weather.deaf:
            return
        name = self.rng.choice(asked)
        kept = self.kept[int(name.split()[1])][want.chain_id]
        answer_at = self.now + self.rng.uniform(0, 0.2)
        at = want.first_event_number
        for parcel in sorted(kept, key=lambda one: one.first_event_number):
            if parcel.last_event_number >= want.first_event_number:
                if at < parcel.first_event_number and at <= want.last_event_number:
                    self._send_absent(name, want.chain_id, at, parcel.first_event_number - 1, answer_at)
                at = parcel.last_event_number + 1
                if parcel.first_event_number <= want.last_event_number and self.rng.random() >= self.weather.deaf:
                    self._schedule(answer_at, lambda one=parcel: self._receive_batch(one))
        if at <= want.last_event_number:
            self._send_absent(name, want.chain_id, at, want.last_event_number, answer_at)

    def _send_absent(self, name, chain, first, last, at):
        """Report a range as absent, just after the resent batches."""
        if self.weather.says_absent:
            self._schedule(at + 0.001, lambda: self.into.record_peer_lacks_events(chain, first, last, name, self.now))

    def _record_deliveries(self, deliveries):
        for each in deliveries:
            chain = each.chain_id if isinstance(each, LostEventsMarker) else each.batch.chain_id
            self.chain_models[chain].take(each, self.now)

    def _check_invariants(self):
        assert self.into.buffered_batch_count <= self.weather.max_buffered_batches
        for model in self.chain_models.values():
            if model.waits():
                assert self.now - model.moved_at <= self.into.max_wait_for_missing_events_s + ROUNDING_S


def check_final_state(world):
    """Check that every arrived event was delivered, and that every earlier one was delivered or reported."""
    for chain, model in world.chain_models.items():
        assert model.delivered == model.come
        assert not model.delivered & model.marked
        if model.come:
            assert model.next == max(model.come) + 1
            everything = model.delivered | model.marked
            assert everything == set(range(min(everything), model.next))
            if world.weather.begins:
                assert min(everything) == 1
        assert max(model.come, default=0) <= world.published[chain]
    assert world.into.buffered_batch_count == world.into.buffered_bytes == 0
    assert world.into.next_deadline() is None
    assert world.into.counters.lost == sum(len(model.marked) for model in world.chain_models.values())


@settings(max_examples=examples(400), deadline=None)
@given(NETWORK_CONDITIONS)
def test_every_event_is_delivered_once_or_reported_as_lost(weather):
    world = SequencerSimulation(weather)
    world.run()
    check_final_state(world)
    event(
        f"markers: {bool(world.into.counters.markers)}, asked: {bool(world.asks)}, early: "
        f"{bool(world.into.counters.early)}"
    )


@settings(max_examples=examples(150), deadline=None)
@given(NETWORK_CONDITIONS, st.booleans())
def test_no_gap_is_given_up_if_a_neighbor_has_everything(weather, heads):
    calm = {
        "peers": max(weather.peers, 2),  # The first may lie.
        "keeps": 1.0,
        "deaf": 0.0,
        "says_absent": True,
        "begins": True,
        "max_buffered_batches": 1_000,
        "tells_heads": 1.0 if heads else 0.0,
    }
    world = SequencerSimulation(NetworkConditions(**{**vars(weather), **calm}))
    world.run()
    check_final_state(world)
    assert world.into.counters.markers == 0
    for chain, last in world.published.items():
        model = world.chain_models[chain]
        assert model.delivered == set(range(1, max(model.come, default=0) + 1))
        if heads and not weather.lies:
            # Heads also reveal a lost tail.
            assert model.delivered == set(range(1, last + 1))


@settings(max_examples=examples(150), deadline=None)
@given(NETWORK_CONDITIONS)
def test_nothing_is_requested_without_loss(weather):
    calm = {"loses": 0.0, "longest_s": 0.1, "tells_heads": 0.0, "max_buffered_batches": 1_000, "begins": True}
    world = SequencerSimulation(NetworkConditions(**{**vars(weather), **calm}))
    world.run()
    check_final_state(world)
    assert (world.asks, world.into.counters.markers) == (0, 0)
    assert all(
        model.delivered == set(range(1, world.published[chain] + 1)) for chain, model in world.chain_models.items()
    )
