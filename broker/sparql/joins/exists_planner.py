"""The choice between the methods for EXISTS and MINUS that `exists` describes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import GroupGraphPattern, Select

from .early_end import discount_work, estimate_read_share
from .estimates import Estimate
from .exists import (
    add_exists_to_runs,
    can_look_up_minus,
    estimate_passing_share,
    has_transitive_path,
    list_required_exists,
    try_join_exists,
)
from .group_estimates import estimate_distinct
from .operands import Element, GroupOperands, JoinedExists, OperandReader
from .plan import GroupPlan, JoinMethod, OuterScope, Stage, list_operands
from .scopes import list_mentioned_variables
from .search import PartialPlan

# A threshold mostly keeps far fewer rows than assumed. A negation with one then costs little more than a scan, which is
# much quicker than lookups of the same quads. So its lookups count this many times.
_LOOKUP_PENALTY_WITH_CONDITIONS = 16
_WORK_OF_EXISTS = 1  # for each row, beside the work of the pattern
MIN_WORK_FOR_ALTERNATIVES = 200  # a cheaper plan is not worth another search


class ExistsPlans(NamedTuple):
    """The plans for the EXISTS in some expressions, those that are joined, and their work as in `Estimate`.

    If the expressions are filters, `passing_share` is the estimated share of the rows that pass their EXISTS.
    """

    plans: tuple[GroupPlan, ...]
    joined: tuple[JoinedExists, ...]
    work: float
    startup_work: float
    passing_share: float


class _OuterVariables(NamedTuple):
    """The variables that the expressions of a group can see, although the group's plan may not bind them."""

    uncertain: frozenset[str]
    left_of_optional: frozenset[str]


class ExistsPlanner:
    """A planner of the EXISTS and MINUS in one query.

    Args:
        query: The query.
        operand_reader: The reader of the query's groups.
        plan_group: The function that plans one evaluation of a group.
        has_figures: Whether the estimates come from figures, and not from Oxigraph's assumptions.
    """

    def __init__(
        self,
        query: Select,
        operand_reader: OperandReader,
        plan_group: Callable[[GroupGraphPattern, OuterScope], GroupPlan],
        *,
        has_figures: bool,
    ) -> None:
        self._query = query
        self._operand_reader = operand_reader
        self._plan_group = plan_group
        self._has_figures = has_figures
        self._outer_variables_by_offset: dict[int, _OuterVariables] = {}

    def plan_expressions(
        self,
        expressions: Iterable[tree.Expression],
        plan: PartialPlan,
        group: GroupGraphPattern,
        joinable: Iterable[tree.Expression],
    ) -> ExistsPlans:
        """Plan each EXISTS in some expressions, which are evaluated for the rows of a group's `plan`.

        An EXISTS is joined with those rows if it is part of `joinable`, and that is cheaper. One that is already an
        operand of the plan is left out.
        """
        plans: list[GroupPlan] = []
        joined: list[JoinedExists] = []
        work = startup_work = 0.0
        passing_share = 1.0
        operands = {operand.node for operand in list_operands(plan.stages) if isinstance(operand, JoinedExists)}
        for node in _list_exists(expressions):
            if node in operands:
                continue
            inner, own_work = self.plan_tests(node.group_pattern, plan)
            passing_share *= estimate_passing_share(inner.estimate.rows, is_negated=node.is_negated)
            can_join = plan.can_hash and own_work >= MIN_WORK_FOR_ALTERNATIVES and node in _list_exists(joinable)
            can_join &= self._has_figures or has_transitive_path(node)
            if can_join and (join := self._try_join_exists(node, plan, group)) is not None:
                alone = self._plan_group(node.group_pattern, OuterScope({}, is_in_exists=False))
                solutions = estimate_distinct(join.variables, alone.estimate, {})
                penalty = weigh_negated_lookups(alone.estimate) if node.is_negated else 1
                if plan.prefers_hash_join(solutions, penalty * own_work):
                    inner = alone
                    own_work = plan.estimate_hash_join(solutions).work
                    startup_work += solutions.work
                    joined.append(join)
            work += own_work
            plans.append(inner)
        return ExistsPlans(tuple(plans), tuple(joined), work, startup_work, passing_share)

    def plan_tests(self, group: GroupGraphPattern, plan: PartialPlan) -> tuple[GroupPlan, float]:
        """Plan lookups of a group that stop at their first match. Also return their work for all rows of a plan."""
        inner = self._plan_group(group, OuterScope(plan.bindings, is_in_exists=True, wanted_rows=1))
        has_filter = any(isinstance(element, tree.Filter) for element in group.elements)  # which may pass no match
        read_share = 1 if has_filter else estimate_read_share(inner.estimate, 1, inner.passing_share)
        work = discount_work(inner.estimate.work, inner.estimate.startup_work, read_share)
        return inner, plan.estimate_work_of_lookups(inner.estimate._replace(work=work + _WORK_OF_EXISTS))

    def add_to_runs(self, group: GroupGraphPattern, operands: GroupOperands, outer: OuterScope) -> GroupOperands | None:
        """Return a group's operands with each EXISTS that can be one, or None if none can."""
        if not any(list_required_exists(group)):
            return None
        uncertain, left_of_optional = self._find_outer_variables(group)
        if any(not uncertain.isdisjoint(list_mentioned_variables(node)) for node in list_required_exists(group)):
            return None
        return add_exists_to_runs(group, operands, {*outer.given, *left_of_optional}, self._list_graph_variables(group))

    def add_minus(
        self, plan: PartialPlan, element: Element, minus: tree.Minus, group: GroupGraphPattern
    ) -> PartialPlan:
        """Extend a plan by a MINUS, with the cheaper method. It is assumed to keep the number of rows."""
        inner = self._plan_group(minus.group_pattern, OuterScope(plan.given, is_in_exists=not plan.can_hash))
        certain_variables = {name for name in plan.scope if plan.bindings[name].is_always_bound}
        certain_variables -= self._find_outer_variables(group).uncertain | self._list_graph_variables(group)
        if can_look_up_minus(minus, plan.bindings, certain_variables):
            lookup, work = self.plan_tests(minus.group_pattern, plan)
            weighted_work = max(weigh_negated_lookups(inner.estimate) * work, plan.weigh_nested_lookups(work))
            if not plan.prefers_hash_join(inner.estimate, weighted_work):
                stage = Stage(element, JoinMethod.NOT_EXISTS, (lookup,))
                return plan.add_negation(stage, Estimate(work, lookup.estimate.rows, {}))
        matches = plan.estimate_hash_join(inner.estimate).rows
        added = Estimate(inner.estimate.work + plan.rows, matches, {}, startup_work=inner.estimate.work)
        return plan.add_negation(Stage(element, JoinMethod.AS_WRITTEN, (inner,)), added)

    def _try_join_exists(self, node: tree.Exists, plan: PartialPlan, group: GroupGraphPattern) -> JoinedExists | None:
        outer = self._find_outer_variables(group)
        other_variables = {*plan.given, *outer.uncertain, *outer.left_of_optional.difference(plan.bindings)}
        return try_join_exists(node, plan.bindings, other_variables | self._list_graph_variables(group))

    def _find_outer_variables(self, group: GroupGraphPattern) -> _OuterVariables:
        offset = group.start_offset
        if offset not in self._outer_variables_by_offset:
            self._outer_variables_by_offset[offset] = _find_outer_variables(self._query, group)
        return self._outer_variables_by_offset[offset]

    def _list_graph_variables(self, group: GroupGraphPattern) -> set[str]:
        graph_name = self._operand_reader.get_graph_name(group)
        return {graph_name} if isinstance(graph_name, str) else set()


def weigh_negated_lookups(alone: Estimate) -> float:
    """Return the factor for the work of a negation's lookups, given the estimate of its pattern as a whole."""
    return _LOOKUP_PENALTY_WITH_CONDITIONS if alone.applied_conditions else 1


def _list_exists(expressions: Iterable[tree.Expression]) -> list[tree.Exists]:
    return [node for expression in expressions for node in expression.exists_nodes]


def _find_outer_variables(query: Select, group: GroupGraphPattern) -> _OuterVariables:
    uncertain: set[str] = set()
    left_of_optional: set[str] = set()
    for outer in tree.walk(query, services=False):
        if isinstance(outer, tree.Service):  # it may leave any of its variables unbound
            uncertain |= outer.variables
        elif isinstance(outer, Select) and outer.written_where is group:
            uncertain.update(each.variable for each in outer.columns_and_named_group_keys if each.expression)
        elif isinstance(outer, GroupGraphPattern) and _has_optional(outer, group):
            # The filters of an OPTIONAL also see the row on its left.
            left_of_optional |= tree.variables_in_scope(outer)
    return _OuterVariables(frozenset(uncertain), frozenset(left_of_optional))


def _has_optional(outer: GroupGraphPattern, group: GroupGraphPattern) -> bool:
    return any(isinstance(each, tree.OptionalPattern) and each.group_pattern is group for each in outer.elements)
