"""The dataset as other packages see it: a store to read, and one method that applies a delta atomically.

A delta is written in one of three ways:

- Without a data directory, it goes only into the in-memory store.
- With a data directory, it goes into the journal and then into the store (durability/persistence.py).
- If several brokers share a journal, it goes into the store and into a queue for that journal
  (durability/shared_journal_queue.py).

The store of a follower or a broker on Kafka can be on disk too, as a copy of the journal elsewhere
(copies/disk_copy.py).

The core calls `write_delta` with `store_lock` held, on the core thread or inline on the event loop. One maintenance
thread calls `run_maintenance`, and any thread may call `sync`.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from triplewire.broker.dataset.copies.copy_files import CopyFiles
from triplewire.broker.dataset.copies.disk_copy import DiskCopy
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.costs.write_costs import (
    MAX_WEIGHT_WITHOUT_DISK_CHECK,
    estimate_disk_bytes,
    require_disk_space,
)
from triplewire.broker.dataset.durability.disk_engine import DiskStoreManager
from triplewire.broker.dataset.durability.persistence import DurableWriter, PersistentStorage
from triplewire.broker.dataset.durability.shared_journal_queue import SharedJournalQueue, UncommittedWrite
from triplewire.broker.dataset.maintenance.compaction import MemoryStoreCompactor
from triplewire.broker.dataset.maintenance.rewrite import DiskStoreRewriter
from triplewire.broker.dataset.maintenance.schedule import DatasetMaintenance
from triplewire.broker.dataset.writes.delta_writer import add_implicitly_created_graphs
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.snapshot_writer import SnapshotDraft
from triplewire.broker.model import JournalReplayRequest, QuadDelta, QuadMatcher
from triplewire.broker.readers.forking import acquire_lock_cancelably, run_job_in_forked_process
from triplewire.broker.readers.query import CancelCheck
from triplewire.broker.readers.store_copies import StoreCopier
from triplewire.broker.runtime.deletion_clock import DeletionClock
from triplewire.broker.runtime.file_guard import guard_file
from triplewire.broker.runtime.memory import measure_available_bytes
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .current_store import OxigraphStoreHolder
from .digests import GraphDigests


class RecordListener(Protocol):
    """A consumer of every journal record, which can delay or refuse writes. Only the core thread calls it."""

    def wait_for_room(self) -> None:
        """Block until another record can be taken. Raise `BrokerError` to refuse the write."""

    def record_write(self, delta: QuadDelta, origin: str, sequence: int, time_ms: int) -> None:
        """Take a record that this broker has just written. A shared journal may not have committed it yet."""

    def record_replay(self, request: JournalReplayRequest) -> None:
        """Take a change that replication has just applied."""


class Dataset:
    """The quads of the embedded store, with their journal and their maintenance.

    Attributes:
        store_lock: Held by the core while it uses the store. Forks and store replacements wait for it.
        deleted_quad_tracker: The counts of live and dead quads.
        deletion_clock: The clock for all ages after which something is deleted.
        graph_digests: The digests of the graphs' content.
        persistent_storage: The data directory and its journal, or None if the dataset is not persistent.
        disk_copy: The on-disk store of a follower or a broker on Kafka, or else None.
        shared_journal_queue: The writes on their way to a journal that several brokers share, or None without such a
            journal.
        last_sequence_number: The sequence number of the last record that the dataset has, in its own journal or the one
            it follows.
        record_listener: The recorder of the histories, if there are any.
    """

    def __init__(
        self,
        store: OxigraphStore,
        deleted_quad_tracker: DeletedQuadTracker,
        persistent_storage: PersistentStorage | None = None,
        shared_journal_queue: SharedJournalQueue | None = None,
        deletion_clock: DeletionClock | None = None,
        *,
        copy_files: CopyFiles | None = None,
    ) -> None:
        self.deletion_clock = deletion_clock or DeletionClock()
        self.persistent_storage = persistent_storage
        self._copy_files = copy_files
        deleted_quad_tracker.is_on_disk = self.is_on_disk
        self._store_holder = OxigraphStoreHolder(store, deleted_quad_tracker)
        self.disk_copy = None if copy_files is None else DiskCopy(self._store_holder, copy_files)
        self._durable_writer = (
            None
            if persistent_storage is None
            else DurableWriter(
                self._store_holder, persistent_storage, deleted_quad_tracker.current_quad_count, self.deletion_clock
            )
        )
        self._compactor = MemoryStoreCompactor(
            self._store_holder,
            deleted_quad_tracker,
            None if persistent_storage is None else persistent_storage.directory,
        )
        self._background_read_lock = threading.Lock()
        self._rewriter = None
        if self.disk_store_manager is not None and self.directory is not None:
            self._rewriter = DiskStoreRewriter(
                self._store_holder, self.disk_store_manager, self.directory, self._background_read_lock
            )
            if self.disk_copy is None:
                self._rewriter.dead_terms.resume(deleted_quad_tracker.current_quad_count)
        self._maintenance_scheduler = DatasetMaintenance(
            deleted_quad_tracker, self._compactor, self._durable_writer, self.disk_copy, self._rewriter
        )
        self._maintenance_lock = threading.Lock()
        self._file_check_lock = threading.Lock()
        # These get each delta before it is written, even if the write then fails. Any thread may remove one.
        self.pre_write_listeners: set[Callable[[QuadDelta], None]] = set()
        self._write_listeners: list[Callable[[QuadDelta], None]] = [self._maintenance_scheduler.record_write]
        self.store_lock = self._store_holder.store_lock
        self.deleted_quad_tracker = deleted_quad_tracker
        self.graph_digests = GraphDigests(self._store_holder)
        self.shared_journal_queue = shared_journal_queue
        self.record_listener: RecordListener | None = None
        self.maintenance_stats = self._maintenance_scheduler.stats
        self.last_sequence_number = 0 if persistent_storage is None else persistent_storage.journal.last_sequence_number
        if persistent_storage is not None or copy_files is not None:
            guard_file(self, is_first=True)  # because it locks the directory in which the other files are

    @property
    def store(self) -> OxigraphStore:
        """The current Oxigraph store. Use it for one query or request only, because maintenance replaces it.

        Raises:
            StoreError: The store is closed, or has failed and could not be reopened.
        """
        return self._store_holder.require_store()

    @property
    def disk_store_manager(self) -> DiskStoreManager | DiskCopy | None:
        """The manager of the store's files, or None if the store is in memory."""
        return self.disk_copy if self._durable_writer is None else self._durable_writer.disk_store_manager

    @property
    def directory(self) -> Path | None:
        """The folder with the dataset's files, in which an on-disk store is `store`, or None if there are no files."""
        if self._copy_files is not None:
            return self._copy_files.path
        return None if self.persistent_storage is None else self.persistent_storage.directory

    def require_store_with_files(self) -> OxigraphStore:
        """Return `store` for a caller that also needs its files at their paths, and that holds the write lock.

        Raises:
            StoreError: The store is not open, or its files were deleted or replaced.
        """
        if self.disk_store_manager is not None and (loss := self.disk_store_manager.describe_loss()):
            raise StoreError(loss)
        return self.store

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that finds quads by pattern, through the cache of lookups if the store is in memory.

        Use it for one query or request only, like `store`.

        Raises:
            StoreError: The store is closed, or has failed and could not be reopened.
        """
        cache = self._store_holder.lookup_cache
        return self.store.quads_for_pattern if cache is None else cache.match_quads

    @property
    def is_on_disk(self) -> bool:
        """Whether the Oxigraph store keeps its quads in files instead of in memory."""
        storage = self.persistent_storage
        return self._copy_files is not None or (storage is not None and storage.flush_interval_s is not None)

    @property
    def committed_sequence_number(self) -> int:
        """The sequence number of the last record that other brokers can replicate. Read it on the event loop."""
        last_sequence = self.last_sequence_number  # first, because a write is queued before this number rises
        queue = self.shared_journal_queue
        oldest_write = None if queue is None else queue.oldest_uncommitted_write
        return last_sequence if oldest_write is None else min(last_sequence, oldest_write.sequence_number - 1)

    @property
    def has_forked_reader_processes(self) -> bool:
        """Whether reader processes that are forks of this process read the store."""
        return self._store_holder.has_forked_reader_processes

    @has_forked_reader_processes.setter
    def has_forked_reader_processes(self, value: bool) -> None:
        self._store_holder.has_forked_reader_processes = value

    def open_store_copier(self, store_path: Path) -> StoreCopier:
        """Return the source of an on-disk store's files for reader processes, which must then run all queries."""
        holder = self._store_holder
        if holder.store_copier is None:
            holder.store_copier = StoreCopier(store_path, holder.write_lock, self.require_store_with_files)
        return holder.store_copier

    def add_store_replaced_listener(self, on_store_replaced: Callable[[], None]) -> None:
        """Call a function, with both locks held, whenever another store with the same content takes over."""
        self._store_holder.store_replaced_callbacks.append(on_store_replaced)

    def add_change_listener(
        self, on_write: Callable[[QuadDelta], None], on_store_replaced: Callable[[], None] | None = None
    ) -> None:
        """Register callbacks for changes of the dataset.

        Args:
            on_write: Called on the core thread with each delta, after it is written and before any client is notified.
            on_store_replaced: Called, with `store_lock` held, when another store with the same content takes over.
        """
        self._write_listeners.append(on_write)
        if on_store_replaced is not None:
            self.add_store_replaced_listener(on_store_replaced)

    def remove_change_listener(self, on_write: Callable[[QuadDelta], None]) -> None:
        """Stop calling a function from `add_change_listener`. Call this on the core thread, between writes."""
        self._write_listeners.remove(on_write)

    def ensure_writable(self) -> None:
        """Raise unless the dataset accepts writes, after trying to reopen an on-disk store that has failed.

        Call this before computing an update's delta, because a failed store may be out of date.

        Raises:
            StoreError: The store has failed and can't be reopened yet.
            NotTheJournalWriter: Another broker is the writer.
        """
        if self.shared_journal_queue is not None:
            self.shared_journal_queue.check_is_writer()
        disk_engine = self.disk_store_manager
        if disk_engine is not None and disk_engine.needs_reopening:
            with self._store_holder.write_lock:
                disk_engine.reopen()

    def reopen_failed_store(self) -> None:
        """Reopen an on-disk copy that has failed, or raise `StoreError`. Not for the core thread."""
        with self.store_lock, self._store_holder.write_lock:
            if self.disk_copy is not None and self.disk_copy.needs_reopening:
                self.disk_copy.reopen()

    def write_delta(self, delta: QuadDelta, client: str = "") -> None:
        """Apply a delta atomically, and notify the listeners. `client` is the origin that the journal records.

        Raises:
            MalformedRequest: A term can't be written as N-Quads. Nothing has changed.
            NotEnoughMemory: The write does not fit into memory. Nothing has changed.
            NotTheJournalWriter: Another broker is the writer. Nothing has changed.
            Overloaded: The record listener has no room. Nothing has changed.
            StoreError: The delta can't be written. Nothing has changed.
        """
        listener = self.record_listener
        if listener is not None:
            listener.wait_for_room()
        self._write_and_notify(delta, lambda: self._write_to_store_and_journal(delta, client))
        if listener is not None:
            journal = self.shared_journal_queue if self.persistent_storage is None else self.persistent_storage.journal
            assert journal is not None, "there are no records without a journal"
            listener.record_write(delta, client, self.last_sequence_number, journal.last_record_time_ms)

    def apply_replicated_delta(self, delta: QuadDelta, sequence: int, *, allow_gap: bool = False) -> None:
        """Apply the delta of another broker's journal record. The dataset must not have a journal of its own.

        Unless `allow_gap` is set, `sequence` must be the next sequence number.

        Raises:
            NotEnoughMemory: The write does not fit into memory. Nothing has changed.
            StoreError: The record is out of order, or can't be written. Nothing has changed.
        """
        assert self.persistent_storage is None
        if sequence != self.last_sequence_number + 1 and not allow_gap:
            raise StoreError(f"record {sequence} does not follow record {self.last_sequence_number}")
        if delta:
            self._write_and_notify(delta, lambda: self._write_to_store(delta))
        self.last_sequence_number = sequence

    def _write_and_notify(self, delta: QuadDelta, write: Callable[[], None]) -> None:
        """Call `write` to apply a delta, and pass the delta to the digests, a running compaction and the listeners."""
        holder = self._store_holder
        holder.check_memory(delta)
        if self.deleted_quad_tracker.is_on_disk and delta.weigh() > MAX_WEIGHT_WITHOUT_DISK_CHECK:
            self._prepare_disk_for(delta)
        for listener in self.pre_write_listeners.copy():
            listener(delta)
        with self.graph_digests.track_write(delta):
            with holder.write_lock:
                if holder.store_copier is None:
                    write()
                else:
                    self._write_isolated_from_readers(holder.store_copier, delta, write)
                (self._rewriter or self._compactor).record_write(delta)
            for listener in self._write_listeners:
                listener(delta)

    def _prepare_disk_for(self, delta: QuadDelta) -> None:
        """Raise `StoreError` unless the on-disk store is writable, and has room for a delta."""
        manager, directory = self.disk_store_manager, self.directory
        assert manager is not None
        assert directory is not None
        if manager.needs_reopening:
            with self._store_holder.write_lock:
                manager.reopen()
        require_disk_space(directory / "store", estimate_disk_bytes(delta))

    def _write_isolated_from_readers(self, copier: StoreCopier, delta: QuadDelta, write: Callable[[], None]) -> None:
        """Call `write` so that the reader processes of an on-disk store see all of a delta or none of it."""
        if self._store_holder.needs_batches(delta):
            with copier.serve_checkpoint():
                write()
        else:
            write()
        copier.report_write(delta)

    def _write_to_store_and_journal(self, delta: QuadDelta, client: str) -> None:
        if self.shared_journal_queue is not None:
            change = self.shared_journal_queue.encode_write_as_record(
                add_implicitly_created_graphs(self.store, delta), self.last_sequence_number + 1, client
            )
            if self.disk_copy is not None:
                self.disk_copy.write_watermark(change.sequence_number, str(change.records_checksum), is_confirmed=False)
            try:
                self._write_to_store(delta)
            except StoreError:
                if self.disk_copy is not None:
                    witness = str(self.shared_journal_queue.records_checksum)
                    self.disk_copy.withdraw_watermark(self.last_sequence_number, witness)
                raise
            self.shared_journal_queue.add(change)
            self.last_sequence_number = change.sequence_number
        elif self._durable_writer is not None:
            self.last_sequence_number = self._durable_writer.write(delta, client)
        else:
            self._store_holder.apply_delta(delta)

    def _write_to_store(self, delta: QuadDelta) -> None:
        if self.disk_copy is None:
            self._store_holder.apply_delta(delta)
        else:
            self.disk_copy.write(delta)

    def give_up_writer_role(self) -> list[UncommittedWrite]:
        """Stop accepting writes. Return the writes that the shared journal may lack, newest first, to be undone."""
        assert self.shared_journal_queue is not None
        with self._store_holder.write_lock:
            self.shared_journal_queue.lose_writer_role()
            return self.shared_journal_queue.take_uncommitted_writes()[::-1]

    def set_initial_store(self, store: OxigraphStore, quad_count: int, sequence: int, deleted_bytes: int = 0) -> None:
        """Replace the empty store with one that was filled from another broker's journal, before the first request.

        `deleted_bytes` is the size of the N-Quads that were deleted from it on the way.
        """
        self._store_holder.store = store
        tracker = self.deleted_quad_tracker
        tracker.record_compaction(tracker.deleted_quad_count, tracker.deleted_weight)
        tracker.current_quad_count = quad_count
        self.last_sequence_number = sequence
        if self._rewriter is not None:
            self._rewriter.dead_terms.resume(quad_count, deleted_bytes)
        self.warn_of_long_pause()

    def warn_of_long_pause(self) -> None:
        """Log a warning if the dataset is in memory, and so large that a compaction pauses the broker for long."""
        self._maintenance_scheduler.warn_of_long_pause()

    @property
    def last_record_time_ms(self) -> int:
        """The time of the last record of the journal that this broker writes, or 0 if there is none."""
        if self.persistent_storage is not None:
            return self.persistent_storage.journal.last_record_time_ms
        return 0 if self.shared_journal_queue is None else self.shared_journal_queue.last_record_time_ms

    @property
    def requires_sync_before_response(self) -> bool:
        """Whether a write must be made durable with `sync` before the client gets its response."""
        return self.shared_journal_queue is not None or (
            self.persistent_storage is not None and self.persistent_storage.config.fsync == "always"
        )

    def sync(self) -> None:
        """Make the writes so far durable, unless the settings leave that to the operating system.

        Raises:
            StoreError: The disk failed. No write is accepted until `run_maintenance` has recovered the journal.
            UpdateOutcomeUnknown: Another broker has become the writer.
        """
        if self.shared_journal_queue is not None:
            self.shared_journal_queue.sync()
        if self.persistent_storage is not None and self.is_sync_due():
            self.persistent_storage.journal.sync()

    def release_records(self) -> None:
        """Make the writes so far durable, if the broker's own journal does that before each response.

        Raises:
            StoreError: The disk failed.
        """
        if (storage := self.persistent_storage) is not None:
            storage.journal.release_committed_records()

    def is_sync_due(self) -> bool:
        """Return whether the journal has writes to sync. This does not block, and any thread may call it."""
        return self.persistent_storage is not None and self.persistent_storage.journal.is_sync_due()

    def is_maintenance_due(self) -> bool:
        """Return whether `run_maintenance` may have work. This does not block, and any thread may call it."""
        return not self._store_holder.is_closing and self._maintenance_scheduler.is_due()

    def run_maintenance(self) -> None:
        """Run the background tasks that are due, which may take long. Failures are logged, and retried later."""
        with self._maintenance_lock:
            if not self._store_holder.is_closing:
                self._maintenance_scheduler.run_due_tasks()

    def restore_if_lost(self) -> str:
        """Implement `GuardedFile`: write a snapshot if the data directory no longer has the whole dataset."""
        with self._file_check_lock:
            if self.disk_copy is not None:
                return "" if self._store_holder.is_closing else self.disk_copy.restore_if_lost()
            writer = self._durable_writer
            if writer is None or not writer.may_have_lost_files():
                return ""
            with self._maintenance_lock:
                return "" if self._store_holder.is_closing else writer.restore_lost_files()

    def flush(self) -> None:
        """Make the files of an on-disk store durable now. Raise `StoreError` if the disk fails."""
        if self._durable_writer is not None:
            self._durable_writer.flush_store()

    def write_snapshot(self) -> int:
        """Write a snapshot now, and return its sequence number. Raise `StoreError` if that is not possible."""
        return self._maintenance_scheduler.write_snapshot()

    def compact(self) -> None:
        """Free the space that deleted quads still take in the store, now. Raise `StoreError` if that fails."""
        self._maintenance_scheduler.compact()

    def write_snapshot_draft(self, directory: Path) -> SnapshotDraft:
        """Write the data files of a snapshot into `directory`, without the manifest. Not for the core thread.

        Raises:
            StoreError: The files can't be written.
        """
        return self._store_holder.write_snapshot_draft(directory, self.store, self.last_sequence_number)

    def read_in_background(
        self, open_snapshot: Callable[[OxigraphStore, CancelCheck], Callable[[], bytes]], check_canceled: CancelCheck
    ) -> bytes:
        """Run a long read beside the writes, in a fork if necessary, and return its result. Not for the core thread.

        `open_snapshot` is called between two writes, and must be quick. It returns the function that does the reading,
        which must call the given check often.

        Raises:
            StoreError: The read failed, or the store was closed.
        """
        holder = self._store_holder

        def check(store: OxigraphStore | None = None) -> None:
            check_canceled()
            holder.raise_if_closing()
            if store is not None and self.is_on_disk and holder.store is not store:
                raise StoreError("the store is being reopened")  # which needs the old one to be closed

        def read_in_fork() -> bytes:
            read = open_snapshot(self.store, lambda: None)  # the parent kills a fork that is canceled
            return read()

        def read_on_this_thread() -> bytes:
            with acquire_lock_cancelably(self.store_lock, check):
                read = open_snapshot(self.store, partial(check, self.store))
            return read()

        with self._background_read_lock:
            if self.has_forked_reader_processes:
                return run_job_in_forked_process(self.store_lock, read_in_fork, check)
            try:
                return read_on_this_thread()
            except StoreError as error:
                description = error.description
            # This is outside `except` because the traceback refers to the store, which `close` must find unused.
            raise StoreError(description)

    def health_problems(self) -> dict[str, str]:
        """Return a description of each current problem, by its name in the health report."""
        writer = self._durable_writer or self.disk_copy
        durability_problems = {} if writer is None else writer.list_health_problems()
        problems = self._maintenance_scheduler.failure_reason_by_task | durability_problems
        if shortage := self._store_holder.memory_floor.describe_problem():
            problems["memory"] = shortage
        if (manager := self.disk_store_manager) is not None and (aside := manager.aside_stores.describe_problem()):
            problems["storage"] = aside
        return problems

    def health(self) -> dict[str, Any]:
        """Return the `dataset` and `journal` sections of the health report."""
        stats, storage = self.maintenance_stats, self.persistent_storage
        report: dict[str, Any] = {
            "dataset": {
                "quads": self.deleted_quad_tracker.current_quad_count,
                "dead": self.deleted_quad_tracker.deleted_quad_count,
                "renewals": stats.compaction_count,
                "renewal_s": round(stats.last_compaction_duration_s, 3),
                "swap_s": round(stats.last_store_swap_duration_s, 4),
                "failures": stats.failure_count,
            }
        }
        if self._rewriter is None:
            report["dataset"]["free_memory_bytes"] = measure_available_bytes()
        else:
            report["dataset"]["dead_bytes"] = self._rewriter.dead_terms.dead_bytes
        if (advice := self._maintenance_scheduler.describe_long_pause()) is not None:
            report["dataset"]["advice"] = advice
        if storage is not None:
            report["journal"] = {
                **asdict(storage.journal.statistics()),
                "snapshots": stats.snapshot_count,
                "snapshot_s": round(stats.last_snapshot_duration_s, 3),
                "free_bytes": storage.free_bytes(),
            }
        return report

    def close(self) -> None:
        """Make all writes durable, and close the files. Closing again does nothing.

        Raises:
            StoreError: The disk failed.
        """
        self._store_holder.is_closing = True
        with self._background_read_lock, self._file_check_lock, self._maintenance_lock:
            if self._rewriter is not None:
                self._rewriter.dead_terms.save_if_changed()
            persistence = self._durable_writer
            self._durable_writer = None
            self.persistent_storage = None
            if persistence is not None:
                with contextlib.closing(persistence):
                    persistence.write_snapshot_before_stop(self.deleted_quad_tracker.current_quad_count)
            if self.disk_copy is not None:
                self.disk_copy.close()
                self.disk_copy = None
            self._store_holder.store = self._compactor.old_store = None
            if self._store_holder.store_copier is not None:
                self._store_holder.store_copier.close()
