"""Storing points with few writes to the disk.

The table `merged_points` is ordered by series and time, which suits reads. But a new point changes a page of its own
there, so that 26 bytes cost 10 KB of writes. New points are therefore appended to the table `new_points` in the order
of their arrival, and are *merged* when each series has gathered enough of them. `new_points` has no index, and only
serves the next start and other programs. The broker reads its copy in memory (`packed_points`).

A point that is at or before the newest merged point of its series goes directly into `merged_points`. So the unmerged
points of a series always follow its merged ones, and a reader only concatenates the two (`point_reader`).
"""

from __future__ import annotations

import sys
from typing import NamedTuple, TypeAlias

from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.runtime.sqlite import insert_rows

from .packed_points import NO_POINTS, PackedPoints
from .point_reader import PointReader
from .schema import MERGE_SQL

# The columns `series`, `time`, `type`, `number` and `text`.
PointRow: TypeAlias = tuple[int, int, int, float | None, str | None]

# A merge writes about 10 KB for each series, which this many points share. The limits bound the memory.
_POINTS_PER_SERIES_AND_MERGE = 60
_MIN_POINTS_PER_MERGE, _MAX_POINTS_PER_MERGE = 2000, 1_000_000
_MAX_UNMERGED_TEXT_BYTES = 64 * 1024 * 1024
_MAX_UNMERGED_POINTS_PER_SERIES = 100_000  # a read unpacks them, and a late point copies them
_MAX_UNSAVED_ROWS = 20_000


class PointBuffer(NamedTuple):
    """The unmerged points at the end of a transaction. Readers share the buffer, so it must never change.

    Attributes:
        by_series: The points of each series, in the order of their times.
        unsaved_rows: Those of the points that `new_points` lacks.
        point_count: The number of points that have been added since the last merge.
        text_bytes: The memory that those points' texts take.
    """

    by_series: dict[int, PackedPoints]
    unsaved_rows: tuple[PointRow, ...] = ()
    point_count: int = 0
    text_bytes: int = 0


class PointStore:
    """The points of a history during one transaction, which starts with `buffer`."""

    def __init__(self, database: GuardedDatabase, buffer: PointBuffer) -> None:
        self._database = database
        self._by_series = buffer.by_series.copy()
        self._unsaved_rows = list(buffer.unsaved_rows)
        self._point_count = buffer.point_count
        self._text_bytes = buffer.text_bytes
        self.reader = PointReader(database.connection, self._by_series)

    def add(self, row: PointRow) -> None:
        """Store a point, in place of one with the same series and time."""
        series, time_us = row[:2]
        points = self._by_series.get(series, NO_POINTS)
        if not points.count_before(time_us + 1) and self._has_merged_point_from(series, time_us):
            insert_rows(self._database, "REPLACE INTO merged_points", [row])
            return
        points = self._by_series[series] = points.with_point(row[1:])
        self._unsaved_rows.append(row)
        self._point_count += 1
        if row[4] is not None:
            self._text_bytes += sys.getsizeof(row[4])
        due_count = max(_POINTS_PER_SERIES_AND_MERGE * len(self._by_series), _MIN_POINTS_PER_MERGE)
        if (
            self._point_count >= min(due_count, _MAX_POINTS_PER_MERGE)
            or self._text_bytes > _MAX_UNMERGED_TEXT_BYTES
            or len(points) >= _MAX_UNMERGED_POINTS_PER_SERIES
        ):
            self.merge()
        elif len(self._unsaved_rows) >= _MAX_UNSAVED_ROWS:
            self.save()

    def _has_merged_point_from(self, series: int, time_us: int) -> bool:
        sql = "SELECT 1 FROM merged_points WHERE series = ? AND time >= ? LIMIT 1"
        return self._database.execute(sql, (series, time_us)).fetchone() is not None

    def has_unmerged_point_before(self, time_us: int) -> bool:
        """Check whether any series has an unmerged point at or before `time_us`."""
        return any(points.count_before(time_us + 1) for points in self._by_series.values())

    def merge(self) -> None:
        """Move all points into `merged_points`. Call this before changing that table with SQL."""
        if not self._by_series:
            return
        self.save()
        self._database.execute(MERGE_SQL)
        self._database.execute("DELETE FROM new_points")
        self._by_series.clear()
        self._point_count = self._text_bytes = 0

    def save(self) -> None:
        """Write the points that are only in memory to `new_points`."""
        insert_rows(self._database, "INSERT INTO new_points", self._unsaved_rows)
        self._unsaved_rows.clear()

    def finish(self) -> PointBuffer:
        """Return the buffer for readers and for the next transaction. Do not use the store afterwards."""
        return PointBuffer(self._by_series, tuple(self._unsaved_rows), self._point_count, self._text_bytes)
