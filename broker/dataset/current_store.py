"""The Oxigraph store that currently holds the dataset, and the locks that guard it.

A compaction, or the reopening of an on-disk store, replaces the store with another object that has the same content.
Readers therefore fetch the store once per query. A replaced store lives as long as a reader refers to it.
"""

from __future__ import annotations

import contextlib
import gc
import os
import pickle
import tempfile
import threading
import time
import weakref
from collections.abc import Callable
from functools import partial
from pathlib import Path

from pyoxigraph import RdfFormat

from triplewire.broker.dataset.costs import write_costs
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.costs.lookup_cache import LookupCache
from triplewire.broker.dataset.costs.memory_floor import MemoryFloor
from triplewire.broker.dataset.disk.checkpoint_restore import restore_checkpoint
from triplewire.broker.dataset.disk.file_exchange import exchange_files, settle_exchange
from triplewire.broker.dataset.disk.store_files import open_read_only
from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.dataset.writes.copying import copy_store, load_nquads_dump
from triplewire.broker.dataset.writes.delta_writer import (
    QUADS_PER_INSERT_BATCH,
    revert_write,
    translate_write_errors,
    write_delta,
    write_delta_without_isolation,
)
from triplewire.broker.errors import NotEnoughMemory, StoreError
from triplewire.broker.journal.snapshot_writer import SnapshotDraft, write_snapshot_draft
from triplewire.broker.model import QuadDelta
from triplewire.broker.readers.forking import INHERITED_FILE_FD, run_job_in_forked_process
from triplewire.broker.readers.store_copies import StoreCopier, get_checkpoint_path
from triplewire.broker.runtime.memory import MAX_UNCHECKED_QUADS, require_memory
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

_DUMP_BUFFER_BYTES = 1024 * 1024
_CLOSING_POLL_INTERVAL_S = 0.005


class StoreClosing(StoreError):
    """Background work on the store has been canceled, because the broker is shutting down."""


class OxigraphStoreHolder:
    """A replaceable reference to the Oxigraph store, shared by the parts of a `Dataset`.

    Attributes:
        lookup_cache: The cache in front of `store`, or None if the store is on disk or closed.
        memory_floor: The check that keeps small writes from using up the memory.
        store_lock: Held by the core thread for a whole request. Forks and store replacements wait for it.
        write_lock: Held while a delta is written. A thread that needs both locks takes `store_lock` first.
        replacement_lock: Held within both other locks while the store is briefly closed. Readers wait for it.
        has_forked_reader_processes: Whether forks of this process read the store. A fork copies locks as they are, so
            no background thread may then enter the store: whatever reads the whole store does so in a fork.
        store_copier: The source of the reader processes' files, if the store is on disk and only they run queries.
        is_closing: Whether the broker is shutting down, which aborts long copies.
        store_replaced_callbacks: Callbacks for the moment at which `store` is replaced.
    """

    def __init__(self, store: OxigraphStore, deleted_quad_tracker: DeletedQuadTracker) -> None:
        self._deleted_quad_tracker = deleted_quad_tracker
        self.memory_floor = MemoryFloor(deleted_quad_tracker)
        self.store_lock = FairLock()
        self.write_lock = threading.Lock()
        self.replacement_lock = threading.RLock()
        self.has_forked_reader_processes = False
        self.store_copier: StoreCopier | None = None
        self.is_closing = False
        self.store_replaced_callbacks: list[Callable[[], None]] = []
        self.lookup_cache: LookupCache | None = None
        self.store = store

    @property
    def store(self) -> OxigraphStore | None:
        """The Oxigraph store, or None after a failure or after closing. A new store gets an empty `lookup_cache`."""
        return self._store

    @store.setter
    def store(self, store: OxigraphStore | None) -> None:
        tracker = self._deleted_quad_tracker
        self._store = store
        self.lookup_cache = (
            None if store is None or tracker.is_on_disk else LookupCache(store, tracker, self.write_lock)
        )

    def require_store(self) -> OxigraphStore:
        """Return the Oxigraph store.

        Raises:
            StoreError: The store is closed, or has failed and could not be reopened.
        """
        store = self._store  # read once, because another thread may close the store
        if store is None:
            with self.replacement_lock:
                store = self._store
        if store is None:
            raise StoreError("the store is not open")
        return store

    def needs_batches(self, delta: QuadDelta) -> bool:
        """Return whether `apply_delta` writes a delta in many transactions, so that a failure can leave a part."""
        return self.store_copier is not None and delta.weigh() > write_costs.MAX_WEIGHT_IN_ONE_TRANSACTION

    def may_refuse_midway(self, delta: QuadDelta) -> bool:
        """Return whether only `apply_delta` finds out if a delta fits into memory."""
        return self.has_forked_reader_processes and len(delta.inserted) > QUADS_PER_INSERT_BATCH

    def check_memory(self, delta: QuadDelta) -> None:
        """Raise `NotEnoughMemory` if `apply_delta` cannot write a delta with the memory that is left."""
        inserted_weight = delta.weigh_inserted()
        is_growing = inserted_weight > write_costs.MAX_UNCHECKED_GROWTH and self.has_forked_reader_processes
        if is_growing or inserted_weight + delta.weigh_deleted() > MAX_UNCHECKED_QUADS:
            self._check_memory_of_large_write(delta)
        self.memory_floor.admit(inserted_weight)

    def _check_memory_of_large_write(self, delta: QuadDelta) -> None:
        tracker = self._deleted_quad_tracker
        if self.has_forked_reader_processes:
            require_memory(write_costs.estimate_memory_in_place(delta, tracker))
        elif self.needs_batches(delta):
            require_memory(write_costs.estimate_memory_in_batches(delta))
        else:
            require_memory(write_costs.estimate_memory_in_one_transaction(delta, is_on_disk=tracker.is_on_disk))

    def apply_delta(self, delta: QuadDelta) -> None:
        """Write a delta so that queries see all of it or none. The caller holds `write_lock`.

        If the delta `needs_batches`, the caller must also be within `StoreCopier.serve_checkpoint`.
        """
        cache = self.lookup_cache
        try:
            if self.has_forked_reader_processes:
                tracker = self._deleted_quad_tracker
                stored_count = tracker.current_quad_count + tracker.deleted_quad_count
                write_delta_without_isolation(self.require_store(), delta, stored_count)
            elif self.needs_batches(delta):
                _write_in_batches(self.require_store(), delta)
            else:
                write_delta(self.require_store(), delta)
            if cache is not None:
                cache.apply_delta(delta)
        except BaseException as error:
            if cache is not None:
                cache.clear()
            if isinstance(error, NotEnoughMemory):
                self._deleted_quad_tracker.record_reverted_insertion(delta)
            raise

    def fall_back_to_checkpoint(self, delta: QuadDelta) -> bool:
        """Serve the state before a delta whose batches have failed, read-only. Return False if there is no such state.

        The caller holds both locks, and must call `restore_checkpoint` before it reopens the store.
        """
        copier = self.store_copier
        if copier is None or not self.needs_batches(delta):
            return False
        with contextlib.suppress(OSError):
            copier.keep_checkpoint()
        if copier.has_kept_checkpoint:
            self.replace_store(open_read_only(get_checkpoint_path(copier.store_path)))
        return copier.has_kept_checkpoint

    def restore_checkpoint(self) -> bool:
        """Take the store's files back to the kept checkpoint, and return whether there was one.

        The store stays read-only. The caller holds both locks.

        Raises:
            StoreError: That is not possible yet.
        """
        copier = self.store_copier
        if copier is None or not copier.has_kept_checkpoint:
            return False
        restore_checkpoint(copier.store_path)
        self.replace_store(open_read_only(copier.store_path))
        copier.discard_checkpoint()
        return True

    def try_to_close_store(self, timeout_s: float) -> bool:
        """Close an on-disk store, and return True, unless another thread goes on using it for `timeout_s`.

        The caller holds all three locks.
        """
        reference = weakref.ref(self.require_store())
        self._store = None  # Oxigraph has no `close`: the files close with the last reference.
        deadline = time.monotonic() + timeout_s
        while reference() is not None and time.monotonic() < deadline:
            time.sleep(_CLOSING_POLL_INTERVAL_S)
        if reference() is not None:
            gc.collect()
        self._store = reference()
        return self._store is None

    def adopt_files(self, source: Path, store_path: Path) -> None:
        """Replace the files of the closed store with those of the closed store `source`, which has the same quads.

        The caller holds all three locks.

        Raises:
            StoreError, OSError: The disk failed. The store is read-only, or closed if its old files cannot be brought
                back yet. The caller must call `settle_exchange` before it reopens the store.
        """
        try:
            store = exchange_files(source, store_path)
        except (StoreError, OSError):
            self.replace_store(None)
            settle_exchange(store_path)
            self.replace_store(open_read_only(store_path))
            raise
        self.replace_store(store)

    def revert_delta(self, delta: QuadDelta) -> None:
        """Undo `apply_delta` for a delta that it `may_refuse_midway`. The caller still holds `write_lock`."""
        revert_write(self.require_store(), delta)
        self._deleted_quad_tracker.record_reverted_insertion(delta)
        if self.lookup_cache is not None:
            self.lookup_cache.clear()

    def replace_store(self, store: OxigraphStore | None) -> None:
        """Replace the store and notify the listeners. The caller holds both locks."""
        self.store = store
        for listener in self.store_replaced_callbacks:
            listener()

    def raise_if_closing(self) -> None:
        """Raise `StoreClosing` if the broker is shutting down."""
        if self.is_closing:
            raise StoreClosing("the broker is shutting down")

    def write_snapshot_draft(self, directory: Path, store: OxigraphStore, sequence: int) -> SnapshotDraft:
        """Write the data files of a snapshot of `store`, without the manifest. Do not call this on the core thread."""
        if not self.has_forked_reader_processes:
            draft = write_snapshot_draft(directory, store, sequence, self.raise_if_closing)
            return self._discard_if_write_failed(draft, store)
        job = partial(_write_and_pickle_snapshot_draft, directory, store, sequence)
        # A compaction may be waiting for the same thread, so a busy machine must not starve this fork.
        pickled_draft = run_job_in_forked_process(self.store_lock, job, self.raise_if_closing, has_low_priority=False)
        draft = pickle.loads(pickled_draft)  # noqa: S301 - from our own fork
        assert isinstance(draft, SnapshotDraft)
        return draft

    def _discard_if_write_failed(self, draft: SnapshotDraft, store: OxigraphStore) -> SnapshotDraft:
        """Return a draft once a write of which it may have a part has ended. Raise `StoreError` if that has failed."""
        if self.store_copier is not None:
            with self.write_lock:
                if self._store is not store:  # a store with a part of a failed write is closed
                    draft.discard()
                    raise StoreError("a write has failed while the snapshot was written")
        return draft

    def make_compacted_copy(self, scratch_directory: Path | None, on_progress: Callable[[int], None]) -> OxigraphStore:
        """Copy the store into a new in-memory store, leaving behind the deleted quads that Oxigraph never frees.

        Do not call this on the core thread.

        Args:
            scratch_directory: Where a fork writes its dump, or None for the system's temporary directory.
            on_progress: Called often with the bytes dumped so far. It may take `store_lock`, and raises to abort.

        Raises:
            StoreError: The copy failed.
        """
        if not self.has_forked_reader_processes:
            return copy_store(self.require_store(), on_progress)
        try:
            # The file has no name, so nothing is left behind if this process is killed.
            with tempfile.TemporaryFile(dir=scratch_directory) as file:
                pickled_graphs = run_job_in_forked_process(
                    self.store_lock,
                    partial(_dump_store_to_inherited_file, self.require_store()),
                    self.raise_if_closing,
                    file.fileno(),
                    has_low_priority=False,
                    check_after_fork=lambda: on_progress(os.fstat(file.fileno()).st_size),
                )
                file.seek(0)
                return load_nquads_dump(file, pickle.loads(pickled_graphs), on_progress)  # noqa: S301 - from our own fork
        except (OSError, StoreError) as error:
            location = scratch_directory or os.environ.get("TMPDIR", "the directory for temporary files")
            raise StoreError(f"a copy of the store can't be written to {location}: {error}") from error


def _write_in_batches(store: OxigraphStore, delta: QuadDelta) -> None:
    BatchWriter(store).write_delta(delta)
    with translate_write_errors():
        store.flush()  # otherwise the next query would wait for that, to get its copy of the store


def _write_and_pickle_snapshot_draft(directory: Path, store: OxigraphStore, sequence: int) -> bytes:
    return pickle.dumps(write_snapshot_draft(directory, store, sequence))


def _dump_store_to_inherited_file(store: OxigraphStore) -> bytes:
    """Dump the store as N-Quads in a fork. Return the pickled graph names, because the dump omits empty graphs."""
    with os.fdopen(INHERITED_FILE_FD, "wb", _DUMP_BUFFER_BYTES) as file:
        store.dump(file, format=RdfFormat.N_QUADS)
    return pickle.dumps(list(store.named_graphs()))
