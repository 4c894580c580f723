"""The numbers of a series, as aggregates see them. A string such as "21.5" counts as the number that it spells."""

from __future__ import annotations

import math
import re
import sqlite3
from typing import TypeAlias

from triplewire.broker.history.points import MIN_TIME_US
from triplewire.broker.history.storage.point_reader import IN_RANGE_SQL, Point, PointReader

# A time and a number.
Reading: TypeAlias = tuple[int, float]

_QUOTED_NUMBER_PATTERN = re.compile(r'"([+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?)"', re.ASCII)
# Signs, the point and digits sort before the colon. So one comparison rules out booleans, IRIs and words.
QUOTED_NUMBERS_END = '":'
_NUMBER_SQL = f"coalesce(number, CASE WHEN text < '{QUOTED_NUMBERS_END}' THEN parse_quoted_number(text) END)"
_READINGS_SQL = f"SELECT time, {_NUMBER_SQL} AS reading {IN_RANGE_SQL} AND reading NOT NULL ORDER BY time"
_LAST_NONZERO_SQL = f"SELECT reading FROM ({_READINGS_SQL} DESC LIMIT ?) WHERE reading != 0 LIMIT ?"  # noqa: S608
_GREATER_SQL = f"SELECT 1 FROM ({_LAST_NONZERO_SQL}) WHERE reading > ? LIMIT 1"  # noqa: S608
_QUOTED_SQL = f"SELECT 1 {IN_RANGE_SQL} AND text < '{QUOTED_NUMBERS_END}' AND parse_quoted_number(text) NOT NULL"


def parse_quoted_number(text: str | None) -> float | None:
    """Return the finite number that a plain string in N-Triples spells, or None for any other term."""
    match = _QUOTED_NUMBER_PATTERN.fullmatch(text or "")
    return number if match and math.isfinite(number := float(match[1]) + 0.0) else None


def read_number(point: Point) -> float | None:
    """Return the number that a point counts as, if any."""
    return parse_quoted_number(point[3]) if point[2] is None else point[2]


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

    def may_follow_greater(self, series_id: int, reading: Reading, count: int, count_with_zeros: int) -> bool:
        """Return False only if no reading shortly before `reading` has a greater number.

        The search covers at least `count` readings that are not zero, or else `count_with_zeros` readings.
        """
        end_us, limit = reading
        if limit < 0 or any(number > limit for _, number in self._list_unmerged(series_id, MIN_TIME_US, end_us)):
            return True
        arguments = (series_id, MIN_TIME_US, end_us, count_with_zeros, count, limit)
        return bool(self._execute(_GREATER_SQL, arguments).fetchall())

    def has_quoted_number(self, series_id: int, start_us: int, end_us: int) -> bool:
        """Check whether a range has a string that counts as a number."""
        points = self._points.list_unmerged(series_id, start_us, end_us)
        if any(parse_quoted_number(point[3]) is not None for point in points):
            return True
        return bool(self._execute(f"{_QUOTED_SQL} LIMIT 1", (series_id, start_us, end_us)).fetchall())

    def _list_unmerged(self, series_id: int, start_us: int, end_us: int) -> list[Reading]:
        points = self._points.list_unmerged(series_id, start_us, end_us)
        return [(point[0], number) for point in points if (number := read_number(point)) is not None]
