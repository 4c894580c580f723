"""Compares the start of each CSV file with the mapping, for both engines. A contradiction is a doubt (`doubts.py`)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Final

from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.unit_lines import is_unit_line

from .csv_layout import CsvLayout, ExpectedColumns
from .offset_check import OffsetCheck, read_row_time
from .unit_check import describe_contradicting_units

_MAX_DOUBTS: Final = 10
_WORD_REGEX: Final = re.compile(r"[^\W\d_]{2}")
_DATE_REGEX: Final = re.compile(r"[0-9]{1,4}[-./][0-9]{1,2}[-./][0-9]{2,4}")


class FileDoubts:
    """A collector of the doubts about the files of one source."""

    def __init__(self, source: MappingSource, expected: ExpectedColumns) -> None:
        self._source = source
        self._expected = expected
        self._offset_check = OffsetCheck(expected, source.origins)
        self._header_doubts: list[str] = []

    def add_file(self, file: Path, layout: CsvLayout) -> None:
        """Check the zone, the units and the columns of a file, and the choice of its header."""
        self._offset_check.add_file(file, layout)
        name = self._source.origins.find_short_name(file)
        doubts = (*self._doubt_units(layout), *self._doubt_columns(layout), *self._doubt_header(layout))
        self._header_doubts += [f"{name}: {doubt}" for doubt in doubts]

    def describe(self) -> list[str]:
        """Return the first doubts about the files that were added."""
        return [*self._offset_check.describe_contradictions(), *sorted(self._header_doubts)[:_MAX_DOUBTS]]

    def _doubt_units(self, layout: CsvLayout) -> Iterator[str]:
        header = layout.header
        lines = [*layout.preamble_cells, *list(zip(*header.columns, strict=True))[header.main + 1 :]]
        columns = layout.columns[: len(header.columns)]
        return describe_contradicting_units(lines, columns, self._expected.units, next(iter(layout.first_rows), ()))

    def _doubt_columns(self, layout: CsvLayout) -> Iterator[str]:
        header = layout.header
        for index in layout.renamed_columns:
            yield (
                f"the column {header.labels[index]!r} would be read as {layout.columns[index]!r}. If that is right, "
                "name the column in `value` without its status or total, and keep the `property`"
            )
        names = [cells[header.main] for cells in header.columns]
        needed = header.select_needed_lines(range(len(names)), header.main)
        keys = [[cells[at] for at in needed] for cells in header.columns]
        for name, key, label, earlier in zip(names, keys, layout.labels, self._source.expected_header, strict=False):
            # Only the position tells such columns apart, and other numbers can mean other heights or devices.
            if keys.count(key) > 1 and earlier != name and re.findall(r"\d+", label) != re.findall(r"\d+", earlier):
                yield (
                    f"the column {label!r} would be read as {earlier!r}. If they differ, draft a mapping for this "
                    f"file. If not, write expected_header = {json.dumps(layout.labels, ensure_ascii=False):.1000}"
                )

    def _doubt_header(self, layout: CsvLayout) -> Iterator[str]:
        """Yield a doubt if a line of names between the header and the first valid row may be the real header."""
        if not self._source.header or not self._expected.times or not layout.preamble_cells:
            return
        names = [cells[layout.header.main] for cells in layout.header.columns]
        lines = [*layout.stray_rows, *takewhile(lambda row: not self._has_time(row, layout), layout.first_rows)]
        if len(lines) == len(layout.stray_rows) + len(layout.first_rows):
            return  # No row is valid, so the rejections stop the import.
        if any(map(_DATE_REGEX.match, self._expected.time_column_names)):
            lines += layout.preamble_cells[-1:]  # A line with the period of the export was taken for the header.
        for line in lines:
            if _has_only_names(line, layout, self._expected) and [cell.strip() for cell in line] != names:
                yield (
                    f"the columns are named by the line {_quote(names)}, but the line {_quote(line)} below it may be "
                    "the header. If it is, write its names into the mapping. If not, remove that line from the file"
                )
                return

    def _has_time(self, row: Sequence[str], layout: CsvLayout) -> bool:
        cells = dict(zip(layout.columns, map(str.strip, row), strict=False))
        return any(read_row_time(cells, time, time_format) for time, time_format in self._expected.times)


def _has_only_names(line: Sequence[str], layout: CsvLayout, expected: ExpectedColumns) -> bool:
    """Return whether a line has different words in the column of the time and in another mapped column."""
    cells = {name: cell.strip() for name, cell in zip(layout.columns, line, strict=False) if name in expected.names}
    words = {name: cell for name, cell in cells.items() if _WORD_REGEX.search(cell) and not cell[0].isdigit()}
    has_names = len(set(words.values())) > 1 and bool(words.keys() & expected.time_column_names)
    return has_names and len(words) == sum(map(bool, cells.values())) and not is_unit_line(line)


def _quote(cells: Sequence[str]) -> str:
    return repr(", ".join(filter(None, map(str.strip, cells)))[:100])
