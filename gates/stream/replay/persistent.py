"""A stream history that survives restarts: each event is written to a file before it is accepted.

The event loop only appends, which takes microseconds. A background thread syncs the file: at once after
`write_durably`, and about once a second after `add`. It also rewrites the file when that is twice as large as the
retained events.

A rewrite drops only events that were evicted some time ago. The next start thus loads the recently evicted ones too,
and recognizes them if a publisher that got no response sends them again (`evicted.py`).

If writing fails, events are rejected. A failed append can simply be retried. After a failed sync the state of
the file is unknown, so all retained events are written to a new file before more are accepted. Each rejected event
leads to another attempt.
"""

from __future__ import annotations

import hashlib
import logging
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.wire.items import HEARTBEAT_COMMAND
from triplewire.broker.wire.positions import Position
from triplewire.gates.stream.entry import StreamEntry

from .buffer import BufferIdentity, ReplayBuffer
from .evicted import MIN_REMEMBERED_EVENTS
from .file import RECORD_HEADER_BYTES, ReplayFile, ReplayFileContents

_log = logging.getLogger("triplewire.gates.stream")

_FSYNC_INTERVAL_S = 1.0
_REWRITE_DELAY_S = 15.0  # longer than the request of a continuous publisher
# A rewrite that saves less is not worth its cost.
MIN_FILE_REWRITE_SAVINGS_BYTES = 64 * 1024


@dataclass
class _SyncFailure:
    """A failed sync, and the contents of the file that will replace the unreliable one.

    The event loop sets `contents` when it first rejects an event. It accepts none until the failure has ended, so the
    contents stay complete for all attempts.
    """

    description: str
    contents: ReplayFileContents | None = None


class PersistentReplayBuffer(ReplayBuffer):
    """A stream's recent events, also written to the file at `path` so that they survive a restart.

    The file is created if necessary.

    Raises:
        StoreError: The file cannot be read or written.
    """

    def __init__(
        self,
        name: str,
        config: StreamConfig,
        path: Path,
        clock: Callable[[], float] = time.time,
        *,
        sync_interval_s: float = _FSYNC_INTERVAL_S,
        rewrite_delay_s: float = _REWRITE_DELAY_S,
    ) -> None:
        super().__init__(name, config, clock)
        self._file, contents = ReplayFile.open(path, config.source_id or str(uuid4()))
        self.source_id = config.source_id or contents.source_id
        self.identity = BufferIdentity(hashlib.sha256(self.source_id.encode()).hexdigest()[:12], 0.0)
        self.restore_entries(contents.entries, contents.last_event_number)
        if self._file.has_all_events():
            self.starts_after = Position()  # Heartbeats have used up any earlier numbers.
        self._sync_interval_s = sync_interval_s
        # A snapshot has the contents of a compacted file, and how many bytes of the old file they replace.
        self._pending_rewrite_snapshot: tuple[ReplayFileContents, int] | None = None
        self._rewrite_delay_s = rewrite_delay_s
        self._delayed_rewrite_snapshot: tuple[ReplayFileContents, int] | None = None
        self._rewrite_due_at = 0.0
        self._sync_failure: _SyncFailure | None = None
        self._append_error = ""
        self._file_changed_event = threading.Event()
        self._is_closing = False
        self._awaited_sync: Future[None] | None = None
        self._urgent_event = threading.Event()  # ends the wait for the next regular sync
        self._file_sync_thread = threading.Thread(
            target=self._run_sync_and_rewrite_loop, name=f"history of {name}", daemon=True
        )
        self._file_sync_thread.start()

    def add(self, entries: Iterable[StreamEntry]) -> None:
        """Append events to the history file, and then to the history in memory. Heartbeats are not written.

        Raises:
            StoreError: The write or an earlier sync failed. None of the entries were added.
        """
        entries = [*entries]
        persistent_entries = [entry for entry in entries if entry.event.command != HEARTBEAT_COMMAND]
        if persistent_entries:
            self._append_to_file(persistent_entries)
        super().add(entries)
        if persistent_entries:
            self._request_rewrite_if_oversized()
            self._file_changed_event.set()

    def write_durably(self, entries: Iterable[StreamEntry]) -> Future[None]:
        """Append events to the file, and return a future that ends with their sync, or with a `StoreError`.

        If it succeeds, call `add_written`. Write nothing else before.
        """
        sync: Future[None] = Future()
        persistent_entries = [entry for entry in entries if entry.event.command != HEARTBEAT_COMMAND]
        if not persistent_entries:
            sync.set_result(None)
            return sync
        try:
            self._append_to_file(persistent_entries)
        except StoreError as error:
            sync.set_exception(error)
            return sync
        self._awaited_sync = sync
        self._urgent_event.set()
        self._file_changed_event.set()
        return sync

    def add_written(self, entries: Iterable[StreamEntry]) -> None:
        """Add the events that `write_durably` has synced to the history in memory."""
        super().add(entries)
        self._request_rewrite_if_oversized()

    @property
    def last_persistence_error(self) -> str:
        """The error of the most recent attempt to persist events, or "" if it succeeded."""
        failure = self._sync_failure
        return failure.description if failure is not None else self._append_error

    def close(self) -> None:
        """Sync and close the file. This method is idempotent."""
        if not self._is_closing:
            if (failure := self._sync_failure) is not None:
                self._request_recovery(failure)
            self._is_closing = True
            self._urgent_event.set()
            self._file_changed_event.set()
            self._file_sync_thread.join()
            self._file.close()

    def _append_to_file(self, entries: list[StreamEntry]) -> None:
        if (failure := self._sync_failure) is not None:
            self._request_recovery(failure)
            raise StoreError(failure.description)
        try:
            self._file.append(entries)
        except StoreError as error:
            self._append_error = error.description
            raise
        self._append_error = ""

    def _request_rewrite_if_oversized(self) -> None:
        if self._pending_rewrite_snapshot is not None:
            return
        if self._delayed_rewrite_snapshot is None:
            retained_bytes = self.size_bytes + RECORD_HEADER_BYTES * len(self)
            if self._file.size_bytes <= 2 * retained_bytes + MIN_FILE_REWRITE_SAVINGS_BYTES:
                return
            self._delayed_rewrite_snapshot = (self._copy_contents(), self._file.size_bytes)
            self._rewrite_due_at = time.monotonic() + self._rewrite_delay_s
        contents, offset = self._delayed_rewrite_snapshot
        if (
            time.monotonic() >= self._rewrite_due_at
            or self.last_event_number - contents.last_event_number >= MIN_REMEMBERED_EVENTS
            or self._file.size_bytes - offset >= self._max_bytes
        ):
            self._pending_rewrite_snapshot = self._delayed_rewrite_snapshot
            self._delayed_rewrite_snapshot = None

    def _request_recovery(self, failure: _SyncFailure) -> None:
        # The offsets of these snapshots will not fit the new file.
        self._delayed_rewrite_snapshot = None
        self._pending_rewrite_snapshot = None
        if failure.contents is None:
            failure.contents = self._copy_contents()
        self._file_changed_event.set()

    def _copy_contents(self) -> ReplayFileContents:
        return ReplayFileContents(self.source_id, list(self), self.last_event_number)

    def _run_sync_and_rewrite_loop(self) -> None:
        is_closing = False
        while not is_closing:
            self._file_changed_event.wait()
            self._urgent_event.wait(self._sync_interval_s)
            self._urgent_event.clear()
            self._file_changed_event.clear()
            # These are read before the sync, so that it begins after the events that it must cover.
            is_closing = self._is_closing
            awaited_sync = self._awaited_sync
            try:
                if self._sync_failure is None:
                    self._rewrite_file_if_requested()
                    self._file.sync()
                else:
                    self._recover_if_requested(self._sync_failure)
            except StoreError as error:
                self._record_sync_failure(error.description)
            except Exception as error:  # noqa: BLE001 - the file's state is unknown, as after a failed sync
                self._record_sync_failure(f"cannot persist the replay buffer: {error!r:.200}")
            if awaited_sync is not None:
                self._report_sync(awaited_sync)

    def _report_sync(self, sync: Future[None]) -> None:
        self._awaited_sync = None
        if (failure := self._sync_failure) is None:
            sync.set_result(None)
        else:
            sync.set_exception(StoreError(failure.description))

    def _rewrite_file_if_requested(self) -> None:
        if self._pending_rewrite_snapshot is not None:
            try:
                self._file.rewrite(*self._pending_rewrite_snapshot)
            except StoreError as error:
                # The old file remains valid, and the next event requests another rewrite.
                _log.warning("%s", error)
            self._pending_rewrite_snapshot = None

    def _recover_if_requested(self, failure: _SyncFailure) -> None:
        if failure.contents is not None:
            self._file.rewrite(failure.contents, self._file.size_bytes)
            self._file.sync()
            self._sync_failure = None
            _log.info("the replay buffer of stream %s is being persisted again", self.name)

    def _record_sync_failure(self, description: str) -> None:
        if self._sync_failure is None:
            _log.exception("cannot persist the replay buffer of stream %s", self.name)
            self._sync_failure = _SyncFailure(description)
        else:
            # A new object would drop a request that arrived during the failed attempt.
            self._sync_failure.description = description
