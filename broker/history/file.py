"""The writing side of a history's file. One thread uses it at a time."""

from __future__ import annotations

import contextlib
import json
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.rights import GraphSet
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.runtime.sqlite import translate_sqlite_errors

from .future_points import move_future_points
from .points import NO_VALUE, Change, Position, Value, parse_key
from .recent_points import RecentPoints
from .schema import MAX_WAL_BYTES, connect_for_writing

_MAX_CACHED_SERIES = 100_000
_MAX_CACHED_KEY_CHARS = 1000
# Python releases the GIL for each statement, and may wait long to get it back.
_POINTS_PER_STATEMENT = 128
_SERIES_PER_DELETION = 500

_PointRow = tuple[int, int, int, float | None, str | None]


class HistoryFile:
    """A history's SQLite file. Each method that writes is one transaction, and raises `StoreError` if that fails.

    If the points get the times of their updates, `read_latest_s` returns the time after which a point is in the future.

    Attributes:
        position: The last record that the file covers, or None if the file is new.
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
            self.fingerprint, graphs, sequence, time_ms, commit_count = self._database.execute(
                "SELECT definition, graphs, sequence, record_time_ms, commit_count FROM state"
            ).fetchone()
        self.position = None if sequence is None else Position(sequence, time_ms)
        self.graphs: GraphSet = None if (names := json.loads(graphs)) is None else frozenset(names)
        self.recent_points = RecentPoints(commit_count)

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

    def append(self, changes: Sequence[Change], position: Position) -> None:
        """Store the changes of all records after the file's position, up to `position`."""
        with self._transaction():
            rows = self._apply_changes(changes)
            self._insert_points(rows, "REPLACE")
            self._store_position(position)
            if rows or self._has_moved_points:
                number = self.recent_points.prepare_commit(rows)
                self._database.execute("UPDATE state SET commit_count = ?", (number,))
        self.recent_points.confirm_commit(expires_cursors=self._has_moved_points)
        self.position = position
        self.recorded_point_count += len(rows)

    def _apply_changes(self, changes: Iterable[Change]) -> list[_PointRow]:
        """Store all but the points of the changes, and return the rows of those."""
        execute = self._database.execute
        stamp_ms, stamp_us = execute("SELECT stamp_ms, stamp_us FROM state").fetchone()
        rows: list[_PointRow] = []
        self._has_moved_points = False
        for change in changes:
            if change.missing_period is not None:
                execute("INSERT INTO missing VALUES (?, ?)", change.missing_period)
            if not (change.points or change.row_count_changes):
                continue
            if change.time_ms < stamp_ms:  # the clock has been corrected
                stamp_us = self._move_future_points(rows, change.time_ms * 1000)
            # Records of the same millisecond get successive microseconds.
            stamp_us = max(change.time_ms * 1000, stamp_us + 1)
            stamp_ms = change.time_ms
            for key, time_us, value in change.points:
                rows.append((self._find_or_add_series(key), stamp_us if time_us is None else time_us, *value))
            for key, difference in change.row_count_changes.items():
                series = self._find_or_add_series(key)
                execute("UPDATE series SET row_count = max(0, row_count + ?) WHERE id = ?", (difference, series))
                if difference < 0 and not execute("SELECT row_count FROM series WHERE id = ?", (series,)).fetchone()[0]:
                    rows.append((series, stamp_us, *NO_VALUE))
        execute("UPDATE state SET stamp_ms = ?, stamp_us = ?", (stamp_ms, stamp_us))
        return rows

    def _move_future_points(self, rows: list[_PointRow], corrected_us: int) -> int:
        """Store and remove `rows`, and move the points from the future. Return the last time of a moved point, or 0."""
        if self._read_latest_s is None:
            return 0
        self.recorded_point_count += self._insert_points(rows, "REPLACE")
        self._has_moved_points |= bool(rows)  # a cursor would miss them
        rows.clear()
        last_us = move_future_points(self._database.connection, corrected_us, int(self._read_latest_s() * 10**6))
        self._has_moved_points |= last_us is not None
        return last_us or 0

    def _insert_points(self, rows: Sequence[_PointRow], on_conflict: str) -> int:
        """Insert points in their order, and return how many were stored."""
        insert = f"INSERT OR {on_conflict} INTO points VALUES (?, ?, ?, ?, ?)"  # noqa: S608 - a keyword
        count = start = 0
        size = _POINTS_PER_STATEMENT
        while start < len(rows):
            while size > len(rows) - start:  # only powers of two, so that the statements stay in the cache
                size //= 2
            values = [*chain.from_iterable(rows[start : start + size])]
            count += self._database.execute(insert + ", (?, ?, ?, ?, ?)" * (size - 1), values).rowcount
            start += size
        return count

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

    def _store_position(self, position: Position) -> None:
        self._database.execute("UPDATE state SET sequence = ?, record_time_ms = ?", position)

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
        with self._transaction():
            rows = [(self._find_or_add_series(key), time_us or 0, *value) for key, time_us, value in points]
            count = self._insert_points(rows[::-1], "IGNORE")  # the last of two values stays, as in `append`
        self.recorded_point_count += count

    def read_latest_values(self) -> dict[str, Value]:
        """Return the newest value of each key that has points."""
        with self._use_connection():
            rows = self._database.execute(
                "SELECT key, type, number, text FROM series CROSS JOIN points "
                "ON series = id AND time = (SELECT max(time) FROM points WHERE series = id)"
            )
            return {key: (code, number, text) for key, code, number, text in rows}

    def finish_reconciliation(
        self, change: Change, row_counts: Counter[str], position: Position, fingerprint: str
    ) -> None:
        """Store the change that leads to the query's present rows, and the number of those for each key."""
        with self._transaction():
            execute = self._database.execute
            # The present values must be the newest, even if the journal has lost its last records.
            change.time_ms = max(change.time_ms, execute("SELECT stamp_ms FROM state").fetchone()[0])
            count = self._insert_points(self._apply_changes([change]), "REPLACE")
            execute("UPDATE series SET row_count = 0 WHERE row_count")
            for key, row_count in row_counts.items():
                execute("UPDATE series SET row_count = ? WHERE id = ?", (row_count, self._find_or_add_series(key)))
            execute("UPDATE state SET definition = ?", (fingerprint,))
            self._store_position(position)
        self.position = position
        self.fingerprint = fingerprint
        self.recorded_point_count += count

    # --- deleting -----------------------------------------------------------------------------------------------

    def delete_old_points(self, cutoff_us: int, first_series: int, max_count: int) -> tuple[int, int | None]:
        """Delete up to `max_count` points before a time, and the keys that have neither points nor rows any more.

        Return the number of deleted points, and the series to continue with, or None after the last one.
        """
        count = 0
        with self._transaction():
            execute = self._database.execute
            (next_series,) = execute(
                "SELECT (SELECT id FROM series WHERE id >= ? ORDER BY id LIMIT 1 OFFSET ?)",
                (first_series, _SERIES_PER_DELETION),
            ).fetchone()
            for series, key in execute(
                "SELECT id, key FROM series WHERE id >= ? AND id < ? "
                "AND coalesce((SELECT min(time) FROM points WHERE series = id) < ?, NOT row_count) ORDER BY id",
                (first_series, next_series or sys.maxsize, cutoff_us),
            ).fetchall():
                count += execute(
                    "DELETE FROM points WHERE series = :series AND time < coalesce((SELECT time FROM points "
                    "WHERE series = :series AND time < :cutoff ORDER BY time LIMIT 1 OFFSET :count), :cutoff)",
                    {"series": series, "cutoff": cutoff_us, "count": max_count - count},
                ).rowcount
                if count == max_count:
                    return count, series
                self._delete_series_if_unused(series, key)
            execute("DELETE FROM missing WHERE end_time <= ?", (cutoff_us,))
            return count, next_series

    def _delete_series_if_unused(self, series: int, key: str) -> None:
        if self._database.execute(
            "DELETE FROM series WHERE id = ? AND NOT row_count AND NOT EXISTS (SELECT 1 FROM points WHERE series = id)",
            (series,),
        ).rowcount:
            self._series_ids.pop(key, None)
            self._database.executemany(
                "DELETE FROM key_terms WHERE text = ? AND position = ? AND series = ?", _list_key_terms(key, series)
            )

    # --- the connection -----------------------------------------------------------------------------------------

    def limit_write_ahead_log(self) -> None:
        """Wait briefly for the readers and empty the log, if reads that always overlap have let it grow."""
        if _read_size(Path(f"{self.path}-wal")) > 2 * MAX_WAL_BYTES:
            with self._use_connection():
                self._database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()

    def close(self) -> None:
        """Close the file."""
        self._database.close()

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._use_connection():
            try:
                self._database.execute("BEGIN IMMEDIATE")
                yield
                self._database.execute("COMMIT")
            except BaseException:
                self._series_ids.clear()
                self.recent_points.cancel_commit()
                self._database.connection.rollback()
                raise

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
