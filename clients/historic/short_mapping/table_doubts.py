"""The doubts of a draft about its header, about columns without names, and about the name of the sensor."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from triplewire.clients.historic.sources.header_lines import TIME_NAME_REGEX

from .cell_kinds import NUMBER_REGEX, has_time_cell
from .corrections import DraftCorrections
from .draft_doubts import HEADER_SUBJECT, VALUES_SUBJECT, Answer, Doubt
from .drafted_times import has_only_dates
from .header_choice import may_be_header
from .row_keys import RowKey
from .sheet import CsvSample

_DEVICE_LABEL_REGEX: Final = re.compile(r"(?i)\W*(?:device|logger)\W*")
_SERIAL_LABEL_REGEX: Final = re.compile(r"(?i)\W*serial[ _]?(?:number|no)?\W*")


def doubt_header(sheet: CsvSample, key: RowKey, corrections: DraftCorrections) -> Doubt | None:
    """Return a doubt if the chosen header has a number or a date as a name, and no name of a time above the times."""
    if key.times is None or corrections.header_line is not None or corrections.named_columns:
        return None
    records = sheet.split_lines(sheet.lines_above_data)
    index = sheet.find_header_index(records)
    time_name = sheet.column_names[key.times.indexes[0]]
    if index is None or time_name.startswith("column ") or TIME_NAME_REGEX.search(time_name):
        return None
    if not has_time_cell(records[index]) and not any(map(NUMBER_REGEX.fullmatch, records[index])):
        return None
    other_indexes = [other for other, record in enumerate(records) if other != index and may_be_header(record)]
    answers = [
        Answer(
            f"line {each + 1}, {', '.join(filter(None, records[each]))[:60]!r}",
            {"header_line": each + 1},
            ("--header-line", str(each + 1)),
        )
        for each in (index, *other_indexes[-1:])
    ]
    answers.append(Answer("none", {"header_line": 0}, ("--header-line", "0")))
    return Doubt(HEADER_SUBJECT, "the line with the names of the columns can be", tuple(answers))


def doubt_unnamed_columns(
    sheet: CsvSample, value_columns: Sequence[str], corrections: DraftCorrections
) -> Doubt | None:
    """Return a doubt if a file without a header has several columns of numbers, which may be counters, IDs or times."""
    if sheet.has_header or sheet.has_rebuilt_header or corrections.value_columns is not None or len(value_columns) < 2:
        return None
    row = dict(zip(sheet.column_names, sheet.first_data_rows[0], strict=False))
    numbers = ", ".join(row.get(name, "").strip() for name in value_columns)
    answers = (
        Answer("all readings", {"value_columns": tuple(value_columns)}),
        *(
            Answer(f"a reading only in {name!r}", {"value_columns": (name,)}, ("--column", name))
            for name in value_columns[:1]
        ),
    )
    return Doubt(VALUES_SUBJECT, f"the columns have no names, so the numbers {numbers:.80} can be", answers)


def doubt_unnamed_sensor(sheet: CsvSample, key: RowKey, corrections: DraftCorrections) -> Doubt | None:
    """Return a doubt if the rows of a date differ in numbers without a name, which may be their times of day."""
    times, index = key.times, key.roles.sensor_columns[0]
    name, example = sheet.column_names[index], sheet.column_cells(index)[0]
    if times is None or corrections.sensor_columns or corrections.time_columns or len(times.indexes) > 1:
        return None
    if not name.startswith("column ") or not example.isdigit() or not has_only_dates(sheet, times):
        return None
    date_name = sheet.column_names[times.indexes[0]]
    answers = (
        Answer("a sensor", {"sensor_columns": (name,)}, ("--sensor-column", name)),
        Answer(
            "a time of day", {"time_columns": (date_name, name)}, ("--time-column", date_name, "--time-column", name)
        ),
    )
    return Doubt("sensor", f"the rows of a date differ in {name!r}, so {example} can be", answers)


def doubt_device_name(sheet: CsvSample, name: str) -> Doubt | None:
    """Return a doubt if `name` is that of a device that also has a serial number, and so may be only its model."""
    metadata = sheet.metadata_above_header
    is_device = any(value == name and _DEVICE_LABEL_REGEX.fullmatch(label) for label, value in metadata)
    serial = next((value for label, value in metadata if _SERIAL_LABEL_REGEX.fullmatch(label)), "")
    if not is_device or serial in ("", name):
        return None
    answers = tuple(
        Answer(f"the {kind} {text!r:.60}", {"sensor_name": text, "sensor_columns": ()}, ("--sensor", text))
        for kind, text in (("device", name), ("serial number", serial))
    )
    return Doubt("sensor", "the name of the sensor can be", answers)
