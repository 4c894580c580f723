"""The workaround for Oxigraph's reordering of sums.

Oxigraph's optimizer treats `+` as commutative and sorts its operands by a hash. Its evaluator can add a duration to a time,
but not a time to a duration. So whether `?seen + ?ttl` has a value depends on the names of the variables.

Subtraction keeps its order, so a sum that may involve a time is written without `+`:

    time + duration      time - -(duration)
    duration + time      time - -(duration)
    ?a + ?b              IF(isNumeric(?a), ?a + ?b, COALESCE(?a - -(?b), ?b - -(?a)))

The last form repeats its operands, which would grow exponentially in a long sum. So repetition stops at `_MAX_COPIES`, and the
rest of the sum assumes that the time comes first. Only a sum that has more than three stored durations before its time is
affected; it has no value.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from triplewire.broker.namespaces import XSD

from .parser import Rewriter
from .tree import VOLATILE_FUNCTIONS, Call, Exists, Expression, Operation, Term, Unary, Variable

_MAX_COPIES = 8


class _StaticType(Enum):
    """The type of an expression as far as it is known before evaluation: a time, a duration or neither."""

    TIME = auto()
    DURATION = auto()
    OTHER = auto()  # certainly neither, such as a number
    UNKNOWN = auto()


_TYPE_BY_NAME = {
    **{f"<{XSD}{name}>": _StaticType.TIME for name in ("dateTime", "dateTimeStamp", "date", "time")},
    **{
        f"<{XSD}{name}>": _StaticType.DURATION
        for name in ("duration", "dayTimeDuration", "yearMonthDuration")
    },
    **dict.fromkeys(("NOW", "ADJUST"), _StaticType.TIME),
    "TIMEZONE": _StaticType.DURATION,
    **dict.fromkeys(("STRDT", "OBJECT"), _StaticType.UNKNOWN),
}
# Functions whose result has the type of their arguments (for IF, of the last two).
_TYPE_PRESERVING = frozenset({"IF", "COALESCE", "MIN", "MAX", "SAMPLE", "SUM", "AVG"})


class _Operand(NamedTuple):
    text: str
    type: _StaticType
    copies: int  # how often `text` repeats the part of the original that it repeats most


class SumRewriter:
    """A rewriter of sums that may involve times. Call `visit` for each expression, operands first, as `tree.walk` yields them."""

    def __init__(self, rewriter: Rewriter) -> None:
        self._rewriter = rewriter
        self._types: dict[Expression, _StaticType] = {}
        self._copy_counts: dict[Expression, int] = {}

    def visit(self, expression: Expression) -> None:
        """Rewrite the expression if it is a sum that may involve a time."""
        copies = max((self._copy_counts[child] for child in expression.children), default=1)
        if isinstance(expression, Exists) or (
            isinstance(expression, Call) and expression.name in VOLATILE_FUNCTIONS
        ):
            copies = _MAX_COPIES  # a copy would repeat blank node labels, or have another value
        self._copy_counts[expression] = copies
        self._types[expression] = self._infer_type(expression)
        if (
            isinstance(expression, Operation)
            and "+" in expression.operators
            and self._types[expression] is not _StaticType.OTHER
        ):
            self._rewrite(expression)

    def _rewrite(self, sum_: Operation) -> None:
        operands = [
            _Operand(
                self._rewriter.spelling(operand.start, operand.end),
                self._types[operand],
                self._copy_counts[operand],
            )
            for operand in sum_.operands
        ]
        result = operands[0]
        for operator, operand in zip(sum_.operators, operands[1:], strict=True):
            result = _add(result, operand) if operator == "+" else _subtract(result, operand)
        text, copies = result.text, result.copies
        if self._copy_counts[sum_] < _MAX_COPIES and all(
            operand.type is _StaticType.UNKNOWN for operand in operands
        ):
            # Numbers keep their own sum: negation differs for the smallest integer and for zero.
            original = self._rewriter.spelling(sum_.start, sum_.end)
            text = f"IF( ISNUMERIC( {operands[0].text} ) , {original} , {text} )"
            copies += 2 * self._copy_counts[sum_]
        self._rewriter.replace(sum_.start, sum_.end, f"( {text} )")
        self._copy_counts[sum_] = copies

    def _infer_type(self, expression: Expression) -> _StaticType:
        types = [self._types[child] for child in expression.children]
        match expression:
            case Variable():
                return _StaticType.UNKNOWN
            case Term(constant):
                return _TYPE_BY_NAME.get(constant.suffix.removeprefix("^^"), _StaticType.OTHER)
            case Unary("+" | "-"):
                return types[0]
            case Operation(operators) if operators[0] in {"+", "-"}:
                result = types[0]
                for operator, operand_type in zip(operators, types[1:], strict=True):
                    result = _result_type(result, operator, operand_type)
                return result
            case Call(name) if name in _TYPE_PRESERVING:
                choices = set(types[1:] if name == "IF" else types)
                return choices.pop() if len(choices) == 1 else _StaticType.UNKNOWN
            case Call(name):
                return (
                    _StaticType.UNKNOWN
                    if expression.is_extension
                    else _TYPE_BY_NAME.get(name, _StaticType.OTHER)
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


def _subtract(left: _Operand, right: _Operand) -> _Operand:
    return _Operand(
        f"{left.text} - {right.text}",
        _result_type(left.type, "-", right.type),
        max(left.copies, right.copies),
    )


def _add(left: _Operand, right: _Operand) -> _Operand:
    result_type, copies = _result_type(left.type, "+", right.type), max(left.copies, right.copies)
    time_first, time_second = f"{left.text} - -( {right.text} )", f"{right.text} - -( {left.text} )"
    if left.type is _StaticType.TIME or right.type is _StaticType.DURATION:
        return _Operand(time_first, result_type, copies)
    if right.type is _StaticType.TIME or left.type is _StaticType.DURATION:
        return _Operand(time_second, result_type, copies)
    if 2 * copies > _MAX_COPIES:
        return _Operand(time_first, result_type, copies)
    return _Operand(f"COALESCE( {time_first} , {time_second} )", result_type, 2 * copies)
