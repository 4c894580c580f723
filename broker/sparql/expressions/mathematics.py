"""XPath's `math:` functions (Functions and Operators 3.1, 4.8). Each takes any numbers, and returns a double.

XPath follows IEEE 754, which has NaN or an infinity where Python's `math` raises an exception.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial

from pyoxigraph import Literal

from triplewire.broker.sparql.workarounds.products import read_number


def _compute_logarithm(logarithm: Callable[[float], float], number: float) -> float:
    return -math.inf if number == 0 else logarithm(number)


def _compute_power(base: float, exponent: float) -> float:
    try:
        return math.pow(base, exponent)
    except (OverflowError, ValueError):
        if base < 0 and not exponent.is_integer():
            return math.nan
        is_odd = exponent % 2 == 1
        return math.copysign(math.inf, base) if is_odd else math.inf


def _call(function: Callable[..., float], *terms: object) -> Literal | None:
    try:
        numbers = [float(read_number(term).value) for term in terms]
    except ValueError:
        return None
    try:
        return Literal(function(*numbers))
    except ValueError:
        return Literal(math.nan)
    except OverflowError:
        return Literal(math.inf)


_DEFINITIONS: list[tuple[str, int, Callable[..., float]]] = [
    *((name, 1, getattr(math, name)) for name in ("exp", "sqrt", "sin", "cos", "tan", "asin", "acos", "atan")),
    ("pi", 0, lambda: math.pi),
    ("exp10", 1, partial(_compute_power, 10.0)),
    ("log", 1, partial(_compute_logarithm, math.log)),
    ("log10", 1, partial(_compute_logarithm, math.log10)),
    ("pow", 2, _compute_power),
    ("atan2", 2, math.atan2),
]
# The name, the number of arguments and the implementation of each function.
MATH_FUNCTIONS = [(name, arity, partial(_call, function)) for name, arity, function in _DEFINITIONS]
