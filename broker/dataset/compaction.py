"""Compaction of the in-memory store, in which Oxigraph never frees a deleted quad.

Updates continue during a compaction:

1. The compactor starts to record the deltas that are written.
2. It copies the live quads into a new store.
3. It replays the recorded deltas on the copy until only a few are left. A delta that the copy already has does no harm.
4. It takes the locks, replays the remaining deltas, and swaps the stores. Only this step blocks the core thread.
5. It frees the old store later, preferably during a pause in the updates. Freeing takes Oxigraph 0.4 to 2 microseconds
   per quad, and holds the GIL throughout, whichever of its objects has the last reference.
"""

from __future__ import annotations

import time
from collections import deque
from pathlib import Path

import pyoxigraph

from triplewire.broker.model import QuadDelta

from .current_store import OxigraphStoreHolder
from .delta_writer import write_delta

_MAX_DELTAS_DURING_STORE_SWAP = 16
# The old store is freed after a pause in the updates of this length, or after the maximum wait.
_IDLE_BEFORE_FREEING_OLD_STORE_S = 0.5
_MAX_WAIT_TO_FREE_OLD_STORE_S = 60.0


class MemoryStoreCompactor:
    """A compactor that frees deleted quads by replacing the in-memory store with a fresh copy.

    Attributes:
        deltas_written_during_copy: During a compaction, the queue to which writers append each delta while they hold
            `write_lock`. None at other times.
        old_store: The replaced store, until it is freed.
    """

    def __init__(self, store_holder: OxigraphStoreHolder, scratch_directory: Path | None) -> None:
        self._store_holder = store_holder
        self._scratch_directory = scratch_directory
        self.deltas_written_during_copy: deque[QuadDelta] | None = None
        self.old_store: pyoxigraph.Store | None = None
        self._store_swapped_at = 0.0

    def compact(self) -> float:
        """Replace the store with a compact copy, and return for how many seconds the swap blocked the core thread.

        Raises:
            StoreError: The copy failed. The store is unchanged.
        """
        current = self._store_holder
        self.old_store = None
        with current.write_lock:
            missed_deltas = self.deltas_written_during_copy = deque()
        try:
            copy = current.make_compacted_copy(self._scratch_directory)
            while len(missed_deltas) > _MAX_DELTAS_DURING_STORE_SWAP:
                current.raise_if_closing()
                write_delta(copy, missed_deltas.popleft())
            started_at = time.monotonic()
            with current.store_lock, current.write_lock:
                for delta in missed_deltas:
                    write_delta(copy, delta)
                self.deltas_written_during_copy = None
                self.old_store = current.store
                self._store_swapped_at = time.monotonic()
                current.replace_store(copy)
            return time.monotonic() - started_at
        finally:
            with current.write_lock:
                self.deltas_written_during_copy = None

    def free_old_store_if_idle(self, last_write_at: float) -> None:
        """Free the replaced store if the updates have paused, or if it has waited too long for a pause."""
        now = time.monotonic()
        if (
            now - last_write_at > _IDLE_BEFORE_FREEING_OLD_STORE_S
            or now - self._store_swapped_at > _MAX_WAIT_TO_FREE_OLD_STORE_S
        ):
            self.old_store = None
