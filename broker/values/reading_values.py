"""The meaning of a reading's value, for an input's short form and for a mapping's `datatype = "mixed"`.

A value is a number, a boolean, a text, or missing. A text must not replace a number in a series, because rules and
aggregates would pass over it silently. So a marker such as `#N/A` is a missing value, and a *failed number* such as
`41,5` is invalid. But a marker such as `NONE` can also be a device's state, and an alarm may wait for it. So an input
takes it for a missing value only if the quantity cannot store a text.

The import runs the same patterns on Spark, so they must also be valid in Java.
"""

from __future__ import annotations

import math
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Final, TypeAlias

from .ids import PADDING
from .missing import DEFAULT_MISSING_VALUE_MARKERS
from .scales import Scale
from .states import States

ReadingValue: TypeAlias = Decimal | bool | str

NUMBER_PATTERN: Final = re.compile(r"\s*+[+-]?([0-9]++\.?[0-9]*+|\.[0-9]++)([eE][+-]?[0-9]{1,3})?\s*+", re.ASCII)
# Versions, addresses and colors, such as 1.2.3 and 255,128,100, are texts.
_DIGITS_PATTERN: Final = (
    r"[0-9]++[.,]?[0-9]*+|[.,][0-9]++|[0-9]{1,3}(?>,[0-9]{3})++\.[0-9]*+|[0-9]{1,3}(?>\.[0-9]{3})++,[0-9]*+"
    r"|[0-9]{1,3}(?>[ '\u2019\u00a0\u2009\u202f][0-9]{3})++(?:[.,][0-9]*+)?"
    r"|[\uff10-\uff19]++[.\uff0e]?[\uff10-\uff19]*+"
)
FAILED_NUMBER_PATTERN: Final = (
    rf"(?:[<>] ?)?[-+\u2212\u2013\uff0d]?(?:(?:{_DIGITS_PATTERN})(?:[eE][+-]?[0-9]++)?"
    r"(?:[ \u00a0\u202f]?(?:%|\u00b0[CF]?))?"
    r"|(?i:inf|infinity|nan|ovf))"
    rf"|\((?:{_DIGITS_PATTERN})\)|(?:{_DIGITS_PATTERN})-"  # negative numbers in accounting
    r"|#[A-Z][A-Z_/0]*[!?]|#NV|Err:[0-9]{3}"  # the errors of spreadsheets
)
"""The whole of a text that was meant as a number. Apply it to a text that could not be read as one."""

_FAILED_NUMBER_REGEX: Final = re.compile(FAILED_NUMBER_PATTERN)
_MISSING_TEXTS: Final = frozenset(marker.lower() for marker in DEFAULT_MISSING_VALUE_MARKERS)
_STATE_LIKE_MARKERS: Final = frozenset({"none", "nil", "na", "missing"})
_BOOLEANS_BY_TEXT: Final = {"true": True, "false": False}
_MAX_EXPONENT: Final = 400


def is_failed_number(text: str) -> bool:
    """Return whether a text without padding, which could not be read as a number, was meant as one."""
    return _FAILED_NUMBER_REGEX.fullmatch(text) is not None


@dataclass(frozen=True, slots=True)
class ValueRule:
    """The way to read the values of one quantity. `unit` and `bounds` are those of the number after `scale`."""

    unit: str = ""
    bounds: tuple[float, ...] = ()
    scale: Scale | None = None
    states: States | None = None

    def read(self, value: object) -> ReadingValue | None:
        """Return the meaning of a JSON value, which is None if it is missing. Raise `ValueError` if it is invalid."""
        scalar = _read_scalar(value)
        if scalar is None or (isinstance(scalar, str) and self._is_missing(scalar)):
            return None
        if self.states is not None:
            if (state := self.states.translate(scalar)) is None:
                raise ValueError(f"{str(scalar)!r:.50} is in neither `on` nor `off`")
            return state
        if isinstance(scalar, str):
            scalar = self._parse_text(scalar)
        if isinstance(scalar, Decimal):
            return self._convert_number(scalar)
        if self._needs_number:
            in_unit = f" in {self.unit}" if self.unit and self.scale is None else ""
            raise ValueError(f"{scalar!r:.50} is not a number{in_unit}")
        return scalar

    @property
    def _needs_number(self) -> bool:
        return bool(self.unit or self.bounds or self.scale)

    def _is_missing(self, text: str) -> bool:
        if self.states is not None:
            return text.lower() in _MISSING_TEXTS and not self.states.lists(text)
        if text.lower() in _STATE_LIKE_MARKERS:
            return self._needs_number
        return text.lower() in _MISSING_TEXTS or (self._remove_unit(text) or text).lower() in _MISSING_TEXTS

    def _remove_unit(self, text: str) -> str:
        # A unit such as "1" can look like the end of the number. A number with a `scale` is in another unit.
        if self.scale is not None or NUMBER_PATTERN.fullmatch(text):
            return text
        return text.removesuffix(self.unit).rstrip()

    def _parse_text(self, text: str) -> ReadingValue:
        number_text = self._remove_unit(text.replace("\u2212", "-"))
        if NUMBER_PATTERN.fullmatch(number_text):
            return Decimal(number_text)
        if is_failed_number(text):
            advice = "" if self.unit or not text.endswith(("%", "°", "C", "F")) else "; set its `unit`"
            raise ValueError(f"{text!r:.50} is not a plain number with a decimal point{advice}")
        text.encode()  # raises a ValueError for a lone surrogate
        return _BOOLEANS_BY_TEXT.get(text.lower(), text)

    def _convert_number(self, number: Decimal) -> Decimal:
        if abs(number.adjusted()) > _MAX_EXPONENT:
            raise ValueError(f"the number {number:.3e} is out of range")
        if self.scale is not None:
            number = self.scale.apply(number)
        nearest_float = float(number)  # the bounds are floats, and the decimal 0.1 is less than the float
        if math.isinf(nearest_float):
            raise ValueError(f"{number:.3e} is too large")
        if self.bounds:
            lowest, highest = self.bounds
            if not lowest <= nearest_float <= highest:
                raise ValueError(f"{number!s:.50} is outside the range from {lowest:.15g} to {highest:.15g}")
        return number


def _read_scalar(value: object) -> ReadingValue | None:
    match value:
        case None | Decimal() | bool():
            return value
        case int():
            return Decimal(value)
        case str():
            return value.strip(PADDING)
        case float() if math.isnan(value):
            return None
        case float():  # finite numbers are parsed as decimals
            raise ValueError("the number is infinite")
    raise ValueError("an object or an array is not a value; give the path of one of its members")
