"""Drafts the settings that say how to read a column of numbers: its separators, and its codes for missing values."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from decimal import Decimal
from functools import cached_property
from typing import Final

from triplewire.broker.values.missing import parse_finite_number

from .cell_kinds import GROUPING_CHARACTERS, NUMBER_REGEX, split_unit_suffix
from .corrections import DraftCorrections
from .draft_doubts import Answer, Doubt, DoubtMarker, DraftLine
from .draft_text import to_toml_string
from .missing_values import SPREADSHEET_ERROR_REGEX, find_extreme_codes, find_missing_value_codes, find_words
from .record_sample import RecordSample
from .sheet import CsvSample

_OTHER_DECIMAL_MARK: Final = {".": ",", ",": "."}
_DECIMAL_MARK_NAMES: Final = {".": "point", ",": "comma"}
# The one mark of such a number can be its decimal mark, or separate thousands.
_AMBIGUOUS_NUMBER_REGEX: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}[.,][0-9]{3}")
_GROUPED_NUMBER_REGEX_BY_DECIMAL_MARK: Final = {
    ",": re.compile(r"[+-]?[1-9][0-9]{0,2}(?:,[0-9]{3})+(?:\.[0-9]+)?"),
    ".": re.compile(r"[+-]?[1-9][0-9]{0,2}(?:\.[0-9]{3})+(?:,[0-9]+)?"),
}


class NumberSettings:
    """A drafter of the settings for the columns of numbers in one file."""

    def __init__(
        self, sheet: CsvSample, number_columns: Sequence[int], corrections: DraftCorrections, marker: DoubtMarker
    ) -> None:
        self._sheet = sheet
        self._number_columns = number_columns
        self._corrections = corrections
        self._marker = marker

    @cached_property
    def _numbers_with_separators(self) -> list[str]:
        """The numbers in the file's columns of numbers. In any other column, `1,2` can be a list."""
        cells = {row[index] for row in self._sheet.all_rows for index in self._number_columns}
        texts = (split_unit_suffix(cell.strip())[0] for cell in cells if "." in cell or "," in cell)
        return list(filter(NUMBER_REGEX.fullmatch, texts))

    @cached_property
    def file_decimal(self) -> str:
        """The decimal mark that the user has chosen, or that all columns agree on, or else an empty string."""
        # A text such as 1.100.200 can be a version or an ID, so it says nothing about other columns.
        marks = _count_proved_decimal_marks(
            text for text in self._numbers_with_separators if _find_proved_decimal_mark(text) in text
        )
        return self._corrections.decimal or ("".join(marks) if len(marks) == 1 else "")

    def draft_separators(self, cells: Sequence[str]) -> list[DraftLine]:
        """Draft `decimal` and `grouping`. A column's own numbers decide first, and then the user or other columns."""
        numbers = list(filter(NUMBER_REGEX.fullmatch, cells))
        marks = _count_proved_decimal_marks(numbers)
        ambiguous = list(filter(_AMBIGUOUS_NUMBER_REGEX.fullmatch, numbers))
        groupings = Counter(mark for number in numbers for mark in GROUPING_CHARACTERS if mark in number)
        if groupings:
            has_commas = sum("," in number for number in numbers) > sum("." in number for number in numbers)
            grouping = DraftLine(f"grouping = {json.dumps(groupings.most_common(1)[0][0])}")
            return [DraftLine('decimal = ","'), grouping] if has_commas else [grouping]
        if len(marks) > 1:
            decimal: str = self._corrections.decimal or ("," if marks[","] >= marks["."] else ".")
            answers = tuple(
                _choose_decimal(mark, f"the {marks[mark]:,} numbers with a decimal {_DECIMAL_MARK_NAMES[mark]}")
                for mark in (decimal, _OTHER_DECIMAL_MARK[decimal])
            )
            doubt = Doubt("decimal mark", "a column has both decimal marks, so the import can read only", answers)
            return [self._marker.build_line(f'decimal = "{decimal}"', None if self._corrections.decimal else doubt)]
        if marks or not ambiguous:
            return list(map(DraftLine, _format_separators("".join(marks) or ".", numbers)))
        if decimal := self._find_decimal(numbers, ambiguous):
            return list(map(DraftLine, _format_separators(decimal, numbers)))
        example = ambiguous[0]
        decimal = "." if self._sheet.delimiter == "," else example[-4]
        answers = tuple(
            _choose_decimal(
                mark,
                f"{example.replace(_OTHER_DECIMAL_MARK[mark], '').replace(',', '.')}, "
                f"with a decimal {_DECIMAL_MARK_NAMES[mark]}",
            )
            for mark in (decimal, _OTHER_DECIMAL_MARK[decimal])
        )
        *lines, last = _format_separators(decimal, numbers) or ['decimal = "."']
        doubt = Doubt("decimal mark", f"the number {example} can be", answers)
        return [*map(DraftLine, lines), self._marker.build_line(last, doubt)]

    def _find_decimal(self, numbers: Sequence[str], ambiguous: Sequence[str]) -> str:
        """Return the decimal mark of a column whose marks could all separate thousands, or "" if that is unknown."""
        marks = {number[-4] for number in ambiguous}
        digit_counts = {len(digits) for number in numbers if (digits := number.lstrip("+-")).isdigit()}
        if self._corrections.decimal:
            return self._corrections.decimal
        if len(marks) == 1 and max(digit_counts, default=0) > 3:
            return marks.pop()  # The column does not separate thousands.
        if marks == {"."} and isinstance(self._sheet, RecordSample):
            return "."
        if 3 in digit_counts and self.file_decimal in marks:
            return ""  # Beside 998, even the decimal mark of the other columns may separate thousands.
        if self.file_decimal:
            return self.file_decimal
        # Programs that write decimal commas use another delimiter, or quote such numbers.
        has_commas = any("," in number for number in self._numbers_with_separators)
        return "." if self._sheet.delimiter == "," and not has_commas and 3 not in digit_counts else ""

    def means_no_value(self, code: str) -> bool:
        """Return whether a suspected word or number means "no value". The draft assumes so until the user has said."""
        stated = self._corrections.missing_values
        return self._corrections.is_code_missing.get(code, True) if stated is None else code in stated

    def draft_missing_values(self, cells: Sequence[str], file_codes: Sequence[Decimal]) -> list[str]:
        """Draft `nulls`. A word, or a number that looks like a code, is a doubt unless its meaning is stated."""
        stated = self._corrections.missing_values
        suspects = [*find_words(cells), *find_missing_value_codes(cells, file_codes)]
        codes = list(filter(self.means_no_value, suspects)) if stated is None else stated
        doubts = [self._doubt_code(code) for code in codes if stated is None and not self._is_explained(code)]
        values = dict.fromkeys(
            to_toml_string(text) if (number := parse_finite_number(text)) is None else str(number)
            for text in (*sorted(filter(SPREADSHEET_ERROR_REGEX.fullmatch, cells)), *codes)
        )
        lines = [self._marker.mark(f"nulls = [{', '.join(values)}]", *doubts)] if values else []
        return lines + [
            f"# guess: {extreme} is a reading; add it to `nulls` if it means no value"
            for extreme in find_extreme_codes(cells)
            if extreme not in suspects and stated is None
        ]

    def _is_explained(self, code: str) -> bool:
        """Return whether the user has said what a code means, or the file names that number above its table."""
        texts = re.findall(r"-?[0-9]+(?:\.[0-9]+)?", " ".join(self._sheet.lines_above_data))
        return code in self._corrections.is_code_missing or parse_finite_number(code) in set(map(Decimal, texts))

    def _doubt_code(self, code: str) -> Doubt:
        answered = self._corrections.is_code_missing
        answers = (
            Answer("a code for a missing value", {"is_code_missing": {**answered, code: True}}, (f"--missing={code}",)),
            Answer("a reading", {"is_code_missing": {**answered, code: False}}, ("--missing=none",)),
        )
        number = parse_finite_number(code)
        name = repr(code) if number is None else f"{number.normalize():f}"
        return Doubt(f"missing value {name}", f"the value {name} can be", answers)


def _choose_decimal(mark: str, meaning: str) -> Answer:
    return Answer(meaning, {"decimal": mark}, ("--decimal", _DECIMAL_MARK_NAMES[mark]))


def _find_proved_decimal_mark(number: str) -> str:
    """Return the decimal mark that a number shows, or an empty string."""
    marks = re.findall("[.,]", number)
    if not marks or _AMBIGUOUS_NUMBER_REGEX.fullmatch(number):
        return ""
    return _OTHER_DECIMAL_MARK[marks[-1]] if marks.count(marks[-1]) > 1 else str(marks[-1])


def _count_proved_decimal_marks(numbers: Iterable[str]) -> Counter[str]:
    return Counter(filter(None, map(_find_proved_decimal_mark, numbers)))


def _format_separators(decimal: str, numbers: Sequence[str]) -> list[str]:
    grouping = _OTHER_DECIMAL_MARK[decimal]
    lines = ['decimal = ","'] if decimal == "," else []
    if any(map(_GROUPED_NUMBER_REGEX_BY_DECIMAL_MARK[grouping].fullmatch, numbers)):
        lines.append(f'grouping = "{grouping}"')
    return lines
