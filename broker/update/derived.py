"""The parts of a delta that concern derived graphs (`broker/model/derived_graphs.py`), which only the broker writes."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from collections.abc import Set as AbstractSet
from dataclasses import replace
from itertools import filterfalse
from typing import TypeAlias, TypeVar

from pyoxigraph import NamedNode, Quad

from triplewire.broker.journal.line_sets import amend_quad_set, exclude_graphs
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import DerivedKind, is_derived_graph, refuse_derived_graphs
from triplewire.broker.model.quad_sets import list_graphs
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .staged import PendingQuadChanges

# Called between batches of quads, to let other threads use the store.
Pause: TypeAlias = Callable[[], None] | None

_Graph = TypeVar("_Graph")


def protect_derived_graphs(delta: QuadDelta) -> QuadDelta:
    """Return a client's delta without its deletions from derived graphs, which follow only their sources.

    Raises:
        Forbidden: The delta creates a derived graph, or inserts into one.
    """
    refuse_derived_graphs(list_graphs(delta.inserted))
    protected_graphs = set(filter(is_derived_graph, list_graphs(delta.deleted)))
    if not (protected_graphs or delta.created_graphs or delta.dropped_graphs or delta.emptied_graphs):
        return delta
    refuse_derived_graphs(delta.created_graphs)
    return replace(
        delta,
        deleted=exclude_graphs(delta.deleted, protected_graphs) if protected_graphs else delta.deleted,
        dropped_graphs=_exclude_derived_graphs(delta.dropped_graphs),
        emptied_graphs=_exclude_derived_graphs(delta.emptied_graphs),
    )


def _exclude_derived_graphs(graphs: AbstractSet[_Graph]) -> frozenset[_Graph]:
    return frozenset(filterfalse(is_derived_graph, graphs))


def add_graph_drops(store: OxigraphStore, delta: QuadDelta, graphs: Iterable[NamedNode], pause: Pause) -> QuadDelta:
    """Return a delta that also drops those of `graphs` that exist. `delta` must not change them."""
    staged = PendingQuadChanges(store, yield_gil=pause)
    for graph in filter(store.contains_named_graph, graphs):
        staged.drop_graph(graph)
    if not (drops := staged.build_delta()):
        return delta
    return replace(
        delta,
        deleted=amend_quad_set(delta.deleted, frozenset(), drops.deleted),
        dropped_graphs=delta.dropped_graphs | drops.dropped_graphs,
        emptied_graphs=delta.emptied_graphs | drops.emptied_graphs,
    )


def compute_removal_delta(
    store: OxigraphStore, kind: DerivedKind, pause: Pause, kept_sources: Container[object] = ()
) -> QuadDelta:
    """Return the delta that drops the derived graphs of a kind, except those of `kept_sources`.

    It also deletes the triples that those graphs mark as inferred.
    """
    staged = PendingQuadChanges(store, yield_gil=pause)
    for source, graph in kind.list_graphs(store).items():
        if source in kept_sources:
            continue
        if kind is DerivedKind.INFERRED:
            markers = store.quads_for_pattern(None, None, None, graph)
            staged.delete(Quad(marker.subject, marker.predicate, marker.object, source) for marker in markers)
        staged.drop_graph(graph)
    return staged.build_delta()
