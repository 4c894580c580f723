"""The SPU that serves all instances of a query template, which are queries that differ only in constants.

A row finder finds the template's added and removed rows once, and an index distributes them to the instances by their
parameter values. A million instances therefore cost one search for changes. Nothing is stored between writes,
except the current value of each ASK. A query that shares with no other is the only instance of itself.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from itertools import chain
from operator import itemgetter
from typing import TypeAlias

from pyoxigraph import Literal, Variable

from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    DatasetView,
    QuadDelta,
    Query,
    QueryForm,
    Row,
    Term,
    new_row_counter,
)
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import QueryTemplateInstance, TemplateInstanceIndex

from .threshold_filter import ThresholdFilter
from .unit import ChangedRowFinder, Spu

# The sources of an instance's columns, and their names.
Projection: TypeAlias = tuple[tuple[Variable | Term, ...], tuple[str, ...]]

_ASK_TRUE_ROW, _ASK_FALSE_ROW = (Literal(True),), (Literal(False),)
_ASK_COLUMNS = ("boolean",)
# If a column is a constant, each instance has its own projection, and interning would only waste memory.
_MAX_INTERNED_PROJECTIONS = 16


class QueryTemplateSpu(Spu):
    """Evaluator that computes the result changes of many SELECT or ASK queries that differ only in constants.

    It is also the base class of the SPUs that store results.
    """

    def __init__(
        self,
        row_finder: ChangedRowFinder,
        parameters: tuple[str, ...],
        form: QueryForm,
        threshold_filter: ThresholdFilter | None = None,
    ) -> None:
        self.changed_row_finder = row_finder
        self._threshold_filter = threshold_filter
        self._filtered_delta: QuadDelta | None = None  # of the write in progress
        self.evaluation_strategy = row_finder.evaluation_strategy
        self.can_load_results_in_background = form is not QueryForm.ASK
        self._query_form = form
        self._template_instance_index = TemplateInstanceIndex(parameters)
        self._interned_projections: dict[Projection, Projection] = {}
        self._cached_row_projector: tuple[object, object, Callable[[Row], Row]] | None = None
        # The query and the current result of each ASK instance.
        self._ask_results: dict[QueryTemplateInstance, tuple[Query, bool]] = {}

    def template_instance_for(self, analysis: QueryAnalysis, *, shared: bool) -> QueryTemplateInstance:
        """Return the constants and columns that distinguish a query from the others that this evaluator serves.

        Unless `shared` is true, the instance has no constants.
        """
        parameterized = analysis.parameterized_query
        if parameterized is None or not shared:
            return QueryTemplateInstance(
                (), *self._intern_projection(analysis.projected_variables, analysis.projected_variables)
            )
        return QueryTemplateInstance(
            parameterized.parameter_values,
            *self._intern_projection(parameterized.column_sources, analysis.projected_variables),
            parameterized.numeric_conditions,
        )

    def _intern_projection(self, columns: tuple[Variable | Term, ...], projected: tuple[Variable, ...]) -> Projection:
        """Return a query's columns and their names, reusing the tuples of earlier queries with the same columns."""
        projection = columns, tuple(variable.value for variable in projected)
        if len(self._interned_projections) < _MAX_INTERNED_PROJECTIONS:
            return self._interned_projections.setdefault(projection, projection)
        return self._interned_projections.get(projection, projection)

    def add_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Start reporting result changes for the query `instance`."""
        self._template_instance_index.add(instance)
        if self._threshold_filter is not None:
            self._threshold_filter.add_instance(instance)

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Stop reporting result changes for the query `instance`."""
        self._template_instance_index.remove(instance)
        self._ask_results.pop(instance, None)

    def initial_results(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        """Evaluate `query` for a new subscriber, and remember the result if it is an ASK."""
        results = super().initial_results(query, instance, dataset)
        if self._query_form is QueryForm.ASK:
            self._ask_results[instance] = query, results.rows == (_ASK_TRUE_ROW,)
        return results

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Read from the dataset, before a write, whatever is needed to find the changed rows afterwards."""
        if self._threshold_filter is not None:
            delta = self._filtered_delta = delta and self._threshold_filter.drop_rejected_quads(delta)
        self.changed_row_finder.before_write(delta, dataset)

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Find the rows that a write changed, and return the result change of each subscribed query that has any."""
        if self._threshold_filter is not None:
            delta, self._filtered_delta = self._filtered_delta, None
        added, removed = self.changed_row_finder.after_write(delta, dataset)
        if not added and not removed:
            return {}
        rows_by_instance = self._assign_rows_to_instances(added, removed)
        if self._query_form is QueryForm.ASK:
            changes = {
                instance: self._update_ask_result(instance, dataset, has_added_rows=rows[0] < len(added))
                for instance, rows in rows_by_instance.items()
            }
        else:
            changes = self._build_result_deltas(rows_by_instance, [*added.items(), *removed.items()], len(added))
        return {instance: change for instance, change in changes.items() if change}

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe how the changed rows are found."""
        return self.changed_row_finder.strategy_description

    def _assign_rows_to_instances(self, *bags: Counter[Row]) -> dict[QueryTemplateInstance, list[int]]:
        """Map each subscribed query to the indexes of the rows that belong to it, numbering across all `bags`."""
        column_indexes, match_row = (
            self.changed_row_finder.column_indexes,
            self._template_instance_index.find_instances_for_row,
        )
        rows_by_instance: dict[QueryTemplateInstance, list[int]] = defaultdict(list)
        for index, row in enumerate(chain(*bags)):
            for instance in match_row(row, column_indexes):
                rows_by_instance[instance].append(index)
        return rows_by_instance

    def _build_result_deltas(
        self,
        rows_by_instance: dict[QueryTemplateInstance, list[int]],
        rows: list[tuple[Row, int]],
        added_count: int,
    ) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Build each subscribed query's added and removed rows from the shared list `rows`.

        The first `added_count` of `rows` were added, and the others removed.

        Instances with the same rows and projection share one delta object, so that it is encoded only once.
        """
        shared_deltas: dict[tuple[int, ...], BindingsDelta] = {}
        deltas = {}
        for instance, row_indexes in rows_by_instance.items():
            key = (id(instance.column_sources), *row_indexes)
            change = shared_deltas.get(key)
            if change is None or change.vars is not instance.column_names:
                project = self._get_row_projector(instance.column_sources)
                added, removed = new_row_counter(), new_row_counter()
                for index in row_indexes:
                    row, count = rows[index]
                    bag, row = added if index < added_count else removed, project(row)
                    bag[row] = bag.get(row, 0) + count
                if not added.keys().isdisjoint(removed.keys()):
                    # Rows that differ only in columns that the instance does not project cancel out.
                    added, removed = added - removed, removed - added
                change = shared_deltas[key] = BindingsDelta(instance.column_names, added, removed)
            deltas[instance] = change
        return deltas

    def _get_row_projector(self, columns: tuple[Variable | Term, ...]) -> Callable[[Row], Row]:
        """Return a function that reduces a changed row to `columns`, reusing the previous function if it still fits."""
        last, column_indexes = self._cached_row_projector, self.changed_row_finder.column_indexes
        if last is None or last[0] is not columns or last[1] is not column_indexes:
            last = self._cached_row_projector = (
                columns,
                column_indexes,
                make_row_projector(columns, column_indexes),
            )
        return last[2]

    def _update_ask_result(
        self, instance: QueryTemplateInstance, dataset: DatasetView, *, has_added_rows: bool
    ) -> BindingsDelta:
        query, old_result = self._ask_results[instance]
        # An added row proves the result true. After removals only, the query must show whether any row is left.
        new_result = has_added_rows or (old_result and dataset.evaluate(query).rows == (_ASK_TRUE_ROW,))
        if new_result == old_result:
            return BindingsDelta(_ASK_COLUMNS, Counter(), Counter())
        self._ask_results[instance] = query, new_result
        old_row, new_row = (_ASK_FALSE_ROW, _ASK_TRUE_ROW) if new_result else (_ASK_TRUE_ROW, _ASK_FALSE_ROW)
        return BindingsDelta(_ASK_COLUMNS, Counter([new_row]), Counter([old_row]))


def make_row_projector(columns: tuple[Variable | Term, ...], column_indexes: Mapping[str, int]) -> Callable[[Row], Row]:
    """Return a function that projects a row to `columns`: variables, which may be unbound, or constants."""
    sources = [
        (column_indexes.get(column.value, -1), None) if isinstance(column, Variable) else (-1, column)
        for column in columns
    ]
    if len(sources) > 1 and all(index >= 0 for index, _ in sources):
        return itemgetter(*(index for index, _ in sources))
    if len(sources) == 1 and sources[0][0] >= 0:
        return itemgetter(slice(sources[0][0], sources[0][0] + 1))
    return lambda row: tuple([term if index < 0 else row[index] for index, term in sources])
