"""The memory and the disk space that writing a delta takes, which are checked before anything changes.

The delta itself is in memory by then. The figures are measured with Oxigraph 0.5, and count by weight (`weigh_quads`).
"""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

from pyoxigraph import DefaultGraph

from triplewire.broker.errors import StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.quad_sets import BYTES_PER_QUAD, count_by_graph

from .churn import DeletedQuadTracker
from .delta_writer import needs_sparql

# The reserve of `broker/runtime/memory.py` covers a lighter write.
MAX_UNCHECKED_WEIGHT = 1000
# A heavier write of an on-disk store is divided into batches.
MAX_WEIGHT_IN_ONE_TRANSACTION = 20_000

_QUADS_PER_BATCH = 256
# The memory of a transaction for each quad, and for each byte by which the quads' text exceeds the ordinary length.
_INSERTION_BYTES = 950, 4
_SPARQL_UPDATE_BYTES = 2300, 7
_BYTES_PER_QUAD_OF_NAMED_GRAPH_ON_DISK = 900  # for three further indexes
# The readers of a large delta group it by predicate, after the write.
_GROUPING_BYTES_PER_QUAD = 12
# A quad whose terms the store has already takes this much. So this refuses only what certainly does not fit, and the
# write checks the rest as it goes.
MIN_STORED_BYTES_PER_QUAD = 280
_DISK_BYTES_PER_QUAD = 170


def estimate_memory_in_place(delta: QuadDelta, tracker: DeletedQuadTracker) -> float:
    """Return the least memory that `write_delta_without_isolation` takes in an in-memory store."""
    new_count = max(len(delta.inserted) - tracker.deleted_quad_count, 0)  # a dead quad is reused
    return new_count * MIN_STORED_BYTES_PER_QUAD + _count_quads(delta) * _GROUPING_BYTES_PER_QUAD


def estimate_memory_in_batches(delta: QuadDelta) -> float:
    """Return the memory that a `BatchWriter` takes."""
    count = _count_quads(delta)
    batch_bytes = _estimate_transaction(count, delta.weigh(), _SPARQL_UPDATE_BYTES) * min(_QUADS_PER_BATCH / count, 1)
    return batch_bytes + count * _GROUPING_BYTES_PER_QUAD


def estimate_memory_in_one_transaction(delta: QuadDelta, *, is_on_disk: bool) -> float:
    """Return the memory that `write_delta` takes."""
    count, weight = _measure_written_quads(delta)
    needed_bytes = _estimate_transaction(
        count, weight, _SPARQL_UPDATE_BYTES if needs_sparql(delta) else _INSERTION_BYTES
    )
    if is_on_disk:
        default_count = sum(count_by_graph(quads).get(DefaultGraph(), 0) for quads in (delta.inserted, delta.deleted))
        needed_bytes += (_count_quads(delta) - default_count) * _BYTES_PER_QUAD_OF_NAMED_GRAPH_ON_DISK
    return needed_bytes


def check_disk_space(store_path: Path, delta: QuadDelta) -> None:
    """Raise `StoreError` if the disk certainly lacks the space that the store needs for a delta."""
    count, weight = _measure_written_quads(delta)
    needed_bytes = count * _DISK_BYTES_PER_QUAD + (weight - count) * BYTES_PER_QUAD
    with contextlib.suppress(OSError):  # a lost folder is for the write to handle
        if shutil.disk_usage(store_path).free < needed_bytes:
            raise StoreError(
                f"No space left on device: this write takes at least {needed_bytes / 1e6:.0f} MB in {store_path}; "
                "nothing has changed"
            )


def _estimate_transaction(count: int, weight: int, costs: tuple[int, int]) -> int:
    bytes_per_quad, bytes_per_text_byte = costs
    return count * bytes_per_quad + (weight - count) * BYTES_PER_QUAD * bytes_per_text_byte


def _measure_written_quads(delta: QuadDelta) -> tuple[int, int]:
    """Return the number and the weight of a delta's quads, without those that clearing the default graph removes."""
    if DefaultGraph() not in delta.emptied_graphs:
        return _count_quads(delta), delta.weigh()
    other_count = len(delta.deleted) - count_by_graph(delta.deleted).get(DefaultGraph(), 0)
    return len(delta.inserted) + other_count, delta.weigh_inserted() + other_count


def _count_quads(delta: QuadDelta) -> int:
    return len(delta.inserted) + len(delta.deleted)
