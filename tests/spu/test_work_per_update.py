"""The number of evaluations and lookups that an update costs depends on neither the data nor the number of queries."""

from __future__ import annotations

import cProfile
from datetime import date, timedelta
from functools import cache

import pytest
from support.counting_core import CountingCore
from support.stores import EX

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


def test_ranking_over_mixed_types_is_evaluated_once_per_update_and_explained_as_such():
    core = CountingCore([*map(observation, range(9)), ":broken :v 'n/a'"])
    core.subscribe("SELECT ?o { ?o :v ?v } ORDER BY ?v LIMIT 2")
    for number in range(3):
        core.update(f"DELETE DATA {{ {observation(number)} }}")
    assert core.store.evaluations == 1
    assert core.registry.describe_largest_query_groups(1)[0]["followed"].startswith("full:")
    core.update("DELETE DATA { :broken :v 'n/a' }")
    assert not core.registry.describe_largest_query_groups(1)[0]["followed"].startswith("full:")
    core.assert_results_are_current()


def test_subscription_to_one_sensor_reads_only_the_timestamps_of_that_sensor():
    core = CountingCore(map(observation, range(500)))
    first = core.subscribe("SELECT ?t { ?o :by :s1 ; :at ?t FILTER(?t > NOW() - 'P18000D'^^xsd:duration) }")
    assert (first.delta.added.total(), core.store.rows_read) == (10, 20)


def count_calls(action):
    """Return the number of function calls that an action makes, as a measure of its work."""
    profile = cProfile.Profile()
    profile.runcall(action)
    return sum(entry.callcount for entry in profile.getstats())


def count_calls_of_replacement(core, sensors, graph_pattern="{}"):
    """Return the number of calls for an update that gives sensors the value 1 instead of 0.

    The result is the minimum of several updates. The first one fills caches, and any one can include occasional work:
    a metric sums its pending amounts, or the garbage collector runs finalizers.
    """

    def replace(old, new):
        quads = [" ".join(graph_pattern.format(f":s{n} :v {value} .") for n in sensors) for value in (old, new)]
        assert core.update("DELETE DATA {{ {} }} ; INSERT DATA {{ {} }}".format(*quads))

    counts = []
    for _ in range(5):
        counts.append(count_calls(lambda: replace(0, 1)))
        replace(1, 0)
    return min(counts)


@pytest.mark.parametrize(
    ("text", "dataset"),
    [
        ("SELECT ?v FROM :g# { :s# :v ?v }", {}),
        ("SELECT ?v FROM :g# FROM :common { ?s :v ?v }", {}),
        ("SELECT ?v FROM NAMED :g# FROM NAMED :common { GRAPH ?g { ?s :v ?v } }", {}),
        ("SELECT * FROM :g# { ?s ?p ?o }", {}),
        ("SELECT ?v FROM :g# { :s# :v+ ?v }", {}),
        ("SELECT ?v { ?s :v ?v }", {"default_graphs": "g#"}),
        ("SELECT ?v { GRAPH ?g { ?s :v ?v } }", {"named_graphs": "g#"}),
    ],
)
def test_update_costs_nothing_for_queries_about_other_graphs(text, dataset):
    core, calls = CountingCore(["GRAPH :g0 { :s0 :v 0 }"]), []
    for numbers in (range(2), range(2, 60)):
        for number in map(str, numbers):
            graphs = {name: (EX + graph.replace("#", number),) for name, graph in dataset.items()}
            core.subscribe(text.replace("#", number), **graphs)
        calls.append(count_calls_of_replacement(core, [0], "GRAPH :g0 {{ {} }}"))
    assert calls[1] < calls[0] + 20
    core.assert_results_are_current()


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


WATCH_LISTS = [
    "?s :v ?v FILTER(?s IN (:s{0}, :s{1}))",
    "?s :v ?v FILTER(?s = :s{0} || ?s = :s{1})",
    "VALUES ?s {{ :s{0} :s{1} }} ?s :v ?v",
    "?s :v ?v }} VALUES ?s {{ :s{0} :s{1}",
    "VALUES (?s ?limit) {{ (:s{0} -{0}) (:s{1} -{1}) }} ?s :v ?v FILTER(?v > ?limit)",
    "VALUES (?s ?id) {{ (:s{0} UNDEF) (UNDEF 'S{1}') }} ?s :id ?id ; :v ?v",
    "?s :id ?id ; :v ?v }} VALUES (?s ?id) {{ (:s{0} UNDEF) (UNDEF 'S{1}')",
    "?s :id ?id ; :v ?v FILTER(?id = 'S{0}')",
    "?s :id ?id ; :v ?v FILTER(?id IN ('S{0}', 'S{1}'))",
    "?s :id ?id ; :v ?v FILTER(STR(?id) = 'S{0}')",
    "?s :id ?id ; :v ?v FILTER(STR(?id) = 'S{0}' || STR(?id) = 'S{1}')",
    "?s :number ?n ; :v ?v FILTER(?n IN ({0}, {1}.0, 'none'))",
]


@cache
def count_calls_with_watch_lists(where):
    """Return the calls for 1 and for 50 readings, if each of 150 queries watches sensors of its own."""
    core = CountingCore(f":s{n} :v 0 ; :id 'S{n}' ; :number {n}" for n in range(300))
    for number in range(0, 300, 2):
        core.subscribe(f"SELECT ?v {{ {where.format(number, number + 1)} }}")
    assert core.registry.query_group_count == 1
    return [count_calls_of_replacement(core, range(2, 2 + 2 * size, 2)) for size in (1, 50)]


@pytest.mark.slow
@pytest.mark.parametrize("where", WATCH_LISTS)
def test_watch_list_costs_at_most_twice_what_a_union_does(where):
    union = count_calls_with_watch_lists("{{ :s{0} :v ?v }} UNION {{ :s{1} :v ?v }}")
    for calls, union_calls in zip(count_calls_with_watch_lists(where), union, strict=True):
        assert calls <= 2 * union_calls


@pytest.mark.parametrize(
    ("where", "entry", "separator"),
    [("VALUES ?s { # }", ":s{}", " "), ("FILTER(?s IN (#))", ":s{}", ","), ("FILTER(?n IN (#))", "{}", ",")],
)
def test_length_of_a_watch_list_costs_linearly_to_subscribe_and_nothing_to_update(where, entry, separator):
    def count_work(length):
        core = CountingCore(f":s{n} :v 0 ; :number {n}" for n in range(10))

        def subscribe(numbers):
            entries = separator.join(map(entry.format, numbers))
            return core.subscribe(f"SELECT ?v {{ ?s :number ?n ; :v ?v {where.replace('#', entries)} }}").spuid

        for number in range(8):
            subscribe([number, number + 1])
        count_calls_of_replacement(core, [1])
        subscribing = count_calls(lambda: subscribe(range(length)))
        updating = count_calls_of_replacement(core, [1])
        core.assert_results_are_current()
        return subscribing + count_calls(lambda: core.unsubscribe([*core.rows][-1])), updating

    (short_life, short_update), (long_life, long_update) = count_work(100), count_work(1000)
    assert long_life < 15 * short_life
    assert long_update < short_update + 20
