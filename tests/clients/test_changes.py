"""Changes that wait until they are asked for."""

from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta, Notification
from triplewire.clients import changes
from triplewire.clients.callbacks import Changed, FirstResults
from triplewire.clients.changes import ChangeQueue

VARS = ("room", "t")


def row(room, t):
    return Literal(room), Literal(t)


def told(waiting, kind, added, removed=()):
    delta = BindingsDelta(VARS, Counter(added), Counter(removed))
    for function, argument in waiting.told(kind(None, Notification("s", None, 0, delta))):
        function(argument)


async def test_a_slow_program_hears_of_each_change_until_there_are_many(monkeypatch):
    """Then the rest is one, in which what came and went cancels; the initial results stay apart."""
    monkeypatch.setattr(changes, "MANY", 4)
    waiting = ChangeQueue(("room",))
    told(waiting, FirstResults, [row("a", 0)])
    for t in range(1, 100):
        told(waiting, Changed, [row("a", t)], [row("a", t - 1)])
    seen = []
    while waiting._changes:
        seen.append(await waiting.next())
    assert [each.is_first for each in seen] == [True, False, False]
    assert [[(old.t, new.t) for old, new in each.modified] for each in seen[1:]] == [[(0, 1)], [(1, 99)]]
    assert [found.t for found in seen[-1].rows] == [99]


async def test_changes_that_cancel_are_none(monkeypatch):
    """While nobody looked, nothing happened."""
    monkeypatch.setattr(changes, "MANY", 0)
    waiting = ChangeQueue(())
    told(waiting, FirstResults, [])
    told(waiting, Changed, [row("a", 1)])
    told(waiting, Changed, [], [row("a", 1)])
    assert (await waiting.next()).added == []
    assert not waiting._changes


rows = st.lists(st.builds(row, st.sampled_from("abc"), st.integers(0, 3)), max_size=6)


@given(rows, st.lists(rows, max_size=6))
async def test_changes_add_up(first, later):
    """The initial results with every change are the rows of each moment, duplicates too, with a key or without."""
    waiting, answer, adding_up = ChangeQueue(("room",)), Counter(first), Counter()
    told(waiting, FirstResults, first)
    for following in map(Counter, later):
        told(waiting, Changed, following - answer, answer - following)
        answer = following
    while waiting._changes:
        change = await waiting.next()
        adding_up.update([*change.added, *(new for _, new in change.modified)])
        adding_up.subtract([*change.removed, *(old for old, _ in change.modified)])
        assert +adding_up == Counter(change.rows)
        assert all(old.room == new.room and old.t != new.t for old, new in change.modified)
    assert Counter((Literal(each.room), Literal(each.t)) for each in change.rows) == answer
