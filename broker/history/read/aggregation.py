"""The choice among the ways to compute the aggregates of a series."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache

from triplewire.broker.history.points import DAY_US, MAX_TIME_US, MICROSECOND, MIN_TIME_US
from triplewire.broker.values.times import MAX_CLOCK_SKEW

from .day_summaries import find_intervals_with_points, has_useful_totals, summarize_from_days
from .intervals import Intervals, ShiftedIntervals
from .meter_spans import Spans, read_judged_spans, read_plain_spans
from .meter_summaries import METER_AGGREGATES, merge_summaries, summarize_spans
from .newest_ranges import measure_rate
from .reading import HistorySnapshot, Selection
from .sql_summaries import SQL_AGGREGATES, summarize_in_sql
from .summaries import KnownTime, SeriesScan, Summary, compute_rate

_MAX_CLOCK_SKEW_US = MAX_CLOCK_SKEW // MICROSECOND
_CACHED_INTERVAL_COUNT = 10_000
_JUDGED_AGGREGATES = METER_AGGREGATES - {"difference", "rate"}
_END_AGGREGATES = frozenset({"first", "last"})
# For shorter intervals, or fewer points in one, the further statements cost more than they save.
_MIN_INTERVAL_FOR_TOTALS_US = 7 * DAY_US
_MIN_POINTS_FOR_LOOKUPS = 20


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
        end_us -= selection.end_offset_us
        # Sharing a span that a wrong clock ends in the far future would give a row to each interval until then.
        shared_until_us = self.now_us if selection.fill else MIN_TIME_US
        rows = merge_summaries(
            summarize_spans(self._read_spans(series_range), self._find_interval, start_us, end_us, shared_until_us),
            self._summarize_beside_spans(series_range),
            assumes_no_use=not selection.fill or selection.max_hold_us is None,
        )
        return self._add_rates(rows, series_range) if "rate" in selection.aggregates else rows

    def _add_rates(
        self, rows: Iterator[tuple[int, Summary]], series_range: tuple[int, int, int]
    ) -> Iterator[tuple[int, Summary]]:
        for time_us, summary in rows:
            if self.selection.has_windows:
                summary.rate = measure_rate(self.snapshot.numbers, *series_range)
            elif summary.elapsed_us and summary.difference is not None:
                summary.rate = compute_rate(summary.difference, summary.elapsed_us)
            yield time_us, summary

    @cached_property
    def _find_interval(self) -> Callable[[int], tuple[int, int]]:
        """The lookup of an interval, with a cache, because all meters of a read ask for the same times."""
        return lru_cache(_CACHED_INTERVAL_COUNT)(self.intervals.find_interval)

    def _read_spans(self, series_range: tuple[int, int, int]) -> Iterator[Spans]:
        reader, selection = self.snapshot.numbers, self.selection
        if _JUDGED_AGGREGATES.isdisjoint(selection.aggregates):
            batches = read_plain_spans(reader, series_range)
        else:
            batches = read_judged_spans(
                reader,
                series_range,
                restarts=selection.restarts,
                fill=selection.fill,
                counts_ignored="ignored" in selection.aggregates,
            )
        for spans in batches:
            self.snapshot.check_deadline()
            spans.ignore_fall_across(self.now_us + _MAX_CLOCK_SKEW_US)
            yield spans

    def _summarize_beside_spans(self, series_range: tuple[int, int, int]) -> Iterator[tuple[int, Summary]]:
        """Summarize the values, but skip the part of the range for which a meter's spans give all rows and columns."""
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
        names = set(self.selection.aggregates)
        if self.selection.fill or names - SQL_AGGREGATES - METER_AGGREGATES - _END_AGGREGATES:
            return self._scan(series_range)
        if self.selection.includes_end:
            series_id, start_us, end_us = series_range
            rows = self._shifted._summarize_values((series_id, start_us + 1, min(end_us + 1, MAX_TIME_US)))  # noqa: SLF001
            return ((time_us - 1, summary) for time_us, summary in rows)
        if names.isdisjoint(_END_AGGREGATES):
            return self._summarize_totals(series_range)
        if not self._has_long_intervals and not self._is_dense(*series_range):
            return self._scan(series_range)
        if names - _END_AGGREGATES:
            return self._add_ends(self._summarize_totals(series_range), *series_range)
        intervals = find_intervals_with_points(self.snapshot, series_range, self.intervals)
        return self._add_ends(((start_us, Summary()) for start_us, _ in intervals), *series_range)

    @cached_property
    def _needs_sums(self) -> bool:
        return "sum" in self.selection.aggregates or "mean" in self.selection.aggregates

    @cached_property
    def _shifted(self) -> Aggregation:
        """The aggregation whose intervals exclude their ends, but have the same points as those of this one."""
        selection = replace(self.selection, includes_end=False)
        return replace(self, selection=selection, intervals=ShiftedIntervals(self.intervals))

    @cached_property
    def _has_long_intervals(self) -> bool:
        """Whether the selected part of an interval is long enough for the totals of days."""
        span_us = min(self.selection.end_us, self.now_us) - self.selection.start_us
        return min(self.intervals.length_us, span_us) >= _MIN_INTERVAL_FOR_TOTALS_US

    def _is_dense(self, series_id: int, start_us: int, end_us: int) -> bool:
        """Estimate from the newest points of a range whether looking up `first` and `last` is faster than a scan."""
        point = self.snapshot.points.find_last(series_id, end_us)
        if point is None:
            return False
        start_us = max(start_us, point[0] - self.intervals.length_us)
        return self.snapshot.points.find_nth_last_time(series_id, start_us, end_us, _MIN_POINTS_FOR_LOOKUPS) is not None

    def _summarize_totals(self, series_range: tuple[int, int, int]) -> Iterator[tuple[int, Summary]]:
        # All pages of a read must choose alike, so that they round alike.
        selected_range = (series_range[0], self.selection.start_us, self.selection.end_us)
        if self._has_long_intervals and has_useful_totals(self.snapshot, *selected_range):
            return summarize_from_days(self.snapshot, series_range, self.intervals, self._scan)
        return summarize_in_sql(self.snapshot, series_range, self.intervals, self._scan, needs_sums=self._needs_sums)

    def _add_ends(
        self, rows: Iterator[tuple[int, Summary]], series_id: int, start_us: int, end_us: int
    ) -> Iterator[tuple[int, Summary]]:
        """Look up `first` and `last` for each row."""
        for time_us, summary in rows:
            first_us = max(time_us, start_us)
            until_us = min(self._find_interval(first_us)[1], end_us)
            summary.first, summary.last = self.snapshot.numbers.find_first_and_last(series_id, first_us, until_us)
            yield time_us, summary

    def _scan(self, series_range: tuple[int, int, int]) -> Iterator[tuple[int, Summary]]:
        selection = self.selection
        scan = SeriesScan(
            self.snapshot.points,
            self.known_time,
            series_range,
            fill=selection.fill,
            max_hold_us=selection.max_hold_us,
            includes_end=selection.includes_end,
            needs_sums=self._needs_sums,
        )
        return scan.summarize(self.intervals)
