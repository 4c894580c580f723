"""A warning about an expression or an EXISTS whose variable is bound only where the expression cannot see it.

SPARQL evaluates an inner group on its own, and a BIND with only the elements before it. A variable from elsewhere is
unbound in an expression, and matches anything in an EXISTS. The author nearly always means its value.

Some groups do see outer variables: the filters of an OPTIONAL see the row on its left, and the pattern of an EXISTS or
a LATERAL sees the row for which it is evaluated. Oxigraph also shows a group the variable of an enclosing GRAPH.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from . import tree
from .joins.scopes import list_inner_groups
from .tree import GroupElement, GroupGraphPattern, variables_in_scope
from .workarounds.patterns import format_triple


class _Place(NamedTuple):
    """The position of an element in a group. `binders` has the positions of the elements that bind each variable."""

    group: GroupGraphPattern
    position: int
    binders: Mapping[str, list[int]]

    @property
    def element(self) -> GroupElement:
        return self.group.elements[self.position]


class _Scope(NamedTuple):
    """The variables that can have a value at some point, and the elements around that point, innermost first."""

    visible: AbstractSet[str] = frozenset()
    places: tuple[_Place, ...] = ()

    def add_visible(self, names: AbstractSet[str]) -> _Scope:
        return _Scope(self.visible | names, self.places)


def find_outer_variable_warnings(root: tree.Select | GroupGraphPattern) -> Iterator[str]:
    """Yield a warning for each use of a variable that has a value elsewhere in a query or pattern, but not there."""
    return _check_select(root, _Scope()) if isinstance(root, tree.Select) else _check_group(root, _Scope())


def _check_select(select: tree.Select, outer: _Scope) -> Iterator[str]:
    scope = _Scope(outer.visible & variables_in_scope(select), outer.places)
    yield from _check_group(select.where, scope)
    aliases = {column.variable for column in select.columns_and_named_group_keys if column.expression is not None}
    scope = scope.add_visible(variables_in_scope(select.where))
    for element in select.where.elements:
        if isinstance(element, tree.Filter):
            for name in sorted((element.expression.variables & aliases) - scope.visible):
                yield f"?{name} has no value in a FILTER, because it is computed later; use HAVING, or an earlier BIND"
    scope = scope.add_visible(aliases)
    for expression in select.expressions_outside_where:
        yield from _check_expression(expression, "sub-SELECT", scope)


def _check_group(group: GroupGraphPattern, outer: _Scope, left_row: AbstractSet[str] = frozenset()) -> Iterator[str]:
    """Check a group. If it is that of an OPTIONAL, `left_row` has the variables before it."""
    variables_by_position = [variables_in_scope(element) for element in group.elements]
    binders = defaultdict(list)
    for position, variables in enumerate(variables_by_position):
        for name in variables:
            binders[name].append(position)
    earlier: set[str] = set()
    for position, element in enumerate(group.elements):
        scope = _Scope(outer.visible, (_Place(group, position, binders), *outer.places))
        if isinstance(element, tree.Filter):
            yield from _check_expression(element.expression, "FILTER", scope.add_visible(binders.keys() | left_row))
        else:
            yield from _check_element(element, scope, earlier)
        earlier |= variables_by_position[position]


def _check_element(element: GroupElement, scope: _Scope, earlier: AbstractSet[str]) -> Iterator[str]:
    match element:
        case tree.Bind(expression):
            yield from _check_expression(expression, "BIND", scope.add_visible(earlier))
        case tree.SubSelect(select):
            yield from _check_select(select, scope)
        case tree.OptionalPattern(group):
            yield from _check_group(group, scope, earlier)
        case tree.Minus(group):
            yield from _check_group(group, scope)
        case tree.Lateral(group):
            yield from _check_group(group, scope.add_visible(earlier))
        case tree.NamedGraphPattern(str(name), group):
            yield from _check_group(group, scope.add_visible({name}))
        case _:
            for group in list_inner_groups(element):
                yield from _check_group(group, scope)


def _check_expression(expression: tree.Expression, keyword: str, scope: _Scope) -> Iterator[str]:
    for name in sorted(expression.variables - scope.visible):
        if reason := _explain_binding(name, keyword, scope.places, may_be_local=False):
            yield f"?{name} has no value in a {keyword}, because {reason}"
    for group in expression.exists_patterns:
        for name in sorted(variables_in_scope(group) - scope.visible):
            if reason := _explain_binding(name, keyword, scope.places, may_be_local=True):
                yield f"?{name} matches anything in the EXISTS of a {keyword}, because {reason}"
        yield from _check_group(group, scope)


def _explain_binding(name: str, keyword: str, places: tuple[_Place, ...], *, may_be_local: bool) -> str | None:
    """Say where an invisible variable is bound, and how to use its value. Return None if that is no mistake.

    A variable of an EXISTS `may_be_local`. That is likely if the other is beyond a sub-SELECT or in a later OPTIONAL.
    """
    for depth, place in enumerate(places):
        element = place.element
        if may_be_local and isinstance(element, tree.SubSelect) and name not in place.binders:
            return None
        for position in place.binders.get(name, ()):
            binder, is_later = place.group.elements[position], position > place.position
            if position == place.position or (may_be_local and is_later and isinstance(binder, tree.OptionalPattern)):
                continue
            if isinstance(element, tree.Bind):
                return "it is bound only later; move the BIND after the pattern that binds it"
            remedy = _suggest_repetition(name, binder)
            if depth == 1 and isinstance(element, tree.Minus) and isinstance(places[0].element, tree.Filter):
                remedy = "write FILTER NOT EXISTS instead of MINUS"
            return f"it is bound only outside the {keyword}'s group; to use its value, {remedy}"
    return None


def _suggest_repetition(name: str, binder: GroupElement) -> str:
    for node in tree.walk(binder, services=False):
        for triple in node.triple_patterns if isinstance(node, tree.TriplesBlock) else ():
            if name in tree.variables_of_triple(triple):
                return f"begin that group with {format_triple(triple, lambda _: '[]')} ."
    return f"move the part that binds ?{name} to the start of that group"
