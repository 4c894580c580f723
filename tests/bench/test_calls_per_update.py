"""The number of Python calls that an update costs does not grow with the queries that it leaves unchanged."""

from __future__ import annotations

import cProfile
from functools import cache

import pytest
from support.counting_core import CountingCore
from support.stores import EX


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
