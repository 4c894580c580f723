"""XPath's `math:` functions (Functions and Operators 3.1, 4.8). Each takes any numbers, and returns a double.

XPath follows IEEE 754, which has NaN or an infinity where Python's `math` raises an exception.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Callable
from functools import partial
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.tree import Expression, FunctionCall
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import EXACT_NUMBER_DATATYPES, FLOAT_DATATYPES, is_well_formed

from .copies import OperandCopier

MATH_NAMESPACE = "urn:x-triplewire:math:"  # of the functions in a translation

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
_NAMES_BY_IRI = {f"<http://www.w3.org/2005/xpath-functions/math#{name}>": name for name in _DEFINITIONS}
_INTERNAL_IRIS = {name: NamedNode(MATH_NAMESPACE + name) for name in _DEFINITIONS}
MATH_IRIS = frozenset(_NAMES_BY_IRI)


def rewrite_math_call(expression: Expression, copier: OperandCopier) -> None:
    """Let a call of a `math:` function use Python. Oxigraph refuses one with the wrong number of arguments."""
    if isinstance(expression, FunctionCall) and (name := _NAMES_BY_IRI.get(expression.name)):
        argument_count, _ = _DEFINITIONS[name]
        if len(expression.arguments) == argument_count:
            fields = " , ".join(f"{{{index}}}" for index in range(argument_count))
            copier.rewrite(expression, f"{_INTERNAL_IRIS[name]} ( {fields} )", expression.arguments)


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


MATH_FUNCTIONS: dict[NamedNode, Callable[..., Any]] = {
    _INTERNAL_IRIS[name]: partial(_call, function) for name, (_, function) in _DEFINITIONS.items()
}
