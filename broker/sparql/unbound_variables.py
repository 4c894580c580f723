"""The variables of a FILTER or a BIND that nothing in a query binds, which are nearly always misspelled.

Only a text that is complete can be judged so, after the values of its caller or its message have been filled in.
"""

from __future__ import annotations

from collections.abc import Iterator

from . import tree


def describe_unbound_variables(root: tree.Select | tree.GroupGraphPattern) -> list[str]:
    """Return a message for each variable that a FILTER or a BIND needs, and that has no value anywhere in `root`."""
    nodes = list(tree.walk(root, services=False))
    known_names = {name for node in nodes for name in _list_bound_or_tested_variables(node)}
    messages = []
    for node in nodes:
        if isinstance(node, tree.Filter | tree.Bind):
            keyword = "FILTER" if isinstance(node, tree.Filter) else "BIND"
            messages += [
                f"?{name} has no value in a {keyword}, because nothing binds it; check its spelling"
                for name in _list_needed_variables(node.expression)
                if name not in known_names
            ]
    return list(dict.fromkeys(messages))


def _list_bound_or_tested_variables(node: tree.TreeNode) -> set[str]:
    """Return the variables that a node itself binds. BOUND counts too, because its author expects a missing value."""
    match node:
        case tree.TriplesBlock() | tree.Bind() | tree.Values():
            return tree.variables_in_scope(node)
        case tree.NamedGraphPattern(str(name)):
            return {name}
        case tree.Service(variables):
            return set(variables)
        case tree.Select():
            return {column.variable for column in node.columns_and_named_group_keys if column.expression is not None}
        case tree.FunctionCall("BOUND"):
            return node.variables
    return set()


def _list_needed_variables(expression: tree.Expression) -> Iterator[str]:
    """Yield the variables of an expression, except where a missing value can be intended."""
    operands = expression.children
    match expression:
        case tree.Variable(name):
            yield name
        case tree.FunctionCall("COALESCE"):
            return
        case tree.FunctionCall("IF", [condition, *branches]):
            # SPARQL has no null, so `IF(?t > 30, ?t, ?nothing)` is the usual way to leave a result unbound.
            operands = (condition, *(branch for branch in branches if not isinstance(branch, tree.Variable)))
    for operand in operands:
        yield from _list_needed_variables(operand)
