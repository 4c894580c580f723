"""The roots of some instances of a plan, and the application of a write to them.

A write only adds roots, because a root that is no longer needed is harmless, and often returns. When a search has
doubled, by new roots or by new links, all roots are chosen again. That also removes the needless ones.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping
from typing import TypeAlias

from triplewire.broker.model import Row
from triplewire.spu.dataflow.codegen import Compiler
from triplewire.spu.dataflow.deltas import CompiledRule
from triplewire.spu.dataflow.parameters import ParameterRow, ParameterTable
from triplewire.spu.dataflow.paths.index import MergedTable, PathIndex
from triplewire.spu.dataflow.paths.reachability import Outgrown, Reachability, SourceChanges
from triplewire.spu.dataflow.paths.shared import SharedSearches
from triplewire.spu.dataflow.paths.table import PathTable
from triplewire.spu.dataflow.rules import Lookup, Source
from triplewire.spu.dataflow.run import Run
from triplewire.spu.dataflow.tables import QuadTable
from triplewire.spu.instances import ParameterValue

from .loading import RootSet, finish_search
from .rules import RootRule

InstanceKey: TypeAlias = tuple[ParameterValue, ...]
_Tables: TypeAlias = Mapping[Source, QuadTable | PathTable]


class _ActiveRule:
    """A root rule that instances have chosen, with the roots for each combination of its parameters."""

    def __init__(self, first: RootSet, tables: _Tables, indexes: Mapping[Lookup, PathIndex]) -> None:
        self.rule = rule = first.rule
        self.root_sets: dict[tuple[ParameterValue, ...], RootSet] = {}
        self.tables = {tables[lookup.source] for lookup in rule.plan.list_lookups() if lookup.source in tables}
        self._all_tables = tables
        self._indexes = {inner.path: indexes[inner.path] for inner in rule.inner_rules}
        self._parameters = ParameterTable(first.values)
        self._compiled: CompiledRule | None = None

    def add(self, root_set: RootSet) -> None:
        # The order of the joins depends on the number of parameter rows, so it is chosen again when that has doubled.
        if self._parameters.admit(root_set.values) or len(self.root_sets).bit_count() == 1:
            self._compiled = None
        self._parameters.add(ParameterRow(root_set.values))
        self.root_sets[root_set.values] = root_set

    def remove(self, root_set: RootSet) -> None:
        self._parameters.remove(self._parameters.rows[root_set.values])
        del self.root_sets[root_set.values]

    def compute_changes(self, run: Run) -> dict[RootSet, dict[Row, int]]:
        """Return the rows that the write has touched, with their weights, which can be zero."""
        if self.tables.isdisjoint(run.changed_keys):
            return {}
        if self._compiled is None:
            compiler = Compiler(self.rule.plan, self._parameters, self._all_tables, {}, self._indexes)
            self._compiled = CompiledRule(compiler, self.rule.plan.output)
        changes: dict[RootSet, dict[Row, int]] = {}
        for row, weight in self._compiled.compute_changes(run).items():
            changes.setdefault(self.root_sets[row[0].values], {})[row[1:]] = weight
        return changes


class PathState:
    """The roots of some instances, and the indexes for those roots. Call `close` when it is no longer needed.

    Attributes:
        indexes: The index of each path.
        replacements: What the plan's rules read in place of tables: the indexes, and their merged searches.
        root_sets_by_instance: The roots of each instance.
        watched_tables: The tables whose changes `apply_write` must see.
        row_count: The number of stored rows of root rules.
    """

    def __init__(
        self, rules_by_path: Mapping[Lookup, list[RootRule]], tables: _Tables, searches: Mapping[Source, SharedSearches]
    ) -> None:
        self.indexes = {path: PathIndex(searches[path.source]) for path in rules_by_path}
        self.replacements: dict[Lookup, PathIndex | MergedTable] = dict(self.indexes)
        for path, rules in rules_by_path.items():
            searches[path.source].users.add(self.indexes[path])
            self.indexes[path].is_enabled = bool(rules)
            for rule in [rule for rule in rules if rule.is_merged]:
                for lookup, tests_absence in zip(rule.merged_lookups, (False, True), strict=True):
                    table = MergedTable(self.indexes[path], len(rule.plan.parameters), tests_absence=tests_absence)
                    self.replacements[lookup] = table
        self.root_sets_by_instance: dict[InstanceKey, list[RootSet]] = {}
        self.watched_tables: set[Hashable] = set()
        self.row_count = 0
        self._tables = tables
        self._searches = list(dict.fromkeys(index.searches for index in self.indexes.values()))
        self._active_rules: dict[RootRule, _ActiveRule] = {}
        self._user_counts: Counter[RootSet] = Counter()
        self._released_count = 0

    @property
    def is_stale(self) -> bool:
        """Whether the roots must be loaded again before the rules run."""
        return any(index.is_stale for index in self.indexes.values())

    def close(self) -> None:
        """Stop claiming roots. Their searches stay until `drop_unused_roots`."""
        for index in self.indexes.values():
            index.searches.users.discard(index)

    def drop_unused_roots(self) -> None:
        """Free the searches that no instance of any plan needs."""
        self._released_count = 0
        for index in self.indexes.values():
            index.roots.clear()
            index.hierarchy_roots.clear()
            index.is_stale = False
        for root_set in self._user_counts:
            self._claim_roots(root_set, root_set.counts)
        for searches in self._searches:
            searches.drop_unused_roots()

    # --- instances ----------------------------------------------------------------------------------------------

    def add(self, key: InstanceKey, loaded: Iterable[RootSet]) -> None:
        """Add an instance with its loaded roots, and take over their searches."""
        root_sets = self.root_sets_by_instance[key] = []
        for root_set in dict.fromkeys(loaded):
            searches = self.indexes[root_set.rule.path].searches
            while root_set.searches:
                searches.merge(*root_set.searches.popitem(), is_chosen=True)
            root_sets.append(root_set)
        for position, root_set in enumerate(root_sets):
            if root_set.rule not in self._active_rules:
                self._active_rules[root_set.rule] = _ActiveRule(root_set, self._tables, self.indexes)
                self._watch_active_rules()
            active = self._active_rules[root_set.rule]
            if root_set.values not in active.root_sets:
                active.add(root_set)
                self._claim_roots(root_set, root_set.counts)
                self.row_count += len(root_set.counts)
            root_sets[position] = active.root_sets[root_set.values]
        self._user_counts.update(root_sets)

    def remove(self, key: InstanceKey) -> None:
        """Remove an instance, if it has been added."""
        for root_set in self.root_sets_by_instance.pop(key, ()):
            self._user_counts[root_set] -= 1
            if not self._user_counts[root_set]:
                del self._user_counts[root_set]
                self.row_count -= len(root_set.counts)
                self._released_count += 1
                self._deactivate(root_set)
        if self._released_count >= len(self._user_counts):
            self.drop_unused_roots()

    def _deactivate(self, root_set: RootSet) -> None:
        active, index = self._active_rules[root_set.rule], self.indexes[root_set.rule.path]
        active.remove(root_set)
        if root_set.merged_origin is not None:
            index.roots.pop(root_set.merged_origin, None)
            index.merged_searches.pop(root_set.values, None)
            index.searches.drop_unused_roots([root_set.merged_origin])  # no rule keeps its sources up to date
        if not active.root_sets:
            del self._active_rules[root_set.rule]
            self._watch_active_rules()

    def _watch_active_rules(self) -> None:
        # A rule reads only the paths of its inner rules, and those rules have fewer inner rules of their own.
        self._active_rules = dict(sorted(self._active_rules.items(), key=lambda item: len(item[0].inner_rules)))
        self.watched_tables = {searches.table for searches in self._searches}
        self.watched_tables.update(*(active.tables for active in self._active_rules.values()))

    def _claim_roots(self, root_set: RootSet, rows: Iterable[Row]) -> None:
        """Show the roots of some rows in their index, which becomes stale if one lacks its search."""
        index = self.indexes[root_set.rule.path]
        for origin, roots in root_set.group_roots(rows).items():
            if root_set.is_above_hierarchy:
                index.hierarchy_roots.setdefault(origin, set()).update(roots)
                continue
            index.roots.setdefault(origin, set()).update(roots)
            if index.searches.list_missing(origin, roots):
                index.is_stale = True
            elif origin == root_set.merged_origin:
                index.merged_searches[root_set.values] = index.searches.reachabilities[origin]

    # --- writes -------------------------------------------------------------------------------------------------

    def apply_links(self, max_growth: float) -> None:
        """Apply the changed links to the searches that are not merged. Raises BrokerError."""
        for searches in self._searches:
            if searches.table.is_open:
                searches.apply_links(max_growth)

    def apply_root_changes(self, run: Run, max_growth: float) -> None:
        """Complete a write after `apply_links`. After an error, the instances must be removed or loaded again.

        Raises:
            Outgrown: The roots should be chosen again.
            BrokerError: The budget is used up.
        """
        self.find_hierarchy_changes()
        for active in self._active_rules.values():
            index, changes = self.indexes[active.rule.path], active.compute_changes(run)
            if active.rule.is_merged and index.searches.table.is_open:
                changes = {root_set: changes.get(root_set, {}) for root_set in active.root_sets.values()}
            old_count = self.row_count
            for root_set, weights in changes.items():
                self._change_roots(root_set, weights, max_growth)
                if index.is_stale:
                    raise Outgrown
            if index.hierarchy_roots and self.row_count != old_count:
                index.find_hierarchy_changes()

    def find_hierarchy_changes(self) -> None:
        """Find the changed pairs of the roots without a stored search. Raises TooManyAncestors and BrokerError."""
        for index in self.indexes.values():
            index.find_hierarchy_changes()

    def _change_roots(self, root_set: RootSet, weights: Mapping[Row, int], max_growth: float) -> None:
        old_count = len(root_set.counts)
        try:
            if root_set.merged_origin is None:
                self._add_roots(root_set, [row for row in weights if row not in root_set.counts], max_growth)
            else:
                searches = self.indexes[root_set.rule.path].searches
                searches.apply_write(root_set.merged_origin, root_set.change_sources(weights), max_growth)
        finally:
            self.row_count += len(root_set.counts) - old_count

    def _add_roots(self, root_set: RootSet, rows: list[Row], max_growth: float) -> None:
        searches = self.indexes[root_set.rule.path].searches
        for origin, roots in root_set.group_roots(rows).items():
            if not root_set.is_above_hierarchy and (missing := searches.list_missing(origin, roots)):
                reachability = Reachability(searches.table.paths_by_origin[origin.column], missing)
                max_size = min(searches.find_room(origin), max_growth)
                finish_search(searches.table, origin, reachability, SourceChanges(), max_size)
                searches.merge(origin, reachability, is_chosen=False)
        root_set.counts.update(rows)
        if len(root_set.counts) > root_set.max_count:
            raise Outgrown
        self._claim_roots(root_set, rows)

    def list_merged_changes(self) -> list[MergedTable]:
        """List the tables of merged searches that the write in progress has changed."""
        return [table for table in self.replacements.values() if isinstance(table, MergedTable) and table.has_changes]
