"""Further subscribers to a query get current initial results without an evaluation, within a bound on memory."""

from __future__ import annotations

import pytest
from support.counting_core import CountingCore

from triplewire.broker.engine.result_cache import InitialResultCache

DATA = [":a :v 1 ; :in :hall", ":b :v 2 ; :in :hall", ":c :v 3 ; :in :attic"]
HALL = "SELECT ?s ?v { ?s :v ?v ; :in :hall }"


def test_second_subscriber_shares_the_initial_results_of_the_first():
    core = CountingCore(DATA)
    assert core.subscribe(HALL).delta is core.subscribe(HALL).delta
    assert core.store.evaluations == 0


def test_cached_results_include_later_changes_and_leave_earlier_messages_alone():
    core = CountingCore(DATA)
    first = core.subscribe(HALL)
    core.update("DELETE DATA { :a :v 1 }")
    second = core.subscribe(HALL)
    assert (first.delta.added.total(), second.delta.added.total(), core.store.evaluations) == (2, 1, 0)


def test_results_are_dropped_with_the_last_subscription_to_their_query():
    core = CountingCore(DATA)
    core.subscribe(HALL.replace(":hall", ":attic"))  # keeps the shared SPU alive
    core.unsubscribe(core.subscribe(HALL).spuid)
    core.update("DELETE DATA { :a :v 1 }")
    core.subscribe(HALL)
    core.assert_results_are_current()


@pytest.mark.parametrize("columns", ["?s ?v", "?s"])
def test_later_subscriber_gets_rows_in_the_current_order(columns):
    core, text = CountingCore(DATA), f"SELECT {columns} {{ ?s :v ?v }} ORDER BY ?v"
    core.subscribe(text)
    core.update("DELETE DATA { :c :v 3 } ; INSERT DATA { :c :v 0 }")
    assert [row[0].value[-1] for row in core.subscribe(text).delta.added] == ["c", "a", "b"]


def test_least_recently_used_results_are_evicted_by_their_size():
    core = CountingCore(f":{name} :text '{name * 100_000}'" for name in "abc")
    core.registry.result_cache = InitialResultCache(max_bytes=500_000)
    evaluations = []
    for name in "abacab":
        core.subscribe(f"SELECT ?text {{ :{name} :text ?text }} ORDER BY STR(?text)")  # the store must sort
        evaluations.append(core.store.evaluations)
    assert evaluations == [1, 1, 0, 1, 0, 1]
