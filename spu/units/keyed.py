"""Finds the added and removed rows of a query by evaluating it only for the key values of the changed quads.

A changed quad that matches one of the query's patterns agrees on some variables with all rows that it can
change, or leads
to such a variable by lookup. These variables are the keys (`spu/analysis/algebra.py`). The query is evaluated
with their
values substituted, before and after the write, and the two bags are compared. If a matched pattern has no
keys, or there are
so many values that it would be slower, the whole query is evaluated twice instead.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Mapping
from functools import lru_cache, partial

from pyoxigraph import Variable

from triplewire.broker.model import Dataset, QuadDelta, Row, Term
from triplewire.spu.analysis.analysis import Analysis

from .reached import TooFar, keys_of
from .unit import Strategy

Keys = dict[Variable, Term]

# The search for key values stops here, because evaluating that many would take seconds.
_MOST_KEYS = 20_000
WHOLE_IN_KEYS = 1000
_LATEST_SAMPLE_WEIGHT = 0.2  # in the moving average of the costs


class KeyedRows:
    """Row finder that evaluates a query for the changed key values. Between writes it stores only timing statistics."""

    strategy = Strategy.KEYED

    def __init__(self, analysis: Analysis, full_cost_in_keys: int = WHOLE_IN_KEYS) -> None:
        keys = dict.fromkeys(key for occurrence in analysis.occurrences for key in occurrence.columns)
        self._analysis = analysis
        query = analysis.asking(tuple(keys))
        self._full_query = query
        self._query_for_keys = lru_cache(maxsize=None)(
            partial(analysis.restricted, query)
        )  # by the substituted keys
        first_subject = analysis.occurrences[0].subject if analysis.occurrences else None
        is_star = all(
            occurrence.subject == first_subject and first_subject in occurrence.keys
            for occurrence in analysis.occurrences
        )
        self._common_subject = first_subject if isinstance(first_subject, Variable) and is_star else None
        self._costs = Costs(full_cost_in_keys)
        self._keys: list[Keys] | None = None
        self._rows: Counter[Row] = Counter()
        self.places: Mapping[str, int] = {}

    @property
    def words(self) -> str:
        """A description of the keys of each pattern."""
        return self._analysis.explain_rows()

    def before(self, delta: QuadDelta | None, dataset: Dataset) -> None:
        """Find the key values of a delta, and evaluate their rows before the write."""
        self._keys = None if delta is None else self._keys_of(delta, dataset)
        self._rows = self._evaluate(dataset)

    def after(self, delta: QuadDelta | None, dataset: Dataset) -> tuple[Counter[Row], Counter[Row]]:  # noqa: ARG002 - the key values were found before the write
        """Evaluate the same key values after the write, and return the added and the removed rows."""
        old_rows, self._rows = self._rows, Counter()
        new_rows = self._evaluate(dataset)
        return new_rows - old_rows, old_rows - new_rows

    def _keys_of(self, delta: QuadDelta, dataset: Dataset) -> list[Keys] | None:
        """Return the key values to evaluate for a delta, or None if the whole query should be evaluated."""
        distinct_values: dict[tuple[tuple[Variable, Term], ...], Keys] = {}
        try:
            for keys in keys_of(self._analysis, delta, dataset.match, _MOST_KEYS):
                if not keys:
                    return None
                distinct_values[tuple(keys.items())] = keys
                if len(distinct_values) > _MOST_KEYS:
                    return None
        except TooFar:
            return None
        minimal_values = _remove_subsumed(self._reduce_to_subject(distinct_values.values()))
        return minimal_values if self._costs.is_worth(len(minimal_values)) else None

    def _reduce_to_subject(self, key_values: Collection[Keys]) -> list[Keys]:
        """Keep only the subject of each key value, if all patterns have the same subject and several were matched."""
        if self._common_subject is None or len({tuple(keys) for keys in key_values}) == 1:
            return list(key_values)
        return [
            {self._common_subject: term}
            for term in dict.fromkeys(keys[self._common_subject] for keys in key_values)
        ]

    def _evaluate(self, dataset: Dataset) -> Counter[Row]:
        started_at = time.perf_counter()
        bag: Counter[Row] = Counter()
        if self._keys is None:
            results = dataset.evaluate(self._full_query)
            self.places = {name: index for index, name in enumerate(results.vars)}
            bag.update(results.rows)
            self._costs.saw_whole(time.perf_counter() - started_at)
            return bag
        values_by_variables: dict[tuple[Variable, ...], list[Keys]] = {}
        for keys in self._keys:
            values_by_variables.setdefault(tuple(keys), []).append(keys)
        # A row that agrees with several key values counts once. Values for the same variables have no row in
        # common.
        covered: list[tuple[tuple[int, ...], set[tuple[Term, ...]]]] = []
        for variables, values in values_by_variables.items():
            query, accepts_values = self._query_for_keys(variables)
            results = dataset.evaluate(query, values, accepts_values)
            self.places = {name: index for index, name in enumerate(results.vars)}
            for row in results.rows:
                if not any(tuple([row[index] for index in indexes]) in terms for indexes, terms in covered):
                    bag[row] += 1
            key_indexes = tuple(self.places[variable.value] for variable in variables)
            covered.append((key_indexes, {tuple(keys.values()) for keys in values}))
        self._costs.saw_keys(len(self._keys), time.perf_counter() - started_at)
        return bag


def _remove_subsumed(key_values: list[Keys]) -> list[Keys]:
    """Drop each key value that extends another, because its rows are among those of the shorter one."""
    variable_sets = {tuple(keys) for keys in key_values}
    if len(variable_sets) == 1:
        return key_values
    minimal: list[Keys] = []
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


class Costs:
    """Moving averages of evaluation times, for choosing between evaluation by key and full evaluation."""

    def __init__(self, full_cost_in_keys: int = WHOLE_IN_KEYS) -> None:
        """Create the model. Until it has measurements, a full evaluation is assumed to cost `full_cost_in_keys` keys."""
        self._full_cost_in_keys = full_cost_in_keys
        self._seconds_per_key: float | None = None
        self._full_seconds: float | None = None

    def is_worth(self, key_count: int) -> bool:
        """Check whether evaluating `key_count` key values is cheaper than one full evaluation."""
        if self._full_seconds is None or self._seconds_per_key is None:
            return key_count <= self._full_cost_in_keys
        return key_count * self._seconds_per_key <= self._full_seconds

    def saw_keys(self, key_count: int, seconds: float) -> None:
        """Record the duration of an evaluation of `key_count` key values."""
        if key_count:
            self._seconds_per_key = _moving_average(self._seconds_per_key, seconds / key_count)

    def saw_whole(self, seconds: float) -> None:
        """Record the duration of a full evaluation."""
        self._full_seconds = _moving_average(self._full_seconds, seconds)


def _moving_average(average: float | None, sample: float) -> float:
    return sample if average is None else average + _LATEST_SAMPLE_WEIGHT * (sample - average)
