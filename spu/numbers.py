"""Numeric comparisons that give the same result as Oxigraph, and call Oxigraph only in doubtful cases.

Integers and decimals are compared exactly. If one side is a double or a float, the other is converted first
(SPARQL 1.1 Query, 17.3), and Oxigraph decides if rounding could matter. Every comparison with a term that is not a
number is false.
"""

from __future__ import annotations

import math
import operator
import re
from decimal import Decimal
from functools import lru_cache
from typing import NamedTuple

from pyoxigraph import Literal, QuerySolutions, Store

from triplewire.broker.model import Term
from triplewire.broker.namespaces import XSD

COMPARISON_OPERATORS = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "=": operator.eq,
}
_INTEGER_PATTERN = re.compile(r"[+-]?[0-9]+")
_DECIMAL_PATTERN = re.compile(r"[+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)")
_DOUBLE_PATTERN = re.compile(r"[+-]?(?:(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?|INF)")
# Oxigraph's decimals have 128 bits with 18 fractional digits, and its integers have 64 bits.
_MAX_INTEGER_DIGITS, _MAX_FRACTION_DIGITS = 18, 18
_INT64_LIMIT = 1 << 63
# If two numbers are relatively closer than this, rounding to a double or a float could decide their order.
ROUNDING_TOLERANCE = 1e-6
_COMPARISON_STORE = Store()


class NumericValue(NamedTuple):
    """The value of a numeric literal, exactly (None for doubles and floats) and approximated as a double."""

    exact_value: int | Decimal | None
    float_value: float


def parse_number(term: Term | None) -> NumericValue | None:
    """Return the numeric value that a term has for Oxigraph, or None if the term is not a number.

    Raises:
        ValueError: The decimal has so many digits that only Oxigraph can interpret it.
    """
    if not isinstance(term, Literal):
        return None
    datatype = term.datatype.value
    if not datatype.startswith(XSD):
        return None
    text = term.value
    match datatype[len(XSD) :]:
        case "integer":
            if _INTEGER_PATTERN.fullmatch(text) is None:
                return None
            integer = int(text)
            return NumericValue(integer, float(integer)) if -_INT64_LIMIT <= integer < _INT64_LIMIT else None
        case "decimal":
            if _DECIMAL_PATTERN.fullmatch(text) is None:
                return None
            digits, _, fraction = text.lstrip("+-").partition(".")
            if len(digits) > _MAX_INTEGER_DIGITS or len(fraction) > _MAX_FRACTION_DIGITS:
                raise ValueError(text)
            return NumericValue(Decimal(text), float(text))
        case "double" | "float":
            if _DOUBLE_PATTERN.fullmatch(text) is None:
                return None
            return NumericValue(None, float(text))
    return None


def parse_count(term: Term | None) -> int:
    """Return the value of an integer that the store has counted."""
    assert isinstance(term, Literal), "a count is always bound"
    return int(term.value)


def compare_number(term: Term | None, comparison: str, threshold: Term) -> bool:
    """Evaluate `term comparison threshold` for a numeric threshold. A type error counts as false."""
    try:
        left, right = parse_number(term), parse_number(threshold)
    except ValueError:
        return compare_in_oxigraph(term, comparison, threshold)
    if right is None:
        return compare_in_oxigraph(term, comparison, threshold)
    if left is None:
        return False
    if left.exact_value is not None and right.exact_value is not None:
        return bool(COMPARISON_OPERATORS[comparison](left.exact_value, right.exact_value))
    if math.isclose(left.float_value, right.float_value, rel_tol=ROUNDING_TOLERANCE):  # rounding could decide
        return compare_in_oxigraph(term, comparison, threshold)
    return bool(COMPARISON_OPERATORS[comparison](left.float_value, right.float_value))


@lru_cache(maxsize=4096)
def compare_in_oxigraph(term: Term | None, comparison: str, threshold: Term) -> bool:
    """Let Oxigraph evaluate `term comparison threshold`."""
    if not isinstance(term, Literal):
        return False
    solutions = _COMPARISON_STORE.query(f"SELECT ?v {{ VALUES ?v {{ {term} }} FILTER(?v {comparison} {threshold}) }}")
    assert isinstance(solutions, QuerySolutions), "the query is a SELECT"
    return next(solutions, None) is not None
