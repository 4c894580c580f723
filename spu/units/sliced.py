"""The SPU for ORDER BY one variable with LIMIT, which stores the top rows and a reserve of their successors.

Changes further down the order cost nothing, and when a top row is removed its successor is already known.
Among rows that tie for the last place, the one that subscribers already have stays as long as possible.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from operator import itemgetter
from typing import NamedTuple

from pyoxigraph import Literal

from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, QueryForm, Row
from triplewire.broker.sparql.parser import ParsedSparql
from triplewire.broker.sparql.tree import Select, SortKey, Variable
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import QueryTemplateInstance

from .template import QueryTemplateSpu, make_row_projector
from .top_values import RUNNER_UP_VALUE_COUNT, StoreEvaluationRequired, TopValues, comparable_type_expression
from .unit import ChangedRowFinder, EvaluationStrategy


class OrderedLimit(NamedTuple):
    """The solution modifiers `ORDER BY` one variable and `LIMIT`."""

    sort_variable: str
    is_descending: bool
    limit: int


def split_off_order_by_and_limit(parsed: ParsedSparql[Select]) -> tuple[str, OrderedLimit] | None:
    """Split a query into its text without modifiers and its modifiers, if those are ORDER BY one variable and LIMIT."""
    select = parsed.syntax_tree
    if (
        select.limit is None
        or select.offset is not None
        or select.has_group_by
        or select.having
        or select.has_trailing_values
    ):
        return None
    match select.order_by:
        case [SortKey(Variable(name), descending)]:
            return parsed.text[: select.where_end_offset], OrderedLimit(
                name, descending, int(select.limit.text)
            )
    return None


class OrderedLimitState(NamedTuple):
    """The results of an ORDER BY and LIMIT query at one time, and its top rows including the runners-up.

    The top rows are None if their sort values cannot be compared in Python.
    """

    results: Bindings
    top_rows: TopValues[Row] | None


class OrderedLimitSpu(QueryTemplateSpu):
    """Evaluator that incrementally maintains the results of one query with ORDER BY and LIMIT."""

    stores_current_results = True

    def __init__(
        self,
        query: Query,
        ordered_limit: OrderedLimit,
        unlimited: QueryAnalysis,
        row_finder: ChangedRowFinder,
    ) -> None:
        """Create the evaluator for `query`.

        `unlimited` is the query without ORDER BY and LIMIT but with the sort column. `row_finder` finds its changed
        rows.
        """
        super().__init__(row_finder, (), QueryForm.SELECT)
        self.evaluation_strategy = EvaluationStrategy.SLICED
        self._query = query
        self._order_and_limit = ordered_limit
        order = f"{'DESC' if ordered_limit.is_descending else 'ASC'}(?{ordered_limit.sort_variable})"
        top_rows_text = (
            f"{unlimited.query.sparql} ORDER BY {order} LIMIT {ordered_limit.limit + RUNNER_UP_VALUE_COUNT}"
        )
        self._top_rows_query = replace(unlimited.query, sparql=top_rows_text)
        kind = comparable_type_expression(ordered_limit.sort_variable)
        self._sort_value_types_query = unlimited.with_projection(
            f"(MIN({kind}) AS ?least) (MAX({kind}) AS ?greatest)"
        )
        self._results: Bindings | None = None
        self._top_rows: TopValues[Row] | None = None
        self._changes_while_loading: Counter[Row] = Counter()

    def load_initial_state(
        self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView
    ) -> OrderedLimitState:
        """Evaluate the query and some runner-up rows beyond its LIMIT, unless the results are already stored."""
        if self._results is not None:
            return OrderedLimitState(self._results, None)
        results = dataset.evaluate(query)
        top_rows: TopValues[Row] = TopValues(greatest=self._order_and_limit.is_descending)
        candidates = dataset.evaluate(self._top_rows_query)
        if candidates.rows:
            ((least, greatest),) = dataset.evaluate(self._sort_value_types_query).rows
            if not isinstance(least, Literal) or least != greatest:
                return OrderedLimitState(results, None)
            column_indexes = {name: index for index, name in enumerate(candidates.vars)}
            sort_index, project = (
                column_indexes[self._order_and_limit.sort_variable],
                make_row_projector(instance.column_sources, column_indexes),
            )
            has_all_rows = len(candidates.rows) < self._order_and_limit.limit + RUNNER_UP_VALUE_COUNT
            try:
                cutoff = None if has_all_rows else candidates.rows[-1][sort_index]
                top_rows = TopValues(
                    greatest=self._order_and_limit.is_descending, kind=least.value, cutoff=cutoff
                )
                for row in candidates.rows:
                    top_rows.update_item_count(row[sort_index], project(row), 1)
            except StoreEvaluationRequired:
                return OrderedLimitState(results, None)
        return OrderedLimitState(results, top_rows)

    def install_initial_state(
        self, instance: QueryTemplateInstance, state: OrderedLimitState, dataset: DatasetView
    ) -> Bindings:
        """Store the rows from `load_initial_state`, apply the writes since then, and return the current results."""
        if self._results is None:
            self._results, self._top_rows = state
            deferred_changes, self._changes_while_loading = self._changes_while_loading, Counter()
            if deferred_changes:
                self._results = self._apply_row_changes(instance, deferred_changes, dataset)
        return self._results

    def after_write(
        self, delta: QuadDelta | None, dataset: DatasetView
    ) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Update the top rows with the changed rows, and return the change of the results."""
        row_changes, removed = self.changed_row_finder.after_write(delta, dataset)
        row_changes.subtract(removed)
        if self._results is None:
            self._changes_while_loading.update(row_changes)
            return {}
        if not any(row_changes.values()):  # also covers a row finder that does not know its columns yet
            return {}
        changes = {}
        for instance in self._template_instance_index.find_instances_for_row((), {}):  # there is at most one
            old_results, self._results = (
                self._results,
                self._apply_row_changes(instance, row_changes, dataset),
            )
            change = BindingsDelta.between(old_results.vars, old_results.bag(), self._results.bag())
            if change:
                changes[instance] = change
        return changes

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe how the top rows are kept up to date."""
        return f"the top rows are updated from the changed rows: {super().describe_evaluation(analysis)}"

    def _apply_row_changes(
        self, instance: QueryTemplateInstance, row_changes: Counter[Row], dataset: DatasetView
    ) -> Bindings:
        """Apply added and removed rows to the stored top rows, and return the query's new results.

        If too few runner-up rows are stored, query the store again.
        """
        current_rows = frozenset(() if self._results is None else self._results.rows)
        if self._top_rows is not None:
            column_indexes = self.changed_row_finder.column_indexes
            sort_index, project = (
                column_indexes[self._order_and_limit.sort_variable],
                make_row_projector(instance.column_sources, column_indexes),
            )
            try:
                # Apply additions first, so that no value temporarily appears to be the last one.
                for row, count in sorted(row_changes.items(), key=itemgetter(1), reverse=True):
                    if count:
                        self._top_rows.update_item_count(row[sort_index], project(row), count)
                return Bindings(
                    instance.column_names,
                    tuple(self._top_rows.best_items(self._order_and_limit.limit, current_rows)),
                )
            except StoreEvaluationRequired:
                pass
        self._results = None
        results, self._top_rows = self.load_initial_state(self._query, instance, dataset)
        return results
