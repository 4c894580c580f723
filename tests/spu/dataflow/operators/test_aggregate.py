"""Aggregates that are maintained per group give the same results as full evaluation."""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from functools import partial

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode
from support.accumulated_results import assert_changes_match_results
from support.equivalence import CheckedCore, NotificationMismatch
from support.examples import examples
from support.limited_core import LimitedCore
from support.plans import find_label
from support.sparql_strategies import PROLOGUE
from support.stores import embedded

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.model import Bindings, Query, SubscribeRequest, Update
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.dataflow.operators.totals import RunningTotals
from triplewire.spu.units.unit import order_stored_rows

SPARQL = SparqlConfig()
ANALYSE = partial(analyze_query, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes)
SHAPES = [
    "SELECT ?s (AVG(?v) AS ?mean) {{ ?o :by ?s ; :value ?v }} GROUP BY ?s",
    "SELECT ?s (SUM(?v) AS ?all) (COUNT(*) AS ?n) {{ ?o :by ?s ; :value ?v . ?s :room {room} }} GROUP BY ?s",
    "SELECT (COUNT(?v) AS ?n) {{ ?o :by ?s OPTIONAL {{ ?o :value ?v }} }} GROUP BY ?s",
    "SELECT ?s (MAX(?v) AS ?most) {{ ?o :by ?s OPTIONAL {{ ?o :value ?v }} }} GROUP BY ?s HAVING (COUNT(*) > 1)",
    "SELECT ?s ?o (MAX(?v) AS ?n) {{ ?o :by ?s ; :value ?v FILTER(?v > 1) }} GROUP BY ?s ?o",
    "SELECT DISTINCT ?s (MIN(?v) AS ?least) {{ ?o :by ?s ; :value ?v }} GROUP BY ?s",
    "SELECT ?s (COUNT(DISTINCT ?v) AS ?n) {{ {{ ?o :by ?s ; :value ?v }} UNION {{ ?s :room ?v }} }} GROUP BY ?s",
    "SELECT ?s (MIN(?o) AS ?n) {{ ?s :room {room} MINUS {{ ?s :room :none }} ?o :by ?s }} GROUP BY ?s ORDER BY ?n",
    "SELECT ?r (SUM(?v) AS ?n) {{ ?o :by ?s ; :value ?v . ?s :room ?r }} GROUP BY ?r",
    "SELECT (MAX(?v) AS ?most) (MIN(?v) AS ?least) (AVG(?v) AS ?mean) {{ ?o :by ?s ; :value ?v }}",
    "SELECT (SUM(?v) AS ?all) {{ ?o :by ?s OPTIONAL {{ ?o :value ?v }} ?s :room {room} }}",
    "SELECT ?s ?big (AVG(?v) AS ?n) {{ ?o :by ?s ; :value ?v BIND(?v > 1 AS ?big) }} GROUP BY ?s ?big",
    "SELECT ?s (SUM(?v) / COUNT(*) AS ?n) {{ GRAPH ?g {{ ?o :by ?s ; :value ?v }} }} GROUP BY ?s ?g",
    "SELECT ?s (COUNT(DISTINCT ?v) AS ?n) {{ ?o :value ?v OPTIONAL {{ ?o :by ?s }} }} GROUP BY ?s",
    "SELECT ?s (SUM(DISTINCT STRLEN(STR(?v))) AS ?n) {{ ?o :value ?v OPTIONAL {{ ?o :by ?s }} }} GROUP BY ?s",
]
# An overall aggregate is joined after the grouping in the first three, and must not be in the others.
SHAPES += [
    "SELECT " + shape.replace("TOTAL", "{{ SELECT (COUNT(*) AS ?all) (MAX(?x) AS ?last) {{ ?x :value ?y }} }}")
    for shape in (
        "?s (COUNT(*) AS ?n) {{ TOTAL ?o :by ?s }} GROUP BY ?s HAVING(COUNT(*) * 2 > MIN(?all))",
        "?s ?all (MAX(?last) AS ?m) (COUNT(?o) / ?all AS ?share) {{ ?o :by ?s TOTAL }} GROUP BY ?s ?all",
        "?k (MIN(?last) AS ?m) {{ TOTAL ?o :by ?s }} GROUP BY (STR(?s) AS ?k)",
        "?s (SUM(?all) AS ?n) (MIN(?all) AS ?m) {{ TOTAL ?o :by ?s }} GROUP BY ?s",
        "?s (MIN(?all) AS ?m) {{ TOTAL ?last :by ?s }} GROUP BY ?s",
        "?s (MIN(?all) AS ?m) {{ TOTAL ?o :by ?s FILTER(?o != ?last) }} GROUP BY ?s",
        "?all (COUNT(*) AS ?n) {{ TOTAL ?o :by ?s }} GROUP BY ?all",
        "(MIN(?all) AS ?m) {{ TOTAL ?o :by ?s }}",
    )
]
rooms = st.sampled_from(
    ["<http://example.org/kitchen>", "<http://example.org/hall>"]
)  # full IRIs, so that they become parameters
cases = st.builds(lambda shape, room: PROLOGUE + shape.format(room=room), st.sampled_from(SHAPES), rooms)
triples = st.one_of(
    st.builds(":o{} :by :s{}".format, st.integers(0, 4), st.integers(0, 2)),
    st.builds(":o{} :value {}".format, st.integers(0, 4), st.sampled_from(["0", "1", "2.5", "3", "'x'", "1e0"])),
    st.builds(":s{} :room {}".format, st.integers(0, 2), rooms),
)
blocks = st.lists(triples, min_size=1, max_size=6).map(" . ".join)
changes = st.one_of(
    blocks.map("INSERT DATA {{ {} }}".format),
    blocks.map("INSERT DATA {{ GRAPH :g {{ {} }} }}".format),
    blocks.map("DELETE DATA {{ {} }}".format),
    st.integers(0, 4).map(
        lambda o: f"DELETE {{ :o{o} :value ?v }} INSERT {{ :o{o} :value 7 }} WHERE {{ :o{o} :value ?v }}"
    ),
    st.integers(0, 2).map(lambda s: f"DELETE WHERE {{ ?o :by :s{s} }}"),
    st.just("CLEAR SILENT GRAPH :g"),
)


@pytest.mark.slow
@settings(max_examples=examples(250), deadline=None, suppress_health_check=list(HealthCheck))
@given(blocks, st.lists(cases, min_size=1, max_size=6), st.lists(changes, min_size=1, max_size=8))
def test_aggregate_notifications_add_up_as_values_and_groups_change(data, texts, updates):
    assert_changes_match_results(ANALYSE, data, texts, updates)


@pytest.mark.slow
@settings(max_examples=examples(250), deadline=None, suppress_health_check=list(HealthCheck))
@given(blocks, cases, st.lists(changes, min_size=1, max_size=5), st.integers(0, 5))
def test_groups_loaded_before_later_updates_are_brought_up_to_date(data, text, updates, loaded_after):
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {data} }}")
        results = core.start(text, updates[:loaded_after])
        for update in updates[loaded_after:]:
            core.update(update)
        core.check()
        assert core.get_label(results) in {"counted", "grouped"}


ORDER_DEPENDENT_QUERIES = [
    "SELECT ?s (AVG(?v) AS ?x) { ?o :by ?s ; :value ?v } GROUP BY ?s",
    "SELECT ?s (SUM(?v) AS ?x) { ?o :by ?s ; :value ?v . ?s :room <http://example.org/hall> } GROUP BY ?s ORDER BY ?s",
    "SELECT ?s (MIN(?v) AS ?x) (MAX(?v) AS ?y) { ?o :by ?s ; :value ?v } GROUP BY ?s",
    "SELECT ?t (MIN(?v) AS ?x) { ?o :by ?s ; :value ?v } GROUP BY ?t",
    "SELECT (AVG(?v) AS ?x) { ?o :by ?s ; :value ?v }",
    "SELECT ?s ?x { ?s :room ?r { SELECT ?s (SUM(?v) AS ?x) { ?o :by ?s ; :value ?v } GROUP BY ?s } }",
    "SELECT (SUM(?v) AS ?x) { ?o :by ?s ; :value ?v VALUES ?s { :s0 UNDEF } } GROUP BY ?s",
]
LATEST_VALUE_QUERIES = [
    (
        "SELECT ?s ?t ?v { { SELECT ?s (MAX(?x) AS ?t) { ?y :by ?s ; :at ?x } GROUP BY ?s } ?o :by ?s ; :at ?t ; "
        ":value ?v }"
    ),
    "SELECT ?s ?t ?v { ?o :by ?s ; :at ?t ; :value ?v FILTER NOT EXISTS { ?p :by ?s ; :at ?u FILTER(?u > ?t) } }",
    (
        "SELECT ?s ?t ?v { ?o :by ?s ; :at ?t ; :value ?v OPTIONAL { ?p :by ?s ; :at ?u FILTER(?u > ?t) } "
        "FILTER(!BOUND(?p)) }"
    ),
    (
        "SELECT ?s ?t { ?s a :S { SELECT ?s (MAX(?x) AS ?t) { ?y :by ?s ; :at ?x } GROUP BY ?s } "
        "FILTER(?t > '2026-05-04T02:00:00Z'^^xsd:dateTime) }"
    ),
    "SELECT ?s (MAX(?x) AS ?t) { ?y :by ?s ; :at ?x } GROUP BY ?s",
]
moments = st.sampled_from([f"'2026-05-04T0{hour}:00:00Z'^^xsd:dateTime" for hour in range(5)])
observations = st.lists(
    st.builds(
        ":o{0} :by :s{1} ; :at {2} ; :value {3} . :s{1} a :S".format,
        st.integers(0, 9),
        st.integers(0, 2),
        moments,
        st.integers(0, 3),
    ),
    min_size=1,
    max_size=6,
).map(" . ".join)


@pytest.mark.slow
@settings(max_examples=examples(300), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    observations,
    st.lists(
        st.one_of(
            observations.map("INSERT DATA {{ {} }}".format),
            observations.map("DELETE DATA {{ {} }}".format),
            st.integers(0, 9).map(lambda o: f"DELETE WHERE {{ :o{o} ?p ?x }}"),
        ),
        min_size=1,
        max_size=6,
    ),
)
def test_latest_value_queries_add_up_in_every_formulation(data, updates):
    prologue = "PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "
    texts = [prologue + PROLOGUE + text for text in LATEST_VALUE_QUERIES]
    assert_changes_match_results(ANALYSE, data, texts, [prologue + text for text in updates])


fickle_triples = st.one_of(
    st.builds(":o{} :by :s{}".format, st.integers(0, 9), st.integers(0, 2)),
    st.builds(
        ":o{} :value {}".format,
        st.integers(0, 9),
        st.sampled_from(["0.1e0", "0.2e0", "0.3e0", "0.7e0", "1", "1.0", "1e0"]),
    ),
    st.builds(":s{} :room {}".format, st.integers(0, 2), rooms),
)
fickle_blocks = st.lists(fickle_triples, min_size=4, max_size=20).map(" . ".join)


def _round_numbers(bag):
    """Round the numbers in a bag of rows, so that datatypes and last digits do not matter."""
    return Counter(
        tuple(round(float(term.value), 9) if isinstance(term, Literal) else term for term in row)
        for row in bag.elements()
    )


@pytest.mark.slow
@settings(max_examples=examples(200), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    fickle_blocks,
    st.lists(
        st.one_of(fickle_blocks.map("INSERT DATA {{ {} }}".format), fickle_blocks.map("DELETE DATA {{ {} }}".format)),
        min_size=1,
        max_size=6,
    ),
)
def test_order_dependent_aggregates_remove_only_rows_that_were_sent(data, updates):
    """A sum of doubles, or the minimum of `1` and `1.0`, can differ between evaluations."""
    assert_changes_match_results(
        ANALYSE, data, [PROLOGUE + text for text in ORDER_DEPENDENT_QUERIES], updates, _round_numbers
    )


EQUAL_NUMBERS = [Literal(1), Literal("1", datatype=NamedNode(f"{XSD}decimal"))]


def change_value(operation, number):
    return Update(f"{PROLOGUE} {operation} DATA {{ :o :value {number} }}")


@pytest.mark.parametrize("function", ["MIN", "MAX"])
@pytest.mark.parametrize("is_tied_initially", [False, True])
@pytest.mark.parametrize("deleted", EQUAL_NUMBERS, ids=["integer", "decimal"])
@pytest.mark.parametrize("numbers", [EQUAL_NUMBERS, EQUAL_NUMBERS[::-1]], ids=["integer first", "decimal first"])
def test_extreme_of_two_equal_numbers_is_the_one_that_remains(function, is_tied_initially, deleted, numbers):
    core = Core(embedded(), SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    query = Query(f"{PROLOGUE} SELECT ({function}(?v) AS ?extreme) {{ ?o :value ?v }}")
    requests = [change_value("INSERT", number) for number in numbers]
    requests.insert(2 if is_tied_initially else 1, SubscribeRequest(query, 1))
    rows = Counter()
    for request in [*requests, change_value("DELETE", deleted)]:
        for _, notification in core.execute_request(request).subscriber_messages:
            notification.delta.apply_in_place(rows)
    assert rows == Counter((number,) for number in numbers if number != deleted)


def test_reference_comparison_accepts_either_of_two_equal_numbers_while_both_are_stored(monkeypatch):
    integer, decimal = EQUAL_NUMBERS
    query = Query(f"{PROLOGUE} SELECT (MIN(?v) AS ?least) {{ ?o :value ?v }}")
    core = CheckedCore()
    for step in (change_value("INSERT", decimal), query, change_value("INSERT", integer)):
        core.take(step)
    assert core.tally.tied == 1

    core = CheckedCore()
    for step in (change_value("INSERT", decimal), query):
        core.take(step)
    monkeypatch.setattr(RunningTotals, "compute_aggregate", lambda *_: decimal)
    with pytest.raises(NotificationMismatch):
        core.take(Update(f"{PROLOGUE} DELETE DATA {{ :o :value {decimal} }} ; INSERT DATA {{ :o :value {integer} }}"))


def test_reference_comparison_rejects_an_equal_number_in_a_column_other_than_min_or_max(monkeypatch):
    integer, decimal = EQUAL_NUMBERS
    core = CheckedCore()
    core.take(Update(f"{PROLOGUE} INSERT DATA {{ :o :other {integer}, {decimal} }}"))
    core.take(Query(f"{PROLOGUE} SELECT (MIN(?v) AS ?least) (COUNT(?v) AS ?count) {{ ?o :value ?v }}"))
    monkeypatch.setattr(RunningTotals, "compute_aggregate", lambda *_: decimal)
    with pytest.raises(NotificationMismatch):
        core.take(change_value("INSERT", decimal))


def test_stored_aggregate_rows_are_sorted_like_their_groups_in_a_new_evaluation():
    fresh = Bindings(("x", "s"), ((1, "c"), (2, "a"), (3, "b"), (4, "d")))
    stored_rows = Counter([(2.5, "a"), (3.5, "b"), (1, "c"), (9, "e")])
    assert order_stored_rows(fresh, stored_rows, {"s"}).rows == ((1, "c"), (2.5, "a"), (3.5, "b"), (9, "e"))


@pytest.mark.parametrize("shape", SHAPES)
def test_supported_aggregate_queries_are_maintained_incrementally_per_group(shape):
    assert find_label(shape.format(room="<urn:hall>")) in {"counted", "grouped"}


def test_update_of_300_groups_notifies_300_rows_that_agree_with_a_new_evaluation():
    store = embedded()
    core = Core(store, SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    query = Query(f"{PROLOGUE} SELECT ?s (SUM(?v) AS ?n) {{ ?o :by ?s ; :value ?v }} GROUP BY ?s")
    ((_, first),) = core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
    bag = Counter(first.delta.added)
    for value in (1, 2):
        block = " . ".join(f":o{i}x{value} :by :s{i} ; :value {value}" for i in range(300))
        ((_, message),) = core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}")).subscriber_messages
        assert message.delta.added.total() == 300
        bag = message.delta.apply(bag)
    assert bag == store.evaluate(query).bag()


@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?s { ?s :q ?o } GROUP BY ?s HAVING EXISTS { ?o :p ?o }",
        "SELECT ?s { ?s :q ?o } GROUP BY ?s HAVING EXISTS { ?s :p ?x }",
        "SELECT ?s (MAX(?o) AS ?most) { ?s :q ?o } GROUP BY ?s HAVING NOT EXISTS { ?s :p ?x }",
        "SELECT ?s (COUNT(*) AS ?n) (EXISTS { ?s :p ?x } AS ?has) { ?s :q ?o } GROUP BY ?s",
        "SELECT ?s (SUM(IF(EXISTS { ?o :p ?x }, 1, 0)) AS ?n) { ?s :q ?o } GROUP BY ?s",
        "SELECT (SUM(IF(EXISTS { ?o :p ?x }, 1, 0)) AS ?n) { ?s :q ?o }",
    ],
)
def test_grouped_results_stay_current_when_only_an_exists_in_having_or_select_changes(query):
    updates = [f"{verb} DATA {{ :a :p :a }}" for verb in ("DELETE", "INSERT")]
    assert_changes_match_results(ANALYSE, ":a :q :c . :b :q :a . :a :p :a", [PROLOGUE + query], updates)


def test_change_of_an_overall_mean_costs_each_group_and_not_each_solution():
    core = LimitedCore(evaluation_s=0.0002)  # 400 steps
    core.update("INSERT DATA { " + " ".join(f":o{n} :by :s{n % 3} ; :value {n % 3} ." for n in range(2000)) + " }")
    results = core.start(
        "SELECT ?s { { SELECT (AVG(?x) AS ?all) { ?any :value ?x } } ?o :by ?s ; :value ?v } "
        "GROUP BY ?s HAVING(AVG(?v) > MIN(?all))"
    )

    core.update("INSERT DATA { :outlier :value 1000 }")

    assert core.get_label(results) == "grouped"
    assert results.rows == {(NamedNode("http://example.org/s2"),): 1}
    core.close()


@pytest.mark.parametrize("function", ["SUM", "AVG"])
def test_total_of_a_number_beyond_64_bits_is_the_same_as_in_a_query(function):
    query = f"{PROLOGUE} SELECT ?s ({function}(?v) AS ?n) {{ ?s :value ?v }} GROUP BY ?s"
    updates = [f"{verb} DATA {{ :b :value {2**64 - 2}, 5 }}" for verb in ("INSERT", "DELETE")]
    assert_changes_match_results(ANALYSE, f":a :value {2**64 - 1}, 1 . :b :value 2", [query], updates)
