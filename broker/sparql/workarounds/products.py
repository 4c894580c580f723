"""The workaround for products and quotients of decimals that Oxigraph leaves without a value.

Oxigraph's decimals have 18 digits after the point. It reports an overflow if a product needs more, if a divisor has
many digits, and for zero divided by a fraction. XPath 2.0 Functions and Operators, 6.2, demands a rounded or
truncated result instead. So a Python function computes what Oxigraph cannot:

    ?a * ?b / ?c         COALESCE(?a * ?b / ?c, <urn:x-triplewire:product>("*/", ?a, ?b, ?c))

The function is only called for the rows that need it. Where the operands cannot be copied (see `copies`), it stands
alone. It therefore handles all numeric types, and gives Oxigraph's own result wherever Oxigraph has one. That is why a
quotient is truncated, while a product is rounded. It also multiplies and divides durations (XPath 3.1, 8.4).
"""

from __future__ import annotations

import math
import struct
from decimal import MAX_EMAX, MIN_EMIN, ROUND_DOWN, ROUND_HALF_EVEN, Context, Decimal
from enum import IntEnum
from fractions import Fraction
from typing import NamedTuple, TypeGuard

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.tree import BinaryOperationChain, Expression, FunctionCall, TreeNode
from triplewire.broker.values.long_numbers import DECIMAL_BOUNDS, DECIMAL_PLACES, INTEGER_BOUNDS, SMALLEST_DECIMAL
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import get_base_datatype, is_well_formed
from triplewire.broker.values.xsd_durations import XsdDuration, format_duration, read_duration, scale_duration

from .copies import OperandCopier

PRODUCT_FUNCTION = NamedNode("urn:x-triplewire:product")

# The product of two decimals of the store has at most 78 digits.
_CONTEXT = Context(prec=80, rounding=ROUND_DOWN, Emin=MIN_EMIN, Emax=MAX_EMAX)


class _NumericType(IntEnum):
    """A numeric datatype. An operation promotes its operands to the greater of their types."""

    INTEGER = 0
    DECIMAL = 1
    FLOAT = 2
    DOUBLE = 3


class _Number(NamedTuple):
    type: _NumericType
    value: Decimal | float  # a Decimal for integers and decimals


_DATATYPES = {type_: NamedNode(f"{XSD}{type_.name.lower()}") for type_ in _NumericType}
_TYPES_BY_DATATYPE = {datatype.value: type_ for type_, datatype in _DATATYPES.items()}


def is_product(node: TreeNode) -> TypeGuard[BinaryOperationChain]:
    """Check whether a node is a chain of `*` and `/`."""
    return isinstance(node, BinaryOperationChain) and node.operators[0] in "*/"


def rewrite_product(expression: Expression, copier: OperandCopier) -> None:
    """If an expression is a chain of `*` and `/`, let `PRODUCT_FUNCTION` compute it where Oxigraph fails."""
    if not is_product(expression):
        return
    # RAND() may be called again, because its value does not decide whether Oxigraph fails on a product of doubles.
    fields = [
        "RAND( )" if isinstance(operand, FunctionCall) and operand.name == "RAND" else f"{{{index}}}"
        for index, operand in enumerate(expression.operands)
    ]
    steps = " ".join(f"{operator} {field}" for operator, field in zip(expression.operators, fields[1:], strict=True))
    call = f'{PRODUCT_FUNCTION} ( "{"".join(expression.operators)}" , {" , ".join(fields)} )'
    copier.rewrite(expression, f"COALESCE( {fields[0]} {steps} , {call} )", expression.operands, without_copies=call)


def compute_product(operators: Literal, *operands: object) -> Literal | None:
    """Multiply and divide the operands from left to right. `operators` has a `*` or a `/` for each step.

    Return None, which is an error in SPARQL, for operands of the wrong types, a division by zero, or an overflow.
    """
    try:
        result, *values = (read_duration(operand) or read_number(operand) for operand in operands)
        for operator, value in zip(operators.value, values, strict=True):
            if isinstance(result, _Number) and isinstance(value, _Number):
                result = _apply_operator(result, operator, value)
            else:
                result = _apply_duration_operator(result, operator, value)
    except (ValueError, ArithmeticError):
        return None
    if isinstance(result, XsdDuration):
        return format_duration(result)
    if isinstance(result.value, Decimal):
        text = f"{result.value:f}"
    else:
        text = repr(result.value).replace("inf", "INF").replace("nan", "NaN")
    return Literal(text, datatype=_DATATYPES[result.type])


def read_number(term: object) -> _Number:
    """Read a number, also one with more digits than Oxigraph can read. Raise `ValueError` for any other term."""
    if isinstance(term, Literal) and (type_ := _TYPES_BY_DATATYPE.get(get_base_datatype(term))) is not None:
        text = term.value
        if is_well_formed(text, _DATATYPES[type_].value):
            if type_ <= _NumericType.DECIMAL:
                return _Number(type_, Decimal(text))
            return _Number(type_, _round_to_precision(float(text), type_))
    raise ValueError("the term is not a number")


def _apply_operator(left: _Number, operator: str, right: _Number) -> _Number:
    type_ = max(left.type, right.type)
    if not (isinstance(left.value, Decimal) and isinstance(right.value, Decimal)):
        first, second = (_round_to_precision(convert_to_double(number.value), type_) for number in (left, right))
        return _Number(type_, _round_to_precision(first * second if operator == "*" else _divide(first, second), type_))
    if _is_out_of_range(left) or _is_out_of_range(right):  # the result may be as large
        return _apply_operator(
            _Number(_NumericType.DOUBLE, float(left.value)), operator, _Number(_NumericType.DOUBLE, float(right.value))
        )
    if operator == "/":
        type_ = _NumericType.DECIMAL
        value = _CONTEXT.divide(left.value, right.value).quantize(SMALLEST_DECIMAL, ROUND_DOWN, _CONTEXT)
    else:
        value = _CONTEXT.multiply(left.value, right.value)
        if type_ is _NumericType.DECIMAL:
            value = value.quantize(SMALLEST_DECIMAL, ROUND_HALF_EVEN, _CONTEXT)
    result = _Number(type_, value or Decimal(0))  # decimals have no negative zero
    if _is_out_of_range(result):
        raise OverflowError
    return result


def _is_out_of_range(number: _Number) -> bool:
    """Check whether an integer or a decimal is too large for Oxigraph."""
    minimum, maximum = DECIMAL_BOUNDS if number.type is _NumericType.DECIMAL else INTEGER_BOUNDS
    return not minimum <= number.value <= maximum


def _apply_duration_operator(
    left: _Number | XsdDuration, operator: str, right: _Number | XsdDuration
) -> _Number | XsdDuration:
    if isinstance(left, _Number) and operator == "*":
        left, right = right, left
    if isinstance(left, _Number) or (isinstance(right, XsdDuration) and operator == "*"):
        raise ArithmeticError("the operator is not defined for these types")
    if isinstance(right, XsdDuration):
        ratio = _divide_durations(left, right).as_integer_ratio()
        dividend, divisor = (_Number(_NumericType.DECIMAL, Decimal(part)) for part in ratio)
        return _apply_operator(dividend, "/", divisor)
    # A double counts as its shortest text, so that a tenth of a second is not 0.100000000000000006 seconds.
    is_vanishing = operator == "/" and isinstance(right.value, float) and math.isinf(right.value)
    number = right.value if isinstance(right.value, Decimal) else repr(right.value)
    factor = Fraction(0) if is_vanishing else Fraction(number) ** (1 if operator == "*" else -1)
    # Each step is rounded, so that brackets around the first steps change nothing.
    result = read_duration(format_duration(scale_duration(left, factor)))
    if result is None:
        raise OverflowError
    return result


def _divide_durations(dividend: XsdDuration, divisor: XsdDuration) -> Fraction:
    """Return the ratio of two durations. Raise ArithmeticError for a zero divisor, or if months meet seconds."""
    if not dividend.months and not divisor.months:
        return dividend.seconds / divisor.seconds
    if not dividend.seconds and not divisor.seconds:
        return Fraction(dividend.months, divisor.months)
    raise ArithmeticError("a month has no fixed length")


def convert_to_double(value: Decimal | float) -> float:
    """Convert a number as Oxigraph does, which rounds a decimal's digits before it divides them by a power of ten."""
    if not isinstance(value, Decimal):
        return value
    integer_part, _, fraction = f"{value:f}".partition(".")
    fraction = fraction[:DECIMAL_PLACES].rstrip("0")
    return float(integer_part + fraction) / 10.0 ** len(fraction)


def _divide(dividend: float, divisor: float) -> float:
    """Divide as IEEE 754 does, where a division by zero is not an error."""
    return dividend / divisor if divisor else dividend * math.copysign(math.inf, divisor)


def _round_to_precision(value: float, type_: _NumericType) -> float:
    if type_ is _NumericType.DOUBLE:
        return value
    try:
        single: float = struct.unpack("<f", struct.pack("<f", value))[0]
    except OverflowError:
        return math.copysign(math.inf, value)
    return single
