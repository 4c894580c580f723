"""The workaround for Oxigraph's reordering of sums.

Oxigraph's optimizer treats `+` as commutative and sorts its operands by a hash. Its evaluator can add a duration to a
time, but not a time to a duration. So whether `?seen + ?ttl` has a value depends on the names of the variables.

Subtraction keeps its order, so a sum that may involve a time is written without `+`:

    time + duration      time - -(duration)
    duration + time      time - -(duration)
    ?a + ?b              IF(isNumeric(?a), ?a + ?b, COALESCE(?a - -(?b), ?b - -(?a)))

The last form repeats its operands, which would grow exponentially in a long sum. So a sum with many such steps is first
tried with the time in front. If that fails, a Python function has Oxigraph compute the steps one by one.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum, auto
from typing import Any, TypeGuard, cast

from pyoxigraph import Literal, NamedNode, Store

from triplewire.broker.sparql.tree import (
    BinaryOperationChain,
    Expression,
    FunctionCall,
    Term,
    TreeNode,
    UnaryOperation,
    Variable,
)
from triplewire.broker.values.namespaces import XSD

from .copies import OperandCopier
from .products import is_product

TIME_SUM_FUNCTION = NamedNode("urn:x-triplewire:time-sum")

# Each addition whose time may be on either side doubles the text.
_MAX_INLINE_AMBIGUOUS_ADDITIONS = 3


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


class DateTimeSumRewriter:
    """A rewriter of sums of times and durations as subtractions, whose operands Oxigraph does not reorder.

    Call `rewrite_if_time_sum` for each expression among `nodes`, operands first, as `tree.walk` yields them.
    """

    def __init__(self, nodes: Iterable[TreeNode], copier: OperandCopier, string_sums: Iterable[Expression]) -> None:
        self._copier = copier
        self._static_types_by_expression: dict[Expression, _StaticType] = {}
        self._skipped = set(string_sums)
        for node in nodes:
            if _is_sum(node):
                self._skipped.add(node.operands[0])  # `(a + b) + c` is rewritten as a whole
            elif is_product(node):
                self._skipped.update(node.operands)  # a time would be an error there anyway

    def rewrite_if_time_sum(self, expression: Expression) -> None:
        """If an expression may add a duration to a time, rewrite it as a subtraction, which Oxigraph cannot reorder."""
        static_type = self._static_types_by_expression[expression] = self._infer_type(expression)
        if not _is_sum(expression) or static_type is _StaticType.OTHER or expression in self._skipped:
            return
        operators, operands = _flatten_sum(expression)
        if "+" in operators:
            types = [self._static_types_by_expression[operand] for operand in operands]
            self._copier.rewrite(expression, _build_sum_template(operators, types), operands)

    def _infer_type(self, expression: Expression) -> _StaticType:
        types = [self._static_types_by_expression[child] for child in expression.children]
        match expression:
            case Variable():
                return _StaticType.UNKNOWN
            case Term(constant):
                return _look_up_type(constant.language_or_datatype_suffix.removeprefix("^^"))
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
                return _StaticType.UNKNOWN if expression.is_extension_function else _look_up_type(name)
        return _StaticType.OTHER


def _look_up_type(name: str) -> _StaticType:
    has_escape = "\\" in name
    return _StaticType.UNKNOWN if has_escape else _TYPE_BY_FUNCTION_OR_DATATYPE.get(name, _StaticType.OTHER)


def _result_type(left: _StaticType, operator: str, right: _StaticType) -> _StaticType:
    if _StaticType.OTHER in {left, right}:
        return _StaticType.OTHER
    if operator == "-" and (right is _StaticType.TIME or left is _StaticType.DURATION):
        return _StaticType.DURATION
    if operator == "+" and _StaticType.TIME in {left, right}:
        return _StaticType.TIME
    return left if right is _StaticType.DURATION else _StaticType.UNKNOWN


def _is_sum(node: TreeNode) -> TypeGuard[BinaryOperationChain]:
    return isinstance(node, BinaryOperationChain) and node.operators[0] in "+-"


def _flatten_sum(sum_: Expression) -> tuple[str, list[Expression]]:
    """Return the operators and the operands of a sum, in which `(a + b) + c` counts as `a + b + c`."""
    operators = ""
    operands: list[Expression] = []
    while _is_sum(sum_):
        operators = "".join(sum_.operators) + operators
        operands[:0] = sum_.operands[1:]
        sum_ = sum_.operands[0]
    return operators, [sum_, *operands]


def _build_sum_template(operators: str, types: Sequence[_StaticType]) -> str:
    """Return the template of a sum whose operands may be times and durations."""
    fields = [f"{{{index}}}" for index in range(len(types))]
    steps = list(zip(operators, fields[1:], types[1:], strict=True))
    template = _format_as_subtractions(fields[0], types[0], steps)
    if template is None:
        time_first = " ".join(_format_subtraction(operator, field) for operator, field, _ in steps)
        template = (
            f'COALESCE( {fields[0]} {time_first} , {TIME_SUM_FUNCTION} ( "{operators}" , {" , ".join(fields)} ) )'
        )
    if all(static_type is _StaticType.UNKNOWN for static_type in types):
        # Numbers keep their own sum: negation differs for the smallest integer and for zero.
        original = " ".join(f"{operator} {field}" for operator, field, _ in steps)
        template = f"IF( ISNUMERIC( {fields[0]} ) , {fields[0]} {original} , {template} )"
    return template


def _format_as_subtractions(
    text: str, static_type: _StaticType, steps: Iterable[tuple[str, str, _StaticType]]
) -> str | None:
    """Write a sum without `+`, given its first operand and its further steps. Return None if it gets too long."""
    ambiguous_additions = 0
    for operator, operand, operand_type in steps:
        time_first = f"{text} {_format_subtraction(operator, operand)}"
        time_second = f"{operand} {_format_subtraction(operator, text)}"
        if operator == "-" or static_type is _StaticType.TIME or operand_type is _StaticType.DURATION:
            text = time_first
        elif operand_type is _StaticType.TIME or static_type is _StaticType.DURATION:
            text = time_second
        elif (ambiguous_additions := ambiguous_additions + 1) <= _MAX_INLINE_AMBIGUOUS_ADDITIONS:
            text = f"COALESCE( {time_first} , {time_second} )"
        else:
            return None
        static_type = _result_type(static_type, operator, operand_type)
    return text


def _format_subtraction(operator: str, operand: str) -> str:
    return f"- -( {operand} )" if operator == "+" else f"- {operand}"


def compute_time_sum(operators: Literal, *operands: object) -> Literal | None:
    """Add and subtract times and durations from left to right. `operators` has a `+` or a `-` for each step.

    Return None, which is an error in SPARQL, if an operand has another type or a step has no value.
    """
    if not all(isinstance(term, Literal) and str(term.datatype) in _TYPE_BY_FUNCTION_OR_DATATYPE for term in operands):
        return None
    result: Any = operands[0]
    for operator, operand in zip(operators.value, operands[1:], strict=True):
        step = _format_as_subtractions(
            str(result), _StaticType.UNKNOWN, [(operator, str(operand), _StaticType.UNKNOWN)]
        )
        solutions: Any = Store().query(f"SELECT ( {step} AS ?result ) {{ }}")
        if (result := next(solutions)[0]) is None:
            return None
    return cast(Literal, result)
