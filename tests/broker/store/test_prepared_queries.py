"""What is worked out once for a form is what Oxigraph, and the longer way, make of each of its texts."""

from __future__ import annotations

from collections import Counter

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.config import SparqlConfig
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query
from triplewire.broker.store.prepared_queries import PreparedQueries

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


def store_of(quads):
    store = pyoxigraph.Store()
    store.extend(quads)
    return store


@given(stores, st.lists(triples, min_size=1, max_size=3), st.booleans(), graphs)
def test_a_query_is_answered_as_by_oxigraph(quads, patterns, all_of_them, in_graph):
    """Whatever the patterns share, each solution as often as it is there."""
    names = "*" if all_of_them else " ".join(name for name in VARIABLES if name in " ".join(patterns)) or "*"
    text = f"SELECT {names} {{ {in_graph.format(' . '.join(patterns))} }}"
    store = store_of(quads)
    found = PreparedQueries(SparqlConfig()).answer(text, store)
    if found is not None:
        expected = store.query(translate_query(text, Prologue.shared("http://localhost/")).text())
        assert found.vars == tuple(one.value for one in expected.variables)
        assert Counter(found.rows) == Counter(map(tuple, expected))


def test_the_usual_queries_are_prepared():
    """Else the property above would say nothing."""
    store = store_of(quad for quad in QUADS if isinstance(quad.subject, NamedNode))
    queries = PreparedQueries(SparqlConfig())
    for text in (
        "SELECT ?v { <urn:a> <urn:b> ?v }",
        "SELECT ?v { GRAPH <urn:g> { <urn:a> <urn:b> ?v } }",
        "PREFIX : <urn:> SELECT ?p ?o WHERE { :a ?p ?o . }",
        "SELECT ?s ?v { ?s <urn:a> <urn:b> ; <urn:b> ?v } ORDER BY ?s",
    ):
        found = queries.answer(text, store)
        assert found is not None, text
        assert Counter(found.rows) == Counter(map(tuple, store.query(text)))


def test_rows_are_in_their_order():
    """IRIs as Oxigraph sorts them; the order of values is Oxigraph's to know."""
    store = store_of(
        Quad(NamedNode(f"urn:{name}"), NamedNode("urn:p"), NamedNode("urn:o")) for name in "bäaZ\U0001f600z"
    )
    queries = PreparedQueries(SparqlConfig())
    text = "SELECT ?s { ?s <urn:p> <urn:o> } ORDER BY ?s"
    assert list(queries.answer(text, store).rows) == list(map(tuple, store.query(text)))
    assert queries.answer("SELECT ?o { <urn:a> <urn:p> ?o } ORDER BY ?o", store_of(QUADS)) is not None
    assert queries.answer("SELECT ?o { <urn:a> <urn:a> ?o } ORDER BY ?o", store_of(QUADS)) is None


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
        "SELECT ?o ?o { <urn:a> <urn:b> ?o }",
        "SELECT ?o FROM <urn:g> { <urn:a> <urn:b> ?o }",
        "SELECT ?o { <urn:a> <urn:b>/<urn:c> ?o }",
        "SELECT ?o { <urn:a> <urn:b> ?o FILTER(?o > 1) }",
        "SELECT ?o { <relative> <urn:b> ?o }",
        "ASK { <urn:a> <urn:b> <urn:c> }",
        "SELECT * {}",
    ],
)
def test_the_rest_is_not(text):
    """It is for Oxigraph."""
    assert PreparedQueries(SparqlConfig()).answer(text, store_of(QUADS)) is None


def test_what_is_much_is_not_tried_each_time():
    """A thing with many neighbours is for who can be ended, and so are those asked for after it, for a while."""
    hub = [Quad(NamedNode("urn:hub"), NamedNode("urn:p"), Literal(number)) for number in range(2000)]
    store, queries = store_of([*hub, *QUADS]), PreparedQueries(SparqlConfig())
    ask = "SELECT ?o {{ <urn:{}> <urn:p> ?o }}".format
    assert queries.answer(ask("a"), store) is not None
    assert queries.answer(ask("hub"), store) is None
    assert queries.answer(ask("a"), store) is None
    assert any(queries.answer(ask("a"), store) is not None for _ in range(100))


def test_a_join_that_finds_nothing_has_a_bound_too():
    """Eight steps among forty who all know each other would keep the event loop for years."""
    people = [NamedNode(f"urn:{number}") for number in range(40)]
    store = store_of(Quad(one, NamedNode("urn:knows"), other) for one in people for other in people)
    steps = " ".join(f"?p{number} <urn:knows> ?p{number + 1} ." for number in range(8))
    text = f"SELECT ?mail {{ <urn:0> <urn:knows> ?p0 . {steps} ?p8 <urn:mail> ?mail }}"
    assert PreparedQueries(SparqlConfig()).answer(text, store) is None
