"""The check that a pattern may be evaluated once for each outer row, as a LATERAL does.

SPARQL evaluates an inner group on its own, and joins it afterwards. In a LATERAL, the group sees the outer solution
from its start. That makes no difference to triple patterns. A FILTER, a BIND or an OPTIONAL gives the same results if
the group has by then bound each outer variable that the element mentions. So does a MINUS, if its own group is safe as
well. A sub-SELECT can be looked up by its plain columns, which in a grouped one select whole groups.

The planner asks `is_safe_in_lateral` before it chooses lookups. Where there is no plan, Oxigraph chooses lookups
itself, and its own check overlooks the variables of an EXISTS and most of what is inside an OPTIONAL. So
`find_barriers` applies the same rule to each lookup that Oxigraph could choose, and the writer prevents wrong ones.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from itertools import chain, groupby

from triplewire.broker.sparql.tree import (
    Bind,
    Filter,
    GroupElement,
    GroupGraphPattern,
    Lateral,
    Minus,
    NamedGraphPattern,
    OptionalPattern,
    Select,
    Service,
    SubSelect,
    TreeNode,
    TriplesBlock,
    UnionPattern,
    Values,
    Variable,
    calls_volatile_function,
    list_required_variables,
    variables_in_scope,
    walk,
)
from triplewire.broker.sparql.workarounds.paths import may_match_absent_constant
from triplewire.broker.sparql.workarounds.patterns import find_nodes_of_group


def list_inner_groups(element: GroupElement) -> list[GroupGraphPattern]:
    """Return the groups of an OPTIONAL, a GRAPH or a UNION, and an empty list for other elements."""
    if isinstance(element, UnionPattern):
        return element.branches
    return [element.group_pattern] if isinstance(element, OptionalPattern | NamedGraphPattern) else []


def list_mentioned_variables(root: TreeNode) -> set[str]:
    """Return the variables that occur in the patterns and expressions below a node."""
    names: set[str] = set()
    for node in walk(root):
        match node:
            case Variable(name) | NamedGraphPattern(str(name)):
                names.add(name)
            case Service(variables):
                names |= variables
            case TriplesBlock() | Bind() | Values() | Select():
                names |= variables_in_scope(node)
    return names


def is_safe_in_lateral(element: GroupElement, outer: AbstractSet[str]) -> bool:
    """Check that a LATERAL around an element keeps its results. `outer` has the variables of the elements before it."""
    for node in walk(element):
        match node:
            case GroupGraphPattern() if _has_absent_constant_path(node):
                return False  # the workaround for that path has a VALUES block; see the next case
            case Values(variables) if not outer.isdisjoint(variables):
                return False  # Oxigraph refuses this in a LATERAL
    if not _can_pass_values(element, outer):
        return False
    return not any(_group_reads_outer_variables(group, element, outer) for group in list_inner_groups(element))


def is_independent_of(group: GroupGraphPattern, outer: AbstractSet[str]) -> bool:
    """Check that the solutions of a group with values for `outer` are those that it has alone, and that fit them."""
    return _can_pass_values(group, outer) and not _group_reads_outer_variables(group, UnionPattern([group]), outer)


def _can_pass_values(root: TreeNode, outer: AbstractSet[str]) -> bool:
    """Check that values for `outer` only narrow each MINUS and sub-SELECT below a node, and repeat no side effect."""
    for node in walk(root):
        match node:
            case Service():
                return False
            case Bind() if calls_volatile_function(node):
                return False
            case SubSelect(select) if not _can_look_up_select(node, select, outer):
                return False
            case GroupGraphPattern(elements) if not _can_narrow_minuses(elements, outer):
                return False
    return True


def _can_look_up_select(node: SubSelect, select: Select, outer: AbstractSet[str]) -> bool:
    if select.has_limit_or_offset or select.order_by or select.has_trailing_values or calls_volatile_function(select):
        return False
    # Oxigraph's optimizer would take a hidden variable for the outer one with the same name, so those count too.
    shared = list_mentioned_variables(select) & outer
    return (
        bool(shared)  # otherwise each lookup would repeat the whole evaluation
        and shared <= list_required_variables(node)
        and not _group_reads_outer_variables(select.where, node, outer)
    )


def _can_narrow_minuses(elements: Sequence[GroupElement], outer: AbstractSet[str]) -> bool:
    for position, element in enumerate(elements):
        if isinstance(element, Minus):
            # Oxigraph adds the outer row to both sides. That is harmless if those always share a variable anyway.
            required = set[str]().union(*map(list_required_variables, elements[:position]))
            if required.isdisjoint(list_required_variables(element.group_pattern)):
                return False
            if _group_reads_outer_variables(element.group_pattern, element, outer):
                return False
    return True


def _has_absent_constant_path(group: GroupGraphPattern) -> bool:
    """Check for a path such as `:a :p* ?x`, which must match `:a` even if the data lacks it (`workarounds.paths`)."""
    nodes = set(find_nodes_of_group(group))
    blocks = [element for element in group.elements if isinstance(element, TriplesBlock)]
    return any(may_match_absent_constant(triple, nodes) for block in blocks for triple in block.triple_patterns)


def find_barriers(group: GroupGraphPattern) -> Iterator[tuple[GroupGraphPattern, int]]:
    """Find the operands of a group's joins that Oxigraph must not evaluate for each row of the other operands.

    Yield each as a group and the number of its elements that form the operand. That is either all of an inner group,
    or the part of `group` up to an OPTIONAL, a BIND or a LATERAL, which is joined with the elements after it.
    """
    earlier: list[GroupElement] = []
    earlier_variables: set[str] = set()
    patterns = [(index, element) for index, element in enumerate(group.elements) if not isinstance(element, Filter)]
    for is_run, members in groupby(patterns, lambda pair: commutes(pair[1])):
        positions, elements = zip(*members, strict=True)
        scopes = [variables_in_scope(element) for element in elements]
        # The operands of a run can come in any order, so each may get the variables of all the others.
        later_counts = Counter(chain.from_iterable(scopes) if is_run else ())
        if is_run and (any(map(_needs_own_evaluation, earlier)) or _reads_outer_variables(earlier, set(later_counts))):
            yield group, positions[0]
        is_joined = bool(earlier) or len(elements) > 1
        for element, scope in zip(elements, scopes, strict=True):
            later_counts -= Counter(scope)
            for inner in list_inner_groups(element) if is_joined else ():
                outer = earlier_variables.union(later_counts)
                if _needs_own_evaluation(inner) or _group_reads_outer_variables(inner, element, outer):
                    yield inner, len(inner.elements)
            earlier_variables |= scope
        earlier += elements


def commutes(element: GroupElement) -> bool:
    """Check whether an element is simply joined, unlike those that depend on all that precedes them."""
    return not isinstance(element, OptionalPattern | Bind | Minus | Lateral)


def _needs_own_evaluation(root: TreeNode) -> bool:
    """Check for a part that Oxigraph must not choose to evaluate for each outer row, whatever its variables are."""
    return any(
        isinstance(node, Minus | SubSelect | Service) or (isinstance(node, Bind) and calls_volatile_function(node))
        for node in walk(root)
    )


def _group_reads_outer_variables(group: GroupGraphPattern, parent: GroupElement, outer: AbstractSet[str]) -> bool:
    """Check whether an OPTIONAL, a BIND or a FILTER below a group mentions an `outer` variable that its group lacks."""
    if _reads_outer_variables(group.elements, outer):
        return True
    if isinstance(parent, OptionalPattern):
        return False  # the filters of an OPTIONAL see the row on its left anyway
    unbound = outer - list_required_variables(group)
    return any(
        isinstance(element, Filter) and unbound & list_mentioned_variables(element) for element in group.elements
    )


def _reads_outer_variables(elements: Iterable[GroupElement], outer: AbstractSet[str]) -> bool:
    """Check the first elements of a group like `_group_reads_outer_variables`, without the group's own filters."""
    unbound = set(outer)  # the outer variables that the group has not yet bound itself
    for element in elements:
        if not commutes(element) and unbound & list_mentioned_variables(element):
            return True
        if any(_group_reads_outer_variables(group, element, outer) for group in list_inner_groups(element)):
            return True
        unbound -= list_required_variables(element)
    return False
