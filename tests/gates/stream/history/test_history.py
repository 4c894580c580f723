"""Tests for the in-memory history: its limits, `last-seen` lookups, and shared replays."""

from __future__ import annotations

import pytest
from support.stepped import ids, item

from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.gap_items import Missing, gap_item
from triplewire.broker.wire.items import TEST_CONNECTION, command_item, encode_item
from triplewire.gates.stream.entry import Entry
from triplewire.gates.stream.history.history import History


class Clock:
    """A manually advanced Unix clock."""

    def __init__(self):
        self.now = 1000.0

    def __call__(self):
        return self.now


def history_of(count, clock=None, *, each_s=0.0, **settings):
    """Return a history with the events e1, e2, ..., accepted `each_s` seconds apart."""
    clock = clock or Clock()
    history = History("events", StreamConfig(**settings), clock)
    for number in range(1, count + 1):
        history.add([Entry(number, item(f"e{number}"), clock.now)])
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
    assert ids(history_of(5).replay(event_id, limit).entries) == expected


def test_replay_stops_at_given_number():
    history = history_of(5)
    assert ids(history.replay("e1", upto=3).entries) == ["e2", "e3"]
    assert ids(history.replay(None, 1, upto=3).entries) == ["e3"]
    assert ids(history.replay("e4", upto=3).entries) == []


def test_overlap_starts_replay_before_the_event():
    clock = Clock()
    history = history_of(5, clock, each_s=10.0)
    assert ids(history.replay("e4", overlap_s=0.0)) == ["e5"]
    assert ids(history.replay("e4", overlap_s=9.0)) == ["e4", "e5"]
    assert ids(history.replay("e4", overlap_s=10.0)) == ["e3", "e4", "e5"]
    assert ids(history.replay("e4", overlap_s=1e9)) == ["e1", "e2", "e3", "e4", "e5"]
    assert ids(history.replay("e4", 1, overlap_s=20.0)) == ["e5"]
    assert ids(history.replay("e4", overlap_s=20.0, upto=4)) == ["e2", "e3", "e4"]
    assert len(history.replay("none", overlap_s=1.0)) == 5


def test_available_overlap_is_limited_by_oldest_event():
    clock = Clock()
    history = history_of(5, clock, each_s=10.0, history_items=3)
    assert history.covered_s("e4", 5.0) == 5.0
    assert history.covered_s("e5", 60.0) == 20.0
    assert history.covered_s("e3", 60.0) == 0.0
    assert history.covered_s("e1", 60.0) is None


def test_overlap_can_be_relative_to_a_heartbeat():
    clock = Clock()
    history = history_of(2, clock)
    clock.now += 5.0
    history.add([Entry(3, command_item(TEST_CONNECTION, "t"), clock.now), Entry(4, item("e4"), clock.now)])
    assert ids(history.replay("t", overlap_s=4.0)) == ["e4"]
    assert ids(history.replay("t", overlap_s=5.0)) == ["e1", "e2", "e4"]
    assert history.covered_s("t", 4.0) == 4.0


def test_entries_after_number_omit_evicted_events():
    history = history_of(5, history_items=3)
    assert ids(history.since(4)) == ["e5"]
    assert ids(history.since(0)) == ["e3", "e4", "e5"]
    assert ids(history.since(2, upto=4)) == ["e3", "e4"]
    assert (history.first, history.last) == (3, 5)


def test_oldest_events_are_evicted_beyond_count_limit():
    history = history_of(10, history_items=4)
    assert ids(history) == ["e7", "e8", "e9", "e10"]
    assert history.entry("e6") is None
    assert history.entry("e7")
    assert history.place("e7") == 7
    assert ids(history.replay("e6").entries) == ids(history)


def test_oldest_events_are_evicted_beyond_byte_limit():
    size = len(encode_item(item("e1")))
    history = history_of(9, history_bytes=3 * size)
    assert ids(history) == ["e7", "e8", "e9"]
    assert history.bytes == 3 * size


def test_event_larger_than_byte_limit_is_not_retained():
    history = history_of(3, history_bytes=300)
    history.add([Entry(4, item("large", b"x" * 1000), 0.0)])
    assert len(history) == 0
    assert history.bytes == 0
    assert (history.first, history.last) == (5, 4)


def test_events_are_evicted_beyond_age_limit():
    clock = Clock()
    history = history_of(2, clock, history_s=60.0)
    clock.now += 59.0
    history.add([Entry(3, item("e3"), clock.now)])
    assert ids(history.replay("e0").entries) == ["e1", "e2", "e3"]
    clock.now += 2.0
    assert ids(history.replay("e0").entries) == ["e3"]
    assert history.first == 3


def test_history_has_no_age_limit_by_default():
    clock = Clock()
    history = history_of(2, clock)
    clock.now += 1e9
    assert ids(history.replay("e0").entries) == ["e1", "e2"]


def test_heartbeats_are_numbered_but_not_retained():
    history = history_of(2)
    history.add([Entry(3, command_item(TEST_CONNECTION, "t"), 0.0), Entry(4, item("e4"), 0.0)])
    assert history.entry("t") is None
    assert ids(history.replay("e2").entries) == ["e4"]
    assert ids(history.since(3)) == ["e4"]
    assert history.last == 4


def test_recent_heartbeat_id_works_as_last_seen():
    history = history_of(2)
    history.add([Entry(3, command_item(TEST_CONNECTION, "t3"), 0.0), Entry(4, item("e4"), 0.0)])
    assert ids(history.replay("t3").entries) == ["e4"]
    for number in range(5, 1005):
        history.add([Entry(number, command_item(TEST_CONNECTION, f"t{number}"), 0.0)])
    assert ids(history.replay("t1004").entries) == []
    assert ids(history.replay("t604").entries) == []
    assert ids(history.replay("t3").entries) == ["e1", "e2", "e4"]
    assert len(history._signs) < 600


def test_identical_replays_share_one_encoded_batch():
    history = history_of(2000)
    replays = {id(history.replay(f"gone-{number}")) for number in range(1000)}
    assert len(replays) == 1
    assert history.replay("gone").plain is history.replay("lost").plain
    history.add([Entry(2001, item("e2001"), 0.0)])
    assert history.replay("gone").last == 2001


def test_replay_cache_evicts_oldest_replay():
    history = history_of(100)
    first = history.replay("e1")
    for number in range(2, 50):
        history.replay(f"e{number}")
    assert history.replay("e1") is not first
    assert history.replay("e1") is history.replay("e1")


def test_replay_cache_is_cleared_when_history_changes():
    clock = Clock()
    history = history_of(3, clock, history_s=10.0)
    history.replay("e1")
    history.add([Entry(4, item("e4"), clock.now + 5)])
    assert history._replays == {}
    history.replay("e1")
    clock.now += 11
    history.expire()
    assert history._replays == {}


def test_reused_id_refers_to_newer_event():
    history = history_of(2, history_items=2)
    history.add([Entry(3, item("e1"), 0.0)])
    history.add([Entry(4, item("e4"), 0.0)])
    assert history.place("e1") == 3
    assert ids(history.replay("e1").entries) == ["e4"]


def test_restored_history_continues_numbering_within_limits():
    copy = History("events", StreamConfig(history_items=3))
    copy.restore([*history_of(5)], 7)
    assert ids(copy.replay("none").entries) == ids(copy) == ["e3", "e4", "e5"]
    assert copy.last == 7
    empty = History("events", StreamConfig())
    empty.restore([], 9)
    assert (empty.first, empty.last) == (10, 9)


def test_default_history_size_is_larger_for_overlay_streams():
    assert StreamConfig().kept_items == 2048
    assert StreamConfig(overlay=True).kept_items == 32_768
    assert StreamConfig(overlay=True, history_items=7).kept_items == 7
    assert len(history_of(3000)) == 2048


def test_protected_entries_are_retained_beyond_limits():
    clock = Clock()
    size = len(encode_item(item("e1")))
    for bound in ({"history_items": 2}, {"history_bytes": 2 * size}, {"history_s": 1.0}):
        for restored in (False, True):
            history, free = History("events", StreamConfig(**bound), clock), [1]
            history.free_upto = lambda free=free: free[0]
            entries = [Entry(number, item(f"e{number}"), clock.now - 10) for number in range(1, 6)]
            history.restore(entries, 5) if restored else history.add(entries)
            assert ids(history.replay("none").entries) == ["e2", "e3", "e4", "e5"]
            assert (history.gone, history.is_over) == (1, "history_s" not in bound)
            free[0] = 5
            assert ids(history.replay("none").entries) == ([] if "history_s" in bound else ["e4", "e5"])
            assert not history.is_over


def test_last_evicted_number_ignores_gaps_in_numbering():
    history = history_of(0, history_items=2)
    history.add([Entry(3, item("e3"), 0.0), Entry(7, item("e7"), 0.0)])
    assert history.gone == 0
    history.add([Entry(8, item("e8"), 0.0)])
    assert (history.gone, history.first) == (3, 7)


def test_lookup_by_id_returns_newest_entry():
    history = history_of(5, history_items=3)
    history.add([Entry(9, item("e4", b"other"), 0.0)])
    results = history.entry("e4")
    assert (results.number, results.item.body) == (9, b"other")
    assert history.entry("e1") is None


def test_newest_entries_and_recent_count_cover_retained_events():
    clock = Clock()
    history = history_of(6, clock, each_s=10.0, history_items=4)
    assert ids(history.newest(2)) == ["e5", "e6"]
    assert ids(history.newest(100)) == ["e3", "e4", "e5", "e6"]
    assert [history.count_since(clock.now - past_s) for past_s in (5, 10, 11, 25, 1000)] == [0, 0, 1, 2, 4]


def test_heartbeat_id_of_another_relay_resolves_to_named_event():
    there, here = history_of(3), history_of(3)
    there.add([Entry(4, gap_item(Missing("ab", "", 1, 2), "s"), 0.0)])
    sign = there.sign_id()
    assert sign != there.sign_id()
    assert (there.place(sign), here.place(sign)) == (3, 3)
    here.add([Entry(4, item("alive:e9:x"), 0.0), Entry(5, item("e5"), 0.0)])
    assert ids(here.replay(sign).entries) == ["alive:e9:x", "e5"]
    assert here.covered_s(sign, 5.0) == 0.0, "it is known"
    there.add([Entry(5, item("alive:e9:x"), 0.0)])
    assert ids(here.replay(there.sign_id()).entries) == ["e5"]
    assert here.place(history_of(0).sign_id()) is here.place("alive:e3") is here.place("alive:") is None


def test_away_omits_older_events_if_id_is_unknown():
    clock = Clock()
    history = history_of(5, clock, each_s=10.0)
    assert ids(history.replay("x", away_s=20.0)) == ["e4", "e5"]
    assert ids(history.replay("x", away_s=20.0, overlap_s=10.0)) == ["e3", "e4", "e5"]
    assert ids(history.replay("x", 1, away_s=20.0)) == ["e5"]
    assert ids(history.replay("x", away_s=20.0, upto=4)) == ["e4"]
    assert ids(history.replay("x", away_s=1e9)) == ["e1", "e2", "e3", "e4", "e5"]
    assert ids(history.replay("x", away_s=9.0)) == []
    assert ids(history.replay("e2", away_s=9.0)) == ["e3", "e4", "e5"]
    assert ids(history.replay(None, 3, away_s=9.0)) == ["e3", "e4", "e5"]


def test_evicted_entries_are_freed():
    history = history_of(10_000, history_items=10)
    assert len(history) == 10
    assert len(history._entries) <= 21
    assert len(history._places) == 10


def test_paged_replay_returns_oldest_first_and_does_not_count_overlap():
    clock = Clock()
    history = history_of(7, clock, each_s=1.0)
    assert ids(history.replay("x", most=3)) == ["e1", "e2", "e3"]
    assert history.replay("x", most=3) is history.replay("x", most=3)
    assert ids(history.replay("e3", most=3)) == ["e4", "e5", "e6"]
    assert ids(history.replay("e6", most=3)) == ["e7"]
    assert ids(history.replay("e7", most=3)) == []
    assert ids(history.replay("e3", most=2, overlap_s=2.0)) == ["e1", "e2", "e3", "e4", "e5"]
    assert ids(history.replay("x", most=2, away_s=3.0)) == ["e5", "e6"]
    assert ids(history.replay("e3", most=3, upto=5)) == ["e4", "e5"]
    assert ids(history_of(0).replay("x", most=3)) == []
