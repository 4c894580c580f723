"""Telling the asserted quads of a dump from those that the broker has derived.

A dump includes the derived graphs (`broker/model/derived_graphs.py`). So it has each inferred triple twice: in its own
graph, and as a *marker* in that graph's graph of inferred triples. The two lines can be any distance apart, in either
order. Loading a dump means inserting its asserted quads, from which the receiving broker derives the others again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hashlib import blake2b

from pyoxigraph import BlankNode, Quad

from triplewire.broker.model import GraphName
from triplewire.broker.model.derived_graphs import DerivedKind, is_derived_graph, parse_derived_graph


def build_marker(quad: Quad) -> Quad | None:
    """Return the marker that a quad has if it is only inferred, or None if nothing can be inferred in its graph."""
    graph = quad.graph_name
    if isinstance(graph, BlankNode):
        return None
    return Quad(quad.subject, quad.predicate, quad.object, DerivedKind.INFERRED.name_graph(graph))


class DumpMarkers:
    """The markers of one dump, collected in a first pass over its quads. Only their digests stay in memory.

    Attributes:
        has_derived_graphs: Whether the dump has any quad that `select_asserted` leaves out.
    """

    def __init__(self, quads: Iterable[Quad] = ()) -> None:
        self.has_derived_graphs = False
        self._digests_by_source: dict[GraphName, set[bytes]] = {}
        for quad in quads:
            if (derived := parse_derived_graph(quad.graph_name)) is not None:
                self.has_derived_graphs = True
                if derived.kind is DerivedKind.INFERRED:
                    self._digests_by_source.setdefault(derived.source, set()).add(_hash_triple(quad))

    def __len__(self) -> int:
        return sum(map(len, self._digests_by_source.values()))

    def is_inferred(self, quad: Quad) -> bool:
        """Return whether the dump has a marker for a quad."""
        graph = quad.graph_name
        return graph in self._digests_by_source and _hash_triple(quad) in self._digests_by_source[graph]

    def select_asserted(self, quads: Iterable[Quad]) -> Iterator[Quad]:
        """Yield the quads that are not derived. Blank nodes must have the labels of the first pass."""
        return (quad for quad in quads if not (is_derived_graph(quad.graph_name) or self.is_inferred(quad)))


def _hash_triple(quad: Quad) -> bytes:
    return blake2b(str(quad.triple).encode(), digest_size=15).digest()
