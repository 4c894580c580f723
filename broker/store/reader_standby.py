"""The reader processes that answer queries while a large write holds the lock of an in-memory store.

A process is forked under that lock, so it must be ready in advance. The first processes show the dataset before the
write, until the store has all of it. The pool then stops them, so no query sees the old state after the new one. The
next processes serve while the core notifies subscribers.

An on-disk store needs none of this, because its processes can start at any time (`broker/readers/store_copies.py`).
"""

from __future__ import annotations

import math
import time
from functools import partial

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.model import QuadDelta
from triplewire.broker.readers.pool import ReaderProcessPool

_MAX_SHORT_WRITE_QUADS = 20_000
# A write of this size takes about half a second. A client that has been idle can wait for that long.
_MAX_MEDIUM_WRITE_QUADS = 100_000


class ReaderStandby:
    """The rule for when to fork reader processes before and after a write."""

    def __init__(self, dataset: Dataset, pool: ReaderProcessPool) -> None:
        self._pool = pool
        self._last_write_at = -math.inf  # of a write that was not short
        # A compaction can replace the store in the middle of a large write, which stops all reader processes too.
        dataset.add_change_listener(self._record_write, partial(pool.prepare_idle_processes, min_count=0))

    def prepare_for_write(self, delta: QuadDelta) -> None:
        """Fork processes if a delta is large, or if it is medium and a client has queried since the last such one."""
        quad_count = len(delta.inserted) + len(delta.deleted)
        if quad_count > _MAX_SHORT_WRITE_QUADS and (
            quad_count > _MAX_MEDIUM_WRITE_QUADS or self._pool.last_query_at > self._last_write_at
        ):
            self._pool.prepare_idle_processes(min_count=1)

    def _record_write(self, delta: QuadDelta) -> None:
        if len(delta.inserted) + len(delta.deleted) > _MAX_SHORT_WRITE_QUADS:
            self.prepare_for_write(delta)
            self._last_write_at = time.monotonic()
