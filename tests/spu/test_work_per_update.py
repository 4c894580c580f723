"""The number of evaluations and lookups that an update costs depends on neither the data nor the number of queries."""

from __future__ import annotations

from datetime import date, timedelta
from random import Random

import pytest
from support.counting_core import CountingCore

BUILDING = [
    ":Thermometer :sub :Sensor",
    *(
        f":ahu{n} :feeds :vav{n} . :vav{n} :feeds :room{n} . :s{n} a :Thermometer ; :in :room{n} ; :v 20"
        for n in range(30)
    ),
]


def replace_reading(value):
    return f"DELETE WHERE {{ :s7 :v ?old }} ; INSERT DATA {{ :s7 :v {value} }}"


def observation(n):
    return (
        f":o{n} :by :s{n % 50} ; :v {n} ; :f {n}.5e0 ; :day '{date(2020, 1, 1) + timedelta(n)}'^^xsd:date ;"
        f" :at '2026-05-04T10:00:00.{n:09}Z'^^xsd:dateTime ; :name 'n{n:05}'@en"
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?v { :ahu# :feeds+ ?r . ?s :in ?r ; a/:sub* :Sensor ; :v ?v }",
        "SELECT ?v { :ahu# :feeds* ?r . ?s :in ?r ; :v ?v }",
        "SELECT ?v { ?s :in :room# ; :v ?v } ORDER BY DESC(?v) LIMIT 1",
        "SELECT (SUM(?v) / 2 AS ?half) { ?s :in :room# ; :v ?v }",
        "SELECT ?v { ?s :in :room# { SELECT DISTINCT ?s ?v { ?s :v ?v } } }",
        "SELECT ?s ?v { { SELECT (MAX(?x) AS ?v) { ?y :in :room# ; :v ?x } } ?s :in :room# ; :v ?v }",
        "SELECT ?v { ?s :in :room# { SELECT ?s (MAX(?x) AS ?v) { ?s :v ?x } GROUP BY ?s } }",
        "DESCRIBE :s#",
        "DESCRIBE ?s { ?s :in :room# }",
    ],
)
def test_queries_that_differ_in_constants_share_one_spu(text):
    core = CountingCore(BUILDING)
    for number in range(30):
        core.subscribe(text.replace("#", str(number)))
    assert len(core.update(replace_reading(21))) == 1
    assert (core.registry.query_group_count, core.store.evaluations) == (1, 0)
    core.assert_results_are_current()


@pytest.mark.parametrize(
    "text",
    [
        "SELECT (GROUP_CONCAT(STR(?v)) AS ?all) { SELECT ?v { :ahu# :feeds+/^:in/:v ?v } ORDER BY ?v }",
        "SELECT ?v { ?s :in :room# ; :v ?v MINUS { ?x :unused ?y } }",
    ],
)
def test_update_evaluates_only_the_query_whose_constant_it_is_linked_to(text):
    core = CountingCore(BUILDING)
    for number in range(30):
        core.subscribe(text.replace("#", str(number)))
    assert len(core.update(replace_reading(21))) == 1
    assert core.store.evaluations == 1
    assert core.store.lookups <= 4
    core.assert_results_are_current()


def test_only_instance_of_a_template_ignores_changes_for_other_constants():
    core, text = CountingCore(BUILDING), "SELECT ?v { ?s :in :room# ; :v ?v FILTER(REGEX(STR(?v), '2')) }"
    core.subscribe(text.replace("#", "1"))
    core.update(replace_reading(21))
    assert core.store.evaluations == 0
    core.subscribe(text.replace("#", "7"))
    assert core.update(replace_reading(22))
    assert core.registry.query_group_count == 1


def test_class_hierarchy_is_read_again_only_after_it_has_changed():
    core = CountingCore(BUILDING)
    core.subscribe("SELECT ?v { :ahu7 :feeds+ ?r . ?s :in ?r ; a/:sub* :Sensor ; :v ?v }")
    core.update(replace_reading(21))
    first_lookups = core.store.lookups
    core.update(replace_reading(22))
    assert core.store.lookups == 0 < first_lookups
    assert core.update("DELETE DATA { :Thermometer :sub :Sensor }")
    assert not core.update(replace_reading(23))


@pytest.mark.parametrize("condition", ["?v > 30", "?v > 30 || ?v < 10"])
def test_value_that_fails_the_filter_before_and_after_is_not_joined(condition):
    core = CountingCore(BUILDING)
    core.subscribe(f"SELECT ?r {{ ?s :in ?r ; :v ?v FILTER({condition}) }}")
    assert not core.update(replace_reading(21))
    assert (core.store.evaluations, core.store.lookups) == (0, 0)
    assert core.update(replace_reading(31))


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?o { ?o :v ?v } ORDER BY DESC(?v) LIMIT 200",
        "SELECT ?o { ?o :v ?v ; :by ?s } ORDER BY ?s DESC(?v) LIMIT 10 OFFSET 20",
        "SELECT DISTINCT ?day { ?o :day ?day } ORDER BY DESC(?day) LIMIT 10",
        "SELECT ?o { ?o :at ?t } ORDER BY DESC(?t) LIMIT 10",
        "SELECT ?o { ?o :name ?name } ORDER BY ?name LIMIT 10",
        "SELECT ?s (SUM(?v) AS ?n) { ?o :by ?s ; :v ?v } GROUP BY ?s ORDER BY DESC(?n) LIMIT 3",
        "SELECT DISTINCT ?s { ?o :by ?s ; :at ?t } ORDER BY DESC(?t) LIMIT 3",
        "SELECT (COUNT(DISTINCT ?v) AS ?n) { ?o :v ?v }",
        "SELECT (SUM(?f) AS ?sum) (AVG(?f) AS ?mean) { ?o :f ?f }",
        "SELECT (MIN(?day) AS ?first) (MAX(?day) AS ?last) { ?o :day ?day }",
    ],
)
def test_rankings_and_aggregates_follow_a_sliding_window_without_evaluation(text):
    core = CountingCore(map(observation, range(300)))
    core.subscribe(text)
    notifications = []
    for number in range(10):
        for update in (
            f"INSERT DATA {{ {observation(300 + number)} }}",
            f"DELETE DATA {{ {observation(number)} }}",
        ):
            notifications += core.update(update)
            assert core.store.evaluations == 0
    assert notifications
    core.assert_results_are_current()


def test_sum_of_doubles_is_right_after_a_huge_outlier_is_removed():
    core = CountingCore([*map(observation, range(50)), ":outlier :f 1e30"])
    core.subscribe("SELECT (SUM(?f) AS ?sum) { ?o :f ?f }")
    for verb in ("DELETE", "INSERT", "DELETE"):
        core.update(f"{verb} DATA {{ :outlier :f 1e30 }}")
        core.assert_results_are_current()


def test_ranking_over_mixed_types_is_incremental():
    core = CountingCore([*map(observation, range(9)), ":broken :v 'n/a', true, '2026-01-01'^^xsd:date"])
    core.subscribe("SELECT ?o { ?o :v ?v } ORDER BY ?v ?o LIMIT 2")
    for number in range(3):
        core.update(f"DELETE DATA {{ {observation(number)} }}")
        assert core.store.evaluations == 0
    assert not core.registry.describe_largest_query_groups(1)[0]["followed"].startswith("full:")
    core.assert_results_are_current()


@pytest.mark.parametrize(
    "text",
    [
        "SELECT DISTINCT ?place ?status { ?s a :K# ; :status ?status ; :in/:partOf* ?place }",
        "SELECT DISTINCT ?place { ?s a :K# ; :status ?status ; :in/:partOf* ?place FILTER(?status != 'ok') }",
        "SELECT DISTINCT ?place { ?s a :K# ; :status 'off' ; :in/:partOf? ?place }",
        "SELECT DISTINCT ?place { ?place :partOf* :site . ?s a :K# ; :status 'off' ; :in/:partOf* ?place }",
    ],
)
def test_distinct_end_of_a_path_does_not_visit_everything_below_it(text):
    def count_steps(sensor_count):
        core = CountingCore(
            [
                ":wing0 :partOf :site . :wing1 :partOf :site",
                *(f":room{n} :partOf :wing{n % 2}" for n in range(10)),
                *(
                    f":s{n} a :K{n % 3} ; :in :room{n % 10} ; :status '{'ok' if n % 2 else 'off'}'"
                    for n in range(sensor_count)
                ),
            ]
        )
        for number in range(2):
            core.subscribe(text.replace("#", str(number)))
        budget = core.registry.network.budget
        first_count = budget.step_count
        assert core.update("DELETE DATA { :s1 :status 'ok' } ; INSERT DATA { :s1 :status 'off' }")
        step_count = budget.step_count - first_count
        core.assert_results_are_current()
        return step_count

    assert count_steps(600) < 2 * count_steps(60)


def test_subscription_to_one_sensor_reads_only_the_timestamps_of_that_sensor():
    core = CountingCore(map(observation, range(500)))
    first = core.subscribe("SELECT ?t { ?o :by :s1 ; :at ?t FILTER(?t > NOW() - 'P18000D'^^xsd:duration) }")
    assert (first.delta.added.total(), core.store.rows_read) == (10, 10)


@pytest.mark.parametrize(
    ("text", "update"),
    [
        ("SELECT * FROM :g# { ?s :v* ?o }", "INSERT DATA { GRAPH :g0 { :a :v 1 } }"),
        ("DESCRIBE ?s FROM :g# { ?s :v* ?o }", "INSERT DATA { GRAPH :g0 { [] :v 1 } }"),
        ("SELECT ?g FROM NAMED :g# { GRAPH ?g { } }", "INSERT DATA { GRAPH :g0 { :a :v 1 } }"),
    ],
)
def test_update_evaluates_no_query_about_other_graphs(text, update):
    core = CountingCore()
    for number in range(10):
        core.subscribe(text.replace("#", str(number)))
    core.update(update)
    assert core.store.evaluations <= 1
    core.assert_results_are_current()


@pytest.mark.slow
@pytest.mark.parametrize("order", ["(0 - ?v) ?s", "?v ?s", "DESC(?nowhere) ?s", "?nowhere DESC(?t) ?s"])
def test_distinct_ranking_by_a_computed_or_unbound_key_is_incremental(order):
    random = Random(1)
    readings = [
        f":o{number} :by :s{number % 5} ; :at {number}" + f" ; :v {random.randrange(20)}" * (number % 4 > 0)
        for number in range(15)
    ]
    stored = set(readings[::2])
    core = CountingCore(sorted(stored))
    core.subscribe(f"SELECT DISTINCT ?s {{ ?o :by ?s ; :at ?t OPTIONAL {{ ?o :v ?v }} }} ORDER BY {order} LIMIT 2")
    for reading in random.choices(readings, k=60):
        core.update(f"{'DELETE' if reading in stored else 'INSERT'} DATA {{ {reading} }}")
        stored ^= {reading}
        assert not core.registry.describe_largest_query_groups(1)[0]["followed"].startswith("full:")
        core.assert_results_are_current()
