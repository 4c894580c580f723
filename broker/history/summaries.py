"""The aggregates of one series in each interval, from one pass over its points.

A value *holds* from its point until the next point of its series, which can be a removal. So the value at the start of
an interval is that of the last point before it, however old that is. Only *known* time counts as holding: the time that
is neither in a missing period nor in the future.

The pass keeps only the value that holds and the totals of one interval, so its memory does not grow with the range.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import partial

from .intervals import Intervals
from .point_reader import Point, PointReader
from .points import MAX_TIME_US, MIN_TIME_US, NO_VALUE_TYPE, Period

# A meter that falls below this share of its reading has restarted at zero. A smaller fall is a correction.
_RESET_RATIO = 0.9
_BOOLEAN_LEVELS: dict[str | None, float] = {"true": 1.0, "false": 0.0}
_NO_POINT: Point = (MAX_TIME_US, NO_VALUE_TYPE, None, None)


@dataclass(slots=True)
class Summary:
    """The aggregates of one interval. It has an attribute for each name in `AGGREGATES`."""

    count: int = 0
    min: float | None = None
    max: float | None = None
    mean: float | None = None
    sum: float | None = None
    first: float | None = None
    last: float | None = None
    increase: float | None = None
    weighted_mean: float | None = None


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
    counts for its `min`, `max`, `first` and `last`. Otherwise only the intervals with points have one.
    """

    def __init__(
        self, points: PointReader, known_time: KnownTime, series_range: tuple[int, int, int], *, fill: bool
    ) -> None:
        series_id, self._start_us, self._end_us = series_range
        self._known_time = known_time
        self._fill = fill
        self._held_point = points.find_last(series_id, self._start_us) or _NO_POINT
        self._last_number = self._held_point[2]
        # In a series of booleans, this search reads all earlier points, so it runs only when a number turns up.
        self._find_earlier_number = partial(points.find_last_number, series_id, self._start_us)
        self._points = points.read(*series_range)
        self._next_point = next(self._points, _NO_POINT)

    def summarize(self, intervals: Intervals) -> Iterator[tuple[int, Summary]]:
        """Yield the start and the summary of each interval."""
        position_us = self._start_us
        while True:
            time_us = self._next_point[0]
            if self._fill and self._held_point[1] != NO_VALUE_TYPE:
                time_us = min(time_us, self._known_time.find_next(position_us))
            if time_us >= self._end_us:
                return
            start_us, position_us = intervals.find_interval(time_us)
            yield start_us, self._summarize_range(max(start_us, self._start_us), min(position_us, self._end_us))

    def _summarize_range(self, start_us: int, end_us: int) -> Summary:  # noqa: C901 - calls would double the cost
        """Consume the points before `end_us`. This runs for each point, so it keeps its state in local variables."""
        measure = self._known_time.measure
        is_all_known = measure(start_us, end_us) == end_us - start_us
        points, point, held_point, last_number = self._points, self._next_point, self._held_point, self._last_number
        is_carried = self._fill and measure(start_us, min(point[0], end_us)) > 0
        first = minimum = maximum = held_point[2] if is_carried else None
        count = number_count = total_weight = 0
        total = increase = weighted_total = 0.0
        base = None  # Weighing the differences from the first level keeps the mean of a constant value exact.
        since_us = start_us
        while True:
            until_us = point[0] if point[0] < end_us else end_us  # noqa: FURB136 - a call costs more
            level = held_point[2] if held_point[2] is not None else _BOOLEAN_LEVELS.get(held_point[3])
            if level is not None and (weight := until_us - since_us if is_all_known else measure(since_us, until_us)):
                if base is None:
                    base = level
                weighted_total += (level - base) * weight
                total_weight += weight
            if until_us == end_us:
                break
            since_us, code, number, _ = held_point = point
            point = next(points, _NO_POINT)
            count += code != NO_VALUE_TYPE
            if number is None:
                continue
            number_count += 1
            total += number
            if minimum is None or maximum is None:
                first = minimum = maximum = number
            elif number < minimum:
                minimum = number
            elif number > maximum:
                maximum = number
            if last_number is None:
                last_number = self._find_earlier_number()
            if last_number is not None:
                increase += number if 0 <= number < last_number * _RESET_RATIO else number - last_number
            last_number = number
        self._next_point, self._held_point, self._last_number = point, held_point, last_number
        weighted_mean = None if base is None else base + weighted_total / total_weight
        if first is None:
            return Summary(count, weighted_mean=weighted_mean)
        mean = total / number_count if number_count else None
        return Summary(count, minimum, maximum, mean, total, first, last_number, increase, weighted_mean)
