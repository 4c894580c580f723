"""The link between the dataset and all histories of a broker."""

from __future__ import annotations

import contextlib
import logging
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import TypeAlias

from triplewire.broker.config import StoreConfig
from triplewire.broker.errors import BrokerError, Overloaded
from triplewire.broker.journal.lock import DirectoryLock
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import JournalReplayRequest, QuadDelta
from triplewire.broker.model.lifecycle import Status
from triplewire.broker.runtime.file_guard import guard_file
from triplewire.broker.runtime.files import fsync_folder
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.telemetry.section_totals import SectionTotals, describe_troubles

from .definition import HistoryDefinition
from .edit.edits import Edit
from .history import History, locate_history_file
from .points import Period, Position
from .record.change import Change, find_start_of_loss
from .record.file import HistoryFile
from .record.merged_records import compute_separate_changes
from .record.views import PresentView
from .reload.preparation import Preparation
from .reload.redefinition import Redefinition, RedefinitionReader
from .storage.schema import HISTORY_FOLDER, read_last_sequence

log = logging.getLogger("triplewire.broker.history")

_Changes: TypeAlias = dict[History, Change | None]


class HistoryRecorder:
    """The dataset's `RecordListener`, which gives each history the change of each committed record.

    Without any history or preparation, the recorder is detached from the dataset. Its dictionaries and tuples are
    replaced and never changed, so any thread may read them.

    Attributes:
        histories: The open histories by name.
        own_definitions: The definitions in this broker's settings. A history may have the writer's instead.
        redefined_at: For each history, the sequence number of the last `Redefinition` that the recorder has seen.
        on_redefinition: Gets another broker's redefinition, and returns whether it has switched the history.
        totals: The counters of all histories.
        withheld_names: The histories that do not get this broker's next record, because others then replace them.
        postponed_sequence: While the histories wait for disk space, the oldest record that they need. Otherwise None.
    """

    def __init__(self, config: StoreConfig, store: EmbeddedStore) -> None:
        self.histories: dict[str, History] = {}
        self.own_definitions: Mapping[str, HistoryDefinition] = {}
        self.redefined_at: dict[str, int] = {}
        self.on_redefinition: Callable[[Redefinition, Position], bool] = lambda *_: False
        self.totals = SectionTotals(counters=("recorded", "skipped", "deleted", "failures"), gauges=("waiting", "size"))
        self.withheld_names: Collection[str] = ()
        self.postponed_sequence: int | None = None
        self._redefinition_reader = RedefinitionReader()
        self._preparations: tuple[Preparation, ...] = ()
        self._late_preparations: tuple[Preparation, ...] = ()  # of the histories that `replace_history` has switched
        self._switch_lock = threading.Lock()  # for those, and for the counters
        self._directory = Path(config.history_directory or Path(config.data, HISTORY_FOLDER))
        self._store = store
        self._view = PresentView(store)
        self._directory_lock: DirectoryLock | None = None
        # On Kafka, this broker's own records wait here for their commit. The event loop and the core share the lock.
        self._commit_lock = threading.Lock()
        self._uncommitted_records: deque[tuple[Position, _Changes]] = deque()
        self._committed_sequence = 0

    def locate_file(self, name: str) -> Path:
        """Return the path of a history's file, which need not exist."""
        return locate_history_file(self._directory, name)

    def open_file(self, name: str) -> HistoryFile:
        """Open or create the file of a history that is not open. Raise `StoreError` if it cannot be used."""
        if self._directory_lock is None:
            self._directory_lock = DirectoryLock(self._directory)
            guard_file(self._directory_lock)
            fsync_folder(self._directory.parent)
        dataset = self._store.dataset
        return HistoryFile(self.locate_file(name), dataset.deletion_clock.read_latest_s, dataset.release_records)

    def postpone(self, names: Iterable[str]) -> None:
        """Make the journal keep the records that the histories `names` still need, until their files can be opened.

        This method blocks.
        """
        sequences = (read_last_sequence(path) for path in map(self.locate_file, names) if path.exists())
        self.postponed_sequence = min(sequences, default=sys.maxsize)
        self._retain_needed_records()

    def require_histories(self) -> Mapping[str, History]:
        """Return the open histories for a client's request. Raise `Overloaded` while they wait for disk space."""
        if self.postponed_sequence is not None:
            raise Overloaded("the histories cannot be opened until their disk has space (see /health)")
        return self.histories

    def end_preparations(self) -> None:
        """Stop passing records to the preparations. Without a history, also release the dataset and the directory."""
        self._preparations = ()
        if not self.histories:
            self._store.dataset.record_listener = None
            if self._directory_lock is not None:
                self._directory_lock.release()
                self._directory_lock = None

    def close(self) -> None:
        """Commit the waiting points, and close all files."""
        self._store.dataset.record_listener = None
        with contextlib.ExitStack() as stack:
            stack.callback(self.end_preparations)
            stack.callback(self.switch_to, {}, {})
            for history in self.histories.values():
                stack.callback(history.close)

    def _retain_needed_records(self) -> None:
        if (storage := self._store.dataset.persistent_storage) is not None:
            storage.journal.get_first_needed_sequence = self._find_first_needed_sequence

    def _find_first_needed_sequence(self) -> int:
        """Return the oldest record that the journal must keep for the histories. A preparation may need all."""
        if self._preparations:
            return 0
        if (sequence := self.postponed_sequence) is not None:
            return sequence
        positions = [history.file.position for history in self.histories.values()]
        return min((position.sequence for position in positions if position is not None), default=sys.maxsize)

    # --- on the core thread -------------------------------------------------------------------------------------

    def wait_for_commits(self) -> None:
        """Wait until Kafka has committed all records, because a file must never get a point that may be rolled back.

        Raises:
            UpdateOutcomeUnknown: Another broker has become the writer.
        """
        dataset = self._store.dataset
        if dataset.shared_journal_queue is not None:
            self._store.sync()
        self._release_committed_records(dataset.last_sequence_number)

    def add_preparation(self, preparation: Preparation) -> None:
        """Pass all further records to a preparation. Call `wait_for_commits` first."""
        self._preparations += (preparation,)
        self.attach()

    def attach(self) -> None:
        """Listen to the dataset, at least until `end_preparations`."""
        dataset = self._store.dataset
        self._retain_needed_records()
        if dataset.shared_journal_queue is not None:
            dataset.shared_journal_queue.on_commit = self._release_committed_records
        dataset.record_listener = self

    def switch_to(self, histories: dict[str, History], own_definitions: Mapping[str, HistoryDefinition]) -> None:
        """Pass all further records to other histories, in place of the present ones and of the preparations."""
        self.histories = histories
        self.own_definitions = own_definitions
        self._preparations = ()

    def replace_history(self, history: History, preparation: Preparation) -> None:
        """Pass all further records to the successor of one history, and to the preparation of its backlog."""
        name = history.definition.name
        self.histories[name].is_closed = True
        self.histories = self.histories | {name: history}
        with self._switch_lock:
            self._late_preparations += (preparation,)
        self.register_counters()

    def announce(self, redefinition: Redefinition) -> Position:
        """Write the record of a redefinition. The caller then switches the history, which does not get the record.

        Raises:
            BrokerError: The record cannot be written, or another broker has become the writer.
        """
        with self._store.store_lock:
            self._store.write_history_edit(redefinition.encode())
        return self.wait_for_last_record()

    def wait_for_last_record(self) -> Position:
        """Call `wait_for_commits`, and return the position of the record that this broker has just written."""
        dataset = self._store.dataset
        self.wait_for_commits()
        journal = (
            dataset.shared_journal_queue if dataset.persistent_storage is None else dataset.persistent_storage.journal
        )
        assert journal is not None
        return Position(dataset.last_sequence_number, journal.last_record_time_ms)

    def note_redefinition(self, name: str, sequence: int) -> None:
        """Enter a record into `redefined_at`."""
        self.redefined_at = self.redefined_at | {name: sequence}

    def wait_for_room(self) -> None:
        """Block until every history can take another change. Raise `Overloaded` if one cannot."""
        for history in self.histories.values():
            history.writer.wait_for_room()

    def record_write(self, delta: QuadDelta, origin: str, sequence: int, time_ms: int) -> None:
        """Record a write that this broker has made."""
        position, changes = Position(sequence, time_ms), self._compute_changes(delta, origin, time_ms)
        for preparation in self._preparations + self._late_preparations:
            preparation.follow_record(delta, origin, position)
        if (redefinition := Redefinition.decode(origin)) is not None:
            self.note_redefinition(redefinition.history, sequence)
            self._withhold_record(changes, redefinition.history)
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
        self._pass_replay_to_preparations(request, time_ms)
        if request.is_rollback:
            with self._commit_lock:
                self._uncommitted_records.clear()  # this broker is no longer the writer, and undoes them all
            for history in self.histories.values():
                history.tracker.reset()
            self._redefinition_reader = RedefinitionReader()
            self.redefined_at = {name: min(each, request.sequence_number) for name, each in self.redefined_at.items()}
            return
        if request.merged_records:
            self._record_merged_records(request)
            return
        changes = self._compute_changes(request.delta, request.origin_client_id, time_ms)
        with self._commit_lock:
            self._uncommitted_records.clear()
            is_unchanged = request.sequence_number == self._committed_sequence and not request.delta
            self._committed_sequence = request.sequence_number
        position = Position(request.sequence_number, request.time_ms)
        self._follow_redefinition(request, position, changes)
        if request.allows_sequence_gap:
            if is_unchanged and not request.follows_lost_records:
                return
            for history in changes:
                change = changes[history] = changes[history] or Change(time_ms)
                last_ms = history.writer.position.time_ms
                change.missing_period = Period.between_records(min(last_ms, time_ms), time_ms)
                if request.follows_lost_records:
                    change.lost_after_ms = find_start_of_loss(last_ms, time_ms)
        self._add_changes(position, changes)

    def _pass_replay_to_preparations(self, request: JournalReplayRequest, time_ms: int) -> None:
        for preparation in self._preparations + self._late_preparations:
            if request.is_rollback or request.allows_sequence_gap:
                preparation.fail("replication has rolled back or replaced the dataset")
            else:
                position = Position(request.sequence_number, time_ms)
                preparation.follow_record(request.delta, request.origin_client_id, position)

    def _follow_redefinition(self, request: JournalReplayRequest, position: Position, changes: _Changes) -> None:
        if request.follows_lost_records:  # the sequence numbers may be used again
            self.redefined_at = {}
        for record in request.merged_records[:-1]:
            self._redefinition_reader.read(record.origin)
        if (announced := Redefinition.decode(request.origin_client_id)) is not None and announced.awaits_inference:
            self.note_redefinition(announced.history, position.sequence)
            self._withhold_record(changes, announced.history)
        for redefinition in self._redefinition_reader.read(request.origin_client_id).values():
            self.note_redefinition(redefinition.history, position.sequence)
            if self.on_redefinition(redefinition, position):
                self._withhold_record(changes, redefinition.history)

    def _record_merged_records(self, request: JournalReplayRequest) -> None:
        """Record what the leader has written without its rules, as one change only where the rules matter."""
        changes: _Changes = dict.fromkeys(self.histories.values())
        separate_changes: dict[History, list[Change] | None] = {}
        for history in self.histories.values():
            separate_changes[history] = compute_separate_changes(request.merged_records, history.tracker, self._store)
            if separate_changes[history] is None:
                changes[history] = self._compute_merged_change(history, request)
        with self._commit_lock:
            self._committed_sequence = request.sequence_number
        position = Position(request.sequence_number, request.time_ms)
        self._follow_redefinition(request, position, changes)
        for history in changes:
            for change in separate_changes[history] or ():
                history.writer.add(change, change.position)
        self._add_changes(position, changes)

    def _compute_merged_change(self, history: History, request: JournalReplayRequest) -> Change | None:
        """Return one change for merged records. The period in which the leader has taken updates is missing."""
        change = self._compute_change(history, request.delta, request.time_ms)
        for record in request.merged_records:
            if RecordKind.from_origin(record.origin) is RecordKind.UPDATE:
                change = change or Change(request.time_ms)
                change.missing_period = Period.between_records(min(record.time_ms, request.time_ms), request.time_ms)
                break
        return change

    @staticmethod
    def _withhold_record(changes: _Changes, name: str) -> None:
        """Let a file pass a redefinition only with its backlog, so that a start after a kill meets it again."""
        for history in [history for history in changes if history.definition.name == name]:
            del changes[history]

    def _compute_changes(self, delta: QuadDelta, origin: str, time_ms: int) -> _Changes:
        histories = self.histories.items()
        if self.withheld_names:
            histories = {name: history for name, history in histories if name not in self.withheld_names}.items()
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
            scan = partial(self._store.queries.scan_query, history.definition.query)
            present_rows = history.tracker.scan_present_rows(scan, replaces_points=not delta.is_append_only)
        except BrokerError as error:
            log.error("history %s is reconciled at the next start: %s", history.definition.name, error)  # noqa: TRY400 - no bug
            return change
        return Change(time_ms, present_rows=present_rows)

    def _add_changes(self, position: Position, changes: _Changes) -> None:
        for history, change in changes.items():
            history.writer.add(change, position)

    # --- on any thread ------------------------------------------------------------------------------------------

    def _release_committed_records(self, sequence: int) -> None:
        with self._commit_lock:
            self._committed_sequence = sequence
            while self._uncommitted_records and self._uncommitted_records[0][0].sequence <= sequence:
                self._add_changes(*self._uncommitted_records.popleft())

    def remove_late_preparation(self, preparation: Preparation) -> None:
        """Stop passing records to a preparation from `replace_history`."""
        with self._switch_lock:
            self._late_preparations = tuple(each for each in self._late_preparations if each is not preparation)

    def list_fingerprints(self) -> dict[str, str]:
        """Return the fingerprint with which each history records."""
        return {name: history.definition.fingerprint for name, history in self.histories.items()}

    def register_counters(self) -> None:
        """Let `totals` read the present histories."""
        with self._switch_lock:
            for name, history in self.histories.items():
                self.totals.continue_with(name, history.health)

    def status(self) -> Status:
        """Return the counters and the problems of the histories, if there are any."""
        report = self.totals.report()
        return Status({"history": report}, {"history": describe_troubles(report)}) if report["of"] else Status()
