"""A warning about comparisons that cannot match, because the store keeps language tags in lowercase."""

from __future__ import annotations

from collections.abc import Iterable

from .tree import BinaryOperationChain, Constant, Expression, FunctionCall, Term, TermKind, TreeNode, walk


def list_compared_tags(root: TreeNode) -> list[Constant]:
    """Return the strings that a query or a pattern compares with the result of LANG."""
    strings: list[Constant] = []
    for node in walk(root, services=False):
        match node:
            case BinaryOperationChain(["=" | "!="], [left, right]) | FunctionCall("SAMETERM", [left, right]):
                strings += _list_tags(left, [right]) + _list_tags(right, [left])
            case FunctionCall("IN" | "NOT IN", [left, *others]):
                strings += _list_tags(left, others)
    return strings


def _list_tags(operand: Expression, others: list[Expression]) -> list[Constant]:
    if not (isinstance(operand, FunctionCall) and operand.name == "LANG"):
        return []
    return [other.constant for other in others if isinstance(other, Term) and other.constant.kind is TermKind.STRING]


def describe_capitalized_tags(strings: Iterable[str]) -> list[str]:
    """Return a warning for each tag with capitals among some strings, which are given with their quotes."""
    tags = dict.fromkeys(string.split(string[0])[1] for string in strings)
    return [
        f'LANG is never "{tag}", because language tags are stored in lowercase; '
        f'write "{tag.lower()}", or use LANGMATCHES'
        for tag in tags
        if tag != tag.lower() and tag.replace("-", "").isalnum()
    ]
