"""LIMIT and OFFSET without ORDER BY, and REDUCED: which rows a subscriber keeps, and what they cost."""

from __future__ import annotations

from collections import Counter
from contextlib import closing

import pytest
from pyoxigraph import Literal
from support.counting_core import CountingCore
from support.limited_core import LimitedCore
from support.plans import find_label


def list_sensors(count):
    return [f":s{number} :in :room{number % 40} ; :v {number}" for number in range(count)]


def test_subscriber_keeps_its_rows_while_others_come_and_go():
    core = CountingCore(list_sensors(100))
    first = core.subscribe("SELECT ?s ?v { ?s :v ?v } LIMIT 3")
    shown = ", ".join(str(sensor) for sensor, _ in first.delta.added)
    assert not core.update(f"INSERT DATA {{ {' . '.join(list_sensors(300))} }}")
    assert not core.update(f"DELETE {{ ?s :v ?v }} WHERE {{ ?s :v ?v FILTER(?s NOT IN ({shown})) }}")
    core.assert_results_are_current()


@pytest.mark.parametrize("columns", ["?r", "DISTINCT ?r", "REDUCED ?r", "DISTINCT (STR(?r) AS ?name)"])
def test_row_stays_until_its_last_solution_is_removed(columns):
    core = CountingCore(f":s{number} :in :hall" for number in range(100))
    core.subscribe(f"SELECT {columns} {{ ?s :in ?r }} LIMIT 1")
    core.update("INSERT DATA { :other :in :attic }")
    for number in range(99):
        assert not core.update(f"DELETE DATA {{ :s{number} :in :hall }}")
    assert core.count_changes("DELETE DATA { :s99 :in :hall }") == (1, 1)
    core.assert_results_are_current()


def test_pages_start_with_the_rows_that_queries_return():
    core = CountingCore(list_sensors(25))
    for offset in (0, 10, 20, 30):
        core.subscribe(f"SELECT ?s {{ ?s :v ?v }} LIMIT 10 OFFSET {offset}")
    core.assert_results_are_current()


def test_last_page_shrinks_when_a_skipped_row_is_removed():
    core = CountingCore(list_sensors(5))
    first = core.subscribe("SELECT ?v { ?s :v ?v } LIMIT 10 OFFSET 3")
    skipped = next(number for number in range(5) if (Literal(number),) not in first.delta.added)
    assert core.count_changes(f"DELETE DATA {{ :s{skipped} :v {skipped} }}") == (0, 1)


@pytest.mark.parametrize("text", ["SELECT * { ?s ?p ?o } LIMIT 10", "SELECT DISTINCT ?s { ?s ?p ?o } LIMIT 10"])
def test_subscribing_reads_and_stores_only_the_first_rows(text):
    core = CountingCore(list_sensors(1000))
    core.subscribe(text)
    assert core.store.rows_read + core.store.quads_read <= 20
    assert core.registry.network.state_row_count == 10


def test_limit_over_a_join_with_chosen_rows_stops_at_its_first_rows():
    core = CountingCore(f":s{number} :in :hall" for number in range(2000))
    first = core.subscribe("SELECT ?s { { SELECT ?r { ?x :in ?r } LIMIT 1 } ?s :in ?r } LIMIT 5")
    assert first.delta.added.total() == 5
    assert core.store.quads_read < 200


@pytest.mark.parametrize("later_updates", [None, [], ["DELETE WHERE { ?s :in :room1 ; :v ?v }"]])
def test_rows_that_are_joined_with_a_slice_leave_nothing_behind(later_updates):
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {' . '.join(list_sensors(200))} }}")
        results = core.start(
            "SELECT ?v { { SELECT DISTINCT ?r { ?x :in ?r } LIMIT 3 } ?s :in ?r ; :v ?v }", later_updates
        )
        assert results.rows.total() == 15
        core.update("DELETE WHERE { ?s :in ?r }")
        core.check()
        assert core.get_label(results) == "sliced"


def test_later_subscriber_gets_the_chosen_rows_in_the_order_of_a_hidden_key():
    core = CountingCore(list_sensors(5))
    text = "SELECT ?s { { SELECT ?s ?v { ?s :v ?v } LIMIT 5 } } ORDER BY DESC(?v * 2)"
    core.subscribe(text)
    core.update(f"INSERT DATA {{ {' . '.join(list_sensors(50))} }}")
    assert [sensor.value[-2:] for (sensor,) in core.subscribe(text).delta.added] == ["s4", "s3", "s2", "s1", "s0"]


def test_construct_with_limit_replaces_the_triples_of_a_removed_solution():
    core = CountingCore(list_sensors(100))
    first = core.subscribe("CONSTRUCT WHERE { ?s :in ?r ; :v ?v } LIMIT 2")
    subjects = Counter(subject for subject, _, _ in first.delta.added)
    assert list(subjects.values()) == [2, 2]
    assert core.count_changes(f"DELETE WHERE {{ {next(iter(subjects))} :v ?v }}") == (2, 2)


def test_reduced_removes_all_duplicates():
    core = CountingCore(list_sensors(200))
    first = core.subscribe("SELECT (COUNT(*) AS ?n) { SELECT REDUCED ?r { ?s :in ?r ; :v ?v } }")
    assert first.delta.added == {(Literal(40),): 1}
    assert not core.update("DELETE WHERE { :s0 :v ?v }")


def test_limit_over_an_ordered_sub_select_keeps_that_order():
    core, text = CountingCore(list_sensors(20)), "SELECT ?v { { SELECT ?v { ?s :v ?v } ORDER BY DESC(?v) } } LIMIT 1"
    first = core.subscribe(text)
    core.update("INSERT DATA { :new :v 99 }")
    assert (find_label(text), core.rows[first.spuid]) == ("whole", {(Literal(99),): 1})
