"""The keys query of a clause: a SELECT whose results include each key that can affect the query's answer.

Theory of operation. The builder descends from the query to the clause, and collects *conditions*: the patterns with
which the clause's rows will be joined. At each level, a row can matter only if it is compatible with a solution of the
conditions so far. To leave a condition out is always safe, because that can only add keys.

Not every variable links the inside of a pattern to the conditions around it:

- In OPTIONAL, MINUS and EXISTS, a variable is a link only if the outer row is certain to bind it. A row that disagrees
  about another variable can still decide whether the outer row has a match.
- In a sub-SELECT, a variable is a link only if it is selected unchanged. With LIMIT or OFFSET there are no links,
  because each row can displace another.

The builder therefore renames all variables in the conditions. A variable that is not a link gets different names
inside and outside the pattern.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from typing import NamedTuple

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.joins.seeds import list_equalities
from triplewire.broker.sparql.parser import ParsedSparql


class _Condition(NamedTuple):
    """An element of a keys query, with the new names of its variables."""

    text: str
    variables: set[str]
    is_filter: bool = False


@dataclass(frozen=True, slots=True)
class _Scope:
    """The new names of the variables at one place of the query, and the name in the GRAPH around that place."""

    names: dict[str, str] = field(default_factory=dict)
    numbers: Iterator[int] = field(default_factory=count)
    graph: str = ""

    def write(self, term: tree.SubjectOrObject) -> str:
        """Return the text of a constant, or the new name of a variable or a blank node."""
        if isinstance(term, tree.Constant):
            return term.text
        assert isinstance(term, str)
        if term not in self.names:
            self.names[term] = f"?v{next(self.numbers)}"
        return self.names[term]

    def link_only(self, variables: Iterable[str]) -> _Scope:
        """Return an inner scope that shares only these variables."""
        return replace(self, names={name: self.write(name) for name in sorted(variables)})

    def enter_graph(self, name: str | tree.Constant) -> _Scope:
        """Return the scope inside a GRAPH pattern."""
        return replace(self, graph=self.write(name))

    def build_condition(self, text: str, variables: Iterable[str], *, is_filter: bool = False) -> _Condition:
        """Build a condition from its new text and the original names of its variables."""
        return _Condition(text, set(map(self.write, variables)), is_filter)


class KeysQueryBuilder:
    """The builder of the keys queries for the clauses of one query."""

    def __init__(self, parsed: ParsedSparql[tree.Select]) -> None:
        self._parsed = parsed
        self._parents = {id(child): node for node in tree.walk(parsed.syntax_tree) for child in tree.children_of(node)}

    def build(self, clause: tree.Service, variable: str) -> str | None:
        """Return a SELECT of the values of a clause's variable that can matter, or None if nothing restricts them.

        A row without a value means that any value can matter.
        """
        conditions: list[_Condition] = []
        key = self._descend_to(clause, conditions).write(variable)
        pattern = _join_connected(conditions, {key})
        if not pattern:
            return None
        dataset = self._parsed.syntax_tree.dataset_clauses
        return f"{self._parsed.prologue.base_declaration} SELECT DISTINCT {key} {dataset} {{ {pattern} }}"

    def _descend_to(self, node: tree.TreeNode, conditions: list[_Condition]) -> _Scope:
        """Add the conditions on the way from the query to a node, and return the node's scope."""
        parent = self._parents.get(id(node))
        if parent is None:
            return _Scope()
        scope = self._descend_to(parent, conditions)
        match parent:
            case tree.Select():
                is_linked = node is parent.where and not parent.has_limit_or_offset
                return scope.link_only(_list_plain_columns(parent) if is_linked else ())
            case tree.NamedGraphPattern(name):
                return scope.enter_graph(name)
            case tree.GroupGraphPattern(elements):
                index = next(index for index, element in enumerate(elements) if element is node)
                siblings = [*elements[:index], *elements[index + 1 :]]
                if not self._joins_after_grouping(parent):
                    conditions += self._list_conditions(siblings, scope)
                if isinstance(node, tree.Filter):
                    return scope.link_only(_list_bound_variables(elements))
                if isinstance(node, tree.OptionalPattern | tree.Minus | tree.Lateral | tree.Bind):
                    return scope.link_only(_list_bound_variables(elements[:index]))
        return scope

    def _joins_after_grouping(self, group: tree.GroupGraphPattern) -> bool:
        """Check whether a group only stands for the trailing VALUES of a query with aggregates."""
        parent = self._parents[id(group)]
        return isinstance(parent, tree.Select) and parent.has_trailing_values and parent.is_aggregate

    def _list_conditions(self, elements: Sequence[tree.GroupElement], scope: _Scope) -> Iterator[_Condition]:
        """Yield the conditions that each solution of a group with these elements meets."""
        bound = _list_bound_variables(elements)
        for element in elements:
            match element:
                case tree.TriplesBlock():
                    yield from _list_triple_conditions(element, scope)
                case tree.Values(variables, _, rows) if rows is not None:
                    yield scope.build_condition(self._rename_variables(element, scope), variables)
                case tree.Bind(tree.Term(constant), name):
                    yield _build_values_condition(name, [constant], scope)
                case tree.Filter(expression):
                    yield from self._list_filter_conditions(expression, scope, bound)
                case tree.NamedGraphPattern(name, group):
                    yield from self._list_conditions(group.elements, scope.enter_graph(name))
                case tree.UnionPattern([group]):
                    yield from self._list_conditions(group.elements, scope)
                case tree.UnionPattern(groups):
                    yield self._build_union_condition(groups, scope)
                case tree.SubSelect(select) if columns := _list_plain_columns(select):
                    yield from self._list_conditions(select.written_where.elements, scope.link_only(columns))

    def _list_filter_conditions(
        self, expression: tree.Expression, scope: _Scope, bound: set[str]
    ) -> Iterator[_Condition]:
        for name, constants in list_equalities(expression):
            if name not in bound:
                yield _build_values_condition(name, constants, scope)
        for part in expression.conjuncts():
            if part.is_function_of(bound):
                text = f"FILTER ( {self._rename_variables(part, scope)} )"
                yield scope.build_condition(text, part.variables, is_filter=True)

    def _build_union_condition(self, groups: list[tree.GroupGraphPattern], scope: _Scope) -> _Condition:
        shared = _list_bound_variables([tree.UnionPattern(groups)])
        branches = []
        for group in groups:
            conditions = list(self._list_conditions(group.elements, scope.link_only(shared)))
            branches.append(f"{{ {_join_connected(conditions, set(map(scope.write, shared)))} }}")
        return scope.build_condition(" UNION ".join(branches), shared)

    def _rename_variables(self, node: tree.Expression | tree.Values, scope: _Scope) -> str:
        offsets = self._parsed.token_start_offsets
        span = slice(bisect_left(offsets, node.start_offset), bisect_left(offsets, node.end_offset))
        texts = self._parsed.normalized_token_texts[span]
        return " ".join(scope.write(text[1:]) if text.startswith("?") else text for text in texts)


def _build_values_condition(variable: str, constants: Iterable[tree.Constant], scope: _Scope) -> _Condition:
    terms = " ".join(constant.text for constant in constants)
    return scope.build_condition(f"VALUES {scope.write(variable)} {{ {terms} }}", [variable])


def _list_triple_conditions(block: tree.TriplesBlock, scope: _Scope) -> Iterator[_Condition]:
    for triple, predicate in zip(block.triple_patterns, block.predicate_texts, strict=True):
        if _is_condition(triple):
            verb = scope.write(predicate[1:]) if predicate.startswith("?") else predicate
            text = f"{scope.write(triple[0])} {verb} {scope.write(triple[2])} ."
            if scope.graph:
                text = f"GRAPH {scope.graph} {{ {text} }}"
            yield scope.build_condition(text, tree.variables_of_triple(triple))


def _is_condition(triple: tree.Triple) -> bool:
    return not any(isinstance(term, tree.TripleTerm) for term in triple)


def _list_bound_variables(nodes: Iterable[tree.TreeNode]) -> set[str]:
    """Return the variables that each solution of some joined patterns binds, and that their conditions bind too."""
    names: set[str] = set()
    for node in nodes:
        match node:
            case tree.TriplesBlock(triples):
                names.update(*map(tree.variables_of_triple, filter(_is_condition, triples)))
            case tree.Values(_, always_bound, rows) if rows is not None:
                names |= always_bound
            case tree.Bind(tree.Term(), name):
                names.add(name)
            case tree.NamedGraphPattern(_, group):
                names |= _list_bound_variables(group.elements)
            case tree.UnionPattern(groups):
                names |= set.intersection(*(_list_bound_variables(group.elements) for group in groups))
            case tree.SubSelect(select):
                names |= _list_plain_columns(select) & _list_bound_variables(select.written_where.elements)
    return names


def _list_plain_columns(select: tree.Select) -> set[str]:
    """Return the columns of a SELECT that have the values of its WHERE clause."""
    computed = {column.variable for column in select.columns_and_named_group_keys if column.expression}
    return tree.variables_in_scope(select) - computed


def _join_connected(conditions: list[_Condition], variables: set[str]) -> str:
    """Write the conditions that are linked to some variables. The others would only cause a cross product."""
    previous_count = 0
    while len(variables) > previous_count:
        previous_count = len(variables)
        for condition in conditions:
            if not condition.is_filter and condition.variables & variables:
                variables = variables | condition.variables
    return " ".join(each.text for each in conditions if each.variables and each.variables <= variables)
