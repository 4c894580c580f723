"""Tests for reading a stream inside the broker."""

from __future__ import annotations

import asyncio

from support.loop_control import run_ready_tasks
from support.stepped import SteppedLoop, ids, item, stream_of
from support.streams import opened, until

from triplewire.gates.stream.sources.reader import StreamReader


async def collected(following, got, most=100):
    async for entries in following.batches(most):
        got.append(ids(entries))
        await asyncio.sleep(0)


async def test_reader_yields_all_events_in_order_until_stream_ends():
    stream = opened()
    stream.take([item("e1"), item("e2")], "us")
    reader, received = StreamReader(stream, 1), []
    task = asyncio.create_task(collected(reader, received))
    await run_ready_tasks()
    stream.take([item("e3")], "us")
    stream.take([item("e4")], "us")
    await run_ready_tasks()
    assert reader.behind == 0
    stream.take([item("e5")], "us")
    stream.close()
    await asyncio.wait_for(task, 30)
    assert [event_id for batch in received for event_id in batch] == ["e2", "e3", "e4", "e5"]
    assert reader.missed == 0


async def test_batches_are_limited_and_count_as_backlog_until_next_request():
    stream = opened()
    stream.take([item(f"e{number}") for number in range(5)], "us")
    reader = StreamReader(stream, 0)
    batches = reader.batches(2)
    assert ids(await anext(batches)) == ["e0", "e1"]
    assert reader.behind == 5
    assert ids(await anext(batches)) == ["e2", "e3"]
    assert reader.behind == 3
    await batches.aclose()


async def test_evicted_events_are_counted_as_missed():
    stream = opened(history_items=10)
    reader = StreamReader(stream, 0)
    batches = reader.batches(100)
    stream.take([item(f"e{number}") for number in range(25)], "us")
    assert ids(await anext(batches)) == [f"e{number}" for number in range(15, 25)]
    assert reader.missed == 15
    await batches.aclose()


async def test_reader_skips_heartbeats_without_backlog():
    stream = opened(silence_s=0.02)
    reader, received = StreamReader(stream, 0), []
    task = asyncio.create_task(collected(reader, received))
    await until(lambda: stream.history.last)
    stream.take([item("e1")], "us")
    stream.close()
    await asyncio.wait_for(task, 30)
    assert received == [["e1"]]
    assert stream.history.last > 1
    assert reader.behind == 0


async def test_heartbeat_numbers_are_not_counted_as_missed():
    stream = opened()
    reader = StreamReader(stream, 0)
    for name in ("e1", "e2"):
        stream._send_sign_of_life()
        stream.take([item(name)], "us")
    batches = reader.batches(100)
    assert ids(await anext(batches)) == ["e1", "e2"]
    assert (reader.missed, stream.history.first) == (0, 2)
    await batches.aclose()


def test_expired_events_are_counted_as_missed():
    loop = SteppedLoop()
    stream = stream_of(loop, history_s=10.0)
    stream.take([item("e1"), item("e2")], "us")
    reader = StreamReader(stream, 0)
    loop.advance(20)
    assert reader._next(10) == ()
    assert (reader.missed, reader.position) == (2, 2)
