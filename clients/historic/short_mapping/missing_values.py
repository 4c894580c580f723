"""Detection of the words and numbers, such as `n/a` and -999, by which a table says that a value is missing."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Final

from triplewire.broker.values.missing import (
    DEFAULT_MISSING_VALUE_MARKERS,
    build_missing_value_pattern,
    parse_finite_number,
)

_MISSING_VALUE_TEXT_REGEX: Final = re.compile(build_missing_value_pattern(DEFAULT_MISSING_VALUE_MARKERS))
# Common codes for "no value": runs of nines (-999, 9999.9), Campbell's logger codes, ceiling codes, and 16-bit
# limits. A 32-bit float turns -99999.99 into -99999.992.
_MISSING_VALUE_CODE_REGEX: Final = re.compile(
    r"[+-]?(?:9{2,}(?:[.,]9*0*)?|9{3,}[.,]9[0-9]{2,}|(?:[67]999|77777|88888|3276[78]|65535)(?:[.,]0*)?)"
)
_MIN_OUTLIER_RATIO: Final = 100
_MIN_NUMBERS_FOR_OUTLIERS: Final = 5
SINGLE_WORD_REGEX: Final = re.compile(r"[A-Za-z]{1,12}(?:_[a-z]{1,12})?")
# Such as #DIV/0!, #NAME? and #WERT!, or LibreOffice's Err:502.
SPREADSHEET_ERROR_REGEX: Final = re.compile(r"#[A-Z][A-Z_/0]*[!?]|#NV|Err:[0-9]{3}")


def is_missing_value_marker(cell: str) -> bool:
    """Return whether a cell has a marker that means "no value" in any numeric column."""
    return bool(_MISSING_VALUE_TEXT_REGEX.fullmatch(cell))


def find_words(cells: Iterable[str]) -> list[str]:
    """Return the words in a column of numbers, such as `High` or `ERR`, apart from the known markers."""
    return sorted({cell for cell in cells if SINGLE_WORD_REGEX.fullmatch(cell) and not is_missing_value_marker(cell)})


def _guess_missing_value_code(cells: Sequence[str]) -> str:
    """Return a number such as -200 that may mean "no value": the only negative value, and a multiple of 100.

    Else return "".
    """
    negatives = {number for number in _parse_numbers(cells) if number < 0}
    match = re.fullmatch(r"(-[0-9]+00)(?:\.0*)?", str(min(negatives))) if len(negatives) == 1 else None
    return match[1] if match else ""


def detect_missing_value_codes(columns: Sequence[Sequence[str]]) -> tuple[Decimal, ...]:
    """Return the numbers, such as -999, that the file uses to mean "no value".

    A code must be certain in one column or suspected in several. -99 and -100 are too often real values.
    """
    suspected = Counter(filter(None, map(_guess_missing_value_code, columns)))
    certain = [code for cells in columns for code in find_missing_value_codes(cells)]
    codes = _parse_numbers((*certain, *(code for code, count in suspected.items() if count > 1)))
    return tuple(code for code in codes if code <= -200)


def _parse_numbers(cells: Iterable[str]) -> list[Decimal]:
    return [number for cell in cells if (number := parse_finite_number(cell.replace(",", "."))) is not None]


def find_missing_value_codes(cells: Sequence[str], file_codes: Sequence[Decimal] = ()) -> list[str]:
    """Find the numbers, such as -999, that may mean "no value" in a column, because they are far from all others.

    `file_codes` from other columns are included if no measurement is near them, because they may occur later
    in this column.
    """
    numbers = _parse_numbers(cells)
    codes = {number for number in numbers if _MISSING_VALUE_CODE_REGEX.fullmatch(str(number))}
    readings = [number for number in numbers if number not in codes and number not in file_codes]
    markers = {code for code in codes if _is_far_from_readings(code, readings)}
    markers |= {code for code in file_codes if all(code < 3 * number for number in readings)}
    return list(map(str, sorted(markers)))


def _is_far_from_readings(code: Decimal, readings: Sequence[Decimal]) -> bool:
    if not readings:
        return code < 0 or code >= 999  # A battery can stay at 99 percent.
    return code < 2 * min(readings) if code < 0 else code > 2 * max(map(abs, readings))


def find_extreme_codes(cells: Sequence[str]) -> list[str]:
    """Return the least and the greatest number of a column, if their digits, size or sign suggest "no value"."""
    numbers = sorted(set(_parse_numbers(cells)))
    has_range = len(numbers) >= _MIN_NUMBERS_FOR_OUTLIERS
    return [
        str(number)
        for number in dict.fromkeys(numbers[:1] + numbers[-1:])
        if _MISSING_VALUE_CODE_REGEX.fullmatch(str(number))
        or (number < 0 and _guess_missing_value_code(cells))
        or (has_range and abs(float(number)) > _MIN_OUTLIER_RATIO * max(-float(numbers[1]), float(numbers[-2])))
    ]
