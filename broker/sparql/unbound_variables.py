"""The variables that a query uses and that nothing binds, which are nearly always misspelled.

Only a text that is complete can be judged so, after the values of its caller or its message have been filled in.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from . import tree


def describe_unbound_variables(root: tree.Select | tree.GroupGraphPattern) -> list[str]:
    """Return a message for each variable that a part of `root` needs, and that nothing binds."""
    nodes = list(tree.walk(root, services=False))
    # BOUND shows that the author expects a missing value.
    tests = [node for node in nodes if isinstance(node, tree.FunctionCall) and node.name == "BOUND"]
    tested_names = {name for test in tests for name in test.variables}
    all_bound_names = {name for node in nodes for name in _list_bound_variables(node)}
    # A sub-SELECT in EXISTS or LATERAL also sees the outer row.
    correlated_ids = {
        id(inner) for node in nodes if isinstance(node, tree.Exists | tree.Lateral) for inner in tree.walk(node)
    }
    messages = []
    for node in nodes:
        bound_names = all_bound_names
        if isinstance(node, tree.Select) and id(node) not in correlated_ids:
            bound_names = tree.variables_in_scope(node.where) | _list_bound_variables(node)
        for part, names in _list_needs(node):
            for name in names:
                if name in bound_names or name in tested_names:
                    continue
                advice = "check its spelling"
                if name in all_bound_names:
                    advice += ", or return it from its sub-SELECT"
                messages.append(f"?{name} has no value in {part}, because nothing binds it there; {advice}")
    return list(dict.fromkeys(messages))


def _list_bound_variables(node: tree.TreeNode) -> set[str]:
    """Return the variables that a node itself binds."""
    match node:
        case tree.TriplesBlock() | tree.Bind() | tree.Values():
            return tree.variables_in_scope(node)
        case tree.NamedGraphPattern(str(name)):
            return {name}
        case tree.Service(variables):
            return set(variables)
        case tree.Select():
            return {column.variable for column in node.columns_and_named_group_keys if column.expression is not None}
    return set()


def _list_needs(node: tree.TreeNode) -> Iterator[tuple[str, Iterable[str]]]:
    """Yield the name of each part of a node that reads variables, with the variables that the part needs."""
    match node:
        case tree.Filter(expression):
            yield "a FILTER", _list_needed_variables(expression)
        case tree.Bind(expression):
            yield "a BIND", _list_needed_variables(expression)
        case tree.Select():
            for column in node.columns:
                yield "SELECT", _list_needed_variables(column)
            for group_key in node.group_by:
                yield "GROUP BY", _list_needed_variables(group_key)
            for condition in node.having:
                yield "HAVING", _list_needed_variables(condition)
            for sort_key in node.order_by:
                yield "ORDER BY", _list_needed_variables(sort_key.expression)
            yield "DESCRIBE", [target for target in node.describe_targets if isinstance(target, str)]
            if node.construct_template is not None:
                names = tree.variables_in_scope(node.construct_template)
                yield "the template", sorted(name for name in names if not name.startswith("_:"))


def _list_needed_variables(expression: tree.Expression | tree.Column) -> Iterator[str]:
    """Yield the variables of an expression or a column, except where a missing value can be intended."""
    if isinstance(expression, tree.Column):
        yield from _list_needed_variables(expression.expression or tree.Variable(expression.variable))
        return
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
