"""The SPU for aggregates, which stores each group and updates its counts, sums and extremes from the changed solutions.

The millionth solution of a group therefore costs as much as the tenth. If a result cannot be derived that way
(other functions, or `StoreEvaluationRequired`), the store evaluates the affected groups, selected by their keys if
possible (`group_reader.py`).

Each row is stored as subscribers received it, because another evaluation could differ: a sum of doubles in
its last digit, or the minimum of `1` and `1.0`. As in `template.py`, one SPU serves all queries that differ only in
constants.
"""

from __future__ import annotations

import time
from collections import Counter
from operator import itemgetter
from typing import NamedTuple, TypeAlias

from pyoxigraph import Variable

from triplewire.broker.errors import RequestError
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    DatasetView,
    QuadDelta,
    Query,
    QueryForm,
    Row,
)
from triplewire.broker.sparql.long_texts import contains_any
from triplewire.broker.sparql.parser import parse_query
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.term_order import StoreEvaluationRequired

from .group_reader import GroupByValues, GroupReader, Groups
from .keyed import EvaluationCostModel
from .template import QueryTemplateSpu, make_row_projector
from .totals import AggregatePlan, StoredAggregateGroup
from .unit import ChangedRowFinder, EvaluationStrategy, order_stored_rows

# The change in the number of solutions for each combination of aggregated values.
SolutionCountChanges: TypeAlias = Counter[Row]

# The totals of this many groups are loaded with the initial results, which costs far less than one query for each.
_MAX_GROUPS_TO_PRELOAD_TOTALS = 1024


class AggregateQueryState(NamedTuple):
    """The groups of one aggregate query at one time, and its ordered results if it has ORDER BY."""

    groups_by_key: Groups
    ordered_results: Bindings | None


class AggregateQuerySpu(QueryTemplateSpu):
    """Evaluator that incrementally maintains, group by group, aggregate queries that differ only in constants."""

    stores_current_results = True

    def __init__(
        self,
        template: QueryAnalysis,
        keys: tuple[Variable, ...],
        row_finder: ChangedRowFinder,
        parameters: tuple[str, ...],
    ) -> None:
        """Create the evaluator for the aggregate query `template`, which groups by the variables `keys`.

        `row_finder` finds the solutions that a write changes, or only their values of `keys`.
        """
        super().__init__(row_finder, parameters, QueryForm.SELECT)
        aggregates = template.simple_aggregates
        self._aggregate_plan = None if aggregates is None else AggregatePlan(aggregates)
        self.has_only_count_aggregates = aggregates is not None and all(
            aggregate.function == "COUNT" for aggregate in aggregates
        )
        self.evaluation_strategy = (
            EvaluationStrategy.COUNTED if self.has_only_count_aggregates else EvaluationStrategy.GROUPED
        )
        self._reader = GroupReader(template, keys, parameters, self._aggregate_plan)
        self._groups_by_template_instance: dict[QueryTemplateInstance, Groups] = {}
        # The changes of subscribed instances whose groups are still being loaded.
        self._changes_while_loading: dict[QueryTemplateInstance, dict[GroupByValues, SolutionCountChanges]] = {}
        self._cost_model = EvaluationCostModel()

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Stop computing changes for the query `instance`, and drop its stored aggregates."""
        super().remove_template_instance(instance)
        self._groups_by_template_instance.pop(instance, None)
        self._changes_while_loading.pop(instance, None)

    def load_initial_state(
        self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView
    ) -> AggregateQueryState:
        """Evaluate a query's GROUP BY groups unless they are stored, and its ordered results if it has ORDER BY."""
        try:
            groups = {} if instance in self._groups_by_template_instance else self._load_all_groups(instance, dataset)
        except RequestError:
            dataset.evaluate(query)  # so that the error refers to the client's own text
            raise
        is_ordered = contains_any(query.sparql, "ORDER") and parse_query(query.sparql).syntax_tree.order_by
        return AggregateQueryState(groups, dataset.evaluate(query) if is_ordered else None)

    def install_initial_state(
        self, instance: QueryTemplateInstance, state: AggregateQueryState, dataset: DatasetView
    ) -> Bindings:
        """Store the groups from `load_initial_state`, apply the writes since then, and return the query's results."""
        if instance not in self._groups_by_template_instance:
            self._groups_by_template_instance[instance] = state.groups_by_key
            self._update_groups(instance, self._changes_while_loading.pop(instance, {}), dataset)
        stored_rows = [
            row for group in self._groups_by_template_instance[instance].values() for row in group.result_rows
        ]
        if state.ordered_results is None:
            return Bindings(instance.column_names, tuple(stored_rows))
        return order_stored_rows(
            state.ordered_results,
            Counter(stored_rows),
            {key.value for key in self._reader.group_variables},
        )

    def preview_rows(self, instance: QueryTemplateInstance, state: AggregateQueryState) -> Counter[Row]:
        """Return the rows of the stored or the loaded groups. The core thread may be changing the stored ones."""
        groups = self._groups_by_template_instance.get(instance, state.groups_by_key).copy()
        return Counter(row for group in groups.values() for row in group.result_rows)

    def _load_all_groups(self, instance: QueryTemplateInstance, dataset: DatasetView) -> Groups:
        """Evaluate all GROUP BY groups of the query `instance` in the store.

        If there are many, the running totals of each group are only loaded when it first changes.
        """
        if self._reader.selectable_variables and not self.has_only_count_aggregates:
            groups = self._reader.read_groups(instance, None, dataset, with_totals=False)
            if len(groups) > _MAX_GROUPS_TO_PRELOAD_TOTALS or self._aggregate_plan is None:
                return groups
        return self._read_groups_with_totals(instance, None, dataset)

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Update the aggregates whose solutions a write changed, and return each affected query's result change."""
        added_solutions, removed_solutions = self.changed_row_finder.after_write(delta, dataset)
        changes = {}
        for instance, groups in self._group_changed_solutions(added_solutions, removed_solutions).items():
            if instance not in self._groups_by_template_instance:
                deferred = self._changes_while_loading.setdefault(instance, {})
                for key, solutions in groups.items():
                    deferred.setdefault(key, Counter()).update(solutions)
                continue
            change = self._update_groups(instance, groups, dataset)
            if change:
                changes[instance] = change
        return changes

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe in one line how the query's aggregates are kept up to date, for `/explain`."""
        keys = " ".join(map(str, self._reader.group_variables))
        scope = f" per {keys}" if keys else ""
        subject = "counts" if self.has_only_count_aggregates else "aggregates"
        return (
            f"{subject}{scope} are updated from the changed solutions: {self.changed_row_finder.strategy_description}"
        )

    def _group_changed_solutions(
        self, added_solutions: Counter[Row], removed_solutions: Counter[Row]
    ) -> dict[QueryTemplateInstance, dict[GroupByValues, SolutionCountChanges]]:
        """Count the added and removed solutions by the subscribed query and the GROUP BY group that they belong to."""
        changes: dict[QueryTemplateInstance, dict[GroupByValues, SolutionCountChanges]] = {}
        column_indexes = self.changed_row_finder.column_indexes
        # A variable that no solution binds has no column.
        key_indexes = [column_indexes.get(key.value, -1) for key in self._reader.group_variables]
        variables = () if self._aggregate_plan is None else self._aggregate_plan.aggregated_variables
        value_indexes = [column_indexes.get(name, -1) for name in variables]
        for rows, sign in ((added_solutions, 1), (removed_solutions, -1)):
            for row, count in rows.items():
                key = tuple([None if index < 0 else row[index] for index in key_indexes])
                value = tuple([None if index < 0 else row[index] for index in value_indexes])
                for instance in self._template_instance_index.find_instances_for_row(row, column_indexes):
                    changes.setdefault(instance, {}).setdefault(key, Counter())[value] += sign * count
        return changes

    def _update_groups(
        self,
        instance: QueryTemplateInstance,
        changed_groups: dict[GroupByValues, SolutionCountChanges],
        dataset: DatasetView,
    ) -> BindingsDelta:
        stored_groups = self._groups_by_template_instance[instance]
        old_rows = {key: stored_groups[key].result_rows if key in stored_groups else () for key in changed_groups}
        keys_to_evaluate = [
            key
            for key, solutions in changed_groups.items()
            if not self._try_update_running_totals(instance, key, solutions)
        ]
        if keys_to_evaluate:
            stored_groups.update(self._reevaluate_groups(instance, keys_to_evaluate, dataset))
        added: Counter[Row] = Counter()
        removed: Counter[Row] = Counter()
        for key, rows in old_rows.items():
            group = stored_groups[key]
            if group.result_rows != rows:
                added.update(group.result_rows)
                removed.update(rows)
            if not group.result_rows:
                del stored_groups[key]
        return BindingsDelta(instance.column_names, added - removed, removed - added)

    def _try_update_running_totals(
        self, instance: QueryTemplateInstance, key: GroupByValues, solutions: SolutionCountChanges
    ) -> bool:
        """Update a group's aggregates from its changed solutions. Return False if the store must be queried instead."""
        plan, stored_groups = self._aggregate_plan, self._groups_by_template_instance[instance]
        if plan is None:
            return False
        group = stored_groups.get(key)
        if group is None:
            group = stored_groups[key] = plan.empty_group()
        if group.solution_count is None:
            return False
        # Apply additions first, so that no value temporarily appears to be the last one.
        for value, count in sorted(solutions.items(), key=itemgetter(1), reverse=True):
            group.solution_count += count
            if count:
                for totals, term in zip(group.running_totals, value, strict=True):
                    totals.add_or_remove_value(term, count)
        try:
            self._compute_group_row(instance, key, group, plan)
        except StoreEvaluationRequired:
            return False
        return True

    def _compute_group_row(
        self,
        instance: QueryTemplateInstance,
        key: GroupByValues,
        group: StoredAggregateGroup,
        plan: AggregatePlan,
    ) -> None:
        """Compute and store a group's result row from its running totals, or raise StoreEvaluationRequired."""
        if not group.solution_count and self._reader.group_variables:
            group.result_rows = ()
            return
        names = (
            *(key.value for key in self._reader.group_variables),
            *(aggregate.column_name for aggregate in plan.aggregates),
        )
        project = make_row_projector(instance.column_sources, {name: index for index, name in enumerate(names)})
        group.result_rows = (project((*key, *plan.compute_aggregates(group))),)

    def _reevaluate_groups(
        self, instance: QueryTemplateInstance, group_keys: list[GroupByValues], dataset: DatasetView
    ) -> Groups:
        """Query the store for the groups with the GROUP BY values `group_keys`, singly or at once as is cheaper.

        A group that no longer exists has no rows.
        """
        started_at = time.perf_counter()
        if self._reader.can_select_groups and self._cost_model.is_per_key_evaluation_cheaper(len(group_keys)):
            groups = self._read_groups_with_totals(instance, group_keys, dataset)
            self._cost_model.record_per_key_duration(len(group_keys), time.perf_counter() - started_at)
        else:
            groups = self._read_groups_with_totals(instance, None, dataset)
            self._cost_model.record_full_evaluation_duration(time.perf_counter() - started_at)
        return {key: groups.get(key) or StoredAggregateGroup() for key in group_keys}

    def _read_groups_with_totals(
        self, instance: QueryTemplateInstance, group_keys: list[GroupByValues] | None, dataset: DatasetView
    ) -> Groups:
        groups = self._reader.read_groups(instance, group_keys, dataset)
        # A query without GROUP BY has one group even if it has no solutions.
        if not self._reader.group_variables and not groups and self._aggregate_plan is not None:
            groups[()] = self._aggregate_plan.empty_group()
            self._compute_group_row(instance, (), groups[()], self._aggregate_plan)
        return groups
