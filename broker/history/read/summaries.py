"""The aggregates of one series in each interval, from one pass over its points.

A value *holds* from its point until the next point of its series, which can be a removal. So the value at the start of
an interval is that of the last point before it, unless that is older than `max_hold`. Only *known* time counts as
holding: the time that is neither in a missing period nor in the future.

The pass keeps only the value that holds and the totals of one interval, so its memory does not grow with the range.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain

from triplewire.broker.history.points import MAX_TIME_US, MIN_TIME_US, NO_VALUE_TYPE, QUOTED_NUMBERS_END, Period
from triplewire.broker.history.storage.packed_points import Point
from triplewire.broker.history.storage.point_reader import PointReader

from .exact_sums import compute_sum_and_mean, round_use
from .intervals import Intervals
from .number_reader import parse_quoted_number, read_number

_HOUR_US = 3600 * 10**6
_BOOLEAN_LEVELS: dict[str | None, float] = {"true": 1.0, "false": 0.0}
_NO_POINT: Point = (MAX_TIME_US, NO_VALUE_TYPE, None, None)


@dataclass(slots=True)
class Summary:
    """The aggregates of one interval. It has an attribute for each name in `AGGREGATES`.

    `elapsed_us` is the time in which a meter has changed by `difference`.
    """

    count: int = 0
    min: float | None = None
    max: float | None = None
    mean: float | None = None
    sum: float | None = None
    first: float | None = None
    last: float | None = None
    weighted_mean: float | None = None
    increase: float | None = None
    difference: float | None = None
    resets: int | None = None
    ignored: int | None = None
    elapsed_us: int = 0
    rate: float | None = None


def compute_rate(change: float, elapsed_us: int) -> float:
    """Return a change per hour."""
    return round_use(change * (_HOUR_US / elapsed_us))


def describe_text_point(point: Point, aggregate: str) -> str:
    """Return why `aggregate` has no value if a point is a text, with advice. Otherwise return an empty string."""
    text = point[3] or ""
    if not text.startswith('"') or not text.endswith('"') or read_number(point) is not None:
        return ""
    return (
        f"{aggregate} has no value where the points are texts, such as {text:.60}. To total states, translate them in "
        'the input and in a mapping, as with on = ["heat"] and off = ["idle"], and read weighted_mean'
    )


class KnownTime:
    """The times before `now_us` that are in no missing period."""

    def __init__(self, missing_periods: Iterable[Period], now_us: int) -> None:
        self._starts: list[int] = []
        self._ends: list[int] = []
        self._earlier_totals: list[int] = []
        gaps = [(start_us or MIN_TIME_US, end_us or MAX_TIME_US) for start_us, end_us in missing_periods]
        position_us, total_us = MIN_TIME_US, 0
        for start_us, end_us in sorted([*gaps, (now_us, MAX_TIME_US)]):
            if position_us < start_us:
                self._starts.append(position_us)
                self._ends.append(start_us)
                self._earlier_totals.append(total_us)
                total_us += start_us - position_us
            position_us = max(position_us, end_us)

    def measure(self, start_us: int, end_us: int) -> int:
        """Return the number of known microseconds in a range."""
        return self._measure_until(end_us) - self._measure_until(start_us)

    def _measure_until(self, time_us: int) -> int:
        index = bisect_right(self._starts, time_us) - 1
        return 0 if index < 0 else self._earlier_totals[index] + min(time_us, self._ends[index]) - self._starts[index]

    def find_next(self, time_us: int) -> int:
        """Return the first known time from `time_us` on, or `MAX_TIME_US` if there is none."""
        index = bisect_right(self._ends, time_us)
        return max(time_us, self._starts[index]) if index < len(self._starts) else MAX_TIME_US


class SeriesScan:
    """One pass over the points in `series_range`, which is a series' ID, a start and an exclusive end.

    With `fill`, each interval in which a value holds has a summary, and the value that is carried into an interval
    counts for its `min`, `max`, `first` and `last`. Otherwise only the intervals with points have one. The aggregates
    of meters are left to `meter_summaries`. With `includes_end`, the range and each interval have the point at their
    end instead of that at their start. Without `needs_sums`, `sum` and `mean` are not valid.
    """

    def __init__(
        self,
        points: PointReader,
        known_time: KnownTime,
        series_range: tuple[int, int, int],
        *,
        fill: bool,
        max_hold_us: int | None,
        includes_end: bool = False,
        needs_sums: bool = True,
    ) -> None:
        series_id, self._start_us, self._end_us = series_range
        self._known_time = known_time
        self._fill = fill
        self._needs_sums = needs_sums
        self._max_hold_us = max_hold_us or MAX_TIME_US - MIN_TIME_US
        self._is_hold_limited = max_hold_us is not None
        self._offset_us = offset_us = int(includes_end)
        self._held_point = points.find_last(series_id, self._start_us + offset_us) or _NO_POINT
        self._points = points.read(series_id, self._start_us + offset_us, self._end_us + offset_us)
        self._next_point = next(self._points, _NO_POINT)

    def summarize(self, intervals: Intervals) -> Iterator[tuple[int, Summary]]:
        """Yield the start and the summary of each interval."""
        position_us = self._start_us
        while True:
            time_us = MAX_TIME_US if self._next_point is _NO_POINT else self._next_point[0] - self._offset_us
            if self._fill and self._held_point[1] != NO_VALUE_TYPE:
                known_us = self._known_time.find_next(position_us)
                if known_us < time_us and known_us < self._held_point[0] + self._max_hold_us:
                    time_us = known_us
            if time_us >= self._end_us:
                return
            start_us, position_us = intervals.find_interval(time_us)
            yield start_us, self._summarize_range(max(start_us, self._start_us), min(position_us, self._end_us))

    def _summarize_range(self, start_us: int, end_us: int) -> Summary:  # noqa: C901 - calls would double the cost
        """Consume the points before `end_us`. This runs for each point, so it keeps its state in local variables."""
        point = self._next_point
        held_point = self._held_point
        is_all_held = not self._is_hold_limited and self._known_time.measure(start_us, end_us) == end_us - start_us
        is_carried = self._fill and (
            point[0] > start_us if is_all_held else self._measure_hold(held_point, start_us, min(point[0], end_us)) > 0
        )
        number = read_number(held_point)
        level = _BOOLEAN_LEVELS.get(held_point[3]) if number is None else number
        first = last = minimum = maximum = number if is_carried else None
        other_count = number_count = total_weight = 0
        total = weighted_total = 0.0
        base = None  # Weighing the differences from the first level keeps the mean of a constant value exact.
        since_us = start_us
        limit_us = end_us + self._offset_us if end_us < MAX_TIME_US else end_us
        for point in chain((self._next_point,), self._points, (_NO_POINT,)):
            until_us, code, number, text = point
            if is_past_end := until_us >= limit_us:
                until_us = end_us
            weight = until_us - since_us if is_all_held else self._measure_hold(held_point, since_us, until_us)
            if level is not None and weight:
                if base is None:
                    base = level
                weighted_total += (level - base) * weight
                total_weight += weight
            if is_past_end:
                break
            since_us = until_us
            held_point = point
            if number is None and (
                text is None or text >= QUOTED_NUMBERS_END or (number := parse_quoted_number(text)) is None
            ):
                other_count += code != NO_VALUE_TYPE
                level = _BOOLEAN_LEVELS.get(text)
                continue
            number_count += 1
            total += number
            if minimum is None or maximum is None:
                first = minimum = maximum = number
            elif number < minimum:
                minimum = number
            elif number > maximum:
                maximum = number
            last = level = number
        self._next_point = point
        self._held_point = held_point
        count = number_count + other_count
        weighted_mean = None if base is None else base + weighted_total / total_weight
        if minimum is None or maximum is None:
            return Summary(count, weighted_mean=weighted_mean)
        mean = total if number_count else None
        if self._needs_sums and number_count > 1:
            total, mean = compute_sum_and_mean(total, number_count, minimum, maximum, number_count)
        return Summary(count, minimum, maximum, mean, total, first, last, weighted_mean)

    def _measure_hold(self, point: Point, start_us: int, end_us: int) -> int:
        """Return for how long a point's value holds within a range that has no later point."""
        return max(0, self._known_time.measure(start_us, min(end_us, point[0] + self._max_hold_us)))
