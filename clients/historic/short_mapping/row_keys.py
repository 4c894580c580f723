"""Searches for the columns that identify a row's observations: the time, the sensor and the property.

Names and formats only suggest these columns. The test is whether the rows are then distinct, that is, whether no two
rows give one observation different values. For each possible time, the search adds columns that name a sensor or a
place until that holds. It takes the most plausible time that does about as well as the best.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from triplewire.clients.historic.conflicts import (
    ConflictGroup,
    count_surplus_values,
    find_separating_columns,
    select_conflicting_groups,
)

from .corrections import DraftCorrections
from .drafted_times import (
    DetectedTimeColumns,
    complete_time_columns,
    detect_format_of_columns,
    is_rival_time,
    is_time_of_day_header,
    list_time_candidates,
)
from .id_columns import is_sensor_or_place_header
from .record_sample import RecordSample
from .roles import ColumnRoles, detect_column_roles, has_times_of_day, is_missing_value_marker
from .sheet import CsvSample

_MAX_TIME_CANDIDATES: Final = 5
_MAX_COMPARED_VALUE_COLUMNS: Final = 4
# A few conflicts come from the repeated hour in autumn or from corrected readings, and not from a wrong column.
_NEGLIGIBLE_CONFLICT_FRACTION: Final = 0.02
_SYSTEMATIC_CONFLICT_FRACTION: Final = 0.1
# These columns describe a reading, so they may differ between rows by chance.
_REMARK_HEADER_REGEX: Final = re.compile(
    r"(?i).*(?:flag|qc|quality|status|valid\w*|comment|notes?|remarks?)|#|row|index"
)


@dataclass(frozen=True, slots=True)
class RowKey:
    """The time and the other roles of a sheet's columns, with the number of values that still conflict."""

    times: DetectedTimeColumns | None
    roles: ColumnRoles
    surplus_values: int = 0


def search_row_key(sheet: CsvSample, corrections: DraftCorrections) -> RowKey:
    """Choose the columns of the time, the sensor and the property, except those that the user has chosen.

    Raises:
        SourceError: The file cannot be read to its end, or lacks a column that `corrections` names.
    """
    detected = list_time_candidates(sheet)
    chosen_indexes = set(sheet.find_columns(corrections.value_columns or ()))
    candidates = [times for times in detected if chosen_indexes.isdisjoint(times.indexes)]
    if corrections.sensor_columns:
        sensor_indexes = set(sheet.find_columns(corrections.sensor_columns))
        candidates = [times for times in candidates if sensor_indexes.isdisjoint(times.indexes)] or candidates
    if corrections.time_columns:
        indexes = sheet.find_columns(corrections.time_columns)
        same_columns = [times for times in detected if times.indexes == indexes]
        candidates = same_columns[:1] or [detect_format_of_columns(sheet, indexes)]
    if not candidates:
        return RowKey(None, _detect_corrected_roles(sheet, (), corrections))
    all_time_indexes = {index for times in detected for index in times.indexes}
    keys: list[RowKey] = []
    for times in candidates[:_MAX_TIME_CANDIDATES]:
        keys.append(
            _search_sensor_columns(
                sheet, complete_time_columns(times, sheet, corrections), all_time_indexes, corrections
            )
        )
        if not keys[-1].surplus_values:
            break
    tolerance = min(key.surplus_values for key in keys) + _NEGLIGIBLE_CONFLICT_FRACTION * len(sheet.all_rows)
    best = next(key for key in keys if key.surplus_values <= tolerance)
    assert best.times is not None
    others = dict.fromkeys(
        sheet.column_names[times.indexes[-1]] for times in candidates if times.indexes[-1] not in best.times.indexes
    )
    if not others:
        return best
    other_times = (times for times in candidates[:_MAX_TIME_CANDIDATES] if times.indexes[-1] not in best.times.indexes)
    rivals = {
        times.indexes[-1]: times.indexes
        for times in reversed([complete_time_columns(times, sheet, corrections) for times in other_times])
        if is_rival_time(sheet, best.times, times)
    }
    guess = f"there are also times in {', '.join(map(repr, others))}"
    return replace(best, times=replace(best.times, column_guess=guess, rivals=tuple(sorted(rivals.values()))))


def _detect_corrected_roles(
    sheet: CsvSample,
    time_indexes: Sequence[int],
    corrections: DraftCorrections,
    sensor_indexes: tuple[int, ...] | None = None,
) -> ColumnRoles:
    if corrections.sensor_columns is not None:
        sensor_indexes = sheet.find_columns(corrections.sensor_columns)
    return detect_column_roles(
        sheet,
        time_indexes,
        sensor_indexes,
        chosen_value_columns=tuple(sorted(set(sheet.find_columns(corrections.value_columns or ())))),
        value_member_columns=sheet.value_member_columns if isinstance(sheet, RecordSample) else (),
        has_sensor_per_column=bool(corrections.sensor_per_column),
    )


def _search_sensor_columns(
    sheet: CsvSample, times: DetectedTimeColumns, all_time_indexes: set[int], corrections: DraftCorrections
) -> RowKey:
    time_indexes = times.indexes if times.zone_column is None else (*times.indexes, times.zone_column)
    roles = _detect_corrected_roles(sheet, time_indexes, corrections)
    value_indexes = roles.measurement_columns[-_MAX_COMPARED_VALUE_COLUMNS:]
    groups = _find_conflicts(sheet, (*time_indexes, *roles.sensor_columns, *roles.property_columns), value_indexes)
    key = RowKey(times, roles, count_surplus_values(groups))
    if not groups or corrections.sensor_columns is not None:
        return key
    is_systematic = key.surplus_values >= _SYSTEMATIC_CONFLICT_FRACTION * len(sheet.all_rows)
    largest_group = max(map(len, groups))
    reserved_indexes = all_time_indexes.union(sheet.find_columns(corrections.value_columns or ()))
    # Texts come first, so that a sensor gets its name rather than its number.
    cells_by_column = {
        index: cells
        for index in (*roles.unused_columns, *roles.unmapped_numeric_columns, *roles.measurement_columns)
        if index not in reserved_indexes
        and (is_systematic or is_sensor_or_place_header(sheet.column_names[index]))
        and _may_name_sensors(
            sheet, index, cells := [row[index].strip() for row in sheet.all_rows], roles, largest_group
        )
    }
    added, remaining = find_separating_columns(groups, cells_by_column)
    surplus_values = count_surplus_values(remaining)
    if surplus_values > _SYSTEMATIC_CONFLICT_FRACTION * key.surplus_values:
        return key
    names = " and ".join(repr(sheet.column_names[index]) for index in added)
    roles = _detect_corrected_roles(sheet, time_indexes, corrections, (*roles.sensor_columns, *sorted(added)))
    return RowKey(times, replace(roles, sensor_doubt=f"rows with the same time differ in {names}"), surplus_values)


def _may_name_sensors(sheet: CsvSample, index: int, cells: list[str], roles: ColumnRoles, largest_group: int) -> bool:
    """Return whether a column may have the names or numbers of sensors, which recur and are never empty."""
    names = set(cells)
    if "" in names or _REMARK_HEADER_REGEX.fullmatch(sheet.column_names[index]) or has_times_of_day(sheet, index):
        return False
    if is_time_of_day_header(sheet.column_names[index]):
        return False
    if index in roles.unused_columns:
        return len(names) <= max(largest_group, 0.75 * len(cells))
    is_only_value = roles.measurement_columns == (index,)
    return not is_only_value and len(names) <= largest_group and all(map(str.isdigit, names))


def _find_conflicts(sheet: CsvSample, key_indexes: Sequence[int], value_indexes: Sequence[int]) -> list[ConflictGroup]:
    rows = sheet.all_rows
    numbers_by_key: defaultdict[tuple[str, ...], list[int]] = defaultdict(list)
    for number, row in enumerate(rows):
        numbers_by_key[tuple(row[index].strip() for index in key_indexes)].append(number)
    return select_conflicting_groups(
        [(number, cell) for number in numbers if not is_missing_value_marker(cell := rows[number][index].strip())]
        for numbers in numbers_by_key.values()
        if len(numbers) > 1
        for index in value_indexes
    )
