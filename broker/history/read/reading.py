"""A snapshot of a history, and the selection of its rows. All reading blocks, and needs a thread."""

from __future__ import annotations

import contextlib
import sqlite3
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, tzinfo
from itertools import cycle
from typing import NamedTuple, TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.errors import DeadlineExceeded, Overloaded, StoreError
from triplewire.broker.history.history import History
from triplewire.broker.history.points import MAX_TIME_US, MIN_TIME_US, Period, parse_term
from triplewire.broker.history.storage.point_reader import PointReader
from triplewire.broker.history.storage.schema import connect_for_reading
from triplewire.broker.runtime.sqlite import is_database_damage, translate_sqlite_errors
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import BASE_BY_DERIVED_DATATYPE, EXACT_NUMBER_DATATYPES, FLOAT_DATATYPES

from .intervals import Intervals
from .newest_ranges import NewestRange
from .number_reader import NumberReader

MAX_ROWS = 100_000
_SERIES_PER_BATCH = 1000
_STEPS_PER_DEADLINE_CHECK = 200_000  # of SQLite's virtual machine; a few milliseconds
_UNIFIED_DATATYPES = BASE_BY_DERIVED_DATATYPE | dict.fromkeys(EXACT_NUMBER_DATATYPES | FLOAT_DATATYPES, f"{XSD}decimal")

# A term, or a text that stands for the IRI and for all literals with that text.
KeyTerm: TypeAlias = NamedNode | BlankNode | Literal | str


class Series(NamedTuple):
    """The points of one key."""

    key: str
    id: int


class PageStart(NamedTuple):
    """The first row of a page. The checksum of the key shows whether the series' ID is from this file.

    If the read has relative times, `now_us` is the `now` of its first page, so that all pages have the same range.
    """

    series_id: int
    key_checksum: int
    time_us: int
    now_us: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """The rows that a client asks for.

    Attributes:
        key_terms: For each column of the key, the terms that it may have. An empty tuple allows any term.
        newest_range: The ends of the range that differ for each key, in place of `start_us` and `end_us`.
        includes_end: Aggregate the point at the end of each interval and of the range, instead of that at the start.
        end_offset_us: 1 if the range's end has been moved only so that the range has the point at that end.
        relative_to_us: The time from which relative times were counted, or None if there were none.
        zone: The time zone of the read.
        last_count: The number of newest points to take from each key's range.
        aggregates: The names of the aggregates to compute. Without any, the rows are single points.
        intervals: The intervals to aggregate over, or None for the whole range.
        fill: Carry the last earlier value into each interval, or into the range of single points.
        max_hold_us: The longest time for which a value holds, or None if it holds until the next point.
        restarts: Whether the meters start again from zero, or None if their readings must show it.
        combination: The way to combine the series with the same labels, or None to leave them apart.
        is_ordered_by_time: Order the rows by time first, and not by key.
        limit: The size of a page. Without it, too many rows are an error.
        page_start: The `next_page_start` of the previous page, or None for the first page.
        cursor: Take only the rows that have changed since the response with this cursor.
    """

    key_terms: tuple[tuple[KeyTerm, ...], ...]
    start_us: int = MIN_TIME_US
    end_us: int = MAX_TIME_US
    newest_range: NewestRange | None = None
    includes_end: bool = False
    end_offset_us: int = 0
    relative_to_us: int | None = None
    zone: tzinfo = UTC
    last_count: int | None = None
    aggregates: tuple[str, ...] = ()
    intervals: Intervals | None = None
    fill: bool = False
    max_hold_us: int | None = None
    restarts: bool | None = None
    combination: str | None = None
    is_ordered_by_time: bool = False
    limit: int | None = None
    page_start: PageStart | None = None
    cursor: str | None = None

    @property
    def has_windows(self) -> bool:
        """Whether each key's aggregates cover one interval, whose start counts from that key's newest point."""
        return bool(self.newest_range and self.newest_range.start and self.aggregates and self.intervals is None)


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
    """Wait for the history's queue, and provide a snapshot that has the points of all updates so far.

    If the queue cannot be committed, the snapshot reports a missing period in place of the waiting points.

    Raises:
        DeadlineExceeded: The wait or the block takes too long.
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
        self.connection = connection
        self._execute = connection.execute
        self.check_deadline = check_deadline
        state = history.file.start_reading(connection)
        self.points = PointReader(connection, state.buffer.by_series)
        self.numbers = NumberReader(connection, self.points)
        self.commit_count = state.commit_count
        last_record_ms = state.position.time_ms if state.position else 0
        self.missing_periods = [Period(*row) for row in self._execute("SELECT * FROM missing ORDER BY start_time")]
        if not is_complete:  # with times of their own, the waiting points can belong anywhere
            is_after_last_record = last_record_ms and history.definition.time_index is None
            self.missing_periods.append(Period(last_record_ms * 1000 if is_after_last_record else None, None))

    def find_series(self, position: int, terms: Sequence[KeyTerm]) -> set[Series]:
        """Return the series whose key has one of these very terms in the column at `position`."""
        return set(self._iterate_series(position, terms, lambda term: term))

    def select_series(self, key_terms: Sequence[Sequence[KeyTerm]]) -> set[Series]:
        """Return the series whose keys match `key_terms`, which lists the allowed terms for each column of the key.

        An empty list allows any term in its column. At least one list must not be empty. A number matches the same
        number of any datatype.
        """
        allowed = {position: set(map(_unify_datatype, terms)) for position, terms in enumerate(key_terms) if terms}
        candidates: dict[int, list[Series]] = {position: [] for position in allowed}
        # A term such as a property can be in every key. So advance the searches of all columns in turn, and stop
        # when the first one ends. That column has the fewest matches.
        searches = {
            position: self._iterate_series(position, terms, _unify_datatype) for position, terms in allowed.items()
        }
        try:
            for position in cycle(searches):
                if (series := next(searches[position], None)) is None:
                    break
                candidates[position].append(series)
        finally:
            for search in searches.values():
                search.close()  # an unfinished statement would keep the snapshot open
        del allowed[position]
        return {series for series in candidates[position] if _has_terms(series.key, allowed)}

    def _iterate_series(
        self, position: int, terms: Iterable[KeyTerm], convert_stored: Callable[[KeyTerm], KeyTerm]
    ) -> Generator[Series, None, None]:
        for term in terms:
            self.check_deadline()
            for key, series_id in self._execute(
                "SELECT key, id FROM key_terms CROSS JOIN series ON id = series WHERE text = ? AND position = ?",
                (term if isinstance(term, str) else term.value, position),
            ):
                stored = key.split("\t")[position]
                if isinstance(term, str) or stored == str(term) or convert_stored(parse_term(stored)) == term:
                    yield Series(key, series_id)

    def find_time_span(self, series: Series | None = None) -> tuple[int, int] | None:
        """Return the times of the oldest and the newest point of a series, or of all. Return None if there is none."""
        return self.points.find_time_span(None if series is None else series.id)

    def list_series(self, first_key: str = "") -> Iterator[Series]:
        """Yield the series in the order of their keys, from `first_key` on."""
        # In batches, because an unfinished statement would keep the snapshot open after an error.
        sql = "SELECT key, id FROM series WHERE key >= ? ORDER BY key LIMIT ?"
        while rows := self._execute(sql, (first_key, _SERIES_PER_BATCH)).fetchall():
            yield from map(Series._make, rows)
            first_key = f"{rows[-1][0]}\x01"  # N-Triples escapes control characters, so no key comes between

    def find_series_by_id(self, series_id: int) -> Series | None:
        """Return the series with an ID, or None if it has been deleted."""
        row = self._execute("SELECT key, id FROM series WHERE id = ?", (series_id,)).fetchone()
        return None if row is None else Series(*row)


def _has_terms(key: str, allowed: Mapping[int, set[KeyTerm]]) -> bool:
    """Check whether a key has one of the allowed terms at each of these positions."""
    for position, terms in allowed.items():
        term = parse_term(key.split("\t")[position])
        if _unify_datatype(term) not in terms and term.value not in terms:
            return False
    return True


def _unify_datatype(term: KeyTerm) -> KeyTerm:
    """Return the same term for literals that have the same text and the same value."""
    if isinstance(term, Literal) and (datatype := _UNIFIED_DATATYPES.get(term.datatype.value)):
        return Literal(term.value, datatype=NamedNode(datatype))
    return term
