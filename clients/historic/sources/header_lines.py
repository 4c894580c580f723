"""Names columns by a header of several lines, such as a line of devices, one of quantities and one of units.

A column's *full name* is its cells in some of those lines, from top to bottom, with any part in brackets, as in
`Battery Voltage (V)`. The first line may name a group of columns only once, as a spreadsheet does with merged cells.

Beside the main line, a line is *needed* if it tells columns apart without numbers or dates, or has the units. Any other
line, such as a status or a total, may change from one export to the next. But heights and room numbers look like
totals, so a cell that has gone to another column still shows that columns have moved.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import combinations, starmap, zip_longest
from typing import Final

from triplewire.clients.historic.unit_lines import measure_unit_fraction

TIME_NAME_REGEX: Final = re.compile(r"\W*(?:time|date|zeit|datum)(?! ?(?:zone|step|range))", re.IGNORECASE)
MAX_LINES_BELOW_NAMES: Final = 6
_MAX_NAME_LINES: Final = 4
# Matches `51 kWh`, `Total 51.5`, `14/05` and `May 2026`, but no name such as `Inverter 2`, `PM2.5` or `1/min`.
_NUMBER_OR_DATE_REGEX: Final = re.compile(r"^\W*\d+(?![\w/])|(?<![\w.])\d+[-.,:/]\d|\b(?:19|20)\d\d\b")
_PUNCTUATION_REGEX: Final = re.compile(r"[\s()\[\]\ufeff]+")


class Header:
    """The header that ends `lines`, with the names in the line `main`. A line's first cell is its *caption*."""

    def __init__(self, lines: Sequence[Sequence[str]], main: int) -> None:
        # The line above can have groups of columns. A title or a setting would have a caption.
        above = [line for line in lines[:main][-1:] if len(line) == len(lines[main]) and not normalize_name(line[0])]
        self.columns = _list_columns([*above, *lines[main:][: 1 + MAX_LINES_BELOW_NAMES]])
        self.labels = tuple(" ".join(filter(None, cells)) for cells in self.columns)
        self.main = len(above)
        lines = list(zip(*self.columns, strict=True))
        self.unit_lines = [at for at in range(self.main + 1, len(lines)) if measure_unit_fraction(lines[at]) > 0.25][:1]
        self._word_lines = [at for at, line in enumerate(lines) if not any(map(_NUMBER_OR_DATE_REGEX.search, line[1:]))]

    def select_needed_lines(self, indexes: Collection[int], main: int) -> set[int]:
        """Return the fewest lines that tell some columns apart. A status is the last choice among equal lines."""
        words = sorted(self._word_lines, key=lambda at: "status" in self.columns[0][at].lower())
        choices = ({main, *others} for size in range(_MAX_NAME_LINES - 1) for others in combinations(words, size))
        return max(choices, key=lambda lines: len({tuple(self.columns[i][at] for at in lines) for i in indexes}))

    def has_labels(self, earlier: Sequence[str], decisive: Sequence[str]) -> bool:
        """Return whether the first columns, whose labels are `decisive`, fit the labels of an earlier export."""
        if not len(decisive) <= len(earlier) <= len(self.columns):
            return False
        names = [column[self.main] for column in self.columns]
        labels = {at: label for at, label in enumerate(earlier) if label not in (names[at], *decisive[at : at + 1])}
        needed = self.select_needed_lines({label: at for at, label in enumerate(earlier)}.values(), self.main)
        return not self._has_moved_cells(labels) and all(
            self._build_regex(index, needed, is_name=False).fullmatch(_pad(label)) for index, label in labels.items()
        )

    def find_outdated_names(self, mapped: Sequence[str], columns: Sequence[str]) -> dict[int, str]:
        """Return by index the `mapped` names that `columns` lack, if only a status or numbers in them differ."""
        names = [name for name in mapped if name not in columns]
        indexes = [index for index, name in enumerate(columns) if name not in mapped]
        # Version 1.1.0 drafted such names, and could also take a status above the names for the main line.
        main = max([self.main, *self._word_lines], key=lambda at: bool(TIME_NAME_REGEX.match(self.columns[0][at])))
        needed = self.select_needed_lines(range(len(self.columns)), main)
        regexes = {index: self._build_regex(index, needed, is_name=True) for index in indexes}
        fitting = {at: [name for name in names if regex.fullmatch(_pad(name))] for at, regex in regexes.items()}
        indexes = list(filter(fitting.get, indexes))
        result = dict(zip(indexes, names, strict=False))
        if len(indexes) != len(names) or self._has_moved_cells(result):
            return {}
        is_in_order = list(mapped) == [name for name in starmap(result.get, enumerate(columns)) if name in mapped]
        for at, name in result.items():
            # Only totals may be told apart by their order, and only if no other column has moved.
            has_rival = len(fitting[at]) > 1 and not (is_in_order and re.search(r"\d", name))
            if name not in fitting[at] or has_rival or (name.endswith(")") and not self.unit_lines):
                return {}
        return result

    def _build_regex(self, index: int, needed: Collection[int], *, is_name: bool) -> re.Pattern[str]:
        """Return an expression for the labels or the names that a column can have had in an earlier export."""
        pattern = ""
        for at, cell in enumerate(re.escape(_pad(cell).rstrip()) for cell in self.columns[index]):
            if at in needed or at in self.unit_lines:
                pattern += cell
            elif not is_name:
                pattern += "(?: .*)?"
            elif at not in self._word_lines:
                pattern += r"(?: .*\d.*)?"
            elif self.columns[0][at]:
                pattern += rf"(?:{cell}|(?: [^\W\d]+){{,2}})"
            else:  # Words without a caption continue the name, as `Max` or an unknown unit does.
                pattern += f"(?:{cell})?"
        return re.compile(f"{pattern} ")

    def _has_moved_cells(self, labels: Mapping[int, str]) -> bool:
        """Return whether a line of numbers or of distinct words has a cell that only other columns' labels have."""
        texts = list(map(_pad, labels.values()))
        return any(
            cell.strip(" 0.,") and cell not in own and any(cell in other for other in texts)
            for at, line in enumerate(zip(*(self.columns[index] for index in labels), strict=True))
            if at not in self._word_lines or len(set(line)) == len(line)
            for cell, own in zip(map(_pad, line), texts, strict=True)
        )


def _list_columns(lines: Iterable[Sequence[str]]) -> list[tuple[str, ...]]:
    first, *others = (list(map(normalize_name, line)) for line in lines)
    groups = list(first)
    for index in range(2, len(groups)):  # The first column has the time, and starts no group.
        groups[index] = groups[index] or groups[index - 1]
    columns = zip_longest(first, groups, *others, fillvalue="")
    return [(group if any(below) else own, *below) for own, group, *below in columns]


def normalize_name(name: str) -> str:
    """Strip a column name, remove byte order marks, and collapse inner whitespace to single spaces."""
    return " ".join(name.replace("\ufeff", "").split())


def _pad(*parts: str) -> str:
    """Return a full name's words between single spaces, without brackets. Letter case counts, because mW is not MW."""
    return _PUNCTUATION_REGEX.sub(" ", f" {' '.join(parts)} ")


def find_full_names(lines: Sequence[Sequence[str]], names: Collection[str]) -> tuple[range, dict[int, str]]:
    """Return the fewest lines that give the most of `names` as full names, and those names by column index."""
    spellings = {_pad(name): name for name in sorted(names)}
    starts = {_pad(*words[:count]) for words in map(str.split, spellings) for count in range(1, len(words))}
    spans: list[tuple[range, dict[int, str]]] = [(range(0), {})]
    for start in (index for index, line in enumerate(lines) if starts.intersection(map(_pad, line))):
        below = range(start + 1, len(lines))[:MAX_LINES_BELOW_NAMES]
        for others in (each for size in range(1, _MAX_NAME_LINES) for each in combinations(below, size)):
            texts = starmap(_pad, _list_columns(lines[index] for index in (start, *others)))
            name_by_index = {index: spellings[text] for index, text in enumerate(texts) if text in spellings}
            spans.append((range(start, others[-1] + 1), name_by_index))
    return max(spans, key=lambda span: (len(set(span[1].values())), -len(span[0])))
