"""Integers and decimals with more digits than Oxigraph can compute with.

Its integers have 64 bits. Its decimals have 128 bits, and 18 digits after the point.
"""

from __future__ import annotations

from decimal import ROUND_05UP, Context, Decimal

from pyoxigraph import Literal, NamedNode

from .namespaces import XSD
from .xsd import EXACT_NUMBER_DATATYPES, is_well_formed

MIN_LONG_NUMBER_CHARS = 19  # each long number has that many digits in a row
DECIMAL_PLACES = 18
DECIMAL_BOUNDS = (Decimal(f"{-(2**127)}e-{DECIMAL_PLACES}"), Decimal(f"{2**127 - 1}e-{DECIMAL_PLACES}"))
INTEGER_BOUNDS = (Decimal(-(2**63)), Decimal(2**63 - 1))
SMALLEST_DECIMAL = Decimal(f"1e-{DECIMAL_PLACES}")

_DECIMAL, _DOUBLE = NamedNode(f"{XSD}decimal"), NamedNode(f"{XSD}double")
# Below this, a decimal would keep fewer digits than a double.
_MIN_ROUNDED_DECIMAL = Decimal("0.001")
# The last digit of an inexact result is not zero. So it compares with each shorter decimal as the exact number does.
_CONTEXT = Context(prec=40, rounding=ROUND_05UP)


def is_long_number(literal: Literal) -> bool:
    """Check whether a literal is an integer or a decimal beyond Oxigraph's limits."""
    text, datatype = literal.value, literal.datatype
    if len(text) < MIN_LONG_NUMBER_CHARS or datatype.value not in EXACT_NUMBER_DATATYPES:
        return False
    is_decimal = datatype == _DECIMAL
    if not is_well_formed(text, datatype.value):
        return False
    minimum, maximum = DECIMAL_BOUNDS if is_decimal else INTEGER_BOUNDS
    return not minimum <= Decimal(text) <= maximum or len(text.partition(".")[2].rstrip("0")) > DECIMAL_PLACES


def round_long_number(literal: Literal) -> Literal:
    """Return the decimal that stands for a long number in a computation, or the double if no decimal is close."""
    value = Decimal(literal.value)
    decimal = round_to_decimal(value) if value.copy_abs() >= _MIN_ROUNDED_DECIMAL else None
    return decimal or Literal(repr(float(value)).replace("inf", "INF"), datatype=_DOUBLE)


def round_to_decimal(value: Decimal) -> Literal | None:
    """Return a number as one of Oxigraph's decimals, or None if it is too large."""
    if value.copy_abs() >= DECIMAL_BOUNDS[1]:
        return None
    return Literal(f"{value.quantize(SMALLEST_DECIMAL, context=_CONTEXT):f}", datatype=_DECIMAL)
