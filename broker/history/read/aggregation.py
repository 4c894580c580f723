"""The choice among the ways to compute the aggregates of a series."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property, lru_cache

from triplewire.broker.history.points import MIN_TIME_US

from .intervals import Intervals
from .meter_steps import Steps, read_judged_steps, read_plain_steps
from .meter_summaries import METER_AGGREGATES, merge_summaries, summarize_steps
from .reading import HistorySnapshot, Selection
from .sql_summaries import SQL_AGGREGATES, summarize_in_sql
from .summaries import KnownTime, SeriesScan, Summary

_MAX_CLOCK_SKEW_US = 300 * 10**6
_CACHED_INTERVAL_COUNT = 10_000
_JUDGED_AGGREGATES = METER_AGGREGATES - {"difference"}


@dataclass(frozen=True)
class Aggregation:
    """The aggregates that one read asks for. A `series_range` is a series' ID, a start and an exclusive end."""

    snapshot: HistorySnapshot
    selection: Selection
    intervals: Intervals
    known_time: KnownTime
    now_us: int

    def summarize(self, series_range: tuple[int, int, int]) -> Iterator[tuple[int, Summary]]:
        """Return the start and the summary of each interval. Only the selected aggregates are valid."""
        selection = self.selection
        if METER_AGGREGATES.isdisjoint(selection.aggregates):
            return self._summarize_values(series_range)
        _, start_us, end_us = series_range
        # Sharing a step that a wrong clock ends in the far future would give a row to each interval until then.
        shared_until_us = self.now_us if selection.fill else MIN_TIME_US
        return merge_summaries(
            summarize_steps(self._read_steps(series_range), self._find_interval, start_us, end_us, shared_until_us),
            self._summarize_beside_steps(series_range),
            assumes_no_use=not selection.fill or selection.max_hold_us is None,
        )

    @cached_property
    def _find_interval(self) -> Callable[[int], tuple[int, int]]:
        """The lookup of an interval, with a cache, because all meters of a read ask for the same times."""
        return lru_cache(_CACHED_INTERVAL_COUNT)(self.intervals.find_interval)

    def _read_steps(self, series_range: tuple[int, int, int]) -> Iterator[Steps]:
        reader, selection = self.snapshot.numbers, self.selection
        if _JUDGED_AGGREGATES.isdisjoint(selection.aggregates):
            batches = read_plain_steps(reader, series_range)
        else:
            batches = read_judged_steps(
                reader,
                series_range,
                restarts=selection.restarts,
                fill=selection.fill,
                counts_ignored="ignored" in selection.aggregates,
            )
        for steps in batches:
            self.snapshot.check_deadline()
            steps.ignore_fall_across(self.now_us + _MAX_CLOCK_SKEW_US)
            yield steps

    def _summarize_beside_steps(self, series_range: tuple[int, int, int]) -> Iterator[tuple[int, Summary]]:
        """Summarize the values, but skip the part of the range for which a meter's steps give all rows and columns."""
        points = self.snapshot.points
        if not METER_AGGREGATES.issuperset(self.selection.aggregates) or not points.has_only_numbers(*series_range):
            return self._summarize_values(series_range)
        if not self.selection.fill:
            return iter(())
        series_id, start_us, end_us = series_range
        earlier_point = points.find_last(series_id, start_us)
        last_point = points.find_last(series_id, self.now_us)
        if last_point and last_point[2] is not None and (earlier_point is None or earlier_point[2] is not None):
            start_us = max(start_us, last_point[0])
        return self._scan((series_id, start_us, end_us)) if start_us < end_us else iter(())

    def _summarize_values(self, series_range: tuple[int, int, int]) -> Iterator[tuple[int, Summary]]:
        if self.selection.fill or not (SQL_AGGREGATES | METER_AGGREGATES).issuperset(self.selection.aggregates):
            return self._scan(series_range)
        return summarize_in_sql(self.snapshot, series_range, self.intervals, self._scan)

    def _scan(self, series_range: tuple[int, int, int]) -> Iterator[tuple[int, Summary]]:
        fill, max_hold_us = self.selection.fill, self.selection.max_hold_us
        scan = SeriesScan(self.snapshot.points, self.known_time, series_range, fill=fill, max_hold_us=max_hold_us)
        return scan.summarize(self.intervals)
