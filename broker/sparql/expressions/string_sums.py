"""The operator `+` for strings, as in Apache Jena.

A sum is a concatenation only if the text shows that an operand is a string. In the standard, such a sum never has a
value, so no other result changes, and sums of numbers cost no more. As in Jena, each operand must be a string without
a language tag, which STRDT checks:

    "a" + ?x      CONCAT(STRDT("a", xsd:string), STRDT(?x, xsd:string))
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeGuard

from pyoxigraph import NamedNode

from triplewire.broker.sparql.tree import BinaryOperationChain, Expression, FunctionCall, Term, TermKind, TreeNode
from triplewire.broker.sparql.workarounds.copies import OperandCopier
from triplewire.broker.values.namespaces import XSD

from .table import get_function

XSD_STRING = NamedNode(f"{XSD}string")


def find_concatenated_operands(expression: Expression) -> list[Expression]:
    """Return the operands of a sum of strings, however they are bracketed. For other expressions, return none."""
    return _list_summands(expression) if _is_addition(expression) and _is_string(expression) else []


class StringSumRewriter:
    """A rewriter of the sums of strings among `nodes`, which must be in the order of `tree.walk`.

    Attributes:
        string_sums: The sums of strings and the sums that are their operands, which no other rewriter may change.
    """

    def __init__(self, nodes: Sequence[TreeNode], copier: OperandCopier) -> None:
        self._copier = copier
        self._operands_by_outermost_sum: dict[Expression, list[Expression]] = {}
        self.string_sums: set[Expression] = set()
        for node in reversed(nodes):
            if not _is_addition(node):
                continue
            if node not in self.string_sums:
                if not (operands := find_concatenated_operands(node)):
                    continue
                self._operands_by_outermost_sum[node] = operands
            self.string_sums.update([node, *filter(_is_addition, node.operands)])

    def rewrite(self, expression: Expression) -> None:
        """If an expression adds strings, rewrite it for Oxigraph."""
        if operands := self._operands_by_outermost_sum.get(expression):
            arguments = " , ".join(f"STRDT( {{{index}}} , {XSD_STRING} )" for index in range(len(operands)))
            self._copier.rewrite(expression, f"CONCAT( {arguments} )", operands)


def _is_addition(expression: TreeNode) -> TypeGuard[BinaryOperationChain]:
    return isinstance(expression, BinaryOperationChain) and set(expression.operators) == {"+"}


def _list_summands(expression: Expression) -> list[Expression]:
    summands, pending = [], [expression]
    while pending:
        part = pending.pop()
        if _is_addition(part):
            pending.extend(reversed(part.operands))
        else:
            summands.append(part)
    return summands


def _list_value_sources(expression: Expression) -> Sequence[Expression]:
    """Return the summands of a sum, or the arguments of a function that returns one of them."""
    match expression:
        case FunctionCall("IF", [_, *choices]) | FunctionCall("COALESCE" | "MIN" | "MAX" | "SAMPLE", [*choices]):
            return choices
    return _list_summands(expression) if _is_addition(expression) else ()


def _is_string(expression: Expression) -> bool:
    """Check whether an expression is certain to give a string or an error. It may be nested too deeply to recurse."""
    parts = [(expression, _list_value_sources(expression))]
    for _, sources in parts:
        parts.extend((source, _list_value_sources(source)) for source in sources)
    strings: set[Expression] = set()
    for part, sources in reversed(parts):
        if _is_addition(part):
            # The W3C's test `plus-2-corrected` requires that `STR(?a) + STR(?b)` has no value.
            is_exempt = all(isinstance(source, FunctionCall) and source.name == "STR" for source in sources)
            is_string = not is_exempt and not strings.isdisjoint(sources)
        elif sources:
            is_string = strings.issuperset(sources)
        elif isinstance(part, Term):
            suffix = part.constant.language_or_datatype_suffix
            is_string = part.constant.kind is TermKind.STRING and suffix in {"", f"^^{XSD_STRING}"}
        else:
            is_string = isinstance(part, FunctionCall) and get_function(part.name).gives_string
        if is_string:
            strings.add(part)
    return expression in strings
