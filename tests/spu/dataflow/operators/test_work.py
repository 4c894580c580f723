"""With 16 times the data, the updates of an operator take at most twice the work."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from support.counting_core import CountingCore
from support.limited_core import LimitedCore

NAMED_ROOMS = "?s :in ?r ; VALUE ?v . ?r :label ?l BIND(STR(?l) AS ?name)"
DOUBLES, DECIMALS = NAMED_ROOMS.replace("VALUE", ":f"), NAMED_ROOMS.replace("VALUE", ":d")


def describe_sensor(number, value):
    hour, minute = divmod(number, 5)
    return (
        f":s{number} :in :room{hour} ; :f {value}.1e0 ; :d {value}.5 ;"
        f" :at '{2000 + hour}-01-01T00:0{minute}:00Z'^^xsd:dateTime"
    )


def create_core(sensor_count):
    sensors = [describe_sensor(number, number) for number in range(sensor_count)]
    return CountingCore(
        [*sensors, *(f":room{number} :label 'room {number}'@en" for number in range(sensor_count // 5))]
    )


def count_work(core, update):
    """Apply an update, and return the steps of the rules plus the rows and quads that they have read from the store."""
    budget = core.registry.network.budget
    first_step = budget.step_count
    core.update(update)
    return budget.step_count - first_step + core.store.rows_read + core.store.quads_read


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        f"SELECT ?name (AVG(?v) AS ?mean) {{ {DOUBLES} }} GROUP BY ?name",
        f"SELECT ?name (MIN(?v) AS ?least) (MAX(?v) AS ?most) {{ {DECIMALS} }} GROUP BY ?name",
        "SELECT ?year (AVG(?v) AS ?mean) { ?s :at ?t ; :f ?v } GROUP BY (YEAR(?t) AS ?year)",
        "SELECT ?p (SUM(?v) AS ?sum) { ?s ?p ?v FILTER(?p = :f) ?s :at ?t } GROUP BY ?p (YEAR(?t))",
        "SELECT ?year (SUM(?v) AS ?sum) { { SELECT * { ?s :at ?t ; :f ?v } LIMIT 9999 } } GROUP BY (YEAR(?t) AS ?year)",
        "SELECT (SUM(DISTINCT ?v) AS ?sum) (AVG(DISTINCT ?v) AS ?mean) { ?s :d ?v }",
        "SELECT (SUM(DISTINCT ?v) AS ?sum) { ?s :f ?v }",
        "SELECT ?r (GROUP_CONCAT(?v) AS ?all) (SAMPLE(?v) AS ?any) { ?s :in ?r ; :d ?v } GROUP BY ?r",
        "SELECT (SAMPLE(?v) AS ?any) { ?s :d ?v }",
        "SELECT REDUCED ?v { ?s :d ?v }",
        "SELECT ?r ?v { ?s :in ?r ; :d ?v FILTER(?v < 0) } LIMIT 100",
    ],
)
def test_new_reading_costs_only_its_group(text):
    def measure(sensor_count):
        core, work = create_core(sensor_count), []
        core.subscribe(text)
        for number in range(0, 40, 4):
            delete = f"DELETE WHERE {{ :s{number} :f ?f ; :d ?d }}"
            work.append(count_work(core, f"{delete} ; INSERT DATA {{ {describe_sensor(number, -1 - number)} }}"))
            assert core.store.evaluations == 0
        return sum(work)

    assert measure(640) <= 2 * measure(40)


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?s ?r ?v { ?s :in ?r ; :d ?v } LIMIT 10",
        "SELECT DISTINCT ?s { ?s ?p ?o ; :in ?r } LIMIT 10 OFFSET 5",
        "SELECT ?s (COUNT(*) AS ?n) { ?s :d ?v } GROUP BY ?s LIMIT 10",
    ],
)
def test_removal_of_shown_rows_costs_only_their_successors(text):
    def measure(sensor_count):
        core = create_core(sensor_count)
        rows, work = core.rows[core.subscribe(text).spuid], 0
        for _ in range(25):
            work += count_work(core, f"DELETE WHERE {{ {next(iter(rows))[0]} ?p ?o }}")
            assert rows.total() == 10
        return work

    assert measure(1280) <= 2 * measure(80)


@pytest.mark.parametrize("call", ["GROUP_CONCAT(?v)", "SUM(DISTINCT STR(?v))"])
def test_group_that_takes_too_long_to_compute_continues_in_the_background(call):
    with closing(LimitedCore(evaluation_s=0.0002)) as core:  # 400 steps
        core.update(f"INSERT DATA {{ :s :v {', '.join(map(str, range(3000)))} }}")
        results = core.start(f"SELECT (STRLEN(STR({call})) AS ?length) {{ ?s :v ?v }}", [])
        assert core.get_label(results) == "grouped"
        core.update("INSERT DATA { :s :v -1 }")
        assert core.get_label(results) == "beside"
        core.check()


@pytest.mark.slow
@pytest.mark.parametrize("later_updates", [None, []])
def test_values_of_computed_groups_are_dropped_before_the_limit_on_state_is_reached(later_updates):
    rng = Random(1)
    with closing(LimitedCore(state_rows_per_query=40)) as core:
        core.update(f"INSERT DATA {{ {' . '.join(describe_sensor(number, number) for number in range(100))} }}")
        results = core.start("SELECT (SUM(FLOOR(?v)) AS ?sum) { ?s :at ?t ; :f ?v } GROUP BY (YEAR(?t))", later_updates)
        for _ in range(30):
            core.update(f"INSERT DATA {{ :s{rng.randrange(100)} :f {rng.randrange(100)}e0 }}")
            core.check()
            assert core.get_label(results) == "grouped"
            assert core.subscriptions.network.state_row_count <= 40
        core.check_state_is_freed()
