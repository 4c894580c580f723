"""Lookups of a series' points, which are partly in the table `merged_points` and partly in memory."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Mapping
from itertools import chain
from typing import TypeAlias

from triplewire.broker.history.points import MIN_TIME_US, NO_VALUE_TYPE

from .packed_points import NO_POINTS, PackedPoints, Point

# By series, its unmerged points in the order of their times. They are later than all its merged points.
UnmergedPoints: TypeAlias = Mapping[int, PackedPoints]

IN_RANGE_SQL = "FROM merged_points WHERE series = ? AND time >= ? AND time < ?"
_POINTS_SQL = f"SELECT time, type, number, text {IN_RANGE_SQL} ORDER BY time"
_FIRST_TIME_SQL = f"SELECT min(time) {IN_RANGE_SQL}"
_NTH_LAST_TIME_SQL = f"SELECT time {IN_RANGE_SQL} ORDER BY time DESC LIMIT 1 OFFSET ? - 1"
_NO_NUMBER_SQL = f"SELECT 1 {IN_RANGE_SQL} AND number IS NULL LIMIT 1"
_REMOVAL_SQL = f"SELECT 1 {IN_RANGE_SQL} AND type = {NO_VALUE_TYPE} LIMIT 1"
_TIME_SPAN_SQL = (
    "SELECT min((SELECT min(time) FROM merged_points WHERE series = id)), "
    "max((SELECT max(time) FROM merged_points WHERE series = id)) FROM series"
)


class PointReader:
    """A reader of the merged and unmerged points of one state. A range includes `start_us`, and excludes `end_us`."""

    def __init__(self, connection: sqlite3.Connection, unmerged_points: UnmergedPoints) -> None:
        self._execute = connection.execute
        self._unmerged_points = unmerged_points

    def list_unmerged(self, series_id: int, start_us: int, end_us: int) -> tuple[Point, ...]:
        """Return the unmerged points of a range, in the order of their times."""
        points = self._unmerged_points.get(series_id)
        return () if points is None else points.list_range(start_us, end_us)

    def read(self, series_id: int, start_us: int, end_us: int) -> Iterator[Point]:
        """Return the points of a range in the order of their times."""
        merged_points = self._execute(_POINTS_SQL, (series_id, start_us, end_us))
        return chain(merged_points, self.list_unmerged(series_id, start_us, end_us))

    def find_first_time(self, series_id: int, start_us: int, end_us: int) -> int | None:
        """Return the time of a range's oldest point, or None if the range is empty."""
        time_us: int | None = self._execute(_FIRST_TIME_SQL, (series_id, start_us, end_us)).fetchone()[0]
        if time_us is None:
            points = self._unmerged_points.get(series_id, NO_POINTS)
            index = points.count_before(start_us)
            if index < points.count_before(end_us):
                return points[index][0]
        return time_us

    def find_nth_last_time(self, series_id: int, start_us: int, end_us: int, count: int) -> int | None:
        """Return the time of the oldest of a range's `count` newest points, or None if the range has fewer."""
        points = self._unmerged_points.get(series_id, NO_POINTS)
        indexes = range(points.count_before(start_us), points.count_before(end_us))
        if count <= len(indexes):
            return points[indexes[-count]][0]
        row = self._execute(_NTH_LAST_TIME_SQL, (series_id, start_us, end_us, count - len(indexes))).fetchone()
        return None if row is None else int(row[0])

    def find_last(self, series_id: int, end_us: int) -> Point | None:
        """Return the newest point before a time, or None if there is none."""
        points = self._unmerged_points.get(series_id, NO_POINTS)
        if index := points.count_before(end_us):
            return points[index - 1]
        point: Point | None = self._execute(f"{_POINTS_SQL} DESC LIMIT 1", (series_id, MIN_TIME_US, end_us)).fetchone()
        return point

    def has_only_numbers(self, series_id: int, start_us: int, end_us: int) -> bool:
        """Check whether all points of a range have a numeric datatype."""
        if any(point[2] is None for point in self.list_unmerged(series_id, start_us, end_us)):
            return False
        return self._execute(_NO_NUMBER_SQL, (series_id, start_us, end_us)).fetchone() is None

    def has_removal(self, series_id: int, start_us: int, end_us: int) -> bool:
        """Check whether a range has a point without a value."""
        if any(point[1] == NO_VALUE_TYPE for point in self.list_unmerged(series_id, start_us, end_us)):
            return True
        return self._execute(_REMOVAL_SQL, (series_id, start_us, end_us)).fetchone() is not None

    def find_time_span(self, series_id: int | None = None) -> tuple[int, int] | None:
        """Return the times of the oldest and the newest point of a series, or of all. Return None if there is none."""
        if series_id is None:
            merged_span = self._execute(_TIME_SPAN_SQL).fetchone()
            unmerged = list(self._unmerged_points.values())
        else:
            merged_span = self._execute(f"{_TIME_SPAN_SQL} WHERE id = ?", (series_id,)).fetchone()
            unmerged = [self._unmerged_points.get(series_id, NO_POINTS)]
        times = [time_us for time_us in merged_span if time_us is not None]
        times += [point[0] for points in unmerged if points for point in (points[0], points[-1])]
        return (min(times), max(times)) if times else None
