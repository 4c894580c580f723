"""Keeping the blank nodes that a replacement of a graph does not change.

Each blank node of a document is a new one. If the same document replaced a graph twice, the second delta would delete
and insert all triples with blank nodes, and subscribers and triggers would react to that. So a new node takes the label
of an equal node that the same delta deletes (blank_node_matching.py).

That only renames new nodes, provided that nothing else refers to the old node afterwards. A label that another graph
uses is therefore not kept. Graphs that the client may not read are an exception, because the delta would reveal which
nodes they use.

The client sees which labels the readable graphs keep. That must depend neither on the content of a hidden graph, nor on
whether the delta changes it. So if the delta has new lines in both kinds of graphs, only the readable ones take part.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import replace
from itertools import filterfalse

from pyoxigraph import BlankNode, NamedNode, Quad, Triple

from triplewire.broker.journal.line_sets import QuadLines, amend_quad_set, parse_if_small, split_into_batches
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.rights import Rights, graph_name_for_rights
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import RDF

from .blank_node_matching import BlankNodeGraph, Label, match_blank_nodes, replace_labels

_REIFIES = NamedNode(f"{RDF}reifies")
_LinesByGraph = Mapping[GraphName, Collection[bytes]]


def keep_unchanged_blank_nodes(
    store: OxigraphStore, delta: QuadDelta, rights: Rights, pause: Callable[[], None] | None, *, is_put: bool = False
) -> QuadDelta:
    """Return an equivalent delta in which new blank nodes take the labels of equal nodes that the delta deletes.

    Args:
        store: The view of the store in which `in` is true only of asserted quads.
        delta: An unwritten change of the asserted quads.
        rights: The rights with which the delta was planned.
        pause: A function that lets other threads use the store.
        is_put: Whether the delta replaces whole graphs with a document. That saves most lookups of nodes.
    """
    if not (delta.inserted and delta.deleted):
        return delta
    pause = pause or (lambda: None)
    new_lines = _select_lines_with_labels(delta.inserted, lambda _: True)
    old_lines = _select_lines_with_labels(delta.deleted, store.__contains__) if new_lines else {}
    if not old_lines:
        return delta
    changed_graphs: AbstractSet[GraphName] = delta.list_changed_graphs()
    hidden_graphs = {graph for graph in changed_graphs if not rights.may_read(graph_name_for_rights(graph))}
    hidden_lines: _LinesByGraph = {}
    if not hidden_graphs.issuperset(new_lines):
        changed_graphs -= hidden_graphs
        hidden_lines = _restrict_to_graphs(new_lines, hidden_graphs)
        new_lines = _restrict_to_graphs(new_lines, changed_graphs)
        old_lines = _restrict_to_graphs(old_lines, changed_graphs)
    new = BlankNodeGraph(new_lines, pause)
    matches = match_blank_nodes(new, BlankNodeGraph(old_lines, pause))
    hidden_labels = BlankNodeGraph(hidden_lines, pause).keys
    usage = _NodeUsage(store, delta, changed_graphs, rights)

    def can_rename(new_label: Label, old_label: Label) -> bool:
        if new_label in hidden_labels:  # the node must have the same label in all its graphs
            return False
        if is_put:
            return not usage.is_in_unchanged_graph(old_label)
        return old_label not in new.keys and usage.is_new(new_label) and usage.is_deleted(old_label)

    labels: dict[Label, Label] = {}
    for batch in split_into_batches(matches.items()):
        labels.update([match for match in batch if can_rename(*match)])
        pause()
    return _rename_inserted_nodes(delta, labels, new_lines, old_lines) if labels else delta


def _select_lines_with_labels(quads: AbstractSet[Quad], is_wanted: Callable[[Quad], bool]) -> _LinesByGraph:
    """Return the lines that may have a blank node, by their graph.

    `is_wanted` filters only a small set, which can contain inferred quads.
    """
    if not isinstance(quads, QuadLines):
        quads = QuadLines(quad for quad in quads if _may_have_blank_node(quad) and is_wanted(quad))
    lines_by_graph = {}
    for graph in filterfalse(is_derived_graph, quads.count_by_graph()):
        if lines := {line: None for line in quads.get_lines(graph) if line.find(b"_:") >= 0}:
            lines_by_graph[graph] = lines
    return lines_by_graph


def _restrict_to_graphs(lines_by_graph: _LinesByGraph, graphs: AbstractSet[GraphName]) -> _LinesByGraph:
    return {graph: lines for graph, lines in lines_by_graph.items() if graph in graphs}


def _may_have_blank_node(quad: Quad) -> bool:
    return isinstance(quad.subject, BlankNode) or isinstance(quad.object, BlankNode | Triple)


class _NodeUsage:
    """The use of blank nodes before and after a delta, in the readable graphs and in `changed_graphs`."""

    def __init__(
        self, store: OxigraphStore, delta: QuadDelta, changed_graphs: AbstractSet[GraphName], rights: Rights
    ) -> None:
        self._store = store
        self._deleted = delta.deleted
        self._rights = rights
        self._changed_graphs = changed_graphs
        self._has_annotations = next(iter(store.quads_for_pattern(None, _REIFIES, None, None)), None) is not None

    def is_new(self, label: Label) -> bool:
        """Return whether the store does not know a node. A WHERE clause can put a stored node into a delta."""
        node = _parse_label(label)
        return not self._names_graph(node) and not any(map(self._is_visible, self._find_quads(node)))

    def is_deleted(self, label: Label) -> bool:
        """Return whether the delta deletes all asserted quads that have a node."""
        node = _parse_label(label)
        remaining = filterfalse(self._deleted.__contains__, self._find_quads(node))
        return not self._names_graph(node) and not any(map(self._is_asserted_and_visible, remaining))

    def is_in_unchanged_graph(self, label: Label) -> bool:
        """Return whether a node is used outside the graphs that the delta changes."""
        node = _parse_label(label)
        return self._names_graph(node) or any(
            quad.graph_name not in self._changed_graphs and self._is_asserted_and_visible(quad)
            for quad in self._find_quads(node)
        )

    def _is_asserted_and_visible(self, quad: Quad) -> bool:
        return quad in self._store and self._is_visible(quad)

    def _names_graph(self, node: BlankNode) -> bool:
        return node in self._changed_graphs or self._store.contains_named_graph(node)

    def _is_visible(self, quad: Quad) -> bool:
        graph = quad.graph_name
        return graph in self._changed_graphs or self._rights.may_read(graph_name_for_rights(graph))

    def _find_quads(self, node: BlankNode) -> list[Quad]:
        """Return the quads that have a node, and the annotations of their visible triples."""
        match = self._store.quads_for_pattern
        quads = [*match(node, None, None, None), *match(None, None, node, None)]
        if self._has_annotations:
            for quad in list(filter(self._is_visible, quads)):
                quads += match(None, _REIFIES, quad.triple, None)
        return quads


def _parse_label(label: Label) -> BlankNode:
    return BlankNode(label[2:].decode())


def _rename_inserted_nodes(
    delta: QuadDelta, labels: Mapping[Label, Label], new_lines: _LinesByGraph, old_lines: _LinesByGraph
) -> QuadDelta:
    """Return a delta whose inserted lines have other `labels`, without the lines that no longer change anything."""
    replaced, not_deleted, inserted = QuadLines(), QuadLines(), QuadLines()
    for graph, lines in new_lines.items():
        renamed = [replace_labels(line, labels) for line in lines]
        replaced.add_lines(graph, lines)
        not_deleted.add_lines(graph, renamed)
        inserted.add_lines(graph, filterfalse(old_lines.get(graph, ()).__contains__, renamed))
    return replace(
        delta,
        inserted=parse_if_small(amend_quad_set(delta.inserted, replaced, inserted)),
        deleted=parse_if_small(amend_quad_set(delta.deleted, not_deleted, frozenset())),
    )
