"""Tests of when overlays get rounds of link exchanges, and how much time these may take."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.gates.relay.overlays.exchanges import LinkSwapResult
from triplewire.gates.relay.overlays.overlay import LinkSwapBackoff
from triplewire.gates.relay.overlays.overlays import LinkSwapScheduler

CONFIG = TrackerConfig(improve_s=2.0, improve_nodes=100)


def make_overlay(nodes=20, **more):
    defaults = {
        "link_reporting_grace_period": None,
        "last_non_swap_link_change_at": 0.0,
        "neighbors_per_node": 4,
        "members_by_node_id": dict.fromkeys(range(nodes)),
        "link_swap_backoff": LinkSwapBackoff(),
        "is_awaiting_rtt_measurements": lambda _: False,
    }
    return SimpleNamespace(**{**defaults, **more})


def count_rounds(scheduler, overlays, seconds, *, start=0.0, changes=lambda _: False, tries=1):
    """Run the scheduler every 50 ms, with `tries` attempts per round, and return each overlay's number of rounds."""
    turns = dict.fromkeys(overlays, 0)
    for step in range(int(seconds * 20)):
        now = start + step / 20
        picked = scheduler.pick_overlay_to_optimize(overlays, now)
        if picked is not None:
            name = next(name for name, one in overlays.items() if one is picked)
            turns[name] += 1
            tried = min(tries, scheduler.compute_swap_budget(picked)[0])
            looks = min(len(picked.members_by_node_id), 32) * (tried + 1)
            changed = frozenset("abcd") if changes(turns[name]) else frozenset()
            scheduler.record_swap_result(picked, LinkSwapResult(changed, tried, looks), now)
    return turns


def test_recently_changed_overlay_is_not_picked_for_link_optimization():
    improving = LinkSwapScheduler(CONFIG)
    streams = {"S": make_overlay(last_non_swap_link_change_at=10.0)}
    assert improving.pick_overlay_to_optimize(streams, 11.9) is None
    assert not improving.has_pending_work
    assert improving.pick_overlay_to_optimize(streams, 13.0) is streams["S"]
    assert improving.has_pending_work


def test_link_optimization_skips_overlays_that_are_tiny_too_large_or_awaiting_node_reports():
    streams = {
        "collects": make_overlay(link_reporting_grace_period=True),
        "small": make_overlay(5),
        "large": make_overlay(101),
        "first": make_overlay(6),
        "last": make_overlay(100),
    }
    turns = count_rounds(LinkSwapScheduler(CONFIG), streams, 10, start=10.0)
    assert {name for name, count in turns.items() if count} == {"first", "last"}
    assert not any(count_rounds(LinkSwapScheduler(replace(CONFIG, improve_s=0.0)), streams, 10, start=10.0).values())


def test_scheduler_optimizes_the_overlays_of_all_streams_equally_often():
    streams = {name: make_overlay(50) for name in "abcd"}
    turns = count_rounds(LinkSwapScheduler(CONFIG), streams, 20, start=10.0)
    assert max(turns.values()) - min(turns.values()) <= 1


def test_expensive_link_optimization_rounds_are_followed_by_longer_pauses():
    small = count_rounds(LinkSwapScheduler(CONFIG), {"S": make_overlay(10)}, 2, start=10.0)["S"]
    assert 20 <= small <= 40  # at about every check
    streams = {"S": make_overlay(100)}
    # 64 searches over 100 nodes take about 5 ms, and 224 take more than three times as long.
    turns = count_rounds(LinkSwapScheduler(CONFIG), streams, 30, start=10.0, changes=lambda _: True)["S"]
    assert 250 <= turns <= 350
    fewer = count_rounds(LinkSwapScheduler(CONFIG), streams, 30, start=50.0, changes=lambda _: True, tries=6)["S"]
    assert 100 <= fewer <= 180


def test_path_search_budget_per_optimization_round_shrinks_as_the_overlay_grows():
    for count, tries, looks in ((6, 24, 2083), (16, 64, 781), (64, 64, 195), (256, 64, 64)):
        most = LinkSwapScheduler(CONFIG).compute_swap_budget(make_overlay(count))
        assert (most[0], round(most[1])) == (tries, looks)


def test_overlay_awaiting_round_trip_measurements_is_not_picked_for_link_optimization():
    measuring = []
    streams = {"S": make_overlay(is_awaiting_rtt_measurements=lambda now: measuring.append(now) or now < 10.5)}
    assert count_rounds(LinkSwapScheduler(CONFIG), streams, 0.5, start=10.0)["S"] == 0
    assert measuring
    assert count_rounds(LinkSwapScheduler(CONFIG), streams, 0.5, start=10.5)["S"] > 0


def test_optimization_rounds_that_find_no_swap_to_try_eventually_pause_optimization():
    improving, streams = LinkSwapScheduler(CONFIG), {"S": make_overlay(10)}
    for number in range(40):
        found = improving.pick_overlay_to_optimize(streams, 10.0 + number)
        improving.record_swap_result(found, LinkSwapResult(frozenset(), 0, 10), 10.0 + number)
    assert streams["S"].link_swap_backoff.paused_until > 300.0


def test_link_optimization_pauses_after_failed_swaps_until_the_overlay_changes_or_a_timeout():
    improving = LinkSwapScheduler(CONFIG)
    streams = {"S": make_overlay(10)}
    assert count_rounds(improving, streams, 60, start=10.0)["S"] == 40
    assert not improving.has_pending_work
    assert count_rounds(improving, streams, 200, start=70.0)["S"] == 0
    # Change the overlay as a join does.
    streams["S"].last_non_swap_link_change_at, streams["S"].link_swap_backoff = (270.0, LinkSwapBackoff())
    assert count_rounds(improving, streams, 60, start=270.0)["S"] == 40
    assert count_rounds(improving, streams, 400, start=330.0)["S"] == 40


def test_overlay_of_an_ended_stream_is_no_longer_picked_for_link_optimization():
    improving = LinkSwapScheduler(CONFIG)
    streams = {"a": make_overlay(), "b": make_overlay()}
    first = improving.pick_overlay_to_optimize(streams, 10.0)
    improving.record_swap_result(first, LinkSwapResult(frozenset(), 1, 40), 10.0)
    streams.clear()
    assert improving.pick_overlay_to_optimize(streams, 20.0) is None
