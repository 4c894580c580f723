"""The rises near a fall, which show how a meter usually counts.

*Nearby* are the rises within a week of the fall, and within a thousand changes of the number. The first rise after any
fall is left out, because it may be the end of a dropout.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from functools import cached_property

from .meter_window import DEEP_FALL_RATIO, WEEK_US, MarginReader, Window

_NEARBY_CHANGES = 1000
# Sorting a slice again is faster than shifting its bounds by more than this share of its length.
_MAX_MOVED_SHARE = 0.1


class NearbyRises:
    """The rises near the falls between two times. A fall is identified by the time of its lower reading."""

    def __init__(self, margins: MarginReader, window: Window, first_fall_us: int, last_fall_us: int) -> None:
        self._window = window = margins.add_runs(
            window, lambda wider: _needs_earlier(wider, first_fall_us), lambda wider: _needs_later(wider, last_fall_us)
        )
        numbers, firsts, _ = window.runs
        self._rises = [run for run in range(2, len(numbers)) if numbers[run - 2] < numbers[run - 1] < numbers[run]]
        if window.has_oldest and numbers[0] < numbers[1]:
            self._rises.insert(0, 1)
        self._rise_times = [window.times[firsts[run]] for run in self._rises]

    def indicate_total(self, fall_us: int, level: float) -> bool:
        """Check whether at least half of the nearby rises happen within a tenth of the reading before the fall.

        A lifetime total stays near that reading, while a counter that restarts does most of its counting far below.
        A single rise is no evidence against a total.
        """
        heights = self._heights.sort(*self._find_nearby(fall_us))
        close_count = bisect_right(heights, level / DEEP_FALL_RATIO) - bisect_left(heights, level * DEEP_FALL_RATIO)
        return len(heights) < 2 or 2 * close_count >= len(heights)

    def find_usual_rise(self, fall_us: int, span_us: int) -> float | None:
        """Return the median nearby rise, scaled up if a span of `span_us` covers a gap. Return None without rises."""
        start, end = self._find_nearby(fall_us)
        if start == end:
            return None
        return self._amounts.find_median(start, end) * max(1, span_us / self._durations.find_median(start, end))

    def _find_nearby(self, fall_us: int) -> tuple[int, int]:
        """Return the start and the end of the slice of the rises that are near a fall."""
        window = self._window
        fall = window.runs.find(window.find_reading(fall_us))
        level_us = window.times[window.runs.lasts[fall - 1]]
        start = max(bisect_left(self._rises, fall - _NEARBY_CHANGES), bisect_left(self._rise_times, level_us - WEEK_US))
        end = min(bisect_right(self._rises, fall + _NEARBY_CHANGES), bisect_right(self._rise_times, fall_us + WEEK_US))
        return start, end

    @cached_property
    def _heights(self) -> _SortedSlice:
        numbers = self._window.runs.numbers
        return _SortedSlice([numbers[run - 1] / 2 + numbers[run] / 2 for run in self._rises])

    @cached_property
    def _amounts(self) -> _SortedSlice:
        numbers = self._window.runs.numbers
        return _SortedSlice([numbers[run] - numbers[run - 1] for run in self._rises])

    @cached_property
    def _durations(self) -> _SortedSlice:
        times, (_, firsts, lasts) = self._window.times, self._window.runs
        return _SortedSlice([times[firsts[run]] - times[lasts[run - 1]] for run in self._rises])


def _needs_earlier(window: Window, fall_us: int) -> bool:
    # The first two runs of a window do not show whether they start with a rise that counts.
    fall = window.runs.find(window.find_reading(fall_us))
    level_us = window.times[window.runs.lasts[fall - 1]]
    return fall - _NEARBY_CHANGES <= 1 and window.times[window.runs.firsts[1]] >= level_us - WEEK_US


def _needs_later(window: Window, fall_us: int) -> bool:
    fall = window.runs.find(window.find_reading(fall_us))
    lasts = window.runs.lasts
    return fall + _NEARBY_CHANGES >= len(lasts) and window.times[lasts[-1]] < fall_us + WEEK_US


class _SortedSlice:
    """A sorted slice of a list. A meter that jitters has thousands of falls, whose slices differ only at the ends."""

    def __init__(self, values: list[float]) -> None:
        self._values = values
        self._start = self._end = 0
        self._sorted: list[float] = []

    def sort(self, start: int, end: int) -> list[float]:
        """Return the values of a slice in order. The result is valid until the next call."""
        moves = (start - self._start, end - self._end)
        if min(moves) < 0 or sum(moves) > _MAX_MOVED_SHARE * (end - start):
            self._sorted = sorted(self._values[start:end])
        else:
            for value in self._values[self._end : end]:
                insort(self._sorted, value)
            for value in self._values[self._start : start]:
                del self._sorted[bisect_left(self._sorted, value)]
        self._start, self._end = start, end
        return self._sorted

    def find_median(self, start: int, end: int) -> float:
        """Return the median of a slice that is not empty."""
        values = self.sort(start, end)
        return (values[(len(values) - 1) // 2] + values[len(values) // 2]) / 2
