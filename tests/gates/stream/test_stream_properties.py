"""Property tests: each event is sent once, in order and in time, and reconnecting consumers miss nothing."""

from __future__ import annotations

from itertools import pairwise

from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule
from support.examples import examples
from support.stepped import BatchRecorder, SteppedLoop, ids, item, join, join_now, stream_of

TICK_S = 0.001  # tolerance for rounding


@given(
    least=st.sampled_from([0.0, 0.05, 0.5]),
    wider=st.sampled_from([0.0, 0.2, 1.0]),
    steps=st.lists(st.tuples(st.integers(0, 4), st.floats(0.0, 0.6), st.floats(0.0, 2.0)), max_size=40),
)
def test_each_event_is_sent_once_in_order_within_window(least, wider, steps):
    loop = SteppedLoop()
    most = least + wider
    stream = stream_of(loop, window_s=least, max_window_s=most)
    reader = BatchRecorder(stream, loop)
    taken = {}
    for count, pause, took in steps:
        for _ in range(count):
            stream.accept_events([item(f"e{len(taken) + 1}")], "us")
            taken[len(taken) + 1] = loop.time()
        stream.record_batch_send_duration(took)
        loop.advance(pause)
    loop.advance(most + TICK_S)
    numbers = [entry.event_number for batch in reader.batches for entry in batch.entries]
    assert numbers == list(range(1, len(taken) + 1))
    assert all(reader.times[number] - taken[number] <= most + TICK_S for number in taken)
    moments = [reader.times[batch.first_event_number] for batch in reader.batches]
    assert all(later - earlier >= least - TICK_S for earlier, later in pairwise(moments))


class ReconnectingConsumer:
    """A consumer that connects and disconnects, resuming with `last-seen`. With `now` it reads /priority."""

    def __init__(self, stream, *, now):
        self.stream, self.now = stream, now
        self.seen = []
        self.end = None

    @property
    def items(self):
        """The IDs of the received events, without heartbeats."""
        return [event_id for event_id in self.seen if event_id.startswith("item")]

    def come(self):
        if self.end is None:
            last_seen = self.seen[-1] if self.seen else "none"
            first, self.position = (join_now if self.now else join)(self.stream, last_seen, None)
            listen = self.stream.add_event_listener if self.now else self.stream.add_batch_listener
            self.end = listen(self.hear)
            self.seen += ids(first)

    def hear(self, batch):
        self.seen += ids(batch.slice_after_event_number(self.position))

    def go(self):
        if self.end is not None:
            self.end()
            self.end = None


class ConsumerStateMachine(RuleBasedStateMachine):
    """Two consumers of each kind, each of which must always have received a prefix of the accepted events."""

    @initialize(window=st.sampled_from([0.0, 0.3, 2.0]))
    def begin(self, window):
        self.loop = SteppedLoop()
        self.stream = stream_of(self.loop, window_s=window, max_window_s=2.0, silence_s=10.0)
        self.readers = [ReconnectingConsumer(self.stream, now=now) for now in (False, False, True, True)]
        self.taken = []

    @rule(count=st.integers(1, 3), again=st.booleans())
    def publish(self, count, again):
        fresh = [f"item {len(self.taken) + 1 + number}" for number in range(count)]
        old = self.taken[-1:] if again else []
        self.stream.accept_events([item(event_id) for event_id in (*old, *fresh)], "us")
        self.taken += fresh

    @rule(seconds=st.sampled_from([0.0, 0.1, 0.5, 6.0]), took=st.sampled_from([0.0, 0.1, 3.0]))
    def wait(self, seconds, took):
        self.stream.record_batch_send_duration(took)
        self.loop.advance(seconds)

    @rule()
    def step(self):
        self.loop.step()

    @rule(number=st.integers(0, 3))
    def come(self, number):
        self.readers[number].come()

    @rule(number=st.integers(0, 3))
    def go(self, number):
        self.readers[number].go()

    @rule(here=st.integers(0, 3), there=st.integers(0, 3))
    def go_on_elsewhere(self, here, there):
        """Resume one consumer's position, which may be a heartbeat, at another consumer's endpoint."""
        first, second = self.readers[here], self.readers[there]
        first.go()
        second.go()
        second.seen = list(first.seen)
        second.come()

    @invariant()
    def no_consumer_misses_or_repeats_an_event(self):
        for reader in self.readers:
            assert reader.items == self.taken[: len(reader.items)]

    def teardown(self):
        if hasattr(self, "stream"):
            self.loop.advance(3)
            for reader in self.readers:
                reader.come()
            self.loop.advance(3)
            self.stream.close()
            self.no_consumer_misses_or_repeats_an_event()
            assert {len(reader.items) for reader in self.readers} == {len(self.taken)}


TestReaders = ConsumerStateMachine.TestCase
TestReaders.settings = settings(max_examples=examples(100), stateful_step_count=30, deadline=None)
