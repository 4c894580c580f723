"""Recognizes a table that has a column for each time, which no mapping can read."""

from __future__ import annotations

import re
from typing import Final

from .cell_kinds import NUMBER_REGEX
from .drafted_times import has_only_dates, is_date, is_time_of_day, list_time_candidates
from .missing_values import is_missing_value_marker
from .sheet import CsvSample

_YEAR_REGEX: Final = re.compile(r"(?:19|20)[0-9]{2}")


def describe_times_in_header(table: CsvSample, *, counts_years: bool = False) -> str:
    """Return the obstacle and its remedy if several columns of numbers are named by times, or else an empty string.

    A register can have a number for each year, so years count only with `counts_years`. Only what the rows lack counts,
    because a bus address such as 1/2/10 or 1:10 just looks like a date or a time of day.
    """
    row_times = list_time_candidates(table)
    if not all(has_only_dates(table, times) for times in row_times):
        return ""

    def is_time(name: str) -> bool:
        if name[:1].isdigit() and is_time_of_day(name):
            return True
        return not row_times and (is_date(name) or (counts_years and bool(_YEAR_REGEX.fullmatch(name))))

    names = [
        name
        for index, name in enumerate(table.column_names)
        if is_time(name)
        and all(NUMBER_REGEX.fullmatch(cell) or is_missing_value_marker(cell) for cell in table.column_cells(index)[:1])
    ]
    if len(names) < 2:
        return ""
    others = [name for name in table.column_names if name not in names]
    return (
        f"the times are the names of columns, from {names[0]!r} to {names[-1]!r}, and an import needs a row for each "
        "time. Reshape the table so that it has a column of times and one of values: with Unpivot Columns in Excel's "
        f"Power Query, or in pandas with table.melt({others!r:.200}, var_name='time'). If those columns are "
        "separate properties, choose them as the columns of values"
    )
