"""Merges quads by subject and summarizes them, as `parts/merging.py` and `summary.py` do on Spark."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from sys import intern
from typing import Final, Protocol

from triplewire.broker.values.times import parse_xsd_datetime
from triplewire.clients.historic.conflicts import ValueConflicts
from triplewire.clients.historic.lexical import (
    NUMERIC_RESULT_PATTERN,
    RDF_TYPE,
    SOSA_MADE_BY_SENSOR,
    SOSA_OBSERVATION,
    SOSA_OBSERVED_PROPERTY,
    SOSA_RESULT_TIME,
    SOSA_SIMPLE_RESULT,
)
from triplewire.clients.historic.part_files import NQUADS_FORMAT, POINTS_FORMAT
from triplewire.clients.historic.parts.report import (
    JUMP_PERIOD_S,
    MAX_REPORTED_PROPERTIES,
    MAX_REPORTED_SENSORS,
    MappingReport,
    PropertySummary,
    SensorObservationSummary,
    find_time_jumps,
)
from triplewire.clients.historic.plan import MappingPlan
from triplewire.clients.historic.point_mapping import PointMapping

from .evaluation import MappedRow, Quad, format_quad
from .times import format_date_time

_NUMERIC_RESULT_REGEX: Final = re.compile(NUMERIC_RESULT_PATTERN)


class RowMerger(Protocol):
    """A collector of the quads of all rows, in memory. The rows must come in the order of their files."""

    part_format: str

    def add_row(self, row: MappedRow, file: str) -> None:
        """Add the quads of the next row, which is in the file with the URI `file`."""

    def format_lines(self) -> Iterator[str]:
        """Yield the lines of the part in byte order, without line endings."""

    def summarize(self) -> MappingReport:
        """Return a report that lacks the rows, parts, rejections and omissions."""


class QuadMerger:
    """A `RowMerger` that keeps all distinct quads, except that a reading keeps those of its last row."""

    part_format = NQUADS_FORMAT

    def __init__(self, plan: MappingPlan) -> None:
        self._reading_prefixes = plan.reading_prefixes
        self._files_by_observation: dict[str, tuple[str, str]] = {}
        self._replaced_observations: set[str] = set()
        self._readings: dict[str, set[Quad]] = {}
        self._other_subjects: dict[str, set[Quad]] = {}
        self._subjects_whose_rows_differ: set[str] = set()
        self._quad_count = 0

    def __contains__(self, quad: Quad) -> bool:
        return quad in self._readings.get(quad[0], ()) or quad in self._other_subjects.get(quad[0], ())

    def add_row(self, row: MappedRow, file: str) -> None:
        """Add the quads of the next row."""
        readings = _group_by_subject(row.reading_quads)
        for subject, new_quads in readings.items():
            if subject.startswith(self._reading_prefixes[:1]):
                _extend_file_range(self._files_by_observation, subject, file)
                if subject in self._readings:
                    self._drop_earlier_row(subject, new_quads)
        self._add_groups(readings, self._readings)
        self._add_groups(_group_by_subject(row.other_quads), self._other_subjects)

    def _add_groups(self, groups: Mapping[str, list[Quad]], quads_by_subject: dict[str, set[Quad]]) -> None:
        for subject, new_quads in groups.items():
            self._quad_count += len(new_quads)
            distinct_quads = set(new_quads)
            all_quads = quads_by_subject.setdefault(subject, distinct_quads)
            if all_quads != distinct_quads:
                all_quads |= distinct_quads
                self._subjects_whose_rows_differ.add(subject)

    def _drop_earlier_row(self, observation: str, new_quads: Sequence[Quad]) -> None:
        """Remove an observation and its quantity from the graphs of `new_quads`."""
        graphs = {quad[3:] for quad in new_quads}
        for subject in (observation, self._reading_prefixes[1] + observation.removeprefix(self._reading_prefixes[0])):
            for quad in self._readings.pop(subject, ()):
                if quad[3:] not in graphs:
                    self._readings.setdefault(subject, set()).add(quad)
                elif quad[1] == SOSA_SIMPLE_RESULT and quad not in new_quads:
                    self._replaced_observations.add(observation)

    def _merge_subjects(self) -> dict[str, set[Quad]]:
        shared = self._readings.keys() & self._other_subjects.keys()
        merged = {subject: self._readings[subject] | self._other_subjects[subject] for subject in shared}
        return self._readings | self._other_subjects | merged

    def format_lines(self) -> Iterator[str]:
        """Yield the lines of N-Quads."""
        quads_by_subject = self._merge_subjects()
        for subject in sorted(quads_by_subject):
            yield from sorted(map(format_quad, quads_by_subject[subject]))

    def summarize(self) -> MappingReport:
        """Return the figures of all subjects."""
        quads_by_subject = self._merge_subjects()
        conflicts: dict[str, tuple[str, ...]] = {
            subject: ()
            for subject in self._subjects_whose_rows_differ
            if sum(quad[1] == SOSA_SIMPLE_RESULT for quad in quads_by_subject.get(subject, ())) > 1
        }
        conflicts |= {subject: self._files_by_observation[subject] for subject in self._replaced_observations}
        subjects = quads_by_subject.values()
        return _summarize(list(map(_read_figures, subjects)), self._quad_count - sum(map(len, subjects)), conflicts)


class PointMerger:
    """A `RowMerger` that keeps the value of the last row for each key and time."""

    part_format = POINTS_FORMAT

    def __init__(self, mapping: PointMapping) -> None:
        self._key_predicates = [f"<{predicate}>" for predicate in mapping.key_predicates]
        self._points: dict[str, tuple[str, _SubjectFigures]] = {}
        self._files_by_point: dict[str, tuple[str, str]] = {}
        self._conflicts: set[str] = set()
        self._point_count = 0

    def add_row(self, row: MappedRow, file: str) -> None:
        """Add the points of the next row. If the row itself repeats a point, the greatest text wins, as on Spark."""
        for key_and_time, value, point_quads in sorted(self._extract_points(row.reading_quads)):
            self._point_count += 1
            _extend_file_range(self._files_by_point, key_and_time, file)
            if key_and_time in self._points and self._points[key_and_time][0] != value:
                self._conflicts.add(key_and_time)
            self._points[key_and_time] = value, _read_figures(point_quads)

    def _extract_points(self, quads: Iterable[Quad]) -> Iterator[tuple[str, str, list[Quad]]]:
        for subject_quads in _group_by_subject(quads).values():
            other_quads = [quad for quad in subject_quads if quad[1] != SOSA_SIMPLE_RESULT]
            objects = {quad[1]: quad[2] for quad in other_quads}
            if objects.keys() >= {*self._key_predicates, SOSA_RESULT_TIME}:
                cells = [
                    *(objects[predicate] for predicate in self._key_predicates),
                    _read_text(objects[SOSA_RESULT_TIME]),
                ]
                for quad in subject_quads:
                    if quad[1] == SOSA_SIMPLE_RESULT:
                        yield "\t".join(cells), quad[2], [*other_quads, quad]

    def format_lines(self) -> Iterator[str]:
        """Yield the lines of TSV."""
        for key_and_time in sorted(self._points):
            yield f"{key_and_time}\t{self._points[key_and_time][0]}"

    def summarize(self) -> MappingReport:
        """Return the figures of all points."""
        points = [figures for _, figures in self._points.values()]
        conflicts = {point: self._files_by_point[point] for point in self._conflicts}
        return _summarize(points, self._point_count - len(points), conflicts)


def _extend_file_range(ranges: dict[str, tuple[str, str]], key: str, file: str) -> None:
    """Keep the first and the last file that have a row for `key`."""
    ranges[key] = (ranges[key][0] if key in ranges else file, file)


def _group_by_subject(quads: Iterable[Quad]) -> dict[str, list[Quad]]:
    groups = defaultdict(list)
    for quad in quads:
        groups[quad[0]].append(quad)
    return groups


@dataclass(slots=True)
class _SubjectFigures:
    """The facts about one subject that count for the report. Of several sensors or times, the greatest counts."""

    is_observation: bool = False
    sensor: str = ""
    property: str = ""
    time: datetime | None = None
    numbers: tuple[float, ...] = ()


def _read_figures(quads: Iterable[Quad]) -> _SubjectFigures:
    figures = _SubjectFigures()
    numbers = []
    for _, predicate, term, *_ in quads:
        if predicate == RDF_TYPE:
            figures.is_observation |= term == SOSA_OBSERVATION
        elif predicate == SOSA_MADE_BY_SENSOR and term.startswith("<"):
            figures.sensor = max(figures.sensor, intern(term[1:-1]))
        elif predicate == SOSA_OBSERVED_PROPERTY and term.startswith("<"):
            figures.property = max(figures.property, intern(term[1:-1]))
        elif predicate == SOSA_RESULT_TIME:
            with suppress(ValueError, OverflowError):
                time = parse_xsd_datetime(_read_text(term)).astimezone(UTC)
                figures.time = max(figures.time or time, time)
        elif predicate == SOSA_SIMPLE_RESULT and _NUMERIC_RESULT_REGEX.match(text := _read_text(term)):
            with suppress(ValueError):
                numbers.append(float(text))
    figures.numbers = tuple(numbers)
    return figures


def _read_text(term: str) -> str:
    """Return the text of a literal up to its first quote, or an empty text for an IRI."""
    return term.split('"')[1] if term.startswith('"') else ""


def _summarize(
    subjects: Sequence[_SubjectFigures], duplicate_count: int, files_by_conflict: Mapping[str, Sequence[str]]
) -> MappingReport:
    conflicts = None
    if files_by_conflict:
        example = min(files_by_conflict, key=lambda subject: (len(set(files_by_conflict[subject])) != 1, subject))
        conflicts = ValueConflicts.from_subject(len(files_by_conflict), example, *files_by_conflict[example])
    by_sensor = defaultdict(list)
    by_property = defaultdict(list)
    for subject in subjects:
        by_sensor[subject.sensor].append(subject)
        by_property[subject.property].append(subject)
    sensors = _rank_groups(by_sensor)
    times = [subject.time for subject in subjects if subject.time]
    first, last = _format_time_range(subjects)
    now = datetime.now(UTC)
    return MappingReport(
        duplicates=duplicate_count,
        observations=sum(subject.is_observation for subject in subjects),
        first=first,
        last=last,
        sensor_count=len(sensors),
        sensors=tuple(
            SensorObservationSummary(iri, len(by_sensor[iri]), *_format_time_range(by_sensor[iri]))
            for iri in sensors[:MAX_REPORTED_SENSORS]
        ),
        properties=tuple(
            _summarize_property(iri, by_property[iri]) for iri in _rank_groups(by_property)[:MAX_REPORTED_PROPERTIES]
        ),
        future=sum(time > now for time in times),
        jumps=find_time_jumps({int(time.timestamp() // JUMP_PERIOD_S) for time in times}),
        conflicts=conflicts,
    )


def _rank_groups(groups: dict[str, list[_SubjectFigures]]) -> list[str]:
    """Return the IRIs of the groups, beginning with the one in which most subjects have a sensor."""
    return sorted(filter(None, groups), key=lambda iri: (-sum(bool(subject.sensor) for subject in groups[iri]), iri))


def _format_time_range(subjects: Sequence[_SubjectFigures]) -> tuple[str | None, str | None]:
    times = [subject.time for subject in subjects if subject.time]
    return (format_date_time(min(times)), format_date_time(max(times))) if times else (None, None)


def _summarize_property(iri: str, subjects: Sequence[_SubjectFigures]) -> PropertySummary:
    numbers = [number for subject in subjects for number in subject.numbers]
    count = sum(subject.is_observation for subject in subjects)
    return PropertySummary(iri, count, min(numbers, default=None), max(numbers, default=None))
