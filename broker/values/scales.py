"""The settings `factor` and `offset`, which convert a number to another unit in an input and in a mapping."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass
from decimal import ROUND_HALF_UP, Context, Decimal
from fractions import Fraction
from functools import lru_cache
from typing import Final

SCALED_PLACES: Final = 9
# Spark's decimals have 38 digits, which must hold the product of a value and a multiplier.
MAX_MULTIPLIER_DIGITS: Final = 12
MAX_ADDEND_DIGITS: Final = 24

_FRACTION_PATTERN: Final = re.compile(r"[+-]?[0-9]{1,30}(?:\.[0-9]{1,30})?(?:/0*[1-9][0-9]{0,30})?")
_EXACT_CONTEXT: Final = Context(prec=1000, rounding=ROUND_HALF_UP)
_LAST_PLACE: Final = Decimal(1).scaleb(-SCALED_PLACES)


@dataclass(frozen=True, slots=True)
class Scale:
    """The conversion `(value * multiplier + addend) / divisor`.

    A decimal factor alone is the `multiplier`, and gives an exact product. With an offset or a fraction, the three
    numbers are whole, and the result `is_rounded` to nine decimal places.
    """

    multiplier: Decimal
    addend: int = 0
    divisor: int = 1
    is_rounded: bool = False

    def apply(self, number: Decimal) -> Decimal:
        """Return the converted number without trailing zeros. Raise `ArithmeticError` if it is absurdly large."""
        result = _EXACT_CONTEXT.fma(number, self.multiplier, self.addend)
        if self.is_rounded:
            result = _EXACT_CONTEXT.quantize(_EXACT_CONTEXT.divide(result, self.divisor), _LAST_PLACE)
        return Decimal(f"{_EXACT_CONTEXT.normalize(result):f}") if result else Decimal(0)


def format_scale_setting(value: object) -> object:
    """Return a finite number from TOML as the text that `parse_scale` takes, and any other value unchanged."""
    if isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value):
        return f"{Decimal(str(value)):f}"
    return value


@lru_cache(maxsize=1024)
def parse_scale(factor: str, offset: str) -> Scale | None:
    """Parse the settings of `value * factor + offset`, or return None if both are empty.

    Raises:
        ValueError: A setting is neither a number nor a fraction such as `5/9`, or has too many digits.
    """
    if not factor and not offset:
        return None
    exact_factor = _parse_fraction("factor", factor or "1")
    exact_offset = _parse_fraction("offset", offset or "0")
    if not exact_factor:
        raise ValueError("`factor` must not be 0")
    if not exact_offset and "/" not in factor:
        return Scale(Decimal(factor or "1"))
    divisor = math.lcm(exact_factor.denominator, exact_offset.denominator)
    multiplier = int(exact_factor * divisor)
    addend = int(exact_offset * divisor)
    if max(abs(multiplier), divisor) >= 10**MAX_MULTIPLIER_DIGITS or abs(addend) >= 10**MAX_ADDEND_DIGITS:
        raise ValueError('`factor` and `offset` have too many digits: round them, or write fractions such as "5/9"')
    return Scale(Decimal(multiplier), addend, divisor, is_rounded=True)


def _parse_fraction(setting: str, text: str) -> Fraction:
    if not _FRACTION_PATTERN.fullmatch(text):
        raise ValueError(f'`{setting}` must be a number, or a fraction such as "5/9", not {text!r:.80}')
    numerator, _, denominator = text.partition("/")
    return Fraction(numerator) / int(denominator or "1")
