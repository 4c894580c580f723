"""Tests of the queue of changes that a program has not read yet."""

from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta, Notification
from triplewire.clients import changes
from triplewire.clients.callbacks import InitialResultsReceived, ResultsChanged
from triplewire.clients.changes import SubscriptionChangeQueue

VARS = ("room", "t")


def row(room, t):
    return Literal(room), Literal(t)


def push_event(queue, kind, added, removed=()):
    delta = BindingsDelta(VARS, Counter(added), Counter(removed))
    for function, argument in queue.select_callbacks(kind(None, Notification("s", None, 0, delta))):
        function(argument)


async def test_unread_changes_beyond_row_threshold_are_merged_but_initial_results_stay_separate(monkeypatch):
    monkeypatch.setattr(changes, "COALESCE_THRESHOLD_ROWS", 4)
    queue = SubscriptionChangeQueue(("room",))
    push_event(queue, InitialResultsReceived, [row("a", 0)])
    for t in range(1, 100):
        push_event(queue, ResultsChanged, [row("a", t)], [row("a", t - 1)])
    seen = []
    while queue._unread_changes:
        seen.append(await queue.next_change())
    assert [change.is_first for change in seen] == [True, False, False]
    assert [[(old.t, new.t) for old, new in change.modified] for change in seen[1:]] == [[(0, 1)], [(1, 99)]]
    assert [result.t for result in seen[-1].rows] == [99]


async def test_coalesced_changes_that_cancel_out_are_dropped(monkeypatch):
    monkeypatch.setattr(changes, "COALESCE_THRESHOLD_ROWS", 0)
    queue = SubscriptionChangeQueue(())
    push_event(queue, InitialResultsReceived, [])
    push_event(queue, ResultsChanged, [row("a", 1)])
    push_event(queue, ResultsChanged, [], [row("a", 1)])
    assert (await queue.next_change()).added == []
    assert not queue._unread_changes


rows = st.lists(st.builds(row, st.sampled_from("abc"), st.integers(0, 3)), max_size=6)


@given(rows, st.lists(rows, max_size=6))
async def test_initial_results_plus_changes_equal_current_rows(first, later):
    queue, expected, accumulated = SubscriptionChangeQueue(("room",)), Counter(first), Counter()
    push_event(queue, InitialResultsReceived, first)
    for next_results in map(Counter, later):
        if next_results != expected:
            push_event(queue, ResultsChanged, next_results - expected, expected - next_results)
        expected = next_results
    while queue._unread_changes:
        change = await queue.next_change()
        accumulated.update([*change.added, *(new for _, new in change.modified)])
        accumulated.subtract([*change.removed, *(old for old, _ in change.modified)])
        assert +accumulated == Counter(change.rows)
        assert all(old.room == new.room and old.t != new.t for old, new in change.modified)
    assert Counter((Literal(result.room), Literal(result.t)) for result in change.rows) == expected
