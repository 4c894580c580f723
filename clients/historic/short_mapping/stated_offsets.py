"""Finds the UTC offsets that the files of a sample state above their tables."""

from __future__ import annotations

from collections.abc import Sequence

from triplewire.clients.historic.plan import FILE_NAME_FIELD
from triplewire.clients.historic.sources.unpacked import build_file_name_cell
from triplewire.clients.historic.sources.utc_offsets import find_offsets_above_table

from .sheet import CsvSample


def find_stated_offsets(sheet: CsvSample) -> tuple[str, dict[str, str]]:
    """Find the offsets that the lines above the table state.

    Return the column on which the offset depends, and the offset for each of its values. The column is `$file` or
    that of a place. It is "" if all rows have one offset, and then the only key is "" too. An offset is "" where it
    is unknown.
    """
    if len(sheet.files) > 1:
        offsets = {}
        for file in sheet.files:
            _, file_offsets = _parse_lines(sheet.read_lines_above_data(file), sheet)
            offsets[build_file_name_cell(file)] = file_offsets.get("", "")
        if len(set(offsets.values())) > 1:
            return FILE_NAME_FIELD, offsets
    return _parse_lines(sheet.lines_above_data, sheet)


def _parse_lines(lines: Sequence[str], sheet: CsvSample) -> tuple[str, dict[str, str]]:
    return find_offsets_above_table(sheet.split_lines(lines), sheet.column_names)
