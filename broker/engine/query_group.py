"""Query groups: an SPU together with the subscriptions that share it.

The core treats all groups alike. It calls `initial_results` for a new subscription, and `after_write` after each write
that can affect the group. A `QueryGroup` passes these calls to its SPU. A `BackgroundQueryGroup` only notes that its
results are stale, and leaves the evaluation to `background.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias

from triplewire.broker.errors import BackgroundPreferred
from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Subscription, Term
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.explanation import NO_EXACT_DELTAS_REASON
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.pattern_index import AnchoredPattern
from triplewire.spu.query_clock import QueryClock
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.unit import EvaluationStrategy, Spu

# Each change of results, with the template instance and the subscriptions that it applies to.
ResultChangesWithSubscriptions: TypeAlias = list[tuple[QueryTemplateInstance, BindingsDelta, Collection[Subscription]]]


@dataclass(slots=True, weakref_slot=True, eq=False)
class QueryGroup:
    """Subscriptions with equivalent queries, and the one evaluator (SPU) that computes their result changes.

    Attributes:
        sharing_key: The value that all queries of the group have in common.
        spu: The SPU that computes the changes of the results.
        query_analysis: The analysis of the group's first query, or None if queries are not analyzed.
        full_evaluation_reason: The reason why the query is not in the dataflow, if it is not.
        creation_order: A number that is higher for newer groups.
        query_clock: The group's dependence on NOW(), or None if time cannot change its results.
        subscriptions_by_instance: The subscriptions of each template instance, by spuid. Most instances have one
            subscription, which is stored directly: with a million instances, a dictionary for each would take half of
            the memory.
        indexed_patterns: The SPU's `watched_patterns` as they are in the registry's index.
        is_awaited: Whether the group's queries are awaited. Those share no group with other queries.
    """

    sharing_key: Hashable
    spu: Spu
    query_analysis: QueryAnalysis | None = None
    full_evaluation_reason: str = NO_EXACT_DELTAS_REASON
    creation_order: int = 0
    query_clock: QueryClock | None = None
    subscriptions_by_instance: dict[QueryTemplateInstance, Subscription | dict[str, Subscription]] = field(
        default_factory=dict
    )
    indexed_patterns: tuple[AnchoredPattern, ...] = ()
    is_awaited: bool = False

    # --- evaluation ---------------------------------------------------------------------------------------------

    def initial_results(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        """Return the current results of `query` for a new subscriber. Raises BrokerError."""
        if self.query_clock is not None:
            dataset.now_ns = self.query_clock.now_ns
            if self.query_clock.needs_timestamps(is_new_query=instance not in self.subscriptions_by_instance):
                self.query_clock.load_deadlines_from_dataset(query, dataset)
        results = self.spu.initial_results(query, instance, dataset)
        if self.query_clock is not None:
            self.query_clock.schedule_next_deadline()  # the query may have brought computed deadlines
        return results

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> ResultChangesWithSubscriptions:
        """Return each change of query results that a write caused, with the subscriptions to notify of it.

        Raises BrokerError.
        """
        if self.query_clock is not None:
            dataset.now_ns = self.query_clock.now_ns
        changes = self.attach_subscriptions(self.spu.after_write(delta, dataset))
        if self.query_clock is not None and delta is not None:
            self.query_clock.update_deadlines_after_write(delta, dataset)
        return changes

    def after_time_passed(
        self, due_timestamps: Collection[Term] | None, previous_ns: int, dataset: DatasetView
    ) -> ResultChangesWithSubscriptions:
        """Return the changes since the group's clock showed `previous_ns`, like `after_write`.

        `due_timestamps` comes from the clock's `pop_due_timestamps`.
        """
        clock = self.query_clock
        assert clock is not None, "only groups that depend on the clock are scheduled"
        dataset.now_ns = clock.now_ns
        if not clock.has_loaded_dataset_timestamps or clock.now_ns < previous_ns:
            clock.add_deadlines_for_timestamps(clock.read_dataset_timestamps(None, dataset), clock.now_ns)
        timestamps = clock.list_timestamps(dataset) if due_timestamps is None else due_timestamps
        return self.attach_subscriptions(self.spu.after_time_passed(timestamps, previous_ns, dataset))

    def attach_subscriptions(
        self, changes: Mapping[QueryTemplateInstance, BindingsDelta]
    ) -> ResultChangesWithSubscriptions:
        """Return each change of query results with the subscriptions to notify of it."""
        if not changes:
            return []
        return [(instance, change, self.subscriptions_of_instance(instance)) for instance, change in changes.items()]

    # --- subscriptions ------------------------------------------------------------------------------------------

    def add_subscription(self, subscription: Subscription, instance: QueryTemplateInstance) -> None:
        """Add a subscription, and start computing changes for its query `instance` if it is the first to use it."""
        entry = self.subscriptions_by_instance.get(instance)
        if entry is None:
            self.subscriptions_by_instance[instance] = subscription
            self.spu.add_template_instance(instance)
        elif isinstance(entry, dict):
            entry[subscription.spuid] = subscription
        else:
            self.subscriptions_by_instance[instance] = {entry.spuid: entry, subscription.spuid: subscription}

    def remove_subscription(self, spuid: str, instance: QueryTemplateInstance) -> None:
        """Remove a subscription, and stop computing changes for its query `instance` if no other one uses it."""
        entry = self.subscriptions_by_instance[instance]
        if isinstance(entry, dict):
            del entry[spuid]
            if entry:
                return
        del self.subscriptions_by_instance[instance]
        self.spu.remove_template_instance(instance)

    def get_subscription(self, spuid: str, instance: QueryTemplateInstance) -> Subscription:
        """Return the subscription with this ID, which must be in the group."""
        entry = self.subscriptions_by_instance[instance]
        return entry[spuid] if isinstance(entry, dict) else entry

    @property
    def subscriptions(self) -> list[Subscription]:
        """A new list of all subscriptions of the group."""
        return [
            subscription
            for instance in self.subscriptions_by_instance
            for subscription in self.subscriptions_of_instance(instance)
        ]

    def subscriptions_of_instance(self, instance: QueryTemplateInstance) -> Collection[Subscription]:
        """Return the subscriptions to one of the group's queries."""
        entry = self.subscriptions_by_instance[instance]
        return entry.values() if isinstance(entry, dict) else (entry,)

    # --- monitoring ---------------------------------------------------------------------------------------------

    @property
    def evaluation_strategy(self) -> EvaluationStrategy:
        """The way in which the group's results are kept up to date."""
        return self.spu.evaluation_strategy

    @property
    def metric_labels(self) -> tuple[str, str]:
        """The labels for metrics and traces: the evaluation strategy, and the query form in lower case or ""."""
        form = None if self.query_analysis is None else self.query_analysis.form
        return self.evaluation_strategy.value, "" if form is None else form.value.lower()

    def describe_evaluation(self) -> str:
        """Describe in one line how the group's results are kept up to date."""
        return self.spu.describe_evaluation() or f"full: {self.full_evaluation_reason}"

    def explain_background_evaluation(self, cause: str) -> str:
        """Return why one of the group's queries is in the background, given the description of the immediate cause."""
        if self.evaluation_strategy is EvaluationStrategy.FULL:
            return f"it needs full evaluation ({self.full_evaluation_reason}), and {cause}"
        return cause

    @property
    def example_query(self) -> Query | None:
        """The query of any one subscription, or None if there is none or the core thread is just changing them.

        Any thread may read it.
        """
        try:
            entry = next(iter(self.subscriptions_by_instance.values()))
            if isinstance(entry, dict):
                entry = next(iter(entry.values()))
        except (StopIteration, RuntimeError):  # the core thread has just changed the dictionary
            return None
        return entry.query


class BackgroundQueryGroup(QueryGroup):
    """Subscriptions whose query is too slow for the core thread, and is rerun in the background after writes.

    Attributes:
        spu: The SPU that holds the results which the subscribers have. Only background tasks evaluate it.
        has_current_results: Whether no write has affected the group since its latest evaluation was started.
        is_evaluation_scheduled: Whether an evaluation is waiting or running.
        retry_on_core_thread_at: The monotonic time after which the core tries to evaluate the query again.
        reason: Why the query is in the background, as a clause that follows "because".
        is_postponed: Whether the query is not slow, and returns to the core once its results are current.
        has_timed_out: Whether the group's clients have already waited for limits.query_s, and have no results yet.
    """

    spu: NaiveSpu

    def __init__(
        self, query: Query, spu: NaiveSpu, schedule_evaluation: Callable[[BackgroundQueryGroup], None], reason: str
    ) -> None:
        """Create a group for the subscribers of `query`.

        It calls `schedule_evaluation` whenever the query must be evaluated.
        """
        super().__init__(object(), spu)  # a unique key, as one query can have several background groups
        self.query = query
        self._schedule_evaluation = schedule_evaluation
        self.has_current_results = False
        self.is_evaluation_scheduled = False
        self.retry_on_core_thread_at = 0.0
        self.reason = reason
        self.is_postponed = False
        self.has_timed_out = False

    def request_evaluation(self) -> None:
        """Schedule a background evaluation of the query, unless one is already waiting or running."""
        if not self.is_evaluation_scheduled:
            self.is_evaluation_scheduled = True
            self._schedule_evaluation(self)

    def invalidate_results(self) -> None:
        """Mark the results as stale, and schedule an evaluation."""
        self.has_current_results = False
        self.request_evaluation()

    def initial_results(
        self,
        query: Query,
        instance: QueryTemplateInstance,
        dataset: DatasetView,
    ) -> Bindings:
        """Always raise BackgroundPreferred, which tells the caller to get the initial results in the background."""
        raise BackgroundPreferred("the query is evaluated in the background")

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> ResultChangesWithSubscriptions:
        """Schedule an evaluation and return no changes. The subscribers are notified when the evaluation ends."""
        self.invalidate_results()
        if self.query_clock is not None and delta is not None:
            self.query_clock.update_deadlines_after_write(delta, dataset)
        return []

    def after_time_passed(
        self, due_timestamps: Collection[Term] | None, previous_ns: int, dataset: DatasetView
    ) -> ResultChangesWithSubscriptions:
        """Schedule an evaluation, which also reads the timestamps if the clock lacks them, and return no changes."""
        self.invalidate_results()
        return []

    @property
    def evaluation_strategy(self) -> EvaluationStrategy:
        """The way in which the results are kept up to date, which is always background evaluation."""
        return EvaluationStrategy.BACKGROUND

    def describe_evaluation(self) -> str:
        """Return a one-line text which says that the query is evaluated in the background, and why."""
        reason = "the remote store is busy or unavailable" if self.is_postponed else self.reason
        return f"full: in the background, because {reason}; the changes of several updates may arrive as one"
