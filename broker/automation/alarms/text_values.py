"""Detection of comparisons that silently give a wrong result if a number is stored as text.

SPARQL fails to compute `"9" > 30`, which a rule then reports. But it finds that `"9" > "30"`, and that `"1" != 1`.
"""

from __future__ import annotations

import re

from triplewire.broker.sparql import tree
from triplewire.broker.values.namespaces import XSD

_ORDER_OPERATORS = frozenset({"<", "<=", ">", ">="})
_QUOTED_NUMBER_PATTERN = re.compile(r"""["']+[-+]?[0-9.]+["']+""")


def format_text_test(expression: tree.Expression) -> str:
    """Return a condition that holds if text makes a comparison misleading. It is empty for any other expression."""
    match expression:
        case tree.BinaryOperationChain([operator], operands) if operator in _ORDER_OPERATORS:
            if all(isinstance(operand, tree.Variable) or _is_quoted_number(operand) for operand in operands):
                return _format_is_text(operands)
        case tree.BinaryOperationChain(["=" | "!="], [tree.Variable() as left, tree.Variable() as right]):
            return f"!sameTerm({_format_is_text((left,))}, {_format_is_text((right,))})"
        case tree.BinaryOperationChain(["=" | "!="], operands) | tree.FunctionCall("IN" | "NOT IN", operands):
            if all(isinstance(operand, tree.Variable) or _is_number_or_boolean(operand) for operand in operands):
                return _format_is_text(operands) if any(map(_is_number_or_boolean, operands)) else ""
    return ""


def _format_is_text(operands: tuple[tree.Expression, ...]) -> str:
    for operand in operands:
        if isinstance(operand, tree.Variable):
            return f"sameTerm(DATATYPE(?{operand.name}), <{XSD}string>)"
    return ""


def _is_quoted_number(operand: tree.Expression) -> bool:
    return isinstance(operand, tree.Term) and bool(_QUOTED_NUMBER_PATTERN.fullmatch(operand.constant.text))


def _is_number_or_boolean(operand: tree.Expression) -> bool:
    return isinstance(operand, tree.Term) and operand.constant.kind in {tree.TermKind.NUMBER, tree.TermKind.BOOLEAN}
