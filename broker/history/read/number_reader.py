"""The numbers of a series, as aggregates see them. A string such as "21.5" counts as the number that it spells."""

from __future__ import annotations

import math
import re
import sqlite3
from collections.abc import Iterable
from typing import TypeAlias

from triplewire.broker.history.points import MIN_TIME_US, QUOTED_NUMBERS_END
from triplewire.broker.history.storage.packed_points import Point
from triplewire.broker.history.storage.point_reader import IN_RANGE_SQL, PointReader

# A time and a number.
Reading: TypeAlias = tuple[int, float]

_QUOTED_NUMBER_PATTERN = re.compile(r'"([+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?)"', re.ASCII)
_NUMBER_SQL = f"coalesce(number, CASE WHEN text < '{QUOTED_NUMBERS_END}' THEN parse_quoted_number(text) END)"
_READINGS_SQL = f"SELECT time, {_NUMBER_SQL} AS reading {IN_RANGE_SQL} AND reading NOT NULL ORDER BY time"
_CHANGES_SQL = f"SELECT time, {_NUMBER_SQL} AS reading {IN_RANGE_SQL} AND reading != ? ORDER BY time"
_EARLIER_TIME_SQL = (
    "SELECT time FROM merged_points WHERE series = ? AND time < ? AND {} ORDER BY time DESC LIMIT 1 OFFSET ? - 1"
)
_NTH_LAST_NONZERO_SQL = _EARLIER_TIME_SQL.format(f"{_NUMBER_SQL} != 0")
_NTH_LAST_READING_SQL = _EARLIER_TIME_SQL.format(f"{_NUMBER_SQL} NOT NULL")
_GREATER_SQL = f"SELECT 1 {IN_RANGE_SQL} AND {_NUMBER_SQL} > ? ORDER BY time DESC LIMIT 1"
# From a reading, these hop to the nearest one with another number, until they have passed the time `until`. Each row
# has the time and the number of that reading, and the time of its neighbor on the near side of the change.
_HOPS_SQL = f"""
WITH RECURSIVE hops (at, reading) AS (
    VALUES (:start, :number)
    UNION ALL
    SELECT time, {_NUMBER_SQL} FROM hops CROSS JOIN merged_points
    WHERE :until {{beyond}} at AND series = :series AND time = (
        SELECT time FROM merged_points WHERE series = :series AND time {{beyond}} at AND {_NUMBER_SQL} != reading
        ORDER BY time {{outward}} LIMIT 1
    )
    LIMIT :count + 1
)
SELECT at, reading, (
    SELECT time FROM merged_points WHERE series = :series AND at {{beyond}} time AND {_NUMBER_SQL} NOT NULL
    ORDER BY time {{inward}} LIMIT 1
) FROM hops WHERE at != :start ORDER BY at {{outward}}
"""  # noqa: S608 - only constants are inserted
_LATER_HOPS_SQL = _HOPS_SQL.format(beyond=">", outward="ASC", inward="DESC")
_EARLIER_HOPS_SQL = _HOPS_SQL.format(beyond="<", outward="DESC", inward="ASC")
_QUOTED_SQL = f"SELECT 1 {IN_RANGE_SQL} AND text < '{QUOTED_NUMBERS_END}' AND parse_quoted_number(text) NOT NULL"


def parse_quoted_number(text: str | None) -> float | None:
    """Return the finite number that a plain string in N-Triples spells, or None for any other term."""
    match = _QUOTED_NUMBER_PATTERN.fullmatch(text or "")
    return number if match and math.isfinite(number := float(match[1]) + 0.0) else None


def read_number(point: Point) -> float | None:
    """Return the number that a point counts as, if any."""
    return parse_quoted_number(point[3]) if point[2] is None else point[2]


def _find_change(points: Iterable[Point], number: float) -> Reading | None:
    for point in points:
        if (other := read_number(point)) is not None and other != number:
            return point[0], other
    return None


class NumberReader:
    """Lookups of the points that count as numbers. A range includes `start_us`, and excludes `end_us`."""

    def __init__(self, connection: sqlite3.Connection, points: PointReader) -> None:
        connection.create_function("parse_quoted_number", 1, parse_quoted_number, deterministic=True)
        self._execute = connection.execute
        self._points = points

    def list_first(self, series_id: int, start_us: int, end_us: int, count: int) -> list[Reading]:
        """Return the oldest `count` readings of a range."""
        readings = self._execute(f"{_READINGS_SQL} LIMIT ?", (series_id, start_us, end_us, count)).fetchall()
        if len(readings) < count:
            readings += self._list_unmerged(series_id, start_us, end_us)[: count - len(readings)]
        return readings

    def list_last(self, series_id: int, end_us: int, count: int) -> list[Reading]:
        """Return the newest `count` readings before a time, oldest first."""
        readings = self._list_unmerged(series_id, MIN_TIME_US, end_us)[-count:]
        arguments = (series_id, MIN_TIME_US, end_us, count - len(readings))
        return self._execute(f"{_READINGS_SQL} DESC LIMIT ?", arguments).fetchall()[::-1] + readings

    def find_first_and_last(self, series_id: int, start_us: int, end_us: int) -> tuple[float | None, float | None]:
        """Return the oldest and the newest number of a range, without reading the points between them."""
        readings = self.list_first(series_id, start_us, end_us, 1)
        if not readings:
            return None, None
        point = self._points.find_last(series_id, end_us)
        if point is None or (last := read_number(point)) is None:
            last = self.list_last(series_id, end_us, 1)[0][1]  # slower, because it unpacks all unmerged points
        return readings[0][1], last

    def may_follow_greater(self, series_id: int, reading: Reading, since_us: int, counts: tuple[int, int]) -> bool:
        """Return False only if no reading shortly before `reading` has a greater number.

        The search covers the first of `counts` in readings other than zero. It then continues to the last reading
        before `since_us`, but may end at the second count.
        """
        end_us, limit = reading
        if limit < 0 or any(number > limit for _, number in self._list_unmerged(series_id, MIN_TIME_US, end_us)):
            return True
        min_count, max_count = counts
        start_us = self._find_time(_NTH_LAST_NONZERO_SQL, series_id, end_us, min_count)
        if start_us >= since_us:
            # Counting costs as much as searching, so it pays only if `max_count` is likely to end the search.
            is_dense = (end_us - start_us) * max_count < (end_us - since_us) * min_count
            if is_dense:
                start_us = self._find_time(_NTH_LAST_NONZERO_SQL, series_id, start_us, max_count - min_count)
            if not is_dense or start_us < since_us:
                start_us = self._find_time(_NTH_LAST_READING_SQL, series_id, since_us, 1)
        return bool(self._execute(_GREATER_SQL, (series_id, start_us, end_us, limit)).fetchall())

    def find_change_before(self, series_id: int, reading: Reading) -> Reading | None:
        """Return the newest reading before `reading` that has another number, if there is one."""
        time_us, number = reading
        if change := _find_change(reversed(self._points.list_unmerged(series_id, MIN_TIME_US, time_us)), number):
            return change
        changes = self._execute(f"{_CHANGES_SQL} DESC LIMIT 1", (series_id, MIN_TIME_US, time_us, number)).fetchall()
        return changes[0] if changes else None

    def find_change_after(self, series_id: int, reading: Reading, end_us: int) -> Reading | None:
        """Return the oldest reading between `reading` and `end_us` that has another number, if there is one."""
        time_us, number = reading
        changes = self._execute(f"{_CHANGES_SQL} LIMIT 1", (series_id, time_us + 1, end_us, number)).fetchall()
        return changes[0] if changes else _find_change(self._points.list_unmerged(series_id, time_us, end_us), number)

    def list_changes(self, series_id: int, reading: Reading, until_us: int, count: int) -> list[Reading]:
        """Return the readings on both sides of each change, from `reading` toward an earlier or a later time.

        The nearest come first. They end after `count` changes, with the first change that reaches `until_us`, or before
        the unmerged points.
        """
        time_us, number = reading
        if self._points.list_unmerged(series_id, MIN_TIME_US, time_us + 1):
            return []
        sql = _LATER_HOPS_SQL if until_us > time_us else _EARLIER_HOPS_SQL
        arguments = {"series": series_id, "start": time_us, "number": number, "until": until_us, "count": count}
        readings = []
        for next_us, next_number, neighbor_us in self._execute(sql, arguments).fetchall():
            if neighbor_us != time_us:
                readings.append((neighbor_us, number))
            time_us, number = next_us, next_number
            readings.append((time_us, number))
        return readings

    def has_quoted_number(self, series_id: int, start_us: int, end_us: int) -> bool:
        """Check whether a range has a string that counts as a number."""
        points = self._points.list_unmerged(series_id, start_us, end_us)
        if any(parse_quoted_number(point[3]) is not None for point in points):
            return True
        return bool(self._execute(f"{_QUOTED_SQL} LIMIT 1", (series_id, start_us, end_us)).fetchall())

    def _find_time(self, sql: str, series_id: int, end_us: int, count: int) -> int:
        """Return the time of the reading that is `count` places before `end_us`, or the earliest possible time."""
        rows = self._execute(sql, (series_id, end_us, count)).fetchall()
        return int(rows[0][0]) if rows else MIN_TIME_US

    def _list_unmerged(self, series_id: int, start_us: int, end_us: int) -> list[Reading]:
        points = self._points.list_unmerged(series_id, start_us, end_us)
        return [(point[0], number) for point in points if (number := read_number(point)) is not None]
