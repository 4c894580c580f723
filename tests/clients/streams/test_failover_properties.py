"""Property tests: a consumer that moves between relays gets each event once, in each publisher's order.

The relays are real histories that receive each publisher's events with their own delay. The clock is simulated.
"""

from __future__ import annotations

import random
from itertools import count

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import ConnectionLost
from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients.protocol.flows import HttpReply, HttpRequestAction, SleepAction
from triplewire.clients.streams.following import ConsumerHooks, ConsumerSession, ReadResponseChunkAction
from triplewire.clients.streams.seen_events import MAX_RELAY_ARRIVAL_SKEW_S
from triplewire.clients.streams.settings import StreamSettings
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay.buffer import ReplayBuffer
from triplewire.gates.stream.stream import format_timestamp

TRACKER = "http://tracker/consume/events/compressed"
# Two events can each be delayed this much, which together stays within the consumer's margin.
MAX_DELAY_S = MAX_RELAY_ARRIVAL_SKEW_S / 2 - 0.01


class SimulatedRelay:
    """A relay that receives each publisher's events in order after a delay, or at the time given in `late`."""

    def __init__(self, url, items, delays, *, dropped=(), late=None, most=100_000):
        self.url = url
        late = late or {}
        coming = sorted(
            (max(at + delays[publisher], late.get(n, 0.0)), n)
            for n, (at, publisher) in enumerate(items)
            if n not in dropped
        )
        self.coming = [(at, items[n][1], n) for at, n in coming]
        # Every second event has a timestamp.
        self._stamps = [None if n % 2 else format_timestamp(at) for n, (at, _) in enumerate(items)]
        self.now = 0.0
        self.history = ReplayBuffer("events", StreamConfig(history_items=most), lambda: self.now)
        self._next = 0
        self._numbers = count(1)

    def take(self, now):
        """Add the events that arrive until `now` to the history, and return them with their arrival times."""
        taken = []
        while self._next < len(self.coming) and self.coming[self._next][0] <= now:
            at, publisher, number = self.coming[self._next]
            self.now = at
            item = Item(f"e{number}", f"p{publisher}", "text/plain", timestamp=self._stamps[number])
            self.history.add([StreamEntry(next(self._numbers), item, at)])
            taken.append((at, item))
            self._next += 1
        self.now = now
        return taken


class Simulation:
    """A consumer and its relays, driven by a simulated clock."""

    def __init__(self, relays, follower):
        self.relays, self.follower = relays, follower
        self.now = 0.0
        self.got = []
        self.replayed = []  # number of replayed events on each connection
        self._live = None

    def run(self, begin, moves):
        """Consume from the time `begin`, staying at each relay in `moves` until the given time.

        A move with a third element happens only at that time, and the relay dies after replaying that many events.
        """
        self.now = begin
        flow = self.follower.iter_actions()
        step = next(flow)
        for name, until, *cut in moves:
            if cut:
                self.now = max(self.now, until)
            step = self._open(flow, step, name, *cut)
            relay = self.relays[name]
            for at, item in relay.take(until):
                self.now = at
                step = self._give(flow, step, [item])
            self.now = max(self.now, until)
            step = flow.throw(ConnectionLost("the relay is dead"))
        flow.close()

    def _open(self, flow, step, name, cut=None):
        while isinstance(step, SleepAction):
            self.now += step.seconds
            step = next(flow)
        assert isinstance(step, HttpRequestAction)
        relay = self.relays[name]
        step = flow.send(HttpReply(307, {"location": relay.url}))
        delivered = dict(step.query_params)
        relay.take(self.now)
        history = relay.history
        overlap_s = float(delivered.get("overlap", 0))
        away_s = float(delivered["away"]) if "away" in delivered else None
        first = history.select_events_to_replay(delivered.get("last-seen"), overlap_s=overlap_s, away_s=away_s).entries
        covered = (
            history.seconds_retained_before_event(delivered["last-seen"], overlap_s) if "overlap" in delivered else None
        )
        step = flow.send(HttpReply(200, {"triplewire-overlap": f"{covered:.3f}"} if covered is not None else {}))
        self.replayed.append(len(first))
        return self._give(flow, step, [entry.event for entry in first[:cut]])

    def _give(self, flow, step, items):
        assert isinstance(step, ReadResponseChunkAction)
        if not items:
            return step
        step = flow.send(b"".join(map(encode_event, items)))
        if isinstance(step, tuple):
            self.got += step
            step = next(flow)
        return step


PUBLISHERS = 3
BUSY_STREAM_EVENTS = 400  # in 40 s
items_of = st.lists(st.tuples(st.floats(0.0, 40.0), st.integers(0, PUBLISHERS - 1)), min_size=1, max_size=120).map(
    sorted
)
delays_of = st.lists(st.floats(0.0, MAX_DELAY_S), min_size=PUBLISHERS, max_size=PUBLISHERS)


def build_simulation(items, delays, *, remembered=32_768, dropped=(), late=None, most=100_000):
    """Build a simulation. `late` events are delayed at relay `a`, and `dropped` events reach only relay `a`."""
    relays = {
        name: SimulatedRelay(f"http://{name}/events/compressed", items, each, dropped=dropped, most=most)
        for name, each in zip("abc", delays, strict=True)
    }
    relays["a"] = SimulatedRelay(relays["a"].url, items, delays[0], late=late, most=most)
    gaps = []
    created = {}
    consumer = ConsumerSession(
        [TRACKER],
        StreamSettings(remembered_ids=remembered, backoff_longest_s=0.2),
        hooks=ConsumerHooks(on_gap=gaps.append),
        rng=random.Random(7),
        clock=lambda: created["world"].now if created else 0.0,
        wall_clock=lambda: created["world"].now if created else 0.0,
    )
    created["world"] = Simulation(relays, consumer)
    return created["world"], gaps


def in_order(got):
    by_publisher = {}
    for item in got:
        by_publisher.setdefault(item.source_id, []).append(int(item.event_id[1:]))
    return all(numbers == sorted(numbers) for numbers in by_publisher.values())


@settings(max_examples=examples(100), deadline=None)
@given(
    items_of,
    st.tuples(delays_of, delays_of, delays_of),
    st.floats(0.0, 5.0),
    st.lists(st.tuples(st.sampled_from("abc"), st.floats(0.0, 8.0)), max_size=4),
)
def test_moving_consumer_gets_each_event_exactly_once(items, delays, begin, moves):
    """This holds once the consumer has received an event to resume from."""
    here, gaps = build_simulation(items, delays)
    until = begin + 4.0
    plan = [("a", until)]
    for name, seconds in moves:
        until += 0.5 + seconds
        plan.append((name, until))
    here.run(begin, [*plan, ("b", until + 60.0)])

    numbers = [int(item.event_id[1:]) for item in here.got]
    there = {n: at + delays[0][publisher] for n, (at, publisher) in enumerate(items)}
    assert len(numbers) == len(set(numbers))
    if any(begin < at <= begin + 4.0 for at in there.values()):
        assert {n for n, at in there.items() if at > begin} <= set(numbers)
    if any(begin < at <= begin + 3.0 for at in there.values()):
        assert gaps == []
    # Otherwise the overlap may also deliver events from before the first connection.
    if begin < min(there.values()) <= begin + 4.0:
        assert in_order(here.got)


@pytest.mark.slow
@settings(max_examples=examples(40), deadline=None)
@given(st.tuples(delays_of, delays_of, delays_of), st.integers(0, 2**32), st.floats(3.0, 30.0))
def test_busy_stream_is_delivered_exactly_across_moves(delays, seed, moved_at):
    rng = random.Random(seed)
    items = sorted((rng.uniform(0.0, 40.0), rng.randrange(PUBLISHERS)) for _ in range(BUSY_STREAM_EVENTS))
    here, gaps = build_simulation(items, delays)
    here.run(1.0, [("a", 1.0 + moved_at), ("b", 20.0 + moved_at), ("a", 120.0)])

    numbers = [int(item.event_id[1:]) for item in here.got]
    expected = {n for n, (at, publisher) in enumerate(items) if at + delays[0][publisher] > 1.0}
    assert len(numbers) == len(set(numbers))
    assert set(numbers) == expected
    assert in_order(here.got)
    assert gaps == []


@pytest.mark.slow
@settings(max_examples=examples(40), deadline=None)
@given(
    st.tuples(delays_of, delays_of, delays_of),
    st.integers(0, 2**32),
    st.lists(st.tuples(st.sampled_from("abc"), st.floats(0.0, 8.0), st.integers(0, 120)), max_size=5),
)
def test_no_events_are_lost_if_relays_die_during_replay(delays, seed, deaths):
    rng = random.Random(seed)
    items = sorted((rng.uniform(0.0, 60.0), rng.randrange(PUBLISHERS)) for _ in range(BUSY_STREAM_EVENTS))
    here, gaps = build_simulation(items, delays)
    plan, until = [("a", 9.0)], 9.0
    for name, seconds, cut in deaths:
        until += seconds
        plan.append((name, until, cut))
    here.run(1.0, [*plan, ("b", 160.0)])

    numbers = [int(item.event_id[1:]) for item in here.got]
    expected = {n for n, (at, publisher) in enumerate(items) if at + delays[0][publisher] > 1.0}
    assert len(numbers) == len(set(numbers))
    assert set(numbers) == expected
    assert in_order(here.got)
    assert gaps == []


@pytest.mark.slow
@settings(max_examples=examples(25), deadline=None)
@given(st.tuples(delays_of, delays_of, delays_of), st.integers(0, 2**32), st.integers(60, 250))
def test_small_id_memory_shortens_overlap_without_duplicates(delays, seed, remembered):
    rng = random.Random(seed)
    items = sorted((rng.uniform(0.0, 40.0), rng.randrange(PUBLISHERS)) for _ in range(BUSY_STREAM_EVENTS))
    here, gaps = build_simulation(items, delays, remembered=remembered)
    here.run(1.0, [("a", 25.0), ("b", 120.0)])

    numbers = [int(item.event_id[1:]) for item in here.got]
    assert len(numbers) == len(set(numbers))
    assert in_order(here.got)
    assert {n for n, (at, publisher) in enumerate(items) if at + delays[0][publisher] > 1.0} <= set(numbers)
    assert gaps == []
    assert here.replayed[1] <= 2 * remembered


@pytest.mark.slow
@settings(max_examples=examples(25), deadline=None)
@given(st.tuples(delays_of, delays_of, delays_of), st.integers(0, 2**32), st.floats(0.0, 1.5))
def test_events_lost_with_a_relay_do_not_affect_other_events(delays, seed, alone_s):
    rng = random.Random(seed)
    items = sorted((rng.uniform(0.0, 40.0), rng.randrange(PUBLISHERS)) for _ in range(BUSY_STREAM_EVENTS))
    dropped = {n for n, (at, publisher) in enumerate(items) if publisher == 0 and 25.0 - alone_s < at < 25.0}
    here, gaps = build_simulation(items, delays, dropped=dropped)
    here.run(1.0, [("a", 25.0), ("b", 120.0)])

    numbers = [int(item.event_id[1:]) for item in here.got]
    expected = {n for n, (at, publisher) in enumerate(items) if at + delays[0][publisher] > 1.0}
    assert len(numbers) == len(set(numbers))
    assert expected - dropped <= set(numbers)
    assert in_order(here.got)
    assert gaps == []


def events_with_stalled_publisher(seed, since):
    """Return random events, and the indexes of the first publisher's events after the time `since`."""
    rng = random.Random(seed)
    items = sorted((rng.uniform(0.0, 60.0), rng.randrange(PUBLISHERS)) for _ in range(BUSY_STREAM_EVENTS))
    return items, {n for n, (at, publisher) in enumerate(items) if publisher == 0 and at > since}


@pytest.mark.slow
@settings(max_examples=examples(25), deadline=None)
@given(st.tuples(delays_of, delays_of, delays_of), st.integers(0, 2**32), st.floats(5.0, 50.0))
def test_events_of_stalled_publisher_are_fetched_from_next_relay(delays, seed, since):
    items, late = events_with_stalled_publisher(seed, since)
    here, gaps = build_simulation(items, delays, late=dict.fromkeys(late, 100.0))
    here.run(1.0, [("a", 55.0), ("b", 120.0)])

    numbers = [int(item.event_id[1:]) for item in here.got]
    expected = {n for n, (at, publisher) in enumerate(items) if at + delays[0][publisher] > 1.0}
    assert len(numbers) == len(set(numbers))
    assert set(numbers) == expected
    assert in_order(here.got)
    assert gaps == []


@pytest.mark.slow
@settings(max_examples=examples(25), deadline=None)
@given(st.tuples(delays_of, delays_of, delays_of), st.integers(0, 2**32))
def test_gap_is_reported_if_next_relay_evicted_stalled_events(delays, seed):
    items, late = events_with_stalled_publisher(seed, 20.0)
    here, gaps = build_simulation(items, delays, late=dict.fromkeys(late, 100.0), most=60)
    here.run(1.0, [("a", 55.0), ("b", 120.0)])

    numbers = {int(item.event_id[1:]) for item in here.got}
    assert late - numbers
    assert [gap.first.event_id for gap in gaps] == [f"e{min(late & numbers)}"]


def test_relay_that_lacks_the_last_seen_event_replays_no_old_events_and_a_gap_is_reported():
    items = [(float(n), n % PUBLISHERS) for n in range(50)]
    here, gaps = build_simulation(items, [[0.0] * PUBLISHERS] * 3, dropped=set(range(20, 45)))
    here.run(30.5, [("a", 42.5), ("b", 120.0)])

    assert [int(item.event_id[1:]) for item in here.got] == [*range(31, 43), *range(45, 50)]
    assert [gap.first.event_id for gap in gaps] == ["e45"]
