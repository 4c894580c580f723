"""The SPU for aggregates, which stores each group and updates its counts, sums and extremes from the changed solutions.

The millionth solution of a group therefore costs as much as the tenth. If a result cannot be derived that way
(HAVING, other
functions, expressions, or `NeedsEvaluation`), the store evaluates the affected groups, selected by their keys
if possible.

Each row is stored as subscribers received it, because another evaluation could differ: a sum of doubles in
its last digit,
or the minimum of `1` and `1.0`. As in `template.py`, one SPU serves all queries that differ only in constants.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from operator import itemgetter
from typing import NamedTuple, TypeAlias

from pyoxigraph import Variable

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, BindingsDelta, Dataset, QuadDelta, Query, QueryForm, Row, Term
from triplewire.broker.sparql.long_texts import mentions
from triplewire.broker.sparql.parser import parse_query
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.cases import Case

from .best import Unknown
from .keyed import Costs
from .reached import TouchedKeys
from .shaped import ShapedSpu, picker
from .totals import Group, Measures
from .unit import Changes, Strategy

Key: TypeAlias = tuple[Term | None, ...]
# The change in the number of solutions for each combination of aggregated values.
SolutionChanges: TypeAlias = Counter[Row]

# With at most this many groups, each may be large, so their totals are loaded with the initial results.
_MAX_EAGERLY_TOTALED_GROUPS = 64


class _GroupQuery(NamedTuple):
    """A query for groups in two forms: for all groups, and for the groups with given keys."""

    whole: Query
    query: Query
    as_values: bool


class Loaded(NamedTuple):
    """The groups of a template instance at one time, and its ordered results if the query has ORDER BY."""

    groups: dict[Key, Group]
    order: Bindings | None


class GroupedSpu(ShapedSpu):
    """SPU for a query template with aggregates. It stores the results of each subscribed instance, group by group."""

    keeps_answers = True

    def __init__(
        self, template: Analysis, keys: tuple[Variable, ...], row_finder: Changes, parameters: tuple[str, ...]
    ) -> None:
        """Create the SPU. `row_finder` finds the changed solutions that `template` groups by `keys`, or only their keys."""
        super().__init__(row_finder, parameters, QueryForm.SELECT)
        aggregates = template.aggregates
        self._aggregate_plan = None if aggregates is None else Measures(aggregates)
        self.is_counted = aggregates is not None and all(
            aggregate.function == "COUNT" for aggregate in aggregates
        )
        self.strategy = Strategy.COUNTED if self.is_counted else Strategy.GROUPED
        self._parameters = tuple(map(Variable, parameters))
        self._keys = tuple(key for key in keys if key.value not in parameters)
        self._all_keys = keys
        self._given = tuple(key for key in self._keys if template.may_be_given([key]))
        substituted = (*self._parameters, *self._given)
        rows_query = template.asking(keys)
        self._rows = _GroupQuery(rows_query, *template.restricted(rows_query, substituted))
        self._totals_query = self._rows
        if self._aggregate_plan is not None:
            names = [key.value for key in keys]
            group_by = f"GROUP BY {' '.join(map(str, keys))}" if names else ""
            totals_query = template.regrouped(self._aggregate_plan.columns(names), group_by)
            self._totals_query = _GroupQuery(totals_query, *template.restricted(totals_query, substituted))
            self._own = len(names) + len(
                self._aggregate_plan.aggregates
            )  # the number of columns before the totals
        self._kept: dict[Case, dict[Key, Group]] = {}
        # The changes of subscribed instances whose groups are still being loaded.
        self._deferred_changes: dict[Case, dict[Key, SolutionChanges]] = {}
        self._costs = Costs()

    def leave(self, instance: Case) -> None:
        """Stop computing changes for an instance, and drop its groups."""
        super().leave(instance)
        self._kept.pop(instance, None)
        self._deferred_changes.pop(instance, None)

    def load(self, query: Query, instance: Case, dataset: Dataset) -> Loaded:
        """Evaluate an instance's groups unless they are stored, and its ordered results if the query has ORDER BY."""
        try:
            groups = {} if instance in self._kept else self._all(instance, dataset)
        except RequestError:
            dataset.evaluate(query)  # so that the error refers to the client's own text
            raise
        is_ordered = mentions(query.sparql, "ORDER") and parse_query(query.sparql).root.order
        return Loaded(groups, dataset.evaluate(query) if is_ordered else None)

    def take(self, instance: Case, state: Loaded, dataset: Dataset) -> Bindings:
        """Adopt an instance's loaded groups, apply the changes since they were loaded, and return its current results."""
        if instance not in self._kept:
            self._kept[instance] = state.groups
            self._change(instance, self._deferred_changes.pop(instance, {}), dataset)
        stored_rows = [row for group in self._kept[instance].values() for row in group.rows]
        if state.order is None:
            return Bindings(instance.names, tuple(stored_rows))
        return _as_told(state.order, Counter(stored_rows), {key.value for key in self._keys})

    def _all(self, instance: Case, dataset: Dataset) -> dict[Key, Group]:
        """Evaluate all groups of an instance. If there are many, the totals of each are only loaded when it first changes."""
        groups = {} if self.is_counted else self._evaluate(self._rows, instance, [{}], dataset)
        return (
            self._evaluate(self._totals_query, instance, [{}], dataset)
            if len(groups) <= _MAX_EAGERLY_TOTALED_GROUPS
            else groups
        )

    def after_write(self, delta: QuadDelta | None, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """Update the groups whose solutions changed, and return the change of each instance's results."""
        if delta is None and isinstance(self.way, TouchedKeys):
            return self._reevaluate_all(dataset)
        added_solutions, removed_solutions = self.way.after(delta, dataset)
        changes = {}
        for instance, groups in self._groups(added_solutions, removed_solutions).items():
            if instance not in self._kept:
                deferred = self._deferred_changes.setdefault(instance, {})
                for key, solutions in groups.items():
                    deferred.setdefault(key, Counter()).update(solutions)
                continue
            change = self._change(instance, groups, dataset)
            if change:
                changes[instance] = change
        return changes

    def describe(self, analysis: Analysis) -> str:
        """Describe how the groups are kept up to date."""
        keys = " ".join(map(str, self._all_keys))
        if analysis.group_keys is None:
            return f"rows are stored by {keys}, and evaluated again for the keys that are {self.way.words}"
        scope = f" per {keys}" if keys else ""
        subject = "counts" if self.is_counted else "aggregates"
        return f"{subject}{scope} are updated from the changed solutions: {self.way.words}"

    def _reevaluate_all(self, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """Evaluate all groups of all instances again, after a write whose delta is unknown."""
        changes = {}
        for instance, stored_groups in self._kept.items():
            new_groups = self._kept[instance] = self._all(instance, dataset)
            before, after = (
                Counter(row for group in groups.values() for row in group.rows)
                for groups in (stored_groups, new_groups)
            )
            if change := BindingsDelta.between(instance.names, before, after):
                changes[instance] = change
        return changes

    def _groups(
        self, added_solutions: Counter[Row], removed_solutions: Counter[Row]
    ) -> dict[Case, dict[Key, SolutionChanges]]:
        """Sort the added and removed solutions by template instance and group."""
        changes: dict[Case, dict[Key, SolutionChanges]] = {}
        column_indexes = self.way.places
        # A variable that no solution binds has no column.
        key_indexes = [column_indexes.get(key.value, -1) for key in self._keys]
        variables = () if self._aggregate_plan is None else self._aggregate_plan.variables
        value_indexes = [column_indexes.get(name, -1) for name in variables]
        for rows, sign in ((added_solutions, 1), (removed_solutions, -1)):
            for row, count in rows.items():
                key = tuple([None if index < 0 else row[index] for index in key_indexes])
                value = tuple([None if index < 0 else row[index] for index in value_indexes])
                for instance in self._cases.of(row, column_indexes):
                    changes.setdefault(instance, {}).setdefault(key, Counter())[value] += sign * count
        return changes

    def _change(
        self, instance: Case, changed_groups: dict[Key, SolutionChanges], dataset: Dataset
    ) -> BindingsDelta:
        stored_groups = self._kept[instance]
        old_rows = {key: stored_groups[key].rows if key in stored_groups else () for key in changed_groups}
        keys_to_evaluate = [
            key
            for key, solutions in changed_groups.items()
            if not self._try_update_totals(instance, key, solutions)
        ]
        if keys_to_evaluate:
            stored_groups.update(self._now(instance, keys_to_evaluate, dataset))
        added: Counter[Row] = Counter()
        removed: Counter[Row] = Counter()
        for key, rows in old_rows.items():
            group = stored_groups[key]
            if group.rows != rows:
                added.update(group.rows)
                removed.update(rows)
            if not group.rows:
                del stored_groups[key]
        return BindingsDelta(instance.names, added - removed, removed - added)

    def _try_update_totals(self, instance: Case, key: Key, solutions: SolutionChanges) -> bool:
        """Update a group from its changed solutions. Return False if the store must evaluate the group instead."""
        plan, stored_groups = self._aggregate_plan, self._kept[instance]
        if plan is None:
            return False
        group = stored_groups.get(key)
        if group is None:
            group = stored_groups[key] = plan.nothing()
        if group.size is None:
            return False
        # Apply additions first, so that no value temporarily appears to be the last one.
        for value, count in sorted(solutions.items(), key=itemgetter(1), reverse=True):
            group.size += count
            if count:
                for totals, term in zip(group.totals, value, strict=True):
                    totals.change(term, count)
        try:
            self._tell(instance, key, group, plan)
        except Unknown:
            return False
        return True

    def _tell(self, instance: Case, key: Key, group: Group, plan: Measures) -> None:
        """Set a group's result row from its totals, or raise NeedsEvaluation."""
        if not group.size and self._keys:
            group.rows = ()
            return
        names = (*(key.value for key in self._keys), *(aggregate.column for aggregate in plan.aggregates))
        project = picker(instance.columns, {name: index for index, name in enumerate(names)})
        group.rows = (project((*key, *plan.results(group))),)

    def _now(self, instance: Case, group_keys: list[Key], dataset: Dataset) -> dict[Key, Group]:
        """Evaluate these groups in the store, by key if that is cheaper. A group that no longer exists has no rows."""
        started_at = time.perf_counter()
        if (self._given or not self._keys) and self._costs.is_worth(len(group_keys)):
            column_indexes = [self._keys.index(key) for key in self._given]
            key_values = dict.fromkeys(tuple([key[index] for index in column_indexes]) for key in group_keys)
            groups = self._evaluate(
                self._totals_query,
                instance,
                [dict(zip(self._given, values, strict=True)) for values in key_values],
                dataset,
            )
            self._costs.saw_keys(len(group_keys), time.perf_counter() - started_at)
        else:
            groups = self._evaluate(self._totals_query, instance, [{}], dataset)
            self._costs.saw_whole(time.perf_counter() - started_at)
        return {key: groups.get(key) or Group() for key in group_keys}

    def _evaluate(
        self,
        group_query: _GroupQuery,
        instance: Case,
        key_values: Sequence[Mapping[Variable, Term | None]],
        dataset: Dataset,
    ) -> dict[Key, Group]:
        """Evaluate the groups with these key values. A single empty mapping selects all groups of the instance."""
        constants = dict(zip(self._parameters, instance.constants, strict=True))
        substitutions = [{**constants, **keys} for keys in key_values]
        if substitutions[0]:
            results = dataset.evaluate(group_query.query, substitutions, group_query.as_values)  # type: ignore[arg-type]  # keys are certainly bound
        else:
            results = dataset.evaluate(group_query.whole)
        column_indexes = {name: index for index, name in enumerate(results.vars)}
        project = picker(instance.columns, column_indexes)
        key_indexes = [column_indexes[key.value] for key in self._keys]
        rows_by_key: dict[Key, list[Row]] = {}
        for row in results.rows:
            rows_by_key.setdefault(tuple([row[index] for index in key_indexes]), []).append(row)
        plan = None if group_query is self._rows else self._aggregate_plan
        groups = {
            key: self._build_group(tuple(map(project, group_rows)), group_rows, plan)
            for key, group_rows in rows_by_key.items()
        }
        if not self._keys and not groups and self._aggregate_plan is not None:
            groups[()] = self._aggregate_plan.nothing()
            self._tell(instance, (), groups[()], self._aggregate_plan)
        return groups

    def _build_group(self, projected_rows: tuple[Row, ...], rows: list[Row], plan: Measures | None) -> Group:
        if plan is None:
            # Sort the rows, so that equal bags compare equal as tuples.
            return Group(
                tuple(sorted(projected_rows, key=str)) if len(projected_rows) > 1 else projected_rows
            )
        (row,) = rows
        return plan.group(projected_rows, row[self._own :])


def _as_told(ordered: Bindings, stored_rows: Counter[Row], keys: Collection[str]) -> Bindings:
    """Put the stored rows into the order of freshly evaluated results. Rows that differ are matched by their visible keys."""
    key_indexes = [index for index, name in enumerate(ordered.vars) if name in keys]
    differing_rows: dict[Row, list[Row]] = {}
    for row in (stored_rows - ordered.bag()).elements():
        differing_rows.setdefault(tuple([row[index] for index in key_indexes]), []).append(row)
    rows: list[Row] = []
    remaining = stored_rows.copy()
    for row in ordered.rows:
        if remaining[row] > 0:
            remaining[row] -= 1
            rows.append(row)
        elif candidates := differing_rows.get(tuple([row[index] for index in key_indexes])):
            rows.append(candidates.pop())
    return Bindings(
        ordered.vars, (*rows, *(row for candidates in differing_rows.values() for row in candidates))
    )
