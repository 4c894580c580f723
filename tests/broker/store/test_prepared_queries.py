"""Prepared queries return the same results as Oxigraph, and decline what they can't evaluate cheaply."""

from __future__ import annotations

from collections import Counter

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.config import SparqlConfig
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.store.prepared_queries import PreparedQueryCache

IRIS = ["<urn:a>", "<urn:b>", "<urn:c>"]
LITERALS = [
    '"x"',
    '"x"@en',
    "1",
    "01",
    "-2.50",
    "+3",
    "1e3",
    '"1"^^<http://www.w3.org/2001/XMLSchema#int>',
    "true",
]
VARIABLES = ["?x", "?y", "?z"]
QUADS = [
    Quad(subject, NamedNode(predicate), object_, graph)
    for graph in (None, NamedNode("urn:g"))
    for subject in (NamedNode("urn:a"), NamedNode("urn:b"), BlankNode("c"))
    for predicate in ("urn:a", "urn:b")
    for object_ in (subject, NamedNode("urn:b"), Literal("x"), Literal(1), Literal("x", language="en"))
]

stores = st.sets(st.sampled_from(QUADS), max_size=24)
subjects = st.sampled_from(IRIS + VARIABLES)
objects = st.sampled_from(IRIS + LITERALS + VARIABLES)
triples = st.tuples(subjects, subjects, objects).map(" ".join)
graphs = st.sampled_from(["{}", "{}", "GRAPH <urn:g> {{ {} }}", "graph<urn:none>{{{}}} ."])


def make_store(quads):
    store = pyoxigraph.Store()
    store.extend(quads)
    return store


@given(stores, st.lists(triples, min_size=1, max_size=3), st.booleans(), graphs)
def test_prepared_query_returns_the_same_rows_as_oxigraph(quads, patterns, all_of_them, in_graph):
    names = "*" if all_of_them else " ".join(name for name in VARIABLES if name in " ".join(patterns)) or "*"
    text = f"SELECT {names} {{ {in_graph.format(' . '.join(patterns))} }}"
    store = make_store(quads)
    results = PreparedQueryCache(SparqlConfig()).try_answer_query(text, store.quads_for_pattern)
    if results is not None:
        expected = store.query(
            translate_query_for_oxigraph(text, Prologue.get_cached("http://localhost/")).build_text()
        )
        assert results.vars == tuple(variable.value for variable in expected.variables)
        assert Counter(results.rows) == Counter(map(tuple, expected))


def test_simple_lookup_queries_are_answered_as_prepared_queries_with_the_same_rows_as_oxigraph():
    """Otherwise the comparison with Oxigraph would prove nothing."""
    store = make_store(quad for quad in QUADS if isinstance(quad.subject, NamedNode))
    queries = PreparedQueryCache(SparqlConfig())
    for text in (
        "SELECT ?v { <urn:a> <urn:b> ?v }",
        "SELECT ?v { GRAPH <urn:g> { <urn:a> <urn:b> ?v } }",
        "PREFIX : <urn:> SELECT ?p ?o WHERE { :a ?p ?o . }",
        "SELECT ?s ?v { ?s <urn:a> <urn:b> ; <urn:b> ?v } ORDER BY ?s",
    ):
        results = queries.try_answer_query(text, store.quads_for_pattern)
        assert results is not None, text
        assert Counter(results.rows) == Counter(map(tuple, store.query(text)))


def test_prepared_query_sorts_iris_like_oxigraph_and_returns_none_if_it_must_sort_literals():
    store = make_store(
        Quad(NamedNode(f"urn:{name}"), NamedNode("urn:p"), NamedNode("urn:o")) for name in "bäaZ\U0001f600z"
    )
    queries = PreparedQueryCache(SparqlConfig())
    text = "SELECT ?s { ?s <urn:p> <urn:o> } ORDER BY ?s"
    assert list(queries.try_answer_query(text, store.quads_for_pattern).rows) == list(map(tuple, store.query(text)))
    assert (
        queries.try_answer_query("SELECT ?o { <urn:a> <urn:p> ?o } ORDER BY ?o", make_store(QUADS).quads_for_pattern)
        is not None
    )
    assert (
        queries.try_answer_query("SELECT ?o { <urn:a> <urn:a> ?o } ORDER BY ?o", make_store(QUADS).quads_for_pattern)
        is None
    )


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?s { ?s ?p ?o }",
        "SELECT DISTINCT ?o { <urn:a> <urn:b> ?o }",
        "SELECT ?o { <urn:a> <urn:b> ?o } LIMIT 1",
        "SELECT ?o { GRAPH ?g { <urn:a> <urn:b> ?o } }",
        "SELECT ?o { GRAPH <urn:none> {} <urn:a> <urn:b> ?o }",
        "SELECT * { GRAPH <urn:none> {} }",
        "SELECT ?o { GRAPH <urn:x-arq:UnionGraph> { <urn:a> <urn:b> ?o } }",
        "SELECT ?o FROM <urn:g> { <urn:a> <urn:b> ?o }",
        "SELECT ?o { <urn:a> <urn:b>/<urn:c> ?o }",
        "SELECT ?o { <urn:a> <urn:b> ?o FILTER(?o > 1) }",
        "SELECT ?o { <relative> <urn:b> ?o }",
        "ASK { <urn:a> <urn:b> <urn:c> }",
        "SELECT * {}",
    ],
)
def test_prepared_query_cache_returns_none_for_unsupported_sparql_features(text):
    assert PreparedQueryCache(SparqlConfig()).try_answer_query(text, make_store(QUADS).quads_for_pattern) is None


def test_query_template_that_matched_too_many_quads_is_temporarily_not_run_as_prepared():
    hub = [Quad(NamedNode("urn:hub"), NamedNode("urn:p"), Literal(number)) for number in range(2000)]
    store, queries = make_store([*hub, *QUADS]), PreparedQueryCache(SparqlConfig())
    query_for = "SELECT ?o {{ <urn:{}> <urn:p> ?o }}".format
    assert queries.try_answer_query(query_for("a"), store.quads_for_pattern) is not None
    assert queries.try_answer_query(query_for("hub"), store.quads_for_pattern) is None
    assert queries.try_answer_query(query_for("a"), store.quads_for_pattern) is None
    assert any(queries.try_answer_query(query_for("a"), store.quads_for_pattern) is not None for _ in range(100))


def test_prepared_query_gives_up_on_a_huge_join_even_if_it_yields_no_rows():
    """Eight steps through forty people who all know each other would block the event loop for years."""
    people = [NamedNode(f"urn:{number}") for number in range(40)]
    store = make_store(Quad(person, NamedNode("urn:knows"), other) for person in people for other in people)
    steps = " ".join(f"?p{number} <urn:knows> ?p{number + 1} ." for number in range(8))
    text = f"SELECT ?mail {{ <urn:0> <urn:knows> ?p0 . {steps} ?p8 <urn:mail> ?mail }}"
    assert PreparedQueryCache(SparqlConfig()).try_answer_query(text, store.quads_for_pattern) is None
