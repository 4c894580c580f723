"""Reading a history: ranges, last values and aggregates, as TSV results. All of this blocks, and needs a thread."""

from __future__ import annotations

import contextlib
import sqlite3
import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.errors import DeadlineExceeded, Gone, Overloaded, RequestTooLarge, StoreError
from triplewire.broker.namespaces import XSD
from triplewire.broker.runtime.sqlite import is_database_damage, translate_sqlite_errors

from .history import History
from .intervals import Intervals, suggest_duration
from .point_reader import PointReader
from .points import MAX_TIME_US, MIN_TIME_US, NO_VALUE_TYPE, Period, format_double, format_time, format_value
from .schema import connect_for_reading

MAX_ROWS = 100_000
_MAX_RESPONSE_CHARS = 64 * 1024 * 1024
_SERIES_PER_BATCH = 1000
# A device that sends its local time without a zone is less far ahead.
_MAX_LAST_POINT_AHEAD_S = 86_400
_STEPS_PER_DEADLINE_CHECK = 200_000  # of SQLite's virtual machine; a few milliseconds
_IN_RANGE = "FROM merged_points WHERE series = ? AND time >= ? AND time < ?"
_FIRST_TIME_SQL = f"SELECT min(time) {_IN_RANGE}"
# The first range is that of the later intervals, whose first time is the last column.
_AGGREGATES_SQL = (
    f"SELECT sum(type != {NO_VALUE_TYPE}), min(number), max(number), avg(number), ({_FIRST_TIME_SQL}) {_IN_RANGE}"
)
_NUMBER_COUNT_SQL = f"SELECT count(number), total(number) {_IN_RANGE}"

# A term, or a text that stands for the IRI and for all literals with that text.
KeyTerm: TypeAlias = NamedNode | BlankNode | Literal | str


class Series(NamedTuple):
    """The points of one key."""

    key: str
    id: int


class PageStart(NamedTuple):
    """The first row of a page. The checksum of the key shows whether the series' ID is from this file."""

    series_id: int
    key_checksum: int
    time_us: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """The rows that a client asks for.

    Attributes:
        key_terms: For each column of the key, the terms that it may have. No terms allow any.
        last_count: The number of newest points to take from each key's range.
        intervals: The intervals to aggregate over, or None for single points.
        limit: The size of a page. Without it, too many rows are an error.
        cursor: Take only the rows that have changed since the response with this cursor.
    """

    key_terms: tuple[tuple[KeyTerm, ...], ...]
    start_us: int = MIN_TIME_US
    end_us: int = MAX_TIME_US
    last_count: int | None = None
    intervals: Intervals | None = None
    limit: int | None = None
    page_start: PageStart | None = None
    cursor: str | None = None


class Page(NamedTuple):
    """The response to a selection. `missing_periods` has only those that may affect the rows."""

    tsv: str
    cursor: str
    next_page_start: PageStart | None
    missing_periods: list[Period]


class ReadDeadline:
    """The time by which a read must have ended. Any thread may cancel the read."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._ends_at = time.monotonic() + timeout_s

    @property
    def remaining_s(self) -> float:
        """The seconds that are left, which are negative afterwards."""
        return self._ends_at - time.monotonic()

    def cancel(self) -> None:
        """Cancel the read, whose result is no longer needed."""
        self._ends_at = 0.0

    def check(self) -> None:
        """Raise `DeadlineExceeded` if the time is over."""
        if time.monotonic() > self._ends_at:
            raise DeadlineExceeded(f"reading the history took longer than {self._timeout_s:g} s (limits.query_s)")


@contextlib.contextmanager
def open_snapshot(history: History, deadline: ReadDeadline) -> Iterator[HistorySnapshot]:
    """Open a state of a history that has the points of all updates so far, or reports them as missing.

    Raises:
        DeadlineExceeded: The block takes too long.
        Overloaded: A reload has closed the history.
        StoreError: The file cannot be read.
    """
    is_complete = history.writer.flush(deadline.remaining_s)
    deadline.check()
    with (
        translate_sqlite_errors(StoreError, f"the history {history.definition.name}"),
        contextlib.closing(connect_for_reading(history.file.path)) as connection,
    ):
        connection.set_progress_handler(lambda: deadline.remaining_s < 0, _STEPS_PER_DEADLINE_CHECK)
        try:
            snapshot = HistorySnapshot(history, connection, deadline.check, is_complete=is_complete)
            if history.is_closed:  # the file may already have points from graphs that the client may not read
                raise Overloaded(f"the settings of the history {history.definition.name} are being changed")
            yield snapshot
        except sqlite3.OperationalError:
            deadline.check()
            raise
        except sqlite3.DatabaseError as error:
            if is_database_damage(error):
                history.damage = f"{history.file.path} is damaged ({error}); restore it from a backup"
            raise


class HistorySnapshot:
    """One state of a history's file."""

    def __init__(
        self, history: History, connection: sqlite3.Connection, check_deadline: Callable[[], None], *, is_complete: bool
    ) -> None:
        self._history = history
        self._execute = connection.execute
        self._check_deadline = check_deadline
        state = history.file.start_reading(connection)
        self.points = PointReader(connection, state.buffer.by_series)
        self._commit_count = state.commit_count
        last_record_ms = state.position.time_ms if state.position else 0
        self.missing_periods = [Period(*row) for row in self._execute("SELECT * FROM missing ORDER BY start_time")]
        if not is_complete:  # with times of their own, the waiting points can belong anywhere
            is_after_last_record = last_record_ms and history.definition.time_index is None
            self.missing_periods.append(Period(last_record_ms * 1000 if is_after_last_record else None, None))

    # --- keys ---------------------------------------------------------------------------------------------------

    def find_series(self, position: int, terms: Sequence[KeyTerm]) -> set[Series]:
        """Return the series whose key has one of the terms in the column at `position`."""
        matches = set()
        for term in terms:
            self._check_deadline()
            for key, series_id in self._execute(
                "SELECT key, id FROM key_terms CROSS JOIN series ON id = series WHERE text = ? AND position = ?",
                (term if isinstance(term, str) else term.value, position),
            ):
                if isinstance(term, str) or key.split("\t")[position] == str(term):
                    matches.add(Series(key, series_id))
        return matches

    def find_time_span(self, series: Series | None = None) -> tuple[int, int] | None:
        """Return the times of the oldest and the newest point of a series, or of all. Return None if there is none."""
        return self.points.find_time_span(None if series is None else series.id)

    def _match_keys(self, selection: Selection) -> set[Series] | None:
        """Return the selected series, or None for all."""
        matches = [self.find_series(position, terms) for position, terms in enumerate(selection.key_terms) if terms]
        return set.intersection(*matches) if matches else None

    def _list_series(self, selection: Selection, first_key: str = "") -> Iterator[Series]:
        matches = self._match_keys(selection)
        if matches is not None:
            yield from sorted(series for series in matches if series.key >= first_key)
            return
        # In batches, because an unfinished statement would keep the snapshot open after an error.
        sql = "SELECT key, id FROM series WHERE key >= ? ORDER BY key LIMIT ?"
        while rows := self._execute(sql, (first_key, _SERIES_PER_BATCH)).fetchall():
            yield from map(Series._make, rows)
            first_key = f"{rows[-1][0]}\x01"  # N-Triples escapes control characters, so no key comes between

    def _find_series_by_id(self, series_id: int) -> Series | None:
        row = self._execute("SELECT key, id FROM series WHERE id = ?", (series_id,)).fetchone()
        return None if row is None else Series(*row)

    # --- rows ---------------------------------------------------------------------------------------------------

    def read_page(self, selection: Selection) -> Page:
        """Return the selected rows, ordered by key and time.

        Raises:
            RequestTooLarge: There are too many rows, and the selection has no limit.
            Gone: The selection's cursor or page is not valid here.
        """
        value_columns = ("value",) if selection.intervals is None else ("count", "min", "max", "mean")
        lines = ["\t".join(f"?{name}" for name in (*self._history.definition.key_columns, "time", *value_columns))]
        size = 0
        next_page_start = None
        range_starts: set[int] = set()
        for series, time_us, cells in self._read_rows(selection, range_starts.add):
            if len(lines) > (selection.limit or MAX_ROWS) or size > _MAX_RESPONSE_CHARS:
                if selection.limit is None:
                    raise self._build_size_error(selection, has_too_many_rows=len(lines) > MAX_ROWS)
                next_page_start = PageStart(series.id, zlib.crc32(series.key.encode()), time_us)
                break
            lines.append(f'{series.key}\t"{format_time(time_us)}"^^<{XSD}dateTime>\t{cells}')
            size += len(lines[-1])
        # If each key has enough points after a missing period, its last ones do not depend on that period.
        start_us = min(range_starts) if selection.last_count is not None and range_starts else selection.start_us
        missing_periods = [
            period
            for period in self.missing_periods
            if (period.start_us or MIN_TIME_US) < selection.end_us and start_us < (period.end_us or MAX_TIME_US)
        ]
        cursor = self._history.file.recent_points.format_cursor(self._commit_count)
        return Page("\n".join([*lines, ""]), cursor, next_page_start, missing_periods)

    def _read_rows(
        self, selection: Selection, note_start: Callable[[int], object]
    ) -> Iterator[tuple[Series, int, str]]:
        """Yield the series, the time and the further cells of each row. `note_start` gets the start of each range."""
        intervals = selection.intervals
        ranges = self._list_ranges(selection) if selection.cursor is None else self._list_changed_ranges(selection)
        for series, start_us, end_us in ranges:
            self._check_deadline()
            note_start(start_us)
            bounds = (series.id, max(start_us, selection.start_us), min(end_us, selection.end_us))
            rows = self._read_points(*bounds) if intervals is None else self._aggregate_points(*bounds, intervals)
            for time_us, cells in rows:
                yield series, time_us, cells

    def _list_ranges(self, selection: Selection) -> Iterator[tuple[Series, int, int]]:
        """Yield each selected series with the start and the end of the times to read."""
        page_start, first_key = selection.page_start, ""
        if page_start is not None:
            first_series = self._find_series_by_id(page_start.series_id)
            if first_series is None or zlib.crc32(first_series.key.encode()) != page_start.key_checksum:
                raise Gone("`page` is from another broker, or its key has been deleted; start with the first page")
            first_key = first_series.key
        present_us = self._find_end_of_present(selection)
        for series in self._list_series(selection, first_key):
            start_us, end_us = selection.start_us, selection.end_us
            if present_us is not None:
                first_us = self.points.find_first_time(series.id, start_us, present_us)
                end_us = end_us if first_us is None else present_us
            if page_start is not None and series.id == page_start.series_id:
                start_us = page_start.time_us
            elif selection.last_count is not None:
                first_us = self.points.find_nth_last_time(series.id, start_us, end_us, selection.last_count)
                start_us = start_us if first_us is None else first_us
            yield series, start_us, end_us

    def _find_end_of_present(self, selection: Selection) -> int | None:
        """Return the time from which `last` ignores points with a time of their own, or None if it takes all."""
        history = self._history
        if selection.last_count is None or selection.end_us != MAX_TIME_US or history.definition.time_index is None:
            return None
        return int((history.clock.read_latest_s() + _MAX_LAST_POINT_AHEAD_S) * 10**6)

    def _list_changed_ranges(self, selection: Selection) -> list[tuple[Series, int, int]]:
        """Return the range of each selected point or interval that has been written since the cursor."""
        assert selection.cursor is not None
        points = self._history.file.recent_points.list_points(selection.cursor, self._commit_count)
        matches = self._match_keys(selection)
        series_by_id: dict[int, Series | None] = {series.id: series for series in matches or ()}
        intervals = selection.intervals or Intervals(1)  # a microsecond has at most one point
        ranges = set()
        for series_id, time_us in points:
            if matches is None and series_id not in series_by_id:
                series_by_id[series_id] = self._find_series_by_id(series_id)
            series = series_by_id.get(series_id)
            if series is not None and selection.start_us <= time_us < selection.end_us:
                ranges.add((series, *intervals.find_interval(time_us)))
        return sorted(ranges)

    def _read_points(self, series_id: int, start_us: int, end_us: int) -> Iterator[tuple[int, str]]:
        for time_us, code, number, text in self.points.read(series_id, start_us, end_us):
            yield time_us, format_value(code, number, text)

    def _aggregate_points(
        self, series_id: int, start_us: int, end_us: int, intervals: Intervals
    ) -> Iterator[tuple[int, str]]:
        """Yield the intervals that have points. GROUP BY would sort all points first, and knows no time zones."""
        next_us = self.points.find_first_time(series_id, start_us, end_us)
        unmerged = self.points.list_unmerged(series_id, start_us, end_us)
        while next_us is not None:
            self._check_deadline()
            interval_start_us, interval_end_us = intervals.find_interval(next_us)
            bounds = (series_id, next_us, min(interval_end_us, end_us))
            count, minimum, maximum, mean, next_us = self._execute(
                _AGGREGATES_SQL, (series_id, interval_end_us, end_us, *bounds)
            ).fetchone()
            if next_us is None and unmerged:
                points = self.points.list_unmerged(*bounds)
                unmerged = unmerged[len(points) :]
                next_us = unmerged[0][0] if unmerged else None
                count = (count or 0) + sum(point[1] != NO_VALUE_TYPE for point in points)
                if numbers := [point[2] for point in points if point[2] is not None]:
                    number_count, total = self._execute(_NUMBER_COUNT_SQL, bounds).fetchone()
                    mean = sum(numbers, total) / (number_count + len(numbers))
                    numbers += [minimum, maximum] if number_count else []
                    minimum, maximum = min(numbers), max(numbers)
            cells = f"{count}\t{format_double(minimum)}\t{format_double(maximum)}\t{format_double(mean)}"
            yield interval_start_us, cells

    def _build_size_error(self, selection: Selection, *, has_too_many_rows: bool) -> RequestTooLarge:
        advice = f"read them in pages with limit={MAX_ROWS}"
        if not has_too_many_rows:
            return RequestTooLarge(f"the rows have more than {_MAX_RESPONSE_CHARS} characters; {advice}")
        spans = list(filter(None, map(self.find_time_span, self._list_series(selection))))
        if selection.last_count is None and (interval_count := MAX_ROWS // len(spans)) >= 3:
            span_us = max(min(last, selection.end_us) - max(first, selection.start_us) for first, last in spans)
            advice = f"aggregate them with every={suggest_duration(span_us, interval_count)}, or {advice}"
        return RequestTooLarge(f"there are more than {MAX_ROWS} rows; {advice}")
