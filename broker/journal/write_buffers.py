"""A bound on the memory in which an on-disk store collects a long run of writes."""

from __future__ import annotations

from triplewire.broker.runtime.memory import measure_buffer_limit
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

# RocksDB holds each quad once for each of its three or six indexes.
_BUFFER_BYTES_PER_TEXT_BYTE = 5
_TEXT_BYTES_PER_CHECK = 2 * 1024 * 1024
_BULK_LOADER_BYTES_PER_TEXT_BYTE = 10
MIN_BULK_PORTION_BYTES = 4 * 1024 * 1024  # smaller portions would leave too many files to merge


def measure_bulk_portion_bytes() -> float:
    """Return how much N-Quads text one call of Oxigraph's bulk loader may get with the memory that is free."""
    return measure_buffer_limit() / _BULK_LOADER_BYTES_PER_TEXT_BYTE


class WriteBufferLimiter:
    """A counter of the N-Quads that a store has taken, which flushes the store before its buffers get too large.

    Left alone, RocksDB buffers several gigabytes. A flush of an in-memory store does nothing.
    """

    def __init__(self, store: OxigraphStore) -> None:
        self._store = store
        self._unflushed_bytes = 0
        self._next_check_bytes = _TEXT_BYTES_PER_CHECK

    def record_write(self, text_bytes: int) -> None:
        """Count the text of some quads that were inserted or deleted, and flush the store if necessary.

        Raises:
            OSError: The flush failed.
        """
        self._unflushed_bytes += text_bytes
        if self._unflushed_bytes < self._next_check_bytes:
            return
        if self._unflushed_bytes * _BUFFER_BYTES_PER_TEXT_BYTE > measure_buffer_limit():
            self._store.flush()
            self._unflushed_bytes = 0
        self._next_check_bytes = self._unflushed_bytes + _TEXT_BYTES_PER_CHECK
