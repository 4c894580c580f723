"""Detects the roles of a sheet's columns: measured values, sensor, observed property, and unit."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from triplewire.broker.values.missing import (
    DEFAULT_MISSING_VALUE_MARKERS,
    build_missing_value_pattern,
    parse_finite_number,
)
from triplewire.clients.historic.plan import TITLE_FIELD

from .cell_kinds import NUMBER_REGEX, NUMBER_WITH_SUFFIX_REGEX, split_unit_suffix
from .drafted_times import is_time_of_day, is_time_of_day_header
from .id_columns import (
    find_sensor_column,
    has_constant_device_id,
    has_constant_long_number,
    has_ids,
    has_row_numbers,
    is_sensor_or_place_header,
    split_header,
)
from .sheet import CsvSample

_PROPERTY_HEADER_REGEX: Final = re.compile(
    r"(?i)_?(?:property|parameter(?: name)?|param|field|variable|measure|measurement|kind|type|metric|quantity"
    r"|.*pollutant|register|grootheid_omschrijving)"
)
# These headers can also be those of a detail in a wide table, so they need a column that is named like a value.
_PROPERTY_ID_HEADER_REGEX: Final = re.compile(
    r"(?i)(?:element|param(?:eter)?|variable|metric|quantity|property)(?:[ _]?(?:id|code|name))?"
)
_UNIT_HEADER_REGEX: Final = re.compile(
    r"(?i)(?:units?(?:[ _]?of[ _]?measure(?:ment)?)?|unite|eenheid(?:_code)?|einheit|unidad)(?: \(\d+\))?"
)
_VALUE_HEADER_REGEX: Final = re.compile(
    r"(?i)_?value|state|sample[ _]measurement|(?:mess)?wert|valeur|valor|(?:numerieke)?waarde"
)
_VALUE_WORD_REGEX: Final = re.compile(r"\b(?:value|wert|valeur|valor|waarde)$")
_NON_MEASUREMENT_HEADER_REGEX: Final = re.compile(
    r"(?i)(?:#|record|rn|index|row|table|result|id|qn(?:_\d+)?|eor|(?:lat(?:itude)?|long?(?:itude)?)(?![a-z]| "
    r"wave).*|elevation|source|poc"
    r"|.*(?:[ _](?:id|cd|code|num|no|sign|number)|flag|qc|attributes)"
    r"|year|month|day|hour|minute|second|hh|jahr|monat|tag|stunde|ann[\u00e9e]e|mois|jour|heure)"
)
# Such a column has flags if its values are single digits, and otherwise readings, as `air quality` does.
_FLAG_HEADER_REGEX: Final = re.compile(r"(?i).*(?:quality|valid(?:ity)?|verification)")
_MISSING_VALUE_TEXT_REGEX: Final = re.compile(build_missing_value_pattern(DEFAULT_MISSING_VALUE_MARKERS))
# Common codes for "no value": runs of nines (-999, 9999.9), Campbell's logger codes, ceiling codes, and 16-bit
# limits. A 32-bit float turns -99999.99 into -99999.992.
_MISSING_VALUE_CODE_REGEX: Final = re.compile(
    r"[+-]?(?:9{2,}(?:[.,]9*0*)?|9{3,}[.,]9[0-9]{2,}|(?:[67]999|77777|88888|3276[78]|65535)(?:[.,]0*)?)"
)
_MIN_OUTLIER_RATIO: Final = 100
_MIN_NUMBERS_FOR_OUTLIERS: Final = 5
_SINGLE_WORD_REGEX: Final = re.compile(r"[A-Za-z]{1,12}(?:_[a-z]{1,12})?")
# Such as #DIV/0!, #NAME? and #WERT!, or LibreOffice's Err:502.
_SPREADSHEET_ERROR_REGEX: Final = re.compile(r"#[A-Z][A-Z_/0]*[!?]|#NV|Err:[0-9]{3}")
# 07005 is a station, and a very long number is a meter.
_NUMERIC_IDENTIFIER_REGEX: Final = re.compile(r"0[0-9]+|[0-9]{13,}")


@dataclass(frozen=True, slots=True)
class ColumnRoles:
    """The indexes of the CSV columns that hold measurements, units, the sensor and the observed property.

    `sensor_columns` and `property_columns` are empty if the file has no such columns.
    """

    measurement_columns: tuple[int, ...]
    unit_columns: tuple[int, ...]
    sensor_columns: tuple[int, ...]
    property_columns: tuple[int, ...]
    suffixed_number_columns: tuple[int, ...] = ()
    """Columns of numbers with a suffix, which varies or is not a known unit."""
    unmapped_numeric_columns: tuple[int, ...] = ()
    """Further numeric columns of a row that names a single property."""
    empty_columns: tuple[int, ...] = ()
    """Columns that are empty in the first rows, and have no readings later."""
    unused_columns: tuple[int, ...] = ()
    """Columns of texts, flags and numeric identifiers."""
    missing_value_codes: tuple[Decimal, ...] = ()
    """The numbers that mean "no value" in this file."""
    sensor_doubt: str = ""
    """Why the sensor's columns are only a guess, or an empty string."""
    text_value_columns: tuple[int, ...] = ()
    """The measurement columns that the user has chosen although most of their values are not numbers."""

    def find_unit_column(self, value_index: int) -> int | None:
        """Return the column with the unit of a value column.

        A unit column belongs to one value: the nearest to its left, or to its right if each unit precedes a value.
        """
        follows_values = all(index - 1 in self.measurement_columns for index in self.unit_columns)
        precedes_values = all(index + 1 in self.measurement_columns for index in self.unit_columns)
        if precedes_values and not follows_values:
            return value_index - 1 if value_index - 1 in self.unit_columns else None
        numeric_columns = (*self.measurement_columns, *self.unmapped_numeric_columns, *self.suffixed_number_columns)
        following = min(
            (index for index in (*numeric_columns, *self.unit_columns) if index > value_index), default=None
        )
        if following in self.unit_columns:
            return following
        is_only_value = len(self.measurement_columns) == 1 and not self.suffixed_number_columns
        return self.unit_columns[0] if is_only_value and self.unit_columns else None


def detect_column_roles(
    sheet: CsvSample,
    time_indexes: Sequence[int],
    sensor_columns: tuple[int, ...] | None = None,
    *,
    chosen_value_columns: tuple[int, ...] = (),
    value_member_columns: tuple[int, ...] = (),
    has_sensor_per_column: bool = False,
) -> ColumnRoles:
    """Guess which CSV columns hold measurements, units, the sensor and the observed property.

    The time columns in `time_indexes` are skipped. `sensor_columns` are guessed only if they are None.

    `chosen_value_columns` are the columns that the user has chosen. They become measurement columns whatever they
    contain, in addition to the guessed ones. But if another column names the property, a single chosen column replaces
    the guess. `value_member_columns` are the columns whose JSON path ends with `value`, which their labels do not show.
    With `has_sensor_per_column`, a row that names its property has a value for each sensor.
    """
    sensor_doubt = ""
    tags = _find_influxdb_tags(sheet) if sensor_columns is None else ()
    if tags := tuple(index for index in tags if index not in chosen_value_columns):
        sensor_columns = tags
        sensor_doubt = "the tags of an InfluxDB series name its sensor"
    elif sensor_columns is None and TITLE_FIELD in sheet.column_names:
        sensor_columns = sheet.find_columns([TITLE_FIELD])
        sensor_doubt = "the file has several tables, and the title of each names its sensor"
    candidates = [
        index
        for index in range(len(sheet.column_names))
        if index not in (*time_indexes, *(sensor_columns or ()))
        and (any(sheet.column_cells(index)) or _is_late_value_or_unit_column(sheet, index))
    ]
    guessed_value_columns = {index for index in candidates if _is_measurement_column(sheet, index)}
    values = tuple(sorted(guessed_value_columns.union(chosen_value_columns)))
    texts = [
        index
        for index in candidates
        if index not in values
        and not sheet.column_names[index].startswith("column ")
        and not has_times_of_day(sheet, index)
    ]
    property_column = _find_property_column(sheet, texts)
    if len(chosen_value_columns) > 1 and not has_sensor_per_column:
        property_column = None  # A row that names its property has only one value.
    empty = [index for index in range(len(sheet.column_names)) if _is_empty_measurement_column(sheet, index)]
    mapped_values = values
    if property_column is not None and not has_sensor_per_column:
        mapped_values = chosen_value_columns or _guess_single_value_column(sheet, values, empty, value_member_columns)
    units = tuple(index for index in texts if _UNIT_HEADER_REGEX.fullmatch(sheet.column_names[index]))
    if sensor_columns is None:
        sensor = find_sensor_column(sheet, texts, time_indexes, () if property_column is None else (property_column,))
        sensor_columns = () if sensor is None else (sensor,)
        sensor_doubt = "from the column's name"
    if property_column is None and sensor_columns and len(values) == 1:
        property_column = _find_distinguishing_column(
            sheet,
            (*time_indexes, *sensor_columns),
            [
                index
                for index in texts
                if index not in units and not is_sensor_or_place_header(sheet.column_names[index])
            ],
        )
    property_columns: tuple[int, ...] = () if property_column is None else (property_column,)
    if (
        property_columns
        and "_measurement" in sheet.column_names
        and sheet.column_names[property_columns[0]] == "_field"
    ):
        measurement_index = sheet.column_names.index("_measurement")
        if len(sheet.distinct_column_cells(measurement_index)) > 1:
            property_columns = (measurement_index, *property_columns)
    numbers_with_suffix = tuple(
        index
        for index in texts
        if all(map(NUMBER_WITH_SUFFIX_REGEX.fullmatch, filter(None, sheet.column_cells(index))))
    )
    used = {*values, *mapped_values, *units, *numbers_with_suffix, *empty, *sensor_columns, *property_columns}
    return ColumnRoles(
        mapped_values,
        units,
        sensor_columns,
        property_columns,
        numbers_with_suffix,
        unmapped_numeric_columns=tuple(index for index in values if index not in mapped_values),
        empty_columns=tuple(index for index in empty if index not in values) if property_column is None else (),
        unused_columns=tuple(index for index in candidates if index not in used),
        missing_value_codes=_detect_missing_value_codes(
            [sheet.distinct_column_cells(index) for index in mapped_values]
        ),
        sensor_doubt=sensor_doubt,
        text_value_columns=tuple(
            index
            for index in chosen_value_columns
            if index not in guessed_value_columns and _has_mostly_text(sheet, index)
        ),
    )


def has_times_of_day(sheet: CsvSample, index: int) -> bool:
    """Return whether most cells of a column are times of day, unless its header says that they name sensors."""
    if is_sensor_or_place_header(sheet.column_names[index]):
        return False
    cells = list(filter(None, sheet.column_cells(index)))
    if is_time_of_day_header(sheet.column_names[index]) and all(map(str.isdigit, cells)):
        return bool(cells)
    return 2 * sum(map(is_time_of_day, cells)) > len(cells)


def _find_property_column(sheet: CsvSample, text_columns: Sequence[int]) -> int | None:
    """Return the column whose header says that it names the quantity of each row, or None."""
    names = sheet.column_names
    indexes = [index for index in text_columns if _PROPERTY_HEADER_REGEX.fullmatch(names[index])]
    if any(_VALUE_WORD_REGEX.search(split_header(name)) for name in names):
        indexes += [index for index in text_columns if _PROPERTY_ID_HEADER_REGEX.fullmatch(names[index])]
    return indexes[0] if indexes else None


def _guess_single_value_column(
    sheet: CsvSample,
    numeric_columns: tuple[int, ...],
    empty_columns: Sequence[int],
    value_member_columns: Sequence[int],
) -> tuple[int, ...]:
    """Return the column with the value of rows that name their property, or an empty tuple if there is none."""
    # Prefer a column named "value" even if it is empty: a sensor may be down at first while its detection limit has
    # numbers.
    preferred = [
        index
        for index in (*numeric_columns, *empty_columns)
        if _VALUE_HEADER_REGEX.fullmatch(sheet.column_names[index])
    ]
    preferred += [index for index in value_member_columns if index in numeric_columns]
    # The label of `result.value` is `result`, which is not the header of a measurement.
    preferred += [
        index for index in value_member_columns if any(map(NUMBER_REGEX.fullmatch, sheet.column_cells(index)))
    ]
    return (*preferred, *numeric_columns)[:1]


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


def _find_influxdb_tags(sheet: CsvSample) -> tuple[int, ...]:
    """Return the columns of an export of InfluxDB that have a tag in every row."""
    if not {"_time", "_value"} <= set(sheet.column_names):
        return ()
    return tuple(
        index
        for index, name in enumerate(sheet.column_names)
        if not name.startswith(("_", "column "))
        and name not in ("result", "table")
        and not _UNIT_HEADER_REGEX.fullmatch(name)
        and all(sheet.distinct_column_cells(index))
    )


def _find_distinguishing_column(sheet: CsvSample, key_indexes: Sequence[int], candidates: Sequence[int]) -> int | None:
    """If most rows share their key with another row, return the column of recurring names that tells them apart."""
    rows = sheet.first_data_rows

    def count_distinct(*indexes: int) -> int:
        return len({tuple(row[index] for index in indexes) for row in rows})

    if count_distinct(*key_indexes) > 0.75 * len(rows):
        return None
    return next(
        (index for index in candidates if count_distinct(index) < count_distinct(*key_indexes, index) == len(rows)),
        None,
    )


def find_unit_suffix(cells: Iterable[str]) -> str:
    """Return the one unit that follows the numbers of a column, or an empty string."""
    suffixes = {split_unit_suffix(cell)[1] for cell in cells} - {""}
    return suffixes.pop() if len(suffixes) == 1 else ""


def is_missing_value_marker(cell: str) -> bool:
    """Return whether a cell has a marker that means "no value" in any numeric column."""
    return bool(_MISSING_VALUE_TEXT_REGEX.fullmatch(cell))


def _is_empty_measurement_column(sheet: CsvSample, index: int) -> bool:
    name = sheet.column_names[index]
    may_hold_values = not name.startswith("column ") and not _NON_MEASUREMENT_HEADER_REGEX.fullmatch(name)
    is_empty = all(map(is_missing_value_marker, sheet.column_cells(index)))
    return may_hold_values and is_empty and not _is_late_value_or_unit_column(sheet, index)


def _is_late_value_or_unit_column(sheet: CsvSample, index: int) -> bool:
    """Return whether a column that starts empty has readings or units later. A late text cannot name every row."""
    is_unit_column = bool(_UNIT_HEADER_REGEX.fullmatch(sheet.column_names[index]))
    return index in sheet.late_cells and (is_unit_column or _is_measurement_column(sheet, index))


def guess_missing_value_code(cells: Sequence[str]) -> str:
    """Return a number such as -200 that may mean "no value": the only negative value, and a multiple of 100.

    Else return "".
    """
    negatives = {number for number in _parse_numbers(cells) if number < 0}
    match = re.fullmatch(r"(-[0-9]+00)(?:\.0*)?", str(min(negatives))) if len(negatives) == 1 else None
    return match[1] if match else ""


def _detect_missing_value_codes(columns: Sequence[Sequence[str]]) -> tuple[Decimal, ...]:
    """Return the numbers, such as -999, that the file uses to mean "no value".

    A code must be certain in one column or suspected in several. -99 and -100 are too often real values.
    """
    suspected = Counter(filter(None, map(guess_missing_value_code, columns)))
    certain = [code for cells in columns for code in find_missing_value_markers(cells)]
    codes = _parse_numbers((*certain, *(code for code, count in suspected.items() if count > 1)))
    return tuple(code for code in codes if code <= -200)


def _parse_numbers(cells: Iterable[str]) -> list[Decimal]:
    return [number for cell in cells if (number := parse_finite_number(cell.replace(",", "."))) is not None]


def _is_measurement_column(sheet: CsvSample, index: int) -> bool:
    name = sheet.column_names[index]
    # Home Assistant has the numbers of one entity below the states of another, such as `on` and `off`.
    is_named_value = bool(_VALUE_HEADER_REGEX.fullmatch(name))
    cells = [
        cell
        for cell in (sheet.distinct_column_cells(index) if is_named_value else sheet.filled_column_cells(index))
        if not is_missing_value_marker(cell) and not _SPREADSHEET_ERROR_REGEX.fullmatch(cell)
    ]
    if is_named_value and any(map(NUMBER_REGEX.fullmatch, cells)):
        return True
    if _NON_MEASUREMENT_HEADER_REGEX.fullmatch(name) or has_ids(name, cells) or not cells or has_row_numbers(cells):
        return False
    if name == "column 1" and sheet.has_header and all(map(str.isdigit, cells)):
        return False  # pandas writes no name above its index.
    if any(map(_NUMERIC_IDENTIFIER_REGEX.fullmatch, cells)):
        return False
    if has_constant_device_id(sheet, index) or has_constant_long_number(sheet, index):
        return False
    if _FLAG_HEADER_REGEX.fullmatch(name) and all(len(cell.lstrip("-")) == 1 for cell in cells):
        return False
    suffix = find_unit_suffix(cells)
    cells = [cell.removesuffix(suffix).strip() for cell in cells]
    non_numeric = [cell for cell in cells if not NUMBER_REGEX.fullmatch(cell)]
    number_count = len(cells) - len(non_numeric)
    has_one_marker_word = (
        len(set(non_numeric)) == 1 and bool(_SINGLE_WORD_REGEX.fullmatch(non_numeric[0])) and number_count > 0
    )
    return number_count > len(cells) / 2 or has_one_marker_word


def find_missing_value_markers(cells: Sequence[str], file_codes: Sequence[Decimal] = ()) -> list[str]:
    """Find the words and numbers, such as -999, that mean "no value" in a column, and return them as TOML values.

    A number counts only if it is far from all measurements. The result is for the column's `nulls` setting.

    `file_codes` from other columns are included if no measurement is near them, because they may occur later
    in this column.
    """
    words = {
        cell
        for cell in cells
        if (_SINGLE_WORD_REGEX.fullmatch(cell) or _SPREADSHEET_ERROR_REGEX.fullmatch(cell))
        and not is_missing_value_marker(cell)
    }
    numbers = _parse_numbers(cells)
    codes = {number for number in numbers if _MISSING_VALUE_CODE_REGEX.fullmatch(str(number))}
    readings = [number for number in numbers if number not in codes and number not in file_codes]
    markers = {code for code in codes if _is_far_from_readings(code, readings)}
    markers |= {code for code in file_codes if all(code < 3 * number for number in readings)}
    return [*(f'"{word}"' for word in sorted(words)), *map(str, sorted(markers))]


def _is_far_from_readings(code: Decimal, readings: Sequence[Decimal]) -> bool:
    if not readings:
        return code < 0 or code >= 999  # A battery can stay at 99 percent.
    return code < 2 * min(readings) if code < 0 else code > 2 * max(map(abs, readings))


def find_extreme_codes(cells: Sequence[str]) -> list[str]:
    """Return the least and the greatest number of a column, if their digits or their size suggest "no value"."""
    numbers = sorted(set(_parse_numbers(cells)))
    has_range = len(numbers) >= _MIN_NUMBERS_FOR_OUTLIERS
    return [
        str(number)
        for number in dict.fromkeys(numbers[:1] + numbers[-1:])
        if _MISSING_VALUE_CODE_REGEX.fullmatch(str(number))
        or (has_range and abs(float(number)) > _MIN_OUTLIER_RATIO * max(-float(numbers[1]), float(numbers[-2])))
    ]
