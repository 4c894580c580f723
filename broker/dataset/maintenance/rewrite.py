"""The rewrite of an on-disk store, which frees the text of deleted terms (dead_terms.py).

It works like a compaction in memory (compaction.py), so queries and updates continue:

1. The rewriter starts to record the deltas that are written.
2. It copies the live quads into a draft below the store's folder, which may be a mount point.
3. It writes the combined effect of the recorded deltas into the draft, until little is left.
4. Between two requests of the core, it takes the locks, writes the rest, and closes both stores.
5. It exchanges the files (disk/file_exchange.py), and opens the store again.

Only steps 4 and 5 hold up updates. After a kill or a failure, the store has either its old files or all new ones. Both
have the same quads at that moment, so the position file and a copy's watermark hold for either.
"""

from __future__ import annotations

import contextlib
import shutil
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from triplewire.broker.dataset.current_store import OxigraphStoreHolder
from triplewire.broker.dataset.disk.store_draft import DiskStoreDraft
from triplewire.broker.dataset.disk.store_files import measure_files, measure_tables
from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.dataset.writes.delta_writer import translate_write_errors
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.recovery import NetDatasetChange
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.gc import release_free_memory
from triplewire.broker.runtime.memory import has_memory
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .dead_terms import DeadTermCounter

_MAX_WEIGHT_DURING_SWAP = 1000
_MAX_WAIT_FOR_SWAP_S = 120.0
_POLL_INTERVAL_S = 0.005
# How long updates wait for the queries on threads that still read the old store, and then run until the next attempt.
_MAX_WAIT_FOR_READERS_S = 0.5
_PAUSE_AFTER_READERS_S = 2.0
_SPARE_DISK_BYTES = 8 * 1024 * 1024  # for the next chunk of the copy, and for updates
_DRAFT_MEMORY_BYTES = 256 * 1024 * 1024  # for a second store, which ends the process if an allocation fails


class StoreOwner(Protocol):
    """The manager of an on-disk store's files, as a rewrite needs it."""

    def needs_recovery(self) -> bool:
        """Return whether the store or its journal has failed, or the store's files are lost."""

    def allow_other_files(self) -> AbstractContextManager[None]:
        """Make a start accept other files with the same quads, and leave the store alone during the block."""

    def record_rewrite(self, failure: str) -> None:
        """Note that the store has new files with all writes so far, or else the `failure` that has left it closed."""


class DiskStoreRewriter:
    """A rewriter of the store in `DIRECTORY/store`. `background_read_lock` is held by each long read of that store.

    Attributes:
        dead_terms: The count of what a rewrite would free.
    """

    def __init__(
        self,
        store_holder: OxigraphStoreHolder,
        owner: StoreOwner,
        directory: Path,
        background_read_lock: threading.Lock,
    ) -> None:
        self.dead_terms = DeadTermCounter(directory)
        self._store_holder = store_holder
        self._owner = owner
        self._store_path = directory / "store"
        self._background_read_lock = background_read_lock
        self._source: weakref.ref[OxigraphStore] | None = None  # None except during a rewrite
        self._missed_deltas: deque[QuadDelta] = deque()
        self._missed_change = NetDatasetChange()  # of earlier ones; it moves into a file if it gets large
        self._missed_weight = 0  # of that change

    def record_write(self, delta: QuadDelta) -> None:
        """Count a written delta, and queue it for the draft if a rewrite is running. The caller holds `write_lock`."""
        self.dead_terms.record_write(delta)
        if self._source is not None:
            self._missed_deltas.append(delta)

    def is_due(self) -> bool:
        """Return whether a rewrite is worthwhile and possible. This reads the sizes of the store's files."""
        if self._owner.needs_recovery() or not self.dead_terms.outweighs_live_data():
            return False
        return has_memory(_DRAFT_MEMORY_BYTES)

    def rewrite(self, on_progress: Callable[[], None]) -> float:
        """Replace the store's files with new ones, and return for how many seconds that held up updates.

        `on_progress` is called often while the quads are copied.

        Raises:
            StoreError: The rewrite failed. The store has the same quads, but may need reopening.
        """
        holder = self._store_holder
        with holder.write_lock:
            # Under the lock, so that each write either precedes the copy or is recorded. The reference is weak, because
            # the store closes only when nothing refers to it.
            self._source = weakref.ref(holder.require_store())
            freed_bytes = self.dead_terms.dead_bytes
        try:
            self._require_room(max(0, measure_tables(self._store_path) - freed_bytes))
            with contextlib.closing(DiskStoreDraft(self._store_path)) as draft:
                draft.copy_in_portions(holder.require_store(), lambda: self._check_progress(draft, on_progress))
                draft.merge_files()
                pause_s = self._catch_up_and_swap(draft)
        finally:
            with holder.write_lock:
                self._source = None
            self._missed_deltas.clear()
            self._missed_change = NetDatasetChange()
            self._missed_weight = 0
            release_free_memory()
        with holder.write_lock:
            # The terms that were deleted during the rewrite may be in the new files, so they still count.
            self.dead_terms.dead_bytes -= freed_bytes
        self.dead_terms.save()
        return pause_s

    def _check_progress(self, draft: DiskStoreDraft, on_progress: Callable[[], None]) -> None:
        on_progress()
        self._collect_missed_deltas()
        self._require_room(measure_files(draft.path.iterdir()))  # Flushing and merging copy them once more.

    def _require_room(self, size: int) -> None:
        """Give up before the disk is full, because updates need it too."""
        needed_bytes = size + _SPARE_DISK_BYTES
        if shutil.disk_usage(self._store_path).free < needed_bytes:
            raise StoreError(
                f"No space left on device: freeing the text of deleted terms takes at least "
                f"{needed_bytes / 1e6:.0f} MB more in {self._store_path}"
            )

    def _collect_missed_deltas(self) -> None:
        """Add the queued deltas to the missed change. Raise `StoreError` if they may not be all that has changed."""
        holder = self._store_holder
        holder.raise_if_closing()
        assert self._source is not None
        if holder.store is not self._source() or self._owner.needs_recovery():
            raise StoreError("the store has failed while it was being rewritten")
        # The core appends meanwhile, so a loop until the queue is empty might never end.
        for _ in range(len(self._missed_deltas)):
            delta = self._missed_deltas.popleft()
            self._missed_change.apply_record(JournalRecord.from_delta(delta, 0, 0, ""))
            self._missed_weight += 1 + delta.weigh()

    def _write_missed_deltas(self, draft: DiskStoreDraft) -> int:
        """Bring the draft up to date, and return the weight of the deltas that this has taken."""
        self._collect_missed_deltas()
        weight = self._missed_weight
        if weight:
            BatchWriter(draft.store).write_change(self._missed_change)
            with translate_write_errors():
                draft.store.flush()
            self._missed_change = NetDatasetChange()
            self._missed_weight = 0
        return weight

    def _catch_up(self, draft: DiskStoreDraft) -> None:
        """Write missed deltas until few are left, or until the updates outrun the draft and so have to wait for it."""
        weight = self._write_missed_deltas(draft)
        while weight > _MAX_WEIGHT_DURING_SWAP:
            earlier_weight = weight
            weight = self._write_missed_deltas(draft)
            if weight >= earlier_weight:
                return

    def _catch_up_and_swap(self, draft: DiskStoreDraft) -> float:
        self._catch_up(draft)
        deadline = time.monotonic() + _MAX_WAIT_FOR_SWAP_S
        while time.monotonic() < deadline:
            with self._try_to_stop_readers() as has_stopped_readers:
                if has_stopped_readers and (pause_s := self._swap_between_requests(draft, deadline)) is not None:
                    return pause_s
            if has_stopped_readers:
                time.sleep(_PAUSE_AFTER_READERS_S)
            self._catch_up(draft)
        raise StoreError("the store's files cannot be exchanged, because long queries keep reading them")

    @contextlib.contextmanager
    def _try_to_stop_readers(self) -> Iterator[bool]:
        if not self._background_read_lock.acquire(timeout=_MAX_WAIT_FOR_READERS_S):
            yield False
            return
        try:
            with self._owner.allow_other_files():
                yield True
        finally:
            self._background_read_lock.release()

    def _swap_between_requests(self, draft: DiskStoreDraft, deadline: float) -> float | None:
        """Exchange the files, and return for how long that held up updates, or None if the store is still in use."""
        holder = self._store_holder
        while time.monotonic() < deadline:
            with holder.store_lock, holder.write_lock:
                if not holder.store_lock.paused_holder_count:  # Such a request may be in the middle of a read.
                    started_at = time.monotonic()
                    return time.monotonic() - started_at if self._swap(draft) else None
            time.sleep(_POLL_INTERVAL_S)
            self._collect_missed_deltas()
            if self._missed_weight > _MAX_WEIGHT_DURING_SWAP:
                self._catch_up(draft)
        return None

    def _swap(self, draft: DiskStoreDraft) -> bool:
        holder = self._store_holder
        self._write_missed_deltas(draft)
        with holder.replacement_lock:
            if not holder.try_to_close_store(_MAX_WAIT_FOR_READERS_S):
                return False
            draft.close_store()
            try:
                with translate_write_errors():
                    holder.adopt_files(draft.path, self._store_path)
            except StoreError as error:
                self._owner.record_rewrite(error.description)
                raise
        self._owner.record_rewrite("")
        return True
