"""The planner, which chooses the order and the method of each join. The package's docstring defines the terms."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from functools import cache
from typing import NamedTuple

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import ParsedSparql
from triplewire.broker.sparql.tables import is_placeholder
from triplewire.broker.sparql.tree import GroupGraphPattern, Select
from triplewire.broker.sparql.workarounds.patterns import GroupContext

from .conditions import Conditions, list_selective_tests
from .estimates import Binding, Bindings, Estimate, PatternEstimator, estimate_matches_per_row
from .exists import JoinedExists, has_transitive_path, list_row_expressions, try_join_exists
from .figures import Figures, PatternKey
from .lookahead import list_movable_operands, order_run_with_lookahead
from .negation import find_negations
from .operands import Element, GroupOperands, Operand, OperandReader, Pattern, list_variables
from .plan import GroupPlan, JoinMethod, Stage
from .scopes import is_safe_in_lateral, list_inner_groups, list_mentioned_variables
from .search import OperandPlan, PartialPlan
from .seeds import FilterSeed, list_sample_values

_MAX_TRIED_JOINS = 15_000  # about 0.15 s
_MAX_TRIED_JOINS_FOR_LOOKAHEAD = 2500  # a large query needs the rest of `_MAX_TRIED_JOINS` to get any plan
# A plan is shared by all queries that differ only in their constants, so the number after LIMIT is unknown.
_ASSUMED_LIMIT = 100
_ASSUMED_SERVICE_ROWS = 100
# A history's table repeats each key and each time. So two tables are joined after the patterns that link their keys.
_ASSUMED_TABLE_DOMAIN = 2
_MAX_DOMAIN = 1e100


class CannotPlan(Exception):
    """The search has tried more than `_MAX_TRIED_JOINS` joins, or the results would depend on the plan."""


class _OuterScope(NamedTuple):
    """The surroundings of a group.

    Attributes:
        given: The variables that have values from outside the group.
        is_in_exists: Whether the group is inside EXISTS.
        conditions: The conditions of enclosing groups, which Oxigraph moves into this one.
    """

    given: Bindings
    is_in_exists: bool
    conditions: Conditions = frozenset()


class _ExistsPlans(NamedTuple):
    """The plans for the EXISTS in some expressions, those that are joined, and the work of their searches of paths."""

    plans: tuple[GroupPlan, ...]
    joined: tuple[JoinedExists, ...]
    work: float


class _OuterVariables(NamedTuple):
    """The variables that the expressions of a group can see, although the group's plan may not bind them."""

    uncertain: frozenset[str]
    left_of_optional: frozenset[str]


class JoinPlanner:
    """A planner of one query's groups. Its methods raise `CannotPlan`.

    Args:
        parsed: The query.
        contexts: The context of each group, such as the GRAPH around it, by the group's offset in the text.
        figures: The figures of the patterns from `list_pattern_keys`, or None to use Oxigraph's assumptions.
        merges_graphs: Whether the default graph is the merge of several graphs.
    """

    def __init__(
        self,
        parsed: ParsedSparql[Select],
        contexts: dict[int, GroupContext],
        figures: Mapping[PatternKey, Figures] | None,
        *,
        merges_graphs: bool,
    ) -> None:
        self._parsed = parsed
        self._merges_graphs = merges_graphs
        self._operand_reader = OperandReader(contexts)
        self._estimator = PatternEstimator(figures)
        self._has_figures = figures is not None
        self._tried_join_count = 0
        self._operands_by_offset: dict[int, GroupOperands] = {}
        self._variables_by_offset: dict[int, set[str]] = {}
        self._outer_variables_by_offset: dict[int, _OuterVariables] = {}
        self._plan_cache: dict[tuple[int, bool, Conditions, frozenset[tuple[str, Binding]]], GroupPlan] = {}
        self._can_look_up_element = cache(_can_look_up_element)
        self._has_transitive_path = cache(has_transitive_path)

    def plan_query(self, given: Iterable[str]) -> list[GroupPlan]:
        """Plan the whole query, for an evaluation in which the `given` variables have values."""
        outer = _OuterScope(dict.fromkeys(given, Binding()), is_in_exists=False)
        return list(self._plan_select(self._parsed.syntax_tree, outer).inner_plans)

    def plan_exists(self, group: GroupGraphPattern, given: Iterable[str]) -> GroupPlan:
        """Plan the pattern of an EXISTS that tests rows with the `given` variables."""
        return self._plan_group(group, _OuterScope(dict.fromkeys(given, Binding()), is_in_exists=True))

    # --- groups -------------------------------------------------------------------------------------------------

    def _plan_select(self, select: Select, outer: _OuterScope) -> OperandPlan:
        """Plan a query or a sub-SELECT: its WHERE clause, and each EXISTS in its other clauses."""
        # The parser joins a trailing VALUES block to `where`. `written_where` is the clause without that block.
        trailing_values = select.where.elements[-1] if select.has_trailing_values else None
        assert isinstance(trailing_values, tree.Values | None)
        where = select.written_where
        if where.start_offset not in self._operands_by_offset:
            # A trailing VALUES applies after grouping, and the DISTINCT for merged graphs would drop its repeated rows.
            is_movable = not select.is_aggregate and not self._merges_graphs
            operands = self._operand_reader.read_group(where, trailing_values if is_movable else None)
            self._operands_by_offset[where.start_offset] = operands
        plan = self._plan_group(where, outer)
        if trailing_values is not None:
            if self._operands_by_offset[where.start_offset].takes_trailing_values:
                plan = plan._replace(moved_values=trailing_values)
            else:
                plan = plan._replace(is_joined_with_values=True)
        rows = PartialPlan.start(outer.given, frozenset(), can_hash=not outer.is_in_exists)
        rows = rows._replace(bindings=plan.estimate.bindings, rows=plan.estimate.rows)
        joinable = () if trailing_values else tuple(list_row_expressions(select))
        exists = self._plan_expressions(select.expressions_outside_where, rows, where, joinable)
        plan = plan._replace(exists_after_where=exists.joined)
        return OperandPlan(_estimate_select(select, plan.estimate), (plan, *exists.plans))

    def _plan_group(self, group: GroupGraphPattern, outer: _OuterScope) -> GroupPlan:
        """Plan one evaluation of a group. The search asks for many orders, so the result is cached."""
        offset = group.start_offset
        if offset not in self._variables_by_offset:
            self._variables_by_offset[offset] = list_mentioned_variables(group)
        graph_name = self._operand_reader.get_graph_name(group)
        # Keep only what can affect the plan, so that more calls hit the cache.
        conditions = frozenset(each for each in outer.conditions if each & self._variables_by_offset[offset])
        variables = self._variables_by_offset[offset].union(*conditions)
        given = {
            name: Binding(_round_domain(binding.domain), binding.values)
            for name, binding in outer.given.items()
            if name in variables or name == graph_name
        }
        key = offset, outer.is_in_exists, conditions, frozenset(given.items())
        if key not in self._plan_cache:
            self._plan_cache[key] = self._build_group_plan(group, outer._replace(given=given, conditions=conditions))
        return self._plan_cache[key]

    def _build_group_plan(self, group: GroupGraphPattern, outer: _OuterScope) -> GroupPlan:
        match group.elements:
            case [tree.SubSelect(select)]:
                columns = _list_plain_columns(select)
                given = {name: binding for name, binding in outer.given.items() if name in columns}
                conditions: Conditions = frozenset()
                if not select.is_aggregate and not select.has_limit_or_offset:
                    conditions = frozenset(filter(columns.issuperset, outer.conditions))
                estimate, inner_plans = self._plan_select(select, outer._replace(given=given, conditions=conditions))
                return GroupPlan(group, (), [], inner_plans, estimate)
        if group.start_offset not in self._operands_by_offset:
            self._operands_by_offset[group.start_offset] = self._operand_reader.read_group(group, None)
        operands = self._operands_by_offset[group.start_offset]
        # The `FILTER(!BOUND(?x))` of each OPTIONAL that may become NOT EXISTS, by the identity of the OPTIONAL
        negations = {id(optional): filter_ for optional, filter_ in find_negations(group.elements, self._parsed)}
        filters = operands.filters
        plan = PartialPlan.start(outer.given, self._list_conditions(group, outer), can_hash=not outer.is_in_exists)
        moved: set[Operand] = set()  # the operands that an earlier run has joined
        for position, part in enumerate(operands.sections):
            if not isinstance(part, Element):
                run = [operand for operand in part if operand not in moved]
                later = [operand for operand in self._look_ahead(operands, position) if operand not in moved]
                plan, newly_moved = order_run_with_lookahead(plan, run, later, self._join)
                moved.update(newly_moved)
            elif isinstance(part.node, tree.OptionalPattern):
                plan = self._add_optional(plan, part, is_negated=id(part.node) in negations)
                if plan.stages[-1].method is JoinMethod.NOT_EXISTS:
                    filters = [element for element in filters if element.node is not negations[id(part.node)]]
            else:
                plan = self._add_bind_or_minus(plan, part, group)
        expressions = [element.node.expression for element in filters if isinstance(element.node, tree.Filter)]
        exists = self._plan_expressions(expressions, plan, group, expressions if plan.stages else ())
        estimate = plan._replace(work=plan.work + exists.work).summarize()
        return GroupPlan(group, plan.finish_stages(), filters, exists.plans, estimate, joined_exists=exists.joined)

    def _list_conditions(self, group: GroupGraphPattern, outer: _OuterScope) -> Conditions:
        """List the conditions that the plan of a group should apply early."""
        if outer.is_in_exists or not self._has_figures:  # inside EXISTS, Oxigraph applies each FILTER last
            return frozenset()
        return outer.conditions | {frozenset(test.variables) for test in list_selective_tests(group)}

    def _look_ahead(self, operands: GroupOperands, position: int) -> list[Operand]:
        """List the operands of later runs that the search should try in the run at `position`."""
        if not self._has_figures or self._tried_join_count > _MAX_TRIED_JOINS_FOR_LOOKAHEAD:
            return []
        return list_movable_operands(operands, position)

    # --- EXISTS -------------------------------------------------------------------------------------------------

    def _plan_expressions(
        self,
        expressions: Iterable[tree.Expression],
        plan: PartialPlan,
        group: GroupGraphPattern,
        joinable: Iterable[tree.Expression],
    ) -> _ExistsPlans:
        """Plan each EXISTS in some expressions, which are evaluated for the rows of a group's `plan`.

        An EXISTS with a transitive path is joined with those rows if it is part of `joinable`, and that is cheaper.
        """
        plans: list[GroupPlan] = []
        joined: list[JoinedExists] = []
        work = 0.0
        for node in _list_exists(expressions):
            inner = self._plan_group(node.group_pattern, _OuterScope(plan.bindings, is_in_exists=True))
            if self._has_transitive_path(node):
                own_work = plan.estimate_work_of_lookups(inner.estimate)
                can_join = plan.can_hash and node in _list_exists(joinable)
                if can_join and (join := self._try_join_exists(node, plan, group)) is not None:
                    alone = self._plan_group(node.group_pattern, _OuterScope({}, is_in_exists=False))
                    if (join_work := alone.estimate.work + alone.estimate.rows + plan.rows) < own_work:
                        inner, own_work = alone, join_work
                        joined.append(join)
                work += own_work
            plans.append(inner)
        return _ExistsPlans(tuple(plans), tuple(joined), work)

    def _try_join_exists(self, node: tree.Exists, plan: PartialPlan, group: GroupGraphPattern) -> JoinedExists | None:
        offset = group.start_offset
        if offset not in self._outer_variables_by_offset:
            self._outer_variables_by_offset[offset] = _find_outer_variables(self._parsed.syntax_tree, group)
        outer = self._outer_variables_by_offset[offset]
        other_variables = {*plan.given, *outer.uncertain, *outer.left_of_optional.difference(plan.bindings)}
        if isinstance(graph_name := self._operand_reader.get_graph_name(group), str):
            other_variables.add(graph_name)
        return try_join_exists(node, plan.bindings, other_variables)

    # --- the elements between runs ------------------------------------------------------------------------------

    def _add_optional(self, plan: PartialPlan, optional: Element, *, is_negated: bool) -> PartialPlan:
        """Extend a plan by an OPTIONAL, with the cheaper method. If it `is_negated`, its lookups are a NOT EXISTS."""
        (group,) = list_inner_groups(optional.node)
        inner = self._plan_group(group, _OuterScope(plan.given, is_in_exists=not plan.can_hash))
        method = JoinMethod.HASH_JOIN
        work, matches, *_ = plan.estimate_hash_join(inner.estimate)
        if is_negated or (plan.stages and self._can_look_up(optional, plan)):
            lookup = self._plan_group(group, _OuterScope(plan.bindings, is_in_exists=is_negated or not plan.can_hash))
            lookup_work = plan.estimate_work_of_lookups(lookup.estimate)
            if not plan.prefers_hash_join(inner.estimate, lookup_work):
                inner = lookup
                method = JoinMethod.NOT_EXISTS if is_negated else JoinMethod.LOOKUPS
                work = lookup_work
                matches = lookup.estimate.rows
        stage = Stage(optional, method, (inner,))
        if method is JoinMethod.NOT_EXISTS:
            return plan.add_stage(stage, frozenset(), Estimate(work, 1, {}))
        new_bindings = {
            name: Binding(inner.estimate.bindings.get(name, Binding()).domain, is_always_bound=False)
            for name in optional.variables.difference(plan.bindings)
        }
        # An OPTIONAL keeps each row, also one without a match.
        return plan.add_stage(stage, optional.variables, Estimate(work, max(matches, 1), new_bindings))

    def _add_bind_or_minus(self, plan: PartialPlan, element: Element, group: GroupGraphPattern) -> PartialPlan:
        """Extend a plan by a BIND or a MINUS. Both stay in place, and are assumed to keep the number of rows."""
        joined_exists: tuple[JoinedExists, ...] = ()
        match element.node:
            case tree.Bind(_, name) if name in plan.given:
                # The standard leaves this open inside EXISTS. A lookup would see the new value, and a join the old.
                raise CannotPlan
            case tree.Bind(tree.Term(constant), name):
                inner_plans: tuple[GroupPlan, ...] = ()
                added = Estimate(0, 1, {name: Binding(values=(constant,))})
            case tree.Bind(expression, name):
                joinable = [expression] if plan.stages else []
                inner_plans, joined_exists, work = self._plan_expressions([expression], plan, group, joinable)
                binding = Binding(max(plan.rows, 1), is_always_bound=False, is_computed=True)
                added = Estimate(plan.rows + work, 1, {name: binding})
            case node:
                assert isinstance(node, tree.Minus)
                outer = _OuterScope(plan.given, is_in_exists=not plan.can_hash)
                inner_plans = (self._plan_group(node.group_pattern, outer),)
                added = Estimate(inner_plans[0].estimate.work + plan.rows, 1, {})
        stage = Stage(element, JoinMethod.AS_WRITTEN, inner_plans, joined_exists=joined_exists)
        return plan.add_stage(stage, element.variables, added)

    # --- the operands of a run ----------------------------------------------------------------------------------

    def _join(self, plan: PartialPlan, operand: Operand) -> PartialPlan:
        """Extend a plan by one operand, with the cheaper join method."""
        self._tried_join_count += 1
        if self._tried_join_count > _MAX_TRIED_JOINS:
            raise CannotPlan
        variables = frozenset(list_variables(operand))
        if isinstance(operand, FilterSeed) and operand.variable in plan.bindings:
            # The variable is already bound, so the seed adds no stage. It still reduces the rows, because Oxigraph
            # applies the FILTER itself as early as it can.
            seed = self._plan_operand(operand, plan.given, plan).estimate
            return plan._replace(rows=plan.rows * estimate_matches_per_row(plan.bindings, seed))
        if not plan.stages:
            first = self._plan_operand(operand, plan.given, plan)
            stage = Stage(operand, JoinMethod.AS_WRITTEN, first.inner_plans, known_variables=plan.given)
            return plan.add_stage(stage, variables, first.estimate)
        if not self._can_look_up(operand, plan):
            standalone = self._plan_operand(operand, plan.given, plan)
            stage = Stage(operand, JoinMethod.HASH_JOIN, standalone.inner_plans, known_variables=plan.given)
            return plan.add_stage(stage, variables, plan.estimate_hash_join(standalone.estimate))
        lookup = self._plan_operand(operand, plan.bindings, plan)
        work = plan.estimate_work_of_lookups(lookup.estimate)
        stage = Stage(operand, JoinMethod.LOOKUPS, lookup.inner_plans, known_variables=plan.bindings)
        # Each lookup of a plain pattern reads only the quads that it returns. So a hash join saves time only on disk,
        # where `scan_chains` decides by exact counts.
        if not (isinstance(operand, Pattern) and tree.is_plain_triple_pattern(operand.triple)):
            standalone = self._plan_operand(operand, plan.given, plan)
            if plan.prefers_hash_join(standalone.estimate, work):
                stage = Stage(operand, JoinMethod.HASH_JOIN, standalone.inner_plans, known_variables=plan.given)
                work = plan.estimate_hash_join(standalone.estimate).work
        return plan.add_stage(stage, variables, lookup.estimate._replace(work=work))

    def _can_look_up(self, operand: Operand, plan: PartialPlan) -> bool:
        """Check that an operand may be joined to a plan by lookups, which are written as LATERAL."""
        if isinstance(operand, Element):
            return self._can_look_up_element(operand, plan.scope)
        return not isinstance(operand, Pattern) or operand.can_look_up

    def _plan_operand(self, operand: Operand, given: Bindings, plan: PartialPlan) -> OperandPlan:
        """Plan one evaluation of an operand of `plan`'s group, in which the `given` variables have values."""
        if isinstance(operand, Pattern):
            return OperandPlan(self._estimator.estimate_lookup(operand, given))
        if isinstance(operand, FilterSeed):
            count = len(operand.constants)
            return OperandPlan(Estimate(count, count, {operand.variable: Binding(count, operand.sample_values)}))
        match operand.node:
            case tree.Values() as block:
                return OperandPlan(_estimate_values(block))
            case tree.Service() as service:
                domain = _ASSUMED_TABLE_DOMAIN if is_placeholder(service) else _ASSUMED_SERVICE_ROWS
                bindings = dict.fromkeys(operand.variables, Binding(domain))
                return OperandPlan(Estimate(_ASSUMED_SERVICE_ROWS, _ASSUMED_SERVICE_ROWS, bindings))
        # What remains is a UNION, a GRAPH or a nested group. The last two count as a UNION with one branch.
        outer = _OuterScope(given, is_in_exists=not plan.can_hash, conditions=plan.conditions - plan.applied_conditions)
        branches = tuple(self._plan_group(group, outer) for group in list_inner_groups(operand.node))
        return OperandPlan(_estimate_union([branch.estimate for branch in branches], operand.variables), branches)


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


def _can_look_up_element(element: Element, outer_variables: AbstractSet[str]) -> bool:
    """Check that lookups of an element, for rows that have the `outer_variables`, are both correct and cheap."""
    for node in tree.walk(element.node):
        match node:
            case tree.NamedGraphPattern(str(name), GroupGraphPattern([first, *_])) if name not in outer_variables:
                if not isinstance(first, tree.TriplesBlock | tree.UnionPattern):
                    return False  # Oxigraph would go through all graphs for each row
    return is_safe_in_lateral(element.node, outer_variables)


def _round_domain(domain: float) -> float:
    """Round a domain to a power of four, so that similar bindings share the cached plan of a group."""
    domain = min(_MAX_DOMAIN, domain)  # the estimate of a large cross product can be infinite
    return math.pow(4, round(math.log(max(domain, 1), 4)))


def _list_plain_columns(select: Select) -> set[str]:
    """Return the variables through which values from outside reach a sub-SELECT."""
    if select.star_text_span is not None:
        return tree.variables_in_scope(select)
    return {column.variable for column in select.columns if column.expression is None}


def _estimate_values(block: tree.Values) -> Estimate:
    # The parser does not keep the rows of a very long block.
    count = tree.MAX_STORED_VALUES_ROWS if block.rows is None else len(block.rows)
    bindings = dict.fromkeys(block.variables, Binding(count, is_always_bound=False))
    for name in block.always_bound_variables:
        bindings[name] = Binding(count, list_sample_values(block, name))
    return Estimate(max(count, 1), count, bindings)


def _estimate_union(branches: list[Estimate], variables: Iterable[str]) -> Estimate:
    rows = sum(branch.rows for branch in branches)
    bindings = {}
    for name in variables:
        parts = [branch.bindings[name] for branch in branches if name in branch.bindings]
        is_always_bound = len(parts) == len(branches) and all(part.is_always_bound for part in parts)
        values = parts[0].values if len(branches) == len(parts) == 1 else ()
        unbound_rows = sum(
            branch.rows * (branch.bindings[name].unbound_share if name in branch.bindings else 1) for branch in branches
        )
        domain = max((part.domain for part in parts), default=1)
        bindings[name] = Binding(domain, values, is_always_bound, unbound_rows / rows if parts and rows else 0)
    applied = frozenset.intersection(*(branch.applied_conditions for branch in branches))
    return Estimate(sum(branch.work for branch in branches), rows, bindings, applied)


def estimate_ranked_rows(select: Select, where: Estimate) -> float:
    """Estimate among how many rows the first key of an ORDER BY selects, from the estimate of the WHERE clause.

    Those are the groups if the key needs their aggregates, and otherwise the solutions.
    """
    keys = select.group_by_variables
    if (
        select.has_grouping
        and len(keys) == len(select.group_by)
        and not select.order_by[0].expression.is_function_of(keys)
    ):
        return count_combinations(keys, where)
    return where.rows


def count_combinations(names: Iterable[str], where: Estimate) -> float:
    """Estimate how many different values some variables have together in the rows of a WHERE clause."""
    domains = (where.bindings[name].domain if name in where.bindings else where.rows for name in names)
    return min(where.rows, math.prod(domains))


def _estimate_select(select: Select, where: Estimate) -> Estimate:
    """Estimate a SELECT from the estimate of its WHERE clause. GROUP BY, DISTINCT and LIMIT reduce the rows."""
    columns = tree.variables_in_scope(select)
    rows = where.rows
    if select.has_grouping and len(select.group_by_variables) == len(select.group_by):
        rows = count_combinations(select.group_by_variables, where)
    elif select.distinct:
        rows = count_combinations(columns, where)
    if select.limit is not None:
        rows = min(rows, _ASSUMED_LIMIT)
    unknown = Binding(max(rows, 1), is_always_bound=False)
    bindings = {name: where.bindings.get(name, unknown) for name in columns}
    applied = where.applied_conditions if rows == where.rows else frozenset()
    return Estimate(where.work + where.rows, rows, bindings, applied)
