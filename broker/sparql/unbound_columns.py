"""A warning about a column's name in the EXISTS of a HAVING, where no aggregate can take the place of that name."""

from __future__ import annotations

from .tree import Exists, Select, TreeNode, Variable, variables_in_scope, walk


def find_unbound_column_warnings(root: TreeNode) -> list[str]:
    """Return a warning for each computed column that the EXISTS of a HAVING reads, although nothing binds it there."""
    names: set[str] = set()
    for select in walk(root, services=False):
        if isinstance(select, Select):
            columns = {column.variable for column in select.columns if column.expression is not None}
            for condition in select.having:
                names |= (columns & _find_unbound_names(condition)) - variables_in_scope(select.where)
    return [
        f"?{name} is unbound inside an EXISTS in HAVING; compute it in a subquery, and test it with a FILTER"
        for name in sorted(names)
    ]


def _find_unbound_names(condition: TreeNode) -> set[str]:
    nodes = [node for exists in walk(condition) if isinstance(exists, Exists) for node in walk(exists)]
    return {node.name for node in nodes if isinstance(node, Variable)}.difference(*map(variables_in_scope, nodes))
