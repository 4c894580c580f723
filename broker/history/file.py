"""The writing side of a history's file. One thread uses it at a time."""

from __future__ import annotations

import contextlib
import json
import logging
import sqlite3
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.rights import GraphSet
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.runtime.sqlite import translate_sqlite_errors

from .future_points import move_future_points
from .point_store import PointBuffer, PointRow, PointStore, insert_rows
from .points import NO_VALUE, NO_VALUE_TYPE, Change, Position, Value, parse_key
from .recent_points import RecentPoints
from .schema import MAX_WAL_BYTES, connect_for_writing, convert_to_closed_format, convert_to_open_format

log = logging.getLogger("triplewire.broker.history")

_MAX_CACHED_SERIES = 100_000
_MAX_CACHED_KEY_CHARS = 1000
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
        position: The last record whose points readers see, or None if the file is new.
        stamp_ms: The time of the last record that had points.
        stamp_us: The time that its points got, if they had none of their own.
        buffer: The unmerged points.
        commit_count: The number for cursors.
    """

    position: Position | None
    stamp_ms: int
    stamp_us: int
    buffer: PointBuffer
    commit_count: int = 0


class HistoryFile:
    """A history's SQLite file. Each method that writes is one transaction, and raises `StoreError` if that fails.

    If the points get the times of their updates, `read_latest_s` returns the time after which a point is in the future.

    Attributes:
        position: The last record that the file on disk covers, or None if the file is new.
        fingerprint: The definition with whose rows the file has been reconciled, or an empty string.
        graphs: The graphs from which points may have been recorded.
        recorded_point_count: The points written since the file was opened.
    """

    def __init__(self, path: Path, read_latest_s: Callable[[], float] | None = None) -> None:
        self.path = path
        self._read_latest_s = read_latest_s
        self._has_moved_points = False  # in the current transaction
        self.recorded_point_count = 0
        self._series_ids: dict[str, int] = {}
        with translate_sqlite_errors(StoreError, str(path)):
            self._database = GuardedDatabase(path, partial(connect_for_writing, path))
            try:
                self.fingerprint, graphs, sequence, time_ms, stamp_ms, stamp_us = self._database.execute(
                    "SELECT definition, graphs, sequence, record_time_ms, stamp_ms, stamp_us FROM state"
                ).fetchone()
                with self._database.use():
                    convert_to_open_format(self._database.connection)
            except BaseException:
                self._database.close()
                raise
        self.position = None if sequence is None else Position(sequence, time_ms)
        self.graphs: GraphSet = None if (names := json.loads(graphs)) is None else frozenset(names)
        self.recent_points = RecentPoints()
        self._state = self._committed_state = FileState(self.position, stamp_ms, stamp_us, PointBuffer({}))
        self._commit_lock = threading.Lock()  # makes a commit and its state appear at once

    def start_reading(self, connection: sqlite3.Connection) -> FileState:
        """Fix the snapshot of a new reading connection, and return the matching state. Any thread may call this."""
        with self._commit_lock:
            connection.execute("SELECT 1 FROM state").fetchall()
            return self._committed_state

    @property
    def size_bytes(self) -> int:
        """The size of the file with its write-ahead log. Any thread may read it."""
        return _read_size(self.path) + _read_size(Path(f"{self.path}-wal"))

    def count_key_columns(self) -> int | None:
        """Return the number of terms in the stored keys, or None if there are no keys."""
        with self._use_connection():
            row = self._database.execute("SELECT key FROM series LIMIT 1").fetchone()
        return None if row is None else int(row[0].count("\t")) + 1

    # --- recording ----------------------------------------------------------------------------------------------

    def append(self, changes: Sequence[Change], position: Position, *, may_defer: bool = False) -> None:
        """Store the changes of all records after those of the last call, up to `position`.

        With `may_defer`, changes that only add new points stay in memory until a later transaction writes to the disk.
        """
        with self._transaction(may_defer=may_defer) as points:
            rows = self._apply_changes(changes, points)
            self._state.position = position
            if rows or self._has_moved_points:
                self._state.commit_count = self.recent_points.prepare_commit(rows)
        self.recent_points.confirm_commit(expires_cursors=self._has_moved_points)
        self.recorded_point_count += len(rows)

    def _apply_changes(self, changes: Iterable[Change], points: PointStore) -> list[PointRow]:
        """Store the changes, and return the rows of their points."""
        execute, state = self._database.execute, self._state
        rows: list[PointRow] = []
        self._has_moved_points = False
        for change in changes:
            if change.missing_period is not None:
                execute("INSERT INTO missing VALUES (?, ?)", change.missing_period)
            if not (change.points or change.row_count_changes):
                continue
            if change.time_ms < state.stamp_ms:  # the clock has been corrected
                state.stamp_us = self._move_future_points(points, change.time_ms * 1000)
            # Records of the same millisecond get successive microseconds.
            state.stamp_us = stamp_us = max(change.time_ms * 1000, state.stamp_us + 1)
            state.stamp_ms = change.time_ms
            first_index = len(rows)
            for key, time_us, value in change.points:
                rows.append((self._find_or_add_series(key), stamp_us if time_us is None else time_us, *value))
            for key, difference in change.row_count_changes.items():
                series = self._find_or_add_series(key)
                execute("UPDATE series SET row_count = max(0, row_count + ?) WHERE id = ?", (difference, series))
                if difference < 0 and not execute("SELECT row_count FROM series WHERE id = ?", (series,)).fetchone()[0]:
                    rows.append((series, stamp_us, *NO_VALUE))
            for row in rows[first_index:]:
                points.add(row)
        return rows

    def _move_future_points(self, points: PointStore, corrected_us: int) -> int:
        """Move the points from the future. Return the last time of a moved point, or 0."""
        if self._read_latest_s is None:
            return 0
        points.merge()
        last_us = move_future_points(self._database.connection, corrected_us, int(self._read_latest_s() * 10**6))
        self._has_moved_points |= last_us is not None
        return last_us or 0

    def _find_or_add_series(self, key: str) -> int:
        series = self._series_ids.get(key)
        if series is not None:
            return series
        execute = self._database.execute
        row = execute("SELECT id FROM series WHERE key = ?", (key,)).fetchone()
        series = int(row[0] if row else execute("INSERT INTO series VALUES (NULL, ?, 0)", (key,)).lastrowid or 0)
        if row is None:
            self._database.executemany("INSERT INTO key_terms VALUES (?, ?, ?)", _list_key_terms(key, series))
        if len(self._series_ids) >= _MAX_CACHED_SERIES:
            self._series_ids.clear()
        if len(key) <= _MAX_CACHED_KEY_CHARS:
            self._series_ids[key] = series
        return series

    # --- reconciling --------------------------------------------------------------------------------------------

    def begin_reconciliation(self, graphs: GraphSet) -> None:
        """Note that the file must be reconciled, and that points may now also come from `graphs`."""
        with self._transaction():
            if self._database.execute("SELECT 1 FROM points").fetchone() is not None:
                graphs = None if graphs is None or self.graphs is None else graphs | self.graphs
            names = json.dumps(None if graphs is None else sorted(graphs))
            self._database.execute("UPDATE state SET definition = '', graphs = ?", (names,))
        self.fingerprint = ""
        self.graphs = graphs

    def add_absent_points(self, points: Iterable[tuple[str, int | None, Value]]) -> None:
        """Store those of the points for whose key and time the file has none."""
        with self._transaction() as store:
            store.merge()
            rows = [(self._find_or_add_series(key), time_us or 0, *value) for key, time_us, value in points]
            count = insert_rows(self._database, "INSERT OR IGNORE INTO merged_points", rows[::-1])  # the last stays
        self.recorded_point_count += count

    def read_latest_values(self) -> dict[str, Value]:
        """Return the newest value of each key that has points."""
        with self._transaction() as points:
            points.merge()
            rows = self._database.execute(
                "SELECT key, type, number, text FROM series CROSS JOIN merged_points "
                "ON series = id AND time = (SELECT max(time) FROM merged_points WHERE series = id)"
            )
            return {key: (code, number, text) for key, code, number, text in rows}

    def finish_reconciliation(
        self, change: Change, row_counts: Counter[str], position: Position, fingerprint: str
    ) -> None:
        """Store the change that leads to the query's present rows, and the number of those for each key."""
        with self._transaction() as points:
            execute = self._database.execute
            # The present values must be the newest, even if the journal has lost its last records.
            change.time_ms = max(change.time_ms, self._state.stamp_ms)
            count = len(self._apply_changes([change], points))
            execute("UPDATE series SET row_count = 0 WHERE row_count")
            for key, row_count in row_counts.items():
                execute("UPDATE series SET row_count = ? WHERE id = ?", (row_count, self._find_or_add_series(key)))
            execute("UPDATE state SET definition = ?", (fingerprint,))
            self._state.position = position
        self.fingerprint = fingerprint
        self.recorded_point_count += count

    # --- deleting -----------------------------------------------------------------------------------------------

    def delete_old_points(self, cutoff_us: int, first_series: int, max_count: int) -> tuple[int, int | None]:
        """Delete up to `max_count` points before a time, and the keys that have neither points nor rows any more.

        If the points have the times of their updates, each key keeps the value that it had at that time.
        Return the number of deleted points, and the series to continue with, or None after the last one.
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
                    "keeps_values": self._read_latest_s is not None,
                },
            ).fetchall():
                count += execute(
                    "DELETE FROM merged_points WHERE series = :series AND time < coalesce((SELECT time FROM "
                    "merged_points WHERE series = :series AND time < :end ORDER BY time LIMIT 1 OFFSET :count), :end)",
                    {"series": series, "end": series_cutoff_us, "count": max_count - count},
                ).rowcount
                if count == max_count:
                    return count, series
                if points.reader.find_time_span(series) is None:
                    self._delete_series_if_unused(series, key)
            execute("DELETE FROM missing WHERE end_time <= ?", (cutoff_us,))
            return count, next_series

    def _delete_series_if_unused(self, series: int, key: str) -> None:
        if self._database.execute("DELETE FROM series WHERE id = ? AND NOT row_count", (series,)).rowcount:
            self._series_ids.pop(key, None)
            self._database.executemany(
                "DELETE FROM key_terms WHERE text = ? AND position = ? AND series = ?", _list_key_terms(key, series)
            )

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
                        "UPDATE state SET sequence = ?, record_time_ms = ?, stamp_ms = ?, stamp_us = ?",
                        (*(state.position or (None, 0)), state.stamp_ms, state.stamp_us),
                    )
                state.buffer = points.finish()
                with self._commit_lock:
                    connection.execute("COMMIT")
                    self._committed_state = state
            except BaseException:
                self._series_ids.clear()
                self.recent_points.cancel_commit()
                connection.rollback()
                raise
            if is_saved:
                self.position = state.position

    @contextlib.contextmanager
    def _use_connection(self) -> Iterator[None]:
        with self._database.use(), translate_sqlite_errors(StoreError, str(self.path)):
            yield


def _list_key_terms(key: str, series: int) -> list[tuple[str, int, int]]:
    return [(term.value, position, series) for position, term in enumerate(parse_key(key))]


def _read_size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0
