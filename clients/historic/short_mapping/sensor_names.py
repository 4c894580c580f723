"""Finds the names that a file offers for its sensor outside its columns: above the table, and in its own name."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from triplewire.clients.historic.plan import FILE_NAME_FIELD
from triplewire.clients.historic.sources.spreadsheets import SPREADSHEET_SUFFIXES
from triplewire.clients.historic.sources.stacked_tables import find_labeled_sensor_name
from triplewire.clients.historic.sources.unpacked import build_file_name_cell

from .corrections import DraftCorrections
from .id_columns import split_header
from .roles import ColumnRoles
from .sheet import CsvSample

_SERIAL_LABEL_REGEX: Final = re.compile(r"(?:\w+ )?(?:serial(?: ?n\w*)?|s ?n|seriennummer)")


@dataclass(frozen=True, slots=True)
class SensorNames:
    """The sources of a sensor's name other than columns, and the one that a draft uses.

    Attributes:
        above_table: The serial numbers, and then the names of devices and sites, in the lines above the table.
        guess: The name for the only sensor of a file, unless the user gives another.
        constant: The name of the sensor of all rows, or an empty string if the rows have different sensors.
        uses_file_names: Whether each of several files is named after its sensor.
    """

    above_table: tuple[str, ...]
    guess: str
    constant: str
    has_several_files: bool
    uses_file_names: bool


def find_sensor_names(sheet: CsvSample, path: Path, roles: ColumnRoles, corrections: DraftCorrections) -> SensorNames:
    """Find the names for the sensor of the file or folder `path`."""
    above_table = _list_names_above_table(sheet)
    guess = above_table[0] if above_table else build_file_name_cell(path if path.exists() else sheet.files[0])
    is_one_workbook = path.suffix.lower() in SPREADSHEET_SUFFIXES and path.is_file()
    has_several_files = len(sheet.files) > 1 and not is_one_workbook
    if corrections.sensor_columns is None:
        uses_file_names = has_several_files and not roles.sensor_columns
    else:
        uses_file_names = FILE_NAME_FIELD in corrections.sensor_columns
    has_one_sensor = not (roles.sensor_columns or uses_file_names or corrections.sensor_per_column)
    constant = (corrections.sensor_name or guess) if has_one_sensor else ""
    return SensorNames(above_table, guess, constant, has_several_files or uses_file_names, uses_file_names)


def _list_names_above_table(sheet: CsvSample) -> tuple[str, ...]:
    records = sheet.split_lines(sheet.lines_above_data)
    serials, names = [], []
    for record in records[: sheet.find_header_index(records)]:
        names.append(find_labeled_sensor_name(record))
        cells = [part.strip() for cell in record for part in re.split("[:=]", cell, maxsplit=1) if part.strip()]
        if len(cells) > 1 and _SERIAL_LABEL_REGEX.fullmatch(split_header(cells[0])):
            serials += [cell for cell in cells[1:] if re.search("[0-9]", cell)]
    return tuple(dict.fromkeys(filter(None, (*serials, *names))))
