"""Tests for reading a stream inside the broker."""

from __future__ import annotations

import asyncio

import pytest
from support.loop_control import run_ready_tasks
from support.stepped import ids, item
from support.streams import open_memory_stream
from support.waiting import until

from triplewire.gates.stream.sources.reader import ReplayReader
from triplewire.gates.stream.stream import BacklogFull


async def collected(following, got, most=100):
    async for entries in following.iter_entry_batches(most):
        got.append(ids(entries))
        await asyncio.sleep(0)


async def test_reader_yields_all_events_in_order_until_stream_ends():
    stream = open_memory_stream()
    stream.accept_events([item("e1")], "us")
    reader, received = ReplayReader(stream), []
    stream.accept_events([item("e2")], "us")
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


async def test_reader_limits_batch_size_and_counts_a_batch_as_unread_until_the_next_is_requested():
    stream = open_memory_stream()
    reader = ReplayReader(stream)
    stream.accept_events([item(f"e{number}") for number in range(5)], "us")
    batches = reader.iter_entry_batches(2)
    assert ids(await anext(batches)) == ["e0", "e1"]
    assert reader.unread_event_count == 5
    assert ids(await anext(batches)) == ["e2", "e3"]
    assert reader.unread_event_count == 3
    await batches.aclose()


async def test_stream_retains_unread_events_and_takes_no_more_until_its_slowest_reader_is_within_the_limits():
    stream = open_memory_stream(history_items=10)
    fast_reader, slow_reader = ReplayReader(stream), ReplayReader(stream)
    await stream.publish([item(f"e{number}") for number in range(25)], "us")
    received = []
    task = asyncio.create_task(collected(fast_reader, received))
    await until(lambda: not fast_reader.has_unread_events())
    with pytest.raises(BacklogFull):
        await stream.publish([item("late")], "us")
    assert len(stream.history) == slow_reader.unread_event_count == 25
    slow_reader.close()
    await stream.publish([item("late")], "us")
    stream.close()
    await asyncio.wait_for(task, 30)
    assert received == [[f"e{number}" for number in range(25)], ["late"]]
    assert len(stream.history) == 10


async def test_reader_skips_heartbeats_and_does_not_count_them_as_unread():
    stream = open_memory_stream(silence_s=0.02)
    reader, received = ReplayReader(stream), []
    task = asyncio.create_task(collected(reader, received))
    await until(lambda: stream.history.last_event_number)
    stream.accept_events([item("e1")], "us")
    stream.close()
    await asyncio.wait_for(task, 30)
    assert received == [["e1"]]
    assert stream.history.last_event_number > 1
    assert reader.unread_event_count == 0
