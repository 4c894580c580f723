"""Converts the first visible sheet of an .xlsx file to CSV."""

from __future__ import annotations

import csv
import re
import warnings
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import datetime, timedelta
from pathlib import Path
from typing import IO, Any, Final

from triplewire.clients.historic.errors import SourceError

UNCALCULATED_FORMULA: Final = "#formula without a stored result"
"""The text of a cell whose formula no program has calculated. An empty cell would silently count as a gap."""

SPREADSHEET_SUFFIXES: Final = (".xlsx", ".xlsm")
_DAY_ZERO: Final = datetime(1899, 12, 31)  # noqa: DTZ001 - spreadsheets have no zones
# Quoted text and the brackets of colors and locales do not count.
_DATE_FIELD_IN_FORMAT_REGEX: Final = re.compile(r'(?i)(?>"[^"]*"|\[[^\]]*\]|[^"\[dy])*+[dy]')


def write_sheet_as_csv(file: IO[bytes], name: str, table: IO[str], delimiter: str, quote: str) -> bool:
    """Write the first visible sheet as CSV, and return whether a cell has a line break. `name` is for messages.

    Spreadsheet rows end at their last filled cell, so all are padded.

    Raises:
        SourceError: The file has no readable sheet.
    """
    width = 0
    formula_positions = set()
    # openpyxl reads either the formulas or their results.
    with _open_visible_sheets(file, name, with_results=False) as (sheet, *_):
        for number, cells in enumerate(sheet.rows):
            width = max(width, len(cells))
            formula_positions |= {(number, index) for index, cell in enumerate(cells) if cell.data_type == "f"}
    writer = csv.writer(table, delimiter=delimiter, quotechar=quote, lineterminator="\n")
    has_line_break = False
    with _open_visible_sheets(file, name, with_results=True) as (sheet, *_):
        for number, cells in enumerate(sheet.rows):
            texts = [_format_cell(cell, (number, index) in formula_positions) for index, cell in enumerate(cells)]
            writer.writerow([*texts, *[""] * (width - len(texts))])
            has_line_break = has_line_break or any("\n" in text or "\r" in text for text in texts)
    return has_line_break


def list_visible_sheets(path: Path) -> list[str]:
    """Return the names of a spreadsheet's visible sheets, or an empty list for another kind of file.

    Raises:
        SourceError: The file has no readable sheet.
    """
    if path.suffix.lower() not in SPREADSHEET_SUFFIXES or not path.is_file():
        return []
    with path.open("rb") as file, _open_visible_sheets(file, str(path), with_results=True) as sheets:
        return [sheet.title for sheet in sheets]


@contextmanager
def _open_visible_sheets(file: IO[bytes], name: str, *, with_results: bool) -> Iterator[list[Any]]:
    from openpyxl import load_workbook

    try:
        # openpyxl warns about styles and extensions that it would lose when saving.
        with (
            warnings.catch_warnings(action="ignore"),
            closing(load_workbook(file, read_only=True, data_only=with_results)) as workbook,
        ):
            sheets = [sheet for sheet in workbook.worksheets if sheet.sheet_state == "visible"]
            if not sheets:
                raise SourceError(f"{name}: the spreadsheet has no visible sheet")
            sheets[0].reset_dimensions()  # Some programs state a wrong size, which would cut off rows.
            yield sheets
    except (SyntaxError, LookupError, ValueError, TypeError, OverflowError) as error:
        raise SourceError(f"{name}: the spreadsheet can't be read: {error}") from error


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
