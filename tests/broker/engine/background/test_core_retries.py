"""A query returns from background evaluation while updates continue, after a delay that depends on its past."""

from __future__ import annotations

from contextlib import closing
from itertools import count

import pytest
from support.clocked import PROLOGUE
from support.limited_core import LimitedCore

from triplewire.broker.errors import EvaluationTooSlow
from triplewire.broker.model import OffloadedTaskDone, Query

QUERIES = [
    "SELECT ?v { ?s :v ?v }",
    "SELECT (SUM(?v) AS ?sum) { ?s :v ?v }",
    "SELECT ?v { ?s :v ?v } ORDER BY DESC(?v) LIMIT 2",
    "SELECT ?s ?v { ?s :v ?v MINUS { ?x :unused ?y } }",  # full evaluation
]
_values = count()


@pytest.fixture
def core():
    with closing(LimitedCore()) as core:
        core.update("INSERT DATA { :s :v -1 }")
        yield core


def move_to_background(core, results):
    group = core.subscriptions.find_query_group(results.spuid)
    for new_group in core.background.move_to_background(
        group, dict.fromkeys(group.subscriptions_by_instance, EvaluationTooSlow("slow"))
    ):
        new_group.invalidate_results()
    assert core.get_label(results) == "beside"


def pass_busy_second(core, meanwhile=lambda: None):
    """Let a second pass, in which an update overtakes every background task."""
    core.now_s += 1
    tasks, core.tasks = core.tasks, []
    for task in tasks:
        task.run()
    core.update(f"INSERT DATA {{ :s :v {next(_values)} }}")
    meanwhile()
    for task in tasks:
        core.take(OffloadedTaskDone(task))


def count_seconds_in_background(core, results):
    move_to_background(core, results)
    started_at = core.now_s
    while core.is_lagging(results.spuid):
        assert core.now_s < started_at + 100
        pass_busy_second(core)
    assert not core.tasks
    core.check()
    return core.now_s - started_at


@pytest.mark.parametrize("text", QUERIES)
def test_query_returns_although_updates_never_pause(core, text):
    results = core.start(text)
    label = core.get_label(results)
    assert count_seconds_in_background(core, results) < 10
    assert core.get_label(results) == label


@pytest.mark.parametrize("text", QUERIES)
def test_subscribers_who_arrive_during_the_return_get_current_results(core, text):
    results = core.start(text)
    move_to_background(core, results)
    for _ in range(6):
        pass_busy_second(core, lambda: core.subscribe(Query(PROLOGUE + text)))
    core.check()
    assert len(core.results_by_spuid) == 7
    assert "beside" not in set(map(core.get_label, core.results_by_spuid.values()))


def test_delay_grows_while_a_query_keeps_moving_and_starts_afresh_after_it_was_healthy(core):
    results = core.start(QUERIES[1])
    first, second, third = (count_seconds_in_background(core, results) for _ in range(3))
    assert first < second < third
    core.now_s += 3600
    assert count_seconds_in_background(core, results) == first


def test_ranking_that_has_returned_outlasts_many_removals_without_the_store(core):
    core.update(f"INSERT DATA {{ :s :seen {', '.join(map(str, range(500)))} }}")
    results = core.start("SELECT ?t { ?s :seen ?t } ORDER BY ?t LIMIT 2")
    move_to_background(core, results)
    core.now_s = 20
    core.update("DELETE DATA { :s :seen 0 }")
    core.check()
    core.timeout_probability = 1
    for number in range(1, 200):
        core.update(f"DELETE DATA {{ :s :seen {number} }}")
    assert core.get_label(results) == "sliced"
    core.check()
