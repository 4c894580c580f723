"""The persistent queue of the events that an output has yet to deliver."""

from __future__ import annotations

import json
import uuid
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from itertools import chain
from pathlib import Path

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import RequestError, StoreError
from triplewire.broker.model.shared_state import StateSession
from triplewire.broker.runtime.files import fsync_file_and_name
from triplewire.gates.connectors.events import (
    OutputEvent,
    OutputMessageRows,
    QueryResultsChange,
    omit_rows_with_counterparts,
    split_change_by_key_and_size,
    split_rows_by_size,
    total_body_bytes,
)

from .alarm_ledger import ALARM_LEDGER_SCHEMA, AlarmLedger
from .paged_alarms import PAGED_ALARMS_SCHEMA, PagedAlarms, split_by_direction
from .state_file import ConnectorStateFile

_SQLITE_SCHEMA = """
    CREATE TABLE IF NOT EXISTS output (spuid TEXT, sequence INTEGER, vars TEXT);
    CREATE TABLE IF NOT EXISTS answer (row TEXT PRIMARY KEY, count INTEGER) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS events
        (sequence INTEGER PRIMARY KEY, id TEXT, type TEXT, time TEXT, key TEXT, body BLOB);
    CREATE TABLE IF NOT EXISTS splits (shift INTEGER);
"""
_MAX_BATCH_BYTES = 4 * 1024 * 1024


class UndeliveredEventQueue(ConnectorStateFile):
    """An SQLite queue of the changes in a query's results that await delivery to a webhook, MQTT or Kafka.

    The file also holds the query results that the receiver will have once all events are delivered.

    Each change updates both in one transaction. If changes were missed, because the broker was killed, the
    queue was full or the subscription ended, the difference between the stored and the current results is sent as one
    change. So nothing is lost or repeated. The file is synced before its events are sent, so it is never behind the
    receiver after a power loss. It is synced again before the next batch, so at most one batch is sent twice.

    Event IDs contain a random ID of this run and not of the file, because restoring an older copy of the file would
    otherwise repeat IDs.

    Sequence numbers rise by one, even after an event was split. To avoid rewriting the queue, the parts are
    stored at and before the position of the split event, and `_sequence_offset_from_splits` is added to every stored
    number when an event is read.

    Attributes:
        unpaged_alarm_count: The number of alarms in the results whose `body` was set aside, and not delivered since.
        retry_count: The number of set-aside messages about alarms that are kept for the next subscription.
        held_alarm_count: The number of open alarms that have lost their rows, and whose all-clear waits for their end.
    """

    def __init__(
        self,
        path: Path | None,
        config: OutputConfig,
        template_variables: Mapping[str, str] | None = None,
        session: StateSession | None = None,
    ) -> None:
        """Open or create the queue file.

        `template_variables` maps each query variable in a webhook's templates to a setting that uses it.

        Raises:
            StoreError: If the file cannot be used, or another process has it open.
        """
        super().__init__(path, _SQLITE_SCHEMA + PAGED_ALARMS_SCHEMA + ALARM_LEDGER_SCHEMA, session)
        self.configure(config, template_variables)
        self._dead_letter_file_path = path.with_suffix(".set-aside.jsonl") if path is not None else None
        self._event_id_prefix = uuid.uuid4().hex[:12]
        with self._transaction("FULL"):
            if self._database.execute("SELECT COUNT(*) FROM output").fetchone() == (0,):
                new_spuid = f"sepa://subscription/{uuid.uuid4()}"
                self._database.execute("INSERT INTO output VALUES (?, -1, '[]')", (new_spuid,))
            spuid, sequence, columns = self._database.execute("SELECT * FROM output").fetchone()
            totals_query = "SELECT COUNT(*), TOTAL(LENGTH(body)) FROM events"
            count, size = self._database.execute(totals_query).fetchone()
            self._sequence_offset_from_splits = int(
                self._database.execute("SELECT TOTAL(shift) FROM splits").fetchone()[0]
            )
        self.subscription_id: str = spuid
        self._last_event_sequence_number = int(sequence)  # of the newest event
        self.result_variables: tuple[str, ...] = tuple(json.loads(columns))
        self.event_count, self.queued_bytes = int(count), int(size)  # of the undelivered events

    def configure(self, config: OutputConfig, template_variables: Mapping[str, str] | None) -> None:
        """Apply the settings of an output to the events that are queued from now on."""
        self.config = config
        self._required_query_variables = {
            **(template_variables or {}),
            **({config.key: "key"} if config.key else {}),
        }
        self._has_body = bool(config.body or config.body_removed)
        self._uses_templates = self._has_body or bool(template_variables)
        self._alarms = PagedAlarms(self._database, config)
        self._ledger = AlarmLedger(self._database, self._alarms)
        self._has_ledger = False
        self.unpaged_alarm_count = self.retry_count = self.held_alarm_count = 0
        self._count_rejections()

    @property
    def is_full(self) -> bool:
        """Whether the undelivered events have reached the limit `waiting_bytes`."""
        return self.queued_bytes >= self.config.waiting_bytes

    @property
    def is_at_most_half_full(self) -> bool:
        """Whether the undelivered events take at most half of the limit `waiting_bytes`."""
        return self.queued_bytes <= self.config.waiting_bytes // 2

    def resume_ledger(self) -> float:
        """Expect changes with `alarm_states`, and return the time since which those must include the ended alarms.

        Raises:
            StoreError: The file cannot be written.
        """
        with self._transaction("FULL"):
            start_time = self._ledger.resume(self._last_event_sequence_number)
        self._has_ledger = True
        return start_time

    def record_removal(self) -> None:
        """Page no alarm that ends from now until the next subscription. Raise `StoreError` if the file fails."""
        with self._transaction("FULL"):
            self._ledger.record_removal()

    def find_missed_alarms(self, changes: Sequence[QueryResultsChange]) -> list[str]:
        """Return the alarms for which `enqueue_result_changes` needs `missed_rows`, in the order of their ends.

        Raises:
            StoreError: The file cannot be read.
        """
        with self._translate_sqlite_errors():
            return self._ledger.find_missed_alarms(changes)

    def enqueue_result_changes(
        self, changes: Sequence[QueryResultsChange], missed_rows: Mapping[str, Counter[str]] | None = None
    ) -> None:
        """Convert changes in a query's results to events, and append them to the queue in order.

        The complete results of a new subscription are first reduced to their difference from the stored results.
        With a body template, the rows of alarms follow the rules in `paged_alarms.py`. `missed_rows` has the rows that
        each missed alarm had while it was open (`alarm_ledger.py`).

        Raises:
            RequestError: The results lack a variable of the key or of a template.
            StoreError: The file cannot be written. No change is queued in that case.
        """
        variables = self.result_variables
        missed_rows = dict(missed_rows or {})
        with self._appending_events() as events:
            for change in changes:
                self._check_required_query_variables(change)
                is_first = self._last_event_sequence_number + len(events) < 0
                if change.alarm_states is not None:
                    self._ledger.record_states(change, change.alarm_states)
                deltas = self._store_change(change, variables, is_first=is_first)
                if self._has_body:
                    deltas = [part for delta in deltas for part in self._alarms.withhold_all_clears(delta)]
                deltas = self._insert_missed_alarms(change, deltas, missed_rows)
                if self._has_body:
                    deltas = list(map(self._alarms.drop_misleading_all_clears, deltas))
                self._add_events(events, deltas)
                if self._has_body and change.is_initial_results:
                    self._add_events(events, self._alarms.list_retries(change.vars, chain(self._read_events(), events)))
                variables = change.vars
            self._database.execute("UPDATE output SET vars = ?", (json.dumps(variables),))
            held_alarm_count = self._ledger.count_held_alarms()
        self.result_variables = variables
        self.held_alarm_count = held_alarm_count
        self._count_rejections()

    def list_rows(self) -> list[str]:
        """Return the rows of the stored results. Raise `StoreError` if the file cannot be read."""
        with self._translate_sqlite_errors():
            return list(self._read_results().elements())

    def enqueue_reminder(self, row: str) -> None:
        """Append a row to the queue again, if the stored results still have it. Raise `StoreError` on a failure."""
        with self._appending_events() as events:
            if self._database.execute("SELECT 1 FROM answer WHERE row = ?", (row,)).fetchall():
                self._add_events(events, [QueryResultsChange(self.result_variables, Counter([row]), Counter())])

    def peek(self, max_events: int) -> list[OutputEvent]:
        """Return the oldest events without removing them: at most `max_events`, and within the size limit of a batch.

        Raises:
            StoreError: The file cannot be read.
        """
        events: list[OutputEvent] = []
        size = 0
        with self._translate_sqlite_errors():
            for row in self._database.execute("SELECT * FROM events ORDER BY sequence LIMIT ?", (max_events,)):
                event = OutputEvent(*row)
                if self._sequence_offset_from_splits:
                    event = event.with_sequence_number(event.sequence + self._sequence_offset_from_splits)
                size += len(event.body)
                if events and size > _MAX_BATCH_BYTES:
                    break
                events.append(event)
        return events

    def remove_delivered(self, sent: Sequence[OutputEvent]) -> None:
        """Remove delivered events from the front of the queue.

        Raises:
            StoreError: The file cannot be written, so the events will be sent again.
        """
        with self._transaction("FULL"):
            stored_bytes = self._delete_events_up_to(sent[-1])
            if self.retry_count:
                for event in sent:
                    self._alarms.record_delivery(event)
        self.event_count -= len(sent)
        self.queued_bytes -= stored_bytes
        self._count_rejections()

    def split_oversized_event(self, event: OutputEvent, max_bytes: int, *, must_shrink: bool) -> bool:
        """Split the oldest queued event into events with at most `max_bytes` of rows. Return False if it stays whole.

        With `must_shrink`, the limit is at most half the size of the event's rows.

        Raises:
            StoreError: If the file cannot be written.
        """
        change = event.parse_change()
        removed = list(change.removed.elements())
        added = list(change.added.elements())
        if must_shrink:
            max_bytes = min(max_bytes, sum(len(row.encode()) for row in (*removed, *added)) // 2)
        new_parts = list(split_rows_by_size(OutputMessageRows(event.partition_key, removed, added), max_bytes))
        extra_count = len(new_parts) - 1
        if not extra_count:
            return False
        events = []
        for number, part in enumerate(new_parts):
            position = event.sequence - self._sequence_offset_from_splits - extra_count + number
            body = part.encode_body(change.vars, self.subscription_id, position)
            events.append(
                OutputEvent(
                    sequence=position,
                    id=f"{event.id}-{number}",
                    type=part.cloud_event_type,
                    time=event.time,
                    partition_key=event.partition_key,
                    body=body,
                )
            )
        with self._transaction("FULL"):
            stored_bytes = self._delete_events_up_to(event)
            self._database.executemany("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?)", events)
            self._database.execute(
                "INSERT OR REPLACE INTO splits (rowid, shift) VALUES (1, ?)",
                (self._sequence_offset_from_splits + extra_count,),
            )
        self._sequence_offset_from_splits += extra_count
        self.event_count += extra_count
        self.queued_bytes += total_body_bytes(events) - stored_bytes
        return True

    def move_to_dead_letter_file(self, event: OutputEvent, reason: str) -> None:
        """Move the oldest queued event to the file of undeliverable events, which is rotated at `waiting_bytes` bytes.

        Raises:
            StoreError: If a file cannot be written. The event then stays in the queue.
        """
        if (path := self._dead_letter_file_path) is not None:
            record = {"id": event.id, "time": event.time, "reason": reason, "data": json.loads(event.body)}
            try:
                if path.exists() and path.stat().st_size >= self.config.waiting_bytes:
                    path.replace(f"{path}.1")
                with path.open("a", encoding="utf-8") as file:
                    print(json.dumps(record), file=file)
                fsync_file_and_name(path)
            except OSError as error:
                raise StoreError(f"{path} cannot be written: {error.strerror}") from error
        with self._transaction("FULL"):
            stored_bytes = self._delete_events_up_to(event)
            if self._has_body:
                self._alarms.record_rejection(event)
        self.event_count -= 1
        self.queued_bytes -= stored_bytes
        self._count_rejections()

    @contextmanager
    def _appending_events(self) -> Iterator[list[OutputEvent]]:
        """Run the block in a transaction, which also queues the events that the block adds to the yielded list."""
        events: list[OutputEvent] = []
        try:
            with self._transaction("FULL"):
                yield events
                self._database.executemany("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?)", events)
                last_sequence = self._last_event_sequence_number + len(events)
                self._database.execute("UPDATE output SET sequence = ?", (last_sequence,))
                if self._has_ledger:
                    self._ledger.record_sequence(last_sequence)
        except BaseException:
            self._alarms.clear_cache()
            raise
        self._last_event_sequence_number = last_sequence
        self.event_count += len(events)
        self.queued_bytes += total_body_bytes(events)

    def _add_events(self, events: list[OutputEvent], changes: Iterable[QueryResultsChange]) -> None:
        now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        for change in changes:
            for part in self._split_change_into_messages(change):
                sequence = self._last_event_sequence_number + len(events) + 1
                events.append(
                    OutputEvent(
                        sequence,
                        id=f"{self._event_id_prefix}-{sequence}",
                        type=part.cloud_event_type,
                        time=now,
                        partition_key=part.partition_key,
                        body=part.encode_body(change.vars, self.subscription_id, sequence),
                    )
                )

    def _insert_missed_alarms(
        self, change: QueryResultsChange, deltas: list[QueryResultsChange], missed_rows: dict[str, Counter[str]]
    ) -> list[QueryResultsChange]:
        """Add the missed alarms that end with `change` to its `deltas`, and take them out of `missed_rows`."""
        states = change.alarm_states or {}
        missed: list[QueryResultsChange] = []
        for alarm in list(missed_rows):
            if (state := states.get(alarm)) is not None and state.cleared_at is not None:
                rows = missed_rows.pop(alarm)
                missed += reversed(split_by_direction(change.vars, rows, rows))
        if not (missed and self._uses_templates):
            return missed + deltas
        # A receiver may know an alarm only by its sensor, so it must get the sensor's alarms one after another.
        pairs = [split_by_direction(delta.vars, delta.removed, delta.added) for delta in deltas]
        parts = [*(removal for removal, _ in pairs), *missed, *(addition for _, addition in pairs)]
        return [part for part in parts if part]

    def _read_events(self) -> Iterator[OutputEvent]:
        for row in self._database.execute("SELECT * FROM events"):
            yield OutputEvent(*row)

    def _read_results(self) -> Counter[str]:
        return Counter(dict(self._database.execute("SELECT row, count FROM answer")))

    def _count_rejections(self) -> None:
        if self._has_body:
            with self._translate_sqlite_errors():
                self.unpaged_alarm_count, self.retry_count = self._alarms.count_rejections()

    def _delete_events_up_to(self, last: OutputEvent) -> int:
        """Delete the events up to `last`, and return their stored size."""
        position = (last.sequence - self._sequence_offset_from_splits,)
        sizes = self._database.execute("SELECT TOTAL(LENGTH(body)) FROM events WHERE sequence <= ?", position)
        size = int(sizes.fetchone()[0])
        self._database.execute("DELETE FROM events WHERE sequence <= ?", position)
        return size

    def _check_required_query_variables(self, change: QueryResultsChange) -> None:
        for name, setting in self._required_query_variables.items():
            if name not in change.vars:
                available = ", ".join(f"?{variable}" for variable in change.vars)
                raise RequestError(f"{setting}: the results have no ?{name}; their variables are {available}")

    def _split_change_into_messages(self, change: QueryResultsChange) -> Iterator[OutputMessageRows]:
        config = self.config
        if not self._uses_templates:
            return split_change_by_key_and_size(change, config.key, config.message_bytes)
        # A template renders one row per request.
        sends_added = config.body or not self._has_body
        sends_removed = config.body_removed or not self._has_body
        return (
            part
            for part in split_change_by_key_and_size(change, config.key, 0)
            if (part.added and sends_added) or (part.removed and sends_removed)
        )

    def _store_change(
        self, change: QueryResultsChange, previous_variables: tuple[str, ...], *, is_first: bool
    ) -> list[QueryResultsChange]:
        """Update the stored results, and return the changes that the receiver needs in order to catch up.

        The complete results of a new subscription are reduced to their difference from the stored results.
        """
        holds_rows = bool(self.config.body_removed) and change.alarm_states is not None
        if change.is_initial_results:
            self._alarms.clear_cache()
            self._ledger.forget_held_alarms()
            stored_rows = self._read_results()
            if holds_rows:
                stored_rows -= self._ledger.hold_stored_rows(stored_rows, change.added)
            if stored_rows and previous_variables != change.vars:
                self._update_stored_query_results(QueryResultsChange(change.vars, change.added, stored_rows))
                return self._compare_with_previous_query(previous_variables, stored_rows, change)
            change = QueryResultsChange(change.vars, change.added - stored_rows, stored_rows - change.added)
        elif holds_rows:
            change = self._ledger.hold_rows(change)
        self._update_stored_query_results(change)
        return [change] if change or is_first else []

    def _compare_with_previous_query(
        self, old_variables: tuple[str, ...], old_rows: Counter[str], results: QueryResultsChange
    ) -> list[QueryResultsChange]:
        """Return the changes from results with other columns, in which no row that still holds is only removed.

        A template sends each row on its own, so its receiver would take a removal for an all-clear, and is not told.
        The receiver of notifications may keep a copy of the results, and gets both forms of the row in one change.
        """
        new_rows = results.added
        common_variables = [name for name in old_variables if name in results.vars]
        if common_variables and self._uses_templates:
            old_rows, new_rows = omit_rows_with_counterparts(old_rows, new_rows, common_variables)
        elif common_variables:
            all_variables = tuple(dict.fromkeys((*results.vars, *old_variables)))
            change = QueryResultsChange(all_variables, new_rows - old_rows, old_rows - new_rows)
            return [change] if change else []
        removal = QueryResultsChange(old_variables, Counter(), old_rows)
        addition = QueryResultsChange(results.vars, new_rows, Counter())
        return [change for change in (removal, addition) if change]

    def _update_stored_query_results(self, change: QueryResultsChange) -> None:
        self._database.executemany(
            "INSERT INTO answer VALUES (?, ?) ON CONFLICT (row) DO UPDATE SET count = count + excluded.count",
            [*change.added.items(), *((row, -count) for row, count in change.removed.items())],
        )
        removed_rows = ((row,) for row in change.removed)
        self._database.executemany("DELETE FROM answer WHERE row = ? AND count <= 0", removed_rows)
