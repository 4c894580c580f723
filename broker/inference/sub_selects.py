"""The translation of a rule's sub-SELECTs.

Theory of operation. A sub-SELECT has its own names for the variables that it does not return. Without groups, its
branches are simply joined with the others. With groups, they become the clauses for the members of a total
(`totals.py`), and the rest of the rule reads that total. HAVING is then a FILTER, and each column a BIND.

A set of triples has no duplicates, but an aggregate counts them. So each branch carries its `Multiplicity`: whatever
tells apart the solutions that a query would return several times.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

from triplewire.broker.sparql import tree

from .branches import WHOLE_RULE, Branch, InvalidRuleError, Scope, is_aggregate, is_blank_node
from .clauses import (
    Aggregate,
    Atom,
    Clause,
    Compute,
    Exists,
    Item,
    Membership,
    Pack,
    Total,
)
from .expressions import FALSE, TRUE, RuleExpression
from .facts import UNBOUND
from .paths import Draft, Multiplicity, PathTranslator, drop_multiplicities
from .totals import build_group_atoms, build_reading_items, compute_aggregate


class PatternTranslator(Protocol):
    """The interface of a rule's translator that `SelectTranslator` uses."""

    location: str
    head: tuple[Atom, ...]
    paths: PathTranslator
    new_variables: Iterator[str]
    new_predicates: Iterator[str]

    def translate_group(self, group: tree.GroupGraphPattern, scope: Scope) -> list[Branch]:
        """Return the branches of a group."""

    def add_binding(self, branch: Branch, bind: tree.Bind, scope: Scope) -> list[Branch]:
        """Return the branches that a BIND makes of one."""

    def add_conditions(
        self, branches: list[Branch], conditions: Sequence[tree.Expression], scope: Scope
    ) -> list[Branch]:
        """Return the branches that some filters make of others."""

    def translate_expression(
        self, expression: tree.Expression, branch: Branch, scope: Scope, *, is_condition: bool
    ) -> tuple[list[Item], RuleExpression, tuple[str, ...]]:
        """Return an item for each EXISTS in an expression, the rest as a function, and that function's arguments."""

    def build_exists(
        self, group: tree.GroupGraphPattern, branches: Sequence[Branch], scope: Scope, target: str
    ) -> Exists:
        """Return the test whether any of a group's branches has a solution."""


class SelectTranslator:
    """The translation of one rule's sub-SELECTs.

    Attributes:
        clauses: The clauses for the members of their totals.
    """

    def __init__(self, patterns: PatternTranslator) -> None:
        self.clauses: list[Clause] = []
        self._patterns = patterns
        self._totals: dict[int, list[tuple[Total, list[str]]]] = {}  # branches repeat a sub-SELECT, and share these

    def translate(self, select: tree.Select, scope: Scope) -> list[Branch]:
        """Return the branches of a sub-SELECT. Raise `InvalidRuleError` if it cannot be evaluated."""
        returned = {name for name in tree.variables_in_scope(select) if not is_blank_node(name)}
        _check_outer_variables(select, scope.substituted)
        shared = {name: scope.get_variable(name) for name in returned}
        inner_scope = Scope(f"/{select.where.start_offset}", shared, frozenset(), scope.context)
        if select.has_grouping:
            parts = self._read_groups(select, inner_scope)
        else:
            parts = [(branch, inner_scope) for branch in self._patterns.translate_group(select.where, inner_scope)]
        results = []
        for first_branch, own_scope in parts:
            branches = self._patterns.add_conditions([first_branch], select.having, own_scope)
            for column in select.columns:
                if column.expression is not None:
                    bind = tree.Bind(column.expression, column.variable)
                    branches = [
                        new for branch in branches for new in self._patterns.add_binding(branch, bind, own_scope)
                    ]
            for items, names in branches:
                if select.distinct:
                    results.append(Branch(drop_multiplicities(items), names & returned).mark(_spell(names & returned)))
                else:
                    hidden = map(own_scope.get_variable, sorted(names - returned))
                    results.append(Branch(items, names & returned).mark(*hidden))
        return results

    def _read_groups(self, select: tree.Select, scope: Scope) -> list[tuple[Branch, Scope]]:
        """Return the branches whose solutions are the groups of a sub-SELECT, each with its aggregates."""
        calls = [
            part for each in select.expressions_outside_where for part in each.subexpressions() if is_aggregate(part)
        ]
        if id(select) not in self._totals:
            self._totals[id(select)] = self._define_totals(select, calls)
        parts = []
        for number, (total, names) in enumerate(self._totals[id(select)]):
            keys = list(map(scope.get_variable, names))
            values = [next(self._patterns.new_variables) for _ in total.aggregates]
            items = build_reading_items(
                total, build_group_atoms(total, keys, values, next(self._patterns.new_variables))
            )
            branch = Branch(items, frozenset(names)).mark(str(number))
            parts.append((branch, scope._replace(aggregates=dict(zip(calls, values, strict=False)))))
        if not select.has_group_by:  # then no members are a group too (SPARQL 1.1 Query, 18.5.1)
            test = self._patterns.build_exists(select.where, [branch], WHOLE_RULE, FALSE)
            values = [compute_aggregate(aggregate, []) for aggregate in total.aggregates]
            parts.append((Branch((test,)), scope._replace(aggregates=dict(zip(calls, values, strict=True)))))
        return parts

    def _define_totals(self, select: tree.Select, calls: Sequence[tree.FunctionCall]) -> list[tuple[Total, list[str]]]:
        """Add the clauses for the members of a sub-SELECT. Return a total for each set of keys that members bind."""
        branches = self._patterns.translate_group(select.where, WHOLE_RULE)
        key_names = []
        for number, key in enumerate(select.group_by):
            column = key if isinstance(key, tree.Column) else tree.Column(f"/key{number}", key, -1, -1)
            key_names.append(column.variable)
            if column.expression is not None:
                bind = tree.Bind(column.expression, column.variable)
                branches = [new for branch in branches for new in self._patterns.add_binding(branch, bind, WHOLE_RULE)]
        # The first key is the resource that a group is about (`recursions.py`).
        subjects = {atom.subject for atom in self._patterns.head}
        key_names = sorted(dict.fromkeys(key_names), key=lambda name: WHOLE_RULE.get_variable(name) not in subjects)
        totals: dict[tuple[str, ...], Total] = {}
        for branch in branches:
            names = tuple(name for name in key_names if name in branch.names)
            if names not in totals:
                functions = [(call.name, call.distinct) for call in calls] or [("COUNT", False)]
                aggregates = tuple(Aggregate(*function, next(self._patterns.new_predicates)) for function in functions)
                key_predicates = tuple(next(self._patterns.new_predicates) for _ in names if len(names) > 1)
                totals[names] = Total(aggregates, key_predicates, next(self._patterns.new_predicates))
            self._add_member_clauses(totals[names], names, calls, branch)
        return [(total, list(names)) for names, total in totals.items()]

    def _add_member_clauses(
        self, total: Total, key_names: Sequence[str], calls: Sequence[tree.FunctionCall], branch: Branch
    ) -> None:
        keys = tuple(map(WHOLE_RULE.get_variable, key_names))
        multiplicities = [term for item in branch.items if isinstance(item, Multiplicity) for term in item.terms]
        variables = map(WHOLE_RULE.get_variable, sorted(branch.names.difference(key_names)))
        identity = (_spell(branch.names), *variables, *multiplicities)
        draft, arguments = branch.items, []
        for call in calls:
            items, argument = self._translate_argument(call, branch)
            draft += items
            arguments.append(argument)
        membership = Membership(total, keys, identity, tuple(arguments or [TRUE]))
        values = [next(self._patterns.new_variables) for _ in total.aggregates]
        head = build_group_atoms(total, keys, values, next(self._patterns.new_variables))
        for items in self._patterns.paths.complete(draft):
            self.clauses.append(Clause(self._patterns.location, head, items, membership=membership))

    def _translate_argument(self, call: tree.FunctionCall, branch: Branch) -> tuple[Draft, str]:
        """Return the term that has a member's value for an aggregate, and the items that compute it."""
        value = next(self._patterns.new_variables)
        match call.arguments:
            case [] if call.distinct:
                names = sorted(name for name in branch.names if not is_blank_node(name))
                terms = (_spell(names), *map(WHOLE_RULE.get_variable, names))
                return (Pack(terms, value, separator="\r"),), value  # it will be packed again
            case []:
                return (), TRUE
            case [tree.Variable(name)]:
                return (), WHOLE_RULE.get_variable(name) if name in branch.names else UNBOUND
        tests, function, terms = self._patterns.translate_expression(
            call.arguments[0], branch, WHOLE_RULE, is_condition=False
        )
        return (*tests, Compute(function, terms, value, may_fail=True)), value


def _spell(names: Iterable[str]) -> str:
    """Return a constant that tells one set of variables from any other."""
    return f"({' '.join(sorted(names))})"


def _check_outer_variables(select: tree.Select, outer_names: frozenset[str]) -> None:
    """Refuse a sub-SELECT within an EXISTS if it uses an outer variable other than by returning it."""
    returned = tree.variables_in_scope(select) - {each.variable for each in select.columns if each.expression}
    nodes = list(tree.walk(select))
    names = {node.name for node in nodes if isinstance(node, tree.Variable)}.union(*map(tree.variables_in_scope, nodes))
    for name in sorted(outer_names & names - returned):
        reason = f"?{name} has a value outside the EXISTS; return it from this sub-SELECT, or use another name here"
        raise InvalidRuleError(select.where.start_offset, reason)
