"""The life cycle of a plan's path indexes: their instances, their limits, and the writes.

An instance brings its roots and their searches with its initial results. If they were loaded from a snapshot, the
writes since then are applied to them alone, before they join the state that the plan's instances share.

If all roots of the first instance reach too much, the plan does without that index for as long as it has instances. Its
table then searches after each changed link. An index that is in use is state like that of an operator: a later instance
that does not fit needs full evaluation, and so do all instances if a write exceeds a limit.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from functools import partial
from typing import NamedTuple

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import DatasetView
from triplewire.spu.dataflow.network import Network
from triplewire.spu.dataflow.paths.hierarchies import TooManyAncestors
from triplewire.spu.dataflow.paths.reachability import Outgrown
from triplewire.spu.dataflow.paths.shared import SharedSearches
from triplewire.spu.dataflow.paths.table import END, START, PathTable
from triplewire.spu.dataflow.rules import Lookup, PathSource, Plan, Source, list_links
from triplewire.spu.dataflow.run import Run
from triplewire.spu.dataflow.tables import QuadTable
from triplewire.spu.units.unit import BackgroundLoad, StateUnavailable

from .loading import RootLoader, RootSet
from .rules import RootRule, RootRuleFinder
from .state import InstanceKey, PathState

_TOO_LARGE_REASON = "what its paths reach is too large to store (limits.state_rows, limits.state_rows_per_query)"


class LoadedPaths(NamedTuple):
    """The roots of one instance, and the paths whose roots reach too much."""

    root_sets: list[RootSet]
    oversized: set[Lookup]

    @property
    def size(self) -> int:
        """The number of rows that the instance adds to the state."""
        searches = (search for root_set in self.root_sets for search in root_set.searches.values())
        return sum(len(root_set.counts) for root_set in self.root_sets) + sum(search.size for search in searches)


class PlanPaths:
    """The path indexes of one plan. Only `load` may run in a background task.

    Attributes:
        plan: The plan that the rules must follow, so that they read the merged searches.
        root_plans: Each root rule as a plan of its own.
        watched_sources: The tables whose changes the indexes can need.
        state: The roots of the instances, between `start` and `stop`.
    """

    def __init__(self, plan: Plan, network: Network) -> None:
        finder = RootRuleFinder(plan)
        self.plan = finder.plan
        self._original_plan = plan
        self._network = network
        self._rules_by_path = finder.rules_by_path if any(finder.rules_by_path.values()) else {}
        self.root_plans = [rule.plan for rules in self._rules_by_path.values() for rule in rules]
        lookups = [*self._rules_by_path, *(lookup for each in self.root_plans for lookup in each.list_lookups())]
        self.watched_sources = {lookup.source for lookup in lookups}
        for lookup in lookups:
            if isinstance(lookup.source, PathSource):
                self.watched_sources.update(link.source for link in list_links(lookup.source.path))
        self.state = PathState({}, {}, {})
        self._tables: Mapping[Source, QuadTable | PathTable] = {}
        self._winners: dict[Lookup, RootRule] = {}
        self._hierarchies: dict[tuple[Lookup, int], bool] = {}
        self._counted_rows = 0

    def __bool__(self) -> bool:
        return bool(self._rules_by_path)

    def start(self, tables: Mapping[Source, QuadTable | PathTable]) -> None:
        """Create the indexes, for the plan's first instance."""
        self._tables = tables
        self.state = PathState(self._rules_by_path, tables, self._network.path_searches)

    def stop(self) -> None:
        """Free the indexes, after the plan's last instance."""
        self.state.close()
        self._count_rows(0)
        self.state, self._tables, self._winners, self._hierarchies = PathState({}, {}, {}), {}, {}, {}

    def has(self, key: InstanceKey) -> bool:
        """Check whether an instance needs no `load`."""
        return not self or key in self.state.root_sets_by_instance

    def remove(self, key: InstanceKey) -> None:
        """Remove an instance, if it has been installed."""
        self.state.remove(key)
        self._count_rows(self.state.row_count)

    # --- loading ------------------------------------------------------------------------------------------------

    def load(
        self, key: InstanceKey, dataset: DatasetView, background: BackgroundLoad | None, max_steps: float = math.inf
    ) -> LoadedPaths:
        """Choose an instance's roots, and search from them. Raises BrokerError."""
        if not self:
            return LoadedPaths([], set())
        network = self._network if background is None else Network(self._network.limits)
        network.connect(dataset)
        network.budget.restart(max_steps)
        # After a return from the background, the core must not have to search a root for the missed writes.
        shared = {} if background is not None and background.is_return else self._network.path_searches
        run, tables = Run.start(dataset, network.budget), network.acquire_tables(self._original_plan)
        try:
            with network.guard_memory(run, None if background is None else background.check_canceled):
                return self._choose_roots(key, tables, shared, run, {})
        finally:
            network.release_tables(tables)

    def _choose_roots(
        self,
        key: InstanceKey,
        tables: Mapping[Source, QuadTable | PathTable],
        shared: Mapping[Source, SharedSearches],
        run: Run,
        outgrown_columns: Mapping[Lookup, int],
    ) -> LoadedPaths:
        constants = dict(self.plan.constants) | dict(zip(self.plan.parameters, key, strict=True))
        loader = RootLoader(
            constants, tables, shared, run, max_size=self._network.limits.path_rows, hierarchies=self._hierarchies
        )
        loaded, state = LoadedPaths([], set()), self.state
        for path, rules in self._rules_by_path.items():
            if rules and (path not in state.indexes or state.indexes[path].is_enabled):
                has_others = len(state.root_sets_by_instance) > (key in state.root_sets_by_instance)
                ranked = _rank(rules, self._winners.get(path), has_others=has_others)
                if (root_sets := loader.choose(ranked, outgrown_columns.get(path))) is None:
                    loaded.oversized.add(path)
                    continue
                loaded.root_sets.extend(root_set for root_set in root_sets if root_set not in loaded.root_sets)
                for root_set in [root_set for root_set in root_sets if root_set.is_above_hierarchy]:
                    self._hierarchies.setdefault((root_set.rule.path, root_set.rule.column), True)
                if has_others or not root_sets[-1].rule.is_merged:
                    self._winners[path] = root_sets[-1].rule
        return loaded

    def install(self, key: InstanceKey, loaded: LoadedPaths) -> None:
        """Add an instance with its loaded roots, which must be current. Raises StateUnavailable."""
        if not self.has(key):
            self._enforce_limits(loaded)
            self.state.add(key, loaded.root_sets)
            self._count_rows(self.state.row_count)

    def _enforce_limits(self, loaded: LoadedPaths) -> None:
        """Disable the indexes for which an instance is too large. Raise StateUnavailable if they are in use."""
        if loaded.size > self._network.limits.state_rows - self._network.state_row_count:
            loaded.oversized.update(self._rules_by_path)
            loaded.root_sets.clear()
        for index in [self.state.indexes[path] for path in loaded.oversized]:
            if index.is_enabled and self.state.root_sets_by_instance:
                raise StateUnavailable(_TOO_LARGE_REASON)
            index.is_enabled = False

    @contextmanager
    def isolate(self, key: InstanceKey, loaded: LoadedPaths) -> Iterator[PathState]:
        """Yield a state with only one instance, which the block must bring up to date. Then install that instance.

        The writes since the instance's snapshot must be in progress. Raises StateUnavailable.
        """
        self._enforce_limits(loaded)
        # The shared searches have those writes already, so they will do only if the writes do not concern them.
        shared, changed = self._network.path_searches, self._network.changed_tables
        searches = {path.source: shared[path.source] for path in self._rules_by_path}
        for path, rules in self._rules_by_path.items():
            read = [path, *(lookup for rule in rules if rule.is_merged for lookup in rule.plan.list_lookups())]
            if any(self._tables.get(lookup.source) in changed for lookup in read):
                searches[path.source] = SharedSearches(shared[path.source].table)
        with closing(PathState(self._rules_by_path, self._tables, searches)) as state:
            try:
                for path, index in state.indexes.items():
                    index.is_enabled = self.state.indexes[path].is_enabled
                state.add(key, loaded.root_sets)
                yield state
                root_sets = state.root_sets_by_instance[key]
                for root_set in root_sets:
                    if (own := searches[root_set.rule.path.source]) is not shared[root_set.rule.path.source]:
                        root_set.searches = own.take_all()
                self.install(key, LoadedPaths(root_sets, set()))
            finally:
                state.remove(key)
                self._count_rows(self.state.row_count)

    # --- writes -------------------------------------------------------------------------------------------------

    def is_affected(self, changed_keys: Iterable[Hashable]) -> bool:
        """Check whether `apply_write` must precede the rules."""
        return not self.state.watched_tables.isdisjoint(changed_keys) or self.state.is_stale

    def apply_write(self, run: Run, state: PathState) -> None:
        """Bring a state up to date with the write in progress, if any. After a BrokerError, it is stale."""
        network = self._network
        network.open_searches.update(index.searches for index in state.indexes.values())
        room = min(network.limits.state_rows - network.state_row_count, network.limits.path_rows)
        try:
            with network.guard_memory(run, None):
                state.apply_links(room)
                if state.is_stale or not self._try_step(partial(state.apply_root_changes, run, room)):
                    self._load_again(state, run)
                    if not self._try_step(state.find_hierarchy_changes):
                        self._load_again(state, run)
                        state.find_hierarchy_changes()
        except BrokerError:
            for index in state.indexes.values():
                index.is_stale = True
            raise
        finally:
            self._count_rows(self.state.row_count)
        run.changed_keys += tuple(state.list_merged_changes())

    def _try_step(self, step: Callable[[], None]) -> bool:
        """Run a step of a write, and return whether the choice of the roots has held."""
        try:
            step()
        except TooManyAncestors:
            self._hierarchies = {(path, column): False for path in self._rules_by_path for column in (START, END)}
        except Outgrown:
            self._hierarchies = {end: False for end, is_hierarchy in self._hierarchies.items() if not is_hierarchy}
        else:
            return True
        return False

    def _load_again(self, state: PathState, run: Run) -> None:
        keys = list(state.root_sets_by_instance)
        chosen_rules = (root_set.rule for root_sets in state.root_sets_by_instance.values() for root_set in root_sets)
        outgrown_columns = {rule.path: rule.column for rule in chosen_rules}
        for key in keys:
            state.remove(key)
        shared = {path.source: index.searches for path, index in state.indexes.items()}
        for key in keys:
            self._count_rows(self.state.row_count)
            loaded = self._choose_roots(key, self._tables, shared, run, outgrown_columns)
            if loaded.oversized or loaded.size > self._network.limits.state_rows - self._network.state_row_count:
                raise StateUnavailable(_TOO_LARGE_REASON)
            state.add(key, loaded.root_sets)

    def _count_rows(self, root_row_count: int) -> None:
        """Update the network's total of stored rows."""
        growth = root_row_count - self._counted_rows
        self._counted_rows = root_row_count
        for index in self.state.indexes.values():
            size = index.searches.size
            growth += size - index.searches.counted_size
            index.searches.counted_size = size
        self._network.state_row_count += growth


def _rank(rules: list[RootRule], winner: RootRule | None, *, has_others: bool) -> list[RootRule]:
    """Put the previous winner first. With other instances, put a merged search last, because few can share it.

    Sharing saves little if the results have all that the merged search reaches, as for DISTINCT with a free end.
    Without that search, each change would then have to look for another source of the same term.
    """
    has_free_end = len({rule.column for rule in rules}) == 1
    if has_free_end and rules[0].is_merged and rules[0].max_solutions is None:
        return rules
    return sorted(rules, key=lambda rule: (rule is not winner, rule.is_merged and has_others))
