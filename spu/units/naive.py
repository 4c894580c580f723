"""The reference SPU, against which the dataflow is tested: evaluate the query again, and compare the results.

This is SEPA's method with two corrections: results are a bag, in which a row can occur more than once, and blank nodes
are compared by identity.
"""

from __future__ import annotations

from collections import Counter

from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Row
from triplewire.spu.instances import UNPARAMETERIZED_QUERY_INSTANCE, QueryTemplateInstance

from .construct_template import StableBlankNodeConstruct
from .unit import Spu


class NaiveSpu(Spu):
    """Evaluator for any query, which stores the results, reruns the query after each write, and compares them."""

    def __init__(self, query: Query, results: Bindings | None = None) -> None:
        """Create the evaluator for `query`. Pass `results` to continue from results that subscribers already have."""
        self._query = query
        self._stable_blank_node_construct = StableBlankNodeConstruct.from_query(query)
        self._results = results
        self._cached_row_counts: Counter[Row] | None = None  # cache of `_results.bag()`

    @property
    def stored_results(self) -> Bindings | None:
        """The results of the latest evaluation, or None before the first."""
        return self._results

    def adopt_results(self, other: NaiveSpu) -> None:
        """Start from the results of another evaluator of the same query, unless this one has its own."""
        if self._results is None:
            self._results = other.stored_results

    def delivered_results(self, instance: QueryTemplateInstance) -> Bindings | None:
        """Return the results of the latest evaluation."""
        return self._results

    def current_results(self, dataset: DatasetView) -> Bindings:
        """Return the stored results, evaluated only once so that RAND() gives all subscribers the same rows."""
        if self._results is None:
            self._results = self.evaluate(dataset)
        return self._results

    def evaluate_in_full(self, delta: QuadDelta | None, dataset: DatasetView) -> BindingsDelta:
        """Evaluate the query again, store the new results, and return how they differ from the previous ones."""
        old_results, new_results = self._results, self.evaluate(dataset)
        if old_results is not None and new_results.rows == old_results.rows:
            return BindingsDelta(new_results.vars, Counter(), Counter())
        old_bag = self._cached_row_counts or (Counter() if old_results is None else old_results.bag())
        self._results, self._cached_row_counts = new_results, new_results.bag()
        return BindingsDelta.between(new_results.vars, old_bag, self._cached_row_counts)

    def initial_results(
        self,
        query: Query,
        instance: QueryTemplateInstance,
        dataset: DatasetView,
    ) -> Bindings:
        """Return the stored results for a new subscriber."""
        return self.current_results(dataset)

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Evaluate the query again, and return the change of its results if there is one."""
        change = self.evaluate_in_full(delta, dataset)
        return {UNPARAMETERIZED_QUERY_INSTANCE: change} if change else {}

    def evaluate(self, dataset: DatasetView) -> Bindings:
        """Return the results of a new evaluation, without storing them."""
        if self._stable_blank_node_construct is not None:
            return self._stable_blank_node_construct.evaluate(dataset)
        return dataset.evaluate(self._query)
