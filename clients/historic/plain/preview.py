"""Maps the start of local files without Spark, and checks the result."""

from __future__ import annotations

import re
import sys
from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from itertools import chain, islice
from typing import Final, NamedTuple
from urllib.parse import unquote

from triplewire.broker.values.ids import PADDING
from triplewire.clients.historic.conflicts import (
    ValueConflicts,
    find_separating_columns,
    recurs_in_turn,
    select_conflicting_groups,
)
from triplewire.clients.historic.doubts import find_result_doubts
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.execution.pattern_warnings import describe_doubtful_patterns
from triplewire.clients.historic.lexical import SOSA, SOSA_SIMPLE_RESULT
from triplewire.clients.historic.parts.report import ADVICE_FOR_1970, is_in_1970
from triplewire.clients.historic.plan import (
    FILE_NAME_FIELD,
    ConstantTerm,
    MappingPlan,
    MappingSource,
    list_field_references,
)
from triplewire.clients.historic.register import IN_REGISTER, describe_repeated_things
from triplewire.clients.historic.sources.csv_layout import BINARY_ROW_HINT, find_columns_used_by_mapping
from triplewire.clients.historic.sources.prepared import prepare_local_sources

from .evaluation import Quad, SourceMapper
from .mapped_rows import check_rules, map_selected_rows, select_rows
from .merging import QuadMerger
from .record_fields import flatten_record, format_cell, format_column_name
from .rows import SourceReader, SourceRow

MAX_CHECKED_VALUES: Final = 200_000
MAX_KEPT_QUADS: Final = 1000
_MAX_ROW_TEXT_CHARS: Final = 80
_IN_REGISTER: Final = f"<{IN_REGISTER}>"
_UNIT: Final = "<http://qudt.org/schema/qudt/unit>"
# Fractions and short numbers that never recur are readings or row numbers. Long numbers may be Unix times.
_SHORT_NUMBER_REGEX: Final = re.compile(r"[+-]?[0-9]{0,7}(?:[.,][0-9]+)?")


class Reading(NamedTuple):
    """One value of an observation. The sensor, property and unit are IRIs, and what is absent is empty."""

    observation: str
    sensor: str
    property: str
    time: str
    value: str
    unit: str


@dataclass(slots=True)
class ImportPreview:
    """The result of applying a mapping to its sources, or to their first rows.

    Attributes:
        readings: The distinct readings of the checked rows that no later row replaces, in the order of the files.
        quads: The distinct quads of those rows, or only the first of them.
        rejections: An explanation of each rejected row.
        doubts: The contradictions in the files, or between them and the mapping, which stop an import.
        is_complete: Whether all rows were checked.
        total_readings: The readings of all rows, which is an estimate if `is_estimate`, or None if that is unknown.
    """

    checked_rows: int = 0
    readings: list[Reading] = field(default_factory=list)
    quads: list[Quad] = field(default_factory=list)
    rejections: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    conflicts: ValueConflicts | None = None
    is_complete: bool = True
    total_readings: int | None = 0
    is_estimate: bool = False
    doubts: list[str] = field(default_factory=list)


def extract_readings(quads: Iterable[Quad]) -> list[Reading]:
    """Return a reading for each sosa:hasSimpleResult among the quads."""
    objects: dict[tuple[str, str], str] = {}
    results = []
    for quad in quads:
        objects[quad[0], quad[1]] = quad[2]
        if quad[1] == SOSA_SIMPLE_RESULT:
            results.append(quad)

    def find_object(subject: str, name: str) -> str:
        return objects.get((subject, f"<{SOSA}{name}>"), "")

    return [
        Reading(
            observation=subject[1:-1],
            sensor=_strip_syntax(find_object(subject, "madeBySensor")),
            property=_strip_syntax(find_object(subject, "observedProperty")),
            time=_strip_syntax(find_object(subject, "resultTime")),
            value=_strip_syntax(value),
            unit=_strip_syntax(objects.get((find_object(subject, "hasResult"), _UNIT), "")),
        )
        for subject, _, value, *_ in results
    ]


def _strip_syntax(term: str) -> str:
    return term[1 : term.rindex('"')] if term.startswith('"') else term[1:-1]


def preview_files(
    mapping: MappingPlan, *, max_values: int = MAX_CHECKED_VALUES, max_quads: int = MAX_KEPT_QUADS
) -> ImportPreview:
    """Map the rows of each source until they have `max_values` cells with values, and estimate the rest by its size.

    Raises:
        SourceError: A source cannot be read, or does not match the mapping.
        SparkRequired: The mapping has a join, a source other than local CSV, JSON and Parquet, or a rare time format.
    """
    check_rules(mapping)
    preview = ImportPreview()
    with prepare_local_sources(mapping) as unpacked:
        for source in unpacked.sources:
            _add_source(preview, unpacked, source, max_values, max_quads)
    preview.quads = list(dict.fromkeys(preview.quads))
    preview.notes += describe_doubtful_patterns(mapping)
    preview.notes += _describe_padded_ids(preview.readings)
    first_time = min((reading.time for reading in preview.readings if reading.time), default=None)
    if is_in_1970(first_time):
        preview.notes.append(f"there are times in 1970: {ADVICE_FOR_1970}")
    preview.doubts += find_result_doubts(mapping, first_time, preview.conflicts)
    return preview


def _describe_padded_ids(readings: Iterable[Reading]) -> list[str]:
    for sensor in dict.fromkeys(reading.sensor for reading in readings):
        if any(part != part.strip(PADDING) for part in map(unquote, sensor.split("/"))):
            return [f"the ID in <{sensor:.200}> has spaces around it: to remove them, write trim_ids = true"]
    return []


def map_all_rows(mapping: MappingPlan) -> ImportPreview:
    """Map all rows of each source, and return all their quads. Raises like `preview_files`."""
    return preview_files(mapping, max_values=sys.maxsize, max_quads=sys.maxsize)


def add_separating_columns(conflicts: ValueConflicts, mapping: MappingPlan) -> ValueConflicts:
    """Compare the rows behind the conflicts of a run, if they are near the start of local files."""
    with suppress(HistoryError):
        if (first_conflicts := preview_files(mapping).conflicts) is not None:
            return replace(conflicts, separating_columns=first_conflicts.separating_columns)
    return conflicts


def _add_source(
    preview: ImportPreview, mapping: MappingPlan, source: MappingSource, max_values: int, max_quads: int
) -> None:
    mapper = SourceMapper(mapping, source)
    reader = SourceReader(source, find_columns_used_by_mapping(mapping, source.name))
    if not mapper.rules_by_inputs:
        return
    with closing(reader.read_rows()) as all_rows:
        rows = list(islice(all_rows, max(1, max_values // len(mapper.rules_by_inputs))))
        is_complete = next(all_rows, None) is None
    preview.notes += reader.check_columns()
    preview.doubts += reader.file_doubts.describe()
    rows = select_rows(rows, mapper, source)
    merger = QuadMerger(mapping)
    quads: list[Quad] = []
    last_readings: dict[Hashable, list[Reading]] = {}
    values_by_observation: defaultdict[tuple[str, ...], list[tuple[int, Hashable]]] = defaultdict(list)
    lines_by_thing: defaultdict[str, list[int]] = defaultdict(list)
    results = map_selected_rows(rows, mapping, source, preview.doubts, source.origins.find_short_name)
    for index, (row, mapped) in enumerate(results):
        if mapped.reasons:
            cause = "; ".join(mapped.explanations) or ", ".join(sorted(mapped.reasons))
            preview.rejections.append(_describe_rejection(row, source, cause))
        if len(preview.quads) + len(quads) < max_quads:
            quads += mapped.quads
            merger.add_row(mapped, "")
        if thing := next((quad[0] for quad in mapped.quads if quad[1] == _IN_REGISTER), None):
            lines_by_thing[thing].append(row.line)
        row_readings: defaultdict[Hashable, list[Reading]] = defaultdict(list)
        for reading in extract_readings(mapped.quads):
            key = (reading.observation, *mapped.quads[0][3:]) if mapping.reading_prefixes else (reading.observation,)
            row_readings[key if mapping.reading_prefixes else reading].append(reading)
            values_by_observation[key].append((index, reading.value))
        last_readings |= row_readings
    readings = dict.fromkeys(chain.from_iterable(last_readings.values()))
    preview.quads += [quad for quad in quads if quad in merger]
    preview.notes += describe_repeated_things(lines_by_thing)
    preview.checked_rows += len(rows)
    preview.readings += readings
    preview.is_complete &= is_complete
    preview.is_estimate |= not is_complete
    preview.total_readings = (preview.total_readings or 0) + round(
        len(readings) / (1 if is_complete else reader.read_fraction)
    )
    preview.conflicts = preview.conflicts or _find_conflicts(values_by_observation, rows, mapping, source)


def _describe_rejection(row: SourceRow, source: MappingSource, cause: str) -> str:
    message = f"{source.origins.find_short_name(row.file)}:{row.line}: {cause}"
    return message if cause == BINARY_ROW_HINT else f"{message}: {row.text[:_MAX_ROW_TEXT_CHARS]}"


def _find_conflicts(
    values_by_observation: dict[tuple[str, ...], list[tuple[int, Hashable]]],
    rows: Sequence[SourceRow],
    mapping: MappingPlan,
    source: MappingSource,
) -> ValueConflicts | None:
    groups = {key: group for key, group in values_by_observation.items() if select_conflicting_groups([group])}
    if not groups:
        return None
    value_columns = {
        reference.json_path_segments or (reference.name,)
        for rule in mapping.rules
        if rule.predicate.expression == ConstantTerm(SOSA_SIMPLE_RESULT[1:-1])
        for reference in list_field_references(rule.object.expression)
    }
    records = [flatten_record(row.cells) | {(FILE_NAME_FIELD,): row.cells.get(FILE_NAME_FIELD)} for row in rows]
    indexes = {index for group in groups.values() for index, _ in group}
    columns = {}
    for path in dict.fromkeys(path for record in records for path in record):
        cells = [format_cell(record.get(path)) for record in records]
        # A column of values separates its own conflicts, but one of several can be a depth.
        is_depth = len(value_columns) > 1 and path in value_columns and recurs_in_turn(cells)
        may_be_name = path not in value_columns and not _are_readings_or_row_numbers(cells)
        # A column of remarks has empty cells, which cannot name a sensor.
        if (is_depth or may_be_name) and all(cells[index].strip() for index in indexes):
            is_plain = len(path) == 1 and isinstance(path[0], str)
            columns[str(path[0]) if is_plain else format_column_name(path, source.format)] = cells
    # Names that recur come first, and numbers last: InfluxDB numbers its series, but also names them.
    candidates = sorted(columns, key=lambda name: ("".join(columns[name]).isdigit(), len(set(columns[name]))))
    separating, _ = find_separating_columns(list(groups.values()), {name: columns[name] for name in candidates})
    (example, *_), group = min(groups.items(), key=lambda item: rows[item[1][0][0]].file != rows[item[1][-1][0]].file)
    files = tuple(source.origins.find_short_name(rows[index].file) for index, _ in (group[0], group[-1]))
    return ValueConflicts(len(groups), example, tuple(separating), files if mapping.reading_prefixes else ())


def _are_readings_or_row_numbers(cells: Sequence[str]) -> bool:
    distinct = set(cells)
    return len(distinct) > max(2, len(cells) / 2) and all(map(_SHORT_NUMBER_REGEX.fullmatch, distinct))
