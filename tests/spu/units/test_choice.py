"""The choice of SPU and row finder for each kind of query."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.stores import EX, PROLOGUE, embedded

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import JournalReplayRequest, QuadDelta, Query, QueryForm
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.units.choice import choose_spu, query_sharing_key
from triplewire.spu.units.constructed import ConstructQuerySpu
from triplewire.spu.units.grouped import AggregateQuerySpu
from triplewire.spu.units.joined import ChangedRowJoinFinder
from triplewire.spu.units.keyed import KeyedChangedRowFinder
from triplewire.spu.units.template import QueryTemplateSpu

# Each query with its SPU, its row finder, and whether it shares the SPU with queries that differ in constants.
UNSHARED, SHARED = False, True
EXPECTED_CHOICES = [
    # basic graph patterns
    ("SELECT ?s ?o { ?s :p ?o }", QueryTemplateSpu, ChangedRowJoinFinder, UNSHARED),
    ("SELECT * { ?s ?p ?o }", QueryTemplateSpu, ChangedRowJoinFinder, UNSHARED),
    ("SELECT ?s { ?s :p ?o ; :q ?x . ?o :r ?y }", QueryTemplateSpu, ChangedRowJoinFinder, UNSHARED),
    ("SELECT ?s { ?s :p [ :q ?o ] }", QueryTemplateSpu, ChangedRowJoinFinder, UNSHARED),
    ("SELECT ?s { GRAPH ?g { ?s :p ?o } }", QueryTemplateSpu, ChangedRowJoinFinder, UNSHARED),
    ("SELECT ?s { ?s :p ?o } ORDER BY ?o", QueryTemplateSpu, ChangedRowJoinFinder, UNSHARED),
    ("SELECT ?o { :a :p ?o }", QueryTemplateSpu, ChangedRowJoinFinder, SHARED),
    ("SELECT ?o { ?s :p ?o ; :q 'x' }", QueryTemplateSpu, ChangedRowJoinFinder, SHARED),
    ("SELECT ?s { ?s :p ?v FILTER(?v > 30) }", QueryTemplateSpu, ChangedRowJoinFinder, SHARED),
    (
        "SELECT ?s { ?s :p ?v ; :q :a FILTER(?v > 30 && ?v <= 40) }",
        QueryTemplateSpu,
        ChangedRowJoinFinder,
        SHARED,
    ),
    ("ASK { ?s :p ?o }", QueryTemplateSpu, ChangedRowJoinFinder, UNSHARED),
    ("ASK { :a :p ?o }", QueryTemplateSpu, ChangedRowJoinFinder, SHARED),
    # more than a basic graph pattern, with keys for every pattern
    ("SELECT ?s { ?s :p ?o FILTER(?o != :z) }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    ("SELECT ?s ?x { ?s :p ?o OPTIONAL { ?s :q ?x } }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    ("SELECT DISTINCT ?s { ?s :p ?o }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    ("SELECT ?s ?o { ?s :p/:q ?o }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    ("SELECT ?s (STR(?o) AS ?t) { ?s :p ?o }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    ("SELECT ?s { ?s :p ?o . GRAPH :g { ?s :q ?x } }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    ("SELECT ?s { ?s :p ?o MINUS { ?s :q ?o } }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    ("SELECT ?s ?x { ?s :p :a OPTIONAL { ?s :q ?x } }", QueryTemplateSpu, KeyedChangedRowFinder, SHARED),
    ("ASK { ?s :p :a FILTER NOT EXISTS { ?s :q ?x } }", QueryTemplateSpu, KeyedChangedRowFinder, SHARED),
    ("SELECT ?s ?x { ?s :p ?o . ?o :q+ ?x }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    ("SELECT ?s ?x { ?s :p :a . ?s :q+ ?x }", QueryTemplateSpu, KeyedChangedRowFinder, SHARED),
    # keys for only some patterns, which is not enough for a shared template
    ("SELECT ?s ?x { ?s :p :a OPTIONAL { ?x :q ?y } }", QueryTemplateSpu, KeyedChangedRowFinder, UNSHARED),
    # aggregates
    (
        "SELECT ?s (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?s",
        AggregateQuerySpu,
        ChangedRowJoinFinder,
        UNSHARED,
    ),
    ("SELECT (COUNT(?o) AS ?n) { ?s :p ?o }", AggregateQuerySpu, ChangedRowJoinFinder, UNSHARED),
    ("SELECT (SUM(?o) AS ?n) { ?s :p ?o }", AggregateQuerySpu, ChangedRowJoinFinder, UNSHARED),
    (
        "SELECT ?x (COUNT(*) AS ?n) { ?s :p ?o OPTIONAL { ?s :q ?x } } GROUP BY ?x",
        AggregateQuerySpu,
        KeyedChangedRowFinder,
        UNSHARED,
    ),
    (
        "SELECT (COUNT(*) AS ?n) { ?s :p :a OPTIONAL { ?s :q ?x } }",
        AggregateQuerySpu,
        KeyedChangedRowFinder,
        SHARED,
    ),
    (
        "SELECT ?s (COUNT(*) AS ?n) { ?s :p :a ; :q ?x } GROUP BY ?s",
        AggregateQuerySpu,
        ChangedRowJoinFinder,
        SHARED,
    ),
    ("SELECT ?s (AVG(?o) AS ?n) { ?s :p ?o } GROUP BY ?s", AggregateQuerySpu, ChangedRowJoinFinder, UNSHARED),
    (
        "SELECT ?s (SUM(?v) AS ?n) { ?s :p ?v ; :q :a } GROUP BY ?s",
        AggregateQuerySpu,
        ChangedRowJoinFinder,
        SHARED,
    ),
    (
        "SELECT ?s (MAX(?x) AS ?n) { ?s :p ?o OPTIONAL { ?o :q ?x } } GROUP BY ?s",
        AggregateQuerySpu,
        KeyedChangedRowFinder,
        UNSHARED,
    ),
    (
        "SELECT ?s (COUNT(?x) AS ?n) { ?s :p ?o OPTIONAL { ?s :q ?x } } GROUP BY ?s",
        AggregateQuerySpu,
        KeyedChangedRowFinder,
        UNSHARED,
    ),
    # CONSTRUCT
    ("CONSTRUCT { ?s :made ?o } { ?s :p ?o ; :q ?x }", ConstructQuerySpu, ChangedRowJoinFinder, UNSHARED),
    ("CONSTRUCT WHERE { ?s :p ?o }", ConstructQuerySpu, ChangedRowJoinFinder, UNSHARED),
    (
        "CONSTRUCT { ?s :made [] } { ?s :p ?o OPTIONAL { ?s :q ?x } }",
        ConstructQuerySpu,
        KeyedChangedRowFinder,
        UNSHARED,
    ),
    ("CONSTRUCT { :a :made ?o } { :a :p ?o }", ConstructQuerySpu, ChangedRowJoinFinder, UNSHARED),
]
FULLY_EVALUATED_QUERIES = [
    "SELECT ?s { ?s :p ?o } LIMIT 3",
    "SELECT ?s { ?s :p :a } LIMIT 3",
    "SELECT (SUM(DISTINCT ?o) AS ?n) { ?s :p ?o }",
    "SELECT (COUNT(*) AS ?n) { ?s :p ?o OPTIONAL { ?x :q ?y } }",
    "SELECT DISTINCT (SUM(?o) AS ?n) { ?s :p ?o } GROUP BY ?s",
    "SELECT DISTINCT (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?s",
    "SELECT ?s (SAMPLE(?o) AS ?n) { ?s :p ?o } GROUP BY ?s",
    "SELECT ?s (NOW() AS ?t) { ?s :p ?o }",
    "SELECT ?s { ?s :p ?o FILTER(RAND() > 0.5) }",
    "SELECT * { { ?s :p ?o } UNION { ?x :q ?y } }",
    "SELECT ?s { { SELECT ?s { ?s :p ?o } LIMIT 1 } ?s :q ?x }",
    "SELECT ?s { ?s :p* ?o }",
    "SELECT ?s { << ?s :p ?o >> :q ?x }",
    "CONSTRUCT { << ?s :p ?o >> :q ?x } { ?s :p ?o ; :q ?x }",
    "SELECT * { VALUES ?s { :a :b } }",
    "ASK {}",
    "DESCRIBE ?s { ?s :p ?o }",
    "CONSTRUCT { ?s :made ?o } { ?s :p ?o } LIMIT 3",
    "CONSTRUCT { ?s :made ?o } { ?s :p* ?o }",
    "SELECT nonsense",
]


def choose_for(text, most_rows=1000):
    return choose_spu(analyze_query(Query(PROLOGUE + text)), analyze_query, most_rows)


@pytest.mark.parametrize(("text", "unit", "way", "shared"), EXPECTED_CHOICES)
def test_each_kind_of_query_is_assigned_its_expected_incremental_evaluator(text, unit, way, shared):
    query = Query(PROLOGUE + text)
    choice = choose_for(text)
    assert choice is not None
    assert type(choice.spu) is unit
    assert type(choice.spu.changed_row_finder) is way
    assert (choice.sharing_key != query) is shared
    if shared:
        assert choice.sharing_key == query_sharing_key(analyze_query(query))
        assert choice.query_analysis.query == analyze_query(query).parameterized_query.template_query
    else:
        assert choice.query_analysis.query == query


@pytest.mark.parametrize("text", FULLY_EVALUATED_QUERIES)
def test_query_that_needs_full_evaluation_is_assigned_no_incremental_evaluator(text):
    assert choose_for(text) is None


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?s { ?s :p ?o }",
        "SELECT ?s { ?s :p ?o ; :q :a }",
        "ASK { ?s :p ?o }",
        "SELECT ?s (SUM(?o) AS ?n) { ?s :p ?o } GROUP BY ?s",
        "SELECT ?s (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?s",
        "CONSTRUCT { ?s :made ?o } { ?s :p ?o }",
    ],
)
def test_incremental_join_raises_too_large_above_the_limit_on_changed_rows(text):
    """Joins bypass the store's evaluation, which enforces that limit for other SPUs."""
    quads = (Quad(NamedNode(f"{EX}{number}"), NamedNode(f"{EX}p"), Literal(1)) for number in range(6))
    rest = (Quad(NamedNode(f"{EX}{number}"), NamedNode(f"{EX}q"), NamedNode(f"{EX}a")) for number in range(6))
    delta = QuadDelta(frozenset((*quads, *rest)), frozenset())
    for max_rows, refused in ((5, True), (6, False)):
        store, finder = embedded(), choose_for(text, max_rows).spu.changed_row_finder
        finder.before_write(delta, store)
        store.apply_replicated_delta(JournalReplayRequest(delta, 0, allows_sequence_gap=True))
        with pytest.raises(RequestTooLarge) if refused else nullcontext():
            finder.after_write(delta, store)


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        ("SELECT ?s ?x { ?s :p ?o OPTIONAL { ?s :q ?x } }", 1000),
        ("SELECT ?s ?x { ?s :p :a OPTIONAL { ?s :q ?x } }", 2000),
    ],
)
def test_full_evaluation_is_assumed_to_cost_double_for_a_query_shared_across_constants(text, keys):
    costs = choose_for(text).spu.changed_row_finder._cost_model
    assert costs.is_per_key_evaluation_cheaper(keys)
    assert not costs.is_per_key_evaluation_cheaper(keys + 1)


@pytest.mark.parametrize(
    ("one", "other", "alike"),
    [
        ("SELECT ?o { :a :p ?o }", "SELECT ?o { :b :p ?o }", True),
        ("SELECT ?o { :a :p ?o }", "SELECT ?o { 'a' :p ?o }", True),
        ("SELECT ?s { ?s :p ?v FILTER(?v > 1) }", "SELECT ?s { ?s :p ?v FILTER(?v > 2.5) }", True),
        ("SELECT ?o { :a :p ?o }", "SELECT ?o { :a :q ?o }", False),
        ("SELECT ?o { :a :p ?o }", "SELECT ?s { :a :p ?s }", False),
        ("SELECT ?s { :a :p ?s }", "ASK { :a :p ?s }", False),
        ("SELECT ?s { ?s :p :a }", "SELECT ?s { ?s :p ?a }", False),
    ],
)
def test_queries_share_an_evaluator_only_if_they_differ_in_nothing_but_constants(one, other, alike):
    keys = [query_sharing_key(analyze_query(Query(PROLOGUE + text))) for text in (one, other)]
    assert (keys[0] == keys[1]) is alike


def test_queries_over_different_graphs_do_not_share_an_evaluator():
    text = f"{PROLOGUE} SELECT ?o {{ :a :p ?o }}"
    queries = [Query(text), Query(text, ("urn:g",)), Query(text, (), ("urn:g",))]
    assert len({query_sharing_key(analyze_query(query)) for query in queries}) == 3


def test_select_and_ask_with_the_same_pattern_do_not_share_an_evaluator():
    analysis = analyze_query(Query(f"{PROLOGUE} SELECT ?o {{ :a :p ?o }}"))
    assert query_sharing_key(replace(analysis, form=QueryForm.ASK)) != query_sharing_key(analysis)


def test_query_without_constants_shares_an_evaluator_only_with_identical_queries():
    query = Query(f"{PROLOGUE} SELECT ?s {{ ?s :p ?o }}")
    assert query_sharing_key(analyze_query(query)) == query


def test_query_with_more_than_16_triple_patterns_is_partly_requeried_instead_of_joined():
    few, many = (" . ".join(f"?s :p{number} ?o{number}" for number in range(count)) for count in (16, 17))
    assert isinstance(choose_for(f"SELECT * {{ {few} }}").spu.changed_row_finder, ChangedRowJoinFinder)
    assert isinstance(choose_for(f"SELECT * {{ {many} }}").spu.changed_row_finder, KeyedChangedRowFinder)
