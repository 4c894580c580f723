"""The SPU that replaces an incremental SPU by full evaluation for as long as that is cheaper.

Searching outward from a changed quad can cost more than the query itself: the quad may be linked to a hub, or a
template may have many rows for constants that no client has subscribed to. `AdaptiveSpu` wraps an incremental SPU and
times it, and `switching.py` decides when to change the method. It also falls back to full evaluation if the incremental
SPU exceeds a limit which the query itself does not, as the top ten of a million groups would.

Each template instance is either in the incremental SPU or fully evaluated. Subscribers do not notice a move, because
the next change is computed from the rows that were delivered to them. Those rows are tracked whenever a new evaluation
could give others (ties in a ranking, sums of doubles), and for small results, so that a failure after the write can be
repaired.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from triplewire.broker.errors import RequestError, RequestTooLarge, TimeBudgetExceeded
from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Row
from triplewire.broker.sparql.parser import parse_query
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import QueryTemplateInstance

from .naive import NaiveSpu
from .switching import SwitchingRule
from .unit import EvaluationStrategy, Spu, order_stored_rows

_MAX_FULLY_EVALUATED_QUERIES = 32  # an SPU with more instances stays incremental
_MAX_SMALL_RESULT_ROWS = 256
_ASSUMED_BACKGROUND_LOAD_S = 0.25
_MAX_FULL_EVALUATION_S = 0.03  # a slower query would soon exceed the core's time budget


@dataclass(slots=True)
class _TrackedQuery:
    query: Query
    columns: tuple[str, ...]
    delivered_rows: Counter[Row] | None


class _LoadedState(NamedTuple):
    query: Query
    incremental_state: Any  # None if the incremental SPU cannot load the query


class AdaptiveSpu(Spu):
    """Evaluator that uses an incremental evaluator, except while evaluating its queries from scratch is cheaper.

    Args:
        incremental: The incremental evaluator, which has no instances yet.
        clock: A function that returns the seconds which the calling thread has worked or waited for queries.
    """

    def __init__(self, incremental: Spu, clock: Callable[[], float]) -> None:
        self.incremental = incremental
        self.evaluation_strategy = incremental.evaluation_strategy
        self.can_load_results_in_background = incremental.can_load_results_in_background
        self.stores_current_results = incremental.stores_current_results
        self._clock = clock
        self._rule = SwitchingRule()
        self._is_switch_due = False
        # The cost so far and the size of the write in progress.
        self._before_write_s = 0.0
        self._quad_count = 0
        self._instance_count = 0
        self._tracked: dict[QueryTemplateInstance, _TrackedQuery] = {}
        self._full_evaluators: dict[QueryTemplateInstance, NaiveSpu] = {}

    # --- template instances and initial results -----------------------------------------------------------------

    def template_instance_for(self, analysis: QueryAnalysis, *, shared: bool) -> QueryTemplateInstance:
        """Return the instance by which the incremental evaluator identifies a query."""
        return self.incremental.template_instance_for(analysis, shared=shared)

    def add_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Start computing result changes for the query `instance`."""
        self._instance_count += 1
        if instance not in self._full_evaluators:
            self.incremental.add_template_instance(instance)
            # The incremental SPU now runs anyway, so it may as well serve all instances.
            self._is_switch_due = bool(self._full_evaluators)

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Stop computing result changes for the query `instance`."""
        self._instance_count -= 1
        self._tracked.pop(instance, None)
        if self._full_evaluators.pop(instance, None) is None:
            self.incremental.remove_template_instance(instance)

    def initial_results(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        """Return the current results of `query` for a new subscriber."""
        if instance in self._full_evaluators:
            return self._order_delivered_rows(query, instance, dataset)
        if instance in self._tracked:
            return self.incremental.initial_results(query, instance, dataset)
        started_at = self._clock()
        try:
            results = self.incremental.initial_results(query, instance, dataset)
        except RequestError:
            if not self.stores_current_results:  # the query itself has failed
                raise
            return self._start_fully_evaluated(query, instance, dataset)
        is_small = len(results.rows) <= _MAX_SMALL_RESULT_ROWS
        self._track(instance, query, results, self._clock() - started_at, with_rows=is_small)
        return results

    def load_initial_state(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> _LoadedState:
        """Load the state of the incremental evaluator, unless it exceeds a limit."""
        try:
            return _LoadedState(query, self.incremental.load_initial_state(query, instance, dataset))
        except RequestError:
            if not self.stores_current_results or instance in self._tracked:
                raise
            return _LoadedState(query, None)

    def install_initial_state(
        self, instance: QueryTemplateInstance, state: _LoadedState, dataset: DatasetView
    ) -> Bindings:
        """Store the state from `load_initial_state`, and return the query's initial results."""
        if self.stores_current_results and instance in self._full_evaluators:
            return self._order_delivered_rows(state.query, instance, dataset)
        if state.incremental_state is None:
            results = self._start_fully_evaluated(state.query, instance, dataset)
            self.incremental.remove_template_instance(instance)
            return results
        results = self.incremental.install_initial_state(instance, state.incremental_state, dataset)
        if instance not in self._tracked:  # unless the SPU stores them, these results lack the latest changes
            self._track(instance, state.query, results, _ASSUMED_BACKGROUND_LOAD_S, with_rows=False)
        return results

    def delivered_results(self, instance: QueryTemplateInstance) -> Bindings | None:
        """Return the rows that the subscribers of `instance` have, if they are tracked."""
        tracked = self._tracked.get(instance)
        if tracked is None or tracked.delivered_rows is None:
            return None
        return Bindings(tracked.columns, tuple(tracked.delivered_rows.elements()))

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe the method that is currently in use."""
        if self.evaluation_strategy is EvaluationStrategy.FULL:
            return "full: currently cheaper than finding the changed rows"
        return self.incremental.describe_evaluation(analysis)

    def _track(
        self,
        instance: QueryTemplateInstance,
        query: Query,
        results: Bindings,
        load_s: float,
        *,
        with_rows: bool,
    ) -> None:
        """Remember what is needed to evaluate a new query fully. An SPU that stores results always needs the rows."""
        if self.stores_current_results or len(self._tracked) < _MAX_FULLY_EVALUATED_QUERIES:
            rows = results.bag() if with_rows or self.stores_current_results else None
            self._tracked[instance] = _TrackedQuery(query, results.vars, rows)
            self._rule.record_load(load_s, len(results.rows))

    def _order_delivered_rows(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        rows = self._tracked[instance].delivered_rows
        assert rows is not None, "the rows of a fully evaluated query are tracked"
        return order_stored_rows(NaiveSpu(query).evaluate(dataset), rows, ())

    def _start_fully_evaluated(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        evaluator = NaiveSpu(query)
        results = evaluator.evaluate(dataset)
        self._tracked[instance] = _TrackedQuery(query, results.vars, results.bag())
        self._full_evaluators[instance] = evaluator
        return results

    # --- writes -------------------------------------------------------------------------------------------------

    @property
    def _has_incremental_instances(self) -> bool:
        return self._instance_count > len(self._full_evaluators)

    @property
    def _can_switch_to_full_evaluation(self) -> bool:
        return not self._full_evaluators and len(self._tracked) == self._instance_count <= _MAX_FULLY_EVALUATED_QUERIES

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Switch to full evaluation if that is due, or else let the incremental evaluator read the old state."""
        self._quad_count = 1 if delta is None else len(delta.inserted) + len(delta.deleted)
        if self._is_switch_due and self._can_switch_to_full_evaluation:
            self._switch_if_full_evaluation_is_cheaper(dataset)
        if not self._has_incremental_instances:
            return
        started_at = self._clock()
        try:
            self.incremental.before_write(delta, dataset)
        except (TimeBudgetExceeded, RequestTooLarge) as error:
            if not self._try_recover(error, self._clock() - started_at):
                raise
        self._before_write_s = self._clock() - started_at

    def after_write(
        self, delta: QuadDelta | None, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        """Return the result change of each affected query, by the method that its instance currently uses."""
        changes = self._compute_incrementally(delta, dataset) if self._has_incremental_instances else {}
        if self._full_evaluators:
            changes = {**changes, **self._compute_fully(dataset)}
        self.evaluation_strategy = (
            self.incremental.evaluation_strategy if self._has_incremental_instances else EvaluationStrategy.FULL
        )
        # Nothing can fail from here on, so the changes will be delivered.
        for instance, change in changes.items():
            tracked = self._tracked.get(instance)
            if tracked is None or tracked.delivered_rows is None:
                continue
            is_needed = self.stores_current_results or instance in self._full_evaluators
            if is_needed or len(tracked.delivered_rows) + len(change.added) <= _MAX_SMALL_RESULT_ROWS:
                change.apply_in_place(tracked.delivered_rows)
            else:
                tracked.delivered_rows = None
        return changes

    def _compute_incrementally(
        self, delta: QuadDelta | None, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        started_at = self._clock() - self._before_write_s
        try:
            changes = self.incremental.after_write(delta, dataset)
        except (TimeBudgetExceeded, RequestTooLarge) as error:
            if not self._try_recover(error, self._clock() - started_at):
                raise
            return {}
        if self._can_switch_to_full_evaluation:
            self._is_switch_due = self._rule.record_incremental_write(
                self._clock() - started_at, self._quad_count, self._instance_count
            )
        return changes

    def _compute_fully(self, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        results = self._resume_incremental_evaluation(dataset) if self._is_switch_due else {}
        started_at = self._clock()
        results |= {instance: evaluator.evaluate(dataset) for instance, evaluator in self._full_evaluators.items()}
        changes = {}
        for instance, new in results.items():
            old_rows = self._tracked[instance].delivered_rows
            assert old_rows is not None, "the rows of a fully evaluated query are tracked"
            if change := BindingsDelta.between(new.vars, old_rows, new.bag()):
                changes[instance] = change
        count = len(self._full_evaluators)
        self._is_switch_due = count > 0 and self._rule.record_full_write(
            self._clock() - started_at, self._quad_count, count
        )
        return changes

    # --- switching ----------------------------------------------------------------------------------------------

    def _switch_if_full_evaluation_is_cheaper(self, dataset: DatasetView) -> None:
        # The first evaluation can take longer than later ones, because a reader process must start or catch up.
        for _ in range(2):
            seconds, results = self._measure_full_evaluation(dataset)
            is_cheaper = seconds < _MAX_FULL_EVALUATION_S and self._rule.is_full_evaluation_cheaper(seconds)
            if is_cheaper or not results:
                break
        self._is_switch_due = False
        if not is_cheaper:
            self._rule.record_slow_measurement(seconds, self._instance_count)
            return
        for tracked, bindings in zip(self._tracked.values(), results, strict=True):
            if tracked.delivered_rows is None:
                tracked.delivered_rows = bindings.bag()
        self._switch_to_full_evaluation()

    def _measure_full_evaluation(self, dataset: DatasetView) -> tuple[float, list[Bindings]]:
        """Evaluate all queries, and return the time and the results.

        Stop early, and guess the time, if that is slow.
        """
        evaluators = [_create_full_evaluator(tracked.query) for tracked in self._tracked.values()]
        started_at, results = self._clock(), []
        with suppress(TimeBudgetExceeded, RequestTooLarge):
            for evaluator in evaluators:
                if self._clock() - started_at > _MAX_FULL_EVALUATION_S:
                    break
                results.append(evaluator.evaluate(dataset))
            else:
                return self._clock() - started_at, results
        return 2 * max(self._clock() - started_at, _MAX_FULL_EVALUATION_S), results

    def _try_recover(self, error: Exception, wasted_s: float) -> bool:
        """Switch to full evaluation after the incremental SPU has exceeded a limit.

        Return False if that cannot help.
        """
        is_promising = isinstance(error, RequestTooLarge) or self._instance_count * self._rule.evaluation_s < wasted_s
        if not (is_promising and self._can_switch_to_full_evaluation):
            return False
        if any(tracked.delivered_rows is None for tracked in self._tracked.values()):
            return False
        self._rule.record_failed_attempt(wasted_s, self._quad_count)
        self._switch_to_full_evaluation()
        return True

    def _switch_to_full_evaluation(self) -> None:
        for instance, tracked in self._tracked.items():
            self.incremental.remove_template_instance(instance)
            self._full_evaluators[instance] = _create_full_evaluator(tracked.query)
        self._rule.start_full_evaluation()
        self._is_switch_due = False

    def _resume_incremental_evaluation(self, dataset: DatasetView) -> dict[QueryTemplateInstance, Bindings]:
        """Move the fully evaluated instances to the incremental SPU as far as possible, and return their results."""
        started_at, results = self._clock(), {}
        self._rule.reset_regret()
        for instance in list(self._full_evaluators):
            self.incremental.add_template_instance(instance)
            evaluator = self._full_evaluators.pop(instance)
            try:
                results[instance] = self.incremental.initial_results(self._tracked[instance].query, instance, dataset)
            except (TimeBudgetExceeded, RequestError):
                self.incremental.remove_template_instance(instance)
                self._full_evaluators[instance] = evaluator
                self._rule.record_failed_attempt(self._clock() - started_at, 1)
                self._rule.start_full_evaluation()
                break
        return results


def _create_full_evaluator(query: Query) -> NaiveSpu:
    """Return an evaluator for a query's rows in any order, because sorting needs a reader process."""
    select = parse_query(query.sparql).syntax_tree
    if select.order_by_text_span is None or select.has_limit_or_offset:
        return NaiveSpu(query)
    start, end = select.order_by_text_span
    return NaiveSpu(replace(query, sparql=f"{query.sparql[:start]} {query.sparql[end:]}"))
