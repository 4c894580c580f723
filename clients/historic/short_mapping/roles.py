"""Proposes the roles of a sheet's columns: the values, the sensor, the quantity and the unit.

A proposal may be wrong. `plain_tables.py` decides whether the user must confirm it.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Final

from triplewire.clients.historic.plan import TITLE_FIELD

from .cell_kinds import NUMBER_REGEX, split_unit_suffix
from .corrections import DraftCorrections
from .drafted_times import is_time_of_day, is_time_of_day_header
from .id_columns import (
    has_ids,
    has_row_numbers,
    is_device_header,
    is_id_header,
    is_sensor_or_place_header,
    list_sensor_columns,
)
from .missing_values import (
    SINGLE_WORD_REGEX,
    SPREADSHEET_ERROR_REGEX,
    detect_missing_value_codes,
    is_missing_value_marker,
)
from .sheet import CsvSample

QUANTITY_HEADER_REGEX: Final = re.compile(
    r"(?i)_?(?:field|measure|measurement|kind|type|.*pollutant|register|grootheid_omschrijving"
    r"|(?:element|param(?:eter)?|variable|metric|quantity|property)(?:[ _]?(?:id|code|name))?)"
)
VALUE_HEADER_REGEX: Final = re.compile(
    r"(?i)_?value|state|sample[ _]measurement|(?:mess)?wert|valeur|valor|(?:numerieke)?waarde"
)
"""Matches the name of a column of values that does not say what they measure."""
_UNIT_HEADER_REGEX: Final = re.compile(
    r"(?i)(?:units?(?:[ _]?of[ _]?measure(?:ment)?)?|unite|eenheid(?:_code)?|einheit|unidad)(?: \(\d+\))?"
)
_NON_MEASUREMENT_HEADER_REGEX: Final = re.compile(
    r"(?i)(?:#|record|rn|index|row|table|result|id|qn(?:_\d+)?|eor|(?:lat(?:itude)?|long?(?:itude)?)(?![a-z]| "
    r"wave).*|elevation|source|poc"
    r"|.*(?:[ _](?:id|cd|code|num|no|sign|number)|flag|qc|attributes)"
    r"|year|month|day|hour|minute|second|hh|jahr|monat|tag|stunde|ann[\u00e9e]e|mois|jour|heure)"
)
# Such a column has flags if its values are single digits, and otherwise readings, as `air quality` does.
_FLAG_HEADER_REGEX: Final = re.compile(r"(?i).*(?:quality|valid(?:ity)?|verification)")
# 07005 is a station, and a very long number is a meter.
_NUMERIC_IDENTIFIER_REGEX: Final = re.compile(r"0[0-9]+|[0-9]{11,}")
_ROW_ID_REGEX: Final = re.compile(r"0|[1-9][0-9]*")
# Fewer rows share a time in the hour that repeats in autumn, or through corrected readings.
_MIN_SHARED_KEY_FRACTION: Final = 0.2


@dataclass(frozen=True, slots=True)
class ColumnRoles:
    """The indexes of the columns that have each role, apart from the time. Any of the tuples can be empty."""

    value_columns: tuple[int, ...]
    sensor_columns: tuple[int, ...] = ()
    quantity_columns: tuple[int, ...] = ()
    unit_columns: tuple[int, ...] = ()
    left_out_columns: tuple[int, ...] = ()
    measurement_columns: tuple[int, ...] = ()
    """The columns of values, and those that could be. The names and units of the former depend on all of them."""
    text_value_columns: tuple[int, ...] = ()
    """The columns of values that the user has chosen although most of their cells are not numbers."""
    missing_value_codes: tuple[Decimal, ...] = ()
    """The numbers that mean "no value" in this file."""

    def find_unit_column(self, value_index: int) -> int | None:
        """Return the column with the unit of a value column.

        A unit column belongs to one value: the nearest to its left, or to its right if each unit precedes a value.
        """
        follows_values = all(index - 1 in self.measurement_columns for index in self.unit_columns)
        precedes_values = all(index + 1 in self.measurement_columns for index in self.unit_columns)
        if precedes_values and not follows_values:
            return value_index - 1 if value_index - 1 in self.unit_columns else None
        following = min(
            (index for index in (*self.measurement_columns, *self.unit_columns) if index > value_index), default=None
        )
        if following in self.unit_columns:
            return following
        is_only_value = len(self.measurement_columns) == 1 or bool(self.quantity_columns)
        return self.unit_columns[0] if is_only_value and self.unit_columns else None


def propose_column_roles(
    sheet: CsvSample,
    time_indexes: Sequence[int],
    other_time_indexes: Collection[int],
    value_named_columns: Sequence[int],
    corrections: DraftCorrections,
) -> ColumnRoles:
    """Give a role to each column that is not in `time_indexes`: the one in `corrections`, or else a likely one.

    `other_time_indexes` have times too, and so are left out. `value_named_columns` are named like `value`.
    """
    names = sheet.column_names

    def find_stated(columns: Sequence[str] | None) -> tuple[int, ...] | None:
        return None if columns is None else sheet.find_stated_columns(columns)

    sensors = find_stated(corrections.sensor_columns)
    quantities = find_stated(corrections.quantity_columns)
    units = find_stated(corrections.unit_columns)
    values = find_stated(corrections.value_columns)
    ignored = sheet.find_stated_columns(corrections.ignored_columns)
    taken = {*time_indexes, *other_time_indexes, *(sensors or ()), *(quantities or ()), *(units or ())}
    free = [index for index in range(len(names)) if index not in taken and any(sheet.filled_column_cells(index))]
    numeric = [index for index in free if _is_measurement_column(sheet, index, index in value_named_columns)]
    texts = [index for index in free if index not in (*numeric, *(values or ()), *ignored)]
    texts = [index for index in texts if not has_times_of_day(sheet, index)]
    if units is None:
        units = tuple(index for index in texts if _UNIT_HEADER_REGEX.fullmatch(names[index]))
    texts = [index for index in texts if index not in units and any(sheet.column_cells(index))]
    named_quantities = [index for index in texts if QUANTITY_HEADER_REGEX.fullmatch(names[index])]
    named_quantities.sort(key=lambda index: is_id_header(names[index]))
    if sensors is None:
        sensors = _propose_sensor_column(sheet, [index for index in texts if index not in named_quantities])
    candidates = values if values is not None else tuple(index for index in numeric if index not in ignored)
    # A column named `value` counts even if it is empty, because a sensor may be down at first.
    named_values = [
        index
        for index in value_named_columns
        if index in candidates or (values is None and not any(sheet.filled_column_cells(index)))
    ]
    texts = [index for index in texts if index not in sensors]
    key = (*time_indexes, *sensors)
    if quantities is None and values is not None and len(values) > 1 and not corrections.sensor_per_column:
        quantities = ()
    elif quantities is None and named_quantities and value_named_columns:
        quantities = (named_quantities[0],)
    elif quantities is None:
        may_be_long = sensors and (named_values or len(candidates) == 1)
        others = [index for index in texts if may_be_long and not is_sensor_or_place_header(names[index])]
        quantities = _find_separating_column(sheet, key, [*named_quantities, *others])
    if corrections.sensor_columns is None:
        others = [index for index in texts if index not in quantities]
        sensors += _find_separating_column(sheet, (*key, *quantities), others)
    if quantities and not corrections.sensor_per_column:
        candidates = (*candidates, *named_values)[-1:] if values is None else values[-1:]
    candidates = tuple(sorted(set(candidates)))
    used = {*time_indexes, *candidates, *sensors, *quantities, *units}
    return ColumnRoles(
        candidates,
        sensors,
        quantities,
        units,
        left_out_columns=tuple(index for index in range(len(names)) if index not in used),
        measurement_columns=tuple(sorted({*numeric, *candidates})),
        text_value_columns=tuple(
            index for index in values or () if index not in numeric and _has_mostly_text(sheet, index)
        ),
        missing_value_codes=detect_missing_value_codes(
            [sheet.distinct_column_cells(index) for index in (candidates if quantities else {*numeric, *candidates})]
        ),
    )


def _propose_sensor_column(sheet: CsvSample, texts: Sequence[int]) -> tuple[int, ...]:
    """Return the likeliest column of sensors, or an empty tuple. A number that never recurs is rather a row's ID."""
    if TITLE_FIELD in sheet.column_names:
        return (sheet.column_names.index(TITLE_FIELD),)
    for index in list_sensor_columns(sheet, texts):
        cells = sheet.column_cells(index)
        is_row_id = all(map(_ROW_ID_REGEX.fullmatch, cells)) and len(set(cells)) == len(cells)
        if 2 * cells.count("") < len(cells) and (is_device_header(sheet.column_names[index]) or not is_row_id):
            return (index,)
    return ()


def count_distinct_rows(sheet: CsvSample, indexes: Sequence[int]) -> int:
    """Count the distinct combinations of the cells in some columns."""
    return len({tuple(row[index].strip() for index in indexes) for row in sheet.all_rows})


def do_many_rows_share_key(sheet: CsvSample, key_indexes: Sequence[int]) -> bool:
    """Return whether many distinct rows have the same key, so that the key needs another column."""
    row_count = len(set(sheet.all_rows))
    return row_count - count_distinct_rows(sheet, key_indexes) >= _MIN_SHARED_KEY_FRACTION * row_count


def _find_separating_column(sheet: CsvSample, key_indexes: Sequence[int], candidates: Sequence[int]) -> tuple[int, ...]:
    """If many rows share their key, return the first of `candidates` that tells them apart, or else an empty tuple."""
    if candidates and do_many_rows_share_key(sheet, key_indexes):
        for index in candidates:
            cells = sheet.column_cells(index)
            may_be_hours = all(map(str.isdigit, cells)) and not is_id_header(sheet.column_names[index])
            if all(cells) and not may_be_hours and not do_many_rows_share_key(sheet, (*key_indexes, index)):
                return (index,)
    return ()


def has_times_of_day(sheet: CsvSample, index: int) -> bool:
    """Return whether most cells of a column are times of day, unless its header says that they name sensors."""
    if is_sensor_or_place_header(sheet.column_names[index]):
        return False
    cells = list(filter(None, sheet.column_cells(index)))
    if is_time_of_day_header(sheet.column_names[index]) and all(map(str.isdigit, cells)):
        return bool(cells)
    return 2 * sum(map(is_time_of_day, cells)) > len(cells)


def _has_mostly_text(sheet: CsvSample, index: int) -> bool:
    cells = [cell for cell in sheet.filled_column_cells(index) if not is_missing_value_marker(cell)]
    text_count = sum(not NUMBER_REGEX.fullmatch(split_unit_suffix(cell)[0]) for cell in cells)
    return 2 * text_count > len(cells)


def find_states(sheet: CsvSample, value_index: int, property_indexes: Sequence[int]) -> set[str]:
    """Return the values of those properties that never have a number, in a file whose rows name their property."""
    if not property_indexes:
        return set()
    cells_by_property: defaultdict[tuple[str, ...], set[str]] = defaultdict(set)
    for row in sheet.all_rows:
        cells_by_property[tuple(row[index].strip() for index in property_indexes)].add(row[value_index].strip())
    states: set[str] = set()
    for cells in cells_by_property.values():
        if not any(NUMBER_REGEX.fullmatch(split_unit_suffix(cell)[0]) for cell in cells):
            states.update(cell for cell in cells if not is_missing_value_marker(cell))
    return states


def state_influxdb_roles(sheet: CsvSample, corrections: DraftCorrections) -> DraftCorrections:
    """Add the roles that InfluxDB defines for the columns of its exports, unless the user has chosen other columns."""
    names = sheet.column_names
    if not {"_time", "_value", "_field"} <= set(names) or corrections.value_columns not in (None, ("_value",)):
        return corrections
    cells_by_tag = {
        name: sheet.distinct_column_cells(index)
        for index, name in enumerate(names)
        if not name.startswith(("_", "column "))
        and name not in ("result", "table", *corrections.named_columns)
        and not _UNIT_HEADER_REGEX.fullmatch(name)
    }
    tags = tuple(name for name, cells in cells_by_tag.items() if all(cells))
    # A tag that some rows lack cannot be a part of the sensor's name, although it may tell sensors apart.
    partial_tags = {name for name, cells in cells_by_tag.items() if any(cells) and not all(cells)}
    has_partial_tag = not partial_tags.issubset(corrections.ignored_columns)
    quantities: tuple[str, ...] = ("_field",)
    if "_measurement" in names and len(sheet.distinct_column_cells(names.index("_measurement"))) > 1:
        quantities = ("_measurement", "_field")
    return replace(
        corrections,
        time_columns=corrections.time_columns or ("_time",),
        sensor_columns=(tags or None) if corrections.sensor_columns is None else corrections.sensor_columns,
        quantity_columns=quantities if corrections.quantity_columns is None else corrections.quantity_columns,
        value_columns=("_value",),
        asks_roles=corrections.asks_roles or (has_partial_tag and corrections.sensor_columns is None),
    )


def find_unit_suffix(cells: Iterable[str]) -> str:
    """Return the one unit that follows the numbers of a column, or an empty string."""
    suffixes = {split_unit_suffix(cell)[1] for cell in cells} - {""}
    return suffixes.pop() if len(suffixes) == 1 else ""


def _is_measurement_column(sheet: CsvSample, index: int, is_named_value: bool) -> bool:
    name = sheet.column_names[index]
    # Home Assistant has the numbers of one entity below the states of another, such as `on` and `off`.
    cells = [
        cell
        for cell in (sheet.distinct_column_cells(index) if is_named_value else sheet.filled_column_cells(index))
        if not is_missing_value_marker(cell) and not SPREADSHEET_ERROR_REGEX.fullmatch(cell)
    ]
    if is_named_value and any(map(NUMBER_REGEX.fullmatch, cells)):
        return True
    if _NON_MEASUREMENT_HEADER_REGEX.fullmatch(name) or has_ids(name, cells) or not cells or has_row_numbers(cells):
        return False
    if name == "column 1" and sheet.has_header and all(map(str.isdigit, cells)):
        return False  # pandas writes no name above its index.
    if any(map(_NUMERIC_IDENTIFIER_REGEX.fullmatch, cells)):
        return False
    if is_device_header(name) and all(map(str.isdigit, cells)):
        return False
    if _FLAG_HEADER_REGEX.fullmatch(name) and all(len(cell.lstrip("-")) == 1 for cell in cells):
        return False
    suffix = find_unit_suffix(cells)
    cells = [cell.removesuffix(suffix).strip() for cell in cells]
    non_numeric = [cell for cell in cells if not NUMBER_REGEX.fullmatch(cell)]
    number_count = len(cells) - len(non_numeric)
    has_one_marker_word = (
        len(set(non_numeric)) == 1 and bool(SINGLE_WORD_REGEX.fullmatch(non_numeric[0])) and number_count > 0
    )
    return number_count > len(cells) / 2 or has_one_marker_word
