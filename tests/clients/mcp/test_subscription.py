"""Tests of how an MCP subscription stores and reports changes, without a broker."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest
from pyoxigraph import Literal

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.model import BindingsDelta, Notification, Query
from triplewire.clients.live_query import LiveQuery
from triplewire.clients.mcp.errors import ToolRefused
from triplewire.clients.mcp.limits import McpLimits
from triplewire.clients.mcp.subscription import McpSubscription
from triplewire.clients.mcp.truncation import json_size_bytes


class ScriptedSubscription:
    """A subscription whose notifications the test supplies."""

    def __init__(self, **limits):
        self.calls = 0
        self.followed = McpSubscription("n", "SELECT ?v {}", "ws://b/", McpLimits(**limits), self._called)
        self.live = self.followed.broker_subscription = LiveQuery(Query("SELECT ?v {}"), None, self.followed)
        self.live.results.apply_delta(BindingsDelta(("v",), Counter(), Counter()))

    def change(self, added=(), removed=()):
        rows = (Counter((Literal(text),) for text in texts) for texts in (added, removed))
        delta = self.live.results.apply_delta(BindingsDelta(("v",), *rows))
        self.followed.on_notification(Notification("spuid", None, 1, delta))

    def read(self, since=None, rows=100):
        return self.followed.read_changes_and_results(since, rows)

    def _called(self):
        self.calls += 1


def texts(rows):
    return [row[0].strip('"') for row in rows]


def test_read_returns_changes_since_last_read_and_current_results():
    scripted = ScriptedSubscription()
    scripted.change(["a", "a"])
    scripted.change(["b"], ["a"])
    read = scripted.read()
    assert [(texts(change["added"]), texts(change["removed"])) for change in read["changes"]] == [
        (["a", "a"], []),
        (["b"], ["a"]),
    ]
    assert (texts(read["answer"]["rows"]), read["answer"]["count"]) == (["a", "b"], 2)
    assert (read["since"], read["number"], scripted.read()["changes"]) == (0, 2, [])
    assert scripted.calls == 2


def test_reading_initial_results_marks_earlier_changes_as_read():
    scripted = ScriptedSubscription()
    scripted.change(["early"])
    assert scripted.followed.read_initial_results(10)["number"] == 1
    scripted.change(["late"])
    assert [texts(change["added"]) for change in scripted.read()["changes"]] == [["late"]]


def test_read_with_since_does_not_advance_read_position():
    scripted = ScriptedSubscription()
    for text in "abc":
        scripted.change([text])
    assert [change["number"] for change in scripted.read(since=1)["changes"]] == [2, 3]
    assert [change["number"] for change in scripted.read()["changes"]] == [1, 2, 3]
    with pytest.raises(ToolRefused, match="since: expected a number from 0 to 3, not 4"):
        scripted.read(since=4)


def test_changes_evicted_from_the_bounded_history_are_reported_as_a_missing_range():
    scripted = ScriptedSubscription(history_changes=2)
    for text in "abcd":
        scripted.change([text])
    read = scripted.read()
    assert (read["gap"]["from"], read["gap"]["to"]) == (1, 2)
    assert [change["number"] for change in read["changes"]] == [3, 4]
    assert read["answer"]["count"] == 4
    assert "gap" not in scripted.read()


def test_change_with_more_rows_than_the_history_holds_is_reported_as_missing():
    scripted = ScriptedSubscription(history_rows=2)
    scripted.change("abc")
    read = scripted.read()
    assert (read["gap"]["from"], read["gap"]["to"], read["changes"]) == (1, 1, [])
    assert read["number"] == 1


def test_changes_beyond_row_limit_wait_for_next_read_or_are_truncated():
    scripted = ScriptedSubscription()
    for rows in (["a", "b"], ["c", "d"], "efghi"):
        scripted.change(rows)
    read = scripted.read(rows=3)
    assert [change["number"] for change in read["changes"]] == [1]
    assert (read["number"], read["more"]) == (1, "Changes up to 3 are waiting: read again.")
    assert [change["number"] for change in scripted.read(rows=3)["changes"]] == [2]
    (cut,) = scripted.read(rows=3)["changes"]
    assert (texts(cut["added"]), cut["note"]) == (["e", "f", "g"], "Cut: 5 rows were added and 0 removed.")
    assert scripted.read()["changes"] == []


def test_reading_a_subscription_truncates_changes_and_results_to_the_response_byte_limit():
    scripted = ScriptedSubscription(answer_bytes=600)
    for number in range(50):
        scripted.change([f"{number}" * 20])
    read = scripted.read()
    assert 100 < json_size_bytes(read["changes"]) <= 301
    assert 100 < json_size_bytes(read["answer"]["rows"]) <= 301
    assert read["answer"]["count"] == 50
    assert "of the 50 rows" in read["answer"]["note"]


def test_subscription_reports_lost_connection_and_flags_first_change_after_reconnect():
    scripted = ScriptedSubscription()
    scripted.followed.on_disconnect(ConnectionLost("gone"))
    assert scripted.read()["state"].startswith("connection lost at ")
    scripted.followed.on_reconnect(None)
    assert scripted.read()["state"] == "live"
    scripted.change(["a"])
    scripted.change(["b"])
    first, second = scripted.read()["changes"]
    assert "connection was lost" in first["after_loss"]
    assert "after_loss" not in second
    assert scripted.calls == 4


def test_subscription_ended_twice_reports_the_first_reason():
    scripted = ScriptedSubscription()
    scripted.followed.on_error(BrokerRefused("forbidden", 403, "revoked"))
    scripted.followed.end("another reason")
    scripted.followed.on_disconnect(ConnectionLost("gone"))
    read = scripted.read()
    assert (read["state"], "revoked" in read["ended"]) == ("ended", True)


async def test_wait_for_change_returns_on_a_change_on_subscription_end_or_after_timeout():
    scripted = ScriptedSubscription()
    await scripted.followed.wait_for_change(None, 0.01)
    waiting = asyncio.create_task(scripted.followed.wait_for_change(None, 3600))
    await asyncio.sleep(0)
    scripted.change(["a"])
    await asyncio.wait_for(waiting, 30)
    await asyncio.wait_for(scripted.followed.wait_for_change(0, 3600), 30)
    waiting = asyncio.create_task(scripted.followed.wait_for_change(1, 3600))
    await asyncio.sleep(0)
    scripted.followed.end("over")
    await asyncio.wait_for(waiting, 30)
