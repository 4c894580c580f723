"""Storing points with few writes to the disk.

The table `merged_points` is ordered by series and time, which suits reads. But a new point changes a page of its own
there, so that 26 bytes cost 10 KB of writes. New points are therefore appended to the table `new_points` in the order
of their arrival, and are *merged* when each series has gathered enough of them. `new_points` has no index, and only
serves the next start and other programs. The broker reads its copy in memory.

A point that is at or before the newest merged point of its series goes directly into `merged_points`. So the unmerged
points of a series always follow its merged ones, and a reader only concatenates the two (`point_reader`).
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_left
from collections.abc import Sequence
from itertools import chain
from typing import Any, NamedTuple, TypeAlias

from triplewire.broker.runtime.guarded_database import GuardedDatabase

from .point_reader import Point, PointReader

# The columns `series`, `time`, `type`, `number` and `text`.
PointRow: TypeAlias = tuple[int, int, int, float | None, str | None]

# A merge writes about 10 KB for each series, which this many points share. The limits bound the memory.
_POINTS_PER_SERIES_AND_MERGE = 60
_MIN_POINTS_PER_MERGE, _MAX_POINTS_PER_MERGE = 2000, 100_000
_MAX_UNMERGED_CHARS = 4 * 1024 * 1024
# Python releases the GIL for each statement, and may wait long to get it back.
_ROWS_PER_STATEMENT = 128


class PointBuffer(NamedTuple):
    """The unmerged points at the end of a transaction. Readers share the buffer, so it must never change.

    Attributes:
        by_series: The points of each series, in the order of their times.
        unsaved_rows: Those of the points that `new_points` lacks.
        point_count: The number of points that have been added since the last merge.
        char_count: The total length of those points' texts.
    """

    by_series: dict[int, tuple[Point, ...]]
    unsaved_rows: tuple[PointRow, ...] = ()
    point_count: int = 0
    char_count: int = 0


class PointStore:
    """The points of a history during one transaction, which starts with `buffer`."""

    def __init__(self, database: GuardedDatabase, buffer: PointBuffer) -> None:
        self._database = database
        self._by_series = buffer.by_series.copy()
        self._unsaved_rows = list(buffer.unsaved_rows)
        self._point_count = buffer.point_count
        self._char_count = buffer.char_count
        self.reader = PointReader(database.connection, self._by_series)

    def add(self, row: PointRow) -> None:
        """Store a point, in place of one with the same series and time."""
        series, time_us = row[:2]
        points = self._by_series.get(series, ())
        if (not points or time_us < points[0][0]) and self._has_merged_point_from(series, time_us):
            insert_rows(self._database, "REPLACE INTO merged_points", [row])
            return
        start = bisect_left(points, (time_us,))
        end = bisect_left(points, (time_us + 1,), start)
        self._by_series[series] = points[:start] + (row[1:],) + points[end:]  # noqa: RUF005 - faster than unpacking
        self._unsaved_rows.append(row)
        self._point_count += 1
        self._char_count += len(row[4] or "")
        due_count = max(_POINTS_PER_SERIES_AND_MERGE * len(self._by_series), _MIN_POINTS_PER_MERGE)
        if self._point_count >= min(due_count, _MAX_POINTS_PER_MERGE) or self._char_count > _MAX_UNMERGED_CHARS:
            self.merge()

    def _has_merged_point_from(self, series: int, time_us: int) -> bool:
        sql = "SELECT 1 FROM merged_points WHERE series = ? AND time >= ? LIMIT 1"
        return self._database.execute(sql, (series, time_us)).fetchone() is not None

    def has_unmerged_point_before(self, time_us: int) -> bool:
        """Check whether any series has an unmerged point at or before `time_us`."""
        return any(points[0][0] <= time_us for points in self._by_series.values())

    def merge(self) -> None:
        """Move all points into `merged_points`. Call this before changing that table with SQL."""
        if not self._by_series:
            return
        rows = [(series, *point) for series in sorted(self._by_series) for point in self._by_series[series]]
        insert_rows(self._database, "REPLACE INTO merged_points", rows)
        self._database.execute("DELETE FROM new_points")
        self._by_series.clear()
        self._unsaved_rows.clear()
        self._point_count = self._char_count = 0

    def save(self) -> None:
        """Write the points that are only in memory to `new_points`."""
        insert_rows(self._database, "INSERT INTO new_points", self._unsaved_rows)
        self._unsaved_rows.clear()

    def finish(self) -> PointBuffer:
        """Return the buffer for readers and for the next transaction. Do not use the store afterwards."""
        return PointBuffer(self._by_series, tuple(self._unsaved_rows), self._point_count, self._char_count)


def insert_rows(
    database: GuardedDatabase | sqlite3.Connection, statement_start: str, rows: Sequence[tuple[Any, ...]]
) -> int:
    """Insert rows in their order with a statement such as `INSERT INTO table`, and return how many were stored."""
    count = start = 0
    size = _ROWS_PER_STATEMENT
    while start < len(rows):
        while size > len(rows) - start:  # only powers of two, so that the statements stay in the cache
            size //= 2
        placeholders = f"({','.join('?' * len(rows[0]))})"
        values = [*chain.from_iterable(rows[start : start + size])]
        count += database.execute(f"{statement_start} VALUES {','.join([placeholders] * size)}", values).rowcount
        start += size
    return count
