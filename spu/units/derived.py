"""SPUs that derive a query's changes from those of its source query (`spu/analysis/decomposition.py`).

A derived SPU has the same template instances as the SPU of its source, so it is shared whenever that one is.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import cached_property
from typing import Any, NamedTuple

from pyoxigraph import Literal

from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Row
from triplewire.spu.analysis.analysis import QueryAnalysis, QueryAnalyzer
from triplewire.spu.analysis.decomposition import RowMapping, SourceQuery, split_last_step
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.numbers import parse_count
from triplewire.spu.row_queries import RowQuery

from .unit import Spu, order_stored_rows


class LoadedSource(NamedTuple):
    """The state that a source SPU has loaded, and a preview of its rows."""

    state: Any
    rows: Counter[Row]


class DerivedSpu(Spu):
    """Base class of evaluators that apply a last step, such as sorting, to the rows of another evaluator."""

    can_load_results_in_background = True
    stores_current_results = True

    def __init__(self, source: Spu, analyze: QueryAnalyzer) -> None:
        self.source = source
        self._analyze_query = analyze

    def template_instance_for(self, analysis: QueryAnalysis, *, shared: bool) -> QueryTemplateInstance:
        """Return the instance that identifies the query's source query."""
        source_analysis = self._analyze_query(self._find_source_query(analysis.query).build())
        return self.source.template_instance_for(source_analysis, shared=shared)

    def add_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Start computing result changes for the query `instance`."""
        self.source.add_template_instance(instance)

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Stop computing result changes for the query `instance`."""
        self.source.remove_template_instance(instance)

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Let the evaluator of the source query read the dataset before a write."""
        self.source.before_write(delta, dataset)

    def _load_source(self, source: SourceQuery, instance: QueryTemplateInstance, dataset: DatasetView) -> LoadedSource:
        state = self.source.load_initial_state(source.build(), instance, dataset)
        return LoadedSource(state, self.source.preview_rows(instance, state))

    def _install_source(
        self, loaded: LoadedSource, instance: QueryTemplateInstance, dataset: DatasetView
    ) -> Mapping[Row, int]:
        """Install the source's state, and return by how much the count of each row now differs from the preview."""
        results = self.source.install_initial_state(instance, loaded.state, dataset)
        return BindingsDelta.between(results.vars, loaded.rows, results.bag()).signed_counts()

    def _find_source_query(self, query: Query) -> SourceQuery:
        step = split_last_step(self._analyze_query(query))
        assert step is not None, "the SPU was chosen for this query"
        return step.source


class _MappedState(NamedTuple):
    ordered_results: Bindings
    source: LoadedSource
    mapped_rows: Counter[Row]


class RowMappingSpu(DerivedSpu):
    """Evaluator that applies HAVING and the expressions of SELECT to the changed groups of an aggregate query."""

    def __init__(self, source: Spu, analyze: QueryAnalyzer, mapping: RowMapping) -> None:
        super().__init__(source, analyze)
        self.evaluation_strategy = source.evaluation_strategy
        self._mapping = mapping
        variables = [f"?{name}" for name in mapping.source_columns]
        only_picks_columns = not mapping.conditions and set(mapping.expressions) <= set(variables)
        self._picked_indexes = list(map(variables.index, mapping.expressions)) if only_picks_columns else None

    def load_initial_state(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> _MappedState:
        """Load the groups. Also evaluate the client's own query, which validates it and gives the order of its rows."""
        results = dataset.evaluate(query)
        source = self._load_source(self._find_source_query(query), instance, dataset)
        return _MappedState(results, source, self._map_rows(source.rows))

    def preview_rows(self, instance: QueryTemplateInstance, state: _MappedState) -> Counter[Row]:
        """Return the query's rows for the loaded groups."""
        return state.mapped_rows

    def install_initial_state(
        self, instance: QueryTemplateInstance, state: _MappedState, dataset: DatasetView
    ) -> Bindings:
        """Store the groups, and return the query's current results."""
        rows = state.mapped_rows + self._map_rows(self._install_source(state.source, instance, dataset))
        return order_stored_rows(state.ordered_results, rows, self._mapping.source_columns)

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Compute the rows of the changed groups, and return the result change of each affected query."""
        changes = {}
        for instance, source_change in self.source.after_write(delta, dataset).items():
            counts = self._map_rows(source_change.signed_counts())
            if change := BindingsDelta(self._mapping.columns, +counts, -counts):
                changes[instance] = change
        return changes

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe how the groups are kept up to date."""
        return self.source.describe_evaluation(analysis)

    def _map_rows(self, source_counts: Mapping[Row, int]) -> Counter[Row]:
        counts: Counter[Row] = Counter()
        if self._picked_indexes is not None:
            for row, count in source_counts.items():
                counts[tuple([row[index] for index in self._picked_indexes])] += count
            return counts
        for row in self._row_query.evaluate((*row, Literal(count)) for row, count in source_counts.items()):
            counts[row[:-1]] += parse_count(row[-1])
        return counts

    @cached_property  # not built before the store has validated the expressions
    def _row_query(self) -> RowQuery:
        """The query that maps rows of the source. The last column holds each row's count, and passes through."""
        mapping = self._mapping
        projection = " ".join(
            expression if expression == f"?{name}" else f"({expression} AS ?{name})"
            for name, expression in zip(mapping.columns, mapping.expressions, strict=True)
        )
        filters = " ".join(f"FILTER({condition})" for condition in mapping.conditions)
        count = mapping.spare_variable
        return RowQuery(f"SELECT {projection} ?{count} {{ {filters} }}", (*mapping.source_columns, count))
