"""A part of a meter's series, reduced to the runs of readings that are not ignored.

A *run* is a sequence of readings with the same number. A *blip* is a run of at most two hours that is halfway down a
deep fall, as from a logger that averages its samples, or that is a spike. Its readings are ignored, and
all other runs are *accepted*.

A window starts with the readings of a range, and grows by *margins* until it has all readings that the rule needs
for that range. A meter can stand still for months, so a margin omits the middle of a long run.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from itertools import accumulate, compress, count, repeat
from operator import gt, lt, ne, sub
from typing import NamedTuple, TypeAlias

from triplewire.broker.history.points import MAX_TIME_US, MIN_TIME_US

from .number_reader import NumberReader, Reading

HOUR_US = 3600 * 10**6
WEEK_US = 7 * 24 * HOUR_US
MAX_BLIP_US = 2 * HOUR_US
# A deep fall ends below this share of the earlier reading.
DEEP_FALL_RATIO = 0.9
# Whether a run is a blip depends on its neighbors, and on whether those are blips.
_UNCERTAIN_RUNS = 2
_MIN_MARGIN_READINGS, _MAX_FIRST_MARGIN_READINGS = 64, 1280
# From this many readings in an average run, finding the changes in SQL is faster than fetching all readings.
_MIN_READINGS_PER_SPARSE_RUN = 8
_CHANGES_PER_MARGIN, _CHANGES_MARGIN_US = 256, 48 * HOUR_US
_REMEMBERED_RUNS = 16


def is_deep_fall(earlier: float, later: float) -> bool:
    """Check whether a meter falls by more than a tenth."""
    return later < earlier and later < earlier * DEEP_FALL_RATIO


def find_falls(numbers: list[float]) -> Iterator[int]:
    """Return the index of each number that is less than the previous one."""
    return compress(count(1), map(lt, numbers[1:], numbers))


def _find_changes(numbers: list[float]) -> list[int]:
    return list(compress(count(1), map(ne, numbers[1:], numbers)))


class Runs(NamedTuple):
    """Consecutive runs: the number of each, and the indexes of its first and last reading in the window."""

    numbers: list[float]
    firsts: list[int]
    lasts: list[int]

    def without(self, indexes: Iterable[int]) -> Runs:
        """Return the runs that remain if those at the indexes are removed."""
        if not (indexes := list(indexes)):
            return self
        is_kept = [True] * len(self.numbers)
        for index in indexes:
            is_kept[index] = False
        numbers, firsts, lasts = self
        return Runs(list(compress(numbers, is_kept)), list(compress(firsts, is_kept)), list(compress(lasts, is_kept)))

    def find(self, reading_index: int) -> int:
        """Return the index of the last run that starts at or before a reading, or -1."""
        return bisect_right(self.firsts, reading_index) - 1


class Window:
    """Consecutive readings of a meter. `has_oldest` and `has_newest` say whether the series ends where they do."""

    def __init__(
        self, times: list[int], numbers: list[float], *, has_oldest: bool = False, has_newest: bool = False
    ) -> None:
        self.times = times
        self.numbers = numbers
        self.has_oldest = has_oldest
        self.has_newest = has_newest

    @property
    def runs(self) -> Runs:
        """The accepted runs, except those at the edges, which readings outside of the window could turn into blips."""
        return self._runs_and_blips[0]

    @property
    def blips(self) -> list[tuple[int, int]]:
        """For each sequence of blips, the indexes of the accepted readings before and after it."""
        return self._runs_and_blips[1]

    def find_reading(self, time_us: int) -> int:
        """Return the index of the reading at a time."""
        return bisect_left(self.times, time_us)

    def without_repetitions(self) -> Window:
        """Return a window with only the first and the last reading of each run."""
        firsts = _find_changes(self.numbers)
        indexes = sorted({0, *firsts, *(first - 1 for first in firsts), len(self.numbers) - 1})
        times, numbers = [self.times[index] for index in indexes], [self.numbers[index] for index in indexes]
        return Window(times, numbers, has_oldest=self.has_oldest, has_newest=self.has_newest)

    def with_earlier(self, readings: list[Reading], *, has_oldest: bool = False) -> Window:
        """Return a window that starts with more readings."""
        times = [time_us for time_us, _ in readings] + self.times
        numbers = [number for _, number in readings] + self.numbers
        return Window(times, numbers, has_oldest=has_oldest, has_newest=self.has_newest)

    def with_later(self, readings: list[Reading], *, has_newest: bool = False) -> Window:
        """Return a window that ends with more readings."""
        times = self.times + [time_us for time_us, _ in readings]
        numbers = self.numbers + [number for _, number in readings]
        return Window(times, numbers, has_oldest=self.has_oldest, has_newest=has_newest)

    def count_nonzero_between(self, earlier: int, later: int) -> int:
        """Count the readings other than zero that lie between two indexes."""
        return self._nonzero_counts[later] - self._nonzero_counts[earlier + 1]

    @cached_property
    def _nonzero_counts(self) -> list[int]:
        return list(accumulate(map(bool, self.numbers), initial=0))

    @cached_property
    def _runs_and_blips(self) -> tuple[Runs, list[tuple[int, int]]]:
        numbers = self.numbers
        firsts = [0, *_find_changes(numbers)]
        lasts = [first - 1 for first in firsts[1:]] + [len(numbers) - 1]
        runs = Runs([numbers[first] for first in firsts], firsts, lasts)
        # The order matters: a spike can have a reading halfway down.
        runs = runs.without(self._find_blips(runs, lambda before, blip, _: before > blip))
        removed = list(self._find_blips(runs, lambda before, _, after: 0 < before <= after))
        if not self.has_oldest:
            removed += range(len(runs.numbers))[:_UNCERTAIN_RUNS]
        if not self.has_newest:
            removed += range(len(runs.numbers))[-_UNCERTAIN_RUNS:]
        runs = runs.without(removed)
        distances = map(sub, runs.firsts[1:], runs.lasts)
        runs_after_blips = list(compress(count(1), map(gt, distances, repeat(1))))
        blips = [(runs.lasts[run - 1], runs.firsts[run]) for run in runs_after_blips]
        # A spike can interrupt a run.
        continuations = [run for run in runs_after_blips if runs.numbers[run] == runs.numbers[run - 1]]
        for run in reversed(continuations):
            runs.lasts[run - 1] = runs.lasts[run]
        return runs.without(continuations), blips

    def _find_blips(self, runs: Runs, is_blip: Callable[[float, float, float], bool]) -> Iterator[int]:
        """Yield the brief runs that end with a deep fall, and for whose number and its neighbors `is_blip` holds."""
        numbers, firsts, _ = runs
        for fall in find_falls(numbers):
            if (
                fall > 1
                and is_deep_fall(numbers[fall - 1], numbers[fall])
                and self.times[firsts[fall]] - self.times[firsts[fall - 1]] <= MAX_BLIP_US
                and is_blip(*numbers[fall - 2 : fall + 1])
            ):
                yield fall - 1


# Checks whether a window needs more readings on one side.
NeedsMargin: TypeAlias = Callable[[Window], bool]


class MarginReader:
    """The source of the margins of one series. A margin grows until it suffices or the series ends."""

    def __init__(self, reader: NumberReader, series_id: int) -> None:
        self._reader = reader
        self._series_id = series_id
        # The first and last times of long runs, which each batch of a long range would otherwise search again.
        self._long_runs: deque[tuple[int, int]] = deque(maxlen=_REMEMBERED_RUNS)

    def add_readings(
        self, window: Window, needs_earlier: NeedsMargin, needs_later: NeedsMargin, exact_count: int
    ) -> Window:
        """Return a window with margins, in which a count of readings other than zero is exact up to `exact_count`."""
        # Most margins end after a week, or at the limit of their readings.
        weekly_count = WEEK_US * (len(window.times) - 1) // (window.times[-1] - window.times[0])
        reading_count = min(weekly_count + _MIN_MARGIN_READINGS, _MAX_FIRST_MARGIN_READINGS)
        adds_earlier, adds_later = not window.has_oldest, not window.has_newest
        while adds_earlier or adds_later:
            if adds_earlier:
                window = self._add_earlier(window, reading_count, skip_run=_is_long_run(window.numbers, exact_count))
            if adds_later:
                edge = window.numbers[: -1 - exact_count : -1]
                window = self._add_later(window, reading_count, skip_run=_is_long_run(edge, exact_count))
            # A margin on one side can reveal a need on the other.
            adds_earlier = not window.has_oldest and needs_earlier(window)
            adds_later = not window.has_newest and needs_later(window)
            reading_count = max(reading_count, len(window.times) // 4)
        return window

    def add_runs(self, window: Window, needs_earlier: NeedsMargin, needs_later: NeedsMargin) -> Window:
        """Return a window with margins, in which any run may have only its first and last reading."""
        is_sparse = len(window.numbers) >= _MIN_READINGS_PER_SPARSE_RUN * len(window.runs.numbers)
        if is_sparse:
            window = window.without_repetitions()
        reading_count = 4 * _MIN_MARGIN_READINGS
        while not window.has_oldest and needs_earlier(window):
            if is_sparse and (changes := self._list_changes(window, 0, -_CHANGES_MARGIN_US)):
                window = window.with_earlier(changes[::-1])
            else:
                window = self._add_earlier(window, reading_count, skip_run=_is_long_run(window.numbers, 2))
                reading_count *= 2
        reading_count = 4 * _MIN_MARGIN_READINGS
        while not window.has_newest and needs_later(window):
            if is_sparse and (changes := self._list_changes(window, -1, _CHANGES_MARGIN_US)):
                window = window.with_later(changes)
            else:
                window = self._add_later(window, reading_count, skip_run=_is_long_run(window.numbers[-2:], 2))
                reading_count *= 2
        return window

    def _list_changes(self, window: Window, edge: int, distance_us: int) -> list[Reading]:
        reading = (window.times[edge], window.numbers[edge])
        return self._reader.list_changes(self._series_id, reading, reading[0] + distance_us, _CHANGES_PER_MARGIN)

    def _add_earlier(self, window: Window, reading_count: int, *, skip_run: bool) -> Window:
        """Add readings before a window. With `skip_run`, start at the first reading of the window's first run."""
        end_us = window.times[0]
        if skip_run:
            first_us, _ = self._find_run((end_us, window.numbers[0]))
            end_us = min(first_us + 1, end_us)
        readings = self._reader.list_last(self._series_id, end_us, reading_count)
        return window.with_earlier(readings, has_oldest=len(readings) < reading_count)

    def _add_later(self, window: Window, reading_count: int, *, skip_run: bool) -> Window:
        """Add readings after a window. With `skip_run`, start at the last reading of the window's last run."""
        start_us = window.times[-1] + 1
        if skip_run:
            _, last_us = self._find_run((window.times[-1], window.numbers[-1]))
            start_us = max(last_us, start_us)
        readings = self._reader.list_first(self._series_id, start_us, MAX_TIME_US, reading_count)
        return window.with_later(readings, has_newest=len(readings) < reading_count)

    def _find_run(self, reading: Reading) -> tuple[int, int]:
        """Return the times of the first and the last reading of the run that contains `reading`."""
        for first_us, last_us in self._long_runs:
            if first_us <= reading[0] <= last_us:
                return first_us, last_us
        reader, series_id = self._reader, self._series_id
        earlier = reader.find_change_before(series_id, reading)
        later = reader.find_change_after(series_id, reading, MAX_TIME_US)
        [(first_us, _)] = reader.list_first(series_id, earlier[0] + 1 if earlier else MIN_TIME_US, MAX_TIME_US, 1)
        [(last_us, _)] = reader.list_last(series_id, later[0] if later else MAX_TIME_US, 1)
        self._long_runs.append((first_us, last_us))
        return first_us, last_us


def _is_long_run(numbers: list[float], exact_count: int) -> bool:
    """Check whether numbers start with a run whose further readings need not be counted."""
    length = exact_count if numbers[0] else min(exact_count, _MIN_MARGIN_READINGS)
    return numbers[:length].count(numbers[0]) == length
