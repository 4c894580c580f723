"""The strings that a query compares with LANG, which count in lowercase, as the store keeps language tags.

`LANG(?label) = "en-GB"` would otherwise be false for a label that was inserted with that very tag. The parser converts
these strings, and so does `shapes` for the constants that the parser does not see.
"""

from __future__ import annotations

import re

from .tree import BinaryOperationChain, Expression, FunctionCall, Term, TermKind, TreeNode, walk

_QUOTED_TAG = re.compile(r"""["']+[A-Za-z0-9-]+["']+""")


def list_compared_tags(root: TreeNode) -> list[Term]:
    """Return the strings that a query or a pattern compares with the result of LANG, or with its STR."""
    strings: list[Term] = []
    for node in walk(root, services=False):
        match node:
            case BinaryOperationChain(["=" | "!="], [left, right]) | FunctionCall("SAMETERM", [left, right]):
                strings += _list_tags(left, [right]) + _list_tags(right, [left])
            case FunctionCall("IN" | "NOT IN", [left, *others]):
                strings += _list_tags(left, others)
    return strings


def _list_tags(operand: Expression, others: list[Expression]) -> list[Term]:
    while isinstance(operand, FunctionCall) and operand.name == "STR" and operand.arguments:
        operand = operand.arguments[0]
    if not (isinstance(operand, FunctionCall) and operand.name == "LANG"):
        return []
    return [other for other in others if isinstance(other, Term) and other.constant.kind is TermKind.STRING]


def lowercase_tag(string: str) -> str:
    """Convert a string with its quotes to lowercase, if it can be a language tag."""
    return string.lower() if _QUOTED_TAG.fullmatch(string) else string
