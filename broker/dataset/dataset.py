"""The dataset as other packages see it: a store to read, and one method that applies a delta atomically.

A delta is written in one of three ways:

- Without a data directory, it goes only into the in-memory store.
- With a data directory, it goes into the journal and then into the store (persistence.py).
- If several brokers share a journal, it goes into the store and into a queue for that journal (shared_journal_queue.py).

The core calls `write` with `store_lock` held, on the core thread or inline on the event loop. One maintenance thread calls
`maintain`, and any thread may call `sync`.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pyoxigraph

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.snapshot_writer import SnapshotDraft
from triplewire.broker.model import QuadDelta

from .churn import ChurnTracker
from .compaction import Compactor
from .current_store import CurrentStore
from .delta_writer import with_implied_graphs
from .maintenance import DatasetMaintenance
from .persistence import DurableWriter, PersistentStorage
from .shared_journal_queue import SharedJournalQueue, UncommittedWrite


class Dataset:
    """The quads of the embedded store, with their journal and their maintenance.

    Attributes:
        store_lock: Held by the core while it uses the store. Forks and store replacements wait for it.
        churn: The counts of live and dead quads.
        storage: The data directory and its journal, or None if the dataset is not persistent.
        shared_queue: The writes on their way to a journal that several brokers share, or None without such a journal.
        sequence: The sequence number of the last record that the dataset has, in its own journal or the one it follows.
    """

    def __init__(
        self,
        store: pyoxigraph.Store,
        churn: ChurnTracker,
        storage: PersistentStorage | None = None,
        shared_queue: SharedJournalQueue | None = None,
    ) -> None:
        self._current_store = CurrentStore(store)
        self._persistence = None if storage is None else DurableWriter(self._current_store, storage)
        self._compactor = Compactor(self._current_store, None if storage is None else storage.directory)
        self._maintenance = DatasetMaintenance(churn, self._compactor, self._persistence)
        self._maintenance_lock = threading.Lock()
        self._write_listeners: list[Callable[[QuadDelta], None]] = [self._maintenance.record_write]
        self.store_lock = self._current_store.store_lock
        self.churn = churn
        self.storage = storage
        self.shared_queue = shared_queue
        self.maintenance_stats = self._maintenance.stats
        self.sequence = 0 if storage is None else storage.journal.last_sequence

    @property
    def store(self) -> pyoxigraph.Store:
        """The current Oxigraph store. Use it for one query or request only, because a compaction replaces it.

        Raises:
            StoreError: The store is closed, or has failed and could not be reopened.
        """
        return self._current_store.require_store()

    @property
    def is_on_disk(self) -> bool:
        """Whether the Oxigraph store keeps its quads in files instead of in memory."""
        return self.storage is not None and self.storage.flush_s is not None

    @property
    def has_forked_readers(self) -> bool:
        """Whether reader processes that are forks of this process read the store."""
        return self._current_store.has_forked_readers

    @has_forked_readers.setter
    def has_forked_readers(self, value: bool) -> None:
        self._current_store.has_forked_readers = value

    def add_listener(
        self, on_write: Callable[[QuadDelta], None], on_store_replaced: Callable[[], None] | None = None
    ) -> None:
        """Register callbacks for changes of the dataset.

        Args:
            on_write: Called on the core thread with each delta, after it is written and before any client is notified.
            on_store_replaced: Called, with `store_lock` held, when another store with the same content takes over.
        """
        self._write_listeners.append(on_write)
        if on_store_replaced is not None:
            self._current_store.replacement_listeners.append(on_store_replaced)

    def ensure_writable(self) -> None:
        """Make sure that the dataset accepts writes. Call this before planning: a failed store may be out of date.

        Raises:
            StoreError: The store has failed and can't be reopened yet.
            NotTheWriter: Another broker is the writer.
        """
        if self.shared_queue is not None:
            self.shared_queue.check_is_writer()
        disk_engine = None if self._persistence is None else self._persistence.disk_engine
        if disk_engine is not None and disk_engine.needs_reopening:
            with self._current_store.write_lock:
                disk_engine.reopen()

    def write(self, delta: QuadDelta, client: str = "") -> None:
        """Apply a delta atomically, and notify the listeners. `client` is the origin that the journal records.

        Raises:
            MalformedRequest: A term can't be written as N-Quads. Nothing has changed.
            NotTheWriter: Another broker is the writer. Nothing has changed.
            StoreError: The delta can't be written. Nothing has changed.
        """
        with self._current_store.write_lock:
            if self.shared_queue is not None:
                change = self.shared_queue.prepare_write(
                    with_implied_graphs(self.store, delta), self.sequence + 1, client
                )
                self._current_store.apply_delta(delta)
                self.shared_queue.add(change)
                self.sequence = change.sequence
            elif self._persistence is not None:
                self.sequence = self._persistence.write(delta, client)
            else:
                self._current_store.apply_delta(delta)
            if self._compactor.missed_deltas is not None:
                self._compactor.missed_deltas.append(delta)
        for listener in self._write_listeners:
            listener(delta)

    def replay(self, delta: QuadDelta, sequence: int, *, allow_gap: bool = False) -> None:
        """Apply the delta of another broker's journal record. The dataset must not have a journal of its own.

        Unless `allow_gap` is set, `sequence` must be the next sequence number.

        Raises:
            StoreError: The record is out of order, or can't be written. Nothing has changed.
        """
        assert self.storage is None
        if sequence != self.sequence + 1 and not allow_gap:
            raise StoreError(f"record {sequence} does not follow record {self.sequence}")
        if delta:
            with self._current_store.write_lock:
                self._current_store.apply_delta(delta)
                if self._compactor.missed_deltas is not None:
                    self._compactor.missed_deltas.append(delta)
            for listener in self._write_listeners:
                listener(delta)
        self.sequence = sequence

    def stop_writing(self) -> list[UncommittedWrite]:
        """Stop accepting writes. Return the writes that the shared journal may lack, newest first, to be undone."""
        assert self.shared_queue is not None
        with self._current_store.write_lock:
            self.shared_queue.lose_writer_role()
            return self.shared_queue.take_uncommitted()[::-1]

    def install_store(self, store: pyoxigraph.Store, quad_count: int, sequence: int) -> None:
        """Start with a store that was filled from another broker's journal. Call this before the first request."""
        self._current_store.store = store
        self.churn.record_compaction(self.churn.dead_quads)
        self.churn.live_quads = quad_count
        self.sequence = sequence

    @property
    def requires_sync_before_response(self) -> bool:
        """Whether a write must be made durable with `sync` before the client gets its response."""
        return self.shared_queue is not None or (
            self.storage is not None and self.storage.config.fsync == "always"
        )

    def sync(self) -> None:
        """Make the writes so far durable, unless the settings leave that to the operating system.

        Raises:
            StoreError: The disk failed. No write is accepted until `maintain` has recovered the journal.
            OutcomeUnknown: Another broker has become the writer.
        """
        if self.shared_queue is not None:
            self.shared_queue.sync()
        if self.storage is not None and self.is_sync_due():
            self.storage.journal.sync()

    def is_sync_due(self) -> bool:
        """Return whether the journal has writes to sync. This does not block, and any thread may call it."""
        return self.storage is not None and self.storage.journal.is_sync_due(math.inf)

    def is_maintenance_due(self) -> bool:
        """Return whether `maintain` may have work. This does not block, and any thread may call it."""
        return not self._current_store.is_closing and self._maintenance.is_due()

    def maintain(self) -> None:
        """Run the background tasks that are due, which may take long. Failures are logged, and retried later."""
        with self._maintenance_lock:
            if not self._current_store.is_closing:
                self._maintenance.run_due_tasks()

    def flush(self) -> None:
        """Make the files of an on-disk store durable now. Raise `StoreError` if the disk fails."""
        if self._persistence is not None:
            self._persistence.flush_store()

    def write_snapshot(self) -> int:
        """Write a snapshot now, and return its sequence number. Raise `StoreError` if that is not possible."""
        return self._maintenance.write_snapshot()

    def compact(self) -> None:
        """Remove the dead quads from the store now. Raise `StoreError` if that fails."""
        self._maintenance.compact()

    def write_snapshot_draft(self, directory: Path) -> SnapshotDraft:
        """Write the data files of a snapshot into `directory`, without the manifest. Not for the core thread.

        Raises:
            StoreError: The files can't be written.
        """
        return self._current_store.write_snapshot_draft(directory, self.store, self.sequence)

    def problems(self) -> dict[str, str]:
        """Return a description of each current problem, by its name in the health report."""
        durability_problems = {} if self._persistence is None else self._persistence.list_problems()
        return self._maintenance.problems | durability_problems

    def health(self) -> dict[str, Any]:
        """Return the `dataset` and `journal` sections of the health report."""
        stats, storage = self.maintenance_stats, self.storage
        report: dict[str, Any] = {
            "dataset": {
                "quads": self.churn.live_quads,
                "dead": self.churn.dead_quads,
                "renewals": stats.compactions,
                "renewal_s": round(stats.compaction_s, 3),
                "swap_s": round(stats.swap_s, 4),
                "failures": stats.failures,
            }
        }
        if storage is not None:
            report["journal"] = {
                **asdict(storage.journal.statistics()),
                "snapshots": stats.snapshots,
                "snapshot_s": round(stats.snapshot_s, 3),
                "free_bytes": storage.free_bytes(),
            }
        return report

    def close(self) -> None:
        """Make all writes durable, and close the files. Closing again does nothing.

        Raises:
            StoreError: The disk failed.
        """
        self._current_store.is_closing = True
        with self._maintenance_lock:
            persistence, self._persistence, self.storage = self._persistence, None, None
            if persistence is not None:
                persistence.close()
            self._current_store.store = self._compactor.old_store = None
