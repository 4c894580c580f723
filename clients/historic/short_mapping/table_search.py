"""Finds the table in an unknown CSV file: its encoding, delimiter, header and rows.

`find_table` makes that choice for all drafts, of readings and of registers, in the command and in the web interface. A
draft writes the choice into its mapping. The engines then guess nothing: they take the line that has the mapping's
names, by the same `locate_header` (`sources/csv_layout.py`).
"""

from __future__ import annotations

import csv
import re
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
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
    count_header_matches,
    create_csv_reader,
    locate_header,
    make_unique_column_names,
    parse_filled_records,
)
from triplewire.clients.historic.sources.csv_text import decode_sample
from triplewire.clients.historic.sources.header_lines import Header
from triplewire.clients.historic.sources.spreadsheets import UNCALCULATED_FORMULA
from triplewire.clients.historic.sources.stacked_tables import find_labeled_sensor_name
from triplewire.clients.historic.sources.unpacked import open_source_file
from triplewire.clients.historic.unit_lines import is_unit_line

from .cell_kinds import count_numeric_cells, find_time_cells, has_time_and_number, may_be_data_row
from .corrections import DraftCorrections
from .header_choice import choose_header, find_first_data_row, may_be_header
from .sheet import CsvSample

# Enough for a year of 15-minute values, including the repeated autumn hour.
_MAX_SAMPLE_BYTES: Final = 4 << 20
_MAX_ROWS_FOR_LAYOUT_DETECTION: Final = 1000
_MAX_REGISTER_ROWS: Final = 20_000
_INFLUXDB_HEADER_REGEX: Final = re.compile(r"^,result,table,[^\r\n]*", re.MULTILINE)
_INFLUXDB_ANNOTATION_REGEX: Final = re.compile(r"^#datatype,", re.MULTILINE)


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
    if corrections.header_line and not "".join(lines[corrections.header_line - 1 :][:1]).strip():
        raise SourceError(f"{path}: line {corrections.header_line} is empty or missing, so it cannot be the header")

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
        if corrections.header_line is not None and sheet.column_names != names:
            raise SourceError(f"{path}: line {corrections.header_line} does not have a name for each column")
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
        sheet if corrections.header_line == 0 else _rebuild_header(sheet, corrections.header_line, path),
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


def _rebuild_header(sheet: CsvSample, header_line: int | None, path: Path) -> CsvSample:
    """Name the columns from a header of another width than the rows, or from two lines above aligned columns.

    Raises:
        SourceError: The line that the user has chosen as the header is a row of the table.
    """
    if header_line and header_line > len(sheet.lines_above_data):
        raise SourceError(f"{path}: line {header_line} has readings, so it cannot be the header")
    lines = [line for line in sheet.lines_above_data if line.strip(" \t-=_*")]
    records = sheet.split_lines(lines)
    width = len(sheet.column_names)
    names: Sequence[str] = ()
    if header_line:
        (names,) = sheet.split_lines(sheet.lines_above_data[header_line - 1 : header_line])
    elif not sheet.has_header or is_unit_line(sheet.column_names):
        names = _find_names_above_rows(records)
    if sheet.delimiter == WHITESPACE_DELIMITER and len(lines) > 1 and _has_repeated_names(sheet, records[-1]):
        names = _join_aligned_lines(lines[-2], lines[-1])
    elif not names or (sheet.has_header and count_header_matches(names, sheet.short_names or sheet.column_names)):
        return sheet
    elif len(names) == width - 1 > 1 and _has_row_names(sheet):
        names = ["row", *names]  # R writes no name above the row names.
    has_unnamed_cells = any(any(sheet.column_cells(index)) for index in range(len(names), width))
    unit_lines = [(*record, *[""] * width)[:width] for record in records[-1:] if record != names]
    return replace(
        sheet,
        column_names=make_unique_column_names([*names, *[""] * width][:width]),
        has_header=False,
        has_rebuilt_header=True,
        has_misaligned_header=has_unnamed_cells or any(names[width:]),
        unit_line=next(filter(is_unit_line, unit_lines), ()),
    )


def _find_names_above_rows(records: Sequence[Sequence[str]]) -> Sequence[str]:
    """Return the last line, or the one above a line of units, if it has several names and no numbers or times."""
    for record in records[-2:] if records and is_unit_line(records[-1]) else records[-1:]:
        names = list(filter(None, record))
        if may_be_header(names) and not find_time_cells(names) and not find_labeled_sensor_name(names):
            return record
    return ()


def _has_row_names(sheet: CsvSample) -> bool:
    cells = sheet.column_cells(0)
    return all(map(str.isdigit, cells)) and len(set(cells)) == len(cells) and not find_time_cells(cells[:1])


def _has_repeated_names(sheet: CsvSample, names: Sequence[str]) -> bool:
    return len(set(names)) < len(names) and make_unique_column_names(names) == sheet.column_names


def _join_aligned_lines(upper_line: str, line: str) -> list[str]:
    """Return each word of a line after the words that stand above it."""
    upper_words = list(re.finditer(r"\S+", upper_line))
    names = []
    for word in re.finditer(r"\S+", line):
        above = [upper[0] for upper in upper_words if upper.start() < word.end() and word.start() < upper.end()]
        names.append(" ".join([*above, word[0]]))
    return names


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
