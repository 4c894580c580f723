"""Finds the added and removed rows of a query by evaluating it only for the key values of the changed quads.

A changed quad that matches one of the query's patterns agrees on some variables with all rows that it can
change, or leads to such a variable by lookup. These variables are the keys (`spu/analysis/algebra.py`). The query is
evaluated with their values substituted, before and after the write, and the two bags are compared. If a matched
pattern has no keys, or there are so many values that it would be slower, the whole query is evaluated twice instead.

A few keys are usually evaluated by lookups (`spu/lookups/evaluator.py`), and others by the store.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache, partial

from pyoxigraph import Variable

from triplewire.broker.model import (
    BindingsDelta,
    DatasetView,
    QuadDelta,
    Row,
    Term,
    new_row_counter,
)
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.lookups.evaluator import LookupEvaluator
from triplewire.spu.lookups.neighbors import NeighborCache
from triplewire.spu.lookups.routes import LookupLimitExceeded, find_affected_key_values

from .unit import EvaluationStrategy

KeyVariableBindings = dict[Variable, Term]

# The search for key values stops here, because evaluating that many would take seconds.
_MAX_KEY_BINDINGS_PER_WRITE = 20_000
DEFAULT_BREAK_EVEN_KEY_COUNT = 1000
_MOVING_AVERAGE_SAMPLE_WEIGHT = 0.2  # in the moving average of the costs


class KeyedChangedRowFinder:
    """Finder of changed rows that evaluates a query before and after a write, only for the affected values.

    Those are the values that the changed quads give the query's key variables. Between writes it stores only timing
    statistics.
    """

    evaluation_strategy = EvaluationStrategy.KEYED

    def __init__(
        self,
        analysis: QueryAnalysis,
        full_cost_in_keys: int = DEFAULT_BREAK_EVEN_KEY_COUNT,
        neighbors: NeighborCache | None = None,
    ) -> None:
        keys = dict.fromkeys(key for occurrence in analysis.triple_patterns for key in occurrence.all_key_variables)
        self._query_analysis = analysis
        query = analysis.select_with_key_columns(tuple(keys))
        self._unrestricted_query = query
        self._neighbors = neighbors
        self._lookups = None if neighbors is None else LookupEvaluator(analysis, query, neighbors)
        self._columns: tuple[str, ...] = ()
        # Cached by the substituted keys.
        self._get_query_for_key_variables = lru_cache(maxsize=None)(
            partial(analysis.reorder_joins_from_variables, query)
        )
        first_subject = analysis.triple_patterns[0].subject if analysis.triple_patterns else None
        is_star = all(
            occurrence.subject == first_subject and first_subject in occurrence.key_variables
            for occurrence in analysis.triple_patterns
        )
        self._common_subject_variable = first_subject if isinstance(first_subject, Variable) and is_star else None
        self._cost_model = EvaluationCostModel(full_cost_in_keys)
        self._affected_key_bindings: list[KeyVariableBindings] | None = None
        self._rows_before_write: Counter[Row] = Counter()
        self.column_indexes: Mapping[str, int] = {}

    @property
    def strategy_description(self) -> str:
        """A description, for `/explain`, of the variables by whose values the changed rows are found."""
        return self._query_analysis.describe_incremental_evaluation()

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Find the variable values whose result rows `delta` can change, and evaluate those rows on the old data."""
        self._affected_key_bindings = None if delta is None else self._find_affected_key_bindings(delta, dataset)
        self._rows_before_write = self._evaluate_affected_rows(dataset)

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> tuple[Counter[Row], Counter[Row]]:
        """Evaluate the rows that `before_write` selected on the new data, and return the added and the removed rows."""
        old_rows, self._rows_before_write = self._rows_before_write, new_row_counter()
        change = BindingsDelta.between((), old_rows, self._evaluate_affected_rows(dataset))
        return change.added, change.removed

    def _find_affected_key_bindings(self, delta: QuadDelta, dataset: DatasetView) -> list[KeyVariableBindings] | None:
        """Return variable bindings that select the rows `delta` can change, or None to evaluate the whole query."""
        distinct_values: dict[tuple[tuple[Variable, Term], ...], KeyVariableBindings] = {}
        try:
            for keys in find_affected_key_values(
                self._query_analysis, delta, dataset.match_quads, _MAX_KEY_BINDINGS_PER_WRITE, self._neighbors
            ):
                if not keys:
                    return None
                distinct_values[tuple(keys.items())] = keys
                if len(distinct_values) > _MAX_KEY_BINDINGS_PER_WRITE:
                    return None
        except LookupLimitExceeded:
            return None
        minimal_values = _remove_subsumed_key_bindings(self._keep_only_subject_bindings(distinct_values.values()))
        return minimal_values if self._cost_model.is_per_key_evaluation_cheaper(len(minimal_values)) else None

    def _keep_only_subject_bindings(self, key_values: Collection[KeyVariableBindings]) -> list[KeyVariableBindings]:
        """Reduce each set of bindings to its subject, if all triple patterns share it and several of them matched."""
        if self._common_subject_variable is None or len({tuple(keys) for keys in key_values}) == 1:
            return list(key_values)
        return [
            {self._common_subject_variable: term}
            for term in dict.fromkeys(keys[self._common_subject_variable] for keys in key_values)
        ]

    def _evaluate_affected_rows(self, dataset: DatasetView) -> Counter[Row]:
        started_at = time.perf_counter()
        bag = new_row_counter()
        if self._affected_key_bindings is None:
            results = dataset.evaluate(self._unrestricted_query)
            self._set_columns(results.vars)
            bag.update(results.rows)
            self._cost_model.record_full_evaluation_duration(time.perf_counter() - started_at)
            return bag
        values_by_variables: dict[tuple[Variable, ...], list[KeyVariableBindings]] = {}
        for keys in self._affected_key_bindings:
            values_by_variables.setdefault(tuple(keys), []).append(keys)
        # A row that agrees with several key values counts once. Values for the same variables have no row in
        # common.
        covered: list[tuple[tuple[int, ...], set[tuple[Term, ...]]]] = []
        for variables, values in values_by_variables.items():
            rows = self._evaluate_keys(variables, values, dataset)
            for indexes, terms in covered:
                rows = [row for row in rows if tuple([row[index] for index in indexes]) not in terms]
            bag.update(rows)
            key_indexes = tuple(self.column_indexes[variable.value] for variable in variables)
            covered.append((key_indexes, {tuple(keys.values()) for keys in values}))
        self._cost_model.record_per_key_duration(len(self._affected_key_bindings), time.perf_counter() - started_at)
        return bag

    def _evaluate_keys(
        self, variables: tuple[Variable, ...], values: list[KeyVariableBindings], dataset: DatasetView
    ) -> Sequence[Row]:
        results = None if self._lookups is None else self._lookups.try_evaluate(values, dataset.match_quads)
        if results is None:
            query, accepts_values = self._get_query_for_key_variables(variables)
            results = dataset.evaluate(query, values, accepts_values)
        self._set_columns(results.vars)
        return results.rows

    def _set_columns(self, columns: tuple[str, ...]) -> None:
        if columns != self._columns:
            self._columns, self.column_indexes = columns, {name: index for index, name in enumerate(columns)}


def _remove_subsumed_key_bindings(key_values: list[KeyVariableBindings]) -> list[KeyVariableBindings]:
    """Drop each set of variable bindings that is a superset of another, because it selects no further rows."""
    variable_sets = {tuple(keys) for keys in key_values}
    if len(variable_sets) == 1:
        return key_values
    minimal: list[KeyVariableBindings] = []
    kept_by_variables: dict[tuple[Variable, ...], set[tuple[Term, ...]]] = {}
    for keys in sorted(key_values, key=len):
        is_subsumed = any(
            all(name in keys for name in variables) and tuple(keys[name] for name in variables) in terms
            for variables, terms in kept_by_variables.items()
        )
        if not is_subsumed:
            minimal.append(keys)
            kept_by_variables.setdefault(tuple(keys), set()).add(tuple(keys.values()))
    return minimal


class EvaluationCostModel:
    """Moving averages of query times, for choosing between evaluating only the affected rows and all rows."""

    def __init__(self, full_cost_in_keys: int = DEFAULT_BREAK_EVEN_KEY_COUNT) -> None:
        """Create the model without any measurements.

        Until it has some, evaluating the whole query is assumed to cost as much as evaluating it for
        `full_cost_in_keys` sets of variable values.
        """
        self._break_even_key_count = full_cost_in_keys
        self._seconds_per_key: float | None = None
        self._full_evaluation_seconds: float | None = None

    def is_per_key_evaluation_cheaper(self, key_count: int) -> bool:
        """Check whether evaluating the query for `key_count` sets of variable values beats evaluating all of it."""
        if self._full_evaluation_seconds is None or self._seconds_per_key is None:
            return key_count <= self._break_even_key_count
        return key_count * self._seconds_per_key <= self._full_evaluation_seconds

    def record_per_key_duration(self, key_count: int, seconds: float) -> None:
        """Record how long it took to evaluate the query for `key_count` sets of variable values."""
        if key_count:
            self._seconds_per_key = _moving_average(self._seconds_per_key, seconds / key_count)

    def record_full_evaluation_duration(self, seconds: float) -> None:
        """Record the duration of a full evaluation."""
        self._full_evaluation_seconds = _moving_average(self._full_evaluation_seconds, seconds)


def _moving_average(average: float | None, sample: float) -> float:
    return sample if average is None else average + _MOVING_AVERAGE_SAMPLE_WEIGHT * (sample - average)
