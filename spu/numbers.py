"""Numeric comparisons that give the same result as Oxigraph, and call Oxigraph only in doubtful cases.

Integers and decimals are compared exactly. If one side is a double or a float, the other is converted first
(SPARQL 1.1
Query, 17.3), and Oxigraph decides if rounding could matter. Every comparison with a term that is not a number
is false.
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

XSD = "http://www.w3.org/2001/XMLSchema#"
OPERATORS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge, "=": operator.eq}
_INTEGER = re.compile(r"[+-]?[0-9]+")
_DECIMAL = re.compile(r"[+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)")
_DOUBLE = re.compile(r"[+-]?(?:(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?|INF)")
# Oxigraph's decimals have 128 bits with 18 fractional digits, and its integers have 64 bits.
_MOST_DIGITS, _MAX_FRACTION_DIGITS = 18, 18
_INT64_LIMIT = 1 << 63
# If two numbers are relatively closer than this, rounding to a double or a float could decide their order.
NEAR = 1e-6
_EMPTY = Store()


class Number(NamedTuple):
    """The value of a numeric literal, exactly (None for doubles and floats) and approximated as a double."""

    exact: int | Decimal | None
    near: float


def number(term: Term | None) -> Number | None:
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
            if _INTEGER.fullmatch(text) is None:
                return None
            integer = int(text)
            return Number(integer, float(integer)) if -_INT64_LIMIT <= integer < _INT64_LIMIT else None
        case "decimal":
            if _DECIMAL.fullmatch(text) is None:
                return None
            digits, _, fraction = text.lstrip("+-").partition(".")
            if len(digits) > _MOST_DIGITS or len(fraction) > _MAX_FRACTION_DIGITS:
                raise ValueError(text)
            return Number(Decimal(text), float(text))
        case "double" | "float":
            if _DOUBLE.fullmatch(text) is None:
                return None
            return Number(None, float(text))
    return None


def holds(term: Term | None, comparison: str, threshold: Term) -> bool:
    """Evaluate `term comparison threshold` for a numeric threshold. A type error counts as false."""
    try:
        left, right = number(term), number(threshold)
    except ValueError:
        return asked(term, comparison, threshold)
    if right is None:
        return asked(term, comparison, threshold)
    if left is None:
        return False
    if left.exact is not None and right.exact is not None:
        return bool(OPERATORS[comparison](left.exact, right.exact))
    if math.isclose(left.near, right.near, rel_tol=NEAR):  # rounding could decide
        return asked(term, comparison, threshold)
    return bool(OPERATORS[comparison](left.near, right.near))


@lru_cache(maxsize=4096)
def asked(term: Term | None, comparison: str, threshold: Term) -> bool:
    """Let Oxigraph evaluate `term comparison threshold`."""
    if not isinstance(term, Literal):
        return False
    solutions = _EMPTY.query(f"SELECT ?v {{ VALUES ?v {{ {term} }} FILTER(?v {comparison} {threshold}) }}")
    assert isinstance(solutions, QuerySolutions), "the query is a SELECT"
    return next(solutions, None) is not None
