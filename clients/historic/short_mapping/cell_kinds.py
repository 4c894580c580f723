"""Recognizes the cells of an unknown table that are numbers or times."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from triplewire.broker.values.units import UNIT_IRI_BY_SYMBOL

GROUPING_CHARACTERS: Final = " \u00a0\u202f'\u2019"
"""The thousands separators that cannot be decimal separators."""
_IP_ADDRESS_PATTERN: Final = r"[0-9]{1,3}(?:\.[12][0-9]{2}){3}$"
NUMBER_REGEX: Final = re.compile(
    r"(?![+-][0-9]{4},[0-9]$)[+\u2212-]?(?:[0-9]+(?:[.,][0-9]*)?|[.,][0-9]+)(?:[eE][+-]?[0-9]+)?"
    r"|[+-]?[0-9]{1,3}(?:(?:,[0-9]{3})+(?:\.[0-9]+)?|(?:\.[0-9]{3})+,[0-9]+)"
    rf"|(?!{_IP_ADDRESS_PATTERN})[+-]?[0-9]{{1,3}}(?:\.[0-9]{{3}}){{2,3}}"
    rf"|[+-]?[0-9]{{1,3}}(?:[{GROUPING_CHARACTERS}][0-9]{{3}})+(?:[.,][0-9]+)?"
)
"""A number with any decimal mark and grouping, but not an IP address or NOAA's value with a code (`+0093,1`)."""
NUMBER_WITH_SUFFIX_REGEX: Final = re.compile(r"([+\u2212-]?[0-9]+(?:[.,][0-9]+)?) ?([^0-9.,:/\s-][^0-9]{0,9})")
"""Matches a number and the text that follows it, as in `21.5 kW`."""
_STARTS_WITH_TIMESTAMP_REGEX: Final = re.compile(
    r"\s*(?:[0-9]{1,4}[-./][0-9]{1,2}[-./][0-9]{1,4}|[0-9]{8}:[0-9]{4}|[0-9]{8,19}\s*$"
    r"|[12][0-9]{3}-[01][0-9]\s*$|[12][0-9]{9}\.[0-9]+\s*$|[0-9]{1,2}[\s/-][A-Za-z]{3}[\s/-][0-9]{2})"
)
_YEAR_MONTH_DAY_CELLS_REGEX: Final = re.compile(r"(?:18|19|20)[0-9]{2} [01]?[0-9] [0-3]?[0-9]")


def may_be_data_row(record: Sequence[str]) -> bool:
    """Return whether a line has a number or a time."""
    return any(map(NUMBER_REGEX.fullmatch, record)) or bool(count_numeric_cells(record) or find_time_cells(record))


def count_numeric_cells(record: Sequence[str]) -> int:
    """Count the cells that are numbers, with or without a unit."""
    return sum(bool(NUMBER_REGEX.fullmatch(split_unit_suffix(cell.strip())[0])) for cell in record)


def split_unit_suffix(cell: str) -> tuple[str, str]:
    """Split a cell such as `21.5 kW` into the number and the known unit. Any other cell has an empty unit."""
    match = NUMBER_WITH_SUFFIX_REGEX.fullmatch(cell)
    # Without a space, a single letter is more often a flag or a format code, as in `20d`.
    if match and match[2] in UNIT_IRI_BY_SYMBOL and (" " in cell or len(match[2]) > 1 or not match[2].isalpha()):
        return match[1], match[2]
    return cell, ""


def has_time_cell(record: Sequence[str]) -> bool:
    """Return whether a time starts at any cell of a line."""
    return any(map(_STARTS_WITH_TIMESTAMP_REGEX.match, record)) or bool(find_time_cells(record))


def find_time_cells(record: Sequence[str]) -> list[int]:
    """Return the indexes of the cells at which a time may start."""
    return [
        index
        for index, cell in enumerate(record)
        if _STARTS_WITH_TIMESTAMP_REGEX.match(cell)
        or _YEAR_MONTH_DAY_CELLS_REGEX.fullmatch(" ".join(map(str.strip, record[index : index + 3])))
    ]


def has_time_and_number(record: Sequence[str]) -> bool:
    """Return whether a line looks like a row of readings."""
    return bool(find_time_cells(record) and count_numeric_cells(record))
