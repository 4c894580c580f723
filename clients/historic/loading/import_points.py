"""Compares the points of a recorded import with those of other imports and of a history.

An import can have more points than fit into memory. Its parts are sorted by key and time, as bytes, so imports are
compared by reading them side by side. A history is read for a few thousand points at a time.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from itertools import groupby, islice, repeat
from typing import Final, NamedTuple

from pyoxigraph import RdfFormat

from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT
from triplewire.clients.protocol.histories import History
from triplewire.clients.sparql import SparqlClient

from .backfill import POINTS_PER_CHUNK
from .import_log import ImportRecord

_MAX_OPEN_IMPORTS: Final = 50
_PLAIN_NUMBER_ENDINGS: Final = ("#double>", "#decimal>", "#integer>")


class Point(NamedTuple):
    """A point that compares equal however its time and its number were spelled. `key` has terms in N-Triples."""

    key: tuple[str, ...]
    time: datetime
    value: str


class StoredPoint(NamedTuple):
    """A history's point with its line of TSV. If the import has the same value, the line is the import's."""

    point: Point
    line: bytes
    is_equal: bool


class _SortedLookup:
    """A sorted stream that acts as a set, if it is asked in ascending order."""

    def __init__(self, items: Iterator[bytes]) -> None:
        self._items = items
        self._current = next(items, None)

    def __contains__(self, item: bytes) -> bool:
        while self._current is not None and self._current < item:
            self._current = next(self._items, None)
        return self._current == item


def has_unreplaced_points(earlier: ImportRecord, lines: Iterable[bytes]) -> bool:
    """Return whether an earlier import has points that some sorted lines of TSV do not replace."""
    replacements = _SortedLookup(line.rpartition(b"\t")[0] for line in lines)
    return any(point not in replacements for point in _read_keys_and_times(earlier))


def find_overlapping_imports(record: ImportRecord, others: Sequence[ImportRecord]) -> set[str]:
    """Return the IDs of those `others` that have a point with the same key and time as a point of `record`."""
    ids: set[str] = set()
    for start in range(0, len(others), _MAX_OPEN_IMPORTS):
        own_points = _SortedLookup(_read_keys_and_times(record))
        batch = others[start : start + _MAX_OPEN_IMPORTS]
        streams = [zip(_read_keys_and_times(other), repeat(other.id)) for other in batch]
        ids.update(id_ for point, id_ in heapq.merge(*streams) if point in own_points)
    return ids


def find_stored_points(
    record: ImportRecord, others: Sequence[ImportRecord], client: SparqlClient, history: History
) -> Iterator[Point]:
    """Yield the points of an import that a history has, apart from those that the imports `others` have too."""
    overlapping_ids = find_overlapping_imports(record, others)
    streams = [other.open_parts().read_lines() for other in others if other.id in overlapping_ids]
    other_lines = _SortedLookup(heapq.merge(*streams))
    lines = (line for line in record.open_parts().read_lines() if line not in other_lines)
    return (stored.point for stored in compare_points(lines, client, history) if stored.is_equal)


def compare_points(lines: Iterable[bytes], client: SparqlClient, history: History) -> Iterator[StoredPoint]:
    """Yield the points that a history has at the keys and times of sorted lines of TSV."""
    for key, series in groupby(((parse_point(line), line) for line in lines), lambda item: item[0].key):
        while batch := dict(islice(series, POINTS_PER_CHUNK)):
            times = {point.time for point in batch}
            for line in download_period(batch, client, history):
                point = parse_point(line)
                if point.key == key and point.time in times:
                    yield StoredPoint(point, batch.get(point, line), is_equal=point in batch)


def find_emptied_key(record: ImportRecord, client: SparqlClient, history: History) -> tuple[str, ...] | None:
    """Return a key of an import for which a history has no point in the imported period, or None."""
    points = map(parse_point, record.open_parts().read_lines())
    for key, series in groupby(points, lambda point: point.key):
        while batch := set(islice(series, POINTS_PER_CHUNK)):
            if any(parse_point(line).key == key for line in download_period(batch, client, history)):
                break
        else:
            return tuple(key)
    return None


def download_period(points: Collection[Point], client: SparqlClient, history: History) -> Iterator[bytes]:
    """Yield the lines of a history's points from the first to the last of `points`, which all have the same key."""
    first = min(points)
    terms = zip(history.key, first.key, strict=False)
    pages = client.download_points(
        history.name,
        TSV_RESULTS_FORMAT.media_type,
        key={variable: term[1:-1] for variable, term in terms if term.startswith("<")},
        start=first.time,
        end=max(points).time + timedelta(microseconds=1),
        on_missing=lambda _: None,
    )
    for page in pages:
        yield from page.splitlines(keepends=True)[1:]


def parse_point(line: bytes) -> Point:
    """Return the point in a line of TSV."""
    *key, time_cell, value_cell = line.decode().removesuffix("\n").split("\t")
    time = datetime.fromisoformat(_remove_datatype(time_cell))
    if value_cell.startswith('"') and not value_cell.endswith(_PLAIN_NUMBER_ENDINGS):
        value_cell = _normalize_literal(value_cell)
    value = _remove_datatype(value_cell)
    with suppress(ValueError):
        value = repr(float(value) + 0.0)  # A history drops the sign of -0.0.
    return Point(tuple(key), time.replace(tzinfo=time.tzinfo or UTC), value)


@lru_cache(maxsize=1024)
def _normalize_literal(cell: str) -> str:
    store = OxigraphStore()
    store.load(f"<urn:s> <urn:p> {cell} .", RdfFormat.N_TRIPLES)
    return str(next(iter(store)).object)


def _remove_datatype(cell: str) -> str:
    return cell[1 : cell.rindex('"')] if cell.startswith('"') else cell


def _read_keys_and_times(record: ImportRecord) -> Iterator[bytes]:
    return (line.rpartition(b"\t")[0] for line in record.open_parts().read_lines())
