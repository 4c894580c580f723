"""Finds the table in an unknown CSV file: its encoding, delimiter, header and rows.

`find_table` makes that choice for all drafts, of readings and of registers, in the command and in the web interface. A
draft writes the choice into its mapping. The engines then guess nothing: they take the line that has the mapping's
names, by the same `locate_header` (`sources/csv_layout.py`).
"""

from __future__ import annotations

import csv
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from io import StringIO
from itertools import chain, islice, pairwise
from pathlib import Path
from typing import Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.sources.csv_layout import (
    CANDIDATE_DELIMITERS,
    MAX_PREAMBLE_LINES,
    NOT_TEXT_PROBLEM,
    WHITESPACE_DELIMITER,
    ExpectedColumns,
    count_header_matches,
    create_csv_reader,
    drop_final_separator,
    locate_header,
    make_unique_column_names,
    parse_filled_records,
)
from triplewire.clients.historic.sources.csv_text import decode_sample, read_csv_lines
from triplewire.clients.historic.sources.header_lines import Header
from triplewire.clients.historic.sources.spreadsheets import UNCALCULATED_FORMULA
from triplewire.clients.historic.sources.stacked_tables import find_labeled_sensor_name
from triplewire.clients.historic.sources.unpacked import open_source_file
from triplewire.clients.historic.unit_lines import is_unit_line

from .cell_kinds import count_numeric_cells, find_time_cells, has_time_and_number, may_be_data_row
from .corrections import DraftCorrections
from .header_choice import choose_header, find_first_data_row, may_be_header

# Enough for a year of 15-minute values, including the repeated autumn hour.
_MAX_SAMPLE_BYTES: Final = 4 << 20
_MAX_ROWS_FOR_LAYOUT_DETECTION: Final = 1000
_MAX_REGISTER_ROWS: Final = 20_000
_INFLUXDB_HEADER_REGEX: Final = re.compile(r"^,result,table,[^\r\n]*", re.MULTILINE)
_INFLUXDB_ANNOTATION_REGEX: Final = re.compile(r"^#datatype,", re.MULTILINE)


@dataclass(frozen=True)
class CsvSample:
    """The table detected in a CSV file: its column names, the unit rows below the header, and its first data rows."""

    delimiter: str
    encoding: str
    column_names: tuple[str, ...] = ()
    unit_rows_below_header: tuple[tuple[str, ...], ...] = ()
    first_data_rows: tuple[tuple[str, ...], ...] = ()
    has_header: bool = True
    metadata_above_header: tuple[tuple[str, str], ...] = ()
    """Names and values from the lines above the header."""
    remaining_data_rows: tuple[tuple[str, ...], ...] = ()
    """The rows after `rows`, used only to find rare things: codes for missing values, and repeated times."""
    covers_whole_file: bool = True
    """Whether the sample includes every row of the file."""
    lines_above_data: tuple[str, ...] = ()
    has_rebuilt_header: bool = False
    """Whether no line of the file has the column names as they are, so that the mapping must list them."""
    short_names: tuple[str, ...] = ()
    """The cells of the header's main line, if `column_names` are from several lines."""
    files: tuple[Path, ...] = ()
    has_annotations_between_rows: bool = False
    """Whether the file is an export of InfluxDB that repeats its annotations for each type of value."""
    late_cells: Mapping[int, tuple[str, ...]] = field(default_factory=dict)
    """For each column that is empty in the first rows and has values later, the first of those values."""
    original_encoding: str = ""
    """The encoding of the user's files, if `files` are converted copies."""
    unit_line: tuple[str, ...] = ()
    """The cells of a line of units directly above or below the names."""

    @property
    def has_line_breaks_in_cells(self) -> bool:
        """Whether a quoted cell of the sample spans several lines."""
        return any("\n" in cell for row in self.all_rows for cell in row)

    @cached_property
    def _likely_used_columns(self) -> ExpectedColumns:
        """The columns that a draft is likely to use: those with numbers or times, and that of the sensor."""
        names = (
            name
            for index, name in enumerate(self.column_names)
            if find_labeled_sensor_name((name, name)) or may_be_data_row(self.column_cells(index))
        )
        return ExpectedColumns(frozenset(names))

    def fit_row(self, record: Sequence[str], names: Sequence[str]) -> tuple[str, ...]:
        """Pad a short row with empty cells to the width of `names`, or drop a final separator, as the import does."""
        if len(names) > len(record) >= self._likely_used_columns.count_required_cells(names, self.delimiter):
            return (*record, *[""] * (len(names) - len(record)))
        return drop_final_separator(record, len(names))

    def parse_rows(self, lines: Iterable[str], names: Sequence[str], start: int = 0) -> Iterator[tuple[str, ...]]:
        """Yield the data rows that fit the columns `names`, from the record `start` on. Raises `csv.Error`."""
        for cells in islice(create_csv_reader(lines, self.delimiter), start, None):
            record = self.fit_row(cells, names)
            if len(record) == len(names) and may_be_data_row(record):
                yield record

    @property
    def all_rows(self) -> tuple[tuple[str, ...], ...]:
        """All data rows of the sample."""
        return self.first_data_rows + self.remaining_data_rows

    def with_plain_names(self) -> CsvSample:
        """Return the table with the column names from which roles and units are guessed. A header has those."""
        return self

    def find_columns(self, names: Sequence[str]) -> tuple[int, ...]:
        """Return the indexes of the named columns.

        Raises:
            SourceError: A column does not exist.
        """
        for name in names:
            if name not in self.column_names:
                raise SourceError(f"there is no column {name!r}; the columns are {', '.join(self.column_names)[:300]}")
        return tuple(map(self.column_names.index, names))

    def scan_column(self, index: int) -> Iterator[str]:
        """Yield the stripped cells of one column in all rows of all files, beyond the sample.

        Raises:
            SourceError: A file cannot be read to its end.
        """
        return (row[index].strip() for row in self.scan_rows())

    def scan_rows(self) -> Iterator[Sequence[str]]:
        """Yield the data rows of all files, with their cells in the order of `column_names`.

        Raises:
            SourceError: A file cannot be read to its end.
        """
        for path in self.files:
            names = self.read_column_names(path)
            positions = [names.index(name) if name in names else None for name in self.column_names]
            lines = islice(read_csv_lines(path, self.encoding), len(self.read_lines_above_data(path)), None)
            try:
                for record in self.parse_rows(lines, names):
                    is_in_order = names == self.column_names
                    yield record if is_in_order else ["" if index is None else record[index] for index in positions]
            except csv.Error as error:
                raise SourceError(f"{path}: {error}") from error

    def read_column_names(self, path: Path) -> tuple[str, ...]:
        """Return the column names of one of `files`, spelled as in `column_names` if they are among those."""
        if self.short_names:
            with suppress(SourceError):  # The file has no rows, or no table at all.
                names = read_csv_sample(path, max_lines=MAX_PREAMBLE_LINES).column_names
                return self.column_names if path == self.files[0] else names
        records = self.split_lines(self.read_lines_above_data(path))
        index = self.find_header_index(records)
        if index is None:
            return self.column_names
        header = drop_final_separator(records[index], len(self.column_names))
        return make_unique_column_names(header, self.column_names)

    def read_lines_above_data(self, path: Path) -> Sequence[str]:
        """Return the lines of one of `files` that precede its rows, or for a later file, that end with its header."""
        if path == self.files[0] or not self.has_header:
            return self.lines_above_data
        lines = [line.rstrip("\r\n") for line in islice(read_csv_lines(path, self.encoding), MAX_PREAMBLE_LINES)]
        index = self.find_header_index(self.split_lines(lines))
        return () if index is None else lines[: index + 1]

    def split_lines(self, lines: Iterable[str]) -> list[list[str]]:
        """Return the stripped cells of each line."""
        records = (parse_filled_records([line], self.delimiter) for line in lines)
        return [[cell.strip() for cell in chain(*record)] for record in records]

    def find_header_index(self, records: Sequence[Sequence[str]]) -> int | None:
        """Return the index of the first line that has the most column names, or None if no line has any."""
        if not self.has_header or not records:
            return None
        index = locate_header(records, self.column_names)
        return index if count_header_matches(records[index], self.column_names) else None

    def add_empty_columns(self, names: Sequence[str]) -> CsvSample:
        """Return the sample with further columns, which have no values in its rows."""
        if not names:
            return self
        padding = ("",) * len(names)
        return replace(
            self,
            column_names=(*self.column_names, *names),
            unit_rows_below_header=tuple(row + padding for row in self.unit_rows_below_header),
            unit_line=self.unit_line and self.unit_line + padding,
            first_data_rows=tuple(row + padding for row in self.first_data_rows),
            remaining_data_rows=tuple(row + padding for row in self.remaining_data_rows),
        )

    def filled_column_cells(self, index: int) -> list[str]:
        """Return the stripped cells of one column in the first rows, or its later values if those rows have none."""
        return list(self.late_cells.get(index, ())) or self.column_cells(index)

    def column_cells(self, index: int) -> list[str]:
        """Return the stripped cells of one column in the first rows."""
        return [row[index].strip() for row in self.first_data_rows if index < len(row)]

    def distinct_column_cells(self, index: int) -> list[str]:
        """Return the distinct stripped cells of one column, including the later rows."""
        return list(dict.fromkeys((*(row[index].strip() for row in self.all_rows), *self.late_cells.get(index, ()))))


def read_csv_sample(
    path: Path, corrections: DraftCorrections | None = None, *, max_lines: int | None = None
) -> CsvSample:
    """Return the table of readings at the start of a CSV file.

    Raises:
        SourceError: The file cannot be read, or contains no such table.
    """
    sheet = find_table(path, corrections or DraftCorrections(), has_times=True, max_lines=max_lines)
    if not sheet.first_data_rows:
        raise SourceError(f"{path}: no table was found: no row has two numbers, or a time and a number")
    return sheet


def find_table(
    path: Path, corrections: DraftCorrections, *, has_times: bool, max_lines: int | None = None
) -> CsvSample:
    """Find a file's encoding, delimiter, header and rows, unless the user states them. The result may have no rows.

    If the table `has_times`, its rows are the lines with a time and a number, and the header is above the first of
    those. Otherwise the header is the first line of names, and the rows follow it.

    Raises:
        SourceError: The file cannot be read, or is not CSV.
    """
    with open_source_file(path) as (content, _):
        data = content.read(_MAX_SAMPLE_BYTES)
    is_complete = len(data) < _MAX_SAMPLE_BYTES
    text, encoding = decode_sample(data, corrections.encoding)
    if not is_complete:
        text = text.rpartition("\n")[0] or text
    lines = list(islice(StringIO(text, newline=""), max_lines))
    text = "".join(lines)
    if has_times:
        _check_text(text, path)

    def parse(delimiter: str) -> CsvSample:
        table_lines, names = _apply_header_line(lines, delimiter, corrections)
        table = (_parse_around_times if has_times else _parse_below_names)(table_lines, delimiter, encoding, names)
        if corrections.header_line != 0 or not has_times:
            return table
        unnamed = make_unique_column_names(("",) * len(table.column_names))
        return CsvSample(delimiter, encoding, unnamed, first_data_rows=table.first_data_rows, has_header=False)

    delimiters = [corrections.delimiter] if corrections.delimiter else CANDIDATE_DELIMITERS
    sheet = max(map(parse, delimiters), key=_score_table_with_times if has_times else _score_table_without_times)
    if not sheet.first_data_rows and has_times and not corrections.delimiter:
        sheet = parse(WHITESPACE_DELIMITER)
    sheet = replace(sheet, files=(path,), covers_whole_file=is_complete)
    if not sheet.first_data_rows:
        return sheet
    table_lines, names = _apply_header_line(lines, sheet.delimiter, corrections)
    if not has_times:
        _, *rows = _list_rows_below_names(table_lines, sheet.delimiter, names, _MAX_REGISTER_ROWS)
        is_complete &= len(lines) <= _MAX_REGISTER_ROWS
        count = _MAX_ROWS_FOR_LAYOUT_DETECTION
        return replace(
            sheet,
            first_data_rows=tuple(rows[:count]),
            remaining_data_rows=tuple(rows[count:]),
            covers_whole_file=is_complete,
        )
    _check_for_second_table(text, path)
    rows = []
    with suppress(csv.Error):
        rows.extend(sheet.parse_rows(table_lines, sheet.column_names, _MAX_ROWS_FOR_LAYOUT_DETECTION))
    sheet = replace(sheet, lines_above_data=_find_lines_above_data(lines, sheet))
    return replace(
        sheet if corrections.header_line == 0 else _rebuild_header(sheet),
        remaining_data_rows=tuple(rows),
        has_annotations_between_rows=len(_INFLUXDB_ANNOTATION_REGEX.findall(text)) > 1,
    )


def _check_text(text: str, path: Path) -> None:
    """Raise a SourceError if a text is binary or JSON, or has a formula in place of a value."""
    if "\0" in text and "\N{REPLACEMENT CHARACTER}" in text:
        raise SourceError(f"{path}: {NOT_TEXT_PROBLEM}")
    if re.match(r'\s*(?:\[\s*)?\{\s*"', text):
        raise SourceError(f"{path}: the file is JSON: all files of a source need the same format")
    if UNCALCULATED_FORMULA in text:
        row = text.count("\n", 0, text.index(UNCALCULATED_FORMULA)) + 1
        raise SourceError(
            f"{path}: row {row} has a formula without a stored result: open the file in a spreadsheet program, "
            "and save it again"
        )


def _apply_header_line(
    lines: list[str], delimiter: str, corrections: DraftCorrections
) -> tuple[list[str], Sequence[str]]:
    """Return the lines in which to look for the table, and the names by which the user has identified its header."""
    if corrections.header_line is None:
        return lines, corrections.named_columns
    if corrections.header_line < 1:
        return lines, ()
    lines = lines[corrections.header_line - 1 :]
    return lines, make_unique_column_names(list(chain(*parse_filled_records(lines[:1], delimiter))))


def _score_table_with_times(table: CsvSample) -> tuple[bool, int, bool]:
    """Rank the delimiters by their cells. A comma has split `08:00;1,5` wrongly if another delimiter follows a time."""
    times = (row[index] for row in table.first_data_rows[:1] for index in find_time_cells(row))
    is_split_wrongly = table.delimiter == "," and any(re.search(r"[;\t|]\s*[+-]?[0-9]", time) for time in times)
    cell_count = len(table.first_data_rows) * (len(table.column_names) - 1)
    return cell_count > 0 and not is_split_wrongly, cell_count, table.has_header


def _score_table_without_times(table: CsvSample) -> tuple[bool, int, int]:
    return table.has_header, len(table.first_data_rows), len(table.column_names)


def _parse_below_names(lines: list[str], delimiter: str, encoding: str, named_columns: Sequence[str]) -> CsvSample:
    """Parse the first lines of a table without times with one candidate delimiter."""
    header, *rows = _list_rows_below_names(lines, delimiter, named_columns, MAX_PREAMBLE_LINES)
    return CsvSample(
        delimiter, encoding, make_unique_column_names(header), first_data_rows=tuple(rows), has_header=bool(rows)
    )


def _list_rows_below_names(
    lines: list[str], delimiter: str, named_columns: Sequence[str], limit: int
) -> list[tuple[str, ...]]:
    """Return a header, which is empty if there is none, and then the lines below it that have as many cells."""
    first_records = parse_filled_records(lines[:MAX_PREAMBLE_LINES], delimiter, skipinitialspace=True)
    widths = Counter(len(record) for record in first_records if len(record) > 1)
    width = max(widths, key=lambda width: (widths[width], width), default=0)
    records = [
        record
        for record in parse_filled_records(lines[:limit], delimiter, skipinitialspace=True)
        if len(record) == width
    ]
    candidates = list(filter(may_be_header, records[:MAX_PREAMBLE_LINES]))
    if not candidates:
        return [()]
    header = candidates[locate_header(candidates, named_columns)]
    return [header, *(row for row in records[records.index(header) :] if row != header)]


def _check_for_second_table(text: str, path: Path) -> None:
    """Raise a SourceError if an export of InfluxDB has a second header, whose rows would be read by the first."""
    headers = dict.fromkeys(_INFLUXDB_HEADER_REGEX.findall(text))
    if len(headers) > 1:
        first, second, *_ = (set(header.split(",")) for header in headers)
        difference = ", ".join(sorted(first ^ second)) or "their order"
        raise SourceError(
            f"{path}: the file has several tables whose columns differ ({difference}): export each measurement into "
            "its own file"
        )


def _find_lines_above_data(lines: list[str], sheet: CsvSample) -> tuple[str, ...]:
    reader = create_csv_reader(lines, sheet.delimiter)
    count = 0
    for record in reader:
        if sheet.fit_row(record, sheet.column_names) == sheet.first_data_rows[0]:
            break
        count = reader.line_num
    return tuple(line.rstrip("\r\n") for line in lines[:count])


def _rebuild_header(sheet: CsvSample) -> CsvSample:
    """Name the columns from a header that is one cell short, or from two lines above aligned columns."""
    lines = [line for line in sheet.lines_above_data if line.strip(" \t-=_*")]
    if not lines:
        return sheet
    names = next(create_csv_reader(lines[-1:], sheet.delimiter))
    if not sheet.has_header and len(names) == len(sheet.column_names) - 1 > 1:
        first_cells = sheet.column_cells(0)
        if (
            not all(map(str.isdigit, first_cells))
            or len(set(first_cells)) < len(first_cells)
            or find_time_cells(first_cells[:1])
        ):
            return sheet
        names.insert(0, "row")  # R writes no name above the row names.
    elif (
        sheet.delimiter == WHITESPACE_DELIMITER
        and len(lines) > 1
        and len(set(names)) < len(names)
        and make_unique_column_names(names) == sheet.column_names
    ):
        upper_words = list(re.finditer(r"\S+", lines[-2]))
        names = [
            " ".join(
                [
                    *(upper[0] for upper in upper_words if upper.start() < word.end() and word.start() < upper.end()),
                    word[0],
                ]
            )
            for word in re.finditer(r"\S+", lines[-1])
        ]
    else:
        return sheet
    if len(names) != len(sheet.column_names):
        return sheet
    return replace(sheet, column_names=make_unique_column_names(names), has_header=False, has_rebuilt_header=True)


def _parse_around_times(lines: list[str], delimiter: str, encoding: str, named_columns: Sequence[str]) -> CsvSample:
    """Parse CSV text with one candidate delimiter, and find its header and data rows.

    The data rows are those with the most common number of cells, after short rows have been padded. The header is the
    line above them with the most `named_columns`, or else with the most filled cells.
    """
    records = parse_filled_records(lines, delimiter, limit=_MAX_ROWS_FOR_LAYOUT_DETECTION)
    data_row_widths = Counter(map(len, filter(has_time_and_number, records)))
    if len(data_row_widths) > 1:
        records = _pad_rows_below_header(records, delimiter)
        data_row_widths = Counter(map(len, filter(has_time_and_number, records)))
    widths = data_row_widths or Counter(len(record) for record in records if count_numeric_cells(record) > 1)
    # An export of Home Assistant can start with a long series of states such as `on`.
    widths = widths or Counter(len(record) for record in records if find_time_cells(record))
    width = max(widths, key=lambda width: (widths[width], width), default=0)
    if width < 2:
        return CsvSample(delimiter, encoding)
    same_width = [record for record in records if len(record) == width]
    first_row = find_first_data_row(same_width)
    last_row = max(index for index, record in enumerate(same_width) if may_be_data_row(record))
    preamble, rows = same_width[:first_row], tuple(same_width[first_row : last_row + 1])  # Omits any footer.
    if not preamble:
        return CsvSample(delimiter, encoding, make_unique_column_names(("",) * width), (), rows, has_header=False)
    # The guess comes first, so that it wins a tie.
    candidates = [choose_header(preamble), *preamble]
    header = candidates[locate_header(candidates, named_columns)]
    repeated = set(preamble)  # Joined files repeat their headers.
    rows = tuple(row for row in rows if row not in repeated and row[0] != "#datatype")
    above, below = records[: records.index(header)], tuple(preamble[preamble.index(header) + 1 :])
    full_names = _build_full_names(Header([*above, header, *below], len(above)), rows[0] if rows else header)
    names = [full_names.get(index, cell) for index, cell in enumerate(header)]
    return CsvSample(
        delimiter,
        encoding,
        make_unique_column_names(names),
        below,
        rows,
        short_names=make_unique_column_names(header) if full_names else (),
        metadata_above_header=_parse_metadata_above_header(above),
        unit_line=next((line for line in (*below, *above[-1:]) if len(line) == width and is_unit_line(line)), ()),
    )


def _build_full_names(header: Header, row: Sequence[str]) -> dict[int, str]:
    """Return by index the unique full names of the columns of values, if the main line does not tell those apart."""
    indexes = {index for index, cell in enumerate(row) if not cell.strip() or count_numeric_cells([cell])}
    indexes.difference_update(find_time_cells(row))
    if len({header.columns[index][header.main] for index in indexes}) == len(indexes):
        return {}
    lines = sorted(header.select_needed_lines(indexes, header.main))
    lines += [at for at in header.unit_lines if at > lines[-1]]
    names = {}
    for index in indexes:
        *upper, last = (header.columns[index][at] for at in lines)
        if lines[-1] in header.unit_lines and last and not last.endswith((")", "]")):
            last = f"({last})"
        if len(parts := list(filter(None, (*upper, last)))) > 1:
            names[index] = " ".join(parts)
    counts = Counter(names.values())
    return {index: name for index, name in names.items() if counts[name] == 1}


def _pad_rows_below_header(records: list[tuple[str, ...]], delimiter: str) -> list[tuple[str, ...]]:
    """Pad the short rows whose missing trailing cells a draft would not use, such as remarks that few rows have.

    The header is assumed to be the last line that is not data, is directly above a data row, and has as many cells as
    some data row below it.
    """
    is_row = list(map(has_time_and_number, records))
    last_index_by_width = {len(record): index for index, record in enumerate(records) if is_row[index]}
    for start in reversed(range(1, min(len(records), MAX_PREAMBLE_LINES))):
        header = records[start - 1]
        if is_row[start] and last_index_by_width.get(len(header), 0) >= start and not may_be_data_row(header):
            break
    else:
        return records
    names, rows = make_unique_column_names(header), records[start:]
    table = CsvSample(delimiter, "", names, first_data_rows=tuple(filter(has_time_and_number, rows)))
    return records[:start] + [table.fit_row(row, names) if find_time_cells(row) else row for row in rows]


def _parse_metadata_above_header(records: Sequence[Sequence[str]]) -> tuple[tuple[str, str], ...]:
    """Parse name-value pairs, where a value is beside its name or in a line of values below a line of names."""
    pairs: list[tuple[str, str]] = []
    for record, following in pairwise([*records, ()]):
        if len(record) > 1 and not any(record[2:]):
            pairs.append((record[0], record[1]))
        elif len(record) == len(following) > 1:
            pairs += zip(record, following, strict=True)
    return tuple((name.strip(), value.strip()) for name, value in pairs)
