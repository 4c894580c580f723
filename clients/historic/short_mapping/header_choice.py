"""Chooses the first row and the header among the lines of an unknown table, and says if that choice is a doubt."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from itertools import filterfalse
from typing import Final

from triplewire.broker.values.units import UNIT_IRI_BY_SYMBOL
from triplewire.clients.historic.sources.header_lines import TIME_NAME_REGEX
from triplewire.clients.historic.sources.stacked_tables import find_labeled_sensor_name
from triplewire.clients.historic.unit_lines import is_unit_line, measure_unit_fraction

from .cell_kinds import NUMBER_REGEX, count_numeric_cells, find_time_cells, has_time_cell
from .corrections import DraftCorrections
from .draft_doubts import HEADER_SUBJECT, Answer, Doubt
from .sheet import CsvSample

_YEAR_REGEX: Final = re.compile(r"(?:19|20)[0-9]{2}")


def find_first_data_row(records: Sequence[Sequence[str]]) -> int:
    """Return the index of the first data row, which has a time in the column with the most distinct times.

    The column matters, because a meter number above the table can resemble a time.
    """
    time_columns_by_row = {
        index: find_time_cells(record) for index, record in enumerate(records) if count_numeric_cells(record)
    } or {index: columns for index, record in enumerate(records) if (columns := find_time_cells(record))}
    distinct_times = {
        (column, records[index][column]) for index, columns in time_columns_by_row.items() for column in columns
    }
    counts = Counter(column for column, _ in distinct_times)
    column = max(sorted(counts), key=counts.__getitem__, default=None)
    first = next(index for index, columns in time_columns_by_row.items() if column is None or column in columns)
    while first > 1 and column in find_time_cells(records[first - 1]):  # These rows have no value, or an error.
        first -= 1
    return first


def choose_header(lines: Sequence[tuple[str, ...]]) -> tuple[str, ...]:
    """Choose the header among the lines above the data. A line of units yields to a line of names above or below it."""
    # The header may be the last comment, or the last but one if a comment with units follows.
    ends_with_units = is_unit_line(lines[-1]) or sum(cell.strip() in UNIT_IRI_BY_SYMBOL for cell in lines[-1]) > 1
    last_comments = lines[-2 if ends_with_units else -1 :]
    lines = [line for line in lines if len(line[0]) < 2 or not line[0].startswith("#")] or last_comments
    # A line with the date or the period of the export is no header.
    lines = list(filterfalse(_states_export_time, lines)) or lines
    # Station metadata may form a separate table above the header. Numbers below the name of the time are totals.
    end = max((at for at, line in enumerate(lines) if TIME_NAME_REGEX.match(line[0])), default=None)
    start = max((at + 1 for at, line in enumerate(lines[:end]) if count_numeric_cells(line)), default=0)
    candidates = [*filterfalse(_is_name_and_value, (lines[start:] or lines)[:-1]), lines[-1]]
    best = max(candidates, key=_score_header_candidate)
    if measure_unit_fraction(best) <= 0.75:  # Names such as `pH` and `count` are units too.
        return best
    unit_indexes = [index for index, cell in enumerate(best) if index and cell.strip()]
    position = candidates.index(best)
    name_lines = [
        line
        for line in candidates[: position + 2]
        if all(line[index].strip(" \t-=_*") for index in unit_indexes) and measure_unit_fraction(line) <= 0.75
    ]
    upper_lines = [line for line in name_lines if line in candidates[:position]]
    return max(upper_lines or name_lines, key=_score_header_candidate, default=best)


def _states_export_time(record: Sequence[str]) -> bool:
    return bool(find_time_cells(record)) and not count_numeric_cells(record)


def _is_name_and_value(record: Sequence[str]) -> bool:
    """Return whether a line states a sensor or a time, and so is not the header of a table with two columns."""
    return bool(find_labeled_sensor_name(record)) or (not any(record[2:]) and has_time_cell(record))


def _score_header_candidate(record: Sequence[str]) -> tuple[bool, int, bool]:
    """Return a sort key by which the CSV line that is most likely the header ranks highest.

    More filled cells rank higher. A rule of dashes, or one device name above every column, ranks below any other
    line. So does a caption with one status for all columns, among lines of equal length.
    """
    filled = [cell.strip() for cell in record if cell.strip(" \t-=_*")]
    return (
        len(set(filled)) > 1 or len(filled) == 1,
        len(filled),
        len(set(filled)) > 2 or bool(TIME_NAME_REGEX.match(record[0])),
    )


def may_be_header(record: Sequence[str]) -> bool:
    """Return whether most cells have a name, which excludes a title that a spreadsheet has padded with empty cells."""
    names = [cell.strip() for cell in record if cell.strip()]
    has_numbers = any(NUMBER_REGEX.fullmatch(name) and not _YEAR_REGEX.fullmatch(name) for name in names)
    return len(names) > 1 and 2 * len(names) > len(record) and not has_numbers


def doubt_header(sheet: CsvSample, time_index: int, corrections: DraftCorrections) -> Doubt | None:
    """Return a doubt if the chosen header has a number or a date as a name, and no name of a time above the times."""
    if corrections.header_line is not None or corrections.named_columns:
        return None
    records = sheet.split_lines(sheet.lines_above_data)
    index = sheet.find_header_index(records)
    time_name = sheet.column_names[time_index]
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
