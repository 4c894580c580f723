"""The memory and the disk space that writing a delta takes, which are checked before anything changes.

The delta itself is in memory by then. The figures are measured with Oxigraph 0.5. They count a fixed amount for each
quad, and the *long text*, which is the text beyond that of ordinary quads (`weigh_quads`).
"""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Collection
from pathlib import Path

from pyoxigraph import DefaultGraph

from triplewire.broker.dataset.writes.delta_writer import needs_sparql
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.line_sets import LINES_PER_BATCH, QuadLines
from triplewire.broker.journal.long_nquads import count_lines
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.model.quad_sets import BYTES_PER_QUAD, count_by_graph, measure_text
from triplewire.broker.runtime.memory import MIN_STORED_BYTES_PER_QUAD

from .churn import DeletedQuadTracker

# A heavier write of an on-disk store is divided into batches.
MAX_WEIGHT_IN_ONE_TRANSACTION = 20_000
# The weight that one write, or several together, may insert without a check of the memory.
MAX_UNCHECKED_GROWTH = 1000

# The memory of a transaction for each quad, and for each byte of long text.
_INSERTION_BYTES = 950, 4
_SPARQL_UPDATE_BYTES = 2300, 7
_BYTES_PER_QUAD_OF_NAMED_GRAPH_ON_DISK = 900  # for three further indexes, or for clearing such a graph
_COPIES_OF_SERIALIZED_TEXT = 3  # for the record of quads that are not text yet
# The readers of a large delta group it by predicate and graph, after the write. In a small graph, most groups are tiny.
_GROUPING_BYTES_PER_QUAD, _GROUPING_BYTES_PER_QUAD_OF_SMALL_GRAPH = 12, 200
_MAX_QUADS_OF_SMALL_GRAPH = 300
# A lighter write is not checked, because it is one transaction, and a failed one wastes little space.
MAX_WEIGHT_WITHOUT_DISK_CHECK = 1000
# The peak in RocksDB's log and new tables together, for inserting or deleting a quad of the default graph, and one of
# a named graph, which has six indexes instead of three. A test compares these with real files.
_DISK_BYTES_PER_QUAD = 450, 1000
_DISK_COPIES_OF_INSERTED_TEXT = 3  # in the log, a table and the journal, if it cannot be compressed


def estimate_memory_in_place(delta: QuadDelta, tracker: DeletedQuadTracker) -> float:
    """Return the least memory that `write_delta_without_isolation` takes in an in-memory store."""
    new_count = max(len(delta.inserted) - tracker.deleted_quad_count, 0)  # a dead quad is reused
    long_bytes = _measure_long_insertions(delta)
    _, bytes_per_text_byte = _INSERTION_BYTES
    batch_bytes = long_bytes * bytes_per_text_byte * _compute_share_of_batch(len(delta.inserted))
    return new_count * MIN_STORED_BYTES_PER_QUAD + long_bytes + batch_bytes + _estimate_fixed_memory(delta)


def estimate_memory_in_batches(delta: QuadDelta) -> float:
    """Return the memory that a `BatchWriter` takes."""
    count = _count_quads(delta)
    bytes_per_quad, bytes_per_text_byte = _SPARQL_UPDATE_BYTES
    transaction_bytes = count * bytes_per_quad + _measure_long_text(delta) * bytes_per_text_byte
    return transaction_bytes * _compute_share_of_batch(count) + _estimate_fixed_memory(delta)


def estimate_memory_in_one_transaction(delta: QuadDelta, *, is_on_disk: bool) -> float:
    """Return the memory that `write_delta` takes."""
    cleared_graphs = delta.emptied_graphs | delta.dropped_graphs  # their quads are not written out
    deleted_count = _count_deleted_outside(delta, cleared_graphs)
    long_bytes = _measure_long_text(delta) if deleted_count else _measure_long_insertions(delta)
    bytes_per_quad, bytes_per_text_byte = _SPARQL_UPDATE_BYTES if needs_sparql(delta) else _INSERTION_BYTES
    needed_bytes = (len(delta.inserted) + deleted_count) * bytes_per_quad + long_bytes * bytes_per_text_byte
    if is_on_disk:
        default_count = sum(count_by_graph(quads).get(DefaultGraph(), 0) for quads in (delta.inserted, delta.deleted))
        needed_bytes += (_count_quads(delta) - default_count) * _BYTES_PER_QUAD_OF_NAMED_GRAPH_ON_DISK
    return needed_bytes + _estimate_fixed_memory(delta)


def estimate_disk_bytes(delta: QuadDelta) -> int:
    """Return the free space that an on-disk store needs to write and flush a delta."""
    needed_bytes = measure_text(delta.inserted) * _DISK_COPIES_OF_INSERTED_TEXT
    for graph, count in count_by_graph(delta.inserted).items():
        needed_bytes += count * _DISK_BYTES_PER_QUAD[not isinstance(graph, DefaultGraph)]
    for graph, count in count_by_graph(delta.deleted).items():
        is_named = not isinstance(graph, DefaultGraph)
        if is_named or graph not in delta.emptied_graphs:  # RocksDB clears the default graph at once
            needed_bytes += count * _DISK_BYTES_PER_QUAD[is_named]
    return needed_bytes


def estimate_disk_bytes_of_record(record: JournalRecord) -> int:
    """Return at least `estimate_disk_bytes` for the delta of a record, without parsing it."""
    return (
        len(record.inserted_nquads) * _DISK_COPIES_OF_INSERTED_TEXT
        + count_lines(record.inserted_nquads) * _DISK_BYTES_PER_QUAD[bool(record.created_or_written_graphs)]
        + count_lines(record.deleted_nquads) * max(_DISK_BYTES_PER_QUAD)
    )


def require_disk_space(store_path: Path, needed_bytes: int) -> None:
    """Raise `StoreError` unless a store's disk has `needed_bytes` free."""
    with contextlib.suppress(OSError):  # a lost folder is for the write to handle
        if shutil.disk_usage(store_path).free < needed_bytes:
            raise StoreError(
                f"No space left on device: this write takes about {needed_bytes / 1e6:.1f} MB in {store_path}; "
                "nothing has changed"
            )


def _estimate_fixed_memory(delta: QuadDelta) -> float:
    """Return the memory for a delta's record and its groups, which is the same however the store is written."""
    needed_bytes = 0
    for quads, weight in ((delta.inserted, delta.weigh_inserted()), (delta.deleted, delta.weigh_deleted())):
        if isinstance(quads, QuadLines):
            for count in quads.count_by_graph().values():
                small_count = min(count, _MAX_QUADS_OF_SMALL_GRAPH)
                needed_bytes += count * _GROUPING_BYTES_PER_QUAD + small_count * _GROUPING_BYTES_PER_QUAD_OF_SMALL_GRAPH
        else:
            needed_bytes += (weight - len(quads)) * BYTES_PER_QUAD * _COPIES_OF_SERIALIZED_TEXT
    return needed_bytes


def _compute_share_of_batch(count: int) -> float:
    return LINES_PER_BATCH / max(count, LINES_PER_BATCH)


def _measure_long_text(delta: QuadDelta) -> int:
    return (delta.weigh() - _count_quads(delta)) * BYTES_PER_QUAD


def _measure_long_insertions(delta: QuadDelta) -> int:
    return (delta.weigh_inserted() - len(delta.inserted)) * BYTES_PER_QUAD


def _count_deleted_outside(delta: QuadDelta, graphs: Collection[GraphName]) -> int:
    return sum(count for graph, count in count_by_graph(delta.deleted).items() if graph not in graphs)


def _count_quads(delta: QuadDelta) -> int:
    return len(delta.inserted) + len(delta.deleted)
