"""The workaround for sums in which a duration comes before the time.

Oxigraph computes `time + duration`, but `duration + time` has no value. So a sum that may have such a step is also
tried with the time in front:

    ?a + ?b              COALESCE(?a + ?b, ?b + ?a)
    ?a + ?b + ?c         COALESCE(?a + ?b + ?c, ?b + ?a + ?c, ?c + (?a + ?b))

That would grow quadratically in a long sum. So a Python function tries the later positions, one step at a time.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, TypeGuard, cast

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.tree import BinaryOperationChain, Expression, TreeNode

from .copies import OperandCopier
from .products import is_product
from .time_types import DURATIONS, TIMES, may_be_duration, may_be_time

TIME_SUM_FUNCTION = NamedNode("urn:x-triplewire:time-sum")

_MAX_INLINE_POSITIONS = 3


class DateTimeSumRewriter:
    """A rewriter of the sums among `nodes` that may add a time to a duration."""

    def __init__(self, nodes: Iterable[TreeNode], copier: OperandCopier, string_sums: Iterable[Expression]) -> None:
        self._copier = copier
        self._skipped = set(string_sums)
        for node in nodes:
            if _is_sum(node):
                self._skipped.add(node.operands[0])  # `(a + b) + c` is rewritten as a whole
            elif is_product(node):
                # A time would be an error there anyway, and only a subtraction turns a time into a duration.
                self._skipped.update(operand for operand in node.operands if "-" not in flatten_sum(operand)[0])

    def rewrite_if_time_sum(self, expression: Expression, conversions: Sequence[str] = ()) -> None:
        """Rewrite an expression if it may add a time to a duration. Its operands must be rewritten already.

        `conversions` has a template for each operand of `flatten_sum`, with which a sum without a value is tried again.
        """
        if not _is_sum(expression) or expression in self._skipped:
            return
        operators, operands = flatten_sum(expression)
        positions = _find_positions_of_late_time(operators, operands)
        if positions or conversions:
            self._copier.rewrite(expression, _build_template(operators, positions, conversions), operands)


def _is_sum(node: TreeNode) -> TypeGuard[BinaryOperationChain]:
    return isinstance(node, BinaryOperationChain) and node.operators[0] in "+-"


def flatten_sum(sum_: Expression) -> tuple[str, list[Expression]]:
    """Return the operators and the operands of a sum, in which `(a + b) + c` counts as `a + b + c`."""
    operators = ""
    operands: list[Expression] = []
    while _is_sum(sum_):
        operators = "".join(sum_.operators) + operators
        operands[:0] = sum_.operands[1:]
        sum_ = sum_.operands[0]
    return operators, [sum_, *operands]


def _find_positions_of_late_time(operators: str, operands: Sequence[Expression]) -> list[int]:
    """Return the positions of the operands that may be a time which is added to a duration."""
    if not all(may_be_time(operand) or may_be_duration(operand) for operand in operands):
        return []
    positions = []
    may_follow_duration = may_be_duration(operands[0])
    for position, operator in enumerate(operators, 1):
        is_possible_time = may_be_time(operands[position])
        if is_possible_time and may_follow_duration and operator == "+":
            positions.append(position)
        may_follow_duration |= is_possible_time and operator == "-"
    return positions


def _build_template(operators: str, positions: Sequence[int], conversions: Sequence[str]) -> str:
    fields = [f"{{{index}}}" for index in range(len(operators) + 1)]
    steps = [fields[0], *(f"{operator} {field}" for operator, field in zip(operators, fields[1:], strict=True))]
    sums = [" ".join(steps)]
    for position in positions[:_MAX_INLINE_POSITIONS]:
        earlier, later = " ".join(steps[:position]), " ".join(steps[position + 1 :])
        sums.append(f"{fields[position]} + ( {earlier} ) {later}")
    # After a subtraction of two times, another time can be added to a duration.
    if len(positions) > _MAX_INLINE_POSITIONS or (positions and "-" in operators[positions[0] : positions[-1]]):
        sums.append(f'{TIME_SUM_FUNCTION} ( "{operators}" , {" , ".join(fields)} )')
    if conversions:
        sums += [sum_.format(*conversions) for sum_ in sums]
    # Oxigraph does not look inside COALESCE when it checks that a query with aggregates selects only grouped variables.
    return f"IF( ISNUMERIC( {fields[0]} ) , {sums[0]} , COALESCE( {' , '.join(sums)} ) )"


def compute_time_sum(operators: Literal, *operands: object) -> Literal | None:
    """Add and subtract times and durations from left to right. `operators` has a `+` or a `-` for each step.

    Return None, which is an error in SPARQL, if an operand has another type or a step has no value.
    """
    if not all(isinstance(term, Literal) and str(term.datatype) in TIMES | DURATIONS for term in operands):
        return None
    result: Any = operands[0]
    for operator, operand in zip(operators.value, operands[1:], strict=True):
        step = f"COALESCE({result} + {operand}, {operand} + {result})" if operator == "+" else f"{result} - {operand}"
        solutions: Any = OxigraphStore().query(f"SELECT ( {step} AS ?result ) {{ }}")
        if (result := next(solutions)[0]) is None:
            return None
    return cast(Literal, result)
