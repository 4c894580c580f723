"""Decides whether a file has the tables of several sensors below each other."""

from __future__ import annotations

import csv
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.sources.csv_layout import WHITESPACE_DELIMITER, ExpectedColumns, create_csv_reader
from triplewire.clients.historic.sources.csv_text import read_csv_lines
from triplewire.clients.historic.sources.stacked_tables import StackedTables, join_tables

from .cell_kinds import NUMBER_REGEX, has_time_cell
from .corrections import DraftCorrections
from .drafted_times import list_time_candidates
from .file_scan import FileSample
from .late_columns import add_late_columns
from .register_table import read_table_below_header
from .sheet import CsvSample
from .table_search import read_csv_sample

_MAX_SEARCHED_LINES: Final = 2_000_000
_MAX_COMPARED_TIMES_PER_TABLE: Final = 1000


@contextmanager
def open_table_sample(files: tuple[Path, ...], corrections: DraftCorrections) -> Iterator[CsvSample]:
    """Yield the sample of some CSV files. Their tables are joined if the first file has one for each sensor.

    Raises:
        SourceError: A file cannot be read, or has no table.
    """
    sheet = _read_sample(files, corrections)
    first_table = _read_first_of_several_tables(sheet, corrections)
    candidates = list_time_candidates(first_table) if first_table and first_table.has_header else []
    if first_table is None or not candidates:
        yield add_late_columns(sheet)
        return
    names = first_table.column_names
    expected = ExpectedColumns(frozenset(names), frozenset(names[index] for index in candidates[0].indexes))
    source = MappingSource(files[0].name, "", "csv", delimiter=sheet.delimiter, encoding=sheet.encoding)
    source = replace(source, multiline=sheet.has_line_breaks_in_cells)
    if not _has_table_for_each_sensor(StackedTables(files[0], source, expected)):
        yield add_late_columns(sheet)
        return
    with tempfile.TemporaryDirectory(prefix="triplewire-") as folder:
        joined_files = join_tables(files, source, expected, Path(folder))
        joined = FileSample.extend(read_csv_sample(joined_files[0], replace(corrections, encoding="")), joined_files)
        yield replace(add_late_columns(joined), original_encoding=sheet.encoding)


def _read_sample(files: tuple[Path, ...], corrections: DraftCorrections) -> CsvSample:
    """Read the sample of the first file, even if no times are recognized, so that the user can name their column."""
    try:
        sheet = FileSample.extend(read_csv_sample(files[0], corrections), files)
    except SourceError:
        if table := _read_table_without_known_times(files, corrections):
            return table
        raise
    # Spaces are the last delimiter that is tried, and they also split a time such as `May 14 2024`.
    if sheet.delimiter == WHITESPACE_DELIMITER and not list_time_candidates(sheet):
        return _read_table_without_known_times(files, corrections) or sheet
    return sheet


def _read_table_without_known_times(files: tuple[Path, ...], corrections: DraftCorrections) -> CsvSample | None:
    """Return the table below a header if it has numbers but no recognized times, or else None."""
    try:
        table = read_table_below_header(files, corrections)
    except SourceError:
        return None
    if table is None or any(map(has_time_cell, table.first_data_rows)):
        return None
    has_numbers = any(NUMBER_REGEX.fullmatch(cell) for row in table.first_data_rows for cell in row)
    return table if has_numbers else None


def _read_first_of_several_tables(sheet: CsvSample, corrections: DraftCorrections) -> CsvSample | None:
    """Return the sample of the lines down to the first text that has rows above and below it, if there is one."""
    if sheet.has_annotations_between_rows:
        return None
    lines = islice(read_csv_lines(sheet.files[0], sheet.encoding), _MAX_SEARCHED_LINES)
    reader = create_csv_reader(lines, sheet.delimiter)
    row_count = 0
    first_table_line_count = 0
    with suppress(csv.Error, SourceError):
        for record in filter(any, reader):
            # The sample has the rows of the most common width, so other tables can be above them. So can the period of
            # the export, which has no numbers.
            is_above_sample = reader.line_num <= len(sheet.lines_above_data)
            if has_time_cell(record) and (not is_above_sample or any(map(NUMBER_REGEX.fullmatch, record))):
                if first_table_line_count:
                    return read_csv_sample(sheet.files[0], corrections, max_lines=first_table_line_count)
                row_count += 1
            elif row_count > (1 if is_above_sample else 0):
                first_table_line_count = first_table_line_count or reader.line_num - 1
            else:
                row_count = 0
    return None


def _has_table_for_each_sensor(tables: StackedTables) -> bool:
    """Return whether two tables have titles that are labeled as sensors, or have other titles and mostly equal times.

    Titles such as `January` or `Page 2` divide the rows of one sensor.
    """
    labeled_titles = set()
    title_by_time: dict[tuple[str, ...], str] = {}
    row_counts = Counter[str]()
    shared_time_counts = Counter[str]()
    for table, time in islice(tables.read_times(), _MAX_SEARCHED_LINES):
        if table.is_titled_by_label:
            labeled_titles.add(table.title)
        if table.title and row_counts[table.title] < _MAX_COMPARED_TIMES_PER_TABLE:
            row_counts[table.title] += 1
            title_by_time.setdefault(time, table.title)
        if table.title and title_by_time.get(time, table.title) != table.title:
            shared_time_counts[table.title] += 1
    return len(labeled_titles) > 1 or any(2 * count > row_counts[title] for title, count in shared_time_counts.items())
