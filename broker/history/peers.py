"""Keeping the histories of a follower or replica in step with the writer's. Here a leader counts as a writer.

Theory of operation. A history is a function of the journal only if all brokers change its definition at the same
record, but each broker is reloaded at a time of its own. So the writer decides. When it puts a new definition in force,
it writes a `Redefinition`, and **every broker that has the old definition switches at that record**, whatever its own
settings say. Until then, a broker whose own settings have changed keeps the definition that it shares with the writer.
A broker that was down meets the record while it catches up (`past_switches.py`).

A broker applies its own settings if the writer has no such history, or has had another definition all along. It learns
that from the `WriterDefinitions`, with which it compares its histories once a second. While the two differ, the file
notes a period that becomes missing when they agree again (`divergence.py`). That also covers a record that the broker
has never seen, because the journal had dropped it.

Replication does not wait for a switch. A `LateSwitch` puts the new dataflow in force at once, and queues an empty
backlog in front of its changes. A thread then fills that backlog as for a reload. Only reads of the history wait.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial

from triplewire.broker.errors import BrokerError, ConfigError
from triplewire.broker.model.writer_definitions import WriterDefinitions
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.store.embedded import EmbeddedStore

from .definition import HistoryDefinition
from .history import History
from .meaning import is_same_meaning
from .points import Period, Position
from .record.change import Change
from .record.tracker import PointTracker
from .recorder import HistoryRecorder
from .reload.catch_up import RecordSource
from .reload.inspection import check_file
from .reload.preparation import Preparation
from .reload.redefinition import Redefinition

log = logging.getLogger("triplewire.broker.history")

_MAX_FLUSH_S = 30.0


@dataclass(frozen=True, slots=True)
class LateSwitch:
    """The switch of an open history after the record at `position`, whose file has yet to get the backlog."""

    preparation: Preparation
    position: Position


class PeerHistories:
    """The link between a recorder's histories and the writer's. Its methods that change them run on the core thread.

    Args:
        recorder: The recorder, which passes the other brokers' redefinitions to this object from now on.
        store: The recorder's store.
        create_source: Describes the journal up to the dataset's last record.
        on_switch: Gets each switch. Its receiver runs the preparation, and calls `finish_at` or else `give_up`.
    """

    def __init__(
        self,
        recorder: HistoryRecorder,
        store: EmbeddedStore,
        create_source: Callable[[], RecordSource],
        on_switch: Callable[[LateSwitch], None],
    ) -> None:
        self._recorder = recorder
        self._store = store
        self._create_source = create_source
        self._on_switch = on_switch
        recorder.on_redefinition = self._follow

    def choose_definition(
        self, own: HistoryDefinition, fingerprint: str, writer: WriterDefinitions | None
    ) -> HistoryDefinition:
        """Return the definition for a history that has `fingerprint` so far. `writer` is None if that is unknown."""
        if self._is_independent(own.name, fingerprint, writer):
            return own
        return own.with_meaning(fingerprint) or own

    def _is_independent(self, name: str, fingerprint: str, writer: WriterDefinitions | None) -> bool:
        if writer is None or not self._is_up_to_date(writer, name):
            return False
        return not is_same_meaning(fingerprint, writer.fingerprints.get(name, ""))

    def _is_up_to_date(self, writer: WriterDefinitions, name: str) -> bool:
        """Check that the writer's statement is neither older than the last redefinition, nor ahead of the dataset."""
        return self._recorder.redefined_at.get(name, 0) <= writer.sequence <= self._store.dataset.last_sequence_number

    def compare_with(self, writer: WriterDefinitions) -> None:
        """Note the histories that differ from the writer's, and apply the settings that need not wait any more."""
        for name, history in self._recorder.histories.items():
            if not self._is_up_to_date(writer, name):
                continue
            self._note_difference(history, writer.fingerprints)
            own, fingerprint = self._recorder.own_definitions[name], history.definition.fingerprint
            if is_same_meaning(fingerprint, own.fingerprint) or not self._is_independent(name, fingerprint, writer):
                continue
            if history.writer.position.sequence == self._store.dataset.last_sequence_number:  # else a switch is due
                self._switch(history, own, history.writer.position)

    def skip_comparison(self) -> None:
        """Note that no history has differed from the writer's until now, because this broker is the writer."""
        for history in self._recorder.histories.values():
            history.compared_at_ms = history.writer.position.time_ms

    def _note_difference(self, history: History, fingerprints: Mapping[str, str]) -> None:
        now_ms = history.writer.position.time_ms
        fingerprint = fingerprints.get(history.definition.name)
        differs = None if fingerprint is None else not is_same_meaning(history.definition.fingerprint, fingerprint)
        if differs is not None and differs != history.differs_from_writer:
            since_ms = history.compared_at_ms if differs else None
            history.writer.add_without_record(Change(now_ms, differs_since_ms=since_ms, agrees=not differs))
        history.differs_from_writer = differs
        history.compared_at_ms = now_ms

    def list_held_names(self) -> list[str]:
        """Return the histories that record with the writer's definition, and not with their own."""
        own_definitions = self._recorder.own_definitions
        return [
            name
            for name, history in self._recorder.histories.items()
            if not is_same_meaning(history.definition.fingerprint, own_definitions[name].fingerprint)
        ]

    def take_over(self, previous_writer: WriterDefinitions | None, *, awaits_inference: bool) -> None:
        """Put this broker's own definitions in force at all brokers, because it has become the writer on Kafka.

        With `awaits_inference`, the caller then writes the recomputed triples, and calls `switch_after_inference`.

        Raises:
            BrokerError: A record cannot be written, or another broker has become the writer.
        """
        for name, history in self._recorder.histories.items():
            if previous_writer is not None and self._is_up_to_date(previous_writer, name):
                self._note_difference(history, previous_writer.fingerprints)
            self._note_difference(history, {name: history.definition.fingerprint})
        names = self.list_held_names()
        for name in names:
            history, own = self._recorder.histories[name], self._recorder.own_definitions[name]
            old_fingerprint = history.definition.fingerprint
            position = self._recorder.announce(
                Redefinition(name, old_fingerprint, own.fingerprint, None, awaits_inference)
            )
            if not awaits_inference:
                self._switch(history, own, position)
        if awaits_inference:
            self._recorder.withheld_names = names

    def switch_after_inference(self) -> None:
        """Complete `take_over`. Raise `BrokerError` if another broker has become the writer."""
        names, self._recorder.withheld_names = self._recorder.withheld_names, ()
        position = self._recorder.wait_for_last_record()
        for name in names:
            self._switch(self._recorder.histories[name], self._recorder.own_definitions[name], position)

    def _follow(self, redefinition: Redefinition, position: Position) -> bool:
        """Switch a history at another broker's record, and return whether that has happened."""
        history = self._recorder.histories.get(redefinition.history)
        if history is None or not is_same_meaning(history.definition.fingerprint, redefinition.old_fingerprint):
            return False
        definition = self._recorder.own_definitions[redefinition.history].with_meaning(redefinition.new_fingerprint)
        return definition is not None and self._switch(history, definition, position, redefinition.since)

    def _switch(
        self, earlier: History, definition: HistoryDefinition, position: Position, since: Position | None = None
    ) -> bool:
        if len(earlier.definition.key_indexes) != len(definition.key_indexes):
            try:
                earlier.writer.flush(_MAX_FLUSH_S)
                check_file(definition, earlier.file.path)
            except (BrokerError, ConfigError) as error:
                earlier.tracker.error = str(error)
                return False
        source = replace(self._create_source(), last_record_time_ms=position.time_ms)
        preparation = Preparation(definition, earlier.file, self._store, source, is_open=True)
        history = History(definition, earlier.file, PointTracker(definition), earlier.writer, earlier.clock)
        history.tracker.add_counts(earlier.tracker)
        history.compared_at_ms = position.time_ms
        if since is not None:
            history.writer.add_without_record(Change(position.time_ms, differs_since_ms=since.time_ms))
        history.writer.add_backlog(preparation.backlog)
        self._recorder.replace_history(history, preparation)
        self._on_switch(LateSwitch(preparation, position))
        return True

    def give_up(self, switch: LateSwitch, reason: str) -> None:
        """Continue with the present rows and a missing period, because the preparation of a switch has failed."""
        definition = switch.preparation.definition
        log.warning("history %s continues with the present values: %s", definition.name, reason)
        start_ms = switch.preparation.file.last_point.position.time_ms
        switch.preparation.give_up()
        history = self._recorder.histories.get(definition.name)
        if history is None or history.file is not switch.preparation.file:
            return
        now_ms = max(history.writer.position.time_ms, switch.position.time_ms)
        change = Change(now_ms, missing_period=Period.between_records(min(start_ms, now_ms), now_ms))
        try:
            self._recorder.wait_for_commits()
            with self._store.store_lock:
                scan = partial(self._store.queries.scan_query, history.definition.query)
                change.present_rows = history.tracker.scan_present_rows(scan, replaces_points=True)
        except BrokerError as error:  # the next start reconciles the file
            history.tracker.error = f"the rows of its new query are unknown: {error}"
        history.writer.add_without_record(change)

    def describe_problem(self) -> str:
        """Name the histories whose settings differ from the writer's. Any thread may call this."""
        own_definitions = self._recorder.own_definitions
        problems = []
        for name, history in self._recorder.histories.items():
            own = own_definitions.get(name, history.definition)
            if not is_same_meaning(history.definition.fingerprint, own.fingerprint):
                problems.append(f"{describe_hold(name)}; give both brokers the same section, and reload")
            elif history.differs_from_writer:
                problems.append(
                    f"history.{name} has another query, key, value or time than at the writer or leader, and so has "
                    "other points; give both brokers the same section, or rename the history here"
                )
        return join_problems(problems)


def describe_hold(name: str) -> str:
    """Say that a history does not record with its own settings."""
    return f"history.{name} records with the query, key, value and time of the writer or leader, not with its own"
