"""Replacing the open histories with others between two records, in a way that can be undone."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Container, Iterable, Mapping
from typing import NamedTuple

from triplewire.broker.errors import BrokerError, Overloaded
from triplewire.broker.runtime.file_copies import list_database_files
from triplewire.broker.store.embedded import EmbeddedStore

from .definition import HistoryDefinition
from .history import History
from .meaning import is_same_meaning
from .record.backlog import Backlog
from .record.file import HistoryFile
from .record.writer import HistoryWriter
from .recorder import HistoryRecorder
from .reload.catch_up import RecordSource
from .reload.inspection import check_file
from .reload.preparation import Preparation
from .reload.redefinition import Redefinition

_MAX_FLUSH_S = 30.0
_CANCEL_CHECK_INTERVAL_S = 0.25


class _StartingPoint(NamedTuple):
    """The time of a file's last record, and the sequence number of the dataset's, when the file was opened."""

    time_ms: int
    sequence: int


class HistorySwitch:
    """The step from a recorder's histories to those of `definitions`.

    For each of `list_unprepared`, call `open_file` and `start_preparation`, and run that preparation. An open history
    without a preparation keeps its query, key, value and time. Then call `announce`, `commit`, and either `adopt` or
    `undo`. Always end with `close`.
    """

    def __init__(
        self, recorder: HistoryRecorder, store: EmbeddedStore, definitions: Mapping[str, HistoryDefinition]
    ) -> None:
        self._recorder = recorder
        self._store = store
        self._definitions = definitions
        self._earlier = recorder.histories
        self._earlier_definitions = recorder.own_definitions
        self._histories: dict[str, History] = {}
        self._opened_files: dict[str, HistoryFile] = {}
        self._created_names: set[str] = set()
        self._preparations: dict[str, Preparation] = {}
        self._starting_points: dict[str, _StartingPoint] = {}
        self._announced_names: set[str] = set()
        self._backlogs: list[Backlog] = []
        self._is_adopted = False

    def list_unprepared(self) -> list[str]:
        """Return the names of the histories that are not open, or that are to record something else."""
        return [
            name
            for name, definition in self._definitions.items()
            if name not in self._earlier or not definition.has_same_meaning(self._earlier[name].definition.fingerprint)
        ]

    def open_file(self, name: str) -> HistoryFile:
        """Open the file of a history, or flush its queue if it is open already. Raise `BrokerError` if that fails."""
        if name in self._earlier:  # the queue may still hold the switch of the previous reload
            _flush(self._earlier[name])
            file = self._earlier[name].file
        else:
            if not self._recorder.locate_file(name).exists():
                self._created_names.add(name)
            file = self._opened_files[name] = self._recorder.open_file(name)
        time_ms = 0 if file.position is None else file.position.time_ms
        self._starting_points[name] = _StartingPoint(time_ms, self._store.dataset.last_sequence_number)
        return file

    def start_preparation(self, definition: HistoryDefinition, source: RecordSource) -> Preparation:
        """Create a history's preparation, on the core thread. `definition` is the writer's, if that applies."""
        name = definition.name
        file = self._opened_files.get(name) or self._earlier[name].file
        preparation = Preparation(definition, file, self._store, source, is_open=name in self._earlier)
        self._preparations[name] = preparation
        self._recorder.add_preparation(preparation)
        return preparation

    def list_redefinitions(self) -> list[Redefinition]:
        """Return the changes that a writer must announce to the other brokers. Their preparations must be unwritten."""
        redefinitions = []
        for name, preparation in self._preparations.items():
            file, earlier = preparation.file, self._earlier.get(name)
            old = file.read_last_fingerprint() if earlier is None else earlier.definition.fingerprint
            if old and not is_same_meaning(old, preparation.definition.fingerprint):
                since = file.position if earlier is None else None
                redefinitions.append(Redefinition(name, old, preparation.definition.fingerprint, since))
        return redefinitions

    def announce(self, redefinitions: Iterable[Redefinition] = (), *, awaits_inference: bool = False) -> None:
        """Check the preparations and tell the other brokers, on the core thread. After an error, call `undo`.

        A writer passes the result of `list_redefinitions`. With `awaits_inference`, it then writes the recomputed
        triples, and calls `commit_after_inference` in place of `commit`.
        """
        self._recorder.wait_for_commits()
        prepared_from, self._earlier = self._earlier, self._recorder.histories
        for name in self._preparations:
            self._check_preparation(name, prepared_from.get(name))
        for redefinition in redefinitions:
            position = self._recorder.announce(redefinition._replace(awaits_inference=awaits_inference))
            self._preparations[redefinition.history].switch_at(position)
            self._announced_names.add(redefinition.history)
        if awaits_inference:  # the removed histories do not get that record either
            unchanged_names = self._definitions.keys() - self._preparations.keys()
            self._recorder.withheld_names = self._earlier.keys() - unchanged_names

    def commit_after_inference(self) -> None:
        """Do the `commit` with the rows that follow from the new rules. This does not raise."""
        try:
            self._recorder.wait_for_commits()
        except BrokerError as error:  # the record may be rolled back
            for preparation in self._preparations.values():
                preparation.leave_to_next_start(error)
        else:
            for name, preparation in self._preparations.items():
                preparation.include_inference(is_redefined=name in self._announced_names)
        self.commit()

    def commit(self) -> None:
        """Pass all further records to the new histories, on the core thread. After an error, call `undo`."""
        self._recorder.withheld_names = ()
        clock = self._store.dataset.deletion_clock
        for name in self._definitions:
            earlier = self._earlier.get(name)
            if (preparation := self._preparations.get(name)) is None:
                assert earlier is not None
                self._histories[name] = earlier
                continue
            backlog = preparation.finish()
            writer = HistoryWriter(name, preparation.file, clock) if earlier is None else earlier.writer
            history = History(preparation.definition, preparation.file, preparation.tracker, writer, clock)
            history.compared_at_ms = self._starting_points[name].time_ms
            self._histories[name] = history
            if earlier is not None:
                preparation.tracker.add_counts(earlier.tracker)
            self._backlogs.append(backlog)
            writer.add_backlog(backlog)
        self._recorder.switch_to(self._histories, self._definitions)

    def _check_preparation(self, name: str, prepared_from: History | None) -> None:
        preparation = self._preparations[name]
        definition = preparation.definition
        preparation.raise_if_failed()
        is_redefined = self._recorder.redefined_at.get(name, 0) > self._starting_points[name].sequence
        if is_redefined or self._earlier.get(name) is not prepared_from:
            raise Overloaded(f"the writer or leader has changed history.{name} meanwhile; reload again")
        if prepared_from is not None and len(prepared_from.definition.key_indexes) != len(definition.key_indexes):
            _flush(prepared_from)  # it may have got its first key since the inspection
            check_file(definition, prepared_from.file.path)

    def undo(self) -> None:
        """Continue with the earlier histories, on the core thread. The dataset must be as it was at the `commit`."""
        self._recorder.withheld_names = ()
        if self._recorder.histories is self._histories:
            self._recorder.switch_to(self._earlier, self._earlier_definitions)
        for name, history in self._histories.items():
            history.is_closed = history is not self._earlier.get(name)
        for backlog in self._backlogs:
            backlog.is_refused = True
            backlog.is_decided.set()

    def adopt(self, held_names: Container[str]) -> None:
        """Allow the writers to apply the new definitions. `max_age` is not enforced for those in `held_names`."""
        self._is_adopted = True
        for name, history in self._earlier.items():
            if history is not self._histories.get(name):
                history.is_closed = True
        for name, history in self._histories.items():
            own = self._definitions[name]
            history.definition = own.with_meaning(history.definition.fingerprint) or history.definition
            history.writer.set_max_age(None if name in held_names else own.max_age_us)
        self._recorder.register_counters()
        for backlog in self._backlogs:
            backlog.is_decided.set()

    def wait_for_files(self, check_canceled: Callable[[], None]) -> None:
        """Block until the files have the adopted definitions, except for a file whose writer reports a problem."""
        for backlog in self._backlogs:
            writer = self._histories[backlog.definition.name].writer
            while not (backlog.is_written.wait(_CANCEL_CHECK_INTERVAL_S) or writer.describe_problem()):
                check_canceled()

    def close(self) -> None:
        """Close the files of the histories that are not in force, and delete those that never were. This blocks."""
        with contextlib.ExitStack() as stack:
            stack.callback(self._recorder.end_preparations)
            for preparation in self._preparations.values():
                stack.callback(preparation.release_snapshot)
            if self._is_adopted:
                for name in self._earlier.keys() - self._histories.keys():
                    stack.callback(self._recorder.totals.remove, name)
                    stack.callback(self._earlier[name].close)
                return
            for name, file in self._opened_files.items():
                for path in list_database_files(file.path) if name in self._created_names else ():
                    stack.callback(path.unlink, missing_ok=True)
                stack.callback(self._histories[name].close if name in self._histories else file.close)


def _flush(history: History) -> None:
    if not history.writer.flush(_MAX_FLUSH_S):
        raise Overloaded(f"the history {history.definition.name} cannot store points at the moment (see /health)")
