"""Staged changes behave like a copy of the store that is really written."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad
from support.deltas import EX, XSD, ModelDataset, examples
from support.large_writes import use_lines_for_few_quads

from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.model import QuadDelta
from triplewire.broker.update.staged import PendingQuadChanges

S, P = NamedNode(f"{EX}s"), NamedNode(f"{EX}p")
G, H = NamedNode(f"{EX}g"), NamedNode(f"{EX}h")
NAMED = (G, H)
# The two integers are stored as one. The pool is small, so that the same quads recur.
VALUES = (
    Literal("1"),
    *(Literal(text, datatype=NamedNode(f"{XSD}integer")) for text in ("1", "01")),
    BlankNode("b"),
)
QUAD_POOL = [Quad(S, P, value, graph) for value in VALUES for graph in (DefaultGraph(), *NAMED, BlankNode("g"))]
quad_lists = st.lists(st.sampled_from(QUAD_POOL), max_size=4)
graphs = st.sampled_from(NAMED)


def make_store(quads, named=()):
    store = pyoxigraph.Store()
    store.extend(quads)
    for graph in named:
        store.add_graph(graph)
    return store


class StagedChangesMatchACopy(RuleBasedStateMachine):
    """A state machine that applies the same steps to staged changes and to a copy of the store, and compares them."""

    @initialize(quads=quad_lists, named=st.lists(graphs, max_size=2))
    def start(self, quads, named):
        self.store, self.copy = make_store(quads, named), make_store(quads, named)
        self.before = ModelDataset.of(self.store)
        self.staged = PendingQuadChanges(self.store)

    @rule(quads=quad_lists)
    def insert(self, quads):
        self.staged.insert(iter(quads))
        self.copy.extend(quads)

    @rule(quads=quad_lists)
    def delete(self, quads):
        self.staged.delete(iter(quads))
        for quad in quads:
            self.copy.remove(quad)

    @rule(graph=graphs)
    def create(self, graph):
        self.staged.create_graph(graph)
        self.copy.add_graph(graph)

    @rule(graph=graphs)
    def drop(self, graph):
        self.staged.drop_graph(graph)
        self.copy.remove_graph(graph)

    @rule()
    def drop_the_default_graph(self):
        self.staged.drop_graph(DefaultGraph())
        self.copy.clear_graph(DefaultGraph())

    @invariant()
    def staged_view_equals_the_copy(self):
        for graph in (DefaultGraph(), *NAMED, BlankNode("g")):
            staged_quads = self.staged.list_quads(graph)
            assert len(staged_quads) == len(set(staged_quads))
            assert set(staged_quads) == set(self.copy.quads_for_pattern(None, None, None, graph))
        assert {*self.staged.named_graphs()} - {BlankNode("g")} == {*self.copy.named_graphs()} - {BlankNode("g")}
        for graph in NAMED:
            assert self.staged.has_graph(graph) == self.copy.contains_named_graph(graph)
        assert self.staged.has_graph(DefaultGraph())

    @invariant()
    def staged_delta_is_exact(self):
        delta, after = self.staged.build_delta(), ModelDataset.of(self.copy)
        assert delta.inserted == after.quads - self.before.quads
        assert delta.deleted == self.before.quads - after.quads
        assert self.staged.is_empty == (not delta)
        assert ModelDataset.of(self.store) == self.before
        written_store = make_store(self.before.quads, (graph for graph in self.before.graphs if graph in NAMED))
        write_delta(written_store, delta)
        assert ModelDataset.of(written_store).quads == after.quads
        assert ModelDataset.of(written_store).graphs - {BlankNode("g")} == after.graphs - {BlankNode("g")}


TestStagedChangesMatchACopy = StagedChangesMatchACopy.TestCase
TestStagedChangesMatchACopy.pytestmark = pytest.mark.slow
TestStagedChangesMatchACopy.settings = examples(150)


def test_changes_that_cancel_out_give_an_empty_delta():
    old, new = Quad(S, P, Literal("old")), Quad(S, P, Literal("new"))
    staged = PendingQuadChanges(make_store([old], [G]))
    staged.delete([old])
    staged.insert([new])
    assert staged.build_delta() == QuadDelta(frozenset([new]), frozenset([old]))
    staged.insert([old])
    staged.delete([new])
    staged.drop_graph(G)
    staged.create_graph(G)
    staged.create_graph(H)
    staged.drop_graph(H)
    assert staged.is_empty
    assert not staged.build_delta()


def test_graph_created_implicitly_by_an_insert_is_not_listed_among_the_created_graphs():
    staged = PendingQuadChanges(make_store([]))
    staged.insert([Quad(S, P, P, G)])
    staged.create_graph(H)
    assert staged.build_delta() == QuadDelta(frozenset([Quad(S, P, P, G)]), frozenset(), frozenset([H]))


def test_new_graph_remains_after_its_last_quad_is_deleted():
    staged = PendingQuadChanges(make_store([]))
    staged.insert([Quad(S, P, P, G)])
    staged.delete([Quad(S, P, P, G)])
    assert staged.build_delta() == QuadDelta(frozenset(), frozenset(), frozenset([G]))


def test_deleting_a_noncanonical_literal_removes_its_stored_canonical_form():
    staged = PendingQuadChanges(make_store([Quad(S, P, Literal(1))]))
    staged.delete([Quad(S, P, Literal("01", datatype=NamedNode(f"{XSD}integer")))])
    assert staged.build_delta().deleted == {Quad(S, P, Literal(1))}


@pytest.mark.slow
def test_staged_changes_in_large_quad_sets_equal_those_of_writing_to_a_copy_of_the_store(monkeypatch):
    use_lines_for_few_quads(monkeypatch)
    monkeypatch.setattr("triplewire.broker.update.staged._MAX_QUADS_IN_BUILTIN_SET", 1)
    run_state_machine_as_test(StagedChangesMatchACopy)


@pytest.mark.parametrize("graph", [DefaultGraph(), G])
def test_large_insertion_leaves_out_stored_quads_after_many_of_a_new_predicate(monkeypatch, graph):
    monkeypatch.setattr("triplewire.broker.update.staged._MAX_QUADS_IN_BUILTIN_SET", 10)
    new, old = ([Quad(S, predicate, Literal(n), graph) for n in range(3000)] for predicate in (NamedNode(f"{EX}q"), P))
    store = pyoxigraph.Store()
    store.extend(old[::2])
    changes = PendingQuadChanges(store)
    changes.insert(new + old)
    assert set(changes.build_delta().inserted) == {*new, *old[1::2]}
