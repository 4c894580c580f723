"""The aggregates that stand where rows have not been grouped yet (SPARQL 1.1 Query, 19.8, note 14).

Oxigraph accepts them if the query could have aggregates elsewhere, and gives them no value.
"""

from __future__ import annotations

from collections.abc import Iterator

from .diagnosis import syntax_error
from .parser import parse_query_or_where_clauses
from .prologue import Prologue
from .tree import AGGREGATES, Column, FunctionCall, Select, Service, TreeNode, children_of


def raise_if_aggregate_is_misplaced(sparql: str, defaults: Prologue, *, update: bool) -> None:
    """Raise `SparqlSyntaxError` if a text, which must have passed the limits of `guard`, has a misplaced aggregate."""
    for root in parse_query_or_where_clauses(sparql, defaults, update=update):
        for offset, reason in find_misplaced_aggregates(root):
            raise syntax_error(sparql, offset, reason)


def find_misplaced_aggregates(node: TreeNode, *, is_grouped: bool = False) -> Iterator[tuple[int, str]]:
    """Yield an offset and an error message for each aggregate in a WHERE clause or in GROUP BY.

    `is_grouped` is true below SELECT, HAVING and ORDER BY. There an aggregate has a value even inside an EXISTS.
    """
    if isinstance(node, Select):
        keys = [key.expression if isinstance(key, Column) else key for key in node.group_by]
        for child in children_of(node):
            yield from find_misplaced_aggregates(child, is_grouped=child is not node.where and child not in keys)
    elif isinstance(node, FunctionCall) and node.name in AGGREGATES and not is_grouped:
        reason = f"{node.name} can only stand in SELECT, HAVING or ORDER BY; to filter groups, use HAVING"
        yield node.start_offset, reason
    elif not isinstance(node, Service):
        for child in children_of(node):
            yield from find_misplaced_aggregates(child, is_grouped=is_grouped)
