"""Tests for the in-memory history: its limits, `last-seen` lookups, and shared replays."""

from __future__ import annotations

import pytest
from support.stepped import ids, item

from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.gap_markers import MissingEvents, create_gap_marker
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, create_command_event, encode_event
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay.buffer import ReplayBuffer


class Clock:
    """A manually advanced Unix clock."""

    def __init__(self):
        self.now = 1000.0

    def __call__(self):
        return self.now


def history_of(count, clock=None, *, each_s=0.0, **settings):
    """Return a history with the events e1, e2, ..., accepted `each_s` seconds apart."""
    clock = clock or Clock()
    history = ReplayBuffer("events", StreamConfig(**settings), clock)
    for number in range(1, count + 1):
        history.add([StreamEntry(number, item(f"e{number}"), clock.now)])
        clock.now += each_s
    return history


@pytest.mark.parametrize(
    ("event_id", "limit", "expected"),
    [
        ("e2", None, ["e3", "e4", "e5"]),
        ("e5", None, []),
        ("unknown", None, ["e1", "e2", "e3", "e4", "e5"]),
        ("e2", 2, ["e4", "e5"]),
        ("e2", 10, ["e3", "e4", "e5"]),
        ("unknown", 2, ["e4", "e5"]),
        (None, 2, ["e4", "e5"]),
        (None, 0, []),
        ("e2", 0, []),
        (None, None, []),
    ],
)
def test_replay_returns_events_after_id_up_to_limit(event_id, limit, expected):
    """As in Ztreamy, an unknown ID returns the whole history."""
    assert ids(history_of(5).select_events_to_replay(event_id, limit).entries) == expected


def test_replay_ends_at_the_given_last_event_number():
    history = history_of(5)
    assert ids(history.select_events_to_replay("e1", up_to=3).entries) == ["e2", "e3"]
    assert ids(history.select_events_to_replay(None, 1, up_to=3).entries) == ["e3"]
    assert ids(history.select_events_to_replay("e4", up_to=3).entries) == []


def test_replay_with_overlap_starts_that_many_seconds_before_the_last_seen_event():
    clock = Clock()
    history = history_of(5, clock, each_s=10.0)
    assert ids(history.select_events_to_replay("e4", overlap_s=0.0)) == ["e5"]
    assert ids(history.select_events_to_replay("e4", overlap_s=9.0)) == ["e4", "e5"]
    assert ids(history.select_events_to_replay("e4", overlap_s=10.0)) == ["e3", "e4", "e5"]
    assert ids(history.select_events_to_replay("e4", overlap_s=1e9)) == ["e1", "e2", "e3", "e4", "e5"]
    assert ids(history.select_events_to_replay("e4", 1, overlap_s=20.0)) == ["e5"]
    assert ids(history.select_events_to_replay("e4", overlap_s=20.0, up_to=4)) == ["e2", "e3", "e4"]
    assert len(history.select_events_to_replay("none", overlap_s=1.0)) == 5


def test_seconds_of_history_available_before_an_event_end_at_the_oldest_retained_event():
    clock = Clock()
    history = history_of(5, clock, each_s=10.0, history_items=3)
    assert history.seconds_retained_before_event("e4", 5.0) == 5.0
    assert history.seconds_retained_before_event("e5", 60.0) == 20.0
    assert history.seconds_retained_before_event("e3", 60.0) == 0.0
    assert history.seconds_retained_before_event("e1", 60.0) is None


def test_replay_can_start_some_seconds_before_a_last_seen_heartbeat():
    clock = Clock()
    history = history_of(2, clock)
    clock.now += 5.0
    history.add(
        [
            StreamEntry(3, create_command_event(HEARTBEAT_COMMAND, "t"), clock.now),
            StreamEntry(4, item("e4"), clock.now),
        ]
    )
    assert ids(history.select_events_to_replay("t", overlap_s=4.0)) == ["e4"]
    assert ids(history.select_events_to_replay("t", overlap_s=5.0)) == ["e1", "e2", "e4"]
    assert history.seconds_retained_before_event("t", 4.0) == 4.0


def test_listing_events_after_a_sequence_number_omits_evicted_ones():
    history = history_of(5, history_items=3)
    assert ids(history.entries_after_event_number(4)) == ["e5"]
    assert ids(history.entries_after_event_number(0)) == ["e3", "e4", "e5"]
    assert ids(history.entries_after_event_number(2, up_to=4)) == ["e3", "e4"]
    assert (history.first_event_number, history.last_event_number) == (3, 5)


def test_oldest_events_are_evicted_beyond_count_limit():
    history = history_of(10, history_items=4)
    assert ids(history) == ["e7", "e8", "e9", "e10"]
    assert history.find_entry_by_event_id("e6") is None
    assert history.find_entry_by_event_id("e7")
    assert history.find_last_seen_event_number("e7") == 7
    assert ids(history.select_events_to_replay("e6").entries) == ids(history)


def test_oldest_events_are_evicted_beyond_byte_limit():
    size = len(encode_event(item("e1")))
    history = history_of(9, history_bytes=3 * size)
    assert ids(history) == ["e7", "e8", "e9"]
    assert history.size_bytes == 3 * size


def test_event_larger_than_byte_limit_is_not_retained():
    history = history_of(3, history_bytes=300)
    history.add([StreamEntry(4, item("large", b"x" * 1000), 0.0)])
    assert len(history) == 0
    assert history.size_bytes == 0
    assert (history.first_event_number, history.last_event_number) == (5, 4)


def test_events_are_evicted_beyond_age_limit():
    clock = Clock()
    history = history_of(2, clock, history_s=60.0)
    clock.now += 59.0
    history.add([StreamEntry(3, item("e3"), clock.now)])
    assert ids(history.select_events_to_replay("e0").entries) == ["e1", "e2", "e3"]
    clock.now += 2.0
    assert ids(history.select_events_to_replay("e0").entries) == ["e3"]
    assert history.first_event_number == 3


def test_history_has_no_age_limit_by_default():
    clock = Clock()
    history = history_of(2, clock)
    clock.now += 1e9
    assert ids(history.select_events_to_replay("e0").entries) == ["e1", "e2"]


def test_heartbeats_are_numbered_but_not_retained():
    history = history_of(2)
    history.add([StreamEntry(3, create_command_event(HEARTBEAT_COMMAND, "t"), 0.0), StreamEntry(4, item("e4"), 0.0)])
    assert history.find_entry_by_event_id("t") is None
    assert ids(history.select_events_to_replay("e2").entries) == ["e4"]
    assert ids(history.entries_after_event_number(3)) == ["e4"]
    assert history.last_event_number == 4


def test_replay_after_a_recent_heartbeat_id_returns_only_later_events():
    history = history_of(2)
    history.add([StreamEntry(3, create_command_event(HEARTBEAT_COMMAND, "t3"), 0.0), StreamEntry(4, item("e4"), 0.0)])
    assert ids(history.select_events_to_replay("t3").entries) == ["e4"]
    for number in range(5, 1005):
        history.add([StreamEntry(number, create_command_event(HEARTBEAT_COMMAND, f"t{number}"), 0.0)])
    assert ids(history.select_events_to_replay("t1004").entries) == []
    assert ids(history.select_events_to_replay("t604").entries) == []
    assert ids(history.select_events_to_replay("t3").entries) == ["e1", "e2", "e4"]
    assert len(history._heartbeats_by_event_id) < 600


def test_identical_replays_share_one_encoded_batch():
    history = history_of(2000)
    replays = {id(history.select_events_to_replay(f"gone-{number}")) for number in range(1000)}
    assert len(replays) == 1
    assert (
        history.select_events_to_replay("gone").ztreamy_format_bytes
        is history.select_events_to_replay("lost").ztreamy_format_bytes
    )
    history.add([StreamEntry(2001, item("e2001"), 0.0)])
    assert history.select_events_to_replay("gone").last_event_number == 2001


def test_replay_cache_evicts_oldest_replay():
    history = history_of(100)
    first = history.select_events_to_replay("e1")
    for number in range(2, 50):
        history.select_events_to_replay(f"e{number}")
    assert history.select_events_to_replay("e1") is not first
    assert history.select_events_to_replay("e1") is history.select_events_to_replay("e1")


def test_replay_cache_is_cleared_when_history_changes():
    clock = Clock()
    history = history_of(3, clock, history_s=10.0)
    history.select_events_to_replay("e1")
    history.add([StreamEntry(4, item("e4"), clock.now + 5)])
    assert history._replay_batch_cache == {}
    history.select_events_to_replay("e1")
    clock.now += 11
    history.evict_entries_over_limits()
    assert history._replay_batch_cache == {}


def test_event_id_used_twice_resolves_to_the_newer_event():
    history = history_of(2, history_items=2)
    history.add([StreamEntry(3, item("e1"), 0.0)])
    history.add([StreamEntry(4, item("e4"), 0.0)])
    assert history.find_last_seen_event_number("e1") == 3
    assert ids(history.select_events_to_replay("e1").entries) == ["e4"]


def test_restored_history_keeps_its_last_event_number_and_obeys_its_size_limit():
    copy = ReplayBuffer("events", StreamConfig(history_items=3))
    copy.restore_entries([*history_of(5)], 7)
    assert ids(copy.select_events_to_replay("none").entries) == ids(copy) == ["e3", "e4", "e5"]
    assert copy.last_event_number == 7
    empty = ReplayBuffer("events", StreamConfig())
    empty.restore_entries([], 9)
    assert (empty.first_event_number, empty.last_event_number) == (10, 9)


def test_default_history_size_is_larger_for_streams_replicated_between_relays():
    assert StreamConfig().max_history_events == 2048
    assert StreamConfig(overlay=True).max_history_events == 32_768
    assert StreamConfig(overlay=True, history_items=7).max_history_events == 7
    assert len(history_of(3000)) == 2048


def test_events_not_yet_marked_evictable_are_kept_beyond_count_size_and_age_limits():
    clock = Clock()
    size = len(encode_event(item("e1")))
    for bound in ({"history_items": 2}, {"history_bytes": 2 * size}, {"history_s": 1.0}):
        for restored in (False, True):
            history, free = ReplayBuffer("events", StreamConfig(**bound), clock), [1]
            history.add_eviction_guard(lambda free=free: free[0])
            entries = [StreamEntry(number, item(f"e{number}"), clock.now - 10) for number in range(1, 6)]
            history.restore_entries(entries, 5) if restored else history.add(entries)
            assert ids(history.select_events_to_replay("none").entries) == ["e2", "e3", "e4", "e5"]
            assert (history.last_evicted_event_number, history.exceeds_size_limits) == (
                1,
                "history_s" not in bound,
            )
            free[0] = 5
            assert ids(history.select_events_to_replay("none").entries) == (
                [] if "history_s" in bound else ["e4", "e5"]
            )
            assert not history.exceeds_size_limits


def test_last_evicted_event_number_is_that_of_a_real_event_even_if_numbers_were_skipped():
    history = history_of(0, history_items=2)
    history.add([StreamEntry(3, item("e3"), 0.0), StreamEntry(7, item("e7"), 0.0)])
    assert history.last_evicted_event_number == 0
    history.add([StreamEntry(8, item("e8"), 0.0)])
    assert (history.last_evicted_event_number, history.first_event_number) == (3, 7)


def test_lookup_by_id_returns_newest_entry():
    history = history_of(5, history_items=3)
    history.add([StreamEntry(9, item("e4", b"other"), 0.0)])
    results = history.find_entry_by_event_id("e4")
    assert (results.event_number, results.event.body) == (9, b"other")
    assert history.find_entry_by_event_id("e1") is None


def test_listing_newest_events_and_counting_recent_ones_use_only_retained_events():
    clock = Clock()
    history = history_of(6, clock, each_s=10.0, history_items=4)
    assert ids(history.newest_entries(2)) == ["e5", "e6"]
    assert ids(history.newest_entries(100)) == ["e3", "e4", "e5", "e6"]
    assert [history.count_events_since(clock.now - past_s) for past_s in (5, 10, 11, 25, 1000)] == [
        0,
        0,
        1,
        2,
        4,
    ]


def test_heartbeat_id_from_another_server_resolves_to_the_event_that_preceded_it():
    there, here = history_of(3), history_of(3)
    there.add([StreamEntry(4, create_gap_marker(MissingEvents("ab", "", 1, 2), "s"), 0.0)])
    sign = there.new_heartbeat_id()
    assert sign != there.new_heartbeat_id()
    assert (there.find_last_seen_event_number(sign), here.find_last_seen_event_number(sign)) == (3, 3)
    here.add([StreamEntry(4, item("alive:e9:x"), 0.0), StreamEntry(5, item("e5"), 0.0)])
    assert ids(here.select_events_to_replay(sign).entries) == ["alive:e9:x", "e5"]
    assert here.seconds_retained_before_event(sign, 5.0) == 0.0, "it is known"
    there.add([StreamEntry(5, item("alive:e9:x"), 0.0)])
    assert ids(here.select_events_to_replay(there.new_heartbeat_id()).entries) == ["e5"]
    assert (
        here.find_last_seen_event_number(history_of(0).new_heartbeat_id())
        is here.find_last_seen_event_number("alive:e3")
        is here.find_last_seen_event_number("alive:")
        is None
    )


def test_replay_for_an_unknown_id_covers_only_the_seconds_that_the_consumer_was_away():
    clock = Clock()
    history = history_of(5, clock, each_s=10.0)
    assert ids(history.select_events_to_replay("x", away_s=20.0)) == ["e4", "e5"]
    assert ids(history.select_events_to_replay("x", away_s=20.0, overlap_s=10.0)) == ["e3", "e4", "e5"]
    assert ids(history.select_events_to_replay("x", 1, away_s=20.0)) == ["e5"]
    assert ids(history.select_events_to_replay("x", away_s=20.0, up_to=4)) == ["e4"]
    assert ids(history.select_events_to_replay("x", away_s=1e9)) == ["e1", "e2", "e3", "e4", "e5"]
    assert ids(history.select_events_to_replay("x", away_s=9.0)) == []
    assert ids(history.select_events_to_replay("e2", away_s=9.0)) == ["e3", "e4", "e5"]
    assert ids(history.select_events_to_replay(None, 3, away_s=9.0)) == ["e3", "e4", "e5"]


def test_evicted_entries_are_freed():
    history = history_of(10_000, history_items=10)
    assert len(history) == 10
    assert len(history._entries) <= 21
    assert len(history._number_by_event_id) == 10


def test_paged_replay_returns_oldest_events_first_and_resent_ones_do_not_fill_the_page():
    clock = Clock()
    history = history_of(7, clock, each_s=1.0)
    assert ids(history.select_events_to_replay("x", max_events=3)) == ["e1", "e2", "e3"]
    assert history.select_events_to_replay("x", max_events=3) is history.select_events_to_replay("x", max_events=3)
    assert ids(history.select_events_to_replay("e3", max_events=3)) == ["e4", "e5", "e6"]
    assert ids(history.select_events_to_replay("e6", max_events=3)) == ["e7"]
    assert ids(history.select_events_to_replay("e7", max_events=3)) == []
    assert ids(history.select_events_to_replay("e3", max_events=2, overlap_s=2.0)) == [
        "e1",
        "e2",
        "e3",
        "e4",
        "e5",
    ]
    assert ids(history.select_events_to_replay("x", max_events=2, away_s=3.0)) == ["e5", "e6"]
    assert ids(history.select_events_to_replay("e3", max_events=3, up_to=5)) == ["e4", "e5"]
    assert ids(history_of(0).select_events_to_replay("x", max_events=3)) == []
