"""The SPU for ORDER BY with LIMIT or OFFSET, which stores the top rows and a reserve of their successors.

The changed rows of the query without these modifiers, its source query, go into a `RankedWindow`. When removals have
used up the reserve, the top rows are read again with a larger reserve: from the source's SPU if that stores its rows,
as it does for groups, and otherwise from the store.

If a sort key has values that Python cannot compare (`spu/term_order.py`), the store evaluates the query whenever its
source has changed. After twice as many changes each time, the SPU checks whether those values are gone.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from pyoxigraph import Literal

from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Row
from triplewire.broker.sparql.parser import unused_variable_names
from triplewire.spu.analysis.analysis import QueryAnalysis, QueryAnalyzer
from triplewire.spu.analysis.decomposition import Ranking, SourceQuery, format_variables
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.numbers import parse_count
from triplewire.spu.term_order import StoreEvaluationRequired, literal_kind_expression

from .derived import DerivedSpu, LoadedSource
from .ranked_window import RankedWindow, WindowSpec
from .unit import EvaluationStrategy, Spu

_FIRST_RESERVE, _MAX_RESERVE, _RESERVE_GROWTH = 32, 2048, 8


@dataclass(slots=True)
class _RankedQuery:
    """The state of one subscribed query."""

    source: SourceQuery
    evaluated_rows: tuple[Row, ...]  # the results while there is no window
    window: RankedWindow[Row] | None = None
    reserve: int = _FIRST_RESERVE
    changes_without_window: int = 0

    @property
    def rows(self) -> tuple[Row, ...]:
        """The query's results, in order."""
        return self.evaluated_rows if self.window is None else tuple(self.window.items())


class RankingSpu(DerivedSpu):
    """Evaluator that maintains the top rows of queries with ORDER BY, which differ only in constants."""

    evaluation_strategy = EvaluationStrategy.SLICED

    def __init__(self, source: Spu, analyze: QueryAnalyzer, ranking: Ranking) -> None:
        super().__init__(source, analyze)
        self._ranking = ranking
        self._window_spec = WindowSpec(ranking.descending, ranking.start, ranking.end, ranking.is_distinct)
        self._sort_indexes = list(map(ranking.source_columns.index, ranking.sort_columns))
        self._queries: dict[QueryTemplateInstance, _RankedQuery] = {}
        self._changes_while_loading: dict[QueryTemplateInstance, Counter[Row]] = {}

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Stop computing changes for the query `instance`, and drop its rows."""
        super().remove_template_instance(instance)
        self._queries.pop(instance, None)
        self._changes_while_loading.pop(instance, None)

    def load_initial_state(
        self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView
    ) -> tuple[_RankedQuery, LoadedSource | None]:
        """Evaluate the query, and load its top rows or the state of its source, unless they are already stored."""
        if (ranked := self._queries.get(instance)) is not None:
            return ranked, None
        ranked = _RankedQuery(self._find_source_query(query), dataset.evaluate(query).rows)
        if self.source.stores_current_results:
            ranked.reserve = _MAX_RESERVE  # the rows are in memory anyway
            source = self._load_source(ranked.source, instance, dataset)
            self._fill_window(ranked, source.rows, dataset, has_all_rows=True)
            return ranked, source
        self._load_window(instance, ranked, dataset)
        return ranked, None

    def install_initial_state(
        self,
        instance: QueryTemplateInstance,
        state: tuple[_RankedQuery, LoadedSource | None],
        dataset: DatasetView,
    ) -> Bindings:
        """Store the rows from `load_initial_state`, apply the writes since then, and return the current results."""
        if instance not in self._queries:
            ranked, source = state
            deferred_changes = (
                self._changes_while_loading.pop(instance, None)
                if source is None
                else self._install_source(source, instance, dataset)
            )
            if deferred_changes:
                self._apply_source_changes(instance, ranked, deferred_changes, dataset)
            self._queries[instance] = ranked
        return Bindings(self._ranking.columns, self._queries[instance].rows)

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Update the top rows from the changed rows, and return the result change of each affected query."""
        changes = {}
        for instance, source_change in self.source.after_write(delta, dataset).items():
            ranked, counts = self._queries.get(instance), source_change.signed_counts()
            if ranked is None:
                self._changes_while_loading.setdefault(instance, Counter()).update(counts)
            elif change := self._apply_source_changes(instance, ranked, counts, dataset):
                changes[instance] = change
        return changes

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe how the top rows are kept up to date."""
        description = f"the top rows are updated from the changed rows: {self.source.describe_evaluation(analysis)}"
        has_window = [ranked.window is not None for ranked in list(self._queries.values())]
        if all(has_window):
            return description
        reason = "ORDER BY has values of a type, or of a mix of types, that only the store can sort"
        return f"{description}; for some queries, {reason}" if any(has_window) else f"full: {reason}"

    def _apply_source_changes(
        self,
        instance: QueryTemplateInstance,
        ranked: _RankedQuery,
        counts: Mapping[Row, int],
        dataset: DatasetView,
    ) -> BindingsDelta:
        changes: Counter[Row] = Counter()
        if ranked.window is None:
            ranked.changes_without_window += 1
        elif self._try_update_window(ranked.window, counts, changes):
            if not ranked.window.is_exhausted:
                return BindingsDelta(self._ranking.columns, +changes, -changes)
            ranked.reserve = min(ranked.reserve * _RESERVE_GROWTH, _MAX_RESERVE)
        changes.subtract(ranked.rows)
        self._reload(instance, ranked, dataset)
        changes.update(ranked.rows)
        return BindingsDelta(self._ranking.columns, +changes, -changes)

    def _try_update_window(
        self, window: RankedWindow[Row], counts: Mapping[Row, int], changes: Counter[Row] | None
    ) -> bool:
        """Add or remove rows of the source. Stop and return False at a row that cannot be compared with the others."""
        width = len(self._ranking.columns)
        try:
            for row, count in counts.items():
                window.update(row[:width], tuple([row[index] for index in self._sort_indexes]), count, changes)
        except StoreEvaluationRequired:
            return False
        return True

    def _reload(self, instance: QueryTemplateInstance, ranked: _RankedQuery, dataset: DatasetView) -> None:
        """Replace a query's rows with the current ones."""
        if ranked.changes_without_window.bit_count() <= 1:
            self._load_window(instance, ranked, dataset)
        if ranked.window is None:
            ranked.evaluated_rows = dataset.evaluate(ranked.source.original).rows

    def _load_window(self, instance: QueryTemplateInstance, ranked: _RankedQuery, dataset: DatasetView) -> None:
        """Give a query a new window with the current top rows, or no window if Python cannot compare its rows."""
        if self.source.stores_current_results:
            results = self.source.initial_results(ranked.source.build(), instance, dataset)
            counts, has_all_rows = results.bag(), True
        else:
            counts, has_all_rows = self._query_top_rows(ranked, dataset)
        self._fill_window(ranked, counts, dataset, has_all_rows=has_all_rows)

    def _fill_window(
        self, ranked: _RankedQuery, counts: Counter[Row], dataset: DatasetView, *, has_all_rows: bool
    ) -> None:
        # Rows that tie keep the order in which they are added, so start with those that are already in the results.
        positions, width = {row: index for index, row in enumerate(ranked.rows)}, len(self._ranking.columns)
        ordered_counts = dict(sorted(counts.items(), key=lambda item: positions.get(item[0][:width], math.inf)))
        ranked.window, window = None, RankedWindow[Row](self._window_spec, ranked.reserve)
        if self._try_update_window(window, ordered_counts, None):
            with suppress(StoreEvaluationRequired):
                if not has_all_rows:
                    window.mark_incomplete(self._query_literal_kinds(ranked.source, dataset))
                ranked.window, ranked.evaluated_rows, ranked.changes_without_window = window, (), 0

    def _query_top_rows(self, ranked: _RankedQuery, dataset: DatasetView) -> tuple[Counter[Row], bool]:
        """Return the source's rows up to the end of the reserve, and whether those are all its rows."""
        ranking, limit = self._ranking, self._ranking.end + ranked.reserve
        keys = zip(ranking.sort_columns, ranking.descending, strict=True)
        modifiers = (
            f"ORDER BY {' '.join(f'DESC(?{name})' if descending else f'?{name}' for name, descending in keys)} "
            f"LIMIT {limit}"
        )
        if not ranking.is_distinct:
            rows = dataset.evaluate(ranked.source.build(modifiers)).rows
            return Counter(rows), len(rows) < limit
        columns = format_variables(ranking.source_columns)
        counted = ranked.source.select_from(f"{columns} (COUNT(*) AS ?{ranking.spare_variable})")
        rows = dataset.evaluate(counted.build(f"GROUP BY {columns} {modifiers}")).rows
        return Counter({row[:-1]: parse_count(row[-1]) for row in rows}), len(rows) < limit

    def _query_literal_kinds(self, source: SourceQuery, dataset: DatasetView) -> list[list[str]]:
        names = unused_variable_names("kind", self._ranking.source_columns)
        columns = " ".join(f"({literal_kind_expression(key)} AS ?{next(names)})" for key in self._ranking.sort_columns)
        rows = dataset.evaluate(source.select_from(f"DISTINCT {columns}").build()).rows
        return [[kind.value for kind in row if isinstance(kind, Literal)] for row in rows]
