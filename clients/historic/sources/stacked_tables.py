"""Joins the tables that stand below each other in a CSV file, such as one for each station, into a single table.

    Station: North                    Station: North
    time,temp                         time,temp,wind,$title
    2024-01-01,3            =>        2024-01-01,3,,North
    Station: South
    time,wind,temp
    2024-01-01,9,4                    2024-01-01,4,9,South

The joined table has the columns of all tables, and each table's title in the column `$title`. Every row stays on its
line, so messages have the line numbers of the original. A line that is neither a row nor part of a heading is copied
too, so that the reader rejects and reports it.

A header is a line that names the time columns. If the file repeats its header, a table starts at each header, and its
title is in the lines above (see `_choose_title`). If the file has only one header, a table starts at each line that has
nothing but a text in its first cell.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from itertools import chain, islice
from pathlib import Path
from typing import IO, Any, Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import TITLE_FIELD, MappingSource
from triplewire.clients.historic.unit_lines import is_unit_line

from .csv_layout import (
    MAX_PREAMBLE_LINES,
    WHITESPACE_DELIMITER,
    ExpectedColumns,
    create_csv_reader,
    detect_checked_layout,
    make_unique_column_names,
)
from .csv_text import read_csv_lines
from .unpacked import remove_compression_suffix

_SENSOR_LABEL_REGEX: Final = re.compile(
    r"(?i)[#\s]*(?:station|site|sensor|device|logger|meter|location)(?:[ _]?(?:name|id|no\.?|number|code))?\s*[:=]?"
)
_TIME_START_REGEX: Final = re.compile(r"[0-9]+[-./: ][0-9A-Za-z]+[-./: ][0-9]|[0-9]{4}-[0-9]{2}$|[0-9]{8}")
_NUMBER_REGEX: Final = re.compile(r"[+-]?[0-9][0-9.,]*(?:[eE][+-]?[0-9]+)?")
_DIGIT_REGEX: Final = re.compile(r"[0-9]")


class _LineKind(Enum):
    PREAMBLE = auto()  # above the first header
    HEADER = auto()
    UNITS = auto()
    ROW = auto()
    HEADING = auto()  # a blank line, or one that belongs to the title of a later table


@dataclass(frozen=True, slots=True)
class StackedTable:
    """The columns and the title of one table of a file."""

    columns: tuple[str, ...] = ()
    title: str = ""
    is_titled_by_label: bool = False
    """Whether the title follows a label such as `Station:`."""


@dataclass(frozen=True, slots=True)
class _Line:
    """A CSV record, whose `text` may span several lines. `cells` is empty if the record cannot be parsed."""

    text: str
    cells: tuple[str, ...]
    kind: _LineKind = _LineKind.ROW
    table: StackedTable = StackedTable()


def find_labeled_sensor_name(cells: Sequence[str]) -> str:
    """Return the name in a line such as `Station: North` or `Site Name,,North`, or an empty string."""
    filled = [cell.strip() for cell in cells if cell.strip()]
    if len(filled) == 1:
        filled = re.split(r"\s*[:=]\s*", filled[0], maxsplit=1)
    return " ".join(filled[1].split()) if len(filled) == 2 and _SENSOR_LABEL_REGEX.fullmatch(filled[0]) else ""


class StackedTables:
    """The tables of one local CSV file. `expected` has the columns by which their headers are recognized.

    Raises:
        SourceError: The file cannot be read, or has no header with the expected columns. The methods raise it too.
    """

    def __init__(self, path: Path, source: MappingSource, expected: ExpectedColumns) -> None:
        if not source.header:
            raise SourceError(f"{source.name}: {TITLE_FIELD} needs a header: remove header = false")
        self._path = path
        self._names = expected.names - {TITLE_FIELD}
        self._source = source
        head = "".join(islice(self._read_text(), MAX_PREAMBLE_LINES)).encode(errors="surrogateescape")
        layout = detect_checked_layout(
            head.decode(errors="replace"), source, replace(expected, names=self._names), str(path)
        )
        self._source = replace(source, delimiter=layout.delimiter)
        named_columns = {name for name in self._names & set(layout.columns) if not name.startswith("column ")}
        self._time_columns = sorted(expected.time_column_names & set(layout.columns))
        self._required_columns = (named_columns & expected.time_column_names) or named_columns
        self._has_repeated_header = len(list(islice(filter(self._parse_header, self._read_lines()), 2))) > 1

    def read_times(self) -> Iterator[tuple[StackedTable, tuple[str, ...]]]:
        """Yield the table and the time cells of each row."""
        for line in self._classify_lines():
            if line.kind is _LineKind.ROW and self._is_row(line.cells, line.table.columns):
                yield line.table, self._find_time_cells(line.cells, line.table.columns)

    def write_joined_table(self, target: Path) -> None:
        """Write all tables as one, in UTF-8 and with the file's delimiter."""
        columns = self._collect_columns()
        header_count = 0
        with target.open("w", encoding="utf-8", errors="surrogateescape", newline="") as output:
            writer = self._create_writer(output)
            for line in self._classify_lines():
                header_count += line.kind is _LineKind.HEADER
                if line.kind is _LineKind.PREAMBLE or (line.kind is _LineKind.ROW and not line.cells):
                    output.write(line.text)
                elif line.kind is _LineKind.ROW:
                    writer.writerow(self._align_cells(line, columns, line.table.title))
                elif line.kind is _LineKind.HEADING or header_count > 1:
                    output.write("\n" * line.text.count("\n") or "\n")
                elif line.kind is _LineKind.HEADER:
                    writer.writerow([*columns, TITLE_FIELD])
                else:
                    writer.writerow(self._align_cells(line, columns, ""))

    def _align_cells(self, line: _Line, columns: Sequence[str], title: str) -> list[str]:
        """Return the cells of a line in the joined table. A line with too few or too many cells stays invalid."""
        own_columns = line.table.columns
        is_short = len(line.cells) < len(own_columns)
        expected = ExpectedColumns(self._names)
        if is_short and len(line.cells) < expected.count_required_cells(own_columns, self._source.delimiter):
            return list(line.cells)
        if len(line.cells) > len(own_columns):
            return [*line.cells, *[""] * (len(columns) + 1 - len(own_columns))]
        cells = dict(zip(own_columns, line.cells, strict=False))
        return [*(cells.get(name, "") for name in columns), title]

    def _collect_columns(self) -> list[str]:
        """Return the columns of all tables, and check that the tables agree on their units."""
        columns: dict[str, None] = {}
        units: dict[tuple[str, int], str] = {}
        unit_line_number = 0
        for line in self._classify_lines():
            if line.kind is _LineKind.HEADER:
                columns |= dict.fromkeys(line.table.columns)
                unit_line_number = 0
            elif line.kind is _LineKind.UNITS:
                unit_line_number += 1
                for name, unit in zip(line.table.columns, line.cells, strict=False):
                    if unit and name in self._names and units.setdefault((name, unit_line_number), unit) != unit:
                        raise SourceError(
                            f"{self._path.name}: below {name!r}, one table has {units[name, unit_line_number]!r} and "
                            f"the table {line.table.title!r} has {unit!r}: save that table as a separate file"
                        )
        return list(columns)

    def _create_writer(self, output: IO[str]) -> Any:
        is_aligned = self._source.delimiter == WHITESPACE_DELIMITER
        return csv.writer(
            output,
            delimiter=" " if is_aligned else self._source.delimiter,
            quotechar=self._source.quote or None,
            quoting=csv.QUOTE_NONE if not self._source.quote else csv.QUOTE_ALL if is_aligned else csv.QUOTE_MINIMAL,
            escapechar=None if self._source.quote else "\\",
            lineterminator="\n",
        )

    def _classify_lines(self) -> Iterator[_Line]:
        """Yield every line in order, with its kind and its table."""
        table = StackedTable()
        has_rows = False
        pending: list[_Line] = []  # The lines since the last row or header. What follows them decides their kind.
        for line in self._read_lines():
            if columns := self._parse_header(line):
                title_line = _choose_title(pending)
                for other in pending:
                    is_row = other is not title_line and _may_be_broken_row(other)
                    kind = _LineKind.ROW if is_row else _LineKind.HEADING
                    yield replace(other, kind=kind if table.columns else _LineKind.PREAMBLE, table=table)
                table = _start_table(columns, title_line)
                yield replace(line, kind=_LineKind.HEADER, table=table)
                pending = []
                has_rows = False
            elif table.columns and self._is_row(line.cells, table.columns):
                for other in pending:
                    is_row = has_rows or not other.cells or self._has_reading(other.cells, table.columns)
                    kind = _LineKind.ROW if is_row else _LineKind.UNITS
                    if _is_blank(other):
                        kind = _LineKind.HEADING
                    elif not self._has_repeated_header and _is_title_without_header(other.cells):
                        kind = _LineKind.HEADING
                        table = _start_table(table.columns, other)
                    yield replace(other, kind=kind, table=table)
                yield _Line(line.text, line.cells, _LineKind.ROW, table)
                pending = []
                has_rows = True
            else:
                pending.append(line)
        for line in pending:
            yield replace(line, kind=_LineKind.HEADING if _is_blank(line) else _LineKind.ROW, table=table)

    def _parse_header(self, line: _Line) -> tuple[str, ...]:
        """Return the column names if the line is a header, and otherwise an empty tuple."""
        if not line.cells or any(map(_TIME_START_REGEX.match, line.cells)):
            return ()
        columns = make_unique_column_names(line.cells, self._names)
        return columns if self._required_columns <= set(columns) and self._names & set(columns) else ()

    def _find_time_cells(self, cells: Sequence[str], columns: Sequence[str]) -> tuple[str, ...]:
        return tuple(cell for name, cell in zip(columns, cells, strict=False) if name in self._time_columns)

    def _is_row(self, cells: Sequence[str], columns: Sequence[str]) -> bool:
        """Return whether the cells have a time, unlike a title such as `Station 12`."""
        times = self._find_time_cells(cells, columns)
        if any(map(_TIME_START_REGEX.match, times)):
            return True
        return (
            all(map(_DIGIT_REGEX.search, times))
            and sum(map(bool, cells)) > 1
            and any(map(_NUMBER_REGEX.fullmatch, cells))
        )

    def _has_reading(self, cells: Sequence[str], columns: Sequence[str]) -> bool:
        """Return whether a line has a number in a mapped column, as a row with a damaged time does."""
        mapped_cells = (cell for name, cell in zip(columns, cells, strict=False) if name in self._names)
        return any(map(_NUMBER_REGEX.fullmatch, mapped_cells)) and not is_unit_line(cells)

    def _read_lines(self) -> Iterator[_Line]:
        source = self._source
        options: dict[str, Any] = {"quotechar": source.quote} if source.quote else {"quoting": csv.QUOTE_NONE}
        consumed: list[str] = []

        def consume(texts: Iterable[str]) -> Iterator[str]:
            for text in texts:
                consumed.append(text)
                yield text

        texts = self._read_text()
        for first_text in texts:
            consumed[:] = [first_text]
            # Without `multiline`, an unclosed quote must spoil only its own line.
            record = chain([first_text], consume(texts if source.multiline else ()))
            try:
                cells = next(create_csv_reader(record, source.delimiter, skipinitialspace=True, strict=True, **options))
            except csv.Error:
                yield _Line("".join(consumed), ())
            else:
                yield _Line("".join(consumed), tuple(map(str.strip, cells)) or ("",))

    def _read_text(self) -> Iterator[str]:
        return read_csv_lines(self._path, self._source.encoding, "surrogateescape")


def _start_table(columns: tuple[str, ...], title_line: _Line | None) -> StackedTable:
    cells = () if title_line is None else title_line.cells
    name = find_labeled_sensor_name(cells)
    return StackedTable(columns, name or " ".join(" ".join(cells).split()), is_titled_by_label=bool(name))


def _is_blank(line: _Line) -> bool:
    return bool(line.cells) and not any(line.cells)


def _may_be_broken_row(line: _Line) -> bool:
    """Return whether a line above a header cannot be parsed, or has a number and more than a name and a value."""
    filled = list(filter(None, line.cells))
    return not line.cells or (len(filled) > 2 and any(map(_NUMBER_REGEX.fullmatch, filled)))


def _choose_title(lines: Sequence[_Line]) -> _Line | None:
    """Choose the title among the lines above a header, up to the next blank line.

    It is the nearest line with a label such as `Station:`, or else the nearest with a single text, or else the nearest.
    """
    paragraph: list[_Line] = []
    for line in reversed(lines):
        if any(cell.strip("-=_*#") for cell in line.cells):
            paragraph.append(line)
        elif paragraph and _is_blank(line):
            break

    def rank(line: _Line) -> tuple[bool, bool]:
        is_single_text = sum(map(bool, line.cells)) == 1 and ": " not in "".join(line.cells)
        return bool(find_labeled_sensor_name(line.cells)), is_single_text

    return max(paragraph, key=rank, default=None)


def _is_title_without_header(cells: Sequence[str]) -> bool:
    return bool(cells and cells[0] and not any(cells[1:])) or bool(find_labeled_sensor_name(cells))


def join_tables(
    files: Sequence[Path], source: MappingSource, expected: ExpectedColumns, folder: Path
) -> tuple[Path, ...]:
    """Write the joined tables of each file into `folder`, and return the new files, which keep their `$file`.

    Raises:
        SourceError: A file cannot be read, lacks the expected columns, or has tables with different units.
    """
    targets = []
    for number, file in enumerate(files):
        name = remove_compression_suffix(file.name)
        # Files from different folders may have the same name.
        target = folder / name if not (folder / name).exists() else folder / f"{name}-{number}" / name
        target.parent.mkdir(exist_ok=True)
        StackedTables(file, source, expected).write_joined_table(target)
        targets.append(target)
    return tuple(targets)
