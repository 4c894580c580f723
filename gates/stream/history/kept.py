"""A stream history that survives restarts: each event is written to a file before it is accepted.

The event loop only appends, which takes microseconds. A background thread syncs the file about once a second
while events
arrive, and rewrites it when it is twice as large as the retained events.

If writing fails, events are rejected. A failed append can simply be retried. After a failed sync the state of
the file is
unknown, so all retained events are written to a new file before more are accepted.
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
from triplewire.broker.wire.items import TEST_CONNECTION
from triplewire.gates.stream.entry import Entry

from .file import HEADER_BYTES, HistoryFile, Kept
from .history import History

_log = logging.getLogger("triplewire.gates.stream")

_SYNC_INTERVAL_S = 1.0
# A rewrite that saves less is not worth its cost.
SPARE_BYTES = 64 * 1024


class KeptHistory(History):
    """A history that is stored in the file at `path`, which is created if necessary.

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
        sync_s: float = _SYNC_INTERVAL_S,
    ) -> None:
        super().__init__(name, config, clock)
        self._file, contents = HistoryFile.open(path, config.source_id or str(uuid4()))
        self.source_id = config.source_id or contents.source_id
        self.restore(contents.entries, contents.last)
        self._sync_interval_s = sync_s
        self._rewriting: tuple[Kept, int] | None = None
        self._failed: StoreError | None = None
        self._trouble = ""
        self._changed = threading.Event()
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run_maintenance, name=f"history of {name}", daemon=True)
        self._thread.start()

    def add(self, entries: Iterable[Entry]) -> None:
        """Write entries to the file, and then add them to the history.

        Raises:
            StoreError: The write or an earlier sync failed. None of the entries were added.
        """
        entries = [*entries]
        persistent_entries = [entry for entry in entries if entry.item.command != TEST_CONNECTION]
        if persistent_entries:
            if (sync_error := self._failed) is not None:
                self._rewriting = self._rewriting or self._snapshot_for_rewrite()
                self._changed.set()
                raise StoreError(sync_error.description)
            self._append_to_file(persistent_entries)
        super().add(entries)
        if persistent_entries:
            self._request_rewrite_if_needed()
            self._changed.set()

    @property
    def trouble(self) -> str:
        """The error of the most recent attempt to persist events, or "" if it succeeded."""
        sync_error = self._failed
        return sync_error.description if sync_error is not None else self._trouble

    def close(self) -> None:
        """Sync and close the file. This method is idempotent."""
        if not self._closing.is_set():
            self._closing.set()
            self._changed.set()
            self._thread.join()
            self._file.close()

    def _append_to_file(self, entries: list[Entry]) -> None:
        try:
            self._file.append(entries)
        except StoreError as error:
            self._trouble = error.description
            raise
        self._trouble = ""

    def _request_rewrite_if_needed(self) -> None:
        retained_bytes = self.bytes + HEADER_BYTES * len(self)
        if self._rewriting is None and self._file.size > 2 * retained_bytes + SPARE_BYTES:
            self._rewriting = self._snapshot_for_rewrite()

    def _snapshot_for_rewrite(self) -> tuple[Kept, int]:
        """Return the retained entries together with the current file size that they correspond to."""
        return Kept(self.source_id, list(self), self.last), self._file.size

    def _run_maintenance(self) -> None:
        while not self._closing.is_set():
            self._changed.wait()
            self._closing.wait(self._sync_interval_s)
            self._changed.clear()
            try:
                self._rewrite_if_requested()
                self._sync()
            except Exception as error:  # noqa: BLE001 - the file's state is unknown, as after a failed sync
                _log.exception("failed to maintain the history of stream %s", self.name)
                self._failed, self._rewriting = (
                    StoreError(f"cannot persist the history: {error!r:.200}"),
                    None,
                )

    def _rewrite_if_requested(self) -> None:
        if self._rewriting is not None:
            try:
                self._file.rewrite(*self._rewriting)
            except StoreError as error:
                # The old file remains valid, and the next event requests another rewrite.
                if self._failed is None:
                    _log.warning("%s", error)
            else:
                if self._failed is not None:
                    _log.info("the history of stream %s is being persisted again", self.name)
                self._failed = None
            self._rewriting = None

    def _sync(self) -> None:
        try:
            self._file.sync()
        except StoreError as error:
            if self._failed is None:
                _log.exception("cannot persist the history of stream %s", self.name)
            self._failed = error
            self._rewriting = None  # A rewrite that was requested earlier would lose the events added since.
