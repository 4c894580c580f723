"""A dataset is a set: a graph that is named twice is read once, and so is a triple in two default graphs."""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.clocked import ManualClockCore
from support.equivalence import CheckedCore
from support.examples import examples
from support.stores import EX, PROLOGUE, ask, embedded

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Query, Update

G, H = f"{EX}g", f"{EX}h"
SUM = "SELECT (SUM(?n) AS ?t) {} {{ ?s :n ?n }}"
PATTERNS = [
    "?s :p ?o",
    "?s :p []",
    "[] :p []",
    "?s :p/:q ?o",
    "?s ^(:p/:q*) [ :p ?o ]",
    "?s (:p|:q)+ ?o",
    ":z :p* ?o",
    "{ SELECT ?o { ?s :q ?o } } ?o :p* :c LATERAL { ?x :p ?y }",
    "?s :p _:b FILTER(?s != :a) _:b :q ?o",
    "?s :p ?o OPTIONAL { ?o :q [] FILTER(?s != :b) }",
    "?s :p ?o OPTIONAL { ?o :q ?x . ?x :p [] } FILTER(!BOUND(?x))",
    "{ ?s :p ?o } UNION { ?s :q ?o } UNION { ?s :p ?o }",
    "VALUES ?s { :a :a UNDEF } ?s :p ?o OPTIONAL { ?o :q [] }",
    "?s :p ?o { SELECT ?o { ?o :q ?x } }",
    "{ SELECT ?s (COUNT(*) AS ?o) { ?s ?p [] } GROUP BY ?s }",
    "{ SELECT DISTINCT * { ?s :p [] } }",
    "?s :p ?o MINUS { ?s :q [] } FILTER EXISTS { ?o ?p [] . ?s ?p ?y }",
    "?s :p ?o BIND(ISIRI(UUID()) AS ?x)",
    "?s :p ?o OPTIONAL { ?o :q ?x } FILTER(RAND() < 2)",
    "?s :p ?o LATERAL { SELECT ?o (COUNT(*) AS ?x) { ?o :q ?y } GROUP BY ?o }",
    "<< ?s :p [] >> :q ?o",
]
triples = st.lists(
    st.one_of(
        st.tuples(*map(st.sampled_from, ([":a", ":b", ":c"], [":p", ":q"], [":a", ":b", ":c"]))).map(" ".join),
        st.just("<< :a :p :b ~ :r >> :q :c"),
    ),
    max_size=8,
).map(" . ".join)


def filled(data, **options):
    store = embedded(**options)
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {data} }}"))
    return store


@pytest.fixture
def store():
    return filled("GRAPH :g { :a :n 1 } GRAPH :h { :a :n 1 . :b :n 1 }")


@pytest.mark.parametrize(
    ("clauses", "request_", "total"),
    [
        ("FROM :g FROM :g", {}, "1"),
        ("FROM :g FROM :h", {}, "2"),
        ("", {"default_graphs": (G, G)}, "1"),
        ("", {"default_graphs": (G, H)}, "2"),
        ("FROM :g FROM :h FROM :g", {"readable_graphs": frozenset({G, H})}, "2"),
    ],
)
def test_query_counts_each_triple_once(store, clauses, request_, total):
    assert ask(store, SUM.format(clauses), **request_) == [total]


def test_merged_default_graph_joins_with_any_graph_in_a_store_with_derived_datatypes():
    """Such a store adds a FILTER for `?g` to the group that also gets the DISTINCT."""
    store = filled("GRAPH :g { :a :n '1'^^xsd:int ; :p :b } GRAPH :h { :a :n '1'^^xsd:int }")
    query = "SELECT ?o FROM :g FROM :h FROM NAMED :g { ?s :n ?n GRAPH ?g { ?s :p* ?o } }"
    assert ask(store, query) == [f"{EX}a", f"{EX}b"]


@pytest.mark.parametrize("before", ["", "INSERT DATA { :x :y 1 } ; "], ids=["alone", "second operation"])
@pytest.mark.parametrize(
    ("using", "pattern", "count"),
    [
        ("USING :g USING :g", "?s :n ?n", "1"),
        ("USING :g USING :h", "?s :n ?n", "2"),
        ("USING NAMED :g USING NAMED :g", "GRAPH ?g { ?s :n ?n }", "1"),
    ],
)
def test_update_matches_each_triple_once(store, before, using, pattern, count):
    store.apply_update(Update(f"{PROLOGUE} {before} INSERT {{ [] :of ?s }} {using} WHERE {{ {pattern} }}"))
    assert ask(store, "SELECT (COUNT(*) AS ?n) { ?b :of ?s }") == [count]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?s FROM :g FROM :g { ?s :n ?n }",
        "SELECT ?s FROM :g FROM :h { ?s :n ?n }",
        "SELECT ?s FROM NAMED :g FROM NAMED :g { GRAPH ?g { ?s :n ?n } }",
    ],
)
def test_subscriber_has_one_row_until_the_triple_is_deleted(query):
    core = ManualClockCore()
    core.update("INSERT DATA { GRAPH :g { :a :n 1 } GRAPH :h { :a :n 1 } }")
    subscription = core.subscribe(query)
    assert subscription.bag.total() == 1
    core.update("DELETE DATA { GRAPH :h { :a :n 1 } }")
    assert subscription.bag.total() == 1
    core.update("DELETE DATA { GRAPH :g { :a :n 1 } }")
    assert not subscription.bag


@pytest.mark.parametrize("readable", [None, frozenset({G, H})])
def test_from_replaces_the_union_default_graph(readable):
    store = filled("GRAPH :g { :a :n 1 } GRAPH :h { :a :n 1 . :b :n 1 }", union_default_graph=True)
    assert ask(store, SUM.format("FROM :g"), readable_graphs=readable) == ["1"]
    assert ask(store, SUM.format("FROM :g FROM :h"), readable_graphs=readable) == ["2"]


def test_blank_node_label_in_two_patterns_is_still_refused(store):
    with pytest.raises(SparqlSyntaxError):
        ask(store, "SELECT * FROM :g FROM :h { _:b :n ?n OPTIONAL { _:b :m ?m } }")


@pytest.mark.slow
@settings(max_examples=examples(20), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(triples, triples)
def test_results_equal_those_for_one_graph_with_the_same_triples(first, second):
    store = filled(f"GRAPH :g {{ {first} }} GRAPH :h {{ {second} }} GRAPH :all {{ {first} }} GRAPH :all {{ {second} }}")
    for pattern in PATTERNS:
        merged, single = (f"SELECT ?s ?o ?x {clauses} {{ {pattern} }}" for clauses in ("FROM :g FROM :h", "FROM :all"))
        assert ask(store, merged) == ask(store, single), pattern


@pytest.mark.slow
@settings(max_examples=examples(5), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(st.tuples(st.sampled_from(["INSERT", "INSERT", "DELETE"]), st.sampled_from("gh"), triples), min_size=4))
def test_subscriptions_agree_with_queries(updates):
    core = CheckedCore()
    for pattern in PATTERNS:
        assert core.take(Query(f"{PROLOGUE} SELECT ?s ?o FROM :g FROM :h {{ {pattern} }}"))
    for keyword, graph, data in updates:
        assert core.take(Update(f"{PROLOGUE} {keyword} DATA {{ GRAPH :{graph} {{ {data} }} }}"))


@pytest.mark.slow
@pytest.mark.parametrize(
    "pattern",
    [
        ":a :n ?n FILTER(RAND() < 0.5)",
        "{ SELECT ?n { :a :n ?n } } FILTER(RAND() < 0.5)",
        ":a :n ?n FILTER EXISTS { FILTER(RAND() < 0.5 + 0 * ?n) }",
        ":a :n ?n BIND(EXISTS { FILTER(RAND() < 0.5 + 0 * ?n) } AS ?passes) FILTER(?passes)",
    ],
)
def test_triple_in_several_graphs_has_one_chance_to_pass_a_random_filter(pattern):
    graphs, numbers = [f":g{number}" for number in range(6)], ", ".join(map(str, range(300)))
    store = filled(" ".join(f"GRAPH {graph} {{ :a :n {numbers} }}" for graph in graphs))
    assert 75 < len(ask(store, f"SELECT ?n FROM {' FROM '.join(graphs)} {{ {pattern} }}")) < 225
