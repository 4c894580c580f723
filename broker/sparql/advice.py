"""Advice for a query that has exceeded its time limit."""

from __future__ import annotations

from triplewire.broker.errors import RequestError

from . import tree
from .joins.exists import has_transitive_path
from .parser import parse_query

_GENERAL_ADVICE = "join its patterns on shared variables, use more constants, or request fewer results"
_ORDER_OPERATORS = frozenset({"<", "<=", ">", ">="})


def suggest_faster_query(sparql: str) -> str:
    """Return the change that is most likely to make a query faster."""
    try:
        query = parse_query(sparql).syntax_tree
    except RequestError:
        return _GENERAL_ADVICE
    if has_transitive_path(query):
        return (
            "a path with * or + is searched for each value of its ends; restrict one end to a constant or a few terms, "
            "and inside EXISTS share only variables that are always bound"
        )
    if any(isinstance(node, tree.Exists) and _compares_order(node) for node in tree.walk(query)):
        return "EXISTS is evaluated again for each row; a sub-SELECT with MAX or MIN is often equivalent"
    return _GENERAL_ADVICE


def _compares_order(root: tree.TreeNode) -> bool:
    chains = (node for node in tree.walk(root) if isinstance(node, tree.BinaryOperationChain))
    return any(not _ORDER_OPERATORS.isdisjoint(chain.operators) for chain in chains)
