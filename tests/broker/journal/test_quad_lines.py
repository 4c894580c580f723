"""Tests for the canonical N-Quads lines of the journal."""

from __future__ import annotations

from contextlib import suppress

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Quad, RdfFormat
from support.deltas import EX, blanks, examples, graphs, quads

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.journal.quad_lines import (
    format_graph_name,
    load_with_blank_nodes,
    load_without_blank_nodes,
    named_graphs_of,
    normalize_nquads,
    parse_graph_name,
    parse_quads,
    partition_lines_by_blank_nodes,
    serialize_quads,
)


@given(st.frozensets(quads))
@examples()
def test_quads_round_trip_with_one_line_each(some):
    text = serialize_quads(some)
    assert frozenset(parse_quads(text)) == some
    assert text.count(b"\n") == len(some)


@given(st.frozensets(quads))
@examples()
def test_store_dump_has_the_same_lines_as_the_journal(some):
    store = pyoxigraph.Store()
    store.extend(some)
    dumped = store.dump(format=RdfFormat.N_QUADS)
    assert sorted(dumped.split(b"\n")) == sorted(serialize_quads(some).split(b"\n"))


@given(st.frozensets(quads))
@examples()
def test_normalized_lines_equal_those_of_a_store(some):
    store = pyoxigraph.Store()
    store.extend(some)
    normalized = normalize_nquads(serialize_quads(some))
    assert sorted(normalized.split(b"\n")) == sorted(serialize_quads(list(store)).split(b"\n"))


@given(st.frozensets(quads))
@examples()
def test_loading_split_lines_preserves_blank_node_labels(some):
    plain, labeled = partition_lines_by_blank_nodes(serialize_quads(some))
    store = pyoxigraph.Store()
    load_without_blank_nodes(store, plain)
    load_with_blank_nodes(store, labeled)
    assert frozenset(store) == some


def test_oxigraph_bulk_load_relabels_blank_nodes():
    """This is why there are two ways to load. If this test fails, one is enough."""
    quad = Quad(BlankNode("a"), NamedNode(EX), Literal("x"))
    store = pyoxigraph.Store()
    store.load(serialize_quads([quad]), format=RdfFormat.N_QUADS, lenient=True)
    assert list(store) != [quad]


@pytest.mark.slow
def test_25000_quads_round_trip_through_nquads():
    quad_set = frozenset(Quad(BlankNode(f"n{n}"), NamedNode(EX), Literal("x")) for n in range(25_000))
    assert frozenset(parse_quads(serialize_quads(quad_set))) == quad_set


@pytest.mark.parametrize("code", ["003E", "005C", "000A"])
def test_iri_with_characters_that_would_corrupt_an_nquads_line_is_rejected(code):
    """An IRI from a lenient parser must not corrupt the journal."""
    text = f"<http://a\\u{code}b> <http://p> <http://o> .".encode()
    (quad,) = pyoxigraph.parse(text, format=RdfFormat.N_QUADS, lenient=True)
    with pytest.raises(MalformedRequest, match="can't be written as N-Quads"):
        serialize_quads([quad])


def test_iri_that_injects_a_graph_name_is_rejected():
    text = b"<http://s> <http://p> <http://o\\u003E\\u0020\\u003Chttp://g> ."
    (quad,) = pyoxigraph.parse(text, format=RdfFormat.N_QUADS, lenient=True)
    with pytest.raises(MalformedRequest):
        serialize_quads([quad])


FORGED_IRIS = st.lists(st.sampled_from(["x", "> <", '> "', '"^^<', "> .\n<", " ", "\\"]), max_size=2).map(
    lambda parts: "<a:{}>".format("".join(f"\\u{ord(each):04X}" for each in "".join(parts)))
)


@given(FORGED_IRIS, FORGED_IRIS, FORGED_IRIS | FORGED_IRIS.map('"x"^^{}'.format), FORGED_IRIS | st.just(""))
@examples()
def test_forged_iris_are_rejected_or_round_trip(subject, predicate, object_, graph):
    (quad,) = parse_quads(f"{subject} {predicate} {object_} {graph} .".encode())
    with suppress(MalformedRequest):
        assert list(parse_quads(serialize_quads([quad]))) == [quad]


@given(graphs | blanks)
@examples()
def test_graph_names_round_trip(graph):
    assert parse_graph_name(format_graph_name(graph)) == graph


def test_graph_names_collected_from_quads_exclude_the_default_graph():
    node = NamedNode(EX)
    blank = BlankNode("g")
    quad_set = [Quad(node, node, node), Quad(node, node, node, node), Quad(node, node, node, blank)]
    assert named_graphs_of(quad_set) == {node, blank}
