"""Copying and comparing Oxigraph stores.

A copy has the quads that were live when the copying started, and blank nodes keep their labels. Oxigraph's
dumper and loader release the GIL nearly all the time, so the broker keeps running.
"""

from __future__ import annotations

import shutil
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from collections.abc import Set as AbstractSet
from contextlib import contextmanager
from functools import partial
from typing import IO

from pyoxigraph import BlankNode, NamedNode, Quad, RdfFormat

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.line_sets import (
    DumpedLines,
    QuadLines,
    join_ntriples,
    parse_if_small,
    split_into_batches,
    split_nquads_by_graph,
)
from triplewire.broker.journal.quad_lines import load_nquads, named_graphs_of, serialize_quads
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

# Each chunk is one transaction, which is small enough that the memory for its log does not matter.
_LOAD_CHUNK_BYTES = 1024 * 1024


def copy_store(store: OxigraphStore, on_progress: Callable[[int], None]) -> OxigraphStore:
    """Copy a store into a new in-memory store. `on_progress` gets the bytes read so far, and raises to abort.

    Raises:
        StoreError: Oxigraph failed.
    """
    copy = OxigraphStore()
    copy_quads(store, copy, on_progress, partial(load_nquads, copy))
    return copy


def copy_quads(
    store: OxigraphStore, copy: OxigraphStore, on_progress: Callable[[int], None], load_chunk: Callable[[bytes], None]
) -> None:
    """Copy a store like `copy_store`, with a function that adds each chunk of N-Quads to `copy`."""
    with _open_nquads_loader(copy, on_progress, load_chunk) as loader:
        graphs = list(store.named_graphs())
        store.dump(loader, format=RdfFormat.N_QUADS)  # type: ignore[arg-type]  # write() and flush() are enough
        loader.finish(graphs)


def load_nquads_dump(
    file: IO[bytes], graphs: Iterable[NamedNode | BlankNode], on_progress: Callable[[int], None]
) -> OxigraphStore:
    """Load an N-Quads file into a new in-memory store, preserving blank node labels, and create the named `graphs`.

    Raises:
        StoreError: Oxigraph failed.
    """
    copy = OxigraphStore()
    with _open_nquads_loader(copy, on_progress, partial(load_nquads, copy)) as loader:
        shutil.copyfileobj(file, loader, _LOAD_CHUNK_BYTES)
        return loader.finish(graphs)


@contextmanager
def _open_nquads_loader(
    store: OxigraphStore, on_progress: Callable[[int], None], load_chunk: Callable[[bytes], None]
) -> Iterator[_NQuadsLoader]:
    try:
        yield _NQuadsLoader(store, on_progress, load_chunk)
    except (OSError, RuntimeError, SyntaxError, ValueError) as error:
        raise StoreError(f"the store could not be copied: {error!s:.300}") from error


def diff_stores(old: OxigraphStore, new: OxigraphStore) -> QuadDelta:
    """Return the delta that turns the store `old` into the store `new`."""
    inserted = _collect_quads(quad for quad in new if quad not in old)
    deleted = _collect_quads(quad for quad in old if quad not in new)
    old_graphs = set(old.named_graphs())
    new_graphs = set(new.named_graphs())
    created = new_graphs - old_graphs - named_graphs_of(inserted)
    return QuadDelta(inserted, deleted, frozenset(created), frozenset(old_graphs - new_graphs))  # type: ignore[arg-type]


def _collect_quads(quads: Iterable[Quad]) -> AbstractSet[Quad]:
    """Return the set of distinct quads. If there are many, it holds them as compressed text."""
    lines_by_graph: dict[GraphName, DumpedLines] = defaultdict(DumpedLines)
    for batch in split_into_batches(quads):
        for graph, lines in split_nquads_by_graph(serialize_quads(batch)).items():
            lines_by_graph[graph].append(join_ntriples(lines))
    collected = QuadLines()
    for graph, dumped_lines in lines_by_graph.items():
        collected.add_lines(graph, dumped_lines)
    return parse_if_small(collected)


class _NQuadsLoader:
    """A writable binary file that loads the N-Quads written to it into a new store."""

    def __init__(
        self, store: OxigraphStore, on_progress: Callable[[int], None], load_chunk: Callable[[bytes], None]
    ) -> None:
        self._store = store
        self._load_chunk = load_chunk
        self._on_progress = on_progress
        self._chunks: list[bytes] = []
        self._buffered_bytes = self._total_bytes = 0

    def write(self, data: bytes) -> int:
        """Buffer N-Quads bytes, and load the buffer when it is full."""
        self._chunks.append(data)
        self._buffered_bytes += len(data)
        self._total_bytes += len(data)
        if self._buffered_bytes >= _LOAD_CHUNK_BYTES:
            self._load_complete_lines()
        return len(data)

    def flush(self) -> None:
        """Do nothing, because `finish` loads the remaining bytes."""

    def finish(self, graphs: Iterable[NamedNode | BlankNode]) -> OxigraphStore:
        """Load the remaining bytes and return the store.

        `graphs` are created too, because N-Quads omits empty graphs.
        """
        self._load_complete_lines()
        for graph in graphs:
            self._store.add_graph(graph)
        return self._store

    def _load_complete_lines(self) -> None:
        self._on_progress(self._total_bytes)
        text = b"".join(self._chunks)
        end = text.rfind(b"\n") + 1
        complete_lines, partial_line = text[:end], text[end:]
        self._chunks = [partial_line]
        self._buffered_bytes = len(partial_line)
        self._load_chunk(complete_lines)
