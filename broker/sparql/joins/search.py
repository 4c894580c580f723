"""The search for a cheap order of a run, which is a series of operands that may be joined in any order.

The operands are split into components that share no unbound variable. A beam search orders each component, and the
components that add the fewest rows for their work come first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import product
from typing import NamedTuple, TypeAlias

from triplewire.broker.sparql.tree import Values

from .conditions import Condition, Conditions, estimate_kept_share
from .early_end import discount_work
from .estimates import Bindings, Estimate, estimate_matches_per_row, join_bindings
from .exists import estimate_passing_share
from .operands import Element, Operand, list_variables, split_into_components
from .plan import GroupPlan, JoinMethod, Stage
from .seeds import FilterSeed

_BEAM_WIDTH = 4  # the number of partial orders that the search keeps after each round
_MAX_BEAM_WIDTH = 6  # including the orders that it keeps for their conditions
# Lookups stream their rows, and a wrong estimate harms them less. So a hash join must be cheaper by this factor.
_HASH_JOIN_PENALTY = 3
# Without a condition, both halves of a join are read in full, also if one of them has far fewer rows than estimated.
_MIN_GAIN_OF_HALVES = 8
_WORK_OF_COMPARISON = 0.3  # of two rows in a hash join; an index lookup, or reading a quad, costs 1
_WORK_OF_TEST = 1  # the work of testing one row against a condition
# The estimates assume that each word of a list matches half of the rows. That overestimates the cost of a plan that
# searches first, so such a plan is chosen unless it seems more expensive by this factor.
_WORD_LIST_BONUS = 2
# A condition is applied early only if later stages multiply the rows by more than this factor, because the original
# FILTER tests the remaining rows again, and a test can be expensive.
_MIN_GROWTH_AFTER_EARLY_CONDITION = 2


class PartialPlan(NamedTuple):
    """The first stages of a group, with their estimated work and rows.

    Attributes:
        given: The variables that have values from outside the group.
        bindings: The given variables, and those of the stages.
        can_hash: Whether Oxigraph uses hash tables in this group. Inside EXISTS, it compares all pairs of rows.
        conditions: The conditions that are applied as soon as the stages have bound their variables.
        scope: The variables that the stages can bind.
        stages: The stages so far.
        work: The estimated index lookups and quads read of all stages.
        rows: The estimated number of rows after the last stage.
        applied_conditions: The conditions that those rows have passed, including the conditions of inner groups.
        startup_work: The part of the work that precedes the first row.
        read_share: The estimated share of the group's rows that its reader takes before it stops.
        passing_share: The estimated share of the rows that pass each MINUS and NOT EXISTS, which `rows` ignores.
    """

    given: Bindings
    bindings: Bindings
    can_hash: bool
    conditions: Conditions
    scope: frozenset[str] = frozenset()
    stages: tuple[Stage, ...] = ()
    work: float = 0
    rows: float = 1
    applied_conditions: Conditions = frozenset()
    startup_work: float = 0
    read_share: float = 1
    passing_share: float = 1

    @classmethod
    def start(cls, given: Bindings, conditions: Conditions, *, can_hash: bool, read_share: float = 1) -> PartialPlan:
        """Return the plan of a group before its first stage."""
        return cls(given, given, can_hash, conditions, read_share=read_share)

    def add_stage(self, stage: Stage, variables: frozenset[str], added: Estimate) -> PartialPlan:
        """Return a copy of the plan with another stage, which can bind `variables`.

        `added.work` is the stage's work for all rows together, and `added.rows` is its number of matches for each row.
        """
        rows = self.rows * added.rows
        applied = self.applied_conditions
        if added.applied_conditions:
            # Both sides can have applied the same condition, so replace their shares with the combined one.
            rows /= estimate_kept_share(applied) * estimate_kept_share(added.applied_conditions)
            applied |= added.applied_conditions
            rows *= estimate_kept_share(applied)
        longer = PartialPlan(
            self.given,
            join_bindings(self.bindings, added.bindings),
            self.can_hash,
            self.conditions,
            self.scope | variables,
            (*self.stages, stage),
            self.work + added.work,
            rows,
            applied,
            self.startup_work + added.startup_work,
            self.read_share,
            self.passing_share,
        )
        return _apply_conditions(longer) if self.conditions else longer

    def add_negation(self, stage: Stage, added: Estimate) -> PartialPlan:
        """Return a copy of the plan with a stage that removes each row with a match. `added` is as for `add_stage`."""
        longer = self.add_stage(stage, frozenset(), Estimate(added.work, 1, {}, startup_work=added.startup_work))
        return longer._replace(passing_share=self.passing_share * estimate_passing_share(added.rows, is_negated=True))

    def finish_stages(self) -> tuple[Stage, ...]:
        """Return the stages of a complete plan, with only those early conditions after which the rows multiply."""
        max_rows = self.rows / _MIN_GROWTH_AFTER_EARLY_CONDITION
        return tuple(
            stage if stage.rows < max_rows else stage._replace(early_conditions=frozenset()) for stage in self.stages
        )

    def summarize(self) -> Estimate:
        """Return the estimate of one evaluation of the stages."""
        bindings = {name: self.bindings[name] for name in self.scope}
        return Estimate(max(self.work, 1), self.rows, bindings, self.applied_conditions, self.startup_work)

    def estimate_work_of_lookups(self, lookup: Estimate) -> float:
        """Estimate the work of repeating the evaluation `lookup` for each row of the plan."""
        return max(self.rows, 1) * lookup.work

    def estimate_hash_join(self, standalone: Estimate) -> Estimate:
        """Estimate the total work of a hash join, and its matches for each row of the plan.

        `standalone` is the estimate of the join's right side, evaluated once on its own.
        """
        shared = {name: self.bindings[name] for name in self._list_shared_variables(standalone)}
        matches = estimate_matches_per_row(shared, standalone)
        has_key = any(shared[name].is_always_bound and standalone.bindings[name].is_always_bound for name in shared)
        # Without a hash key, Oxigraph compares each row with all rows of the right side.
        candidates_per_row = matches if has_key and self.can_hash else standalone.rows
        comparisons = max(self.rows, 1) * (1 + candidates_per_row)
        work = standalone.work + standalone.rows + _WORK_OF_COMPARISON * comparisons
        return standalone._replace(work=work, rows=matches, startup_work=standalone.work + standalone.rows)

    def prefers_hash_join(self, standalone: Estimate, lookup_work: float) -> bool:
        """Return whether a hash join with the right side `standalone` beats lookups that take `lookup_work` in all."""
        # Without a shared variable, each lookup would repeat the whole standalone evaluation, so no penalty applies.
        penalty = _HASH_JOIN_PENALTY if self._list_shared_variables(standalone) else 1
        hash_join = self.estimate_hash_join(standalone)
        hash_work = discount_work(hash_join.work, hash_join.startup_work, self.read_share)
        return penalty * hash_work < lookup_work * self.read_share

    def weigh_nested_lookups(self, lookup_work: float) -> float:
        """Return the work that `prefers_hash_join` should assume for the lookups of a MINUS or a sub-SELECT.

        Each of those lookups sets up an evaluation of its own, which cancels the advantage that lookups otherwise have.
        They keep that advantage after a condition, which may pass far fewer rows than assumed.
        """
        return lookup_work if self.applied_conditions else _HASH_JOIN_PENALTY * lookup_work

    def _list_shared_variables(self, standalone: Estimate) -> list[str]:
        return [name for name in standalone.bindings if name in self.scope and name not in self.given]


def _apply_conditions(plan: PartialPlan) -> PartialPlan:
    """Apply the conditions that a plan's last stage makes testable, and return the plan with updated estimates."""
    testable: set[Condition] = set()
    early: set[Condition] = set()
    for condition in filter(set(plan.bindings).issuperset, plan.conditions - plan.applied_conditions):
        uncertain = [plan.bindings[name] for name in condition if not plan.bindings[name].is_always_bound]
        if all(binding.is_computed for binding in uncertain):
            testable.add(condition)
            if uncertain:
                early.add(condition)
    if not testable:
        return plan
    applied = plan.applied_conditions | testable
    rows = plan.rows / estimate_kept_share(plan.applied_conditions) * estimate_kept_share(applied)
    last_stage = plan.stages[-1]._replace(early_conditions=frozenset(early), rows=rows)
    work = plan.work + _WORK_OF_TEST * plan.rows
    return plan._replace(stages=(*plan.stages[:-1], last_stage), work=work, rows=rows, applied_conditions=applied)


class OperandPlan(NamedTuple):
    """The estimate of one evaluation of an operand, and the plans of the groups inside it."""

    estimate: Estimate
    inner_plans: tuple[GroupPlan, ...] = ()


# Extends a plan by one operand, with the cheaper join method.
JoinFunction: TypeAlias = Callable[[PartialPlan, Operand], PartialPlan]


def order_run(plan: PartialPlan, operands: Sequence[Operand], join: JoinFunction) -> PartialPlan:
    """Extend a plan by all operands of a run, in the cheapest order that the search finds."""
    remaining = list(operands)
    # Oxigraph keeps the order of a sub-SELECT that comes first, and applications rely on it.
    for operand in operands:
        if isinstance(operand, Element) and operand.is_ordered_subselect:
            plan = join(plan, operand)
            remaining.remove(operand)
            break
    components = split_into_components(remaining, plan.bindings.keys())
    if len(components) > 1:
        components.sort(key=lambda component: _rank_component(plan, _order_component(plan, component, join)))
    by_rank = plan
    for component in components:
        by_rank = _join_component(by_rank, component, join)
    # The rank of a list of search words does not show that it lets another component apply its condition early.
    word_lists = [component for component in components if _is_word_list(component, plan.conditions)]
    if not word_lists:
        return by_rank
    words_first = plan
    for component in sorted(components, key=lambda component: component not in word_lists):
        words_first = _order_component(words_first, component, join)
    return words_first if estimate_cost(words_first) < _WORD_LIST_BONUS * estimate_cost(by_rank) else by_rank


def _is_word_list(component: list[Operand], conditions: Conditions) -> bool:
    """Check whether a component is only a VALUES block, which a condition compares with other variables."""
    match component:
        case [Element(Values(variables))]:
            return any(condition & variables and condition - variables for condition in conditions)
    return False


def _rank_component(before: PartialPlan, after: PartialPlan) -> float:
    """Return by how much a component grows the rows for each unit of work. The lowest rank should come first."""
    return (after.rows - before.rows) / max(after.work - before.work, 1)


def _join_component(plan: PartialPlan, operands: list[Operand], join: JoinFunction) -> PartialPlan:
    """Extend a plan by a component: join its operands one by one, or evaluate it on its own and hash join the rows."""
    one_by_one = _order_component(plan, operands, join)
    is_cross_product = all(plan.scope.isdisjoint(list_variables(operand)) for operand in operands)
    if not plan.stages or (len(operands) == 1 and not is_cross_product):
        return one_by_one
    empty_plan = PartialPlan.start(plan.given, plan.conditions, can_hash=plan.can_hash)
    standalone = _order_component(empty_plan, operands, join)
    return _try_hash_join(plan, standalone, one_by_one) or one_by_one


def _try_hash_join(left: PartialPlan, right: PartialPlan, by_lookups: PartialPlan) -> PartialPlan | None:
    """Return the hash join of two plans, or None unless it beats `by_lookups`, a plan of the same operands."""
    estimate = right.summarize()
    hash_join = left.estimate_hash_join(estimate)
    joined = left.add_stage(Stage(list(right.stages), JoinMethod.HASH_JOIN), right.scope, hash_join)
    work_of_tests = joined.work - left.work - hash_join.work  # for the conditions that need both sides
    if not right.stages or not left.prefers_hash_join(estimate, by_lookups.work - left.work - work_of_tests):
        return None
    # Both methods give the same rows and bindings.
    return by_lookups._replace(stages=joined.stages, work=joined.work, startup_work=joined.startup_work)


def _order_component(plan: PartialPlan, operands: list[Operand], join: JoinFunction) -> PartialPlan:
    """Order operands by a beam search: each round extends the few cheapest orders by one more operand."""
    plans = {frozenset[int](): plan}  # by the positions of the operands that each plan has joined
    partial_orders: dict[frozenset[int], PartialPlan] = {}  # the candidates of all rounds
    for _ in operands:
        candidates: dict[frozenset[int], PartialPlan] = {}
        for joined, shorter in plans.items():
            for position, operand in enumerate(operands):
                if position in joined:
                    continue
                longer = join(shorter, operand)
                # A small cross product looks cheaper than a pattern with many matches, but later multiplies those too.
                is_cross_product = bool(joined) and shorter.bindings.keys().isdisjoint(list_variables(operand))
                if is_cross_product and longer.rows > shorter.rows:
                    continue
                key = joined | {position}
                if key not in candidates or estimate_cost(longer) < estimate_cost(candidates[key]):
                    candidates[key] = longer
        partial_orders.update(candidates)
        plans = _select_beam(candidates)
    (best,) = plans.values()  # after the last round, the only key is the set of all positions
    if plan.stages:
        return best  # each order begins with those stages, so no two can be joined
    return min([best, *_join_halves(partial_orders, best, operands)], key=estimate_cost)


def _join_halves(
    orders: dict[frozenset[int], PartialPlan], best: PartialPlan, operands: list[Operand]
) -> Iterator[PartialPlan]:
    """Yield the hash joins of two partial orders that are cheaper than the `best` order.

    If one half has applied a condition, such a join is cheap whether that keeps few rows or all. It also helps if the
    halves meet in a value that many quads share, which lookups from either side would all read.
    """
    all_positions = frozenset(range(len(operands)))
    seeds = frozenset(position for position, operand in enumerate(operands) if _can_repeat(operand))
    for (positions, filtered), shared in product(orders.items(), {frozenset[int](), seeds}):
        rest = orders.get((all_positions - positions) | shared)
        # The rest is evaluated in full even if hardly any row passes a condition, so it must be the cheaper half.
        if rest is None or not rest.stages or rest.work > filtered.work:
            continue
        least_work = filtered.work + rest.work + best.rows
        if not filtered.applied_conditions and _MIN_GAIN_OF_HALVES * least_work > best.work:
            continue
        if joined := _try_hash_join(filtered, rest, best):
            # Oxigraph stores the left side and streams the right one, which a LIMIT can then stop early.
            yield joined._replace(stages=(*rest.stages, Stage(list(filtered.stages), JoinMethod.HASH_JOIN)))


def _can_repeat(operand: Operand) -> bool:
    """Check that an operand only lists different constants, so that both halves of a join may start from it."""
    match operand:
        case FilterSeed() | Element(Values(rows=[_])):
            return True
    return False


def _select_beam(candidates: dict[frozenset[int], PartialPlan]) -> dict[frozenset[int], PartialPlan]:
    """Select the cheapest orders, and also the cheapest one that has applied each condition.

    A scan for the rows that pass a condition pays off only in later rounds, so small patterns would crowd it out.
    """
    beam: dict[frozenset[int], PartialPlan] = {}
    applied: Conditions = frozenset()
    # The sort is stable, so the order of the text decides a tie.
    for joined, plan in sorted(candidates.items(), key=lambda item: estimate_cost(item[1])):
        if len(beam) < _BEAM_WIDTH or (len(beam) < _MAX_BEAM_WIDTH and plan.applied_conditions - applied):
            beam[joined] = plan
            applied |= plan.applied_conditions
    return beam


def estimate_cost(plan: PartialPlan) -> float:
    """Estimate the cost by which partial plans are compared."""
    # Each row will need at least one more lookup.
    return discount_work(plan.work, plan.startup_work, plan.read_share) + plan.rows * plan.read_share
