"""The store as the update planners read it, with patterns answered by the dataset's cache of lookups."""

from __future__ import annotations

from typing import Any

import pyoxigraph

from triplewire.broker.model import QuadMatcher
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.sparql.oxigraph.store import OxigraphStore


class CachedStoreView:
    """A proxy of a store whose `quads_for_pattern` is `match_quads`."""

    __slots__ = ("_store", "quads_for_pattern")

    def __init__(self, store: OxigraphStore, match_quads: QuadMatcher) -> None:
        self._store = store
        self.quads_for_pattern = match_quads

    def __contains__(self, quad: pyoxigraph.Quad) -> bool:
        return quad in self._store

    def contains_named_graph(self, graph: Any) -> bool:
        """Return whether the store has a named graph."""
        return self._store.contains_named_graph(graph)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


class ProtectedStoreView(CachedStoreView):
    """A `CachedStoreView` for which `in` is false of the quads of derived graphs.

    An insertion into such a graph is then always part of the delta, and so is refused even if the graph has the quad.
    """

    __slots__ = ()

    def __contains__(self, quad: pyoxigraph.Quad) -> bool:
        return quad in self._store and not is_derived_graph(quad.graph_name)
