"""Replacing the open histories with others between two records, in a way that can be undone."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Container, Mapping

from triplewire.broker.errors import Overloaded
from triplewire.broker.runtime.file_copies import list_database_files
from triplewire.broker.store.embedded import EmbeddedStore

from .backlog import Backlog
from .catch_up import RecordSource
from .definition import HistoryDefinition
from .file import HistoryFile
from .history import History
from .inspection import check_file
from .preparation import Preparation
from .recorder import HistoryRecorder
from .writer import HistoryWriter

_MAX_FLUSH_S = 30.0
_CANCEL_CHECK_INTERVAL_S = 0.25


class HistorySwitch:
    """The step from a recorder's histories to those of `definitions`.

    For each of `list_unprepared`, call `open_file` and `start_preparation`, and run that preparation. Then call
    `commit`, and either `adopt` or `undo`. Always end with `close`.
    """

    def __init__(
        self, recorder: HistoryRecorder, store: EmbeddedStore, definitions: Mapping[str, HistoryDefinition]
    ) -> None:
        self._recorder = recorder
        self._store = store
        self._definitions = definitions
        self._earlier = recorder.histories
        self._histories: dict[str, History] = {}
        self._opened_files: dict[str, HistoryFile] = {}
        self._created_names: set[str] = set()
        self._preparations: dict[str, Preparation] = {}
        self._backlogs: list[Backlog] = []
        self._is_adopted = False

    def list_unprepared(self) -> list[str]:
        """Return the names of the histories that are not open, or that are to record something else."""
        return [
            name
            for name, definition in self._definitions.items()
            if name not in self._earlier or not definition.has_same_meaning(self._earlier[name].definition.fingerprint)
        ]

    def open_file(self, name: str) -> None:
        """Open the file of a history, or flush its queue if it is open already. Raise `BrokerError` if that fails."""
        if name in self._earlier:  # the queue may still hold the switch of the previous reload
            _flush(self._earlier[name])
            return
        if not self._recorder.locate_file(name).exists():
            self._created_names.add(name)
        self._opened_files[name] = self._recorder.open_file(name)

    def start_preparation(self, name: str, source: RecordSource) -> Preparation:
        """Create a history's preparation, on the core thread."""
        file = self._opened_files.get(name) or self._earlier[name].file
        preparation = self._preparations[name] = Preparation(self._definitions[name], file, self._store, source)
        self._recorder.add_preparation(preparation)
        return preparation

    def commit(self) -> None:
        """Pass all further records to the new histories, on the core thread. After an error, call `undo`."""
        self._recorder.wait_for_commits()
        clock = self._store.dataset.deletion_clock
        for name, definition in self._definitions.items():
            earlier = self._earlier.get(name)
            if (preparation := self._preparations.get(name)) is None:
                assert earlier is not None
                self._histories[name] = earlier
                continue
            if earlier is not None and len(earlier.definition.key_indexes) != len(definition.key_indexes):
                _flush(earlier)  # it may have got its first key since the inspection
                check_file(definition, earlier.file.path)
            backlog = preparation.finish()
            writer = HistoryWriter(name, preparation.file, clock) if earlier is None else earlier.writer
            self._histories[name] = History(definition, preparation.file, preparation.tracker, writer, clock)
            if earlier is not None:
                preparation.tracker.add_counts(earlier.tracker)
            self._backlogs.append(backlog)
            writer.add_backlog(backlog)
        self._recorder.switch_to(self._histories)

    def undo(self) -> None:
        """Continue with the earlier histories, on the core thread. The dataset must be as it was at the `commit`."""
        self._recorder.switch_to(self._earlier)
        for name, history in self._histories.items():
            history.is_closed = history is not self._earlier.get(name)
        for backlog in self._backlogs:
            backlog.is_refused = True
            backlog.is_decided.set()

    def adopt(self, held_names: Container[str]) -> None:
        """Allow the writers to apply the new definitions. `max_age` is not enforced for those in `held_names`."""
        self._is_adopted = True
        for name, history in self._earlier.items():
            history.is_closed = history is not self._histories.get(name)
        for name, history in self._histories.items():
            history.definition = self._definitions[name]
            history.writer.set_max_age(None if name in held_names else history.definition.max_age_us)
            self._recorder.totals.continue_with(name, history.health)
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
