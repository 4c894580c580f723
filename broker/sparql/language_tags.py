"""A warning about comparisons that cannot match, because the store keeps language tags in lowercase."""

from __future__ import annotations

from .tree import BinaryOperationChain, Expression, FunctionCall, Term, TreeNode, walk


def find_language_warnings(root: TreeNode) -> list[str]:
    """Return a warning for each tag with capitals that a query or a pattern compares with the result of LANG."""
    tags: list[str] = []
    for node in walk(root, services=False):
        match node:
            case BinaryOperationChain(["=" | "!="], [left, right]) | FunctionCall("SAMETERM", [left, right]):
                tags += _find_capitalized_tags(left, [right]) + _find_capitalized_tags(right, [left])
            case FunctionCall("IN" | "NOT IN", [left, *others]):
                tags += _find_capitalized_tags(left, others)
    return [
        f'LANG is never "{tag}", because language tags are stored in lowercase; '
        f'write "{tag.lower()}", or use LANGMATCHES'
        for tag in dict.fromkeys(tags)
    ]


def _find_capitalized_tags(operand: Expression, others: list[Expression]) -> list[str]:
    if not (isinstance(operand, FunctionCall) and operand.name == "LANG"):
        return []
    texts = [other.constant.text for other in others if isinstance(other, Term)]
    tags = [text.split(text[0])[1] for text in texts if text[:1] in {'"', "'"}]
    return [tag for tag in tags if tag != tag.lower() and tag.replace("-", "").isalnum()]
