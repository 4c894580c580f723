"""Tests that a worker's copy of a stream behaves like the original."""

from __future__ import annotations

import asyncio

from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples

from triplewire.broker.config import StreamConfig
from triplewire.gates.stream.channel import BatchSendTimeReport, PublishCall
from triplewire.gates.stream.feed import PublishEventsResult
from triplewire.gates.stream.stream import open_stream
from triplewire.gates.stream.workers.worker import WorkerFeed
from triplewire.gates.stream.workers.workers import build_stream_opened_message

from ..serving import item


class FakeMainProcess:
    """A stand-in for a worker's channel and calls, which records all messages."""

    def __init__(self):
        self.sent = []

    def send(self, message):
        self.sent.append(message)

    async def call(self, what):
        self.sent.append(what)
        return PublishEventsResult(1, 0, 0, 1)


def ids(batches):
    return [[entry.event.event_id for entry in batch.entries] for batch in batches]


@settings(deadline=None, max_examples=examples(100))
@given(
    st.lists(st.sampled_from(["publish", "leave", "now", "copy"]), max_size=20),
    st.integers(0, 4),
)
def test_copy_created_at_any_time_delivers_same_events_as_stream(walk, kept):  # noqa: C901 - one branch per step

    async def run():
        loop = asyncio.get_running_loop()
        config = StreamConfig(window_s=60, max_window_s=60, history_items=kept + 3)
        stream = open_stream("events", config, loop)
        reported, copies = {"batches": [], "now": []}, []
        pairs = []

        def came(batch):
            reported["now"].append(batch)
            for copy in copies:
                copy.add_entries(batch.entries)

        def left(batch):
            reported["batches"].append(batch)
            for copy in copies:
                copy.send_batch(batch.last_event_number)

        stream.add_event_listener(came)
        stream.add_batch_listener(left)
        number = 0
        for what in walk:
            if what == "publish":
                await stream.publish([item(number), item(number + 1)], "")
                number += 2
            elif what == "now":
                stream._notify_event_listeners()
            elif what == "leave":
                stream._notify_event_listeners()
                stream._send_batch()
            else:
                copy = WorkerFeed(build_stream_opened_message("events", stream), FakeMainProcess(), FakeMainProcess())
                received = {"batches": [], "now": []}
                copy.add_batch_listener(received["batches"].append)
                copy.add_event_listener(received["now"].append)
                pairs.append((copy, received, stream.last_sent_event_number, stream.history.last_event_number))
                copies.append(copy)
        stream._notify_event_listeners()
        stream._send_batch()
        for copy, received, sent, last in pairs:
            # Events that were evicted before the copy was made cannot be in it.
            flat = [int(each) for batch in ids(received["batches"]) for each in batch]
            assert flat == list(range(flat[0] if flat else number, number))
            assert flat[0:1] <= [max(sent, 0) + max(0, last - sent - kept - 3)]
            at_once = [int(each) for batch in ids(received["now"]) for each in batch]
            assert at_once == list(range(last, number))
            assert copy.last_sent_event_number == stream.last_sent_event_number
            assert list(copy.history) == list(stream.history)[-len(copy.history) or number :]
            assert copy.history.last_event_number == stream.history.last_event_number
        stream.close()

    asyncio.run(run())


async def test_workers_copy_of_a_stream_forwards_publishes_and_send_durations_to_the_main_process():
    stream = open_stream("events", StreamConfig(), asyncio.get_running_loop())
    main = FakeMainProcess()
    copy = WorkerFeed(build_stream_opened_message("events", stream), main, main)
    assert (await copy.publish([item(1)], "ann")).accepted_event_count == 1
    copy.record_batch_send_duration(0.5)
    assert main.sent == [PublishCall("events", (item(1),), "ann"), BatchSendTimeReport("events", 0.5)]
    closed = []
    copy.add_close_listener(lambda: closed.append(True))
    copy.close()
    copy.close()
    assert (copy.closed, closed) == (True, [True])
    stream.close()
