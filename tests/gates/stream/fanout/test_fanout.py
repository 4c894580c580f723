"""Tests for the start position and the order of events of a fan-out's consumers."""

from __future__ import annotations

import asyncio

from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.stepped import SteppedLoop, stream_of

from triplewire.broker.config import StreamConfig, StreamGateConfig
from triplewire.broker.wire.event_reader import EventReader
from triplewire.gates.stream.fanout.fanout import ResponseEncoding, StreamFanout
from triplewire.gates.stream.formats import ZTREAMY_WIRE_FORMAT
from triplewire.gates.stream.requests import ReplayParameters
from triplewire.gates.stream.stream import open_stream

from ..serving import item

BARE = ResponseEncoding(ZTREAMY_WIRE_FORMAT, uses_deflate=False, uses_chunked_encoding=False)


class RecordingTransport(asyncio.Transport):
    """A transport that records its data. A `narrow` one buffers the data until `read` is called."""

    def __init__(self, *, narrow=False):
        super().__init__()
        self.narrow = narrow
        self.data = b""
        self.unread = 0
        self.protocol = None

    def set_write_buffer_limits(self, high=None, low=None):
        assert (high, low) == (0, 0)

    def get_write_buffer_size(self):
        return self.unread

    def set_protocol(self, protocol):
        self.protocol = protocol

    def write(self, data):
        self.data += data
        if self.narrow and data:
            before, self.unread = self.unread, self.unread + len(data)
            if not before and self.protocol is not None:
                self.protocol.pause_writing()

    def read(self):
        if self.unread:
            self.unread = 0
            self.protocol.resume_writing()

    def ids(self):
        items = self.data.partition(b"\r\n\r\n")[2]
        return [each.event_id for each in EventReader().feed(items)] if items else []


steps = st.lists(
    st.one_of(
        st.tuples(st.just("publish"), st.integers(1, 3)),
        st.tuples(st.just("wait"), st.just(0)),
        st.tuples(st.just("join"), st.integers(0, 30)),
        st.tuples(st.just("narrow"), st.integers(0, 30)),
        st.tuples(st.just("read"), st.integers(0, 30)),
        st.tuples(st.just("leave"), st.integers(0, 30)),
    ),
    max_size=40,
)


@settings(deadline=None, max_examples=examples(200))
@given(steps, st.sampled_from([0.0, 30.0]), st.booleans())
def test_each_consumer_gets_each_event_once_and_in_order(walk, window_s, now):  # noqa: C901 - one branch per step

    async def run():
        loop = asyncio.get_running_loop()
        stream = open_stream("events", StreamConfig(window_s=window_s, max_window_s=window_s), loop)
        gate = StreamGateConfig(unread_bytes=400)
        left = []
        fanout = StreamFanout(stream, gate, lambda _, consumer: left.append(consumer), sends_events_immediately=now)
        readers, gone, number = [], 0, 0
        for what, value in walk:
            if what == "publish":
                await stream.publish([item(number + n) for n in range(value)], "")
                number += value
            elif what == "wait":
                await asyncio.sleep(0)
                await asyncio.sleep(0)
            elif what in {"join", "narrow"}:
                seen = value if value < number else None
                transport = RecordingTransport(narrow=what == "narrow")
                if seen is None:
                    await asyncio.sleep(0)
                since = fanout.last_sent_event_number if seen is None else seen + 1
                fanout.add_consumer(transport, BARE, ReplayParameters(None if seen is None else str(seen), None))
                readers.append((transport, since))
            elif what == "read" and readers:
                readers[value % len(readers)][0].read()
            elif what == "leave" and readers:
                readers.pop(value % len(readers))[0].protocol.connection_lost(None)
                gone += 1
        stream._notify_event_listeners()
        stream._send_batch()
        for transport, since in readers:
            for _ in range(number + 1):
                transport.read()
            assert transport.ids() == [str(n) for n in range(since, number)]
        assert len(fanout) == len(readers)
        assert len(left) == gone
        fanout.stop_listening_to_feed()
        stream.close()

    asyncio.run(run())


async def test_closing_a_stream_closes_its_consumers_and_stopping_delivery_removes_its_listener():
    loop = asyncio.get_running_loop()
    stream = open_stream("events", StreamConfig(), loop)
    fanout = StreamFanout(stream, StreamGateConfig(), lambda *_: None)
    transport = RecordingTransport()
    closed = []
    transport.close = lambda: closed.append(True)
    fanout.add_consumer(transport, BARE, ReplayParameters(None, None))
    stream.close()
    assert closed == [True]
    fanout.stop_listening_to_feed()
    assert not len(stream._batch_listeners)


def test_slow_consumer_is_disconnected_when_its_unsent_events_expire_from_the_history():
    loop = SteppedLoop()
    stream = stream_of(loop, history_s=10.0, window_s=0.0, max_window_s=0.0)
    fanout = StreamFanout(stream, StreamGateConfig(unread_bytes=10), lambda *_: None)
    slow, fast = RecordingTransport(narrow=True), RecordingTransport()
    closed = []
    slow.close = lambda: closed.append(True)
    for transport in (slow, fast):
        fanout.add_consumer(transport, BARE, ReplayParameters(None, None))
    slow.read()
    for number in range(3):
        stream.accept_events([item(number)], "us")
        loop.settle()
    assert (slow.ids(), fast.ids()) == (["0"], ["0", "1", "2"])
    loop.advance(20)
    slow.read()
    assert (slow.ids(), closed) == (["0"], [True])
    stream.accept_events([item(3)], "us")
    loop.settle()
    assert (slow.ids(), fast.ids()) == (["0"], ["0", "1", "2", "3"])
