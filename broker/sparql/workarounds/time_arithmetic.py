"""The workaround for Oxigraph's reordering of sums.

Oxigraph's optimizer treats `+` as commutative and sorts its operands by a hash. Its evaluator can add a duration to a
time, but not a time to a duration. So whether `?seen + ?ttl` has a value depends on the names of the variables.

Subtraction keeps its order, so a sum that may involve a time is written without `+`:

    time + duration      time - -(duration)
    duration + time      time - -(duration)
    ?a + ?b              IF(isNumeric(?a), ?a + ?b, COALESCE(?a - -(?b), ?b - -(?a)))

The last form repeats its operands, which would grow exponentially in a long sum. So repetition stops at
`MAX_COPIES`, and the rest of the sum assumes that the time comes first. Only a sum that has more than three
stored durations before its time is affected; it has no value.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from triplewire.broker.namespaces import XSD
from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import (
    BinaryOperationChain,
    Expression,
    FunctionCall,
    Term,
    UnaryOperation,
    Variable,
)

from .copies import MAX_COPIES, CopyCounts


class _StaticType(Enum):
    """The type of an expression as far as it is known before evaluation: a time, a duration or neither."""

    TIME = auto()
    DURATION = auto()
    OTHER = auto()  # certainly neither, such as a number
    UNKNOWN = auto()


_TYPE_BY_FUNCTION_OR_DATATYPE = {
    **{f"<{XSD}{name}>": _StaticType.TIME for name in ("dateTime", "dateTimeStamp", "date", "time")},
    **{f"<{XSD}{name}>": _StaticType.DURATION for name in ("duration", "dayTimeDuration", "yearMonthDuration")},
    **dict.fromkeys(("NOW", "ADJUST"), _StaticType.TIME),
    "TIMEZONE": _StaticType.DURATION,
    **dict.fromkeys(("STRDT", "OBJECT"), _StaticType.UNKNOWN),
}
# Functions whose result has the type of their arguments (for IF, of the last two).
_TYPE_PRESERVING_FUNCTIONS = frozenset({"IF", "COALESCE", "MIN", "MAX", "SAMPLE", "SUM", "AVG"})


class _Operand(NamedTuple):
    sparql_text: str
    static_type: _StaticType
    duplication_count: float  # see `CopyCounts`


class DateTimeSumRewriter:
    """A rewriter of sums of times and durations as subtractions, whose operands Oxigraph does not reorder.

    Call `rewrite_if_time_sum` for each expression, operands first, as `tree.walk` yields them.
    """

    def __init__(self, rewriter: SparqlTextRewriter, copies: CopyCounts) -> None:
        self._rewriter = rewriter
        self._static_types_by_expression: dict[Expression, _StaticType] = {}
        self._copies = copies

    def rewrite_if_time_sum(self, expression: Expression) -> None:
        """If an expression may add a duration to a time, rewrite it as a subtraction, which Oxigraph cannot reorder."""
        self._static_types_by_expression[expression] = self._infer_type(expression)
        if (
            isinstance(expression, BinaryOperationChain)
            and "+" in expression.operators
            and self._static_types_by_expression[expression] is not _StaticType.OTHER
        ):
            self._rewrite_sum_as_subtraction(expression)

    def _rewrite_sum_as_subtraction(self, sum_: BinaryOperationChain) -> None:
        operands = [
            _Operand(
                self._rewriter.text_of(operand),
                self._static_types_by_expression[operand],
                self._copies[operand],
            )
            for operand in sum_.operands
        ]
        result = operands[0]
        for operator, operand in zip(sum_.operators, operands[1:], strict=True):
            result = (
                _build_order_independent_addition(result, operand)
                if operator == "+"
                else _build_subtraction(result, operand)
            )
        text, copies = result.sparql_text, result.duplication_count
        if self._copies[sum_] < MAX_COPIES and all(operand.static_type is _StaticType.UNKNOWN for operand in operands):
            # Numbers keep their own sum: negation differs for the smallest integer and for zero.
            original = self._rewriter.text_of(sum_)
            text = f"IF( ISNUMERIC( {operands[0].sparql_text} ) , {original} , {text} )"
            copies += 2 * self._copies[sum_]
        self._rewriter.replace_expression(sum_, text)
        self._copies[sum_] = copies

    def _infer_type(self, expression: Expression) -> _StaticType:
        types = [self._static_types_by_expression[child] for child in expression.children]
        match expression:
            case Variable():
                return _StaticType.UNKNOWN
            case Term(constant):
                return _TYPE_BY_FUNCTION_OR_DATATYPE.get(
                    constant.language_or_datatype_suffix.removeprefix("^^"), _StaticType.OTHER
                )
            case UnaryOperation("+" | "-"):
                return types[0]
            case BinaryOperationChain(operators) if operators[0] in {"+", "-"}:
                result = types[0]
                for operator, operand_type in zip(operators, types[1:], strict=True):
                    result = _result_type(result, operator, operand_type)
                return result
            case FunctionCall(name) if name in _TYPE_PRESERVING_FUNCTIONS:
                choices = set(types[1:] if name == "IF" else types)
                return choices.pop() if len(choices) == 1 else _StaticType.UNKNOWN
            case FunctionCall(name):
                return (
                    _StaticType.UNKNOWN
                    if expression.is_extension_function
                    else _TYPE_BY_FUNCTION_OR_DATATYPE.get(name, _StaticType.OTHER)
                )
        return _StaticType.OTHER


def _result_type(left: _StaticType, operator: str, right: _StaticType) -> _StaticType:
    if _StaticType.OTHER in {left, right}:
        return _StaticType.OTHER
    if operator == "-" and (right is _StaticType.TIME or left is _StaticType.DURATION):
        return _StaticType.DURATION
    if operator == "+" and _StaticType.TIME in {left, right}:
        return _StaticType.TIME
    return left if right is _StaticType.DURATION else _StaticType.UNKNOWN


def _build_subtraction(left: _Operand, right: _Operand) -> _Operand:
    return _Operand(
        f"{left.sparql_text} - {right.sparql_text}",
        _result_type(left.static_type, "-", right.static_type),
        max(left.duplication_count, right.duplication_count),
    )


def _build_order_independent_addition(left: _Operand, right: _Operand) -> _Operand:
    result_type = _result_type(left.static_type, "+", right.static_type)
    copies = max(left.duplication_count, right.duplication_count)
    time_first = f"{left.sparql_text} - -( {right.sparql_text} )"
    time_second = f"{right.sparql_text} - -( {left.sparql_text} )"
    if left.static_type is _StaticType.TIME or right.static_type is _StaticType.DURATION:
        return _Operand(time_first, result_type, copies)
    if right.static_type is _StaticType.TIME or left.static_type is _StaticType.DURATION:
        return _Operand(time_second, result_type, copies)
    if 2 * copies > MAX_COPIES:
        return _Operand(time_first, result_type, copies)
    return _Operand(f"COALESCE( {time_first} , {time_second} )", result_type, 2 * copies)
