"""EXISTS and MINUS, which can each be evaluated either once or for each row.

Oxigraph evaluates the pattern of an EXISTS for each row, after all joins. If every row must pass an EXISTS, the
distinct solutions of its pattern can be an operand of those joins instead, and even the first:

    ?s :value ?v FILTER EXISTS { ?s :in :room7 }
    { SELECT DISTINCT ?s { ?s :in :room7 } } LATERAL { ?s :value ?v }

Any other EXISTS can be evaluated once and set a flag. That saves a search of the path for each row, which in a network
takes quadratic time. Here OPTIONAL is a hash join:

    ?c :at ?n FILTER NOT EXISTS { :grid :link* ?n }
    ?c :at ?n OPTIONAL { SELECT DISTINCT ?n (true AS ?flag) { :grid :link* ?n } } FILTER(!BOUND(?flag))

The results are the same if the pattern uses the row's variables only to join with them, and both always bind those.

Oxigraph evaluates the pattern of a MINUS once, however few rows it tests. It can be looked up for each row instead:

    :room7 :has ?s MINUS { ?s :value ?v }
    :room7 :has ?s LATERAL { FILTER NOT EXISTS { ?s :value ?v } }
"""

from __future__ import annotations

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from dataclasses import replace

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import Exists, Expression, Select

from .estimates import Bindings
from .operands import Element, GroupOperands, JoinedExists, list_matched_variables
from .scopes import is_independent_of, list_mentioned_variables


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
        and all(bindings[name].is_always_bound for name in shared)
        and _only_joins_on(group, shared)
    )
    return JoinedExists(node, shared) if is_join else None


def list_required_exists(group: tree.GroupGraphPattern) -> Iterator[Exists]:
    """Yield each EXISTS that all solutions of a group must pass."""
    for element in group.elements:
        if isinstance(element, tree.Filter):
            for test in element.expression.conjuncts():
                if isinstance(test, Exists) and not test.is_negated:
                    yield test


def estimate_passing_share(matches_per_row: float, *, is_negated: bool) -> float:
    """Estimate the share of the rows that pass an EXISTS. If about half have a match, it may well be all of them."""
    return max(1 - 2 * matches_per_row, 0) if is_negated else min(matches_per_row, 1)


def add_exists_to_runs(
    group: tree.GroupGraphPattern,
    operands: GroupOperands,
    outer_variables: AbstractSet[str],
    graph_variables: AbstractSet[str],
) -> GroupOperands | None:
    """Return a group's operands with each required EXISTS that can be one, or None if none can.

    The group's filters can also see the `outer_variables`. `graph_variables` has that of an enclosing GRAPH, if any.
    """
    runs = [section for section in operands.sections if not isinstance(section, Element)]
    if any(isinstance(operand, Element) and operand.is_ordered_subselect for run in runs for operand in run):
        return None  # a FILTER keeps the order of the rows, and a hash join does not
    visible = tree.variables_in_scope(group) | outer_variables
    pending: list[JoinedExists] = []
    for node in list_required_exists(group):
        mentioned = list_mentioned_variables(node.group_pattern)
        shared = frozenset(mentioned & visible)
        if shared and mentioned.isdisjoint(graph_variables) and _only_joins_on(node.group_pattern, shared):
            pending.append(JoinedExists(node, shared | graph_variables))
    sections = list(operands.sections)
    required = set(graph_variables)
    for position, section in enumerate(sections):
        if not isinstance(section, Element):
            required.update(*map(list_matched_variables, section))
            sections[position] = [*section, *(joined for joined in pending if joined.variables <= required)]
            pending = [joined for joined in pending if not joined.variables <= required]
    return None if sections == operands.sections else replace(operands, sections=sections)


def _only_joins_on(group: tree.GroupGraphPattern, shared: AbstractSet[str]) -> bool:
    return shared <= tree.list_required_variables(group) and is_independent_of(group, shared)


def can_look_up_minus(minus: tree.Minus, bindings: Bindings, certain_variables: AbstractSet[str]) -> bool:
    """Check that a MINUS equals NOT EXISTS for rows with the `bindings`, which always bind the `certain_variables`."""
    group = minus.group_pattern
    # MINUS keeps a row that shares no variable with a solution (SPARQL 1.1 Query, 8.3.2).
    always_shares_variable = not certain_variables.isdisjoint(tree.list_required_variables(group))
    return always_shares_variable and is_independent_of(group, bindings.keys())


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
