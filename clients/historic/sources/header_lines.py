"""Names columns by a header of several lines, such as a line of devices, one of quantities and one of units.

A column's *full name* is its cells in some of those lines, from top to bottom, with any part in brackets, as in
`Battery Voltage (V)`. The first line may name a group of columns only once, as a spreadsheet does with merged cells.

Beside the main line, a line is *needed* if it tells columns apart without numbers or dates, or has the units below
such lines. Any other line, such as a status or a total, may change from one export to the next.
Heights and room numbers look like totals, so such a line still shows that columns have moved.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from itertools import combinations, starmap, zip_longest
from typing import Final

from triplewire.clients.historic.units import measure_unit_fraction

_MAX_HEADER_LINES: Final = 4
# Matches `51 kWh`, `Total 51.5`, `14/05` and `May 2026`, but no name such as `Inverter 2`, `PM2.5` or `1/min`.
_NUMBER_OR_DATE_REGEX: Final = re.compile(r"^\W*\d+(?![\w/])|(?<![\w.])\d+[-.,:/]\d|\b(?:19|20)\d\d\b")
_STATUS_PATTERN: Final = (
    r"(?:\w+ )?(?i:approved|provisional|preliminary|final|(?:in)?valid(?:ated)?|(?:un)?(?:checked|verified)|good|ok) "
)
_PUNCTUATION_REGEX: Final = re.compile(r"[\s()\[\]\ufeff]+")


def list_header_columns(lines: Sequence[Sequence[str]], main: int) -> tuple[list[tuple[str, ...]], int]:
    """Return each column's cells in the header that ends `lines`, and the index of its line `main` among those."""
    # The line above can have groups of columns. A title or a setting would start in the first cell.
    above = [line for line in lines[:main][-1:] if len(line) == len(lines[main]) and not line[0].strip("\ufeff \t")]
    return _list_columns([*above, *lines[main:]]), len(above)


def _list_columns(lines: Sequence[Sequence[str]]) -> list[tuple[str, ...]]:
    first, *others = ([" ".join(cell.split()) for cell in line] for line in lines)
    groups = list(first)
    for index in range(2, len(groups)):  # The first column has the time, and starts no group.
        groups[index] = groups[index] or groups[index - 1]
    columns = zip_longest(first, groups, *others, fillvalue="")
    return [(group if any(below) else own, *below) for own, group, *below in columns]


def normalize_full_name(*parts: str) -> str:
    """Return a text that is equal for all spellings of a full name. Letter case counts, because mW is not MW."""
    return _PUNCTUATION_REGEX.sub(" ", " ".join(parts)).strip()


def select_needed_lines(columns: Sequence[Sequence[str]], main: int) -> list[int]:
    """Return the indexes of the lines of `columns` that are needed. Of equally useful lines, the upper ones are."""
    lines = dict(enumerate(zip(*columns, strict=True)))
    words = _list_word_lines(columns)
    choices = ({main, *others} for size in range(_MAX_HEADER_LINES - 1) for others in combinations(words, size))
    best = max(choices, key=lambda choice: len({tuple(column[at] for at in choice) for column in columns}))
    units = [at for at, line in lines.items() if at > main and measure_unit_fraction(("", *line)) > 0.25]
    return sorted({*best, *(at for at in units[:1] if at > max(best))})


def _list_word_lines(columns: Sequence[Sequence[str]]) -> list[int]:
    lines = zip(*columns, strict=True)
    return [at for at, line in enumerate(lines) if not any(map(_NUMBER_OR_DATE_REGEX.search, line))]


def build_name_pattern(column: Sequence[str], needed_lines: Collection[int], word_lines: Collection[int] = ()) -> str:
    """Return a regular expression for a column's normalized name and a space, with any text for unneeded lines.

    In place of an unneeded one of the `word_lines`, the name may only have a status. Other words can be a unit.
    """
    cells = [re.escape(f"{normalize_full_name(cell)} ".lstrip()) for cell in column]
    others = [f"(?:{cell}|{_STATUS_PATTERN})?" if at in word_lines else "\0" for at, cell in enumerate(cells)]
    parts = (cell if at in needed_lines else others[at] for at, cell in enumerate(cells))
    return re.sub("\0+", "(?:.* )?", "".join(parts))


def has_moved_cells(columns: Sequence[Sequence[str]], labels: Sequence[str]) -> bool:
    """Return whether a line with numbers has a cell that is not in its column's earlier label, but in another one."""
    texts = [f" {normalize_full_name(label)} " for label in labels]
    return any(
        cell.strip(" 0.,") and cell not in own and any(cell in other for other in texts)
        for line in zip(*columns, strict=True)
        if any(map(_NUMBER_OR_DATE_REGEX.search, line))
        for cell, own in zip((f" {normalize_full_name(each)} " for each in line), texts, strict=True)
    )


def find_full_names(lines: Sequence[Sequence[str]], names: Collection[str]) -> tuple[range, dict[int, str]]:
    """Return the lines that give the most of `names` as full names, and those names by the index of their column."""
    spellings = {normalize_full_name(name): name for name in sorted(names)}
    starts = {" ".join(words[:count]) for words in map(str.split, spellings) for count in range(1, len(words))}
    best: tuple[range, dict[int, str]] = range(0), {}
    for start in (index for index, line in enumerate(lines) if starts.intersection(map(normalize_full_name, line))):
        below = range(start + 1, len(lines))[: _MAX_HEADER_LINES + 2]
        for others in (each for size in range(1, _MAX_HEADER_LINES) for each in combinations(below, size)):
            texts = starmap(normalize_full_name, _list_columns([lines[index] for index in (start, *others)]))
            name_by_index = {index: spellings[text] for index, text in enumerate(texts) if text in spellings}
            if len(set(name_by_index.values())) > len(set(best[1].values())):
                best = range(start, others[-1] + 1), name_by_index
    return best


def find_outdated_names(columns: Sequence[Sequence[str]], main: int, names: Sequence[str]) -> dict[int, str]:
    """Return by index the `names` that fit a column apart from a status or numbers, which 1.1.0 put into names."""
    needed_lines = select_needed_lines(columns[1:], main)
    best = _match_names(columns, needed_lines, names)
    # A line of numbers that are still the same, such as serial numbers, says more than the order of the names.
    for line in range(len(columns[0]) if best else 0):
        if len(stricter := _match_names(columns, [*needed_lines, line], names)) >= len(best):
            needed_lines, best = [*needed_lines, line], stricter
    return {} if has_moved_cells([columns[index] for index in best], list(best.values())) else best


def _match_names(columns: Sequence[Sequence[str]], lines: Collection[int], names: Sequence[str]) -> dict[int, str]:
    texts = {name: f"{normalize_full_name(name)} " for name in names}
    word_lines = _list_word_lines(columns[1:])
    patterns = [build_name_pattern(column, lines, word_lines) for column in columns]
    name_by_index: dict[int, str] = {}
    for pattern in map(re.compile, dict.fromkeys(patterns)):
        indexes = [index for index, other in enumerate(patterns) if other == pattern.pattern]
        fitting = [name for name in names if pattern.fullmatch(texts[name])]
        # Names that differ only in totals or dates were drafted in the order of their columns.
        if len(fitting) == len(indexes) and (len(indexes) == 1 or all(re.search(r"\d", name) for name in fitting)):
            name_by_index.update(zip(indexes, fitting, strict=True))
    return name_by_index
