"""The lines of a stored graph read back as its quads, or are refused."""

from __future__ import annotations

from random import Random

import pyoxigraph
import pytest
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Triple
from support.large_writes import VALUES

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.journal.line_sets import format_line, parse_lines
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.store.cached_view import CachedStoreView
from triplewire.broker.update.graph_lines import dump_graph, is_unchanged_small_graph

S, G = NamedNode("urn:s"), NamedNode("urn:g")


def read_lines(store, graph):
    return list(dump_graph(store, graph, lambda: None))


@pytest.mark.slow
@pytest.mark.parametrize("graph", [DefaultGraph(), G, BlankNode("g")])
def test_lines_of_several_blocks_are_the_quads_of_the_graph(graph):
    store = pyoxigraph.Store()
    objects = [*VALUES, Triple(BlankNode(), S, VALUES[6])]
    store.extend(Quad(NamedNode(f"urn:s{number}"), S, term, graph) for number in range(400) for term in objects)
    expected = sorted(store, key=str)
    store.add(Quad(S, S, S, NamedNode("urn:other")))
    assert sorted(parse_lines(graph, read_lines(store, graph)), key=str) == expected


@pytest.mark.parametrize("graph", [DefaultGraph(), G])
@pytest.mark.parametrize(
    "triple",
    [
        r"<urn:s> <urn:p> <urn:o\u003E\u0020\u003Curn:other>",
        r"<urn:s> <urn:p> <urn:o\u003E\u0020.\u000A\u003Curn:s\u003E\u0020\u003Curn:p\u003E\u0020\u003Curn:q>",
        r"<urn:s> <urn:p> <urn:o\u003Eb>",
        r"<urn:s> <urn:p> <urn:a\u000Ab>",
        r"<urn:s> <urn:p> <urn:a\u005Cu0041>",
        r"<urn:s\u003E\u0020\u003Curn:p\u003E\u0020\u0022> <urn:p> <urn:o\u0022^^\u003Curn:t>",
    ],
    ids=["another graph", "two triples", "no triple", "line feed", "another IRI", "a literal"],
)
@pytest.mark.parametrize("other_count", [0, 50])
def test_damaged_iri_is_refused(graph, triple, other_count):
    store = pyoxigraph.Store()
    store.extend(Quad(S, S, Literal(number), graph) for number in range(other_count))
    store.load(f"{triple} .", RdfFormat.N_TRIPLES, to_graph=graph, lenient=True)
    with pytest.raises(MalformedRequest):
        read_lines(store, graph)


def test_random_damaged_iris_read_back_or_are_refused():
    rng = Random(1)
    pieces = ['> <urn:p> "', '"^^<urn:t', "\\", '"', "> ", "a", "", ""]

    def draw_iri():
        text = "".join(rng.choices(pieces, k=rng.randrange(3)))
        return "<urn:" + "".join(f"\\u{ord(character):04X}" for character in text) + ">"

    for _ in range(2000):
        object_ = rng.choice([draw_iri(), f'""^^{draw_iri()}', Literal(rng.choice(pieces))])
        store = pyoxigraph.Store()
        store.load(f"{draw_iri()} {draw_iri()} {object_} .", RdfFormat.N_TRIPLES, to_graph=G, lenient=True)
        try:
            lines = read_lines(store, G)
        except MalformedRequest:
            assert not is_unchanged_small_graph(store, G, list(map(format_line, store)))
        else:
            assert list(parse_lines(G, lines)) == list(store)


def test_literals_with_escapes_and_brackets_need_no_lookups():
    store = pyoxigraph.Store()
    literals = [Literal('a\n"b"\\', language="en"), Literal("<p> <b>"), Literal("<urn:crs> POINT(1 2)\n", datatype=S)]
    store.extend(Quad(NamedNode(f"urn:s{number}"), S, term, G) for number in range(20) for term in literals)
    view = CachedStoreView(store, lambda *pattern: pytest.fail(f"looked up {pattern}"))
    assert set(parse_lines(G, read_lines(view, G))) == set(store)


def test_small_graph_is_unchanged_only_with_the_same_asserted_lines():
    quads = [Quad(S, S, Literal(number), G) for number in range(3)]
    a, b, c = map(format_line, quads)
    store = pyoxigraph.Store()
    store.extend(quads[:2])
    assert is_unchanged_small_graph(store, G, [b, a])
    for lines in ([a], [b], [a, a], [a, c], [a, b, c]):
        assert not is_unchanged_small_graph(store, G, lines)
    store.add(Quad(*quads[0].triple, DerivedKind.INFERRED.name_graph(G)))
    assert not is_unchanged_small_graph(store, G, [a, b])


def test_invalid_iri_that_reads_back_is_accepted():
    store = pyoxigraph.Store()
    store.load("<urn:a b> <urn:p> <http://x/?y[z]=1> .", RdfFormat.N_TRIPLES, to_graph=G, lenient=True)
    assert list(parse_lines(G, read_lines(store, G))) == list(store)
