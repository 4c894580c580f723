"""Tests for reading a stream inside the broker."""

from __future__ import annotations

import asyncio

from support.loop_control import run_ready_tasks
from support.stepped import SteppedLoop, ids, item, stream_of
from support.streams import open_memory_stream
from support.waiting import until

from triplewire.gates.stream.sources.reader import HistoryReader


async def collected(following, got, most=100):
    async for entries in following.iter_entry_batches(most):
        got.append(ids(entries))
        await asyncio.sleep(0)


async def test_reader_yields_all_events_in_order_until_stream_ends():
    stream = open_memory_stream()
    stream.accept_events([item("e1"), item("e2")], "us")
    reader, received = HistoryReader(stream, 1), []
    task = asyncio.create_task(collected(reader, received))
    await run_ready_tasks()
    stream.accept_events([item("e3")], "us")
    stream.accept_events([item("e4")], "us")
    await run_ready_tasks()
    assert reader.unread_event_count == 0
    stream.accept_events([item("e5")], "us")
    stream.close()
    await asyncio.wait_for(task, 30)
    assert [event_id for batch in received for event_id in batch] == ["e2", "e3", "e4", "e5"]
    assert reader.missed_event_count == 0


async def test_reader_limits_batch_size_and_counts_a_batch_as_unread_until_the_next_is_requested():
    stream = open_memory_stream()
    stream.accept_events([item(f"e{number}") for number in range(5)], "us")
    reader = HistoryReader(stream, 0)
    batches = reader.iter_entry_batches(2)
    assert ids(await anext(batches)) == ["e0", "e1"]
    assert reader.unread_event_count == 5
    assert ids(await anext(batches)) == ["e2", "e3"]
    assert reader.unread_event_count == 3
    await batches.aclose()


async def test_evicted_events_are_counted_as_missed():
    stream = open_memory_stream(history_items=10)
    reader = HistoryReader(stream, 0)
    batches = reader.iter_entry_batches(100)
    stream.accept_events([item(f"e{number}") for number in range(25)], "us")
    assert ids(await anext(batches)) == [f"e{number}" for number in range(15, 25)]
    assert reader.missed_event_count == 15
    await batches.aclose()


async def test_reader_skips_heartbeats_and_does_not_count_them_as_unread():
    stream = open_memory_stream(silence_s=0.02)
    reader, received = HistoryReader(stream, 0), []
    task = asyncio.create_task(collected(reader, received))
    await until(lambda: stream.history.last_event_number)
    stream.accept_events([item("e1")], "us")
    stream.close()
    await asyncio.wait_for(task, 30)
    assert received == [["e1"]]
    assert stream.history.last_event_number > 1
    assert reader.unread_event_count == 0


async def test_sequence_numbers_used_by_heartbeats_are_not_counted_as_missed_events():
    stream = open_memory_stream()
    reader = HistoryReader(stream, 0)
    for name in ("e1", "e2"):
        stream._send_heartbeat()
        stream.accept_events([item(name)], "us")
    batches = reader.iter_entry_batches(100)
    assert ids(await anext(batches)) == ["e1", "e2"]
    assert (reader.missed_event_count, stream.history.first_event_number) == (0, 2)
    await batches.aclose()


def test_expired_events_are_counted_as_missed():
    loop = SteppedLoop()
    stream = stream_of(loop, history_s=10.0)
    stream.accept_events([item("e1"), item("e2")], "us")
    reader = HistoryReader(stream, 0)
    loop.advance(20)
    assert reader._read_next_entries(10) == ()
    assert (reader.missed_event_count, reader.last_read_event_number) == (2, 2)
