"""Replaying the records that a history's file lacks, in a thread and without changing the file."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass
from functools import partial

from triplewire.broker.errors import BrokerError, Gone, JournalDamaged, StoreError
from triplewire.broker.history.edit.edits import Edit
from triplewire.broker.history.points import Period, Position
from triplewire.broker.history.record.backlog import Backlog, LiveRecord
from triplewire.broker.history.record.change import Change, find_start_of_loss
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.record.tracker import PointTracker
from triplewire.broker.history.record.views import LaterWrites, PastView
from triplewire.broker.history.storage.spool import Spool
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.runtime.sqlite import translate_sqlite_errors
from triplewire.broker.store.embedded import EmbeddedStore

log = logging.getLogger("triplewire.broker.history")


@dataclass(frozen=True, slots=True)
class RecordSource:
    """The journal from which the dataset was filled.

    Attributes:
        read_records: Yields the records from one sequence number up to and including another. The third argument is a
            time in milliseconds that is not later than the first record's. It raises `Gone` if a record is unavailable.
        last_record_time_ms: The time of the dataset's last record, or 0 if it is unknown.
        is_shared: Whether other brokers write the journal, and so have the points from before this one's first start.
        first_sequence: The oldest record that the journal has, or 0 if it is unknown.
    """

    read_records: Callable[[int, int, int], Generator[JournalRecord, None, None]]
    last_record_time_ms: int
    is_shared: bool
    first_sequence: int = 0

    @classmethod
    def from_own_journal(cls, journal: Journal) -> RecordSource:
        """Create the source for a broker with a data directory."""
        return cls(
            partial(_read_own_records, journal),
            journal.last_record_time_ms,
            is_shared=False,
            first_sequence=journal.first_sequence_number,
        )

    def find_present_ms(self, last_record: Position) -> int:
        """Return the time for the present values. The local clock may differ from the one of a shared journal."""
        return last_record.time_ms if self.is_shared and last_record.time_ms else time.time_ns() // 1_000_000


def _read_own_records(journal: Journal, first: int, last: int, _: int) -> Generator[JournalRecord, None, None]:
    try:
        with journal.read(first - 1) as reader:
            for record in reader:
                yield record
                if record.sequence_number == last:
                    return
    except (StoreError, JournalDamaged) as error:  # the dataset has opened, so it needs no damaged record
        raise Gone(str(error)) from error
    raise Gone(f"the journal lacks record {last}")


class CatchUp:
    """The work of filling a backlog with the changes of the records up to its end.

    Attributes:
        tracker: The dataflow for those records.
        replaces_points: Whether the file has missed records. It may then have values that the dataset has corrected
            since, which a reconciliation must replace. After a mere change of the settings, the stored points stay.
        surplus_records: The records after `last_needed_sequence`, which the backlog does not get.
    """

    def __init__(
        self, backlog: Backlog, file: HistoryFile, store: EmbeddedStore, source: RecordSource, later_writes: LaterWrites
    ) -> None:
        self.last_needed_sequence = backlog.end.sequence
        self.surplus_records: Spool[LiveRecord] = Spool()
        self.tracker = PointTracker(backlog.definition)
        self.replaces_points = False
        self._name = backlog.definition.name
        self._backlog = backlog
        self._end = backlog.end
        self._file = file
        self._store = store
        self._source = source
        self._later_writes = later_writes
        self._recorded_sequence = 0  # the last record that the file has, under any definition
        self._quad_count = store.dataset.deleted_quad_tracker.current_quad_count  # before the first replayed record

    def run(self, check_canceled: Callable[[], None], *, is_open: bool) -> bool:
        """Fill the backlog, or note which period is missing. Return whether the file must also be reconciled.

        A file that `is_open` gets all records anyway, but under the earlier definition.

        Raises:
            StoreError, OSError: A temporary file cannot be written.
        """
        file, backlog = self._file, self._backlog
        self.replaces_points = not file.fingerprint  # only now, because an earlier switch clears it for a while
        start = self._end if is_open else file.position
        is_changed = not backlog.definition.has_same_meaning(file.fingerprint)
        backlog.spans.has_new_query = is_changed
        # A killed broker's last records, and those of another broker, were written while the history was on.
        backlog.spans.was_closed = not (is_open or file.was_interrupted or self._source.is_shared)
        self._recorded_sequence = 0 if start is None else start.sequence
        if start is None:
            if self._source.is_shared and self._end.sequence:
                backlog.missing_period = Period.between_records(0, backlog.end_time_ms)
            return True
        if is_changed and file.fingerprint:
            log.warning("history %s has a new query, key, value or time; its earlier points remain", self._name)
        if not self._is_in_journal(start):
            if self._source.is_shared:
                backlog.lost_after_ms = find_start_of_loss(start.time_ms, self._end.time_ms)
            self._note_lost_records(
                start, f"the journal no longer has the record {start.sequence} that the history has reached"
            )
            return True
        try:
            self._replay_records(self._find_start_of_correction(start) if is_changed else start, check_canceled)
        except Gone as error:
            if is_open:  # only the correction is impossible
                self._note_doubtful_period(start)
            else:
                self._note_lost_records(start, str(error))
            return True
        self.replaces_points |= bool(self.tracker.error)
        # An offline load into an empty dataset leaves no record.
        was_loaded = not start.sequence and self._quad_count > 0 and not is_open and not file.has_keys()
        return is_changed or was_loaded or bool(self.tracker.error)

    def _note_lost_records(self, start: Position, reason: str) -> None:
        self.replaces_points = True
        last_ms = self._backlog.end_time_ms if self._source.is_shared else self._end.time_ms
        if last_ms and last_ms >= start.time_ms:
            self._backlog.missing_period = Period.between_records(start.time_ms, last_ms)
        self._backlog.has_gap = True
        log.warning("history %s continues with the present values: %s", self._name, reason)

    def _find_start_of_correction(self, start: Position) -> Position:
        """Return the last record that gave a point, or else the earliest from which the journal is complete."""
        last = self._file.last_point.position
        if last.sequence >= start.sequence:
            return start
        sequence = max(last.sequence, self._source.first_sequence - 1)
        if sequence < start.sequence and (time_ms := self._read_record_time(sequence + 1, last.time_ms)) is not None:
            start = Position(sequence, time_ms)
        if start.sequence > last.sequence:
            self._note_doubtful_period(start)
        return start

    def _note_doubtful_period(self, end: Position) -> None:
        start_ms = self._file.last_point.stamp_us // 1000
        end_ms = max(start_ms, end.time_ms or self._backlog.end_time_ms)
        self._backlog.doubtful_period = Period.between_records(start_ms, end_ms)

    def _is_in_journal(self, start: Position) -> bool:
        """Check that the journal has not lost the record at `start`, or used its number again."""
        if start.sequence > self._end.sequence:
            return False
        if not start.time_ms:
            return True
        if start.sequence == self._end.sequence and self._end.time_ms:
            return start.time_ms == self._end.time_ms
        # The journal may have deleted the record for its age, which is no sign of a loss.
        return self._read_record_time(*start) in {None, start.time_ms}

    def _read_record_time(self, sequence: int, not_before_ms: int) -> int | None:
        try:
            with contextlib.closing(self._source.read_records(sequence, sequence, not_before_ms)) as records:
                return next(records).time_ms
        except Gone:
            return None

    def _replay_records(self, start: Position, check_canceled: Callable[[], None]) -> None:
        """Compute the changes of the records after `start`. Raise `Gone` if the journal does not have those.

        The records are read twice. The first pass reverts them in a `PastView`, which then shows the dataset as of
        `start`. The second pass applies them to that view one by one, and feeds the tracker.
        """
        if start.sequence == self._end.sequence:
            return
        log.info("history %s is catching up with %d records", self._name, self._end.sequence - start.sequence)
        read_records = partial(self._source.read_records, start.sequence + 1, self._end.sequence, start.time_ms)
        changes: Spool[Change] = Spool()
        with (
            translate_sqlite_errors(StoreError, "a temporary file"),
            contextlib.closing(PastView(self._store, self._later_writes)) as view,
        ):
            with contextlib.closing(read_records()) as records:
                for record in records:
                    check_canceled()
                    delta = record.to_quad_delta()
                    self._quad_count += len(delta.deleted) - len(delta.inserted)
                    view.apply(self.tracker.select_relevant_quads(delta).inverse())
            with contextlib.closing(read_records()) as records:
                for record in records:
                    check_canceled()
                    view.revert_later_writes()
                    if record.sequence_number > self.last_needed_sequence:
                        self._add_surplus_record(record, view)
                    else:
                        self._add_record(record, view, changes)
        self.tracker.reset()
        self._backlog.past_changes = changes

    def _add_record(self, record: JournalRecord, view: PastView, changes: Spool[Change]) -> None:
        position = Position(record.sequence_number, record.time_ms)
        if (change := self._compute_change(record, view)) is not None:
            change.position = position
            changes.add(change)
        kind = RecordKind.from_origin(record.receipt_and_client)
        spans = self._backlog.spans
        if kind.is_recomputation:
            is_relevant = bool(self.tracker.select_relevant_quads(record.to_quad_delta()))
            spans.add_recomputation(kind, position, change, is_live=False, is_relevant=is_relevant)
        else:
            spans.add_record(kind, position, is_live=False, is_recorded=position.sequence <= self._recorded_sequence)

    def _add_surplus_record(self, record: JournalRecord, view: PastView) -> None:
        delta = record.to_quad_delta()
        view.apply(self.tracker.select_relevant_quads(delta))
        try:
            change, rows = self.tracker.follow_delta(delta, view, record.time_ms)
        except BrokerError:  # the next stage meets this record too, and reconciles the file
            self.tracker.reset()
            return
        if change is not None and rows is not None:
            change.position = Position(record.sequence_number, record.time_ms)
            self.surplus_records.add(LiveRecord(change, self.tracker.convert_removed_rows(rows)))

    def _compute_change(self, record: JournalRecord, view: PastView) -> Change | None:
        if (edit := Edit.decode(record.history_edit)) is not None:
            return Change(record.time_ms, edit=edit) if edit.history == self._name else None
        delta = record.to_quad_delta()
        view.apply(self.tracker.select_relevant_quads(delta))
        change = self.tracker.compute_change(delta, view, record.time_ms)
        if change is not None and change.needs_reconciliation:  # the query can be evaluated only on the last state
            change.missing_period = Period.between_records(record.time_ms, max(record.time_ms, self._end.time_ms))
        return change
