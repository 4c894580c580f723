"""The changes that a history's file lacks under a new definition, and the order of writing them."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.points import KeyedPoint, Period, Position
from triplewire.broker.history.storage.present_rows import PresentRows
from triplewire.broker.history.storage.spool import Spool

from .change import BATCH_BYTES, Change, estimate_bytes
from .file import HistoryFile
from .outdated_spans import OutdatedSpans


class LiveRecord(NamedTuple):
    """A record that was written while a history was prepared, with the points of all rows that it has removed."""

    change: Change
    removed_points: list[KeyedPoint]


@dataclass(slots=True)
class Backlog:
    """The changes that `CatchUp` and `Preparation` have computed for a file. They may overlap with what the file has.

    Attributes:
        end: The last record that the backlog covers.
        end_time_ms: The time for the points of a reconciliation.
        past_changes: The changes of the replayed records.
        live_records: The records after those.
        spans: The records among all those whose inferred triples were out of date.
        present_rows: The rows with which to reconcile the file, if it needs that.
        has_gap: Whether the journal does not continue where the file ends, so that the changes are of no use.
        missing_period: The period of that gap, or the one before a new file on a shared journal.
        lost_after_ms: See `Change.lost_after_ms`.
        doubtful_period: The period in which the earlier query gave no point, and whose records are gone.
        is_incomplete: Whether the changes are unknown, so that a later change must reconcile the file.
        is_next: Set when the file has all that precedes the backlog in the history's queue.
        is_decided: Set when the new settings are either in force or refused, and the backlog is filled.
        is_refused: Whether the new settings are refused, so that the file must not get the backlog.
        is_written: Set when the file has the whole backlog.
    """

    definition: HistoryDefinition
    end: Position
    end_time_ms: int
    past_changes: Iterable[Change] = ()
    live_records: Spool[LiveRecord] = field(default_factory=Spool)
    spans: OutdatedSpans = field(default_factory=OutdatedSpans)
    present_rows: PresentRows | None = None
    has_gap: bool = False
    missing_period: Period | None = None
    lost_after_ms: int | None = None
    doubtful_period: Period | None = None
    is_incomplete: bool = False
    is_next: threading.Event = field(default_factory=threading.Event)
    is_decided: threading.Event = field(default_factory=threading.Event)
    is_refused: bool = False
    is_written: threading.Event = field(default_factory=threading.Event)

    def write_to(self, file: HistoryFile, check_canceled: Callable[[], None] = lambda: None) -> None:
        """Bring a file up to `end`. After a `StoreError` or an `OSError`, another call continues the work."""
        file.adopt_columns(len(self.definition.key_indexes), has_time=self.definition.time_index is not None)
        if self.is_incomplete:
            file.require_reconciliation(self.definition.graphs, self.definition.fingerprint)
            self.is_written.set()
            return
        rows, point_count = self.present_rows, file.recorded_point_count
        if rows is not None:
            self._advance_rows(rows)
            file.require_reconciliation(self.definition.graphs, self.definition.fingerprint)
        if file.position is not None and not self.has_gap:
            if rows is not None:
                is_complete = not (self.doubtful_period or self.spans.omits_changes)
                file.correct(self._list_changes(check_canceled), rows if is_complete else None)
            self._append_changes(file, file.position.sequence, check_canceled)
        if rows is not None:
            self._reconcile(file, rows)
            if self.doubtful_period is not None and rows.has_points() and file.recorded_point_count > point_count:
                file.append([Change(self.end_time_ms, missing_period=self.doubtful_period)], self.end)
        self.is_written.set()

    def _list_changes(self, check_canceled: Callable[[], None]) -> Iterator[Change]:
        changes = self._list_changes_of_records(check_canceled)
        return self.spans.apply(changes, has_time=self.definition.time_index is not None)

    def _list_changes_of_records(self, check_canceled: Callable[[], None]) -> Iterator[Change]:
        for change in self.past_changes:
            check_canceled()
            yield change
        yield from (record.change for record in self.live_records)

    def _advance_rows(self, rows: PresentRows) -> None:
        for change, removed_points in self.live_records:
            if change.position.sequence > rows.sequence:
                rows.apply_record(change.position.sequence, change.points, removed_points)

    def _append_changes(self, file: HistoryFile, after_sequence: int, check_canceled: Callable[[], None]) -> None:
        batch: list[Change] = []
        size = 0
        for change in self._list_changes(check_canceled):
            if change.position.sequence > after_sequence:
                batch.append(change)
                size += estimate_bytes(change)
            if size >= BATCH_BYTES:
                file.append(batch, change.position)
                batch = []
                size = 0
        if self.present_rows is not None:  # the last record may be a redefinition, which needs the reconciliation
            if batch:
                file.append(batch, batch[-1].position)
        elif after_sequence < self.end.sequence:
            file.append(batch, self.end)

    def _reconcile(self, file: HistoryFile, rows: PresentRows) -> None:
        # The present values must be the newest, even if the journal has lost its last records.
        time_ms = max(self.end_time_ms, file.last_stamp_ms)
        period = self.missing_period
        if period is not None and self.definition.time_index is None:  # it ends with the present values
            period = period._replace(end_us=min(period.end_us or 0, time_ms * 1000))
        change = Change(
            time_ms, missing_period=period, lost_after_ms=self.lost_after_ms, present_rows=rows, position=self.end
        )
        file.append([change], self.end)
