"""The SPU for queries whose rows must be stored, because two evaluations can differ, but which have no running totals.

An example is the latest value of each sensor, with MAX in a sub-SELECT. The rows are stored like groups, by the value
of one key variable, and the store evaluates the keys that a write affects.
"""

from __future__ import annotations

from collections import Counter

from pyoxigraph import Variable

from triplewire.broker.errors import TimeBudgetExceeded
from triplewire.broker.model import BindingsDelta, DatasetView, QuadDelta, Row
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.lookups.routes import LookupLimitExceeded, find_affected_key_values

from .grouped import AggregateQuerySpu
from .unit import EvaluationStrategy

_MAX_VISITED_TERMS = 200_000  # takes about a tenth of a second


class RowsByKeySpu(AggregateQuerySpu):
    """Evaluator that stores one query's rows by the value of the variable `key`, and reevaluates affected values."""

    def __init__(self, analysis: QueryAnalysis, key: Variable) -> None:
        super().__init__(analysis, (key,), AffectedKeyFinder(analysis, key), ())
        self._key = key

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Evaluate the keys that a write affects, or all keys if its quads are unknown, and return the changes."""
        return self._reevaluate_all_groups(dataset) if delta is None else super().after_write(delta, dataset)

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe in one line how the rows are kept up to date, for `/explain`."""
        return f"rows are stored by {self._key}, and evaluated again for the keys that are found by lookup"

    def _reevaluate_all_groups(self, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Evaluate all subscribed queries from scratch and return their changes, when the changed quads are unknown."""
        changes = {}
        for instance, stored_groups in self._groups_by_template_instance.items():
            new_groups = self._groups_by_template_instance[instance] = self._load_all_groups(instance, dataset)
            before, after = (
                Counter(row for group in groups.values() for row in group.result_rows)
                for groups in (stored_groups, new_groups)
            )
            if change := BindingsDelta.between(instance.column_names, before, after):
                changes[instance] = change
        return changes


class AffectedKeyFinder:
    """Finder of the values of one variable (the key) that identify the result rows a write can change.

    It reports each value as an added row.
    """

    evaluation_strategy = EvaluationStrategy.KEYED
    strategy_description = "found by lookup"

    def __init__(self, analysis: QueryAnalysis, key: Variable) -> None:
        self._query_analysis = analysis
        self._affected_key_values: Counter[Row] = Counter()
        self.column_indexes = {key.value: 0}

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Find the values of the key variable whose rows `delta` can change.

        Raises TimeBudgetExceeded if the search would take too long.
        """
        self._affected_key_values = Counter()
        if delta is None:
            return  # any key can be affected, so `RowsByKeySpu` evaluates all keys
        try:
            key_values = find_affected_key_values(self._query_analysis, delta, dataset.match_quads, _MAX_VISITED_TERMS)
            self._affected_key_values = Counter(dict.fromkeys((tuple(keys.values()) for keys in key_values), 1))
        except LookupLimitExceeded as error:
            raise TimeBudgetExceeded("more rows may have changed than the core has time for") from error

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> tuple[Counter[Row], Counter[Row]]:
        """Return the variable values that `before_write` found as added one-column rows, and no removed rows."""
        return self._affected_key_values, Counter()
