"""The choice of an instance's roots: the root rules of each path are tried in turn, each with its searches.

The next `Budget.attempt` always goes to the rule with the lowest known cost. That is the steps that it has taken, and
those that it is certain to need for the terms that it has found. So a search that fans out waits early. A search
continues where it has stopped. Roots that have been searched already cost nothing, so instances tend to choose what
they can share. A load changes no state of a plan, so it can run in a background task.

During a write, the roots are those of the old and of the new state, and a search includes the changed links.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from triplewire.broker.model import Row, Term
from triplewire.spu.dataflow.codegen import Compiler
from triplewire.spu.dataflow.deltas import CompiledRule
from triplewire.spu.dataflow.operators.operator import add_weight
from triplewire.spu.dataflow.parameters import ParameterRow, ParameterTable
from triplewire.spu.dataflow.paths.hierarchies import estimate_reach
from triplewire.spu.dataflow.paths.reachability import MERGED_ROOT, Outgrown, Reachability, SourceChanges
from triplewire.spu.dataflow.paths.shared import Origin, Reachabilities, SharedSearches, compute_size_limit
from triplewire.spu.dataflow.paths.table import PathTable
from triplewire.spu.dataflow.rules import Lookup, Slot, Source
from triplewire.spu.dataflow.run import NEW, OLD, Run
from triplewire.spu.dataflow.tables import QuadTable
from triplewire.spu.instances import ParameterValue
from triplewire.spu.units.unit import StateUnavailable

from .rules import RootRule

_HEAD_START_STEPS = 2000  # for the first rule, because a load of a few milliseconds is not worth a choice
_MIN_ATTEMPT_STEPS = 200
_OUTGROWN_WEIGHT = 4
_MIN_HIERARCHY_STEPS = 2000  # a smaller search is stored anyway
_STEPS_PER_TERM = 8  # to read its links from the store


@dataclass(slots=True, eq=False)
class RootSet:
    """The rows of a root rule for one combination of its parameters.

    Attributes:
        rule: The rule.
        values: The values of its parameters.
        counts: The rows, with their numbers of solutions. Only a merged search needs those, and removes rows.
        merged_origin: The origin of the merged search, if the rule has one.
        searches: The searches that have been loaded for these roots, until a state takes them over.
        pending_sources: How the write in progress changes the sources of the loaded merged search.
        is_above_hierarchy: Whether the roots need no stored search.
        max_count: The number of rows at which the roots are chosen again.
    """

    rule: RootRule
    values: tuple[ParameterValue, ...]
    counts: Counter[Row] = field(default_factory=Counter)
    merged_origin: Origin | None = None
    searches: Reachabilities = field(default_factory=dict)
    pending_sources: SourceChanges = field(default_factory=SourceChanges)
    is_above_hierarchy: bool = False
    max_count: float = math.inf

    def group_roots(self, rows: Iterable[Row]) -> dict[Origin, set[Term]]:
        """Return the roots that some rows give to each origin."""
        if self.merged_origin is not None:
            return {self.merged_origin: {MERGED_ROOT}}
        roots: dict[Origin, set[Term]] = {}
        for row in rows:
            if None not in row:  # as for UNDEF
                roots.setdefault(Origin(self.rule.column, row[1:]), set()).add(row[0])  # type: ignore[arg-type]
        return roots

    def change_sources(self, weights: Mapping[Row, int]) -> SourceChanges:
        """Add weights to the counts, and return how the sources of the merged search change. Raises Outgrown."""
        added, removed = list[Term](), list[Term]()
        for row, weight in weights.items():
            if weight and row[0] is not None:
                count = add_weight(self.counts, row, weight)
                if count in {weight, 0}:
                    (added if count else removed).append(row[0])
        if self.rule.max_solutions is not None and self.counts.total() > self.rule.max_solutions:
            raise Outgrown
        return SourceChanges(added, removed)


@dataclass(slots=True, eq=False)
class _Candidate:
    """A root rule that is being tried, with the steps that it has taken, and the roots whose search has stopped."""

    rule: RootRule
    steps: float = 0
    steps_ahead: float = 0
    head_start: float = 0
    weight: float = 1
    searching: RootSet | None = None

    @property
    def can_continue(self) -> bool:
        """Whether a search has stopped before a write was applied to it. Anything else must start again."""
        return self.searching is not None and not any(search.is_open for search in self.searching.searches.values())

    def estimate_cost(self, candidates: Sequence[_Candidate]) -> float:
        """Return the known cost. Between a merged search and those from its sources, the earlier rule is preferred."""
        cost = self.weight * (self.steps + self.steps_ahead) - self.head_start
        earlier = next(other.rule for other in candidates if other.rule.column == self.rule.column)
        if earlier.is_merged == self.rule.is_merged:
            return cost
        # A merged search is never the larger. And the later of the two would win a tie, because the links are cached.
        return math.inf if earlier.is_merged else cost * _STEPS_PER_TERM


class RootLoader:
    """A loader of the roots of one instance. Its methods raise BrokerError.

    Args:
        constants: The values of the instance's constants and parameters.
        tables: The tables of the plan.
        shared: The searches that need not be made again, by path.
        run: The run, whose `changed_keys` are not empty during a write.
        max_size: The number of rows that one search may store.
        hierarchies: Whether the links form a hierarchy below the roots, for the ends of paths of which that is known.
    """

    def __init__(
        self,
        constants: Mapping[Slot, ParameterValue | None],
        tables: Mapping[Source, QuadTable | PathTable],
        shared: Mapping[Source, SharedSearches],
        run: Run,
        *,
        max_size: float,
        hierarchies: Mapping[tuple[Lookup, int], bool],
    ) -> None:
        self._hierarchies = hierarchies
        self._constants = constants
        self._tables = tables
        self._shared = shared
        self._run = run
        self._max_size = max_size
        self._finished: dict[RootRule, RootSet] = {}
        self._chosen: list[RootSet] = []
        self._probed: set[RootSet] = set()

    def choose(self, rules: Sequence[RootRule], outgrown_column: int | None = None) -> list[RootSet] | None:
        """Return the roots of the winner's inner rules and of the winner, or None if all rules reach too much.

        The first rule gets a head start. The rules for the end `outgrown_column` must win clearly.
        """
        budget, candidates = self._run.budget, [_Candidate(rule) for rule in rules]
        candidates[0].head_start = _HEAD_START_STEPS
        for candidate in candidates:
            candidate.weight = _OUTGROWN_WEIGHT if candidate.rule.column == outgrown_column else 1
        while candidates:
            best = min(candidates, key=lambda each: each.estimate_cost(candidates))
            is_resumed = best.can_continue and not self._run.changed_keys  # or else the attempt may be lost
            steps = max(best.steps / 4 if is_resumed else best.steps, best.head_start, _MIN_ATTEMPT_STEPS)
            if len(candidates) == 1 and not best.can_continue:
                steps = math.inf
            step_count, self._run.evaluated_rows = budget.step_count, ()
            try:
                root_sets = budget.attempt(steps, partial(self._advance, best))
            except (Outgrown, StateUnavailable):
                candidates.remove(best)
                continue
            if root_sets is not None:
                self._chosen += root_sets
                return root_sets
            best.steps += budget.step_count - step_count
            self._estimate_steps_ahead(best)
            if (root_set := best.searching) is not None and root_set.rule is best.rule and root_set.is_above_hierarchy:
                # No other rule for that end could save a search. But the rule for single sources replaces a merged one.
                rivals = [each for each in candidates if each.rule.column == best.rule.column and each is not best]
                candidates = [each for each in candidates if each not in ([best] if best.rule.is_merged else rivals)]
        return None

    def _estimate_steps_ahead(self, candidate: _Candidate) -> None:
        """Set what a candidate that has stopped still costs. If its roots are above a hierarchy, end their search."""
        root_set = candidate.searching
        if root_set is None or not root_set.searches:
            # The rule must start again, and its rows must then be searched.
            candidate.steps_ahead = candidate.steps / 2 + _STEPS_PER_TERM * len(self._run.evaluated_rows)
            return
        pending = {origin: search.list_pending_terms() for origin, search in root_set.searches.items()}
        candidate.steps_ahead = _STEPS_PER_TERM * sum(map(len, pending.values()))
        cost, rule = candidate.steps + candidate.steps_ahead, root_set.rule
        if cost < _MIN_HIERARCHY_STEPS or root_set in self._probed or (rule.path, rule.column) in self._hierarchies:
            return
        self._probed.add(root_set)
        origin = max(pending, key=lambda origin: len(pending[origin]))
        probe = partial(estimate_reach, self._get_table(rule), origin, pending[origin])
        if not pending[origin] or (reach := self._run.budget.attempt(cost, probe)) is None:
            return
        # The steps so far may be those of the rule. A small merged search is worth storing, because it has the results.
        if rule.is_merged and _STEPS_PER_TERM * (root_set.searches[origin].size + reach) < _MIN_HIERARCHY_STEPS:
            return
        root_set.is_above_hierarchy, root_set.searches = True, {}
        candidate.steps_ahead = reach * len(pending)  # an update can change all that, so a smaller end is better

    def _get_table(self, rule: RootRule) -> PathTable:
        table = self._tables[rule.path.source]
        assert isinstance(table, PathTable)
        return table

    def _advance(self, candidate: _Candidate) -> list[RootSet] | None:
        """Return the roots of a rule's inner rules and of the rule, or None if a search has just been created."""
        rules = (*candidate.rule.inner_rules, candidate.rule)
        for rule in [rule for rule in rules if rule not in self._finished]:
            table = self._get_table(rule)
            root_set = candidate.searching
            if root_set is None or root_set.rule is not rule or not candidate.can_continue:
                candidate.searching = None
                root_set = candidate.searching = self._start(rule, table)
                if root_set.searches:
                    return None
            room = self._max_size - len(root_set.counts)
            for origin, reachability in root_set.searches.items():
                finish_search(table, origin, reachability, root_set.pending_sources, room)
                room -= reachability.size
            self._finished[rule] = root_set
        return [self._finished[rule] for rule in rules]

    def _start(self, rule: RootRule, table: PathTable) -> RootSet:
        """Evaluate a rule, and create the searches that are missing."""
        values = tuple(self._constants[slot] for slot in rule.plan.parameters)
        root_set = RootSet(rule, values)  # type: ignore[arg-type]  # only a constant can be None
        old_counts, new_counts = self._evaluate(root_set)
        shared = self._shared.get(rule.path.source)
        if rule.is_merged:
            graph = tuple(self._constants[slot] for slot in rule.path.slots[2:])
            root_set.merged_origin = origin = Origin(rule.column, graph, rule.identify_sources(self._constants))  # type: ignore[arg-type]
            sources = root_set.change_sources(old_counts).added
            changes = root_set.change_sources(
                {row: new_counts[row] - old_counts[row] for row in old_counts | new_counts}
            )
            root_set.pending_sources = changes
            existing = None if shared is None else shared.reachabilities.get(origin)
            if existing is None or (not existing.is_open and (table.is_open or any(changes))):
                root_set.searches[origin] = Reachability(table.paths_by_origin[rule.column], sources, is_merged=True)
            return root_set
        root_set.counts = old_counts if new_counts is old_counts else old_counts | new_counts
        root_set.max_count = compute_size_limit(len(root_set.counts))
        root_set.is_above_hierarchy = self._hierarchies.get((rule.path, rule.column), False)
        if root_set.is_above_hierarchy:
            return root_set
        for origin, roots in root_set.group_roots(root_set.counts).items():
            missing = roots if shared is None else shared.list_missing(origin, roots)
            for chosen in self._chosen:
                if chosen.rule.path.source == rule.path.source and origin in chosen.searches:
                    missing = missing - chosen.searches[origin].roots
            if missing:
                root_set.searches[origin] = Reachability(table.paths_by_origin[rule.column], missing)
        return root_set

    def _evaluate(self, root_set: RootSet) -> tuple[Counter[Row], Counter[Row]]:
        """Return the rows of a root rule in the old and in the new state."""
        plan, run = root_set.rule.plan, self._run
        if not plan.output.body:
            counts = Counter[Any]([tuple(self._constants[slot] for slot in plan.output.head)])
            return counts, counts
        with closing(Compiler(plan, ParameterTable(root_set.values), self._tables, {}, {})) as compiler:
            rule, instance = CompiledRule(compiler, plan.output), ParameterRow(root_set.values)
            states: Collection[int] = (OLD, NEW) if run.changed_keys else (NEW,)
            evaluations = (rule.evaluate(run, instance, state=state) for state in states)
            results = [Counter({row[1:]: count for row, count in rows.items()}) for rows in evaluations]
        return results[0], results[-1]


def finish_search(
    table: PathTable, origin: Origin, reachability: Reachability, sources: SourceChanges, max_size: float
) -> None:
    """Complete a new search in the old state, and apply the write in progress. Raises Outgrown and BrokerError."""
    reachability.finish_search(table.create_search(origin.graph, OLD), max_size)
    if origin.graph in table.list_changed_graphs() or any(sources):
        search = table.create_search(origin.graph, NEW)
        reachability.begin_write(search, sources)
        reachability.finish_search(search, max_size)
