"""The link between the dataset and all histories of a broker."""

from __future__ import annotations

import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.journal.lock import DirectoryLock
from triplewire.broker.model import JournalReplayRequest, QuadDelta, Query
from triplewire.broker.runtime.file_guard import guard_file
from triplewire.broker.runtime.files import fsync_folder
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.spu.analysis.analysis import QueryAnalysis

from .catch_up import RecordSource
from .definition import HistoryDefinition
from .history import History
from .points import Change, Period, Position
from .schema import HISTORY_FOLDER
from .views import PresentView

_HEALTH_TOTALS = ("recorded", "waiting", "skipped", "deleted", "failures", "size")


class HistoryRecorder:
    """The dataset's `RecordListener`, which gives each history the change of each committed record.

    Attributes:
        histories: The histories by name, once they are open.

    Raises:
        InvalidSetting: The settings of a history are invalid.
    """

    def __init__(self, config: Config, store: EmbeddedStore, analyze_query: Callable[[Query], QueryAnalysis]) -> None:
        self.histories: dict[str, History] = {}
        self._definitions = [
            HistoryDefinition(name, config, analyze_query)
            for name, settings in config.history.items()
            if settings.is_enabled
        ]
        self._directory = Path(config.store.history_directory or Path(config.store.data, HISTORY_FOLDER))
        self._store = store
        self._view = PresentView(store)
        self._resources = contextlib.ExitStack()
        # On Kafka, this broker's own records wait here for their commit. The event loop and the core share the lock.
        self._commit_lock = threading.Lock()
        self._uncommitted_records: deque[tuple[Position, list[Change | None]]] = deque()
        self._committed_sequence = 0

    async def open(self, source: RecordSource | None) -> None:
        """Bring all files up to the dataset, and start recording. Without `source`, read the broker's own journal.

        Call `close` afterwards, also after an error.

        Raises:
            InvalidSetting, StoreError: A file does not fit the settings, or cannot be used.
        """
        dataset = self._store.dataset
        if dataset.persistent_storage is not None:
            source = RecordSource.from_own_journal(dataset.persistent_storage.journal)
            dataset.persistent_storage.journal.get_first_needed_sequence = self._find_first_needed_sequence
        assert source is not None
        lock = DirectoryLock(self._directory)
        self._resources.callback(lock.release)
        guard_file(lock)
        fsync_folder(self._directory.parent)
        for definition in self._definitions:
            history = await History.open(definition, self._directory, self._store, source)
            self._resources.callback(history.close)
            self.histories[definition.name] = history
        self._committed_sequence = dataset.last_sequence_number
        if dataset.shared_journal_queue is not None:
            dataset.shared_journal_queue.on_commit = self._release_committed_records
        dataset.record_listener = self

    def close(self) -> None:
        """Commit the waiting points, and close the files."""
        self._store.dataset.record_listener = None
        self._resources.close()

    def _find_first_needed_sequence(self) -> int:
        """Return the oldest record that the next start would read."""
        positions = [history.file.position for history in self.histories.values()]
        return min((position.sequence for position in positions if position is not None), default=0)

    # --- on the core thread -------------------------------------------------------------------------------------

    def wait_for_room(self) -> None:
        """Block until every history can take another change. Raise `Overloaded` if one cannot."""
        for history in self.histories.values():
            history.writer.wait_for_room()

    def record_write(self, delta: QuadDelta, sequence: int, time_ms: int) -> None:
        """Record a write that this broker has made."""
        position, changes = Position(sequence, time_ms), self._compute_changes(delta, time_ms)
        if self._store.dataset.shared_journal_queue is None:
            self._add_changes(position, changes)
            return
        with self._commit_lock:
            if sequence <= self._committed_sequence:  # Kafka was faster than the dataflow
                self._add_changes(position, changes)
            else:
                self._uncommitted_records.append((position, changes))

    def record_replay(self, request: JournalReplayRequest) -> None:
        """Record another broker's write, a new copy of its dataset, or the undoing of an uncommitted write."""
        time_ms = request.time_ms or time.time_ns() // 1_000_000
        changes = self._compute_changes(request.delta, time_ms)  # also updates the caches
        with self._commit_lock:
            self._uncommitted_records.clear()  # this broker is no longer the writer, and undoes them all
            if request.is_rollback:
                return
            is_unchanged = request.sequence_number == self._committed_sequence and not request.delta
            self._committed_sequence = request.sequence_number
        if request.allows_sequence_gap:
            if is_unchanged:
                return
            for index, history in enumerate(self.histories.values()):
                change = changes[index] = changes[index] or Change(time_ms)
                last_ms = history.writer.position.time_ms
                change.missing_period = Period.between_records(min(last_ms, time_ms), time_ms)
        self._add_changes(Position(request.sequence_number, request.time_ms), changes)

    def _compute_changes(self, delta: QuadDelta, time_ms: int) -> list[Change | None]:
        return [history.tracker.compute_change(delta, self._view, time_ms) for history in self.histories.values()]

    def _add_changes(self, position: Position, changes: list[Change | None]) -> None:
        for history, change in zip(self.histories.values(), changes, strict=True):
            history.writer.add(change, position)

    # --- on the event loop --------------------------------------------------------------------------------------

    def _release_committed_records(self, sequence: int) -> None:
        with self._commit_lock:
            self._committed_sequence = sequence
            while self._uncommitted_records and self._uncommitted_records[0][0].sequence <= sequence:
                self._add_changes(*self._uncommitted_records.popleft())

    def health(self) -> dict[str, Any]:
        """Return the `history` section of the health report."""
        states = {name: history.health() for name, history in self.histories.items()}
        totals = {name: sum(state[name] for state in states.values()) for name in _HEALTH_TOTALS}
        return {"history": {**totals, "of": states}}

    def health_problems(self) -> dict[str, str]:
        """Return the names and errors of the failing histories, as one component. An empty text is no problem."""
        states = self.health()["history"]["of"]
        return {
            "history": "; ".join(f"{name}: {state['trouble']}" for name, state in states.items() if state["trouble"])
        }
