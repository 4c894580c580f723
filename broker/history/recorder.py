"""The link between the dataset and all histories of a broker."""

from __future__ import annotations

import contextlib
import logging
import sys
import threading
import time
from collections import deque
from pathlib import Path
from typing import Any, TypeAlias

from triplewire.broker.config import StoreConfig
from triplewire.broker.errors import BrokerError
from triplewire.broker.journal.lock import DirectoryLock
from triplewire.broker.model import JournalReplayRequest, QuadDelta
from triplewire.broker.runtime.file_guard import guard_file
from triplewire.broker.runtime.files import fsync_folder
from triplewire.broker.store.embedded import EmbeddedStore

from .catch_up import RecordSource, check_key_columns, check_query
from .change import Change
from .definition import HistoryDefinition
from .edits import Edit
from .file import HistoryFile
from .history import History, locate_history_file
from .points import Period, Position
from .schema import HISTORY_FOLDER
from .views import PresentView

log = logging.getLogger("triplewire.broker.history")

_Changes: TypeAlias = dict[History, Change | None]

_HEALTH_TOTALS = ("recorded", "waiting", "skipped", "deleted", "failures", "size")


class HistoryRecorder:
    """The dataset's `RecordListener`, which gives each history the change of each committed record.

    Histories can be opened and closed while the broker runs. The dataset must not change during those calls, and on
    Kafka all its records must be committed. Without any history, the recorder is detached from the dataset.

    Attributes:
        histories: The open histories by name. The dictionary is replaced and never changed, so any thread may read it.
    """

    def __init__(self, config: StoreConfig, store: EmbeddedStore) -> None:
        self.histories: dict[str, History] = {}
        self._directory = Path(config.history_directory or Path(config.data, HISTORY_FOLDER))
        self._store = store
        self._view = PresentView(store)
        self._directory_lock: DirectoryLock | None = None
        # On Kafka, this broker's own records wait here for their commit. The event loop and the core share the lock.
        self._commit_lock = threading.Lock()
        self._uncommitted_records: deque[tuple[Position, _Changes]] = deque()
        self._committed_sequence = 0

    def has_file(self, name: str) -> bool:
        """Return whether a history has been recorded under this name, now or earlier."""
        return locate_history_file(self._directory, name).exists()

    def check_definition(self, definition: HistoryDefinition) -> None:
        """Raise as `open_history` would for a query or an existing file that cannot be used, but change nothing."""
        check_query(definition, self._store)
        if (history := self.histories.get(definition.name)) is not None:
            check_key_columns(definition, history.file)
        elif self.has_file(definition.name):
            with contextlib.closing(HistoryFile(locate_history_file(self._directory, definition.name))) as file:
                check_key_columns(definition, file)

    async def open_history(self, definition: HistoryDefinition, source: RecordSource | None) -> None:
        """Bring a history's file up to the dataset, and record into it, in place of an open history of the same name.

        Without `source`, read the broker's own journal. After an error, no history of that name is open.

        Raises:
            InvalidSetting, StoreError: The file does not fit the settings, or cannot be used.
        """
        dataset = self._store.dataset
        if dataset.persistent_storage is not None:
            source = RecordSource.from_own_journal(dataset.persistent_storage.journal)
        assert source is not None
        try:
            self._attach()
            # The earlier history stays listed meanwhile, so that the journal keeps its records.
            if (earlier := self.histories.get(definition.name)) is not None:
                earlier.close()
            history = await History.open(definition, self._directory, self._store, source)
        except BaseException:
            self.close_history(definition.name)
            raise
        self.histories = {**self.histories, definition.name: history}

    def close_history(self, name: str) -> None:
        """Commit the waiting points of a history, if it is open, and close its file. The file stays."""
        try:
            if (history := self.histories.get(name)) is not None:
                history.close()
        finally:
            self.histories = {other: history for other, history in self.histories.items() if other != name}
            if not self.histories:
                self._detach()

    def close(self) -> None:
        """Commit the waiting points, and close all files."""
        self._store.dataset.record_listener = None
        with contextlib.ExitStack() as stack:
            for name in self.histories:
                stack.callback(self.close_history, name)

    def _attach(self) -> None:
        if self._directory_lock is not None:
            return
        self._directory_lock = DirectoryLock(self._directory)
        guard_file(self._directory_lock)
        fsync_folder(self._directory.parent)
        dataset = self._store.dataset
        self._committed_sequence = dataset.last_sequence_number
        if dataset.persistent_storage is not None:
            dataset.persistent_storage.journal.get_first_needed_sequence = self._find_first_needed_sequence
        if dataset.shared_journal_queue is not None:
            dataset.shared_journal_queue.on_commit = self._release_committed_records
        dataset.record_listener = self

    def _detach(self) -> None:
        self._store.dataset.record_listener = None
        if self._directory_lock is not None:
            self._directory_lock.release()
            self._directory_lock = None

    def _find_first_needed_sequence(self) -> int:
        """Return the oldest record that the journal must keep for the histories.

        While the first history is being opened, its position is unknown, so the journal must keep all records.
        """
        positions = [history.file.position for history in self.histories.values()]
        sequences = [position.sequence for position in positions if position is not None]
        return min(sequences, default=sys.maxsize if self._directory_lock is None else 0)

    # --- on the core thread -------------------------------------------------------------------------------------

    def wait_for_room(self) -> None:
        """Block until every history can take another change. Raise `Overloaded` if one cannot."""
        for history in self.histories.values():
            history.writer.wait_for_room()

    def record_write(self, delta: QuadDelta, origin: str, sequence: int, time_ms: int) -> None:
        """Record a write that this broker has made."""
        position, changes = Position(sequence, time_ms), self._compute_changes(delta, origin, time_ms)
        if self._store.dataset.shared_journal_queue is None:
            self._add_changes(position, changes)
            return
        with self._commit_lock:
            if sequence <= self._committed_sequence:  # Kafka was faster than the dataflow
                self._add_changes(position, changes)
            else:
                self._uncommitted_records.append((position, changes))

    def record_replay(self, request: JournalReplayRequest) -> None:
        """Record another broker's write or a new copy of that broker's dataset, or drop the changes of a rollback.

        A new copy skips records, so the histories note the time since their last record as missing.
        """
        time_ms = request.time_ms or time.time_ns() // 1_000_000
        if request.is_rollback:
            with self._commit_lock:
                self._uncommitted_records.clear()  # this broker is no longer the writer, and undoes them all
            for history in self.histories.values():
                history.tracker.reset()
            return
        changes = self._compute_changes(request.delta, request.origin_client_id, time_ms)
        with self._commit_lock:
            self._uncommitted_records.clear()
            is_unchanged = request.sequence_number == self._committed_sequence and not request.delta
            self._committed_sequence = request.sequence_number
        if request.allows_sequence_gap:
            if is_unchanged:
                return
            for history in changes:
                change = changes[history] = changes[history] or Change(time_ms)
                last_ms = history.writer.position.time_ms
                change.missing_period = Period.between_records(min(last_ms, time_ms), time_ms)
        self._add_changes(Position(request.sequence_number, request.time_ms), changes)

    def _compute_changes(self, delta: QuadDelta, origin: str, time_ms: int) -> _Changes:
        histories = self.histories.items()
        if (edit := Edit.decode(origin)) is not None:
            return {
                history: Change(time_ms, edit=edit) if name == edit.history else None for name, history in histories
            }
        return {history: self._compute_change(history, delta, time_ms) for _, history in histories}

    def _compute_change(self, history: History, delta: QuadDelta, time_ms: int) -> Change | None:
        """Return the changed rows of a history, or all its rows if the dataflow cannot tell which have changed."""
        change = history.tracker.compute_change(delta, self._view, time_ms)
        if change is None or not change.needs_reconciliation:
            return change
        try:
            present_rows = history.tracker.scan_present_rows(self._store, replaces_points=not delta.is_append_only)
        except BrokerError as error:
            log.error("history %s is reconciled at the next start: %s", history.definition.name, error)  # noqa: TRY400 - no bug
            return change
        return Change(time_ms, present_rows=present_rows)

    def _add_changes(self, position: Position, changes: _Changes) -> None:
        for history, change in changes.items():
            history.writer.add(change, position)

    # --- on the event loop --------------------------------------------------------------------------------------

    def _release_committed_records(self, sequence: int) -> None:
        with self._commit_lock:
            self._committed_sequence = sequence
            while self._uncommitted_records and self._uncommitted_records[0][0].sequence <= sequence:
                self._add_changes(*self._uncommitted_records.popleft())

    def health(self) -> dict[str, Any]:
        """Return the `history` section of the health report, if there are histories."""
        states = {name: history.health() for name, history in self.histories.items()}
        totals = {name: sum(state[name] for state in states.values()) for name in _HEALTH_TOTALS}
        return {"history": {**totals, "of": states}} if states else {}

    def health_problems(self) -> dict[str, str]:
        """Return the names and errors of the failing histories, as one component. An empty text is no problem."""
        states = {name: history.health() for name, history in self.histories.items()}
        return {
            "history": "; ".join(f"{name}: {state['trouble']}" for name, state in states.items() if state["trouble"])
        }
