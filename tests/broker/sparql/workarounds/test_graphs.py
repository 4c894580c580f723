"""`GRAPH ?g` evaluates its pattern in each named graph."""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.equivalence import CheckedCore
from support.examples import examples
from support.stores import EX, PROLOGUE, ask, embedded

from triplewire.broker.model import Query, Update

PATTERNS = [
    "SELECT (COUNT(*) AS ?o) { ?s ?p ?x }",
    "SELECT ?s (SUM(?x) * 0.5 AS ?o) { ?s :p ?x } GROUP BY ?s HAVING(COUNT(*) > 0)",
    "SELECT ?o { ?s :p ?o } ORDER BY DESC(?o) LIMIT 1",
    "SELECT DISTINCT * { ?s :p [] }",
    "SELECT ?s { ?s :p ?x }",
    "?s :q ?x { SELECT (MAX(?y) AS ?o) { ?s :p ?y } }",
    "?s :q ?x OPTIONAL { SELECT ?s (COUNT(*) AS ?o) { ?s :p ?y } GROUP BY ?s }",
    "SELECT (MAX(?n) AS ?o) { SELECT ?s (COUNT(*) AS ?n) { ?s ?p ?y } GROUP BY ?s }",
    "?s :p ?o FILTER EXISTS { SELECT ?s { ?s :q ?y } }",
    "SELECT ?s { { SELECT ?s ?g { ?s :p ?g } } FILTER($g > 1) }",
    "VALUES ?o { 1 2 }",
    "VALUES ?s { :a :b } ?s :p ?o",
    "VALUES ?s { :a :b } OPTIONAL { ?s :p ?o }",
    "VALUES ?s { :a :b } FILTER NOT EXISTS { ?s :p 1 }",
    "VALUES ?s { :a :b } MINUS { ?s :p 1 }",
    "{ ?s :p ?o } UNION { VALUES ?o { 7 } }",
    "?s :p ?o MINUS { ?x :q ?y }",
    "?s :p ?o MINUS { ?s :q ?y }",
    ":a :p* ?o",
    "?s :q? 1",
]
triples = st.lists(st.tuples(*map(st.sampled_from, ([":a", ":b"], [":p", ":q"], "123"))).map(" ".join), max_size=5).map(
    " . ".join
)


def filled(first, second):
    store = embedded()
    data = f"INSERT DATA {{ :a :p 9 GRAPH :g {{ {first} }} GRAPH :h {{ {second} }} }}"
    store.apply_update(Update(f"{PROLOGUE} CREATE GRAPH :g ; CREATE GRAPH :h ; {data}"))
    return store


@pytest.mark.parametrize(
    ("pattern", "rows"),
    [
        ("GRAPH ?g { SELECT (COUNT(*) AS ?n) { ?s ?p ?o } }", ["g 1", "h 2"]),
        ("VALUES ?g { :h } LATERAL { GRAPH ?g { SELECT (COUNT(*) AS ?n) { ?s ?p ?o } } }", ["h 2"]),
        ("GRAPH ?g { GRAPH :g { ?s ?p ?n } }", ["g 1", "h 1"]),
        ("GRAPH :missing { SELECT (COUNT(*) AS ?n) { ?s ?p ?o } }", []),
        ("GRAPH :missing { VALUES ?n { 1 } }", []),
    ],
)
def test_pattern_gives_the_rows_of_each_graph(pattern, rows):
    assert ask(filled(":s :p 1", ":s :p 2, 3"), f"SELECT ?g ?n {{ {pattern} }}") == [EX + row for row in rows]


@pytest.mark.slow
@settings(max_examples=examples(20), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(triples, triples)
def test_results_equal_those_of_one_query_for_each_graph(first, second):
    store = filled(first, second)
    for pattern in PATTERNS:
        expected = [
            f"{EX}{name} {row}" for name in "gh" for row in ask(store, f"SELECT ?s ?o FROM :{name} {{ {pattern} }}")
        ]
        assert ask(store, f"SELECT ?g ?s ?o {{ GRAPH ?g {{ {pattern} }} }}") == expected, pattern


updates = st.one_of(
    st.builds(
        "{} DATA {{ GRAPH :{} {{ {} }} }}".format, st.sampled_from(["INSERT", "DELETE"]), st.sampled_from("gh"), triples
    ),
    st.sampled_from(["DROP SILENT GRAPH :g", "CREATE SILENT GRAPH :g"]),
)


@pytest.mark.slow
@settings(max_examples=examples(5), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(updates, min_size=6))
def test_subscriptions_agree_with_queries(texts):
    core = CheckedCore()
    for pattern in PATTERNS:
        for name in ("?g", ":g"):
            assert core.take(Query(f"{PROLOGUE} SELECT ?g ?s ?o {{ GRAPH {name} {{ {pattern} }} }}"))
    for text in texts:
        assert core.take(Update(PROLOGUE + text))
