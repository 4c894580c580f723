"""The response to a selection, as TSV results: points, aggregates, or the combined aggregates of groups."""

from __future__ import annotations

import math
import time
import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from operator import attrgetter
from typing import NamedTuple

from triplewire.broker.errors import Gone, RequestTooLarge
from triplewire.broker.history.history import History
from triplewire.broker.history.points import (
    MAX_TIME_US,
    MIN_TIME_US,
    NO_VALUE_TYPE,
    Period,
    format_double,
    format_time,
    format_value,
)
from triplewire.broker.history.storage.packed_points import Point
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.wire.aggregates import SERIES_COLUMN

from .aggregation import Aggregation
from .groups import CombinedRows, KeyTable, Labels
from .intervals import FixedIntervals, Intervals, WholeRange, suggest_duration
from .meter_summaries import METER_AGGREGATES
from .reading import MAX_ROWS, HistorySnapshot, PageStart, Selection, Series
from .summaries import KnownTime, describe_text_point

MAX_RESPONSE_CHARS = 64 * 1024 * 1024
# A device that sends its local time without a zone is less far ahead.
_MAX_LAST_POINT_AHEAD_S = 86_400
_CACHED_TIME_COUNT = 10_000
# An interval can be longer than usual, as a day of 25 hours or a month of 31 days is.
_MAX_INTERVAL_STRETCH = 1.1
_DOUBLE_SUFFIX = f'"^^<{XSD}double>'
_NO_LABELS: list[Labels] = [()]


class Page(NamedTuple):
    """The response to a selection. `missing_periods` has only those that may affect the rows.

    `warning` says why an aggregate has no value, or is empty.
    """

    tsv: str
    cursor: str
    next_page_start: PageStart | None
    missing_periods: list[Period]
    warning: str = ""


class PageReader:
    """One read of a selection from a snapshot. `key_table` narrows the selection, and labels its series."""

    def __init__(
        self,
        history: History,
        snapshot: HistorySnapshot,
        selection: Selection,
        key_table: KeyTable | None = None,
        now_us: int | None = None,
    ) -> None:
        self._history = history
        self._snapshot = snapshot
        self._points = snapshot.points
        self._selection = selection
        self._label_columns = [] if key_table is None else key_table.label_columns
        self._labels = {} if key_table is None else key_table.label_series(snapshot)
        matches = [snapshot.select_series(selection.key_terms)] if any(selection.key_terms) else []
        if key_table is not None:
            matches.append(set(self._labels))
        self._matches = set.intersection(*matches) if matches else None  # None stands for all series
        self._now_us = now_us or time.time_ns() // 1000
        self._known_time = KnownTime(snapshot.missing_periods, self._now_us)
        self._intervals = self._choose_intervals()
        self._aggregation = Aggregation(snapshot, selection, self._intervals, self._known_time, self._now_us)
        self._earliest_start_us: int | None = None
        self._warning = ""

    def read(self) -> Page:
        """Return the selected rows.

        Raises:
            RequestTooLarge: There are too many rows, and the selection has no limit.
            Gone: The selection's cursor or page is not valid here.
        """
        selection = self._selection
        if selection.fill and selection.aggregates and selection.limit is None and not selection.combination:
            self._check_filled_row_count()
        # The intervals of all series start at the same times.
        write_time = lru_cache(_CACHED_TIME_COUNT)(format_time) if selection.aggregates else format_time
        lines: list[str] = []
        times: list[int] = []
        size = 0
        next_page_start = None
        for series, time_us, prefixes, cells in self._read_groups() if selection.combination else self._read_series():
            # A page cannot start among the rows that one point has for its several labels.
            if lines and (len(lines) + len(prefixes) > (selection.limit or MAX_ROWS) or size > MAX_RESPONSE_CHARS):
                if selection.limit is None or series is None:
                    raise self._build_size_error(has_too_many_rows=len(lines) + len(prefixes) > MAX_ROWS)
                next_page_start = PageStart(
                    series.id, zlib.crc32(series.key.encode()), time_us, selection.relative_to_us
                )
                break
            for prefix in prefixes:
                lines.append(f'{prefix}"{write_time(time_us)}"^^<{XSD}dateTime>\t{cells}')
                times.append(time_us)
                size += len(lines[-1])
        if selection.is_ordered_by_time:
            lines = [lines[index] for index in sorted(range(len(lines)), key=times.__getitem__)]
        columns = list_columns(selection, self._history.definition.key_columns, self._label_columns)
        header = "\t".join(f"?{name}" for name in columns)
        cursor = self._history.file.recent_points.format_cursor(self._snapshot.commit_count)
        tsv = "\n".join([header, *lines, ""])
        return Page(tsv, cursor, next_page_start, self._list_missing_periods(), self._warning)

    def _list_missing_periods(self) -> list[Period]:
        selection = self._selection
        start_us = selection.start_us
        # If each key has enough points after a missing period, its last ones do not depend on that period.
        # The same holds for ranges that count from the newest points.
        if self._earliest_start_us is not None:
            start_us = self._earliest_start_us
        elif selection.newest_range:  # no key has a range, unless its newest point is missing
            start_us = max(start_us, selection.newest_range.search_start_us)
        return [
            period
            for period in self._snapshot.missing_periods
            if (period.start_us or MIN_TIME_US) < selection.end_us and start_us < (period.end_us or MAX_TIME_US)
        ]

    # --- ranges -------------------------------------------------------------------------------------------------

    def _list_series(self, first_key: str = "") -> Iterable[Series]:
        if self._matches is None:
            return self._snapshot.list_series(first_key)
        return sorted(series for series in self._matches if series.key >= first_key)

    def _choose_intervals(self) -> Intervals:
        selection = self._selection
        if selection.intervals is not None:
            return selection.intervals
        if not selection.aggregates:
            return FixedIntervals(1)  # a microsecond has at most one point
        if selection.start_us != MIN_TIME_US or selection.has_windows:
            return WholeRange(selection.start_us)
        spans = filter(None, map(self._snapshot.find_time_span, self._list_series()))
        return WholeRange(min((first_us for first_us, _ in spans), default=MIN_TIME_US))

    def _find_range(self, series: Series) -> tuple[int, int] | None:
        """Return the start and the end of a series' range, or None if the series has none."""
        selection, newest_range = self._selection, self._selection.newest_range
        if newest_range is None:
            return selection.start_us, selection.end_us
        point = self._points.find_last(series.id, newest_range.search_end_us)
        if point is None or point[0] < newest_range.search_start_us:
            return None
        start_us, end_us = newest_range.resolve(point[0], selection.start_us, selection.zone)
        if start_us >= end_us:
            return None
        if selection.last_count is None:
            self._note_start(start_us)
        return start_us, end_us

    def _note_start(self, start_us: int) -> None:
        if self._earliest_start_us is None or start_us < self._earliest_start_us:
            self._earliest_start_us = start_us

    def _list_ranges(self) -> Iterator[tuple[Series, int, int]]:
        """Yield each selected series with the start and the end of the times to read."""
        selection = self._selection
        page_start, first_key = selection.page_start, ""
        if page_start is not None:
            first_series = self._snapshot.find_series_by_id(page_start.series_id)
            if first_series is None or zlib.crc32(first_series.key.encode()) != page_start.key_checksum:
                raise Gone("`page` is from another broker, or its key has been deleted; start with the first page")
            first_key = first_series.key
        present_us = self._find_end_of_present()
        for series in self._list_series(first_key):
            if (bounds := self._find_range(series)) is None:
                continue
            start_us, end_us = bounds
            if present_us is not None:
                first_us = self._points.find_first_time(series.id, start_us, present_us)
                end_us = end_us if first_us is None else present_us
            if page_start is not None and series.id == page_start.series_id and not selection.has_windows:
                start_us = max(start_us, page_start.time_us)
            elif selection.last_count is not None:
                first_us = self._points.find_nth_last_time(series.id, start_us, end_us, selection.last_count)
                start_us = start_us if first_us is None else first_us
            yield series, start_us, end_us

    def _find_end_of_present(self) -> int | None:
        """Return the time from which the parameter `last` ignores points, or None if it ignores none.

        In a history with `time`, a point far in the future would otherwise hide its key's real last value. A key that
        has only such points still returns them.
        """
        history, selection = self._history, self._selection
        if selection.last_count is None or selection.end_us != MAX_TIME_US or history.definition.time_index is None:
            return None
        if selection.newest_range is not None:  # which has its own limit
            return None
        return int((history.clock.read_latest_s() + _MAX_LAST_POINT_AHEAD_S) * 10**6)

    def _list_changed_ranges(self, cursor: str) -> list[tuple[Series, int, int]]:
        """Return the range of each selected point or interval that has been written since the cursor."""
        series_by_id: dict[int, Series | None] = {series.id: series for series in self._matches or ()}
        ranges = set()
        offset_us = int(self._selection.includes_end)
        for series_id, point_us in self._history.file.recent_points.list_points(cursor, self._snapshot.commit_count):
            time_us = point_us - offset_us
            if self._matches is None and series_id not in series_by_id:
                series_by_id[series_id] = self._snapshot.find_series_by_id(series_id)
            series = series_by_id.get(series_id)
            if series is not None and self._selection.start_us <= time_us < self._selection.end_us:
                ranges.add((series, *self._intervals.find_interval(time_us)))
        return sorted(ranges)

    # --- rows ---------------------------------------------------------------------------------------------------

    def _read_series(self) -> Iterator[tuple[Series | None, int, list[str], str]]:
        """Yield `(series, time, prefixes, cells)` for each point or interval.

        Each prefix starts one row of TSV, with the key and one tuple of labels. `cells` ends the row, after the time.
        """
        selection = self._selection
        ranges = self._list_ranges() if selection.cursor is None else self._list_changed_ranges(selection.cursor)
        for series, start_us, end_us in ranges:
            self._snapshot.check_deadline()
            if selection.last_count is not None:
                self._note_start(start_us)
            prefixes = ["\t".join([series.key, *labels, ""]) for labels in self._labels.get(series, _NO_LABELS)]
            series_range = (series.id, max(start_us, selection.start_us), min(end_us, selection.end_us))
            if selection.aggregates:
                for time_us, values in self._aggregate(series_range):
                    yield series, time_us, prefixes, _format_aggregates(values)
                continue
            # A later page of the series starts after the start of its range.
            if selection.fill and (bounds := self._find_range(series)) and start_us <= bounds[0]:
                for time_us, cells in self._read_held_point(series, bounds[0]):
                    yield series, time_us, prefixes, cells
            for time_us, code, number, text in self._points.read(*series_range):
                yield series, time_us, prefixes, format_value(code, number, text)

    def _read_held_point(self, series: Series, start_us: int) -> Iterator[tuple[int, str]]:
        """Yield the point before the range whose value still holds at the start of the range, if there is one."""
        point = self._points.find_last(series.id, start_us + 1)
        if point is not None and point[0] < start_us < self._find_end_of_hold(point):
            yield point[0], format_value(*point[1:])

    def _find_end_of_hold(self, point: Point) -> int:
        """Return the time until which a point's value holds if no other point follows."""
        if point[1] == NO_VALUE_TYPE:
            return point[0]
        return point[0] + (self._selection.max_hold_us or MAX_TIME_US - MIN_TIME_US)

    def _read_groups(self) -> Iterator[tuple[Series | None, int, list[str], str]]:
        """Yield the combined rows like `_read_series`, without a series. Only one group is in memory at a time."""
        selection = self._selection
        assert selection.combination is not None
        members: dict[Labels, list[Series]] = defaultdict(list)
        for series in self._list_series():
            for labels in self._labels.get(series, _NO_LABELS):
                members[labels].append(series)
        for labels in sorted(members):
            rows = CombinedRows(selection.combination, selection.aggregates)
            ranges = [(series.id, *bounds) for series in members[labels] if (bounds := self._find_range(series))]
            shared_start_us = min(start_us for _, start_us, _ in ranges) if ranges and selection.has_windows else None
            for series_range in ranges:
                for time_us, values in self._aggregate(series_range):
                    rows.add(time_us if shared_start_us is None else shared_start_us, values)
                    if len(rows) > MAX_ROWS:
                        raise self._build_size_error(has_too_many_rows=True)
            prefixes = ["\t".join([*labels, ""])]
            for time_us, values in rows:
                yield None, time_us, prefixes, _format_aggregates(values)

    def _aggregate(self, series_range: tuple[int, int, int]) -> Iterator[tuple[int, Sequence[float | None]]]:
        """Yield the start and the selected aggregates of each interval of one series."""
        names, fill = self._selection.aggregates, self._selection.fill
        self._snapshot.check_deadline()
        if fill:
            self._check_filled_interval_count(series_range)
        get_values = attrgetter(*names) if len(names) > 1 else lambda summary: (getattr(summary, names[0]),)
        is_explained = bool(self._warning)  # one lookup for each series is enough
        aggregation = self._aggregation
        if self._selection.has_windows:
            selection = replace(self._selection, start_us=series_range[1], end_us=series_range[2])
            aggregation = replace(aggregation, selection=selection, intervals=WholeRange(selection.start_us))
        for time_us, summary in aggregation.summarize(series_range):
            self._snapshot.check_deadline()
            values = get_values(summary)
            if not is_explained and None in values:
                end_us = min(self._intervals.find_interval(time_us)[1], series_range[2]) + self._selection.includes_end
                if (point := self._points.find_last(series_range[0], end_us)) is not None:
                    is_explained = True
                    self._warning = describe_text_point(point, names[values.index(None)])
            yield time_us, values

    # --- limits -------------------------------------------------------------------------------------------------

    def _find_filled_span(self, series_id: int, start_us: int, end_us: int) -> tuple[int, int]:
        """Return the part of a range outside of which filling gives a series no rows."""
        end_us = min(end_us, self._now_us)
        first_us = self._points.find_first_time(series_id, MIN_TIME_US, end_us)
        last_point = self._points.find_last(series_id, end_us)
        if first_us is None or last_point is None:
            return start_us, start_us
        start_us = max(first_us, start_us)
        hold_end_us = self._find_end_of_hold(last_point)
        if hold_end_us >= end_us or (
            METER_AGGREGATES.intersection(self._selection.aggregates)
            and self._snapshot.numbers.list_first(series_id, end_us, self._now_us, 1)
        ):
            return start_us, max(start_us, end_us)
        return start_us, max(start_us, hold_end_us)

    def _check_filled_row_count(self) -> None:
        """Refuse at once if filling is certain to give too many rows. A series with a gap does not count."""
        if self._selection.max_hold_us is not None:  # any series can have gaps
            return
        row_counts: dict[tuple[int, int, int], int] = {}
        for series, *bounds in self._list_ranges():
            self._snapshot.check_deadline()
            start_us, end_us = self._find_filled_span(series.id, *bounds)
            length_us = int(self._intervals.length_us * _MAX_INTERVAL_STRETCH)
            if count := self._known_time.measure(start_us, end_us) // length_us:
                row_counts[series.id, start_us, end_us] = count * len(self._labels.get(series, _NO_LABELS))
        if sum(row_counts.values()) <= MAX_ROWS:
            return
        certain_count = 0
        for (series_id, start_us, end_us), count in row_counts.items():
            first_point = self._points.find_last(series_id, start_us + 1)
            assert first_point is not None
            certain_count += 0 if self._points.has_removal(series_id, first_point[0], end_us) else count
            if certain_count > MAX_ROWS:
                raise self._build_size_error(has_too_many_rows=True)

    def _check_filled_interval_count(self, series_range: tuple[int, int, int]) -> None:
        """Refuse to fill too many intervals, also in pages: a wrong `every` would turn one point into billions."""
        max_span_us = MAX_ROWS * self._intervals.length_us
        _, start_us, end_us = series_range
        if end_us - start_us <= max_span_us:  # the usual case, which needs no lookups
            return
        start_us, end_us = self._find_filled_span(*series_range)
        span_us = end_us - start_us
        if span_us > max_span_us:
            raise RequestTooLarge(
                f"fill=previous would give a key more than {MAX_ROWS} rows; request a shorter range, "
                f"or longer intervals with every={suggest_duration(span_us, MAX_ROWS)}"
            )

    def _build_size_error(self, *, has_too_many_rows: bool) -> RequestTooLarge:
        selection = self._selection
        advice = f"read them in pages with limit={MAX_ROWS}"
        if selection.combination or selection.is_ordered_by_time:
            advice = "select a shorter range or fewer keys"
        if not has_too_many_rows:
            return RequestTooLarge(f"the rows have more than {MAX_RESPONSE_CHARS} characters; {advice}")
        spans = {series: span for series in self._list_series() if (span := self._snapshot.find_time_span(series))}
        all_labels = [labels for series in spans for labels in self._labels.get(series, _NO_LABELS)]
        interval_count = MAX_ROWS // len(set(all_labels) if selection.combination else all_labels)
        if selection.last_count is None and interval_count >= 3:
            ranges = [(first, max(last, self._now_us) if selection.fill else last) for first, last in spans.values()]
            if selection.combination:
                ranges = [(min(first for first, _ in ranges), max(last for _, last in ranges))]
            span_us = max(min(last, selection.end_us) - max(first, selection.start_us) for first, last in ranges)
            advice = f"aggregate them with every={suggest_duration(span_us, interval_count)}, or {advice}"
        return RequestTooLarge(f"there are more than {MAX_ROWS} rows; {advice}")


def list_columns(selection: Selection, key_columns: Sequence[str], label_columns: Sequence[str] = ()) -> list[str]:
    """Return the names of the columns in the response to a selection."""
    if selection.combination:
        return [*label_columns, "time", SERIES_COLUMN, *selection.aggregates]
    return [*key_columns, *label_columns, "time", *(selection.aggregates or ["value"])]


def _format_aggregates(values: Iterable[float | None]) -> str:
    """Write counts as integers and the other aggregates as doubles. Opposite overflows give NaN, which stays empty."""
    cells = []
    for value in values:
        if value is not None and value % 1 > 0:  # a finite fraction, for which `format_double` would change nothing
            cells.append(f'"{value!r}{_DOUBLE_SUFFIX}')
        elif isinstance(value, int):
            cells.append(str(value))
        elif value is None or math.isnan(value):
            cells.append("")
        else:
            cells.append(format_double(value))
    return "\t".join(cells)
