"""The lines of a stored graph read back as its quads, or are refused."""

from __future__ import annotations

import pyoxigraph
import pytest
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat, Triple
from support.large_writes import VALUES

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.journal.line_sets import parse_lines
from triplewire.broker.update.graph_lines import dump_graph

S, G = NamedNode("urn:s"), NamedNode("urn:g")


def read_lines(store, graph):
    return list(dump_graph(store, graph, lambda: None))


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
def test_damaged_iri_is_refused(graph, triple):
    store = pyoxigraph.Store()
    store.load(f"{triple} .", RdfFormat.N_TRIPLES, to_graph=graph, lenient=True)
    with pytest.raises(MalformedRequest):
        read_lines(store, graph)


def test_invalid_iri_that_reads_back_is_accepted():
    store = pyoxigraph.Store()
    store.load("<urn:a b> <urn:p> <http://x/?y[z]=1> .", RdfFormat.N_TRIPLES, to_graph=G, lenient=True)
    assert list(parse_lines(G, read_lines(store, G))) == list(store)
