"""Names columns by a header of several lines, such as a line of devices, one of quantities and one of units.

A column's *full name* is its cells in those lines, from top to bottom. The first line may name a group of columns only
once, as a spreadsheet does with merged cells. A mapping may put any part of a full name in brackets, so that it can
write the unit as usual: `Battery Voltage (V)`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from itertools import zip_longest
from typing import Final, NamedTuple

MAX_HEADER_LINES: Final = 4
_NUMBERED_NAME_REGEX: Final = re.compile(r".* \([0-9]+\)")
_PUNCTUATION_REGEX: Final = re.compile(r"[\s()\[\]\ufeff]+")


class HeaderLines(NamedTuple):
    """The range of the lines that are a header, and the name of each column, as the mapping spells it."""

    start: int
    end: int
    names: tuple[str, ...]


def list_column_parts(lines: Sequence[Sequence[str]]) -> list[list[str]]:
    """Return the filled cells that each column has in the lines of a header."""
    first, *others = ([" ".join(cell.split()) for cell in line] for line in lines)
    groups = list(first)
    for index in range(2, len(groups)):  # The first column has the time, and starts no group.
        groups[index] = groups[index] or groups[index - 1]
    columns = zip_longest(first, groups, *others, fillvalue="")
    return [list(filter(None, (group if any(below) else own, *below))) for own, group, *below in columns]


def normalize_full_name(name: str) -> str:
    """Return a text that is equal for all spellings of a full name. Letter case counts, because mW is not MW."""
    return _PUNCTUATION_REGEX.sub(" ", name).strip()


def find_header_lines(lines: Sequence[Sequence[str]], names: Collection[str]) -> HeaderLines | None:
    """Return the consecutive lines that give the most of `names` as full names, or None if no lines give any.

    The other `names`, such as that of the time, can be a single cell in any of these lines.
    """
    spellings = {normalize_full_name(name): name for name in sorted(names)}
    starts = {" ".join(words[:count]) for words in map(str.split, spellings) for count in range(1, len(words))}
    best, best_count = None, 0
    for start, line in enumerate(lines):
        if starts.isdisjoint(map(normalize_full_name, line)):
            continue
        for end in range(start + 2, min(start + MAX_HEADER_LINES, len(lines)) + 1):
            columns = list_column_parts(lines[start:end])
            count = sum(len(parts) > 1 and normalize_full_name(" ".join(parts)) in spellings for parts in columns)
            if count > best_count:
                cells = (_name_column(number, parts, spellings) for number, parts in enumerate(columns, start=1))
                best = HeaderLines(start, end, tuple(cells))
                best_count = count
    return best


def _name_column(number: int, parts: Sequence[str], spellings: Mapping[str, str]) -> str:
    """Return the mapping's name of a column, or the cell that it numbers, as in `unit (2)`, or else the full name."""
    full_name = " ".join(parts)
    for text in map(normalize_full_name, (full_name, f"column {number}", *parts)):
        if text in spellings:
            return spellings[text]
    numbered = {name.rpartition(" (")[0] for name in spellings.values() if _NUMBERED_NAME_REGEX.fullmatch(name)}
    return next((part for part in parts if part in numbered), full_name)
