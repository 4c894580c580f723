"""The values of numeric literals, read and written as Oxigraph does."""

from __future__ import annotations

import math
from decimal import Decimal
from functools import lru_cache
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import EXACT_NUMBER_DATATYPES, FLOAT_DATATYPES, get_base_datatype, is_well_formed

from .rows import RowEvaluator

# Oxigraph's decimals have 128 bits with 18 fractional digits, and its integers have 64 bits.
_MAX_INTEGER_DIGITS, _MAX_FRACTION_DIGITS = 18, 18
_NUMBER_DATATYPES = EXACT_NUMBER_DATATYPES | FLOAT_DATATYPES
_MAX_CACHED_CHARS = 40
_INT64_LIMIT = 1 << 63
# If two numbers are relatively closer than this, rounding to a double or a float could decide their order.
ROUNDING_TOLERANCE = 1e-6
DECIMAL, DOUBLE, FLOAT = (NamedNode(f"{XSD}{name}") for name in ("decimal", "double", "float"))
DECIMAL_SCALE = 10**_MAX_FRACTION_DIGITS
_IDENTITY = RowEvaluator("BIND(+?term AS ?value)", ["term"], ["value"])


class NumericValue(NamedTuple):
    """The value of a numeric literal, exactly (None for doubles and floats) and approximated as a double."""

    exact_value: int | Decimal | None
    float_value: float


def parse_number(term: Term | None) -> NumericValue | None:
    """Return the numeric value that a term has for Oxigraph, or None if the term is not a number.

    Raises:
        ValueError: The number exceeds the range or the precision of Oxigraph's integers and decimals.
    """
    if not isinstance(term, Literal):
        return None
    return _parse_short_number(term) if len(term.value) <= _MAX_CACHED_CHARS else _parse_number(term)


def _parse_number(term: Literal) -> NumericValue | None:
    datatype = get_base_datatype(term)
    text = term.value
    if datatype not in _NUMBER_DATATYPES or text == "NaN" or not is_well_formed(text, datatype):
        return None
    if datatype == f"{XSD}integer":
        integer = int(text)
        if not -_INT64_LIMIT <= integer < _INT64_LIMIT:
            raise ValueError(text)
        return NumericValue(integer, float(integer))
    if datatype == DECIMAL.value:
        digits, _, fraction = text.lstrip("+-").partition(".")
        if len(digits) > _MAX_INTEGER_DIGITS or len(fraction) > _MAX_FRACTION_DIGITS:
            raise ValueError(text)
        return NumericValue(Decimal(text), float(text))
    return NumericValue(None, float(text))


_parse_short_number = lru_cache(maxsize=4096)(_parse_number)  # many queries read the values of the same update


def parse_count(term: Term | None) -> int:
    """Return the value of an integer that the store has counted."""
    assert isinstance(term, Literal), "a count is always bound"
    return int(term.value)


def scale_decimal(text: str) -> int:
    """Return the value of an integer or a decimal that `parse_number` accepts, times `DECIMAL_SCALE`."""
    digits, _, fraction = text.partition(".")
    return int(f"{digits}{fraction:0<18}")


def format_scaled_decimal(value: int) -> Literal:
    """Return the decimal whose value is `value / DECIMAL_SCALE`."""
    return Literal(spell_scaled_decimal(value), datatype=DECIMAL)


def spell_scaled_decimal(value: int) -> str:
    """Return the text of the decimal whose value is `value / DECIMAL_SCALE`."""
    integer_part, fraction = divmod(abs(value), DECIMAL_SCALE)
    digits = f"{fraction:018}".rstrip("0")
    text = f"{integer_part}.{digits}" if digits else str(integer_part)
    return f"-{text}" if value < 0 else text


def format_floating_point(value: float, digits: str, datatype: NamedNode) -> Term:
    """Return a finite double or float, given the fewest digits that identify it. Oxigraph writes no exponent."""
    shortest = Decimal(digits).normalize()
    literal = Literal(f"{shortest:f}", datatype=datatype)
    # If the value is halfway between two such spellings, Python and Oxigraph choose different ones. And the shortest
    # spelling of a power of two need not be the nearest, because more numbers round to it from above than from below.
    may_tie = len(f"{Decimal(value):f}".strip("-0.")) <= len(literal.value.strip("-0.")) + 2
    may_differ = shortest != value and (may_tie or abs(math.frexp(value)[0]) == 0.5)
    return _spell_in_oxigraph(literal) if may_differ else literal


@lru_cache(maxsize=4096)
def _spell_in_oxigraph(literal: Literal) -> Term:
    return _IDENTITY.evaluate([(literal,)])[0][0] or literal
