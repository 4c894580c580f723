"""The deltas that a reader process has not seen yet, and their transfer to that process.

The deltas are merged into one, because only the final state of each quad and graph matters. The process
evaluates no query meanwhile, so it needs no transaction. It writes the quads one by one, which is much faster
than an atomic update.
"""

from __future__ import annotations

import pickle
from collections.abc import Collection, Iterable, Sequence

from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.journal.long_nquads import iter_blocks
from triplewire.broker.journal.quad_lines import (
    format_graph_name,
    named_graphs_of,
    parse_graph_name,
    parse_quads,
    serialize_quads,
)
from triplewire.broker.model import QuadDelta
from triplewire.broker.sparql.oxigraph.store import OxigraphStore


class UnsentDeltaBacklog:
    """The deltas that one reader process has not received. It is not thread-safe; the pool's lock guards it."""

    def __init__(self, max_quads: int | None) -> None:
        """Create a backlog whose weight is at most `max_quads`. With None, it records only that the store changed."""
        self._max_quads = max_quads
        self._weight = 0
        self._deltas: list[QuadDelta] = []

    def add(self, delta: QuadDelta) -> bool:
        """Append a delta. If that exceeds the limit, discard the whole backlog and return False."""
        if self._max_quads is None:
            self._deltas = [delta]
            return True
        quad_count = len(delta.inserted) + len(delta.deleted)
        self._weight += quad_count if quad_count > self._max_quads else delta.weigh()  # weighing reads every quad
        self._deltas.append(delta)
        # Each delta counts too, so that deltas without quads can't pile up without bound.
        if self._weight + len(self._deltas) <= self._max_quads:
            return True
        self.drain()
        return False

    def drain(self) -> list[QuadDelta]:
        """Remove and return all deltas, oldest first."""
        deltas = self._deltas
        self._deltas = []
        self._weight = 0
        return deltas


def encode_deltas(deltas: Sequence[QuadDelta]) -> bytes:
    """Merge consecutive deltas into one and serialize it, preserving the labels of blank nodes.

    Raises:
        MalformedRequest: A term can't be serialized, because an IRI contains an illegal character.
    """
    if len(deltas) == 1:  # which can be large
        (delta,) = deltas
        return _encode_change(delta.dropped_graphs, delta.created_graphs, delta.deleted, delta.inserted)
    quads: dict[Quad, bool] = {}
    graphs: dict[NamedNode | BlankNode, bool] = {}
    for delta in deltas:
        graphs.update(dict.fromkeys(delta.dropped_graphs, False))
        graphs.update(dict.fromkeys(delta.created_graphs, True))
        quads.update(dict.fromkeys(delta.deleted, False))
        quads.update(dict.fromkeys(delta.inserted, True))
        # A graph is created by its first quad, and remains if a later delta deletes that quad.
        graphs.update(dict.fromkeys(named_graphs_of(delta.inserted), True))
    return _encode_change(
        [graph for graph, exists in graphs.items() if not exists],
        [graph for graph, exists in graphs.items() if exists],
        [quad for quad, exists in quads.items() if not exists],
        [quad for quad, exists in quads.items() if exists],
    )


def _encode_change(
    dropped: Iterable[NamedNode | BlankNode],
    created: Iterable[NamedNode | BlankNode],
    deleted: Collection[Quad],
    inserted: Collection[Quad],
) -> bytes:
    names = [*map(format_graph_name, dropped)], [*map(format_graph_name, created)]
    return pickle.dumps((*names, serialize_quads(deleted), serialize_quads(inserted)))


def apply_encoded_deltas(store: OxigraphStore, encoded: bytes) -> None:
    """Apply the output of `encode_deltas` to a store that no other thread uses."""
    dropped, created, deleted, inserted = pickle.loads(encoded)  # noqa: S301 - sent by the broker itself
    for quad in parse_quads(deleted):
        store.remove(quad)
    for graph in dropped:
        store.remove_graph(parse_graph_name(graph))
    for graph in created:
        store.add_graph(parse_graph_name(graph))
    for block in iter_blocks(inserted):
        store.extend(parse_quads(block))
