"""Deltas are written into Oxigraph atomically, with the labels of their blank nodes."""

from __future__ import annotations

import threading
from dataclasses import replace

import pyoxigraph
import pytest
from hypothesis import given
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, Triple
from support.deltas import EX, ModelDataset, examples, histories, quads

from triplewire.broker.dataset.writes import delta_writer
from triplewire.broker.dataset.writes.delta_writer import write_delta, write_delta_without_isolation
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.line_sets import QuadLines
from triplewire.broker.model import QuadDelta

P = NamedNode(f"{EX}p")
G = NamedNode(f"{EX}g")


@pytest.mark.parametrize("write", [write_delta, write_delta_without_isolation])
@given(history=histories())
@examples()
def test_store_content_follows_any_sequence_of_deltas(write, history):
    store = pyoxigraph.Store()
    for delta, world in zip(history.deltas, history.worlds[1:], strict=True):
        write(store, delta)
        assert ModelDataset.of(store) == world


@given(history=histories())
@examples()
def test_exclusive_write_that_fails_midway_is_rolled_back(history):
    store = pyoxigraph.Store()
    for delta, world in zip(history.deltas, history.worlds[1:], strict=True):
        before = ModelDataset.of(store)
        if delta.inserted:
            implied = frozenset({quad.graph_name for quad in delta.inserted} - before.graphs - {DefaultGraph()})
            with pytest.raises(StoreError, match="full"):
                write_delta_without_isolation(FullStore(store), replace(delta, implicitly_created_graphs=implied))
            assert ModelDataset.of(store) == before
        write_delta_without_isolation(store, delta)
        assert ModelDataset.of(store) == world


def test_failed_move_restores_its_graphs():
    store = pyoxigraph.Store()
    empty, created, target = (NamedNode(f"{EX}{name}") for name in ("empty", "created", "target"))
    store.add_graph(empty)
    store.extend(Quad(P, P, Literal(number), G) for number in range(200))
    before = ModelDataset.of(store)
    moved = frozenset(Quad(*quad.triple, target) for quad in store)
    delta = QuadDelta(
        moved,
        frozenset(store),
        created_graphs=frozenset([created]),
        dropped_graphs=frozenset([G, empty]),
        implicitly_created_graphs=frozenset([target]),
    )
    with pytest.raises(StoreError, match="full"):
        write_delta_without_isolation(FullStore(store), delta)
    assert ModelDataset.of(store) == before


class FullStore:
    """A store whose `extend` writes all quads but the last, and then fails."""

    def __init__(self, store):
        self._store = store

    def __getattr__(self, name):
        return getattr(self._store, name)

    def extend(self, quads):
        for quad in list(quads)[:-1]:
            self.add(quad)
        raise OSError("it is full")


@given(histories())
@examples(50)
def test_row_based_write_gives_the_same_result_as_variables(history):
    store = pyoxigraph.Store()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(delta_writer, "_MAX_VARIABLES_PER_OPERATION", 0)
        for delta in history.deltas:
            write_delta(store, delta)
    assert ModelDataset.of(store) == history.worlds[-1]


def blank_node_quads(count, text, graph=G):
    return frozenset(Quad(BlankNode(f"n{number}"), P, Literal(text), graph) for number in range(count))


@pytest.mark.slow
def test_replacing_thousands_of_blank_nodes_does_not_overflow_the_stack():
    store = pyoxigraph.Store()
    write_delta(store, QuadDelta(blank_node_quads(3000, "old"), frozenset()))
    write_delta(store, QuadDelta(blank_node_quads(3000, "new"), blank_node_quads(3000, "old")))
    assert frozenset(store) == blank_node_quads(3000, "new")


@pytest.mark.parametrize("write", [write_delta, write_delta_without_isolation])
def test_large_delta_of_lines_keeps_the_labels_of_its_blank_nodes(write):
    inserted = blank_node_quads(1500, "text") | {Quad(P, P, P, G)}
    store = pyoxigraph.Store()
    write(store, QuadDelta(QuadLines(inserted), frozenset()))
    assert frozenset(store) == inserted


def test_blank_node_inside_a_triple_term_keeps_its_identity():
    store = pyoxigraph.Store()
    node = BlankNode()
    old, new = (Quad(node, P, Triple(node, P, Literal(text))) for text in ("1", "2"))
    write_delta(store, QuadDelta(frozenset([old]), frozenset()))
    write_delta(store, QuadDelta(frozenset([new]), frozenset([old])))
    assert list(store) == [new]


@given(quads)
@examples()
def test_single_quad_is_inserted_and_deleted(quad):
    store = pyoxigraph.Store()
    write_delta(store, QuadDelta(frozenset([quad]), frozenset()))
    assert list(store) == [quad]
    write_delta(store, QuadDelta(frozenset(), frozenset([quad])))
    assert not list(store)


def test_empty_delta_does_not_touch_the_store():
    write_delta(None, QuadDelta(frozenset(), frozenset()))


def make_invalid_iri():
    """Return an IRI that only a lenient parser admits, and that SPARQL text can't express."""
    (quad,) = pyoxigraph.parse(b"<http://a b> <http://p> 'x' .", format=pyoxigraph.RdfFormat.TURTLE, lenient=True)
    return quad.subject


def test_quads_with_invalid_iris_can_be_replaced():
    store = pyoxigraph.Store()
    old, new = Quad(make_invalid_iri(), P, Literal("x")), Quad(make_invalid_iri(), P, Literal("y"), G)
    store.add(old)
    write_delta(store, QuadDelta(frozenset([new]), frozenset([old])))
    assert list(store) == [new]


def test_graph_with_an_invalid_name_can_be_cleared():
    store = pyoxigraph.Store()
    quads = frozenset(Quad(P, P, Literal(text), make_invalid_iri()) for text in "xy")
    store.extend(quads)
    write_delta(store, QuadDelta(frozenset(), quads, emptied_graphs=frozenset([make_invalid_iri()])))
    assert list(store) == []


def test_failed_write_raises_store_error_and_changes_nothing():
    store = pyoxigraph.Store()
    before = Quad(P, P, P)
    store.add(before)
    delta = QuadDelta(frozenset([Quad(P, P, G)]), frozenset([before]), dropped_graphs=frozenset([make_invalid_iri()]))
    with pytest.raises(StoreError, match="could not be written"):
        write_delta(store, delta)
    assert list(store) == [before]


@pytest.mark.slow
def test_concurrent_reader_never_sees_a_partial_delta():
    store = pyoxigraph.Store()
    done = threading.Event()
    observations = []

    def read():
        # Pause between reads, or the writer would wait for the GIL at each blank node.
        while not done.wait(0.0002):
            observations.append({quad.object.value for quad in store})

    def values(text):
        return blank_node_quads(20, text) | frozenset(
            Quad(NamedNode(f"{EX}{number}"), P, Literal(text)) for number in range(20)
        )

    write_delta(store, QuadDelta(values("0"), frozenset()))
    reader = threading.Thread(target=read)
    reader.start()
    for number in range(100):
        write_delta(store, QuadDelta(values(str(number + 1)), values(str(number))))
    done.set()
    reader.join()
    assert all(len(seen) == 1 for seen in observations)
