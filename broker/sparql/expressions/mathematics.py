"""XPath's `math:` functions (Functions and Operators 3.1, 4.8). Each takes any numbers, and returns a double.

XPath follows IEEE 754, which has NaN or an infinity where Python's `math` raises an exception.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Callable
from functools import partial

from pyoxigraph import Literal

from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import EXACT_NUMBER_DATATYPES, FLOAT_DATATYPES, is_well_formed

_NUMBER_DATATYPES = EXACT_NUMBER_DATATYPES | FLOAT_DATATYPES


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


# The number of arguments and the implementation of each function.
_DEFINITIONS: dict[str, tuple[int, Callable[..., float]]] = {
    "pi": (0, lambda: math.pi),
    "exp": (1, math.exp),
    "exp10": (1, partial(_compute_power, 10.0)),
    "log": (1, partial(_compute_logarithm, math.log)),
    "log10": (1, partial(_compute_logarithm, math.log10)),
    "pow": (2, _compute_power),
    "sqrt": (1, math.sqrt),
    "sin": (1, math.sin),
    "cos": (1, math.cos),
    "tan": (1, math.tan),
    "asin": (1, math.asin),
    "acos": (1, math.acos),
    "atan": (1, math.atan),
    "atan2": (2, math.atan2),
}


def _read_double(term: object) -> float | None:
    """Promote a number to a double. Return None for any other term."""
    if not isinstance(term, Literal):
        return None
    datatype = term.datatype.value
    if datatype not in _NUMBER_DATATYPES or not is_well_formed(term.value, datatype):
        return None
    number = float(term.value)
    if datatype == f"{XSD}float":  # its text has only the digits that tell it from other floats
        (number,) = struct.unpack("f", struct.pack("f", number))
    return number


def _call(function: Callable[..., float], *terms: object) -> Literal | None:
    numbers = list(map(_read_double, terms))
    if None in numbers:
        return None
    try:
        return Literal(function(*numbers))
    except ValueError:
        return Literal(math.nan)
    except OverflowError:
        return Literal(math.inf)


MATH_FUNCTIONS = [(name, arity, partial(_call, function)) for name, (arity, function) in _DEFINITIONS.items()]
