"""A stream history that survives restarts: each event is written to a file before it is accepted.

The event loop only appends, which takes microseconds. A background thread syncs the file about once a second
while events arrive, and rewrites it when it is twice as large as the retained events.

A rewrite drops only events that were evicted some time ago. The next start thus loads the recently evicted ones too,
and recognizes them if a publisher that got no response sends them again (`evicted.py`).

If writing fails, events are rejected. A failed append can simply be retried. After a failed sync the state of
the file is unknown, so all retained events are written to a new file before more are accepted.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from uuid import uuid4

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.wire.items import HEARTBEAT_COMMAND
from triplewire.gates.stream.entry import StreamEntry

from .evicted import MIN_REMEMBERED_EVENTS
from .file import RECORD_HEADER_BYTES, HistoryContents, HistoryFile
from .history import StreamHistory

_log = logging.getLogger("triplewire.gates.stream")

_FSYNC_INTERVAL_S = 1.0
_REWRITE_DELAY_S = 15.0  # longer than the request of a continuous publisher
# A rewrite that saves less is not worth its cost.
MIN_FILE_REWRITE_SAVINGS_BYTES = 64 * 1024


class PersistentHistory(StreamHistory):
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
        self._file, contents = HistoryFile.open(path, config.source_id or str(uuid4()))
        self.source_id = config.source_id or contents.source_id
        self.restore_entries(contents.entries, contents.last_event_number)
        self._sync_interval_s = sync_interval_s
        self._pending_rewrite_snapshot: tuple[HistoryContents, int] | None = None
        self._rewrite_delay_s = rewrite_delay_s
        self._delayed_rewrite_snapshot: tuple[HistoryContents, int] | None = None
        self._rewrite_due_at = 0.0
        self._sync_error: StoreError | None = None
        self._append_error = ""
        self._file_changed_event = threading.Event()
        self._closing_event = threading.Event()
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
            if (sync_error := self._sync_error) is not None:
                self._delayed_rewrite_snapshot = None  # Its offset will not fit the new file.
                self._pending_rewrite_snapshot = self._pending_rewrite_snapshot or self._snapshot_for_file_rewrite()
                self._file_changed_event.set()
                raise StoreError(sync_error.description)
            self._append_to_file(persistent_entries)
        super().add(entries)
        if persistent_entries:
            self._request_rewrite_if_oversized()
            self._file_changed_event.set()

    @property
    def last_persistence_error(self) -> str:
        """The error of the most recent attempt to persist events, or "" if it succeeded."""
        sync_error = self._sync_error
        return sync_error.description if sync_error is not None else self._append_error

    def close(self) -> None:
        """Sync and close the file. This method is idempotent."""
        if not self._closing_event.is_set():
            self._closing_event.set()
            self._file_changed_event.set()
            self._file_sync_thread.join()
            self._file.close()

    def _append_to_file(self, entries: list[StreamEntry]) -> None:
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
            self._delayed_rewrite_snapshot = self._snapshot_for_file_rewrite()
            self._rewrite_due_at = time.monotonic() + self._rewrite_delay_s
        contents, offset = self._delayed_rewrite_snapshot
        if (
            time.monotonic() >= self._rewrite_due_at
            or self.last_event_number - contents.last_event_number >= MIN_REMEMBERED_EVENTS
            or self._file.size_bytes - offset >= self._max_bytes
        ):
            self._pending_rewrite_snapshot = self._delayed_rewrite_snapshot
            self._delayed_rewrite_snapshot = None

    def _snapshot_for_file_rewrite(self) -> tuple[HistoryContents, int]:
        """Return the contents for a compacted history file, and how many bytes of the old file they replace."""
        return HistoryContents(self.source_id, list(self), self.last_event_number), self._file.size_bytes

    def _run_sync_and_rewrite_loop(self) -> None:
        while not self._closing_event.is_set():
            self._file_changed_event.wait()
            self._closing_event.wait(self._sync_interval_s)
            self._file_changed_event.clear()
            try:
                self._rewrite_file_if_requested()
                self._sync_file_to_disk()
            except Exception as error:  # noqa: BLE001 - the file's state is unknown, as after a failed sync
                _log.exception("failed to maintain the replay buffer of stream %s", self.name)
                self._sync_error = StoreError(f"cannot persist the replay buffer: {error!r:.200}")
                self._pending_rewrite_snapshot = None

    def _rewrite_file_if_requested(self) -> None:
        if self._pending_rewrite_snapshot is not None:
            try:
                self._file.rewrite(*self._pending_rewrite_snapshot)
            except StoreError as error:
                # The old file remains valid, and the next event requests another rewrite.
                if self._sync_error is None:
                    _log.warning("%s", error)
            else:
                if self._sync_error is not None:
                    _log.info("the replay buffer of stream %s is being persisted again", self.name)
                self._sync_error = None
            self._pending_rewrite_snapshot = None

    def _sync_file_to_disk(self) -> None:
        try:
            self._file.sync()
        except StoreError as error:
            if self._sync_error is None:
                _log.exception("cannot persist the replay buffer of stream %s", self.name)
            self._sync_error = error
            # A rewrite that was requested earlier would lose the events added since.
            self._pending_rewrite_snapshot = None
