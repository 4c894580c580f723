"""Writer of small .xlsx files."""

from __future__ import annotations

from openpyxl import Workbook

NUMBER_FORMATS = ("General", "m/d/yy h:mm", r"dd\.mm\.yyyy")


def write_spreadsheet(path, rows):
    """Write rows to an .xlsx file. A cell is a string, a number, or (number, index in `NUMBER_FORMATS`)."""
    workbook = Workbook()
    for row_number, row in enumerate(rows, start=1):
        for column, cell in enumerate(row, start=1):
            value, style = cell if isinstance(cell, tuple) else (cell, 0)
            workbook.active.cell(row_number, column, value).number_format = NUMBER_FORMATS[style]
    workbook.save(path)


def write_sheets(path, rows_by_title, hidden=()):
    """Write an .xlsx file with several sheets."""
    workbook = Workbook()
    workbook.remove(workbook.active)
    for title, rows in rows_by_title.items():
        sheet = workbook.create_sheet(title)
        sheet.sheet_state = "hidden" if title in hidden else "visible"
        for row in rows:
            sheet.append(row)
    workbook.save(path)
