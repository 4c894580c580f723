"""Tests for recognizing a retry of events that have left the replay buffer."""

from __future__ import annotations

import asyncio

from support.stepped import item
from support.streams import open_memory_stream

from triplewire.broker.config import StreamConfig
from triplewire.gates.stream.replay.evicted import MIN_REMEMBERED_EVENTS, MIN_REMEMBERED_S, EvictedEvents
from triplewire.gates.stream.stream import open_stream


async def test_retry_is_dropped_after_a_restart_and_after_other_publishers_have_filled_the_replay_buffer(tmp_path):
    config = StreamConfig(keep=True, history_items=5)
    events = [item(f"e{number}") for number in range(20)]
    stream = open_stream("events", config, asyncio.get_running_loop(), folder=tmp_path)
    await stream.publish(events[:15], "us")
    stream.close()
    stream = open_stream("events", config, asyncio.get_running_loop(), folder=tmp_path)
    await stream.publish([item(f"other{number}") for number in range(20)], "them")
    result = await stream.publish(events, "us")
    stream.close()
    assert (result.accepted_event_count, result.duplicate_event_count) == (5, 15)


async def test_id_of_an_evicted_event_can_be_reused_for_another_body():
    stream = open_memory_stream(history_items=1)
    await stream.publish([item("e1", b"old"), item("e2")], "us")
    assert (await stream.publish([item("e1", b"new")], "us")).accepted_event_count == 1


def test_id_can_still_be_reused_for_another_body_after_the_time_limit():
    evicted = EvictedEvents(0.0)
    evicted.add(item("e1", b"old"))
    evicted.forget_old_events(MIN_REMEMBERED_S)
    assert item("e1", b"old") in evicted
    assert item("e1", b"new") not in evicted


def test_event_is_forgotten_after_twice_the_time_limit():
    evicted = EvictedEvents(0.0)
    evicted.add(item("e1"))
    evicted.forget_old_events(MIN_REMEMBERED_S)
    assert item("e1") in evicted
    evicted.forget_old_events(2 * MIN_REMEMBERED_S)
    assert item("e1") not in evicted


def test_number_of_remembered_events_is_limited():
    evicted = EvictedEvents(0.0)
    events = [item(f"e{number}") for number in range(2 * MIN_REMEMBERED_EVENTS)]
    for event in events:
        evicted.add(event)
        evicted.forget_old_events(0.0)
    assert events[-MIN_REMEMBERED_EVENTS] in evicted
    assert events[0] not in evicted
