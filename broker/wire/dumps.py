"""Telling the asserted quads of a dump from those that the broker has derived.

A dump of a dataset with inference has each inferred triple twice: in the default graph, and as a *marker* in the graph
`urn:triplewire:inferred`. The two lines can be any distance apart, in either order. Loading a dump means inserting its
asserted quads, from which the receiving broker infers the others again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hashlib import blake2b

from pyoxigraph import DefaultGraph, Quad

from triplewire.broker.model import INFERRED_GRAPH


def is_marker(quad: Quad) -> bool:
    """Return whether a quad says that another quad is only inferred."""
    return quad.graph_name == INFERRED_GRAPH


def build_marker(quad: Quad) -> Quad | None:
    """Return the marker that a quad has if it is only inferred, or None if nothing is inferred in its graph."""
    if not isinstance(quad.graph_name, DefaultGraph):
        return None
    return Quad(quad.subject, quad.predicate, quad.object, INFERRED_GRAPH)


class DumpMarkers:
    """The markers of one dump, collected in a first pass over its quads. Only their digests stay in memory."""

    def __init__(self, quads: Iterable[Quad] = ()) -> None:
        self._digests = {_hash_triple(quad) for quad in quads if is_marker(quad)}

    def __len__(self) -> int:
        return len(self._digests)

    def is_inferred(self, quad: Quad) -> bool:
        """Return whether the dump has a marker for a quad."""
        return isinstance(quad.graph_name, DefaultGraph) and _hash_triple(quad) in self._digests

    def select_asserted(self, quads: Iterable[Quad]) -> Iterator[Quad]:
        """Yield the quads that are neither markers nor inferred. Blank nodes must have the labels of the first pass."""
        return (quad for quad in quads if not (self._digests and (is_marker(quad) or self.is_inferred(quad))))


def _hash_triple(quad: Quad) -> bytes:
    return blake2b(str(quad.triple).encode(), digest_size=15).digest()
