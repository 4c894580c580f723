"""Proposes the columns that identify a row's observations, and counts the values that then still conflict."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from .corrections import DraftCorrections
from .drafted_times import DetectedTimeColumns, complete_time_columns, detect_format_of_columns, list_time_candidates
from .missing_values import is_missing_value_marker
from .record_sample import RecordSample
from .roles import VALUE_HEADER_REGEX, ColumnRoles, count_distinct_rows, propose_column_roles
from .sheet import CsvSample

_MAX_COMPARED_VALUE_COLUMNS: Final = 4


@dataclass(frozen=True, slots=True)
class RowKey:
    """The time and the other roles of a sheet's columns."""

    times: DetectedTimeColumns | None
    roles: ColumnRoles
    other_time_columns: tuple[int, ...] = ()
    """The columns that have times too, but not those of the readings."""
    has_conflicts: bool = False
    """Whether two rows of the sample give one observation different values."""


def propose_row_key(sheet: CsvSample, corrections: DraftCorrections) -> RowKey:
    """Propose the role of each column, except for those that the user has chosen.

    Raises:
        SourceError: The file cannot be read to its end, or lacks a column that `corrections` names.
    """
    detected = list_time_candidates(sheet)
    times = _choose_times(sheet, detected, corrections)
    time_indexes: tuple[int, ...] = ()
    if times is not None:
        times = complete_time_columns(times, sheet, corrections)
        time_indexes = times.all_indexes
    other_indexes = sorted({index for other in detected for index in other.indexes}.difference(time_indexes))
    roles = propose_column_roles(sheet, time_indexes, other_indexes, list_value_named_columns(sheet), corrections)
    key_indexes = (*time_indexes, *roles.sensor_columns, *roles.quantity_columns)
    has_conflicts = _has_conflicts(sheet, key_indexes, roles.value_columns[-_MAX_COMPARED_VALUE_COLUMNS:])
    return RowKey(times, roles, tuple(other_indexes), has_conflicts)


def list_value_named_columns(sheet: CsvSample) -> list[int]:
    """List the columns with a name such as `value`, or with a JSON path that ends so."""
    members = sheet.value_member_columns if isinstance(sheet, RecordSample) else ()
    return [
        index for index, name in enumerate(sheet.column_names) if index in members or VALUE_HEADER_REGEX.fullmatch(name)
    ]


def _choose_times(
    sheet: CsvSample, detected: Sequence[DetectedTimeColumns], corrections: DraftCorrections
) -> DetectedTimeColumns | None:
    """Return the user's choice, or else the first candidate that has about as many distinct times as any other."""
    if corrections.time_columns:
        indexes = sheet.find_columns(corrections.time_columns)
        same_columns = [times for times in detected if times.indexes == indexes]
        return same_columns[0] if same_columns else detect_format_of_columns(sheet, indexes)
    taken = set(sheet.find_stated_columns([*corrections.named_columns, *corrections.ignored_columns]))
    candidates = [times for times in detected if taken.isdisjoint(times.indexes)]
    counts = [count_distinct_rows(sheet, times.indexes) for times in candidates]
    return next((times for times, count in zip(candidates, counts, strict=True) if 2 * count > max(counts)), None)


def _has_conflicts(sheet: CsvSample, key_indexes: Sequence[int], value_indexes: Sequence[int]) -> bool:
    first_values: defaultdict[tuple[str, ...], dict[int, str]] = defaultdict(dict)
    for row in sheet.all_rows:
        values = first_values[tuple(row[index].strip() for index in key_indexes)]
        for index in value_indexes:
            cell = row[index].strip()
            if not is_missing_value_marker(cell) and values.setdefault(index, cell) != cell:
                return True
    return False
