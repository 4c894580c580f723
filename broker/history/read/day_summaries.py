"""A faster way than `sql_summaries` to the same aggregates of long intervals, from the stored totals of whole days.

Only the partial days at both ends of an interval, and the stale days, are computed from their points.

The rounding of a sum depends on its order. So each day is added up by itself, and the days are then added in order,
whether they are stored, stale or unmerged. A refresh of the totals therefore changes no digit of a result.
"""

from __future__ import annotations

import math
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby

from triplewire.broker.history.points import DAY_US, NO_VALUE_TYPE
from triplewire.broker.history.storage.day_totals import STALE_POINTS_SQL, TOTALS_SQL, has_day_totals
from triplewire.broker.history.storage.packed_points import Point
from triplewire.broker.history.storage.point_reader import IN_RANGE_SQL

from .exact_sums import compute_sum_and_mean
from .intervals import Intervals
from .reading import HistorySnapshot
from .summaries import Summary

# Reading a day's totals costs as much as reading several points.
_SAMPLE_POINT_COUNT, _MAX_SAMPLE_DAY_COUNT = 100, 12
_MAX_ESTIMATED_SPAN_US = 10_000 * DAY_US
_DAY_COUNT_SQL = f"SELECT count(DISTINCT (time - ?) / {DAY_US}) {IN_RANGE_SQL}"
_IN_WHOLE_DAYS_SQL = "series = :series AND day >= :days_start AND day < :days_end"
_OF_SERIES_SQL = "FROM merged_points WHERE series = :series"
_RANGE_SQL = f"""
SELECT coalesce(sum(value_count), 0), sum(number_count), min(minimum), max(maximum), total(total),
    max(may_have_quoted_number), max(number_count)
FROM (
    SELECT * FROM day_totals WHERE {_IN_WHOLE_DAYS_SQL}
        AND day NOT IN (SELECT day FROM stale_days WHERE {_IN_WHOLE_DAYS_SQL})
    UNION ALL SELECT :series, day, {TOTALS_SQL} {STALE_POINTS_SQL} AND {_IN_WHOLE_DAYS_SQL} GROUP BY day
    UNION ALL SELECT :series, :start, {TOTALS_SQL} {_OF_SERIES_SQL} AND time >= :start AND time < :days_start
    UNION ALL SELECT :series, :days_end, {TOTALS_SQL} {_OF_SERIES_SQL} AND time >= :days_end AND time < :end
    ORDER BY day
)
"""  # noqa: S608 - only constants are inserted


@dataclass(slots=True)
class _Totals:
    """The totals of a range of one series."""

    value_count: int = 0
    number_count: int = 0
    minimum: float = math.inf
    maximum: float = -math.inf
    total: float = 0.0
    may_have_quoted_number: bool = False
    max_day_number_count: int = 0

    def add_points(self, points: Iterable[Point]) -> None:
        for _, code, number, _ in points:
            self.value_count += code != NO_VALUE_TYPE
            if number is None:
                self.may_have_quoted_number = True
            else:
                self.number_count += 1
                self.minimum = min(self.minimum, number)
                self.maximum = max(self.maximum, number)
                self.total += number

    def add_day(self, other: _Totals) -> None:
        self.max_day_number_count = max(self.max_day_number_count, other.number_count)
        self.value_count += other.value_count
        self.number_count += other.number_count
        self.minimum = min(self.minimum, other.minimum)
        self.maximum = max(self.maximum, other.maximum)
        self.total += other.total
        self.may_have_quoted_number |= other.may_have_quoted_number

    def summarize(self, day_count: int) -> Summary:
        if not self.number_count:
            return Summary(self.value_count)
        addition_count = min(self.max_day_number_count + day_count, self.number_count)
        total, mean = compute_sum_and_mean(self.total, self.number_count, self.minimum, self.maximum, addition_count)
        return Summary(self.value_count, self.minimum, self.maximum, mean, total)


def has_useful_totals(snapshot: HistorySnapshot, series_id: int, start_us: int, end_us: int) -> bool:
    """Check whether a series has totals, and the newest points of a range lie in so few days that those totals pay."""
    first_us = snapshot.points.find_nth_last_time(series_id, start_us, end_us, _SAMPLE_POINT_COUNT)
    if first_us is None:
        return False
    unmerged = snapshot.points.list_unmerged(series_id, first_us, end_us)
    unmerged_days = {(point[0] - first_us) // DAY_US for point in unmerged}
    if unmerged_days:
        end_us = first_us + min(unmerged_days) * DAY_US
    (day_count,) = snapshot.connection.execute(_DAY_COUNT_SQL, (first_us, series_id, first_us, end_us)).fetchone()
    if day_count + len(unmerged_days) > _MAX_SAMPLE_DAY_COUNT:
        return False
    return has_day_totals(snapshot.connection, series_id)


def summarize_from_days(
    snapshot: HistorySnapshot,
    series_range: tuple[int, int, int],
    intervals: Intervals,
    scan: Callable[[tuple[int, int, int]], Iterator[tuple[int, Summary]]],
) -> Iterator[tuple[int, Summary]]:
    """Yield the start and the `SQL_AGGREGATES` of each interval in which a series has points.

    Check `has_useful_totals` first. `scan` summarizes the intervals in which strings count as numbers.
    """
    for start_us, bounds in find_intervals_with_points(snapshot, series_range, intervals):
        totals = _read_totals(snapshot, *bounds)
        has_other_values = totals.number_count < totals.value_count
        if has_other_values and totals.may_have_quoted_number and snapshot.numbers.has_quoted_number(*bounds):
            yield from scan(bounds)
        else:
            yield start_us, totals.summarize(day_count=_count_days(snapshot, *bounds))


def find_intervals_with_points(
    snapshot: HistorySnapshot, series_range: tuple[int, int, int], intervals: Intervals
) -> Iterator[tuple[int, tuple[int, int, int]]]:
    """Yield the start of each interval in which a series has points, and the interval's part of `series_range`."""
    series_id, position_us, end_us = series_range
    while position_us < end_us:
        time_us = snapshot.points.find_first_time(series_id, position_us, end_us)
        if time_us is None:
            return
        start_us, next_us = intervals.find_interval(time_us)
        yield start_us, (series_id, max(start_us, position_us), min(next_us, end_us))
        position_us = next_us


def _count_days(snapshot: HistorySnapshot, series_id: int, start_us: int, end_us: int) -> int:
    """Return at least the number of days in which a range has points."""
    if end_us - start_us > _MAX_ESTIMATED_SPAN_US:  # such as a range without a start or an end
        first_us, last_us = snapshot.points.find_time_span(series_id) or (start_us, end_us)
        start_us = max(start_us, first_us)
        end_us = min(end_us, last_us)
    return (end_us - start_us) // DAY_US + 2


def _read_totals(snapshot: HistorySnapshot, series_id: int, start_us: int, end_us: int) -> _Totals:
    unmerged = snapshot.points.list_unmerged(series_id, start_us, end_us)
    if not unmerged:
        return _read_merged_totals(snapshot.connection, series_id, start_us, end_us)
    # The first day with unmerged points can also have merged ones.
    shared_day_us = max(unmerged[0][0] // DAY_US * DAY_US, start_us)
    totals = _read_merged_totals(snapshot.connection, series_id, start_us, shared_day_us)
    day = _read_merged_totals(snapshot.connection, series_id, shared_day_us, end_us)
    for _, points in groupby(unmerged, lambda point: point[0] // DAY_US):
        day.add_points(points)
        totals.add_day(day)
        day = _Totals()
    return totals


def _read_merged_totals(connection: sqlite3.Connection, series_id: int, start_us: int, end_us: int) -> _Totals:
    days_start_us = min(start_us + -start_us % DAY_US, end_us)
    days_end_us = max(end_us - end_us % DAY_US, days_start_us)
    value_count, number_count, minimum, maximum, total, may_have_quoted_number, max_day_count = connection.execute(
        _RANGE_SQL,
        {"series": series_id, "start": start_us, "days_start": days_start_us, "days_end": days_end_us, "end": end_us},
    ).fetchone()
    if not number_count:
        return _Totals(value_count, may_have_quoted_number=bool(may_have_quoted_number))
    if total is None:  # SQLite's spelling of NaN, after opposite overflows
        total = math.nan
    return _Totals(value_count, number_count, minimum, maximum, total, bool(may_have_quoted_number), max_day_count)
