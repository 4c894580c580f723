"""A fast path for arithmetic and aggregates of short numbers, directly on the texts of facts.

Theory of operation. Nearly all the time of `?qty * ?cost` goes into turning texts into terms, terms into numbers, and
back. This module reads a short number from its text with one pattern, and leaves the arithmetic to the same functions
as the general path. Each function here returns None for anything else, and the general path takes over.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from fractions import Fraction
from typing import TypeAlias, TypeVar

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.certain import ARITHMETIC_OPERATORS, calculate_scaled
from triplewire.broker.sparql.expressions.numbers import (
    DECIMAL,
    DECIMAL_SCALE,
    DOUBLE,
    scale_decimal,
    spell_scaled_decimal,
)
from triplewire.broker.sparql.expressions.sums import RunningSum, StoreEvaluationRequired
from triplewire.broker.values.namespaces import XSD

_T = TypeVar("_T")
_Number: TypeAlias = tuple[int, bool]  # its value times `DECIMAL_SCALE`, and whether it is a decimal
_Calculation: TypeAlias = Callable[[Sequence[str]], _Number | None]

_INTEGER_SUFFIX, _DECIMAL_SUFFIX = f'"^^<{XSD}integer>', f'"^^{DECIMAL}'
_NUMBER_PATTERN = re.compile(
    rf'"(-?[0-9]{{1,14}})(?:{re.escape(_INTEGER_SUFFIX)}|((?:\.[0-9]{{1,18}})?){re.escape(_DECIMAL_SUFFIX)})'
)
_DOUBLE_PATTERN = re.compile(rf'"(-?[0-9]{{1,30}}(?:\.[0-9]{{1,40}})?)"\^\^{re.escape(str(DOUBLE))}')


def compile_arithmetic(
    expression: tree.Expression, find_slot: Callable[[tree.Expression], int]
) -> Callable[[Sequence[str]], str | None] | None:
    """Return a function of the terms in some slots for an expression, or None unless that is only arithmetic."""
    is_arithmetic = isinstance(expression, tree.BinaryOperationChain) and all(
        isinstance(part, tree.Variable | tree.Term)
        or (isinstance(part, tree.BinaryOperationChain) and part.operators[0] in ARITHMETIC_OPERATORS)
        for part in expression.subexpressions()
    )
    if not is_arithmetic:
        return None
    calculate = _compile(expression, find_slot)
    return lambda slots: (number := calculate(slots)) and _format_number(*number)


def aggregate_numbers(function: str, texts: Collection[str]) -> str | None:
    """Return the SUM, AVG, MIN or MAX of some terms, if they are all integers and decimals, or all doubles."""
    values: Sequence[float]
    if numbers := _read_all(_read_number, texts):
        values, decimal_flags = zip(*numbers, strict=True)
        total = RunningSum(scaled_exact_sum=int(sum(values)), decimal_count=sum(decimal_flags))
    elif values := _read_all(_read_double, texts):
        total = RunningSum(double_count=len(values), floating_sum=_add_without_rounding(values))
    else:
        return None
    if function in {"MIN", "MAX"}:
        choose = min if function == "MIN" else max
        return choose(zip(values, texts, strict=True))[1]
    with suppress(StoreEvaluationRequired):
        return str(total.compute(function, len(texts)))
    return None


def _read_all(read: Callable[[str], _T | None], texts: Collection[str]) -> list[_T]:
    """Return the values of some texts, or an empty list if one of them has none."""
    values = []
    for text in texts:
        if (value := read(text)) is None:
            return []
        values.append(value)
    return values


def _read_double(text: str) -> float | None:
    match = _DOUBLE_PATTERN.fullmatch(text)
    return None if match is None else float(match[1])


def _add_without_rounding(values: Sequence[float]) -> Fraction:
    """Return the exact sum of some doubles, which is the rounded sum plus what each rounding has left over."""
    total, rest = Fraction(), list(values)
    while part := math.fsum(rest):
        total += Fraction(part)
        rest.append(-part)
    return total


def _compile(expression: tree.Expression, find_slot: Callable[[tree.Expression], int]) -> _Calculation:
    if not isinstance(expression, tree.BinaryOperationChain):
        slot = find_slot(expression)
        return lambda slots: _read_number(slots[slot])
    first, *others = [_compile(operand, find_slot) for operand in expression.operands]
    operations = list(zip(expression.operators, others, strict=True))

    def calculate(slots: Sequence[str]) -> _Number | None:
        left = first(slots)
        for symbol, operand in operations:
            right = operand(slots)
            if left is None or right is None or (value := calculate_scaled(symbol, left[0], right[0])) is None:
                return None
            left = value, left[1] or right[1] or symbol == "/"
        return left

    return calculate


def _read_number(text: str) -> _Number | None:
    if (match := _NUMBER_PATTERN.fullmatch(text)) is None:
        return None
    digits, fraction = match.groups()
    if fraction is None:
        return int(digits) * DECIMAL_SCALE, False
    return scale_decimal(digits + fraction), True


def _format_number(value: int, is_decimal: bool) -> str:
    if is_decimal:
        return f'"{spell_scaled_decimal(value)}{_DECIMAL_SUFFIX}'
    return f'"{value // DECIMAL_SCALE}{_INTEGER_SUFFIX}'
