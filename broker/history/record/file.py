"""The writing side of a history's file. One thread uses it at a time."""

from __future__ import annotations

import contextlib
import json
import logging
import sqlite3
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from triplewire.broker.errors import Conflict, Forbidden, StoreError
from triplewire.broker.history.edit.editing import Editing
from triplewire.broker.history.edit.edits import Edit, EditOutcome
from triplewire.broker.history.edit.tombstones import Tombstones
from triplewire.broker.history.points import NO_VALUE_TYPE, Period, Position, format_time
from triplewire.broker.history.storage.day_totals import SeriesDay, refresh_day_totals
from triplewire.broker.history.storage.divergence import (
    end_divergence_at_correction,
    mark_divergence_as_missing,
    start_divergence,
)
from triplewire.broker.history.storage.future_points import move_future_points
from triplewire.broker.history.storage.point_store import PointBuffer, PointRow, PointStore
from triplewire.broker.history.storage.present_rows import PresentRows
from triplewire.broker.history.storage.recent_points import RecentPoints
from triplewire.broker.history.storage.schema import (
    MAX_WAL_BYTES,
    connect_for_writing,
    convert_to_closed_format,
    convert_to_open_format,
    has_open_format,
)
from triplewire.broker.history.storage.series import SeriesTable
from triplewire.broker.rights import GraphSet
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.runtime.sqlite import translate_sqlite_errors
from triplewire.broker.telemetry.losses import LossReport

from .change import Change
from .competing_values import CompetingValues
from .correction import DoubtfulRemovals, LastPoint, load_last_point, save_last_point
from .recording import Recording

log = logging.getLogger("triplewire.broker.history")

_SERIES_PER_DELETION = 500
# The time before which the points of the series `id` are too old. The newest of those stays if its value still held.
_CUTOFF_SQL = (
    "coalesce((SELECT time FROM (SELECT time, type FROM merged_points WHERE :keeps_values AND series = id "  # noqa: S608
    f"AND time <= :cutoff ORDER BY time DESC LIMIT 1) WHERE type != {NO_VALUE_TYPE}), :cutoff)"
)


@dataclass(slots=True)
class FileState:
    """The part of a history that is in memory. A transaction changes a copy, which readers get after the commit.

    Attributes:
        fingerprint: The `HistoryDefinition.fingerprint` of the file, or an empty string if it must be reconciled.
        position: The last record whose points readers see, or None if the file is new.
        stamp_ms: The time of the last record that had points.
        stamp_us: The time that the points of that record got, if they had none of their own.
        buffer: The unmerged points.
        last_point: The record after which a corrected query is replayed.
        commit_count: The number of the last commit in `RecentPoints`, from which a response's cursor is made.
    """

    fingerprint: str
    position: Position | None
    stamp_ms: int
    stamp_us: int
    buffer: PointBuffer
    last_point: LastPoint
    commit_count: int = 0


@dataclass(slots=True)
class _Effects:
    """What the changes of one transaction have done."""

    rows: list[PointRow] = field(default_factory=list)
    reconciled_point_count: int = 0
    expires_cursors: bool = False
    missing_period: Period | None = None
    outcomes: list[tuple[Edit, EditOutcome]] = field(default_factory=list)


class HistoryFile:
    """A history's SQLite file. Each method that writes is one transaction, and raises `StoreError` if that fails.

    Args:
        path: The file, which is created if it does not exist.
        read_latest_s: A function that returns the time after which a stamp is in the future.

    Attributes:
        position: The last record that the file on disk covers, or None if the file is new.
        graphs: The graphs from which points may have been recorded, under any definition so far, or None for all.
        recorded_point_count: The points written since the file was opened.
        loss_report: The report of the last period that has become missing.
        was_interrupted: Whether the last broker that had the file open did not close it.
    """

    def __init__(
        self,
        path: Path,
        read_latest_s: Callable[[], float] = time.time,
        sync_journal: Callable[[], None] = lambda: None,
    ) -> None:
        self.path = path
        self._sync_journal = sync_journal
        self._read_latest_s = read_latest_s
        self._has_time = True
        self._key_column_count = 1
        self.recorded_point_count = 0
        self.loss_report = LossReport("history")
        with translate_sqlite_errors(StoreError, str(path)):
            self._database = GuardedDatabase(path, partial(connect_for_writing, path))
            try:
                fingerprint, graphs, sequence, time_ms, stamp_ms, stamp_us = self._database.execute(
                    "SELECT definition, graphs, sequence, record_time_ms, stamp_ms, stamp_us FROM state"
                ).fetchone()
                with self._database.use():
                    self.was_interrupted = has_open_format(self._database.connection)
                    convert_to_open_format(self._database.connection)
                    self._competing_values = CompetingValues(self._database)
                    last_point = load_last_point(self._database)
            except BaseException:
                self._database.close()
                raise
        self.position = None if sequence is None else Position(sequence, time_ms)
        self.graphs: GraphSet = None if (names := json.loads(graphs)) is None else frozenset(names)
        self.recent_points = RecentPoints()
        self._series = SeriesTable(self._database)
        last_point = last_point or LastPoint(Position(sequence or 0, time_ms), stamp_us)
        self._state = self._committed_state = FileState(
            fingerprint, self.position, stamp_ms, stamp_us, PointBuffer({}), last_point
        )
        self._commit_lock = threading.Lock()  # makes a commit and its state appear at once

    def start_reading(self, connection: sqlite3.Connection) -> FileState:
        """Fix the snapshot of a new reading connection, and return the matching state. Any thread may call this."""
        with self._commit_lock:
            connection.execute("SELECT 1 FROM state").fetchall()
            return self._committed_state

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the definition that the file agrees with, or an empty string if it must be reconciled."""
        return self._committed_state.fingerprint

    def read_last_fingerprint(self) -> str:
        """Return `fingerprint`, or if that is empty the one with which the file was last recorded, if it is known."""
        with self._use_connection():
            row = self._database.execute("SELECT definition FROM last_definition").fetchone()
        return self.fingerprint or (str(row[0]) if row else "")

    @property
    def size_bytes(self) -> int:
        """The size of the file with its write-ahead log. Any thread may read it."""
        return _read_size(self.path) + _read_size(Path(f"{self.path}-wal"))

    @property
    def last_point(self) -> LastPoint:
        """The last record that gave a point. Any thread may read it."""
        return self._committed_state.last_point

    def has_keys(self) -> bool:
        """Check whether the file has any series."""
        with self._use_connection():
            return self._database.execute("SELECT 1 FROM series").fetchone() is not None

    def adopt_columns(self, key_column_count: int, *, has_time: bool) -> None:
        """Set the number of terms in a key, and whether rows have times of their own. The file stores neither."""
        self._key_column_count = key_column_count
        self._has_time = has_time

    # --- recording ----------------------------------------------------------------------------------------------

    def append(
        self, changes: Sequence[Change], position: Position, *, may_defer: bool = False
    ) -> list[tuple[Edit, EditOutcome]]:
        """Store the changes of the next records, up to `position`, and return the outcomes of their edits.

        With `may_defer`, changes that only add unmerged points stay in memory until a later transaction writes to the
        disk. Readers see those points at once, but `self.position` does not advance, so the journal keeps their
        records.
        """
        self._sync_journal()  # The file would keep the points of a record that a power loss takes back.
        effects = _Effects()
        is_new = self.position is None
        with self._transaction(may_defer=may_defer) as points:
            recording = Recording(self._database, self._series, points, self._competing_values)
            for change in changes:
                self._apply_change(change, recording, effects)
            self._state.position = position
            if effects.expires_cursors:
                self._state.commit_count = self.recent_points.prepare_unlisted_commit()
            elif effects.rows:
                self._state.commit_count = self.recent_points.prepare_commit(effects.rows)
        self.recent_points.confirm_commit()
        self.recorded_point_count += len(effects.rows) + effects.reconciled_point_count
        if effects.missing_period is not None and not is_new:  # a new file has not lost the time before it
            self.loss_report.record(f"history.{self.path.stem}", _describe_loss(effects.missing_period))
        return effects.outcomes

    def correct(self, changes: Iterable[Change], present_rows: PresentRows | None) -> None:
        """Record those changes of a new query that lie between the last point and the position (`correction.py`).

        `present_rows` are the rows after all of `changes`, or None if the changes do not reach back to the last point.
        """
        assert self.position is not None
        self._sync_journal()
        last_point, count = self.last_point, 0
        with self._transaction() as points:
            recording = Recording(self._database, self._series, points, self._competing_values)
            end_divergence_at_correction(self._database, last_point.position.time_ms)
            removals = None if present_rows is None else DoubtfulRemovals(recording, last_point.stamp_us)
            # A reconciliation that stored nothing has advanced the stamp, which would look like a corrected clock.
            self._state.stamp_ms = 0
            self._state.stamp_us = last_point.stamp_us
            for change in changes:
                if change.edit is not None or change.position.sequence <= last_point.position.sequence:
                    continue
                if removals is not None:
                    removals.compare_with_change(change)
                if change.position.sequence <= self.position.sequence:
                    effects = _Effects()
                    self._apply_change(change, recording, effects)
                    count += len(effects.rows)
            if removals is not None and present_rows is not None:
                removals.compare_with_rows(present_rows)
            self._state.stamp_ms = max(self._state.stamp_ms, self._committed_state.stamp_ms)
            self._state.commit_count = self.recent_points.prepare_unlisted_commit()
        self.recent_points.confirm_commit()
        self.recorded_point_count += count

    def _apply_change(self, change: Change, recording: Recording, effects: _Effects) -> None:
        if change.missing_period is not None:
            self._database.execute("INSERT INTO missing VALUES (?, ?)", change.missing_period)
            effects.missing_period = change.missing_period
        if change.lost_after_ms is not None:
            self._note_lost_edits(change.lost_after_ms, recording.points)
        if change.differs_since_ms is not None:
            start_divergence(self._database, change.differs_since_ms)
        if change.agrees:
            mark_divergence_as_missing(self._database, change.time_ms)
        if change.needs_reconciliation:
            self._state.fingerprint = ""
        if change.edit is not None:
            effects.outcomes.append((change.edit, self._apply_edit(change.edit, change, recording.points)))
            effects.expires_cursors |= not change.is_dry_run
        elif change.present_rows is not None:
            stamp_us = self._advance_stamp(change.time_ms, recording.points, effects)
            count = recording.reconcile(change.present_rows, stamp_us, has_time=self._has_time)
            if count or change.present_rows.replaces_points:  # then the earlier records are of no use
                self._state.last_point = LastPoint(change.position, stamp_us)
            effects.reconciled_point_count += count
            effects.expires_cursors = True
            self._state.fingerprint = change.present_rows.fingerprint
        elif change.has_points:
            stamp_us = self._advance_stamp(change.time_ms, recording.points, effects)
            effects.rows += recording.record(change, stamp_us)
            self._state.last_point = LastPoint(change.position, stamp_us)

    def _note_lost_edits(self, after_ms: int, points: PointStore) -> None:
        """Mark the periods of the edits after a time as missing, because the other brokers may lack those edits."""
        if periods := set(Editing(self._database, self._series, points).list_edited_periods(after_ms)):
            self._database.executemany("INSERT INTO missing SELECT ?, ? EXCEPT SELECT * FROM missing", periods)
            log.warning(
                "%s has edits that the journal may have lost, so its past may differ from the leader's; "
                "their periods count as missing until you replace the file with a copy of the leader's",
                self.path,
            )

    def _apply_edit(self, edit: Edit, change: Change, points: PointStore) -> EditOutcome:
        try:
            self.check_edit(edit)
        except (Forbidden, Conflict) as error:
            log.warning("history %s ignores the edit %s: %s", edit.history, edit.id, error)
            return error
        return Editing(self._database, self._series, points).apply(edit, change.time_ms, is_dry_run=change.is_dry_run)

    def check_edit(self, edit: Edit) -> None:
        """Raise `Forbidden` or `Conflict` if the file would ignore an edit. Any thread may call this."""
        edit.check_fits(self.graphs, self._key_column_count, has_time=self._has_time)

    def _advance_stamp(self, time_ms: int, points: PointStore, effects: _Effects) -> int:
        """Return the time for a record's points. Records of the same millisecond get successive microseconds."""
        state = self._state
        if time_ms < state.stamp_ms:  # the clock has been corrected
            last_moved_us = None
            if not self._has_time:
                points.merge()
                latest_us = int(self._read_latest_s() * 10**6)
                last_moved_us = move_future_points(self._database.connection, time_ms * 1000, latest_us)
            effects.expires_cursors |= last_moved_us is not None
            state.stamp_us = last_moved_us or 0
        state.stamp_us = max(time_ms * 1000, state.stamp_us + 1)
        state.stamp_ms = time_ms
        return state.stamp_us

    @property
    def last_stamp_ms(self) -> int:
        """The time of the last record that had points."""
        return self._committed_state.stamp_ms

    def require_reconciliation(self, graphs: GraphSet, fingerprint: str) -> None:
        """Note that the file must be reconciled with a definition, whose points may come from `graphs`."""
        with self._transaction():
            execute = self._database.execute
            execute("REPLACE INTO last_definition VALUES (1, ?)", (fingerprint,))
            if execute("SELECT 1 FROM points UNION ALL SELECT 1 FROM edited_points").fetchone() is not None:
                graphs = None if graphs is None or self.graphs is None else graphs | self.graphs
            execute("UPDATE state SET graphs = ?", (json.dumps(None if graphs is None else sorted(graphs)),))
            self._state.fingerprint = ""
        self.graphs = graphs

    def refresh_day_totals(self, after: SeriesDay, end_us: int) -> SeriesDay | None:
        """Refresh some stale days before `end_us`. Return `after` for the next call, or None after the last day."""
        with self._transaction(may_defer=True):
            return refresh_day_totals(self._database.connection, after, end_us)

    # --- deleting -----------------------------------------------------------------------------------------------

    def delete_old_points(self, cutoff_us: int, first_series: int, max_count: int) -> tuple[int, int | None]:
        """Delete up to `max_count` points before `cutoff_us`, and the keys that have neither points nor rows any more.

        One call visits a limited number of series, starting with the ID `first_series`. In a history without `time`,
        each key keeps the point whose value it had at the cutoff.

        Returns:
            The number of deleted points, and the `first_series` for the next call, or None after the last series.
        """
        count = 0
        with self._transaction(may_defer=True) as points:
            execute = self._database.execute
            if points.has_unmerged_point_before(cutoff_us):
                points.merge()
            (next_series,) = execute(
                "SELECT (SELECT id FROM series WHERE id >= ? ORDER BY id LIMIT 1 OFFSET ?)",
                (first_series, _SERIES_PER_DELETION),
            ).fetchone()
            for series, key, series_cutoff_us in execute(
                f"SELECT id, key, {_CUTOFF_SQL} AS cutoff FROM series WHERE id >= :first AND id < :next AND "  # noqa: S608
                "coalesce((SELECT min(time) FROM merged_points WHERE series = id) < cutoff, NOT row_count) ORDER BY id",
                {
                    "first": first_series,
                    "next": next_series or sys.maxsize,
                    "cutoff": cutoff_us,
                    "keeps_values": not self._has_time,
                },
            ).fetchall():
                count += execute(
                    "DELETE FROM merged_points WHERE series = :series AND time < coalesce((SELECT time FROM "
                    "merged_points WHERE series = :series AND time < :end ORDER BY time LIMIT 1 OFFSET :count), :end)",
                    {"series": series, "end": series_cutoff_us, "count": max_count - count},
                ).rowcount
                execute("DELETE FROM competing_values WHERE series = ? AND time < ?", (series, cutoff_us))
                if count == max_count:
                    return count, series
                if points.reader.find_time_span(series) is None:
                    self._series.delete_if_unused(series, key)
            execute("DELETE FROM missing WHERE end_time <= ?", (cutoff_us,))
            Tombstones(self._database).delete_before(cutoff_us)
            return count, next_series

    def forget_old_edits(self, cutoff_ms: int) -> None:
        """Delete what is kept to undo the edits from before a time."""
        with self._transaction(may_defer=True) as points:
            Editing(self._database, self._series, points).forget_old_edits(cutoff_ms, has_time=self._has_time)

    # --- the connection -----------------------------------------------------------------------------------------

    def limit_write_ahead_log(self) -> bool:
        """Empty the log if reads that always overlap have let it grow. Return False if a reader has prevented that."""
        if _read_size(Path(f"{self.path}-wal")) <= 2 * MAX_WAL_BYTES:
            return True
        with self._use_connection():
            return not self._database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]

    def close(self) -> None:
        """Merge the points that have been written, and close the file. If that fails, the next start merges them."""
        try:
            with self._use_connection():
                convert_to_closed_format(self._database.connection)
        except StoreError as error:
            log.warning("%s", error)
        finally:
            self._database.close()

    @contextlib.contextmanager
    def _transaction(self, *, may_defer: bool = False) -> Iterator[PointStore]:
        """Run the block in a transaction that also saves the state, unless it `may_defer` and changes no table."""
        with self._use_connection():
            connection = self._database.connection
            change_count = connection.total_changes
            self._state = state = replace(self._committed_state)
            points = PointStore(self._database, state.buffer)
            try:
                connection.execute("BEGIN IMMEDIATE")
                yield points
                is_saved = not may_defer or connection.total_changes != change_count
                if is_saved:
                    points.save()
                    connection.execute(
                        "UPDATE state SET definition = ?, sequence = ?, record_time_ms = ?, stamp_ms = ?, stamp_us = ?",
                        (state.fingerprint, *(state.position or (None, 0)), state.stamp_ms, state.stamp_us),
                    )
                    save_last_point(self._database, state.last_point)
                state.buffer = points.finish()
                with self._commit_lock:
                    connection.execute("COMMIT")
                    self._committed_state = state
            except BaseException:
                self._series.clear_cache()
                self.recent_points.cancel_commit()
                connection.rollback()
                raise
            if is_saved:
                self.position = state.position

    @contextlib.contextmanager
    def _use_connection(self) -> Iterator[None]:
        with self._database.use(), translate_sqlite_errors(StoreError, str(self.path)):
            yield


def _describe_loss(period: Period) -> str:
    start = "its start" if period.start_us is None else format_time(period.start_us)
    end = "now" if period.end_us is None else format_time(period.end_us)
    return f"the points from {start} to {end} are missing, because the updates of that time could not be replayed"


def _read_size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0
