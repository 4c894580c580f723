"""Fast path for a query that selects all quads of some graphs: Oxigraph writes them as N-Quads itself.

Theory of operation. The general path evaluates a SELECT, and the gate converts its rows to N-Quads. `Store.dump` takes
a fraction of that time, but writes either the whole store as quads or one graph as triples. So for a list of graphs,
each is dumped in turn, and its name is inserted before the dot of each line. A line feed occurs only at the end of a
line, because literals escape it.

Each call of `Store.dump` takes its own snapshot. The dumps of several graphs therefore show one state only if the store
does not change meanwhile, as in a reader process.
"""

from __future__ import annotations

from typing import IO, cast

from pyoxigraph import DefaultGraph, NamedNode, RdfFormat

from triplewire.broker.rights import DEFAULT_GRAPH, GraphSet
from triplewire.broker.sparql.oxigraph.store import OxigraphStore


def write_dump(store: OxigraphStore, graphs: GraphSet, sink: object) -> None:
    """Write the quads of `graphs` as N-Quads into a sink that has the methods `write` and `flush`."""
    file = cast("IO[bytes]", sink)
    if graphs is None:
        store.dump(file, RdfFormat.N_QUADS)
        return
    for name in sorted(graphs):
        if name == DEFAULT_GRAPH:
            store.dump(file, RdfFormat.N_TRIPLES, from_graph=DefaultGraph())
        else:
            graph = NamedNode(name)
            store.dump(cast("IO[bytes]", _GraphNamingSink(file, graph)), RdfFormat.N_TRIPLES, from_graph=graph)


class _GraphNamingSink:
    """A file that turns N-Triples into the N-Quads of one graph."""

    def __init__(self, file: IO[bytes], graph: NamedNode) -> None:
        self._file = file
        self._line_end = f"{graph} .\n".encode()
        self._unwritten = b""

    def write(self, data: bytes) -> int:
        text = self._unwritten + data
        self._unwritten = b"." if text.endswith(b".") else b""  # the next write may start with its line feed
        self._file.write(text.removesuffix(b".").replace(b".\n", self._line_end))
        return len(data)

    def flush(self) -> None:
        """Do nothing. After the last line feed, no byte is held back."""
