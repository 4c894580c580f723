"""Compaction of the in-memory store, in which Oxigraph never frees a deleted quad.

Updates continue during a compaction:

1. The compactor starts to record the deltas that are written.
2. It copies the live quads into a new store.
3. It replays the recorded deltas on the copy until only a few are left. A delta that the copy already has does no harm.
4. It takes the locks, replays the remaining deltas, and swaps the stores.
5. It frees the old store later, preferably during a pause in the updates. Freeing takes Oxigraph 0.4 to 2 microseconds
   per quad, and holds the GIL throughout, whichever of its objects has the last reference.

Normally only step 4 blocks the core thread. If the updates outrun the compaction, it takes the store lock earlier, so
that they wait instead of filling the memory. That is why the fork that dumps the store has the broker's own priority.
"""

from __future__ import annotations

import time
from collections import deque
from contextlib import ExitStack
from pathlib import Path

from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.current_store import OxigraphStoreHolder
from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.errors import NotEnoughMemory, StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.quad_sets import BYTES_PER_QUAD
from triplewire.broker.runtime.gc import release_free_memory
from triplewire.broker.runtime.memory import (
    BYTES_TO_GROW_TABLES_PER_QUAD,
    MIN_STORED_BYTES_PER_QUAD,
    Purpose,
    require_memory,
)
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

_MAX_DELTAS_DURING_STORE_SWAP = 16
# The old store is freed after a pause in the updates of this length, or after the maximum wait.
_IDLE_BEFORE_FREEING_OLD_STORE_S = 0.5
_MAX_WAIT_TO_FREE_OLD_STORE_S = 60.0


class MemoryStoreCompactor:
    """A compactor that frees deleted quads by replacing the in-memory store with a fresh copy.

    Attributes:
        old_store: The replaced store, until it is freed.
    """

    def __init__(
        self, store_holder: OxigraphStoreHolder, tracker: DeletedQuadTracker, scratch_directory: Path | None
    ) -> None:
        self._store_holder = store_holder
        self._tracker = tracker
        self._scratch_directory = scratch_directory
        self._missed_deltas: deque[QuadDelta] | None = None  # None except during a compaction
        self._missed_weight = 0
        self.old_store: OxigraphStore | None = None
        self._store_swapped_at = 0.0

    def record_write(self, delta: QuadDelta) -> None:
        """Queue a written delta for the copy, if a compaction is running. The caller holds `write_lock`."""
        if self._missed_deltas is not None:
            self._missed_deltas.append(delta)
            self._missed_weight += delta.weigh()

    def compact(self) -> float:
        """Replace the store with a compact copy, and return for how many seconds that blocked the core thread.

        Raises:
            StoreError: The copy failed, or does not fit into memory. The store is unchanged.
        """
        current, tracker = self._store_holder, self._tracker
        held_locks = ExitStack()
        blocked_at = 0.0
        copied_weight = 0

        def block_core() -> None:
            nonlocal blocked_at
            if not blocked_at:
                blocked_at = time.monotonic()
                held_locks.enter_context(current.store_lock)

        def check_progress(copied_bytes: int = 0) -> None:
            nonlocal copied_weight
            current.raise_if_closing()
            _require_memory_for_copy(tracker.current_quad_count * BYTES_TO_GROW_TABLES_PER_QUAD)
            copied_weight = max(copied_weight, copied_bytes // BYTES_PER_QUAD)
            tracker.copied_weight = max(tracker.copied_weight, copied_weight)
            if self._missed_weight > tracker.tolerated_weight:
                block_core()

        self._free_old_store()
        _require_memory_for_copy(tracker.current_quad_count * MIN_STORED_BYTES_PER_QUAD)
        with current.write_lock:
            missed_deltas = self._missed_deltas = deque()
            self._missed_weight = 0
        try:
            copy = current.make_compacted_copy(self._scratch_directory, check_progress)
            while len(missed_deltas) > _MAX_DELTAS_DURING_STORE_SWAP:
                check_progress()
                BatchWriter(copy).write_delta(missed_deltas.popleft())
            block_core()
            with current.write_lock:
                for delta in missed_deltas:
                    BatchWriter(copy).write_delta(delta)
                self.old_store = current.store
                self._store_swapped_at = time.monotonic()
                current.replace_store(copy)
            tracker.copied_weight = copied_weight
            return time.monotonic() - blocked_at
        finally:
            with held_locks, current.write_lock:
                self._missed_deltas = None

    def free_old_store_if_idle(self, last_write_at: float) -> None:
        """Free the replaced store if the updates have paused, or if it has waited too long for a pause."""
        now = time.monotonic()
        if (
            now - last_write_at > _IDLE_BEFORE_FREEING_OLD_STORE_S
            or now - self._store_swapped_at > _MAX_WAIT_TO_FREE_OLD_STORE_S
        ):
            self._free_old_store()

    def _free_old_store(self) -> None:
        if self.old_store is not None:
            self.old_store = None
            release_free_memory()  # each thread has its own heap, so the next store may not reuse this memory


def _require_memory_for_copy(needed_bytes: int) -> None:
    try:
        require_memory(needed_bytes, Purpose.COMPACTION)
    except NotEnoughMemory as error:
        raise StoreError(error.description) from error
