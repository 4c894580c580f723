"""The on-disk store of a follower or a broker on Kafka while it serves: writes, flushes, and recovery from failures.

This is the counterpart of durability/disk_engine.py for a broker that has no journal to replay. It keeps the deltas
since the last flush in memory instead. After a failed write, it reopens the files, completes those deltas, and undoes
the rejected one. The watermark covers a rejected delta for as long as the files may have a part of it (copy_files.py),
so a restart repairs the store too.
"""

from __future__ import annotations

import contextlib
import logging
import os
import threading
import time
from collections.abc import Iterator

from triplewire.broker.dataset.current_store import OxigraphStoreHolder
from triplewire.broker.dataset.disk import store_files
from triplewire.broker.dataset.disk.file_exchange import settle_exchange
from triplewire.broker.dataset.disk.store_draft import DiskStoreDraft
from triplewire.broker.dataset.durability.disk_engine import combine_with_undo, discard_if_tainted, reopen_files
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.file_guard import describe_file_loss

from .copy_files import CopyFiles

log = logging.getLogger("triplewire.broker.dataset")

# This bounds the memory of the unflushed deltas, and the replay after a kill. Long quads count for more.
_MAX_UNFLUSHED_QUADS = 100_000
_QUADS_PER_DELTA = 5  # the fixed cost of a delta, in memory and in a replay
_REOPEN_INTERVAL_S = 1.0


class DiskCopy:
    """A manager of the store in `files`. It has no store until `start`.

    Attributes:
        rebuild_count: The number of times that lost files have been written again.
        aside_stores: The earlier stores that were kept.
    """

    def __init__(self, store_holder: OxigraphStoreHolder, files: CopyFiles) -> None:
        self.files = files
        self.rebuild_count = 0
        self.aside_stores = files.aside_stores
        self._store_holder = store_holder
        self._store_lock_path = files.store_path / "LOCK"  # RocksDB keeps this file open
        self._store_lock_status: os.stat_result | None = None
        self._unflushed_deltas: list[QuadDelta] = []
        self._written_quad_count = self._flushed_quad_count = 0
        self._flush_lock = threading.Lock()
        self._failure = ""
        self._is_damaged = False
        self._rejected_delta: QuadDelta | None = None  # may be in the files all the same
        self._replacement: DiskStoreDraft | None = None
        self._next_reopen_at = 0.0

    def start(self, write_error: str = "") -> None:
        """Watch the files of the store that the dataset has just been given. With `write_error`, it is read-only."""
        self._failure = self._failure or write_error
        self._store_lock_status = self._store_lock_path.stat()

    @property
    def needs_reopening(self) -> bool:
        """Whether the store has failed, and accepts no write until `reopen` succeeds."""
        return bool(self._failure)

    @property
    def is_flush_due(self) -> bool:
        """Whether so much has been written that a flush should not wait for its interval."""
        return self._written_quad_count - self._flushed_quad_count >= _MAX_UNFLUSHED_QUADS

    def check_has_not_failed(self) -> None:
        """Raise `StoreError` if the store must be reopened."""
        if failure := self._failure:
            raise StoreError(failure)

    def list_health_problems(self) -> dict[str, str]:
        """Return a description of each current problem, by its name in the health report."""
        return {"updates": failure} if (failure := self._failure) else {}

    def write_watermark(self, sequence: int, witness: str, *, is_confirmed: bool = True, sync: bool = False) -> None:
        """State that the store is about to get the records up to `sequence`. No earlier write may be in progress.

        Raises:
            StoreError: The watermark can't be written, or must still cover a rejected delta.
        """
        self.check_has_not_failed()
        self.files.write_watermark(sequence, witness, is_confirmed=is_confirmed, sync=sync)

    def withdraw_watermark(self, sequence: int, witness: str) -> None:
        """Lower the watermark to `sequence` after a writer's own write has failed, which Kafka will never confirm.

        The caller holds the write lock. The watermark stays if the files may have a part of that write.
        """
        rejected = self._rejected_delta  # Only a new opening shows whether RocksDB's log has it.
        if (
            rejected is None
            or discard_if_tainted(store_files.open_read_only(self.files.store_path), rejected) is not None
        ):
            with contextlib.suppress(StoreError):
                self.files.lower_watermark(sequence, witness)

    def write(self, delta: QuadDelta) -> None:
        """Write a delta that the watermark covers. The caller holds both locks of the store.

        Raises:
            StoreError: The delta could not be written. No reader sees a part of it.
        """
        if self._failure:
            self.reopen()
        try:
            self._store_holder.apply_delta(delta)
        except BaseException as error:  # includes a panic inside Oxigraph
            self._record_failure(str(error) or repr(error))
            if not self._store_holder.fall_back_to_checkpoint(delta):
                self._rejected_delta = delta
                self._store_holder.replace_store(discard_if_tainted(self._store_holder.store, delta))
            raise
        self._unflushed_deltas.append(delta)
        self._written_quad_count += _QUADS_PER_DELTA + delta.weigh()

    def _record_failure(self, description: str) -> None:
        if self._is_damaged:
            return
        self._failure = description
        if "Corruption" in description:  # Oxigraph has no class for this status of RocksDB
            self._is_damaged = True
            self._failure += f"; restart the broker, which then rebuilds {self.files.store_path}"
            with contextlib.suppress(StoreError):  # the next run then finds the damage again
                self.files.invalidate()

    def reopen(self) -> None:
        """Reopen the files after a failure. The caller holds both locks of the store.

        Raises:
            StoreError: The files are not writable yet. If possible, the store stays readable.
        """
        is_waiting_for_copy = self._replacement is None and self.has_lost_files()
        if self._is_damaged or is_waiting_for_copy or time.monotonic() < self._next_reopen_at:
            raise StoreError(self._failure)
        try:
            self._reopen_files()
        except (StoreError, OSError, RuntimeError) as error:
            self._record_failure(str(error))
        else:
            self._failure = ""
            log.warning("reopened the store after a failure")
            return
        # This is outside `except` because the exception refers to the store, which keeps its files open.
        self._next_reopen_at = time.monotonic() + _REOPEN_INTERVAL_S
        raise StoreError(self._failure)

    def _reopen_files(self) -> None:
        holder, path = self._store_holder, self.files.store_path
        settle_exchange(path)
        if holder.restore_checkpoint():
            self.files.forget_missing_tables()
        if self._replacement is None:
            store_files.check_free_space(path)
        else:
            holder.replace_store(None)
            self.files.replace_store(self._replacement.path)
            self._replacement.close()
            self._replacement = None
            self.rebuild_count += 1
            self.start()
        self.files.note_writing()
        records = (JournalRecord.from_delta(delta, 0, 0, "") for delta in self._unflushed_deltas.copy())
        reopen_files(holder, path, combine_with_undo(records, self._rejected_delta))
        self._rejected_delta = None

    def flush(self) -> None:
        """Make all writes so far durable. Raise `StoreError` if the disk fails."""
        with self._flush_lock:
            self.check_has_not_failed()
            delta_count, quad_count = len(self._unflushed_deltas), self._written_quad_count
            with self._record_errors("flushing the store failed"):
                self._store_holder.require_store().flush()
            del self._unflushed_deltas[:delta_count]
            self._flushed_quad_count = quad_count

    def set_copy_aside(self) -> None:
        """Keep the present dataset in a folder of its own. Raise `StoreError` if the disk fails."""
        with self._store_holder.write_lock, self._record_errors("setting the store aside failed"):
            self.check_has_not_failed()
            self.aside_stores.copy_in(self._store_holder.require_store())

    def compact(self) -> None:
        """Make RocksDB drop the tombstones of deleted quads. Raise `StoreError` if the disk fails."""
        with self._record_errors("compacting the store failed"):
            self._store_holder.require_store().optimize()

    def needs_recovery(self) -> bool:
        """Implement `StoreOwner`."""
        return self.needs_reopening or self.has_lost_files()

    @contextlib.contextmanager
    def allow_other_files(self) -> Iterator[None]:
        """Implement `StoreOwner`. Flushes and checkpoints wait for the end of the block."""
        with self._flush_lock, self.files.suspend_inventory():
            yield

    def record_rewrite(self, failure: str) -> None:
        """Implement `StoreOwner`."""
        if failure:
            self._record_failure(failure)
        else:
            self._unflushed_deltas.clear()
            self._flushed_quad_count = self._written_quad_count

    @contextlib.contextmanager
    def _record_errors(self, summary: str) -> Iterator[None]:
        try:
            yield
        except (OSError, RuntimeError) as error:
            failure = store_files.make_store_error(summary, error)
            self._record_failure(failure.description)
            raise failure from error

    def describe_loss(self) -> str:
        """Say that the store's folder was deleted or replaced, or return "" if it is still the same."""
        status = self._store_lock_status
        if status is None or not describe_file_loss(self._store_lock_path, status):
            return ""
        return f"{self.files.store_path} was deleted or replaced"

    def has_lost_files(self) -> bool:
        """Return whether the store's folder was deleted or replaced, and is not written again yet."""
        return bool(self.describe_loss())

    def restore_if_lost(self) -> str:
        """Implement `GuardedFile`: copy the open store into new files if its own are gone."""
        loss = self.files.restore_if_lost()
        if not (store_loss := self.describe_loss()):
            return loss
        holder = self._store_holder
        with holder.store_lock, holder.write_lock:
            self._failure = self._failure or store_loss
            if self._replacement is None:
                self._replacement = self._copy_open_store(store_loss)
            self.reopen()
        return store_loss

    def _copy_open_store(self, loss: str) -> DiskStoreDraft:
        draft = DiskStoreDraft(self.files.path)
        try:
            draft.copy_from(self._store_holder.require_store())
            draft.finish()
        except StoreError as error:
            draft.close()
            raise StoreError(f"{loss}, and {error}; restart the broker, which then rebuilds it") from error
        return draft

    def close(self) -> None:
        """Flush and close the store, and release the directory. A failure loses nothing, and is only logged."""
        is_flushed = False
        if self._store_lock_status is not None:
            try:
                self.flush()
                is_flushed = True
            except StoreError as error:
                log.warning("the next start will replay more records: %s", error.description)
        self._store_holder.store = None  # Oxigraph has no `close`: the files close with the last reference.
        self.files.close(is_store_flushed=is_flushed)
