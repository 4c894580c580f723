"""The life cycle of a plan's path indexes (see `path_index`): their instances, and the loading of their state.

An instance brings its roots and their searches with its initial results. If they were loaded from a snapshot, the
writes since then are applied to them alone, before they join the state that the plan's instances share.
`path_writes` applies a write.

If the first instance has too many roots, or they reach too much, the plan does without that index for as long as it has
instances. Its table then searches after each changed link. An index that is in use is state like that of an operator:
a later instance that does not fit needs full evaluation, and so do all instances if a write exceeds a limit.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from typing import NamedTuple, TypeAlias

from triplewire.broker.model import DatasetView, Row
from triplewire.spu.analysis.analysis import QueryAnalyzer
from triplewire.spu.units.unit import BackgroundLoad, StateUnavailable

from .network import Network
from .parameters import ParameterRow, ParameterTable
from .path_index import PathIndex, search_roots
from .path_limits import TOO_LARGE_REASON, limit_growth
from .path_roots import RootRules, find_root_rules
from .path_state import InstanceKey, InstanceRoots, PathState, Reachabilities, group_by_origin
from .path_writes import PathWrite
from .paths import PathTable
from .program import Outcome, Program
from .rules import Lookup, PathSource, Plan, Rule, Source, list_links
from .run import NEW, Allowance, Run
from .tables import QuadTable

# The root rules of both ends get these steps in turn. The last allows a few thousand solutions.
_ROOT_RULE_STEPS = (1024, 4096, 16_384, 65_536)
# An index that is in use must take each further instance, which would otherwise need full evaluation.
_ROOT_RULE_STEPS_FOR_USED_INDEX = (*_ROOT_RULE_STEPS, 262_144, 1_048_576, 4_194_304)


class _LoadedPath(NamedTuple):
    """The roots of one instance, and the searches from those that the index did not have."""

    roots: InstanceRoots
    reachabilities: Reachabilities


LoadedPaths: TypeAlias = Mapping[Lookup, _LoadedPath | None]  # None for a path that is too large


class PlanPaths:
    """The path indexes of one plan. Only `load` may run in a background task.

    Attributes:
        root_rules: The root rules of each path that has any.
        root_plans: Each root rule as a plan of its own.
        indexes: The index of each such path, between `start` and `stop`.
        watched_sources: The tables whose changes the indexes must see.
    """

    def __init__(self, plan: Plan, network: Network, analyze: QueryAnalyzer) -> None:
        self.root_rules = {lookup: rules for lookup, rules in find_root_rules(plan).items() if rules}
        self._plan = plan
        self._network = network
        self._analyze = analyze
        self.root_plans = [self._wrap_rule(rule) for rules in self.root_rules.values() for rule in rules.values()]
        lookups = [*self.root_rules, *(lookup for each in self.root_plans for lookup in each.list_lookups())]
        self.watched_sources = {lookup.source for lookup in lookups}
        for lookup in lookups:
            if isinstance(lookup.source, PathSource):
                self.watched_sources.update(link.source for link in list_links(lookup.source.path))
        self.indexes: dict[Lookup, PathIndex] = {}
        self.watched_tables: frozenset[QuadTable | PathTable] = frozenset()
        self._disabled_paths: set[Lookup] = set()
        self._counted_size = 0

    def _wrap_rule(self, rule: Rule) -> Plan:
        return replace(self._plan, stages=(), output=rule)

    def start(self, tables: Mapping[Source, QuadTable | PathTable]) -> None:
        """Create the indexes, for the plan's first instance."""
        self.indexes = {lookup: PathIndex(_get_table(tables, lookup)) for lookup in self.root_rules}
        self.watched_tables = frozenset(tables[source] for source in self.watched_sources if source in tables)

    def stop(self) -> None:
        """Free the indexes, after the plan's last instance."""
        self.indexes, self.watched_tables, self._disabled_paths = {}, frozenset(), set()
        self._count_rows()

    def _list_enabled(self) -> list[tuple[Lookup, PathIndex]]:
        return [(lookup, index) for lookup, index in self.indexes.items() if index.is_enabled]

    # --- instances ----------------------------------------------------------------------------------------------

    def try_add(self, key: InstanceKey) -> bool:
        """Add an instance that needs no `load`, because its roots are known already. Return whether it is such one."""
        known_roots = self._find_known_roots(key)
        for index, roots in known_roots or ():
            index.state.add_instance(key, roots)
        return known_roots is not None

    def _find_known_roots(self, key: InstanceKey) -> list[tuple[PathIndex, InstanceRoots]] | None:
        """Return the roots that the indexes lack for an instance, or None unless all are searched constants."""
        known_roots = []
        for lookup, index in self._list_enabled():
            if key not in index.state.roots_by_instance:
                roots = self._find_constant_roots(self.root_rules[lookup], key)
                if roots is None or not all(index.state.has_root(*root) for root in roots.list_roots()):
                    return None
                known_roots.append((index, roots))
        return known_roots

    def _find_constant_roots(self, rules: RootRules, key: InstanceKey) -> InstanceRoots | None:
        for column, rule in rules.items():
            if not rule.body:
                values = dict(self._plan.constants) | dict(zip(self._plan.parameters, key, strict=True))
                row: Row = tuple(values[slot] for slot in rule.head)  # type: ignore[misc]  # no list is a root
                return InstanceRoots({column: {row: 1}})
        return None

    def remove(self, key: InstanceKey) -> None:
        """Remove an instance."""
        for index in self.indexes.values():
            index.state.remove_instance(key)
        self._count_rows()

    @contextmanager
    def admit(self, key: InstanceKey) -> Iterator[None]:
        """Let the rules evaluate an instance in the block, although it may not be loaded. No write may be open."""
        bypassed = [] if self._find_known_roots(key) is not None else [index for _, index in self._list_enabled()]
        for index in bypassed:
            index.is_enabled = False
        try:
            yield
        finally:
            for index in bypassed:
                index.is_enabled = True

    # --- loading ------------------------------------------------------------------------------------------------

    def load(self, key: InstanceKey, dataset: DatasetView, background: BackgroundLoad | None) -> LoadedPaths:
        """Find an instance's roots, and search from them. Raises BrokerError."""
        if not self.root_rules:
            return {}
        network = self._network if background is None else Network(self._network.limits)
        network.connect(dataset)
        network.budget.restart(math.inf)
        network.budget.on_check = None if background is None else background.check_canceled
        tables = network.acquire_tables(self._plan)
        loaded: dict[Lookup, _LoadedPath | None] = {}
        try:
            for lookup, rules in self.root_rules.items():
                # `index.is_enabled` would not do: `admit` clears it for a moment on the core, while this may run in a
                # background task.
                if lookup in self._disabled_paths:
                    continue
                index = self.indexes.get(lookup)
                run = Run.start(dataset, network.budget)
                is_used = index is not None and bool(index.state.roots_by_instance)
                step_limits = _ROOT_RULE_STEPS_FOR_USED_INDEX if is_used else _ROOT_RULE_STEPS
                roots = self._find_constant_roots(rules, key) or self._read_roots(rules, key, tables, run, step_limits)
                # After a return from the background, the core must not have to search a root for the missed writes.
                shared = None if index is None or (background is not None and background.is_return) else index.state
                table = _get_table(tables, lookup)
                loaded[lookup] = None if roots is None else _search_missing_roots(roots, shared, table, network)
        finally:
            network.release_tables(tables)
        return loaded

    def _read_roots(
        self,
        rules: RootRules,
        key: InstanceKey,
        tables: Mapping[Source, QuadTable | PathTable],
        run: Run,
        step_limits: Iterable[int],
    ) -> InstanceRoots | None:
        """Run the root rules, and return the rows of those that finish first, or None if all have many."""
        with ExitStack() as stack:
            readers = {}
            for column, rule in rules.items():
                program = Program(self._wrap_rule(rule), ParameterTable(key), tables, self._analyze, 0)
                readers[column] = partial(stack.enter_context(closing(program)).evaluate, -1, ParameterRow(key), run)
            for steps in step_limits:
                attempts = {column: run.budget.attempt(steps, read) for column, read in readers.items()}
                if rows_by_column := {column: dict(rows) for column, rows in attempts.items() if rows is not None}:
                    return InstanceRoots(rows_by_column)
        return None

    @contextmanager
    def isolate(self, key: InstanceKey, loaded: LoadedPaths) -> Iterator[None]:
        """Give the indexes only an instance's loaded state, while the block replays the writes since its snapshot.

        Raises:
            StateUnavailable: The instance does not fit into an index that is in use.
        """
        paths = self._accept(loaded)
        shared_states = [index.state for index, _ in paths]
        for index, path in paths:
            reachabilities = path.reachabilities
            if not index.table.is_open:  # the shared searches are right for the snapshot too
                index.state.merge(reachabilities)
                reachabilities = index.state.reachabilities
            index.state = PathState(reachabilities)
            index.state.add_instance(key, path.roots)
        try:
            yield
        finally:
            for (index, _), state in zip(paths, shared_states, strict=True):
                index.state = state

    def install(self, key: InstanceKey, loaded: LoadedPaths) -> None:
        """Add an instance with its loaded state, which must be current. Raises StateUnavailable."""
        is_new = not any(key in index.state.roots_by_instance for index in self.indexes.values())
        for index, path in self._accept(loaded) if is_new else ():
            index.state.merge(path.reachabilities)
            index.state.add_instance(key, path.roots)
        self._count_rows()

    def _accept(self, loaded: LoadedPaths) -> list[tuple[PathIndex, _LoadedPath]]:
        """Return the loaded state for each index that stays in use, and disable an unused index if it does not fit."""
        paths = []
        room = self._network.limits.state_rows - self._network.state_row_count
        for lookup, index in self._list_enabled():
            path = loaded[lookup]
            if path is not None and (size := path.roots.size + _measure(path.reachabilities)) <= room:
                paths.append((index, path))
                room -= size
            elif index.state.roots_by_instance:
                raise StateUnavailable(TOO_LARGE_REASON)
            else:
                index.is_enabled, index.state = False, PathState({})
                self._disabled_paths.add(lookup)
        return paths

    # --- writes -------------------------------------------------------------------------------------------------

    def propagate(self, program: Program, run: Run, allowance: Allowance, only: ParameterRow | None) -> Outcome:
        """Bring the indexes up to date with a write, and then do what `Program.propagate` does."""
        indexes = [(self.root_rules[lookup], index) for lookup, index in self._list_enabled()]
        try:
            return PathWrite(indexes, self._network, program, run, only).propagate(allowance, self._find_max_size(only))
        finally:
            for index in self.indexes.values():
                index.close()
            if only is None:
                self._count_rows()

    def _find_max_size(self, only: ParameterRow | None) -> float:
        """Return the number of rows that the indexes may have after a write."""
        limits = self._network.limits
        instance_count = max((len(index.state.roots_by_instance) for _, index in self._list_enabled()), default=0)
        own_limit = limits.path_rows * instance_count + (0 if only is None else self._counted_size)
        others_size = self._network.state_row_count - self._counted_size
        max_size = min(own_limit, limits.state_rows - others_size)
        return max(max_size, self._counted_size)  # Indexes that do not grow are never too large.

    def _count_rows(self) -> None:
        """Drop unused roots if they are many, and update the network's total of stored rows."""
        for index in self.indexes.values():
            if index.state.has_mostly_unused_roots:
                index.state.drop_unused_roots()
        size = sum([index.size for index in self.indexes.values()])
        self._network.state_row_count += size - self._counted_size
        self._counted_size = size


def _search_missing_roots(
    roots: InstanceRoots, shared: PathState | None, table: PathTable, network: Network
) -> _LoadedPath | None:
    """Search from the roots that the `shared` state lacks. Return None if they reach too much."""
    missing = group_by_origin(root for root in roots.list_roots() if shared is None or not shared.has_root(*root))
    reachabilities: Reachabilities = {}
    try:
        with limit_growth(network, partial(_measure, reachabilities), network.limits.path_rows):
            search_roots(table, missing, NEW, reachabilities)
    except StateUnavailable:
        return None
    return _LoadedPath(roots, reachabilities)


def _measure(reachabilities: Reachabilities) -> int:
    return sum(reachability.size for reachability in reachabilities.values())


def _get_table(tables: Mapping[Source, QuadTable | PathTable], lookup: Lookup) -> PathTable:
    table = tables[lookup.source]
    assert isinstance(table, PathTable)
    return table
