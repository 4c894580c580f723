"""The core: executes one request at a time, and returns the messages that it causes for subscribers.

An update has four steps:

1. The store plans the update, and calls back with the delta before it writes.
2. The core finds the query groups that the delta can affect (`_find_affected_query_groups`).
3. The store writes the delta atomically.
4. The SPUs of those groups compute their changes, and each becomes one notification per subscription
   (`_notify_query_group`).

Only then does the next request start, unless a remote endpoint is slow to write; the SEPA paper calls this point the
end of processing. If the write fails, nothing has changed and only the sender gets an error. If an SPU fails, its own
subscriptions end with an error and the others continue. If an SPU exceeds the core's time budget, its subscriptions
move to background evaluation (`background/`). The core waits for that only if the query is a trigger's
(`awaited_queries.py`).

The core sends nothing itself. It returns a `CoreRequestOutcome`, which the write queue delivers.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol, TypeAlias

from triplewire.broker.errors import (
    BackgroundPreferred,
    BrokerError,
    CannotRunOnCore,
    EngineError,
    RemoteWritePending,
    RequestTooLarge,
    SubscribeCancelled,
    SubscriptionEvaluationFailed,
    TooManyRowsForCore,
    UpdateAlreadyApplied,
)
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    ClockTick,
    CoreOutputMessage,
    CoreRequest,
    CoreRequestOutcome,
    Failure,
    GraphStoreWrite,
    HistoryEditRequest,
    JournalReplayRequest,
    Notification,
    OffloadedTaskDone,
    OffloadedWork,
    PossibleDatasetChanges,
    QuadCounts,
    QuadDelta,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    SubscribesAbandoned,
    Subscription,
    SubscriptionResumed,
    Unsubscribed,
    UnsubscribeRequest,
    Update,
    UpdateResult,
    WriteDeferred,
)
from triplewire.broker.store.protocol import BeforeWriteCallback, Store
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.tracing import SpanAttribute, Trace
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.mistakes import report_mistake
from triplewire.spu.query_clock import QueryClock
from triplewire.spu.units.unit import EvaluationStrategy, StateUnavailable

from .awaited_queries import AwaitedQueries
from .background import BackgroundQueryCoordinator
from .inline import InlineUpdatePolicy
from .lag_reporter import LagReporter
from .query_group import QueryGroup, ResultChangesWithSubscriptions
from .reevaluation import Reevaluation
from .result_cache import InconsistentCachedResults
from .subscriptions import SubscriptionRegistry

log = logging.getLogger("triplewire.broker.core")

_AddressedMessages: TypeAlias = list[tuple[SubscriberId, CoreOutputMessage]]
_ClientWrite: TypeAlias = Update | GraphStoreWrite
# A write of the store. It takes the callback for step 2, and returns whether it created a graph.
_StoreWriteFunction: TypeAlias = Callable[[Callable[[QuadDelta | PossibleDatasetChanges | None], None]], bool]

# Maximum duration of one tick. Groups that are still due afterwards wait behind other requests.
_MAX_CLOCK_TICK_DURATION_S = 0.02
_MAX_COMPILATION_S = 0.02  # after one request


class RequestExecutor(Protocol):
    """The interface through which the scheduler uses the core, or a wrapper such as the automation."""

    clock: Callable[[], int]  # nanoseconds since 1970

    @property
    def next_clock_tick_at_ns(self) -> int | None:
        """The time at which the next `ClockTick` is needed. Any thread may read it."""

    @property
    def holds_updates(self) -> bool:
        """Whether updates must wait for work that other requests bring about (`held_updates.py`)."""

    def execute_request(self, request: CoreRequest, trace: Trace | None = None) -> CoreRequestOutcome:
        """Execute one request and return its outcome."""

    def try_update_inline(self, update: Update) -> CoreRequestOutcome | None:
        """Apply an update on the calling thread if it is known to be fast. Otherwise change nothing and return None."""


@dataclass(slots=True)
class _PreparedWrite:
    """The state of a write in progress: the client's request, the changed quads if known, and the affected queries."""

    request: _ClientWrite | None
    quad_delta: QuadDelta | None
    affected_groups: list[QueryGroup]
    reevaluations: dict[QueryGroup, Reevaluation | None]


class Core:
    """The single writer of the store, and the owner of all subscriptions. Only one thread may use it at a time.

    Args:
        store: The store to write to.
        subscriptions: The registry of subscriptions.
        background: The evaluator for queries that are too slow for the core. Without it, their subscriptions fail.

    Attributes:
        has_rules_to_compile: Whether clock ticks have yet to finish compiling a new plan. Any thread may read it.
        awaited_queries: The waits for the slow queries of triggers, or None without background evaluation.
    """

    holds_updates = False

    def __init__(
        self,
        store: Store,
        subscriptions: SubscriptionRegistry,
        background: BackgroundQueryCoordinator | None = None,
    ) -> None:
        self._store = store
        self._store_lock = store.store_lock
        self._subscriptions = subscriptions
        self._query_deadline_schedule = subscriptions.query_deadline_schedule
        self.clock = self._query_deadline_schedule.clock
        self.clock_hold = subscriptions.clock_hold
        self._background = background
        self.awaited_queries: AwaitedQueries | None = None
        if background is not None:
            self.awaited_queries = AwaitedQueries(store, background, subscriptions.write_budget)
        self._lag_reporter = LagReporter()
        self._write_checks: list[Callable[[QuadDelta, _ClientWrite], None]] = []
        self._inline_update_policy = InlineUpdatePolicy(store, self._apply_update_on_event_loop)
        # How to finish each slow write, by its future.
        self._pending_remote_writes: dict[object, _StoreWriteFunction] = {}
        # The trace and the start time of the current request.
        self._request_trace: Trace | None = None
        self._request_time_ns = 0
        self.has_rules_to_compile = False

    @property
    def next_clock_tick_at_ns(self) -> int | None:
        """The time at which the core needs its next `ClockTick`, in nanoseconds since 1970. Any thread may read it."""
        if self.has_rules_to_compile or self.clock_hold.needs_release:
            return self._request_time_ns
        return self._query_deadline_schedule.next_deadline_ns

    def execute_request(self, request: CoreRequest, trace: Trace | None = None) -> CoreRequestOutcome:
        """Execute one request and return its outcome. A write records its steps in `trace`.

        Raises:
            BrokerError: The request was rejected, and nothing has changed.
        """
        with self._store_lock:
            self._request_trace = trace
            self._request_time_ns = self.clock()
            outcome = self._attach_background_output(self._dispatch_request(request))
            # Only a core with background evaluation promises publishers a bound on their wait.
            if outcome.update_result is None and self._background is not None:
                self._compile_rules()
            return outcome

    def _compile_rules(self) -> None:
        """Compile the rules of new plans for a moment, and ask for a clock tick if some are left."""
        queue = self._subscriptions.network.compile_queue
        if queue:
            queue.run(_MAX_COMPILATION_S)
        self.has_rules_to_compile = bool(queue)

    def try_update_inline(self, update: Update) -> CoreRequestOutcome | None:
        """Apply an update on the calling thread if it is known to be fast. Otherwise change nothing and return None."""
        return self._inline_update_policy.try_update_on_event_loop(update)

    def execute_write(self, write: Callable[[BeforeWriteCallback], None]) -> CoreRequestOutcome:
        """Execute a write of the broker itself. `write` changes the store, to which it must pass its argument.

        Raises:
            BrokerError: The write failed, and nothing has changed.
        """

        def store_write(before_write: BeforeWriteCallback) -> bool:
            write(before_write)
            return False

        with self._store_lock:
            self._request_trace = None
            self._request_time_ns = self.clock()
            return self._attach_background_output(self._write_and_notify(store_write))

    def refresh_query_group(self, group: QueryGroup) -> CoreRequestOutcome:
        """Notify a group with full evaluation of any changes that have not passed through the core."""
        with self._store_lock:
            self._request_time_ns = self.clock()
            messages = self._notify_after_write(group, None)
            return self._attach_background_output(CoreRequestOutcome(subscriber_messages=tuple(messages)))

    def add_write_check(self, check: Callable[[QuadDelta, _ClientWrite], None]) -> None:
        """Call `check` before each write of a client, with the exact delta and the request. It raises to refuse."""
        self._write_checks.append(check)

    def list_outdated_subscribers(self) -> set[SubscriberId]:
        """Return the subscribers that wait for a background evaluation, and so lack changes of the current dataset."""
        return set() if self._background is None else self._background.list_waiting_subscribers()

    def find_evaluation_strategy(self, spuid: str) -> EvaluationStrategy | None:
        """Return how a subscription is kept current, or None if it does not exist. Any thread may call this."""
        group = self._subscriptions.find_query_group(spuid)
        return None if group is None else group.evaluation_strategy

    def _apply_update_on_event_loop(self, update: Update, policy: InlineUpdatePolicy) -> CoreRequestOutcome:
        self._request_trace = None
        self._request_time_ns = self.clock()
        outcome = self._write_and_notify(partial(self._apply_update, update), update, policy)
        return self._attach_background_output(outcome)

    def _attach_background_output(self, outcome: CoreRequestOutcome) -> CoreRequestOutcome:
        if self._background is None:
            return outcome
        assert self.awaited_queries is not None
        self.awaited_queries.finish_evaluations()
        results = self._background.collect_messages_and_tasks()
        if self._lag_reporter.subscribers:
            results = self._lag_reporter.add_reports(results, self._background)
        return outcome if results is None else replace(outcome, follow_up=results)

    def _dispatch_request(self, request: CoreRequest) -> CoreRequestOutcome:  # noqa: C901 - one case for each request
        match request:
            case Update():
                return self._write_and_notify(partial(self._apply_update, request), request)
            case GraphStoreWrite():
                return self._write_and_notify(partial(self._store.write_graph, request), request)
            case JournalReplayRequest():
                return self._write_and_notify(partial(self._apply_replicated_delta, request))
            case HistoryEditRequest():
                sequence = self._store.write_history_edit(request.text)
                return CoreRequestOutcome(UpdateResult(0, False, QuadDelta(frozenset(), frozenset()), sequence))
            case SubscribeRequest():
                return self._subscribe(request)
            case SubscribesAbandoned():
                return self._drop_cancelled_subscribes()
            case UnsubscribeRequest():
                return self._unsubscribe(request)
            case SubscriberLeft():
                return self._remove_subscriber(request)
            case OffloadedTaskDone():
                return self._finish_offloaded_task(request.task)
            case ClockTick():
                return self._update_time_dependent_queries(request)

    def _finish_offloaded_task(self, task: OffloadedWork | Future[bool]) -> CoreRequestOutcome:
        """Complete a slow write to a remote store, or take over the results of a finished background evaluation."""
        if isinstance(task, Future):
            return self._write_and_notify(self._pending_remote_writes.pop(task))
        assert self._background is not None, "only background evaluation creates tasks"
        self._background.finish_task(task)
        self._lag_reporter.invalidate()
        return CoreRequestOutcome()

    # --- writes -------------------------------------------------------------------------------------------------

    def _apply_update(self, update: Update, before_write: Callable[..., None]) -> bool:
        self._store.apply_update(update, before_write)
        return False  # Only a Graph Store write reports that it created a graph.

    def _apply_replicated_delta(self, change: JournalReplayRequest, before_write: Callable[..., None]) -> bool:
        self._store.apply_replicated_delta(change, before_write)
        return False

    def _write_and_notify(
        self,
        store_write: _StoreWriteFunction,
        request: _ClientWrite | None = None,
        inline: InlineUpdatePolicy | None = None,
    ) -> CoreRequestOutcome:
        """Call `store_write` to change the dataset, and return its result with the notifications for subscribers."""
        prepared = _PreparedWrite(request, None, [], {})
        try:
            created_graph = store_write(partial(self._find_affected_query_groups, prepared, inline))
        except RemoteWritePending as remote_write:
            self._pending_remote_writes[remote_write.future] = remote_write.finish_callback
            return CoreRequestOutcome(remote_write_future=remote_write.future)
        except WriteDeferred as deferred:
            return CoreRequestOutcome(UpdateResult(deferral=deferred.deferral))
        except UpdateAlreadyApplied as receipt:
            sequence = None if self._store.last_sequence_number is None else receipt.journal_sequence_number
            no_delta = QuadDelta(frozenset(), frozenset())
            return CoreRequestOutcome(
                UpdateResult(
                    0,
                    receipt.was_graph_created,
                    no_delta,
                    sequence,
                    was_already_applied=True,
                    created_graph_iri=receipt.created_graph_iri,
                    earlier_quad_counts=None if receipt.quad_counts is None else QuadCounts(*receipt.quad_counts),
                )
            )
        delta = prepared.quad_delta
        trace = self._request_trace
        if trace is not None:
            trace.end_span("commit", **_delta_span_attributes(delta))
        messages: _AddressedMessages = []
        try:
            self._subscriptions.begin_write(delta, self._store)
            for group in prepared.affected_groups:
                group_messages = self._notify_after_write(group, delta, prepared.reevaluations.get(group))
                messages += group_messages
                if trace is not None:
                    strategy, form = group.metric_labels
                    trace.end_span("unit", followed=strategy, form=form, messages=len(group_messages))
        finally:
            self._subscriptions.end_write()
        if self.clock_hold.held_time is not None or self.clock_hold.needs_release:
            messages += self._advance_held_clocks(prepared.affected_groups)
        sequence = None
        if delta:
            metrics.QUADS_INSERTED.inc(len(delta.inserted))
            metrics.QUADS_DELETED.inc(len(delta.deleted))
            sequence = self._store.last_sequence_number
        outcomes = None if delta is None else delta.element_outcomes
        result = UpdateResult(len(messages), created_graph, delta, sequence, element_outcomes=outcomes)
        return CoreRequestOutcome(result, tuple(messages))

    def _advance_held_clocks(self, groups: list[QueryGroup]) -> _AddressedMessages:
        """Handle the times that a write has made due. The next write could delete them before a tick."""
        messages: _AddressedMessages = []
        for group in groups:
            if group.query_clock is not None and group.query_clock.is_held and group.subscriptions_by_instance:
                messages += self._advance_if_due(group, group.query_clock)
        return messages

    def _find_affected_query_groups(
        self,
        prepared: _PreparedWrite,
        inline: InlineUpdatePolicy | None,
        change: QuadDelta | PossibleDatasetChanges | None,
    ) -> None:
        """Find the subscribed queries that a write can affect. The store calls this just before it writes."""
        trace = self._request_trace
        if trace is not None:
            trace.end_span("plan")
        delta = prepared.quad_delta = None if isinstance(change, PossibleDatasetChanges) else change
        if delta is not None and prepared.request is not None:
            for check in self._write_checks:
                check(delta, prepared.request)
        prepared.affected_groups = self._subscriptions.find_affected_query_groups(change, self._store)
        if inline is not None:
            inline.confirm_or_abandon(prepared.affected_groups)
        elif delta is not None and delta.is_large:
            budget = self._subscriptions.write_budget
            for group in prepared.affected_groups:
                prepared.reevaluations[group] = Reevaluation.try_start(group, delta, self._store, budget)
        if trace is not None:
            trace.end_span("look", units=len(prepared.affected_groups))

    def _notify_after_write(
        self, group: QueryGroup, delta: QuadDelta | None, reevaluation: Reevaluation | None = None
    ) -> _AddressedMessages:
        """Return the notifications that a write causes for the subscriptions that share one query evaluation."""
        if group.spu.evaluation_strategy is EvaluationStrategy.FULL:  # the dataflow starts a turn for each rule
            self._subscriptions.write_budget.start_turn()
        if group.query_clock is not None:
            group.query_clock.advance_unless_deadline_passed(self._request_time_ns)
        compute_changes = group.after_write if reevaluation is None else reevaluation.finish
        messages, errors = self._notify_query_group(group, partial(compute_changes, delta, self._store))
        if errors and self._background is not None:
            for background_group in self._background.move_to_background(group, errors, undo=delta):
                background_group.after_write(delta, self._store)
        return messages

    def _notify_query_group(
        self, group: QueryGroup, compute_changes: Callable[[], ResultChangesWithSubscriptions]
    ) -> tuple[_AddressedMessages, Mapping[QueryTemplateInstance, BrokerError]]:
        """Return the messages for a group's subscribers, and the queries that must move to the background.

        Without background evaluation, the subscriptions to such queries end instead.
        """
        if group.is_awaited and self.awaited_queries is not None:
            compute_changes = partial(self.awaited_queries.compute_changes, group, compute_changes)
        try:
            messages = self._build_notifications(group, compute_changes())
        except Exception as error:  # noqa: BLE001 - a failing SPU must not affect other groups
            if isinstance(error, CannotRunOnCore) and self._background is not None:
                return [], dict.fromkeys(group.subscriptions_by_instance, error.with_traceback(None))
            return self._fail_subscriptions(group.subscriptions, error), {}
        errors = group.spu.take_abandoned_instances()
        if self._background is not None:
            return messages, errors
        for instance, reason in errors.items():
            messages += self._fail_subscriptions(list(group.subscriptions_of_instance(instance)), reason)
        return messages, {}

    def _build_notifications(self, group: QueryGroup, changes: ResultChangesWithSubscriptions) -> _AddressedMessages:
        """Return a notification for each subscription whose results have changed."""
        if not changes:
            return []
        messages: _AddressedMessages = []
        added_count = removed_count = 0
        background = self._background
        defer_change = (
            background.defer_change_while_loading
            if background is not None and background.is_loading_initial_results
            else None
        )
        for instance, change, subscriptions in changes:
            self._subscriptions.result_cache.record_change(group, instance, change)
            added_count += sum(change.added.values()) * len(subscriptions)
            removed_count += sum(change.removed.values()) * len(subscriptions)
            for subscription in subscriptions:
                if defer_change is not None and defer_change(subscription, change):
                    continue
                subscription.last_sequence_number += 1
                notification = Notification(
                    subscription.spuid, subscription.alias, subscription.last_sequence_number, change
                )
                messages.append((subscription.subscriber, notification))
        metrics.ADDED_ROWS_NOTIFIED.inc(added_count)
        metrics.REMOVED_ROWS_NOTIFIED.inc(removed_count)
        return messages

    def _fail_subscriptions(self, subscriptions: list[Subscription], error: Exception) -> _AddressedMessages:
        """End subscriptions whose query has failed, and return the error messages for their subscribers."""
        # A CannotRunOnCore gets here only if the core has no background evaluation to take the query over.
        if isinstance(error, TooManyRowsForCore):
            error = RequestTooLarge("too many rows of the results changed (limits.result_rows)")
        elif isinstance(error, CannotRunOnCore):
            error = RequestTooLarge(error.description)
        client_error = (
            error if isinstance(error, BrokerError) else SubscriptionEvaluationFailed("the subscription's query failed")
        )
        if isinstance(client_error, EngineError):
            log.error("%d subscriptions ended: %s", len(subscriptions), client_error.description, exc_info=error)
        messages: _AddressedMessages = [
            (subscription.subscriber, Failure.for_subscription(subscription, client_error))
            for subscription in subscriptions
            if self._background is None or not self._background.fail_pending_subscribe(subscription, client_error)
        ]
        for subscription in subscriptions:
            self._subscriptions.end_if_exists(subscription.spuid)
        return messages

    # --- the passing of time ------------------------------------------------------------------------------------

    def _update_time_dependent_queries(self, request: ClockTick) -> CoreRequestOutcome:
        """Build notifications for the queries whose results have changed because NOW() has advanced.

        Groups that do not fit into the time limit of one tick wait for the next one.
        """
        if self.clock_hold.needs_release:
            self.clock_hold.release_clocks()
        if request.clock_moved_back:
            self._subscriptions.handle_clock_setback(self._request_time_ns)
        messages: _AddressedMessages = []
        deadline = time.perf_counter() + _MAX_CLOCK_TICK_DURATION_S
        while (
            time.perf_counter() < deadline
            and (group := self._query_deadline_schedule.pop_due_query_group(self._request_time_ns)) is not None
        ):
            assert group.query_clock is not None, "only groups that depend on the clock are scheduled"
            messages += self._advance_if_due(group, group.query_clock)
            group.query_clock.schedule_next_deadline(force=True)
        return CoreRequestOutcome(subscriber_messages=tuple(messages))

    def is_clock_behind(self, spuid: str) -> bool:
        """Check whether a subscription's NOW() is held, or has yet to reach a deadline that has passed."""
        group = self._subscriptions.find_query_group(spuid)
        clock = None if group is None else group.query_clock
        return clock is not None and (clock.is_held or self._is_due(clock))

    def find_new_computed_deadline_ns(self, spuid: str) -> int | None:
        """Return the earliest computed deadline that the latest write to affect a subscription has brought."""
        group = self._subscriptions.find_query_group(spuid)
        return None if group is None else group.spu.first_new_deadline_ns

    def advance_overdue_clock(self, spuid: str) -> CoreRequestOutcome | None:
        """Do the work of the next tick for one subscription. Return None if its clock is not due."""
        group = self._subscriptions.find_query_group(spuid)
        if group is None or group.query_clock is None or not self._is_due(group.query_clock):
            return None
        with self._store_lock:
            messages = self._advance_if_due(group, group.query_clock)
            group.query_clock.schedule_next_deadline(force=True)
            return self._attach_background_output(CoreRequestOutcome(subscriber_messages=tuple(messages)))

    def _is_due(self, clock: QueryClock) -> bool:
        due_at_ns = clock.next_deadline_ns
        return due_at_ns is not None and due_at_ns <= self._request_time_ns

    def _advance_if_due(self, group: QueryGroup, clock: QueryClock) -> _AddressedMessages:
        """Advance a group's NOW() if its next deadline has come, and return the messages that this causes."""
        if not self._is_due(clock):
            return []
        if clock.is_held:
            self.clock_hold.release_early(group)
        try:
            return self._advance_query_group_to_now(group, clock)
        except Exception as error:  # noqa: BLE001 - a failing SPU must not affect other groups
            return self._fail_subscriptions(group.subscriptions, error)

    def _advance_query_group_to_now(self, group: QueryGroup, clock: QueryClock) -> _AddressedMessages:
        """Advance NOW() to the current time for a subscribed query, and return the notifications that this causes."""
        other_deadline_ns = clock.other_deadline_ns
        is_otherwise_due = other_deadline_ns is not None and other_deadline_ns <= self._request_time_ns
        due_timestamps = clock.pop_due_timestamps(self._request_time_ns, self._store)
        previous_ns = clock.now_ns
        clock.set_time(self._request_time_ns)
        if due_timestamps == [] and not is_otherwise_due:  # the due timestamps have been replaced in the meantime
            return []
        compute_changes = partial(group.after_time_passed, due_timestamps, previous_ns, self._store)
        messages, errors = self._notify_query_group(group, compute_changes)
        if errors and self._background is not None:
            self._store.now_ns = previous_ns  # the time of the results that the subscribers have
            for background_group in self._background.move_to_background(group, errors):
                background_group.invalidate_results()
        return messages

    # --- subscriptions ------------------------------------------------------------------------------------------

    def _subscribe(self, request: SubscribeRequest) -> CoreRequestOutcome:
        """Start or resume a subscription. The outcome has no message if the initial results will come later."""
        if request.is_cancelled:
            raise SubscribeCancelled
        if request.reports_lag:
            self._lag_reporter.subscribers.add(request.subscriber)
        resume = request.resume_point
        self._subscriptions.check_capacity(request.subscriber, resume.spuid if resume is not None else None)
        if (
            resume is not None
            and resume.last_sequence_number is not None
            and self._subscriptions.transfer_to_new_connection(request)
        ):
            self._lag_reporter.invalidate()
            resumed = SubscriptionResumed(resume.spuid, request.alias, resume.last_sequence_number)
            return CoreRequestOutcome(subscriber_messages=((request.subscriber, resumed),))
        started = self._try_start_subscription(request)
        if started is None:
            return CoreRequestOutcome()
        subscription, initial_delta = started
        # The replaced subscription ends last. If it ended first, the SPU could drop the state that it has just loaded.
        if resume is not None:
            self._subscriptions.end_if_exists(resume.spuid)
            if self._background is not None:
                self._background.cancel_unneeded_tasks()
        metrics.INITIAL_RESULT_ROWS_NOTIFIED.inc(initial_delta.added.total())
        notification = Notification(
            subscription.spuid, subscription.alias, subscription.last_sequence_number, initial_delta
        )
        return CoreRequestOutcome(subscriber_messages=((request.subscriber, notification),))

    def _try_start_subscription(self, request: SubscribeRequest) -> tuple[Subscription, BindingsDelta] | None:
        """Add a subscription, and return it with its initial results.

        Return None if those are too slow for the core. Background evaluation then has the request.
        """
        try:
            cached = self._subscriptions.result_cache.find(request.query)
        except InconsistentCachedResults as mistake:
            cached = None
            report_mistake(request.query)
            if self._background is not None:
                self._background.correct_results(mistake.entry)
        if cached is not None:
            return self._subscriptions.add(cached.group, cached.instance, request), cached.results
        group, instance = self._subscriptions.find_or_create_query_group(request.query)
        try:
            results = self._try_evaluate_initial_results(group, request, instance)
        except StateUnavailable as error:
            group, instance = self._subscriptions.find_or_create_query_group(request.query, state_error=error)
            results = self._try_evaluate_initial_results(group, request, instance)
        if results is None:
            return None
        subscription = self._subscriptions.add(group, instance, request)
        initial_delta = BindingsDelta.first(results)
        self._subscriptions.cache_initial_results(subscription, initial_delta)
        return subscription, initial_delta

    def _try_evaluate_initial_results(
        self, group: QueryGroup, request: SubscribeRequest, instance: QueryTemplateInstance
    ) -> Bindings | None:
        """Return the current results of a request's query, or pass the request to the background and return None."""
        if self._background is None:
            return group.initial_results(request.query, instance, self._store)
        if self._background.try_share_evaluation(request, group, instance):
            return None
        try:
            with self._background.prefer_background_for(group, is_internal=request.is_internal):
                return group.initial_results(request.query, instance, self._store)
        except StateUnavailable:
            raise
        except CannotRunOnCore as error:
            needs_trial = isinstance(error, BackgroundPreferred) and group.spu.can_load_results_in_background
            self._background.subscribe(request, needs_trial=needs_trial)
            return None

    def _drop_cancelled_subscribes(self) -> CoreRequestOutcome:
        if self._background is not None:
            self._background.drop_cancelled_subscribes()
        return CoreRequestOutcome()

    def _unsubscribe(self, request: UnsubscribeRequest) -> CoreRequestOutcome:
        self._subscriptions.unsubscribe(request.spuid, request.subscriber)
        if self._background is not None:
            self._background.cancel_unneeded_tasks()
        message = request.failure or Unsubscribed(request.spuid)
        return CoreRequestOutcome(subscriber_messages=((request.subscriber, message),))

    def _remove_subscriber(self, request: SubscriberLeft) -> CoreRequestOutcome:
        self._subscriptions.remove_subscriber(request.subscriber, request.resumable_subscription_ids)
        self._lag_reporter.subscribers.discard(request.subscriber)
        if self._background is not None:
            self._background.remove_subscriber(request.subscriber)
        if self.awaited_queries is not None:
            self.awaited_queries.remove_subscriber(request.subscriber)
        return CoreRequestOutcome()


def _delta_span_attributes(delta: QuadDelta | None) -> dict[str, SpanAttribute]:
    """Return the numbers of quads that a write inserted and deleted, as attributes of a trace span."""
    return {} if delta is None else {"inserted": len(delta.inserted), "deleted": len(delta.deleted)}
