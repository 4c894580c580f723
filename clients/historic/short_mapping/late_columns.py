"""Finds the columns whose first value comes after the first rows, as when a sensor was added later."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from .missing_values import is_missing_value_marker
from .sheet import CsvSample

_MAX_CELLS_PER_COLUMN: Final = 1000


def add_late_columns(sheet: CsvSample) -> CsvSample:
    """Return the sample with the columns that only later files have, and with the first cells of its empty columns.

    All files are read to their end if a named column stays empty.

    Raises:
        SourceError: A file cannot be read to its end.
    """
    headers = map(sheet.read_column_names, sheet.files[1:])
    # A file that shares only one name, such as a list of stations, is not a table of the same kind.
    later_names = (name for header in headers if len(set(header) & set(sheet.column_names)) > 1 for name in header)
    sheet = sheet.add_empty_columns([name for name in dict.fromkeys(later_names) if name not in sheet.column_names])
    cells_by_index: dict[int, list[str]] = {
        index: []
        for index, name in enumerate(sheet.column_names)
        if not name.startswith("column ") and all(map(is_missing_value_marker, sheet.column_cells(index)))
    }
    if not cells_by_index:
        return sheet
    is_sample_complete = sheet.covers_whole_file and len(sheet.files) == 1
    open_indexes = set(cells_by_index)
    for row in sheet.remaining_data_rows if is_sample_complete else sheet.scan_rows():
        for index in [index for index in open_indexes if row[index]]:
            cell = row[index].strip()
            if not is_missing_value_marker(cell):
                cells_by_index[index].append(cell)
                if len(cells_by_index[index]) == _MAX_CELLS_PER_COLUMN:
                    open_indexes.remove(index)
        if not open_indexes:
            break
    return replace(sheet, late_cells={index: tuple(cells) for index, cells in cells_by_index.items() if cells})
