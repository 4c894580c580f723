"""Tests for streams that join or filter other streams."""

from __future__ import annotations

import asyncio
import sys
import time
import types

from support.loop_control import run_ready_tasks
from support.stepped import item
from support.streams import kept, opened, running, until

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.wire.gap_items import ANY_CHAIN, Missing, gap_item, missing_of
from triplewire.gates.stream.filters.configured import passing_of
from triplewire.gates.stream.sources.join import JoinedSource

LIMITS = LimitsConfig()


def configured_filter(**settings):
    return passing_of("f", StreamConfig(kind="filter", of=("events",), **settings), LIMITS)


async def test_join_forwards_new_events_of_all_inputs_in_order():
    one, other = (opened(name, window_s=30.0, window_most_s=30.0) for name in "ab")
    joined = opened("both")
    one.take([item("old")], "us")
    async with running(JoinedSource(joined, [one, other], configured_filter()).run()):
        one.take([item("a1"), item("a2")], "us")
        other.take([item("b1")], "us")
        await until(lambda: len(joined.history) == 3)
        one.take([item("a3")], "us")
        await until(lambda: len(joined.history) == 4)
    ids = kept(joined)
    assert [each for each in ids if each[0] == "a"] == ["a1", "a2", "a3"]
    last = joined.history.replay("a2").entries[-1].item
    assert last.aggregator_ids == (one.source_id, joined.source_id)


async def test_event_in_two_inputs_is_forwarded_once():
    one, other, joined = opened("a"), opened("b"), opened("both")
    async with running(JoinedSource(joined, [one, other], configured_filter()).run()):
        one.take([item("same")], "us")
        other.take([item("same")], "us")
        other.take([item("end")], "us")
        await until(lambda: "end" in kept(joined) and "same" in kept(joined))
    assert sorted(kept(joined)) == ["end", "same"]


async def test_cyclic_joins_do_not_loop_events():
    one, other = opened("a", history_items=1), opened("b", history_items=1)
    there, back = (
        JoinedSource(other, [one], configured_filter()),
        JoinedSource(one, [other], configured_filter()),
    )
    async with running(there.run()), running(back.run()):
        for number in range(3):
            one.take([item(f"e{number}")], "us")
            await until(lambda number=number: f"e{number}" in kept(other))
            await run_ready_tasks()
    assert (one.counts.taken, other.counts.taken) == (3, 3)


async def test_filter_stream_applies_conditions_and_stateful_plugin():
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
        chosen = configured_filter(
            only=("event-type=alarm", "event-type=fire"), python="filters_for_a_test:once"
        )
    finally:
        del sys.modules[module.__name__]
    events, alarms = opened(), opened("alarms")
    async with running(JoinedSource(alarms, [events], chosen).run()):
        events.take(
            [
                item("e1", source_id="a"),
                item("e2", source_id="a", event_type="alarm"),
                item("e3", source_id="a", event_type="fire"),
                item("e4", source_id="b", event_type="fire"),
            ],
            "us",
        )
        await until(lambda: "e4" in kept(alarms))
    assert kept(alarms) == ["e2", "e4"]


async def test_evicted_events_are_counted_and_replaced_by_gap_marker():
    one, joined = opened("a", history_items=2), opened("b")
    source = JoinedSource(joined, [one], configured_filter(only=("event-type=none", "source=src-1")))
    before = time.time()
    one.take([item(f"e{number}", event_type="none") for number in range(5)], "us")
    async with running(source.run()):
        await until(lambda: len(joined.history) == 3)
        one.take([item("e5", event_type="none")], "us")
        await until(lambda: len(joined.history) == 4)
    marker, *others = (entry.item for entry in joined.history)
    assert ([each.event_id for each in others], source.missed) == (["e3", "e4", "e5"], 3)
    missing = missing_of(marker)
    assert missing.chain == ANY_CHAIN
    assert missing.first <= before <= missing.last + 1
    assert marker.source_id == joined.source_id


async def test_gap_marker_passes_filter_stream():
    news, some = opened("a"), opened("b")
    marker = gap_item(Missing("ab", "them", 1, 2), news.source_id)
    async with running(JoinedSource(some, [news], configured_filter(only=("source=other",))).run()):
        news.take([item("e1"), marker, item("e2", source_id="other")], "us")
        await until(lambda: "e2" in kept(some))
    assert kept(some) == [marker.event_id, "e2"]


async def test_join_ends_after_forwarding_last_events_of_inputs():
    one, joined = opened("a"), opened("b")
    source = asyncio.create_task(JoinedSource(joined, [one], configured_filter()).run())
    await asyncio.sleep(0)
    one.take([item("e1")], "us")
    one.close()
    await asyncio.wait_for(source, 30)
    assert kept(joined) == ["e1"]
