"""A faster way than `SeriesScan` to the aggregates that depend neither on the order of points nor on earlier ones.

SQLite computes each interval with one statement, during which it releases the GIL. GROUP BY would sort all points
first, and knows no time zones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from triplewire.broker.history.points import NO_VALUE_TYPE
from triplewire.broker.history.storage.point_reader import IN_RANGE_SQL

from .exact_sums import compute_sum_and_mean
from .intervals import Intervals
from .reading import HistorySnapshot
from .summaries import Summary

SQL_AGGREGATES = frozenset({"count", "min", "max", "mean", "sum"})
# The parameters are two ranges: all that follows the interval, and the interval. The last column is the first time
# after the interval, so that the loop skips empty intervals.
_SUMMARY_SQL, _SUMMARY_WITHOUT_NUMBERS_SQL = (
    f"SELECT sum(type != {NO_VALUE_TYPE}), {columns}, (SELECT min(time) {IN_RANGE_SQL}) {IN_RANGE_SQL}"
    for columns in ("count(number), min(number), max(number), total(number)", "0, NULL, NULL, 0.0")
)
_EMPTY_SUMMARY_ROW: tuple[Any, ...] = (0, 0, None, None, 0.0, None)


def summarize_in_sql(
    snapshot: HistorySnapshot,
    series_range: tuple[int, int, int],
    intervals: Intervals,
    scan: Callable[[tuple[int, int, int]], Iterator[tuple[int, Summary]]],
    *,
    needs_sums: bool = True,
) -> Iterator[tuple[int, Summary]]:
    """Yield the start and the `SQL_AGGREGATES` of each interval in which a series has points.

    If strings count as numbers, which SQLite does not see, `scan` summarizes the rest of the range. Without
    `needs_sums`, `sum` and `mean` are not valid.
    """
    series_id, _, end_us = series_range
    points = snapshot.points
    cursor = snapshot.connection.cursor()
    has_numbers = may_have_quoted_numbers = bool(snapshot.numbers.list_first(*series_range, 1))
    sql = _SUMMARY_SQL if has_numbers else _SUMMARY_WITHOUT_NUMBERS_SQL
    next_us = points.find_first_time(*series_range)
    unmerged = points.list_unmerged(*series_range)
    has_merged_points = True
    while next_us is not None:
        interval_start_us, interval_end_us = intervals.find_interval(next_us)
        bounds = (series_id, next_us, interval_end_us if interval_end_us < end_us else end_us)  # noqa: FURB136 - faster
        count, number_count, minimum, maximum, total, next_us = (
            cursor.execute(sql, (series_id, interval_end_us, end_us, *bounds)).fetchone()
            if has_merged_points
            else _EMPTY_SUMMARY_ROW
        )
        if next_us is None and unmerged:
            has_merged_points = False
            newest_points = points.list_unmerged(*bounds)
            unmerged = unmerged[len(newest_points) :]
            next_us = unmerged[0][0] if unmerged else None
            numbers = [point[2] for point in newest_points if point[2] is not None]
            count = (count or 0) + len(newest_points)
            if len(numbers) < len(newest_points):  # only a point without a number can be a removal
                count -= sum(point[1] == NO_VALUE_TYPE for point in newest_points)
            if numbers:
                extremes = [minimum, maximum, *numbers] if number_count else numbers
                minimum, maximum = min(extremes), max(extremes)
                number_count += len(numbers)
                total = sum(numbers, total)
        if number_count < count and may_have_quoted_numbers:
            rest = (series_id, bounds[1], end_us)
            if snapshot.numbers.has_quoted_number(*rest):
                yield from scan(rest)
                return
            may_have_quoted_numbers = False
        mean = total
        if needs_sums and number_count > 1:
            total, mean = compute_sum_and_mean(total, number_count, minimum, maximum, number_count)
        yield interval_start_us, Summary(count, minimum, maximum, mean, total) if number_count else Summary(count)
