"""Protects a user's graphs whose names a later release has reserved for derived graphs.

Up to 0.2.0, a client could write a graph such as `urn:triplewire:report`. A start makes the derived graphs agree with
the settings, and would thereby delete its triples. Its content tells such a graph from a derived one.
"""

from __future__ import annotations

from pathlib import Path

from pyoxigraph import NamedNode, Quad

from triplewire.broker.errors import StoreError
from triplewire.broker.model.derived_graphs import DerivedKind, SourceGraph
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

_CONFORMS = NamedNode("http://www.w3.org/ns/shacl#conforms")


def check_reserved_graphs(store: OxigraphStore, directory: Path) -> None:
    """Raise `StoreError` if the dataset of `directory` has a user's triples in a graph with a reserved name."""
    names = [
        str(graph)
        for kind in DerivedKind
        for source, graph in kind.list_graphs(store).items()
        if _has_foreign_triples(store, kind, source, graph)
    ]
    if names:
        raise StoreError(
            f"{directory} has data in {', '.join(sorted(names)):.1000}, which a start would delete, because such names "
            "are now reserved. Move that data to another graph with the version that wrote it. Or run "
            f"`triplewire journal export {directory} all.nq`, rename the graph in that file, and load the file into a "
            "new directory"
        )


def _has_foreign_triples(store: OxigraphStore, kind: DerivedKind, source: SourceGraph, graph: NamedNode) -> bool:
    quads = store.quads_for_pattern(None, None, None, graph)
    if kind is DerivedKind.INFERRED:  # The broker's graph only repeats triples of its source.
        return any(Quad(quad.subject, quad.predicate, quad.object, source) not in store for quad in quads)
    describes_itself = next(store.quads_for_pattern(graph, _CONFORMS, None, graph), None) is not None
    return not describes_itself and next(quads, None) is not None
