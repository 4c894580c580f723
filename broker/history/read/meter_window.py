"""A part of a meter's series, reduced to the runs of readings that are believed.

A *run* is a sequence of readings with the same number. A *blip* is a run of at most two hours that is halfway down a
deep fall, as from a logger that averages its samples, or that is a spike. Its readings are ignored.

A window starts with the readings of a range, and grows by *margins* until it has all that the judgment of that range
depends on. A meter can stand still for months, so a margin omits the middle of a long run.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from itertools import accumulate, compress, count
from operator import lt, ne
from typing import NamedTuple

from triplewire.broker.history.points import MAX_TIME_US, MIN_TIME_US

from .number_reader import NumberReader, Reading

HOUR_US = 3600 * 10**6
MAX_BLIP_US = 2 * HOUR_US
# A deep fall ends below this share of the earlier reading.
DEEP_FALL_RATIO = 0.9
# Whether a run is a blip depends on its neighbors, and on whether those are blips.
_UNCERTAIN_RUNS = 2
_MIN_MARGIN_READINGS, _MAX_FIRST_MARGIN_READINGS = 256, 1280
_REMEMBERED_RUNS = 16


def is_deep_fall(earlier: float, later: float) -> bool:
    """Check whether a meter falls by more than a tenth."""
    return later < earlier and later < earlier * DEEP_FALL_RATIO


def find_falls(numbers: list[float]) -> Iterator[int]:
    """Return the index of each number that is less than the previous one."""
    return compress(count(1), map(lt, numbers[1:], numbers))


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
        """Return the index of the last run that starts by a reading, or -1."""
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
        """The believed runs, except those at the edges, which readings outside of the window could turn into blips."""
        return self._runs_and_blips[0]

    @property
    def blips(self) -> list[tuple[int, int]]:
        """For each sequence of blips, the indexes of the believed readings before and after it."""
        return self._runs_and_blips[1]

    def find_reading(self, time_us: int) -> int:
        """Return the index of the reading at a time."""
        return bisect_left(self.times, time_us)

    def count_nonzero_between(self, earlier: int, later: int) -> int:
        """Count the readings other than zero that lie between two indexes."""
        return self._nonzero_counts[later] - self._nonzero_counts[earlier + 1]

    @cached_property
    def _nonzero_counts(self) -> list[int]:
        return list(accumulate(map(bool, self.numbers), initial=0))

    @cached_property
    def _runs_and_blips(self) -> tuple[Runs, list[tuple[int, int]]]:
        numbers = self.numbers
        firsts = [0, *compress(count(1), map(ne, numbers[1:], numbers))]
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
        if len(runs.numbers) == len(firsts) or not runs.numbers:
            return runs, []
        pairs = enumerate(zip(runs.lasts, runs.firsts[1:], strict=False), 1)
        blips_by_next_run = {run: (last, first) for run, (last, first) in pairs if first > last + 1}
        # A spike can interrupt a run.
        continuations = [run for run in blips_by_next_run if runs.numbers[run] == runs.numbers[run - 1]]
        for run in reversed(continuations):
            runs.lasts[run - 1] = runs.lasts[run]
        return runs.without(continuations), list(blips_by_next_run.values())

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


class MarginReader:
    """The source of the margins of one series.

    A margin has at least `counted_readings` readings of a long run that is not zero. So a count of readings up to that
    limit is the same as in the series.
    """

    def __init__(self, reader: NumberReader, series_id: int, counted_readings: int) -> None:
        self._reader = reader
        self._series_id = series_id
        self._counted_readings = counted_readings
        # The first and last times of long runs, which each batch of a long range would otherwise search again.
        self._long_runs: deque[tuple[int, int]] = deque(maxlen=_REMEMBERED_RUNS)

    def widen(
        self, window: Window, lacks_earlier: Callable[[Window], bool], lacks_later: Callable[[Window], bool]
    ) -> Window:
        """Return a window with margins, which double until they lack nothing or reach the ends of the series."""
        reading_count = min(max(len(window.times), _MIN_MARGIN_READINGS), _MAX_FIRST_MARGIN_READINGS)
        while True:
            adds_earlier = not window.has_oldest and lacks_earlier(window)
            adds_later = not window.has_newest and lacks_later(window)
            if not adds_earlier and not adds_later:
                return window
            if adds_earlier:
                window = self._add_earlier(window, reading_count)
            if adds_later:
                window = self._add_later(window, reading_count)
            reading_count = min(2 * reading_count, max(len(window.times) // 4, _MAX_FIRST_MARGIN_READINGS))

    def _add_earlier(self, window: Window, reading_count: int) -> Window:
        times, numbers = window.times, window.numbers
        if self._is_long_run(numbers[: self._counted_readings], numbers[:_MIN_MARGIN_READINGS]):
            first_us, _ = self._find_run((times[0], numbers[0]))
            if first_us < times[0]:
                times, numbers = [first_us, *times], [numbers[0], *numbers]
        readings = self._reader.list_last(self._series_id, times[0], reading_count)
        return Window(
            [time_us for time_us, _ in readings] + times,
            [number for _, number in readings] + numbers,
            has_oldest=len(readings) < reading_count,
            has_newest=window.has_newest,
        )

    def _add_later(self, window: Window, reading_count: int) -> Window:
        times, numbers = window.times, window.numbers
        if self._is_long_run(numbers[-self._counted_readings :], numbers[-_MIN_MARGIN_READINGS:]):
            _, last_us = self._find_run((times[-1], numbers[-1]))
            if last_us > times[-1]:
                times, numbers = [*times, last_us], [*numbers, numbers[-1]]
        readings = self._reader.list_first(self._series_id, times[-1] + 1, MAX_TIME_US, reading_count)
        return Window(
            times + [time_us for time_us, _ in readings],
            numbers + [number for _, number in readings],
            has_oldest=window.has_oldest,
            has_newest=len(readings) < reading_count,
        )

    def _is_long_run(self, edge: list[float], outer_edge: list[float]) -> bool:
        """Check whether the numbers at an edge of a window allow omitting the rest of their run."""
        return outer_edge.count(0) == _MIN_MARGIN_READINGS or edge.count(edge[0]) == self._counted_readings

    def _find_run(self, reading: Reading) -> tuple[int, int]:
        """Return the times of the first and the last reading of the run that has a reading."""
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
