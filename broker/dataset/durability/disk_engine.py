"""The on-disk store while the broker runs: writes, flushes, and recovery from failures.

After a failure such as a full disk, RocksDB accepts no write until its files are reopened. A write that RocksDB
rejected may still be in its log, and become visible on reopening at the latest. Recovery therefore has three steps:

1. Delete the position file, so that a restart rebuilds the store instead of trusting it. If the rejected delta is
   already visible, stop serving reads.
2. Reopen the files. Queries read them through a read-only store meanwhile, and for as long as this step fails.
3. Complete the journal's records after the last position that was known to be flushed, and undo the rejected delta.

A large write can fail after some of its batches. The files then go back to a checkpoint (disk/checkpoint_restore.py),
and have no rejected delta.

If the store's folder was deleted or replaced, step 2 rebuilds it from the newest snapshot and the journal.
"""

from __future__ import annotations

import contextlib
import gc
import logging
import os
import time
from collections.abc import Iterable
from pathlib import Path

from triplewire.broker.dataset.current_store import OxigraphStoreHolder
from triplewire.broker.dataset.directory.own_files import remove_store
from triplewire.broker.dataset.directory.quad_count import QuadCount, write_quad_count
from triplewire.broker.dataset.disk import store_files
from triplewire.broker.dataset.disk.file_exchange import settle_exchange
from triplewire.broker.dataset.disk.store_aside import AsideStores
from triplewire.broker.errors import JournalDamaged, NotEnoughMemory, StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.recovery import NetDatasetChange, recover
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.file_guard import describe_file_loss
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

log = logging.getLogger("triplewire.broker.dataset")

# After a failed reopening, wait this many times as long as it took. It then uses at most a fifth of the core's time.
_REOPEN_DELAY_TO_DURATION_RATIO = 4


def discard_if_tainted(store: OxigraphStore | None, rejected: QuadDelta | None) -> OxigraphStore | None:
    """Return `store`, or None if it shows any part of a delta whose write has failed."""
    if store is None or rejected is None:
        return store
    try:
        is_tainted = any(quad in store for quad in rejected.inserted) or any(
            quad not in store for quad in rejected.deleted
        )
    except (OSError, RuntimeError):
        return None
    return None if is_tainted else store


def combine_with_undo(records: Iterable[JournalRecord], rejected: QuadDelta | None) -> NetDatasetChange:
    """Return the effect of some records, followed by the undoing of a delta whose write has failed."""
    change = store_files.combine_records(records)
    if rejected is not None:
        change.apply_record(JournalRecord.from_delta(rejected.inverse(), 0, 0, ""))
    return change


def reopen_files(holder: OxigraphStoreHolder, path: Path, change: NetDatasetChange) -> None:
    """Close a failed store, open its files for writing, and complete `change`. The caller holds both locks.

    Raises:
        StoreError: The files are not writable yet. They stay readable if they have the whole change.
    """
    holder.store = _open_read_only_if_complete(path, change)
    gc.collect()  # the files close when the last reference goes
    try:
        store = store_files.open_store(path)
        store_files.complete_change(store, change)
    except StoreError:
        holder.store = _open_read_only_if_complete(path, change)  # the attempt may have replaced some files
        raise
    holder.store = store


def _open_read_only_if_complete(path: Path, change: NetDatasetChange) -> OxigraphStore | None:
    with contextlib.suppress(OSError, RuntimeError):
        if (store := store_files.open_read_only(path)) is not None and store_files.has_change(store, change):
            return store
    return None


class DiskStoreManager:
    """A manager that writes and flushes the RocksDB files in `DIRECTORY/store`, and reopens them after a failure.

    Attributes:
        needs_reopening: Whether the store has failed, and accepts no write until `reopen` succeeds.
        rebuild_count: The number of times that lost files have been rebuilt.
        aside_stores: The earlier stores that were kept.
    """

    def __init__(
        self, store_holder: OxigraphStoreHolder, directory: Path, journal: Journal, quad_count: QuadCount
    ) -> None:
        self._store_holder = store_holder
        self._directory = directory
        self._journal = journal
        self._quad_count = quad_count
        write_quad_count(directory, quad_count)
        self.needs_reopening = False
        self.rebuild_count = 0
        self.aside_stores = AsideStores(directory / "store")
        self._is_rebuilding = False
        self._next_reopen_at = 0.0
        self._reopen_error_message = ""
        self._last_flushed_sequence_number = -1
        self._failed_write_delta: QuadDelta | None = None  # may be in the files all the same
        # Without a position file, the store's files certainly have the records up to this one.
        self._sequence_number_before_failure = journal.last_sequence_number
        self._store_lock_path = directory / "store" / "LOCK"  # RocksDB keeps this file open
        self._store_lock_status: os.stat_result | None = self._store_lock_path.stat()

    def has_lost_files(self) -> bool:
        """Return whether the store's folder was deleted or replaced, and is not rebuilt yet. This needs no lock."""
        status = self._store_lock_status
        return status is None or bool(describe_file_loss(self._store_lock_path, status))

    def describe_loss(self) -> str:
        """Say that the store's folder was deleted or replaced, or return "" if it is still the same."""
        if not self.has_lost_files():
            return ""
        self._store_lock_status = None  # after closing, another file can get the same inode
        return f"{self._store_lock_path.parent} was deleted or replaced"

    def write(self, delta: QuadDelta) -> None:
        """Write a delta to the store. If a single transaction fails, reopen the store and try once more.

        Raises:
            StoreError: The delta could not be written.
        """
        if self.needs_reopening:
            self.reopen()
        try:
            self._store_holder.apply_delta(delta)
        except StoreError:
            self._record_failed_write(delta)
            if self._store_holder.needs_batches(delta):
                raise
        except BaseException:  # a panic inside Oxigraph rolls back only one transaction
            self._record_failed_write(delta)
            raise
        else:
            return
        # This is outside `except` because the exception refers to the store, which keeps its files open.
        self.reopen()
        try:
            self._store_holder.apply_delta(delta)
        except BaseException:
            self._record_failed_write(delta)
            raise

    def count_committed_quads(self, delta: QuadDelta) -> None:
        """Add the delta of the record that has just been committed to the count that `flush` stores."""
        epoch, _, quads = self._quad_count
        quads += len(delta.inserted) - len(delta.deleted)
        self._quad_count = QuadCount(epoch, self._journal.committed_sequence_number, quads)

    def _record_failed_write(self, delta: QuadDelta) -> None:
        """Remember a delta whose write failed, and distrust the store's files, even on restart, until it is undone."""
        self.needs_reopening = True
        if self._failed_write_delta is not None or self._store_holder.fall_back_to_checkpoint(delta):
            return
        self._failed_write_delta = delta
        position = store_files.read_journal_position(self._directory)
        if position is not None:
            self._sequence_number_before_failure = position.sequence
        store_files.remove_journal_position_file(self._directory)
        self._store_holder.replace_store(discard_if_tainted(self._store_holder.store, delta))

    def reopen(self) -> None:
        """Reopen the store's files after a failure. If they are not writable yet, open them read-only and raise.

        Raises:
            StoreError: The files are not writable yet.
        """
        if time.monotonic() < self._next_reopen_at:
            raise StoreError(self._reopen_error_message)
        path = self._directory / "store"
        settle_exchange(path)
        self._store_holder.restore_checkpoint()
        if self.describe_loss():
            self._rebuild(path)
            return
        try:
            store_files.check_free_space(path)
        except OSError as error:
            raise StoreError(f"the store can't be reopened: {error}") from error
        replay_after = self.read_durable_sequence_number()
        started_at = time.monotonic()
        with self._journal.read(replay_after) as records:
            change = combine_with_undo(records, self._failed_write_delta)
        try:
            reopen_files(self._store_holder, path, change)
        except StoreError as error:
            self._reopen_error_message = error.description
        else:
            self.needs_reopening = False
            self._failed_write_delta = None
            self._last_flushed_sequence_number = -1
            log.warning("reopened the store after a failure")
            return
        self._next_reopen_at = time.monotonic() + _REOPEN_DELAY_TO_DURATION_RATIO * (time.monotonic() - started_at)
        raise StoreError(self._reopen_error_message)

    def read_durable_sequence_number(self) -> int:
        """Return the sequence number of the last record that the store's files certainly contain.

        Reopening the store replays all later records, so the journal must keep them.
        """
        position = store_files.read_journal_position(self._directory)
        return self._sequence_number_before_failure if position is None else position.sequence

    def _rebuild(self, path: Path) -> None:
        loss = self._journal.find_loss()
        if self._journal.write_error_message or (loss is not None and loss.endangers_dataset):
            raise StoreError(f"{path} is lost, and the journal must be restored first")  # from the open store
        started_at = time.monotonic()
        self._store_holder.store = None
        gc.collect()  # the files close when the last reference goes
        try:
            store_files.remove_journal_position_file(self._directory)
            if not self._is_rebuilding:  # Another process may have put its store into the folder.
                self.aside_stores.move_in(path)
            self._is_rebuilding = True
            remove_store(path)
            store = store_files.open_store(path)
            # The record of a write in progress is not committed, and its writer applies it afterwards.
            recover(self._directory, store, self._journal.committed_sequence_number)
            lock_status = self._store_lock_path.stat()
        except (StoreError, JournalDamaged, NotEnoughMemory, OSError) as error:
            self._reopen_error_message = f"{path} is lost, and cannot be rebuilt: {error}"
        else:
            self._store_holder.replace_store(store)
            self.rebuild_count += 1
            self._is_rebuilding = False
            self._store_lock_status = lock_status  # only now, because it releases the queries that wait
            self.needs_reopening = False
            self._failed_write_delta = None
            self._last_flushed_sequence_number = -1
            return
        self._next_reopen_at = time.monotonic() + _REOPEN_DELAY_TO_DURATION_RATIO * (time.monotonic() - started_at)
        raise StoreError(self._reopen_error_message)

    def flush(self) -> None:
        """Make the store's files durable, so that a restart replays only the records after this point.

        Raises:
            StoreError: The disk failed.
        """
        sequence = self._journal.committed_sequence_number
        if sequence == self._last_flushed_sequence_number:
            return
        self._journal.sync()  # the store must not be ahead of the journal
        try:
            self._store_holder.require_store().flush()
            store_files.write_journal_position(self._directory, sequence)
        except (OSError, RuntimeError) as error:  # a read-only store raises RuntimeError
            self.needs_reopening = True
            raise store_files.make_store_error("flushing the store failed", error) from error
        self._last_flushed_sequence_number = sequence
        write_quad_count(self._directory, self._quad_count)

    def compact(self) -> None:
        """Make RocksDB drop the tombstones of deleted quads.

        Raises:
            StoreError: The disk failed.
        """
        try:
            self._store_holder.require_store().optimize()
        except (OSError, RuntimeError) as error:  # a read-only store raises RuntimeError
            self.needs_reopening = True
            raise store_files.make_store_error("compacting the store failed", error) from error

    def needs_recovery(self) -> bool:
        """Implement `StoreOwner`."""
        return self.needs_reopening or bool(self._journal.write_error_message) or self.has_lost_files()

    def allow_other_files(self) -> contextlib.AbstractContextManager[None]:
        """Implement `StoreOwner`. The position file holds for any files, and only the rewrite's thread flushes."""
        return contextlib.nullcontext()

    def record_rewrite(self, failure: str) -> None:
        """Implement `StoreOwner`."""
        self.needs_reopening = bool(failure)

    def record_clean_shutdown(self) -> None:
        """Record that the next start can trust the store's files, unless they may hold part of a failed write."""
        if self._failed_write_delta is not None or self._last_flushed_sequence_number < 0 or self.describe_loss():
            return
        with contextlib.suppress(OSError):  # the next start then treats the stop like a crash
            store_files.write_journal_position(
                self._directory, self._last_flushed_sequence_number, is_clean_shutdown=True
            )
