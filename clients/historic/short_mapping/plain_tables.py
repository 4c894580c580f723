"""Decides whether a table is *plain*. For any other table, the user must confirm the roles of the columns.

No file proves what its columns mean, so only two shapes are imported without a question:

- A *wide* table has a time, at most one column that names the sensor, and numbers that all become quantities.
- A *long* table has a time, a sensor, a quantity, one value, and perhaps a unit.

Both may also have columns that never change, which are left out. A role that the user has stated is never in doubt.
If a file is imported wrongly without a question, narrow these shapes. A better proposal (`roles.py`) is no remedy.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from triplewire.broker.values.listings import shorten_listing
from triplewire.clients.historic.clocks import read_clock
from triplewire.clients.historic.conflicts import recurs_in_turn
from triplewire.clients.historic.plan import FILE_NAME_FIELD, TITLE_FIELD, TimeFormat

from .cell_kinds import NUMBER_REGEX
from .column_units import find_column_unit
from .corrections import DraftCorrections
from .draft_doubts import ROLES_SUBJECT, Answer, Doubt, ProposedColumn
from .drafted_times import DetectedTimeColumns, detect_format_of_columns, has_only_dates, may_have_other_epoch
from .id_columns import (
    find_iri_column,
    is_device_header,
    is_id_header,
    is_sensor_or_place_header,
    list_sensor_columns,
    split_header,
)
from .missing_values import is_missing_value_marker
from .record_sample import RecordSample
from .roles import QUANTITY_HEADER_REGEX, VALUE_HEADER_REGEX, count_distinct_rows, do_many_rows_share_key
from .row_keys import RowKey, list_value_named_columns
from .sensor_names import SensorNames
from .sheet import CsvSample
from .time_settings import find_time_example

_TIME_FIELD_HEADER_REGEX: Final = re.compile(
    r"ms|msecs?|(?:milli|micro|nano) ?sec\w*|millis|nanos|secs?|seconds?|minutes?|hours?|doy"
    r"|(?:.* )?(?:time|date|datetime|timestamp|epoch|ts)(?: .*)?"
)
_ATTRIBUTE_HEADER_REGEX: Final = re.compile(r"(?i)type|kind|field|property")
_QUANTITY_NAME_REGEX: Final = re.compile(
    r"(?:.* )?(?:te?mp|temperatur\w*|rh|hum|humid\w*|\w*feuchte\w*|press?|pressure|\w*druck|co2|t?voc|pm ?\d+|no2|o3"
    r"|ph|lux|light|noise|power|energy|volt\w*|current|batt\w*|level|flow|rain\w*|wind|speed|moisture) ?\d*(?: .*)?"
)
_MAX_CODES: Final = 10
_MIN_ROWS_PER_CODE: Final = 3
_MAX_QUOTED_NAMES: Final = 8


class _Table:
    """A table with its proposed roles."""

    def __init__(self, sheet: CsvSample, key: RowKey, corrections: DraftCorrections) -> None:
        self._sheet = sheet.with_plain_names()
        self._names = sheet.column_names
        self._labels = self._sheet.column_names
        self._key = key
        self._roles = key.roles
        self._corrections = corrections
        ignored = sheet.find_stated_columns(corrections.ignored_columns)
        self._left_out = [index for index in key.roles.left_out_columns if index not in ignored and self._cells(index)]

    def explain_why_not_plain(self, sensor: SensorNames) -> Iterator[str]:
        """Yield the reasons why the roles need the user's confirmation. A plain table has none."""
        corrections = self._corrections
        times = self._key.times
        other_times = [index for index in self._key.other_time_columns if index in self._left_out]
        if not times or not self._roles.value_columns:
            yield "no column seems to have values" if times else "no column seems to have the times"
        if times and not corrections.time_columns:
            yield from self._check_times(times, other_times)
        if corrections.sensor_columns is None:
            yield from self._check_sensor(sensor)
        if corrections.quantity_columns is None:
            yield from self._check_quantity()
        if corrections.value_columns is None:
            yield from self._check_values()
        if corrections.unit_columns is None and self._has_doubtful_units():
            yield f"it is not clear to which values the units in {self._quote(self._roles.unit_columns)} belong"
        varying = [index for index in self._left_out if index not in other_times and self._varies(index)]
        if corrections.value_columns is not None:  # The other columns are no values, but one may name the sensor.
            varying = [index for index in varying if index not in self._roles.measurement_columns]
        if varying and None in (corrections.value_columns, corrections.sensor_columns):
            yield f"{self._quote(varying)} would be left out, although the rows may differ there"

    def _check_times(self, times: DetectedTimeColumns, other_indexes: Sequence[int]) -> Iterator[str]:
        if other_indexes:
            yield f"there are also times in {self._quote(other_indexes)}"
        if max(times.indexes) - min(times.indexes) >= len(times.indexes):
            yield f"{self._quote(times.indexes)} may not belong together"
        if len(times.indexes) > 1 and times.format.endswith("y M"):
            yield "no column seems to have the day, so each row would get the first of its month"
        for each in (times, *(detect_format_of_columns(self._sheet, (index,)) for index in other_indexes)):
            if may_have_other_epoch(each, self._labels[each.indexes[0]]) and not self._corrections.time_format:
                text = find_time_example(self._sheet, each.indexes)
                if time := read_clock(text, TimeFormat((each.format,))):
                    yield f"{text} in {self._quote(each.indexes)} is {time:%Y-%m-%d %H:%M} UTC if it is a Unix time"

    def _check_sensor(self, sensor: SensorNames) -> Iterator[str]:
        columns = self._roles.sensor_columns
        indexes = (*columns, *list_sensor_columns(self._sheet, self._left_out))
        candidates = [self._quote([index]) for index in indexes]
        if TITLE_FIELD not in self._names:
            candidates += [f"{name!r:.60} above the table" for name in sensor.above_table]
        if len(candidates) > 1:
            yield f"the sensor can be named by {' or '.join(candidates)}"
        elif indexes and not (columns and self._surely_names_sensor(columns[0])):
            yield f"{self._quote(indexes)} may or may not name the sensor"
        elif columns and self._may_name_quantities(columns[0]):
            yield f"the cells of {self._quote(columns)} may name quantities, and not sensors"
        elif not columns and sensor.has_several_files:
            yield "the files can be of one sensor, or each of another"
        key_indexes = (
            *(self._key.times.all_indexes if self._key.times else ()),
            *columns,
            *self._roles.quantity_columns,
        )
        if self._key.times and self._key.has_conflicts and do_many_rows_share_key(self._sheet, key_indexes):
            yield "many rows have the same time, sensor and quantity"

    def _surely_names_sensor(self, index: int) -> bool:
        label = self._labels[index]
        may_have_readings = not is_id_header(label) and all(map(NUMBER_REGEX.fullmatch, self._cells(index)))
        is_stated = label == TITLE_FIELD or index == find_iri_column(self._sheet)
        return is_stated or (is_device_header(label) and not may_have_readings)

    def _may_name_quantities(self, index: int) -> bool:
        """Return whether a column has a cell such as `temp`, and nothing else says what the values measure."""
        if self._roles.quantity_columns or set(self._roles.value_columns) - set(list_value_named_columns(self._sheet)):
            return False
        return any(_QUANTITY_NAME_REGEX.fullmatch(split_header(cell)) for cell in self._cells(index))

    def _check_quantity(self) -> Iterator[str]:
        columns, values = self._roles.quantity_columns, self._roles.value_columns
        named = [index for index in (*columns, *self._left_out) if QUANTITY_HEADER_REGEX.fullmatch(self._labels[index])]
        is_long = named == list(columns) and set(values) <= set(list_value_named_columns(self._sheet))
        if is_long and any(map(self._may_describe_sensor, columns)):
            is_long = False
        if (columns and not is_long) or (named and not columns and len(self._corrections.value_columns or ()) < 2):
            yield f"{self._quote(dict.fromkeys((*columns, *named)))} may or may not name the quantity"

    def _may_describe_sensor(self, index: int) -> bool:
        """Return whether a column has a name such as `type`, and the same cell in all rows of each sensor."""
        if not _ATTRIBUTE_HEADER_REGEX.fullmatch(self._labels[index]):
            return False
        sensors = self._roles.sensor_columns
        return count_distinct_rows(self._sheet, (*sensors, index)) == count_distinct_rows(self._sheet, sensors)

    def _check_values(self) -> Iterator[str]:
        values = self._roles.value_columns
        unnamed = [index for index in values if self._labels[index].startswith("column ")]
        generic = [index for index in values if VALUE_HEADER_REGEX.fullmatch(self._labels[index])]
        if self._sheet.has_misaligned_header:
            yield "the header has more or fewer names than the rows have cells"
        elif unnamed and (len(values) > 1 or (self._sheet.lines_above_data and self._corrections.header_line != 0)):
            yield f"the file has no name for {self._quote(unnamed)}"
        elif doubtful := [index for index in values if self._may_be_no_reading(index)]:
            yield f"the numbers in {self._quote(doubtful)} may be IDs, codes, places or a part of the time"
        elif generic and not self._roles.quantity_columns and (len(values) > 1 or self._left_out):
            yield f"another column may say what {self._quote(generic)} measures"
        if isinstance(self._sheet, RecordSample) and self._sheet.unread_fields:
            yield f"the fields {_quote_names(self._sheet.unread_fields)} are left out"

    def _may_be_no_reading(self, index: int) -> bool:
        label, cells, times = self._labels[index], self._cells(index), self._key.times
        if _TIME_FIELD_HEADER_REGEX.fullmatch(split_header(label)):
            return True
        if len(self._roles.value_columns) < 2:
            return False
        if recurs_in_turn(self._sheet.column_cells(index)):
            return True
        if not all(map(str.isdigit, cells)):
            return False
        if is_id_header(label) or is_sensor_or_place_header(label) or label.casefold().startswith("id"):
            return True
        if times and times.indexes == (index - 1,) and has_only_dates(self._sheet, times):
            return all(int(cell) <= 24 for cell in cells)  # These can be hours.
        has_few_codes = 1 < len(cells) <= min(_MAX_CODES, len(self._sheet.all_rows) / _MIN_ROWS_PER_CODE)
        return has_few_codes and not find_column_unit(self._sheet, index).symbol

    def _has_doubtful_units(self) -> bool:
        units = self._roles.unit_columns
        if len(units) == 1 == len(self._roles.value_columns):
            return not self._roles.quantity_columns and len(self._cells(units[0])) > 1
        return bool(units) and self._corrections.value_columns is None

    def _varies(self, index: int) -> bool:
        """Return whether a column has several values, or may have in the rows that the sample lacks."""
        sheet = self._sheet
        is_complete = sheet.covers_whole_file and len(sheet.files) < 2 and len(sheet.all_rows) > 1
        return not is_complete or count_distinct_rows(sheet, [index]) > 1

    def _cells(self, index: int) -> list[str]:
        return [cell for cell in self._sheet.distinct_column_cells(index) if not is_missing_value_marker(cell)]

    def _quote(self, indexes: Iterable[int]) -> str:
        return _quote_names([self._names[index] for index in indexes])


def _quote_names(names: Sequence[str]) -> str:
    return ", ".join(shorten_listing(list(map(repr, names)), _MAX_QUOTED_NAMES))


def doubt_roles(sheet: CsvSample, key: RowKey, sensor: SensorNames, corrections: DraftCorrections) -> Doubt | None:
    """Return the question about the roles of all columns, or None if the table is plain or the user has stated them."""
    reasons = list(_Table(sheet, key, corrections).explain_why_not_plain(sensor))
    if not reasons and not corrections.asks_roles:
        return None
    roles, times = key.roles, key.times
    indexes_by_role = {
        "time": times.all_indexes if times else (),
        "sensor": roles.sensor_columns,
        "quantity": roles.quantity_columns,
        "value": roles.value_columns,
        "unit": roles.unit_columns,
        "ignored": roles.left_out_columns,
    }
    names_by_role = {role: [sheet.column_names[index] for index in each] for role, each in indexes_by_role.items()}
    examples = {name: _list_examples(sheet, index) for index, name in enumerate(sheet.column_names)}
    if sensor.has_several_files:
        names_by_role["sensor" if sensor.uses_file_names else "ignored"].insert(0, FILE_NAME_FIELD)
        examples[FILE_NAME_FIELD] = "the name of each file"
    role_by_name = {name: role for role, names in names_by_role.items() for name in names}
    columns = tuple(ProposedColumn(name, example, role_by_name[name]) for name, example in examples.items())
    parts = [f"{_quote_names(names)} as {role}" for role, names in names_by_role.items() if names]
    if sensor.constant:
        parts.append(f"all readings from the sensor {sensor.constant!r}")
    if times is not None and times.zone_column is not None:
        names_by_role["time"].pop()  # A draft finds the zone by itself.
    stated = {f"{role}_columns": tuple(names) for role, names in names_by_role.items()}
    answer = Answer("; ".join(parts), stated | {"asks_roles": False})
    question = "the file does not say what its columns mean" + (f": {'; '.join(reasons)}" if reasons else "")
    return Doubt(ROLES_SUBJECT, question, (answer,), columns, sensor.constant)


def _list_examples(sheet: CsvSample, index: int) -> str:
    cells = [" ".join(cell.split()) for cell in sheet.distinct_column_cells(index)[:3] if cell]
    return " | ".join(cells[: 3 if len("".join(cells)) < 40 else 2])[:60]
