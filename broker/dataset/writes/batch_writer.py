"""Writing a change of any size into a store with bounded memory, as many small transactions.

One transaction takes over a kilobyte of memory for each quad. Between the small ones, the store has a part of the
change. So nothing may read it meanwhile, and the change must be in a journal, from which a start completes it.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.journal.line_sets import QuadLines, split_into_batches
from triplewire.broker.journal.line_states import ABSENT, PRESENT
from triplewire.broker.journal.long_nquads import BYTES_PER_BLOCK, iter_blocks
from triplewire.broker.journal.quad_lines import load_nquads, parse_graph_name, parse_quads, serialize_quads
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.recovery import NetDatasetChange
from triplewire.broker.journal.write_buffers import WriteBufferLimiter
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.runtime.memory import require_memory_to_load
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .delta_writer import translate_write_errors, write_delta


class BatchWriter:
    """A writer of deltas and records. Each method raises `StoreError` if Oxigraph fails, and may then leave a part."""

    def __init__(self, store: OxigraphStore) -> None:
        self._store = store
        self._buffer_limiter = WriteBufferLimiter(store)

    def write_delta(self, delta: QuadDelta) -> None:
        """Apply a delta."""
        cleared_graphs = delta.emptied_graphs & {DefaultGraph()}
        with translate_write_errors():
            if cleared_graphs:
                self._store.update("CLEAR DEFAULT")  # RocksDB deletes a range of keys at once
            self._delete(_serialize_in_blocks(delta.deleted, cleared_graphs))
            self._change_graphs(delta.dropped_graphs, delta.created_graphs)
            self._insert(_serialize_in_blocks(delta.inserted))

    def write_record(self, record: JournalRecord) -> None:
        """Apply a journal record, of which the store may have any part already."""
        with translate_write_errors():
            self._delete(iter_blocks(record.deleted_nquads))
            self._change_graphs(
                map(parse_graph_name, record.dropped_graphs), map(parse_graph_name, record.created_or_written_graphs)
            )
            self._insert(_check_memory_for_each(iter_blocks(record.inserted_nquads)))

    def write_change(self, change: NetDatasetChange) -> None:
        """Apply the combined effect of some records, of which the store may have any part already."""
        graphs = change.is_present_by_graph
        with translate_write_errors():
            self._delete(change.lines.iter_chunks(ABSENT, BYTES_PER_BLOCK))
            self._change_graphs(
                (parse_graph_name(graph) for graph in graphs if not graphs[graph]),
                (parse_graph_name(graph) for graph in graphs if graphs[graph]),
            )
            self._insert(change.lines.iter_chunks(PRESENT, BYTES_PER_BLOCK))

    def insert_nquads(self, nquads: bytes) -> None:
        """Insert quads, and keep the labels of their blank nodes."""
        with translate_write_errors():
            self._insert(iter_blocks(nquads))

    def _delete(self, blocks: Iterable[bytes]) -> None:
        for block in blocks:
            # `Store.remove` would release the GIL for each quad, and then wait for it behind any busy thread.
            try:
                self._store.update(f"DELETE DATA {{ {block.decode()} }}")
            except SyntaxError:  # SPARQL spells a named graph differently, and cannot name a blank node
                write_delta(self._store, QuadDelta(frozenset(), frozenset(parse_quads(block))))
            self._buffer_limiter.record_write(len(block))

    def _insert(self, blocks: Iterable[bytes]) -> None:
        for block in blocks:
            load_nquads(self._store, block)
            self._buffer_limiter.record_write(len(block))

    def _change_graphs(
        self, dropped: Iterable[NamedNode | BlankNode], created: Iterable[NamedNode | BlankNode]
    ) -> None:
        for graph in dropped:
            # During a replay, the graph can have the quads of later records, which would all be one transaction.
            self._delete(_serialize_in_blocks(self._store.quads_for_pattern(None, None, None, graph)))
            self._store.remove_graph(graph)
        for graph in created:
            self._store.add_graph(graph)


def _check_memory_for_each(blocks: Iterable[bytes]) -> Iterator[bytes]:
    for block in blocks:
        require_memory_to_load(len(block))
        yield block


def _serialize_in_blocks(quads: Iterable[Quad], excluded_graphs: Container[GraphName] = ()) -> Iterator[bytes]:
    if isinstance(quads, QuadLines):
        return quads.iter_nquads(excluded_graphs)
    return map(serialize_quads, split_into_batches(quad for quad in quads if quad.graph_name not in excluded_graphs))
