"""EXISTS with a transitive path, which can be evaluated once instead of once for each row.

Oxigraph evaluates the pattern of an EXISTS for each row, and each evaluation searches the path anew. In a network, that
takes quadratic time. So the first line below can become the second, in which OPTIONAL is a hash join:

    ?c :at ?n FILTER NOT EXISTS { :grid :link* ?n }
    ?c :at ?n OPTIONAL { SELECT DISTINCT ?n (true AS ?flag) { :grid :link* ?n } } FILTER(!BOUND(?flag))

The results are the same if the pattern uses the row's variables only to join with them, and both always bind those.
"""

from __future__ import annotations

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import Exists, Expression, Select

from .estimates import Bindings
from .scopes import is_independent_of, list_mentioned_variables


class JoinedExists(NamedTuple):
    """An EXISTS that is evaluated once, and the variables on which its solutions are joined with the rows."""

    node: Exists
    variables: frozenset[str]


def has_transitive_path(root: tree.TreeNode) -> bool:
    """Check whether a pattern below a node has a path with `*` or `+`."""
    blocks = (node for node in tree.walk(root, services=False) if isinstance(node, tree.TriplesBlock))
    return any(tree.is_transitive_path(path) for block in blocks for _, path, _ in block.triple_patterns)


def try_join_exists(node: Exists, bindings: Bindings, other_variables: AbstractSet[str]) -> JoinedExists | None:
    """Return an EXISTS as a join with rows that have the `bindings`, or None if that could change the results.

    The pattern can also see the `other_variables`, which come from outside the rows' own group.
    """
    group = node.group_pattern
    mentioned = list_mentioned_variables(group)
    shared = frozenset(mentioned.intersection(bindings))
    is_join = (
        mentioned.isdisjoint(other_variables)
        and shared <= tree.list_required_variables(group)
        and all(bindings[name].is_always_bound for name in shared)
        and is_independent_of(group, shared)
    )
    return JoinedExists(node, shared) if is_join else None


def list_row_expressions(select: Select) -> Iterator[Expression]:
    """Yield the expressions outside a WHERE clause that are evaluated for each of that clause's rows."""
    if not select.has_grouping:
        yield from select.expressions_outside_where
        return
    for key in select.group_by:
        if (expression := key if isinstance(key, Expression) else key.expression) is not None:
            yield expression
    for expression in select.expressions_outside_where:
        for part in expression.subexpressions():
            if isinstance(part, tree.FunctionCall) and part.name in tree.AGGREGATES:
                yield from part.arguments
