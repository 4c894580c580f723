"""The planner, which chooses the order and the method of each join. The package's docstring defines the terms."""

from __future__ import annotations

import math
from collections.abc import Hashable, Iterable, Mapping
from collections.abc import Set as AbstractSet
from functools import cache

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import ParsedSparql
from triplewire.broker.sparql.tables import is_placeholder
from triplewire.broker.sparql.tree import GroupGraphPattern, Select
from triplewire.broker.sparql.workarounds.patterns import GroupContext

from .conditions import Conditions, list_selective_tests
from .early_end import discount_work, estimate_read_share
from .estimates import Binding, Bindings, Estimate, PatternEstimator, estimate_matches_per_row
from .exists import (
    estimate_passing_share,
    list_row_expressions,
)
from .exists_planner import MIN_WORK_FOR_ALTERNATIVES, ExistsPlanner, weigh_negated_lookups
from .figures import Figures, PatternKey, round_up_rows
from .group_estimates import count_combinations, estimate_distinct, estimate_select, estimate_union, estimate_values
from .lookahead import list_movable_operands, order_run_with_lookahead
from .negation import find_negations
from .operands import Element, GroupOperands, JoinedExists, Operand, OperandReader, Pattern, list_variables
from .plan import GroupPlan, JoinMethod, OuterScope, Stage
from .scopes import is_safe_in_lateral, list_inner_groups, list_mentioned_variables
from .search import OperandPlan, PartialPlan
from .seeds import FilterSeed

_MAX_TRIED_JOINS = 15_000  # about 0.15 s
_MAX_TRIED_JOINS_FOR_ALTERNATIVES = 2500  # a large query needs the rest of `_MAX_TRIED_JOINS` to get any plan
_ASSUMED_SERVICE_ROWS = 100
# A history's table repeats each key and each time. So two tables are joined after the patterns that link their keys.
_ASSUMED_TABLE_DOMAIN = 2
_MAX_DOMAIN = 1e100


class CannotPlan(Exception):
    """The search has tried more than `_MAX_TRIED_JOINS` joins, or the results would depend on the plan."""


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
        self._exists_planner = ExistsPlanner(
            parsed.syntax_tree, self._operand_reader, self._plan_group, has_figures=self._has_figures
        )
        self._tried_join_count = 0
        self._operands_by_offset: dict[int, GroupOperands] = {}
        self._variables_by_offset: dict[int, set[str]] = {}
        self._plan_cache: dict[Hashable, GroupPlan] = {}
        self._can_look_up_element = cache(_can_look_up_element)
        self._can_look_up_exists = cache(_can_look_up_exists)
        self._has_minus_or_subselect = cache(_has_minus_or_subselect)

    def plan_query(self, given: Iterable[str], wanted_rows: float) -> list[GroupPlan]:
        """Plan the whole query, for an evaluation that has values for `given`, and stops after `wanted_rows`."""
        outer = OuterScope(dict.fromkeys(given, Binding()), is_in_exists=False, wanted_rows=wanted_rows)
        return list(self._plan_select(self._parsed.syntax_tree, outer).inner_plans)

    def plan_exists(self, group: GroupGraphPattern, given: Iterable[str]) -> GroupPlan:
        """Plan the pattern of an EXISTS that tests rows with the `given` variables."""
        return self._plan_group(group, OuterScope(dict.fromkeys(given, Binding()), is_in_exists=True))

    # --- groups -------------------------------------------------------------------------------------------------

    def _plan_select(self, select: Select, outer: OuterScope) -> OperandPlan:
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
        outer = self._limit_where_clause(select, outer)
        plan = self._plan_group(where, outer)
        if trailing_values is not None:
            if self._operands_by_offset[where.start_offset].takes_trailing_values:
                plan = plan._replace(moved_values=trailing_values)
            else:
                plan = plan._replace(is_joined_with_values=True)
        read_share = estimate_read_share(plan.estimate, outer.wanted_rows, plan.passing_share)
        rows = PartialPlan.start(outer.given, frozenset(), can_hash=not outer.is_in_exists, read_share=read_share)
        rows = rows._replace(bindings=plan.estimate.bindings, rows=plan.estimate.rows)
        joinable = () if trailing_values else tuple(list_row_expressions(select))
        exists = self._exists_planner.plan_expressions(select.expressions_outside_where, rows, where, joinable)
        plan = plan._replace(exists_after_where=exists.joined)
        return OperandPlan(estimate_select(select, plan.estimate, outer.given), (plan, *exists.plans))

    def _limit_where_clause(self, select: Select, outer: OuterScope) -> OuterScope:
        """Return the scope of a SELECT's WHERE clause, with the number of its solutions that give the wanted rows."""
        unlimited = outer._replace(wanted_rows=math.inf, read_share=1)
        if select.is_aggregate or select.order_by:
            return unlimited
        if not select.distinct or outer.wanted_rows == math.inf:
            return outer
        where = self._plan_group(select.written_where, unlimited).estimate
        repeats = where.rows / max(count_combinations(tree.variables_in_scope(select), where), 1)
        return outer._replace(wanted_rows=round_up_rows(outer.wanted_rows * repeats))

    def _plan_group(self, group: GroupGraphPattern, outer: OuterScope) -> GroupPlan:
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
        key = offset, outer.is_in_exists, outer.wanted_rows, outer.read_share, conditions, frozenset(given.items())
        if key not in self._plan_cache:
            self._plan_cache[key] = self._build_group_plan(group, outer._replace(given=given, conditions=conditions))
        return self._plan_cache[key]

    def _build_group_plan(self, group: GroupGraphPattern, outer: OuterScope) -> GroupPlan:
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
        plan = self._order_group(group, operands, outer, read_share=1)
        if not self._can_try_alternatives or plan.estimate.work < MIN_WORK_FOR_ALTERNATIVES:
            return plan
        # The share depends on the number of rows, which only a complete plan tells.
        read_share = min(outer.read_share, estimate_read_share(plan.estimate, outer.wanted_rows, plan.passing_share))
        plans = [plan]
        if plan.estimate.startup_work > read_share * plan.estimate.work:
            plans.append(self._order_group(group, operands, outer, read_share))
        if (with_exists := self._exists_planner.add_to_runs(group, operands, outer)) is not None:
            plans.append(self._order_group(group, with_exists, outer, read_share))
        return min(plans, key=lambda each: discount_work(each.estimate.work, each.estimate.startup_work, read_share))

    def _order_group(
        self, group: GroupGraphPattern, operands: GroupOperands, outer: OuterScope, read_share: float
    ) -> GroupPlan:
        """Order the operands of a group, for a reader that stops after a share of its rows."""
        # The `FILTER(!BOUND(?x))` of each OPTIONAL that may become NOT EXISTS, by the identity of the OPTIONAL
        negations = {id(optional): filter_ for optional, filter_ in find_negations(group.elements, self._parsed)}
        filters = operands.filters
        conditions = self._list_conditions(group, outer)
        plan = PartialPlan.start(outer.given, conditions, can_hash=not outer.is_in_exists, read_share=read_share)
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
            elif isinstance(part.node, tree.Minus):
                plan = self._exists_planner.add_minus(plan, part, part.node, group)
            else:
                plan = self._add_bind(plan, part, group)
        expressions = [element.node.expression for element in filters if isinstance(element.node, tree.Filter)]
        exists = self._exists_planner.plan_expressions(expressions, plan, group, expressions if plan.stages else ())
        plan = plan._replace(work=plan.work + exists.work, startup_work=plan.startup_work + exists.startup_work)
        return GroupPlan(
            group,
            plan.finish_stages(),
            filters,
            exists.plans,
            plan.summarize(),
            joined_exists=exists.joined,
            passing_share=plan.passing_share * exists.passing_share,
        )

    def _list_conditions(self, group: GroupGraphPattern, outer: OuterScope) -> Conditions:
        """List the conditions that the plan of a group should apply early."""
        if outer.is_in_exists or not self._has_figures:  # inside EXISTS, Oxigraph applies each FILTER last
            return frozenset()
        return outer.conditions | {frozenset(test.variables) for test in list_selective_tests(group)}

    @property
    def _can_try_alternatives(self) -> bool:
        return self._has_figures and self._tried_join_count <= _MAX_TRIED_JOINS_FOR_ALTERNATIVES

    def _look_ahead(self, operands: GroupOperands, position: int) -> list[Operand]:
        """List the operands of later runs that the search should try in the run at `position`."""
        if not self._can_try_alternatives:
            return []
        return list_movable_operands(operands, position)

    # --- the elements between runs ------------------------------------------------------------------------------

    def _add_optional(self, plan: PartialPlan, optional: Element, *, is_negated: bool) -> PartialPlan:
        """Extend a plan by an OPTIONAL, with the cheaper method. If it `is_negated`, its lookups are a NOT EXISTS."""
        (group,) = list_inner_groups(optional.node)
        inner = self._plan_group(group, OuterScope(plan.given, is_in_exists=not plan.can_hash))
        method = JoinMethod.HASH_JOIN
        work, matches, _, _, startup_work = plan.estimate_hash_join(inner.estimate)
        if is_negated or (plan.stages and self._can_look_up(optional, plan)):
            if is_negated:
                lookup, lookup_work = self._exists_planner.plan_tests(group, plan)
            else:
                lookup = self._plan_group(group, OuterScope(plan.bindings, is_in_exists=not plan.can_hash))
                lookup_work = plan.estimate_work_of_lookups(lookup.estimate)
            penalty = weigh_negated_lookups(inner.estimate) if is_negated else 1
            if not self._prefers_hash_join(plan, optional, inner.estimate, penalty * lookup_work):
                inner = lookup
                method = JoinMethod.NOT_EXISTS if is_negated else JoinMethod.LOOKUPS
                work = lookup_work
                matches = lookup.estimate.rows
                startup_work = lookup.estimate.startup_work
        stage = Stage(optional, method, (inner,))
        if method is JoinMethod.NOT_EXISTS:
            return plan.add_negation(stage, Estimate(work, matches, {}))
        new_bindings = {
            name: Binding(inner.estimate.bindings.get(name, Binding()).domain, is_always_bound=False)
            for name in optional.variables.difference(plan.bindings)
        }
        # An OPTIONAL keeps each row, also one without a match.
        added = Estimate(work, max(matches, 1), new_bindings, startup_work=startup_work)
        longer = plan.add_stage(stage, optional.variables, added)
        if is_negated:
            passing_share = plan.passing_share * estimate_passing_share(matches, is_negated=True)
            return longer._replace(passing_share=passing_share)
        return longer

    def _add_bind(self, plan: PartialPlan, element: Element, group: GroupGraphPattern) -> PartialPlan:
        """Extend a plan by a BIND, which stays in place."""
        joined_exists: tuple[JoinedExists, ...] = ()
        match element.node:
            case tree.Bind(_, name) if name in plan.given:
                # The standard leaves this open inside EXISTS. A lookup would see the new value, and a join the old.
                raise CannotPlan
            case tree.Bind(tree.Term(constant), name):
                inner_plans: tuple[GroupPlan, ...] = ()
                added = Estimate(0, 1, {name: Binding(values=(constant,))})
            case bind:
                assert isinstance(bind, tree.Bind)
                joinable = [bind.expression] if plan.stages else []
                exists = self._exists_planner.plan_expressions([bind.expression], plan, group, joinable)
                inner_plans, joined_exists = exists.plans, exists.joined
                binding = Binding(max(plan.rows, 1), is_always_bound=False, is_computed=True)
                added = Estimate(plan.rows + exists.work, 1, {bind.variable: binding}, startup_work=exists.startup_work)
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
            stage = self._create_stage(operand, JoinMethod.AS_WRITTEN, first, plan.given)
            return plan.add_stage(stage, variables, first.estimate)
        if isinstance(operand, JoinedExists) and _always_binds(plan, variables):
            method = JoinMethod.EXISTS
            inner, work = self._exists_planner.plan_tests(operand.node.group_pattern, plan)
            lookup = OperandPlan(Estimate(work, min(inner.estimate.rows, 1), {}), (inner,))
        elif self._can_look_up(operand, plan):
            method = JoinMethod.LOOKUPS
            lookup = self._plan_operand(operand, plan.bindings, plan)
            work = plan.estimate_work_of_lookups(lookup.estimate)
        else:
            standalone = self._plan_operand(operand, plan.given, plan)
            stage = self._create_stage(operand, JoinMethod.HASH_JOIN, standalone, plan.given)
            return plan.add_stage(stage, variables, plan.estimate_hash_join(standalone.estimate))
        # Each lookup of a plain pattern reads only the quads that it returns. So a hash join saves time only on disk,
        # where `scan_chains` decides by exact counts.
        if not (isinstance(operand, Pattern) and tree.is_plain_triple_pattern(operand.triple)):
            standalone = self._plan_operand(operand, plan.given, plan)
            if self._prefers_hash_join(plan, operand, standalone.estimate, work):
                stage = self._create_stage(operand, JoinMethod.HASH_JOIN, standalone, plan.given)
                hash_join = plan.estimate_hash_join(standalone.estimate)
                added = lookup.estimate._replace(work=hash_join.work, startup_work=hash_join.startup_work)
                return plan.add_stage(stage, variables, added)
        stage = self._create_stage(operand, method, lookup, plan.bindings)
        return plan.add_stage(stage, variables, lookup.estimate._replace(work=work))

    def _prefers_hash_join(self, plan: PartialPlan, operand: Operand, standalone: Estimate, lookup_work: float) -> bool:
        if isinstance(operand, Element) and self._has_minus_or_subselect(operand):
            lookup_work = plan.weigh_nested_lookups(lookup_work)
        return plan.prefers_hash_join(standalone, lookup_work)

    def _create_stage(self, operand: Operand, method: JoinMethod, inner: OperandPlan, known: Bindings) -> Stage:
        is_backward = isinstance(operand, Pattern) and self._estimator.prefers_backward_search(operand, known)
        return Stage(operand, method, inner.inner_plans, known_variables=known, is_backward=is_backward)

    def _can_look_up(self, operand: Operand, plan: PartialPlan) -> bool:
        """Check that an operand may be joined to a plan by lookups, which are written as LATERAL."""
        if isinstance(operand, JoinedExists):
            return self._can_look_up_exists(operand, plan.scope)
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
        if isinstance(operand, JoinedExists):
            inner = self._plan_group(operand.node.group_pattern, OuterScope(given, is_in_exists=not plan.can_hash))
            return OperandPlan(estimate_distinct(operand.variables, inner.estimate, given), (inner,))
        match operand.node:
            case tree.Values() as block:
                return OperandPlan(estimate_values(block))
            case tree.Service() as service:
                domain = _ASSUMED_TABLE_DOMAIN if is_placeholder(service) else _ASSUMED_SERVICE_ROWS
                bindings = dict.fromkeys(operand.variables, Binding(domain))
                return OperandPlan(Estimate(_ASSUMED_SERVICE_ROWS, _ASSUMED_SERVICE_ROWS, bindings))
        # What remains is a UNION, a GRAPH or a nested group. The last two count as a UNION with one branch.
        outer = OuterScope(given, is_in_exists=not plan.can_hash, conditions=plan.conditions - plan.applied_conditions)
        if not plan.stages:
            outer = outer._replace(read_share=plan.read_share)
        branches = tuple(self._plan_group(group, outer) for group in list_inner_groups(operand.node))
        return OperandPlan(estimate_union([branch.estimate for branch in branches], operand.variables), branches)


def _always_binds(plan: PartialPlan, names: Iterable[str]) -> bool:
    return all(name in plan.scope and plan.bindings[name].is_always_bound for name in names)


def _has_minus_or_subselect(element: Element) -> bool:
    return any(isinstance(node, tree.Minus | tree.SubSelect) for node in tree.walk(element.node))


def _can_look_up_element(element: Element, outer_variables: AbstractSet[str]) -> bool:
    """Check that lookups of an element, for rows that have the `outer_variables`, are both correct and cheap."""
    for node in tree.walk(element.node):
        match node:
            case tree.NamedGraphPattern(str(name), GroupGraphPattern([first, *_])) if name not in outer_variables:
                if not isinstance(first, tree.TriplesBlock | tree.UnionPattern):
                    return False  # Oxigraph would go through all graphs for each row
    return is_safe_in_lateral(element.node, outer_variables)


def _can_look_up_exists(exists: JoinedExists, outer_variables: AbstractSet[str]) -> bool:
    group = tree.UnionPattern([exists.node.group_pattern])
    return _can_look_up_element(Element(group, (0, 0), exists.variables), outer_variables)


def _round_domain(domain: float) -> float:
    """Round a domain to a power of four, so that similar bindings share the cached plan of a group."""
    domain = min(_MAX_DOMAIN, domain)  # the estimate of a large cross product can be infinite
    return math.pow(4, round(math.log(max(domain, 1), 4)))


def _list_plain_columns(select: Select) -> set[str]:
    """Return the variables through which values from outside reach a sub-SELECT."""
    if select.star_text_span is not None:
        return tree.variables_in_scope(select)
    return {column.variable for column in select.columns if column.expression is None}
