"""Analysis of where the values of a call go in a WHERE clause: which are compared, and where one may be absent.

The clauses are parsed with a marker IRI in place of each value.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import TypeAlias

from triplewire.broker.sparql import placeholders, tree
from triplewire.jsap.variable_scan import VariableRole, VariableScanResult

_Assignment: TypeAlias = tuple[str, tree.Expression]

MARKER_PREFIX = f"{placeholders.IRI_NAMESPACE}value:"
_FUNCTIONS_OF_UNBOUND_VARIABLES = frozenset({"BOUND", "COALESCE", "COUNT"})


def check_list_positions(scan: VariableScanResult, optional_names: Collection[str]) -> None:
    """Raise ValueError if an optional value or a list stands where SPARQL requires a fixed number of terms."""
    for use in scan.variable_uses:
        if use.name not in optional_names or use.role in {VariableRole.IN_LIST, VariableRole.NOT_IN_LIST}:
            continue
        if use.role is not VariableRole.IN_VALUES_DATA or _is_in_bracketed_row(scan, use.token_index):
            raise ValueError(
                f"?{use.name} may be absent, so it can stand only in `VALUES ?each {{ ?{use.name} }}` "
                f"or in `IN (?{use.name})`"
            )


def _is_in_bracketed_row(scan: VariableScanResult, index: int) -> bool:
    for token in reversed(scan.tokens[:index]):
        if token.kind == "symbol" and token.text.endswith(("(", "{")):
            return token.text != "{"
    return False


def check_absent_values(where: tree.GroupGraphPattern, optional_names: Collection[str]) -> None:
    """Raise ValueError if an absent value would leave a variable of a triple pattern unbound, to match any term."""
    if not optional_names:
        return
    strict_assignments = [
        (variable, expression)
        for variable, expression in _list_assignments(where)
        if expression.called_function_names.isdisjoint(_FUNCTIONS_OF_UNBOUND_VARIABLES)
    ]
    for node in tree.walk(where):
        if isinstance(node, tree.OptionalPattern) or (isinstance(node, tree.UnionPattern) and len(node.branches) > 1):
            outer_variables, _ = _trace_operands(_list_pattern_variables_outside(node, where), strict_assignments)
            for variable, name in _list_values_bindings(node):
                if name in optional_names and variable in outer_variables:
                    raise ValueError(
                        f"without ?{name}, ?{variable} would match anything; put the patterns that depend on "
                        f"?{variable} into the group that has its VALUES"
                    )


def find_compared_values(where: tree.GroupGraphPattern) -> set[str]:
    """Return the names of the values that reach a comparison or a calculation, also through VALUES, BIND and AS."""
    operations: list[tree.Expression] = []
    for node in tree.walk(where):
        match node:
            case tree.BinaryOperationChain(operators) if operators[0] not in {"&&", "||"}:
                operations.append(node)
            case tree.FunctionCall("IN" | "NOT IN" | "MIN" | "MAX" | "SUM" | "AVG"):
                operations.append(node)
    variables, names = _trace_operands(operations, _list_assignments(where))
    return names | {name for variable, name in _list_values_bindings(where) if variable in variables}


def find_matched_values(where: tree.GroupGraphPattern) -> set[str]:
    """Return the names of the values that are the object of a triple pattern, and so match only an equal term."""
    blocks = (node for node in tree.walk(where) if isinstance(node, tree.TriplesBlock))
    return {name for block in blocks for _, _, term in block.triple_patterns if (name := _read_marker(term))}


def _trace_operands(
    expressions: Iterable[tree.Expression], assignments: Iterable[_Assignment]
) -> tuple[set[str], set[str]]:
    """Return the variables and the values on which expressions depend, directly or through the assignments."""
    sources: dict[str, list[tree.Expression]] = {}
    for variable, expression in assignments:
        sources.setdefault(variable, []).append(expression)
    variables: set[str] = set()
    names: set[str] = set()
    pending = list(expressions)
    while pending:
        for part in pending.pop().subexpressions():
            if isinstance(part, tree.Variable):
                variables.add(part.name)
                pending += sources.pop(part.name, ())
            elif isinstance(part, tree.Term) and (name := _read_marker(part.constant)):
                names.add(name)
    return variables, names


def _list_pattern_variables_outside(inner: tree.TreeNode, where: tree.GroupGraphPattern) -> Iterator[tree.Variable]:
    inner_ids = set(map(id, tree.walk(inner)))
    for node in tree.walk(where):
        if isinstance(node, tree.TriplesBlock) and id(node) not in inner_ids:
            yield from map(tree.Variable, tree.variables_in_scope(node))


def _list_assignments(where: tree.GroupGraphPattern) -> Iterator[_Assignment]:
    """Yield the variable and the expression of each AS."""
    for node in tree.walk(where):
        if isinstance(node, tree.Bind):
            yield node.variable, node.expression
        elif isinstance(node, tree.Select):
            for column in node.columns_and_named_group_keys:
                if column.expression is not None:
                    yield column.variable, column.expression


def _list_values_bindings(root: tree.TreeNode) -> Iterator[tuple[str, str]]:
    """Yield each variable to which a VALUES block gives a value of the call, with the name of that value."""
    for node in tree.walk(root):
        if isinstance(node, tree.Values):
            for row in node.rows or ():
                for variable, term in row.items():
                    if name := _read_marker(term):
                        yield variable, name


def _read_marker(term: tree.SubjectOrObject) -> str:
    """Return the name of the value for which a term stands, or an empty string."""
    if isinstance(term, tree.Constant) and term.text.startswith(f"<{MARKER_PREFIX}"):
        return term.text[1:-1].removeprefix(MARKER_PREFIX)
    return ""
