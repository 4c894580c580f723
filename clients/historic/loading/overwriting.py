"""Finds the stored readings that an import would overwrite, although they did not come from the same file.

A corrected file may replace its own earlier import. The broker does not know where a reading came from, so the import
log decides: a stored value is a file's *own* if an earlier import of that file into the same place had that value. A
file is the same if it has the same path, or the same content as before, as after a correction of its mapping.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import timedelta
from itertools import groupby, islice
from typing import Final, NamedTuple

from pyoxigraph import Literal

from triplewire.clients.protocol.histories import History
from triplewire.clients.sparql import SparqlClient

from .backfill import POINTS_PER_CHUNK
from .corrections import NUMERIC_VALUE, SIMPLE_RESULT, UNIT, Correction, Result, read_results, read_times, select_times
from .history_keys import get_key, read_keys
from .import_log import ImportRecord
from .import_points import Point, download_period, parse_point

_MAX_KEPT_EXAMPLES: Final = 1000
_SECOND: Final = timedelta(seconds=1)


class Overwrites(NamedTuple):
    """The number of stored readings that would get another value, and a doubt if some are not the file's own."""

    reading_count: int
    doubts: Sequence[str] = ()


def _describe_foreign_readings(count: int, example: str) -> list[str]:
    if not count:
        return []
    readings = "1 stored reading" if count == 1 else f"{count:,} stored readings"
    example = example and f" For example, {example}."
    return [
        f"the import would overwrite {readings} that no earlier import of the same file has stored.{example} If this "
        "is another series, give it a `sensor` or a `property` of its own in the mapping"
    ]


def find_overwritten_results(corrections: Sequence[Correction], own_imports: Iterable[ImportRecord]) -> Overwrites:
    """Count the results in the dataset that `corrections` replace. Raises `OSError` and `PartFilesError`."""
    foreign = {correction.observation: correction for correction in corrections}
    for record in own_imports:
        if not foreign:
            break
        subjects = {str(subject).encode() for subject, _ in foreign}
        retimed = {str(each.observation[0]).encode() for each in foreign.values() if select_times(each.old)}
        times = read_times(record.open_quads(), retimed)
        for observation, result in read_results(record.open_quads(), subjects).items():
            if observation in foreign and foreign[observation].old <= result | times.get(observation, frozenset()):
                del foreign[observation]
    if not foreign:
        return Overwrites(len(corrections))
    first = min(foreign.values(), key=lambda correction: str(correction.observation[0]))
    example = f"{first.observation[0]} changes from {_describe_result(first.old)} to {_describe_result(first.new)}"
    return Overwrites(len(corrections), _describe_foreign_readings(len(foreign), example))


def _describe_result(result: Result) -> str:
    values = {
        quad.object.value
        for quad in result
        if quad.predicate in (SIMPLE_RESULT, NUMERIC_VALUE) and isinstance(quad.object, Literal)
    }
    units = {str(quad.object).strip("<>").rpartition("/")[2] for quad in result if quad.predicate == UNIT}
    times = (f"at {quad.object.value}" for quad in select_times(result) if isinstance(quad.object, Literal))
    return " ".join([*sorted(values), *sorted(units), *sorted(times)])[:200] or "no value"


def find_overwritten_points(
    lines: Iterable[bytes], client: SparqlClient, history: History, own_imports: Iterable[ImportRecord]
) -> Overwrites:
    """Count the points of a history that sorted lines of TSV replace.

    Raises:
        ClientError: The history cannot be read.
        OSError, PartFilesError: An earlier import cannot be read.
    """
    foreign: set[int] = set()  # hashes, because there can be millions
    examples: dict[int, str] = {}
    for stored, new in _list_changed_points(lines, client, history):
        foreign.add(hash(stored))
        if len(examples) < _MAX_KEPT_EXAMPLES:
            place = f"{' '.join(stored.key)} at {stored.time:%Y-%m-%dT%H:%M:%SZ}"
            examples[hash(stored)] = f"{place} changes from {stored.value:.100} to {new.value:.100}"
    total_count = len(foreign)
    for record in own_imports if foreign else ():
        foreign.difference_update(hash(parse_point(line)) for line in record.open_parts().read_lines())
        if not foreign:
            break
    example = next((text for id_, text in examples.items() if id_ in foreign), "")
    return Overwrites(total_count, _describe_foreign_readings(len(foreign), example))


def _list_changed_points(
    lines: Iterable[bytes], client: SparqlClient, history: History
) -> Iterator[tuple[Point, Point]]:
    """Yield each stored point to which the lines give another value, together with the new point.

    Most imports fill a gap, so a chunk of lines is parsed only if the history has a point in its period.
    """
    stored_keys = set(read_keys(client, history.name))
    for key, series in groupby(lines, get_key) if stored_keys else ():
        while key in stored_keys and (chunk := list(islice(series, POINTS_PER_CHUNK))):
            # The lines are sorted as bytes, which orders the times only to the second.
            first, last = parse_point(chunk[0]), parse_point(chunk[-1])
            bounds = first._replace(time=first.time.replace(microsecond=0)), last._replace(time=last.time + _SECOND)
            stored_points = list(map(parse_point, download_period(bounds, client, history)))
            new_points = {point[:2]: point for point in map(parse_point, chunk if stored_points else ())}
            for stored in stored_points:
                if (new := new_points.get(stored[:2], stored)) != stored:
                    yield stored, new
