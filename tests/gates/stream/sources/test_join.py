"""Tests for streams that join or filter other streams."""

from __future__ import annotations

import asyncio
import sys
import types

from support.loop_control import run_ready_tasks
from support.stepped import item
from support.streams import history_ids, open_memory_stream, run_background_task
from support.waiting import until

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.wire.gap_markers import MissingEvents, create_gap_marker
from triplewire.gates.stream.filters.configured import build_configured_filter
from triplewire.gates.stream.sources.join import MergedStreamsSource
from triplewire.gates.stream.sources.reader import ReplayReader

LIMITS = LimitsConfig()


def configured_filter(**settings):
    return build_configured_filter("f", StreamConfig(kind="filter", of=("events",), **settings), LIMITS)


def merge(target, inputs, event_filter):
    return MergedStreamsSource(target, [ReplayReader(feed) for feed in inputs], event_filter)


async def test_merged_stream_forwards_new_events_of_all_input_streams_in_order():
    one, other = (open_memory_stream(name, window_s=30.0, max_window_s=30.0) for name in "ab")
    joined = open_memory_stream("both")
    one.accept_events([item("old")], "us")
    async with run_background_task(merge(joined, [one, other], configured_filter()).run()):
        one.accept_events([item("a1"), item("a2")], "us")
        other.accept_events([item("b1")], "us")
        await until(lambda: len(joined.history) == 3)
        one.accept_events([item("a3")], "us")
        await until(lambda: len(joined.history) == 4)
    ids = history_ids(joined)
    assert [each for each in ids if each[0] == "a"] == ["a1", "a2", "a3"]
    last = joined.history.select_events_to_replay("a2").entries[-1].event
    assert last.aggregator_ids == (one.source_id, joined.source_id)


async def test_event_in_two_inputs_is_forwarded_once():
    one, other, joined = open_memory_stream("a"), open_memory_stream("b"), open_memory_stream("both")
    async with run_background_task(merge(joined, [one, other], configured_filter()).run()):
        one.accept_events([item("same")], "us")
        other.accept_events([item("same")], "us")
        other.accept_events([item("end")], "us")
        await until(lambda: "end" in history_ids(joined) and "same" in history_ids(joined))
    assert sorted(history_ids(joined)) == ["end", "same"]


async def test_two_streams_that_merge_each_other_accept_each_event_only_once():
    one, other = open_memory_stream("a", history_items=1), open_memory_stream("b", history_items=1)
    there, back = (
        merge(other, [one], configured_filter()),
        merge(one, [other], configured_filter()),
    )
    async with run_background_task(there.run()), run_background_task(back.run()):
        for number in range(3):
            one.accept_events([item(f"e{number}")], "us")
            await until(lambda number=number: f"e{number}" in history_ids(other))
            await run_ready_tasks()
    assert (one.event_counters.taken, other.event_counters.taken) == (3, 3)


async def test_filtered_stream_passes_only_events_accepted_by_its_conditions_and_python_plugin():
    module = types.ModuleType("filters_for_a_test")

    class EachSourceOnce:
        def __init__(self):
            self.seen = set()

        def __call__(self, each):
            new = each.source_id not in self.seen
            self.seen.add(each.source_id)
            return new

    module.once = EachSourceOnce
    sys.modules[module.__name__] = module
    try:
        chosen = configured_filter(only=("event-type=alarm", "event-type=fire"), python="filters_for_a_test:once")
    finally:
        del sys.modules[module.__name__]
    events, alarms = open_memory_stream(), open_memory_stream("alarms")
    async with run_background_task(merge(alarms, [events], chosen).run()):
        events.accept_events(
            [
                item("e1", source_id="a"),
                item("e2", source_id="a", event_type="alarm"),
                item("e3", source_id="a", event_type="fire"),
                item("e4", source_id="b", event_type="fire"),
            ],
            "us",
        )
        await until(lambda: "e4" in history_ids(alarms))
    assert history_ids(alarms) == ["e2", "e4"]


async def test_burst_that_is_larger_than_the_replay_buffer_is_forwarded_completely():
    one, joined = open_memory_stream("a", history_items=2), open_memory_stream("b")
    async with run_background_task(merge(joined, [one], configured_filter()).run()):
        one.accept_events([item(f"e{number}") for number in range(600)], "us")
        await until(lambda: "e599" in history_ids(joined))
    assert history_ids(joined) == [f"e{number}" for number in range(600)]


async def test_notice_of_lost_events_is_forwarded_even_if_it_does_not_match_the_filter():
    news, some = open_memory_stream("a"), open_memory_stream("b")
    marker = create_gap_marker(MissingEvents("ab", "them", 1, 2), news.source_id)
    async with run_background_task(merge(some, [news], configured_filter(only=("source=other",))).run()):
        news.accept_events([item("e1"), marker, item("e2", source_id="other")], "us")
        await until(lambda: "e2" in history_ids(some))
    assert history_ids(some) == [marker.event_id, "e2"]


async def test_merging_ends_after_forwarding_the_last_events_of_its_closed_input_streams():
    one, joined = open_memory_stream("a"), open_memory_stream("b")
    source = asyncio.create_task(merge(joined, [one], configured_filter()).run())
    await asyncio.sleep(0)
    one.accept_events([item("e1")], "us")
    one.close()
    await asyncio.wait_for(source, 30)
    assert history_ids(joined) == ["e1"]
