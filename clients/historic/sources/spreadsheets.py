"""Converts the sheets of an .xlsx file to CSV."""

from __future__ import annotations

import csv
import io
import re
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from datetime import datetime, timedelta
from pathlib import Path, PurePath
from typing import IO, Any, Final
from zipfile import BadZipFile

from triplewire.broker.values.listings import name_first
from triplewire.clients.historic.errors import SourceError

from .local_files import list_local_files

UNCALCULATED_FORMULA: Final = "#formula without a stored result"
"""The text of a cell whose formula no program has calculated. An empty cell would silently count as a gap."""

SPREADSHEET_SUFFIXES: Final = (".xlsx", ".xlsm")
ALL_SHEETS: Final = "*"
UNREADABLE_WORKBOOK_ADVICE: Final = "open it in a spreadsheet program, and save it again as .xlsx without a password"
_DAY_ZERO: Final = datetime(1899, 12, 31)  # noqa: DTZ001 - spreadsheets have no zones
# Quoted text and the brackets of colors and locales do not count.
_DATE_FIELD_IN_FORMAT_REGEX: Final = re.compile(r'(?i)(?>"[^"]*"|\[[^\]]*\]|[^"\[dy])*+[dy]')


class Workbook:
    """An open workbook. openpyxl reads either the formulas or their results, so the class needs both views.

    Attributes:
        filled_sheets: The titles of the sheets that have any value, including hidden sheets.
    """

    def __init__(self, name: str, formulas: Any, results: Any) -> None:
        self._name = name
        self._formulas = formulas
        self._results = results
        for sheet in (*formulas.worksheets, *results.worksheets):
            sheet.reset_dimensions()  # Some programs state a wrong size, which would cut off rows.
        self.filled_sheets: list[str] = [sheet.title for sheet in formulas.worksheets if _has_values(sheet)]

    def has_table(self, title: str) -> bool:
        """Return whether any row of a sheet has several values, unlike the lines of a note."""
        return any(sum(value is not None for value in row) > 1 for row in self._formulas[title].values)

    def choose_sheets(self, choices: Sequence[str]) -> list[str]:
        """Return the titles of the filled sheets that a source's `sheet` selects, in the workbook's order.

        Raises:
            SourceError: A named sheet does not exist.
        """
        for title in choices:
            if title != ALL_SHEETS and title not in self._formulas.sheetnames:
                titles = ", ".join(map(repr, self.filled_sheets))
                raise SourceError(f"{self._name}: there is no sheet {title!r}; the sheets are {titles}")
        visible = [sheet.title for sheet in self._formulas.worksheets if sheet.sheet_state == "visible"]
        selected = [*choices, *visible] if ALL_SHEETS in choices else choices or visible[:1]
        return [title for title in self.filled_sheets if title in selected]

    def write_sheet_as_csv(self, title: str, table: IO[str], delimiter: str, quote: str) -> bool:
        """Write a sheet as CSV, and return whether a cell has a line break.

        Spreadsheet rows end at their last filled cell, so all are padded.
        """
        width = 0
        formula_positions = set()
        for number, cells in enumerate(self._formulas[title].rows):
            width = max(width, len(cells))
            formula_positions |= {(number, index) for index, cell in enumerate(cells) if cell.data_type == "f"}
        writer = csv.writer(table, delimiter=delimiter, quotechar=quote, lineterminator="\n")
        has_line_break = False
        for number, cells in enumerate(self._results[title].rows):
            texts = [_format_cell(cell, (number, index) in formula_positions) for index, cell in enumerate(cells)]
            writer.writerow([*texts, *[""] * (width - len(texts))])
            has_line_break = has_line_break or any("\n" in text or "\r" in text for text in texts)
        return has_line_break


@contextmanager
def open_workbook(content: bytes, name: str) -> Iterator[Workbook]:
    """Open the content of an .xlsx file. `name` is for messages.

    Raises:
        SourceError: The workbook cannot be read, at once or within the block.
    """
    from openpyxl import load_workbook

    try:
        # openpyxl warns about styles and extensions that it would lose when saving.
        with (
            warnings.catch_warnings(action="ignore"),
            closing(load_workbook(io.BytesIO(content), read_only=True)) as formulas,
            closing(load_workbook(io.BytesIO(content), read_only=True, data_only=True)) as results,
        ):
            yield Workbook(name, formulas, results)
    except (SyntaxError, LookupError, ValueError, TypeError, OverflowError, AttributeError, BadZipFile) as error:
        raise SourceError(f"{name} is damaged, or is not a standard workbook: {UNREADABLE_WORKBOOK_ADVICE}") from error


def list_table_sheets(path: Path) -> list[str]:
    """Return the title of the sheet that is read by default, and then those of the other sheets with a table.

    Of a folder, only the first file counts. A file that is no workbook gives an empty list.

    Raises:
        SourceError: The workbook cannot be read.
    """
    path = next(iter(list_local_files(str(path))), path)
    if path.suffix.lower() not in SPREADSHEET_SUFFIXES or not path.is_file():
        return []
    with open_workbook(path.read_bytes(), str(path)) as workbook:
        return list(dict.fromkeys([*workbook.choose_sheets(()), *filter(workbook.has_table, workbook.filled_sheets)]))


def describe_unread_sheets(titles_by_file: Mapping[str, tuple[str, ...]]) -> list[str]:
    """Return a note for each group of workbooks that have the same unread sheets."""
    files_by_titles: dict[tuple[str, ...], list[str]] = {}
    for file, titles in titles_by_file.items():
        if titles:
            files_by_titles.setdefault(titles, []).append(PurePath(file).name)
    notes = []
    for titles, files in files_by_titles.items():
        notes.append(
            f"{name_first(files)}: these sheets are not read: {', '.join(map(repr, titles))}. Choose sheets with "
            f'`sheet` under [source], or with --sheet in a draft; "{ALL_SHEETS}" means all visible sheets'
        )
    return notes


def _has_values(sheet: Any) -> bool:
    return any(value is not None for row in sheet.values for value in row)


def _format_cell(cell: Any, has_formula: bool) -> str:
    value = cell.value
    if value is None:
        # A formula whose result is an empty text has the type `str`.
        return UNCALCULATED_FORMULA if has_formula and cell.data_type != "str" else ""
    if isinstance(value, float | bool):
        # Excel calculates with 15 digits but stores 17, and shows 0.1 + 0.2 as 0.3.
        return f"{value:.15g}"
    if isinstance(value, datetime) and value.year == 1900 and not _DATE_FIELD_IN_FORMAT_REGEX.match(cell.number_format):
        value -= _DAY_ZERO  # 24:00 is stored like the first day of 1900.
    if isinstance(value, timedelta) and value.days > 0:
        return f"{value.days * 24 + value.seconds // 3600}:{str(value).partition(':')[2]}"
    return str(value)
