"""Random deep expressions with casts, arithmetic and REPLACE, their spellings, and their values in plain Python.

The values follow the standard and `docs/reference/sparql.md`, and use none of the broker's code.
"""

from __future__ import annotations

import math
import operator
import re
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from typing import NamedTuple

VARIABLES = {"number": ["?a", "?b", "?c"], "text": ["?x"], "time": ["?t"], "duration": ["?d", "?e"]}
_CONSTANTS = {
    "number": {
        **{text: int(text) for text in ("0", "1", "2", "3", "7", "60", "3600")},
        **{text: Fraction(text) for text in ("0.1", "0.3", "1.8", "2.5", "70.5")},
        **{text: float(text) for text in ("900e0", "1100e0", "3.6e6", "1234.5e0", "21.3e0", "1e3")},
    },
    "text": {f"'{text}'": text for text in ("VAV_2", "ab 12", "a", "room7")},
    "time": {f"'2026-05-0{day}T10:00:00Z'^^xsd:dateTime": datetime(2026, 5, day, 10, tzinfo=UTC) for day in (1, 4)},
    "duration": {f"'PT{count}M'^^xsd:dayTimeDuration": timedelta(minutes=count) for count in (1, 45, 2000)},
    "pattern": {f"'{text}'": text for text in ("([a-z])", "([0-9]+)", "(.)$")},
    "replacement": {"'$1_'": "$1_", "'$1x'": "$1x", r"'\\$'": r"\$", "'-'": "-"},
}
_VALUES = {text: value for constants in _CONSTANTS.values() for text, value in constants.items()}
# For each kind of value: a function or an operator, and the kinds of its operands.
_FORMS = {
    "number": [
        *(f"{symbol} number number" for symbol in "++-**/"),
        *["xsd:integer number", "xsd:decimal number"] * 2,
        *("ABS number", "COALESCE number number", "STRLEN text", "MINUTES time"),
    ],
    "text": [*["REPLACE text pattern replacement"] * 3, "CONCAT text text"],
    "replacement": ["CONCAT replacement text", "COALESCE replacement replacement"],
    "time": ["+ time duration", "+ duration time", "+ duration time", "- time duration", "COALESCE time time"],
    "duration": [*["+ duration duration"] * 3, "- duration duration", "- time time"],
}
_PRECEDENCES = {"+": 1, "-": 1, "*": 2, "/": 2}
_OPERATORS = {"+": operator.add, "-": operator.sub, "*": operator.mul, "/": operator.truediv}
_DECIMAL_SCALE = 10**18
# Spellings of an expression that keep its value.
BRACKETS = ["({})"]
UNCOPYABLE = ["IF(RAND() < 2, {}, 1 / 0)", "IF(NOT EXISTS {{ [] <urn:absent> [] }}, {}, 1 / 0)"]


class Call(NamedTuple):
    """A function or an operator, with its operands. A variable or a constant is its text."""

    name: str
    operands: list


class Undetermined(Exception):
    """The manual leaves the last digit of a value open."""


def draw_expression(rng, kind=None, size=None):
    """Draw an expression with about `size` calls."""
    kind = kind or rng.choice(["number", "number", "number", "text", "time"])
    size = rng.randint(3, 16) if size is None else size
    if size <= 0 or kind not in _FORMS:
        is_variable = kind in VARIABLES and rng.random() < 0.7
        return rng.choice(VARIABLES[kind] if is_variable else list(_CONSTANTS[kind]))
    name, *kinds = rng.choice(_FORMS[kind]).split()
    first_size = rng.choice([size - 1, rng.randrange(size)]) if len(kinds) > 1 else size - 1
    sizes = [first_size, *[size - 1 - first_size] * (len(kinds) - 1)]
    return Call(name, [draw_expression(rng, *operand) for operand in zip(kinds, sizes, strict=True)])


def draw_row(rng):
    """Draw the text of a constant for each variable. A few variables are unbound."""
    return {
        name: rng.choice(list(_CONSTANTS[kind]))
        for kind, names in VARIABLES.items()
        for name in names
        if rng.random() < 0.98
    }


def spell(expression, rng=None, wrappers=BRACKETS, min_precedence=0):
    """Write an expression with as few brackets as possible. With `rng`, put some of its parts into `wrappers`."""
    precedence = math.inf
    if isinstance(expression, str):
        text = expression
    elif expression.name in _PRECEDENCES:
        precedence, (left, right) = _PRECEDENCES[expression.name], expression.operands
        operands = spell(left, rng, wrappers, precedence), spell(right, rng, wrappers, precedence + 1)
        text = f" {expression.name} ".join(operands)
    else:
        text = f"{expression.name}({', '.join(spell(operand, rng, wrappers) for operand in expression.operands)})"
    if rng and rng.random() < 0.4:
        return rng.choice(wrappers).format(text)
    return f"({text})" if precedence < min_precedence else text


def evaluate(expression, row):
    """Compute an expression's value, or None for an error. Raise `Undetermined` if several values are right."""
    if isinstance(expression, str):
        return _VALUES.get(row.get(expression, expression))
    name, values = expression.name, [evaluate(operand, row) for operand in expression.operands]
    if name == "COALESCE":
        return next((value for value in values if value is not None), None)
    if None in values:
        return None
    result = _calculate(name, *values) if name in _OPERATORS else _FUNCTIONS[name](*values)
    if isinstance(result, int | Fraction):
        limit = 2**63 if isinstance(result, int) else Fraction(2**127, _DECIMAL_SCALE)
        return result if -limit <= result < limit else None
    return result


def parse_value(term):
    """Convert a term of a result to the type that `evaluate` gives."""
    parsers = {"integer": int, "decimal": Fraction, "double": float, "string": str, "dateTime": datetime.fromisoformat}
    return None if term is None else parsers[term.datatype.value.partition("#")[2]](term.value)


def _calculate(symbol, left, right):
    if isinstance(left, float) or isinstance(right, float):
        left, right = _to_double(left), _to_double(right)
        if symbol == "/" and not right:
            return left * math.copysign(math.inf, right)
    elif symbol == "/":
        return Fraction(math.trunc(Fraction(left) / right * _DECIMAL_SCALE), _DECIMAL_SCALE) if right else None
    result = _OPERATORS[symbol](left, right)
    return round(result, 18) if isinstance(result, Fraction) else result


def _to_double(number):
    if isinstance(number, Fraction) and Fraction(f"{float(number):.15g}") != number:
        raise Undetermined
    if isinstance(number, Fraction) and abs(number) >= 10**15:
        raise Undetermined
    return float(number)


def _to_decimal(number):
    if not isinstance(number, float):
        return Fraction(number)
    if not math.isfinite(number):
        return None
    digits = Fraction(repr(number))
    if round(digits, 18) != digits or float(2 * Fraction(number) - digits) == number != digits > 10**13:
        raise Undetermined  # there are too many digits, or two shortest spellings
    return digits


def _to_integer(number):
    if isinstance(number, float) and abs(number) < 2**53:
        return math.trunc(number)
    return None if (decimal := _to_decimal(number)) is None else math.trunc(decimal)


def _replace(text, pattern, replacement):
    def expand(match):
        """Expand the references to the pattern's only group. A stray `$` stands for itself."""
        groups = {"0": match[0], "1": match[1]}
        return re.sub(r"\\(\$)|\$([0-9])", lambda part: part[1] or groups.get(part[2], ""), replacement)

    return re.sub(pattern, expand, text)


_FUNCTIONS = {
    "xsd:integer": _to_integer,
    "xsd:decimal": _to_decimal,
    "ABS": abs,
    "STRLEN": len,
    "MINUTES": operator.attrgetter("minute"),
    "CONCAT": operator.add,
    "REPLACE": _replace,
}
