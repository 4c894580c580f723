"""The transitions of subscriptions between the core and the background. The package's docstring lists the states."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext

from triplewire.broker.engine.query_group import BackgroundQueryGroup, QueryGroup
from triplewire.broker.engine.result_cache import CachedResults
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import (
    BrokerError,
    CannotRunOnCore,
    EvaluationPostponed,
    EvaluationTooSlow,
    ShuttingDown,
    SubscribeCancelled,
)
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    FollowUp,
    OffloadedWork,
    QuadDelta,
    Query,
    SnapshotPurpose,
    SubscribeRequest,
    SubscriberId,
    Subscription,
)
from triplewire.broker.sparql.texts import summarize_query
from triplewire.spu.instances import UNPARAMETERIZED_QUERY_INSTANCE, QueryTemplateInstance
from triplewire.spu.mistakes import InconsistentState, report_mistake
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.unit import EvaluationStrategy, LoadTimedOut

from .backlog import EvaluationBacklog
from .core_retries import CoreRetries
from .groups import GroupEvaluator
from .loading import InitialResultsLoader
from .replies import Replies
from .task_slots import TaskSlots
from .tasks import BackgroundQueryTask, FullEvaluationTask, InitialResultsTask, SnapshotStore

log = logging.getLogger("triplewire.broker.core")


class BackgroundQueryCoordinator:
    """Coordinator of the subscription queries that are too slow for the core thread and run on snapshots instead.

    Args:
        store: The store that provides snapshots.
        subscriptions: The core's registry of subscriptions.
        timeout_s: The time limit for evaluating one query.
        max_concurrent_tasks: The maximum number of tasks that run at the same time, besides one trial.
        clock: The monotonic clock for the delays before a query returns to the core, in seconds.
    """

    def __init__(
        self,
        store: SnapshotStore,
        subscriptions: SubscriptionRegistry,
        timeout_s: float,
        max_concurrent_tasks: int,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._store = store
        self._subscriptions = subscriptions
        self._backlog = EvaluationBacklog()
        self._stale_awaited_groups: list[BackgroundQueryGroup] = []  # the core evaluates these itself
        self._slots = TaskSlots(max_concurrent_tasks)
        self._replies = Replies()
        self._loader = InitialResultsLoader(store, self._slots, timeout_s)
        self._evaluator = GroupEvaluator(store, subscriptions, self._slots, self._replies, timeout_s)
        self._core_retries = CoreRetries(clock)

    def collect_messages_and_tasks(self) -> FollowUp | None:
        """Start waiting evaluations, and return the messages, responses and tasks created since the last call."""
        if self._backlog:
            self._start_waiting_evaluations()
        if not self._replies.has_output and not self._slots.new_tasks:
            return None
        # The new tasks are about to run on other threads, and the next request may change the dataset.
        self._evaluator.stop_sharing_snapshots()
        return self._replies.take_follow_up(self._slots.take_new_tasks())

    def _start_waiting_evaluations(self) -> None:
        while self._backlog and self._slots.free_thread_count > 0:
            entry = self._backlog.pop_oldest()
            if isinstance(entry, list):
                for request in entry:
                    self._start_subscription(request, SnapshotPurpose.FIRST_RESULTS)
            elif entry.subscriptions_by_instance:
                self._evaluator.start(entry)
        while not self._slots.is_trial_running and (requests := self._backlog.pop_for_trial()):
            for request in requests:
                self._start_subscription(request, SnapshotPurpose.TRIAL)

    def find_awaited_task(self) -> BackgroundQueryTask | None:
        """Start waiting evaluations, and return one that an awaited subscription needs after its initial results."""
        if self._backlog:
            self._start_waiting_evaluations()
        while self._stale_awaited_groups:
            group = self._stale_awaited_groups.pop()
            if group.subscriptions_by_instance:
                self._evaluator.start(group)
            if (task := self._find_started_awaited_task()) is not None:  # so that few snapshots exist at a time
                return task
        return self._find_started_awaited_task()

    def _find_started_awaited_task(self) -> BackgroundQueryTask | None:
        for task in self._slots.awaited_tasks:
            if any(map(self._is_established, task.list_subscriptions())):
                return task
        return None

    def _is_established(self, subscription: Subscription) -> bool:
        return self._subscriptions.has_subscription(subscription.spuid) and not self._replies.is_pending(subscription)

    def finish_task(self, task: OffloadedWork) -> None:
        """Turn the results or the error of a finished background evaluation into messages for its subscribers."""
        if task not in self._slots:  # the core has waited for the task, before the notice of an evaluator thread
            return
        assert isinstance(task, BackgroundQueryTask)
        self._slots.remove(task)
        if isinstance(task, InitialResultsTask):
            self._finish_loading(task)
        else:
            assert isinstance(task, FullEvaluationTask)
            self._finish_full_evaluation(task)

    def list_waiting_subscribers(self) -> set[SubscriberId]:
        """Return the subscribers of the subscriptions for which an evaluation is queued or running."""
        return {subscription.subscriber for subscription in self._list_waiting_subscriptions()}

    def list_outdated_subscriptions(self) -> list[Subscription]:
        """Return the subscriptions that have received results, and wait for an evaluation to make them current."""
        return [each for each in self._list_waiting_subscriptions() if not self._replies.is_pending(each)]

    @property
    def pending_evaluation_count(self) -> int:
        """The number of evaluations that are queued or running."""
        return len(self._backlog) + len(self._slots)

    def _list_waiting_subscriptions(self) -> list[Subscription]:
        queued = [subscription for group in self._backlog.list_groups() for subscription in group.subscriptions]
        return queued + self._evaluator.list_subscriptions() + self._loader.list_subscriptions()

    # --- subscribing and unsubscribing --------------------------------------------------------------------------

    def prefer_background_for(self, group: QueryGroup, *, is_internal: bool = False) -> AbstractContextManager[None]:
        """Return a context in which the store may leave a group's initial results to the background without trying.

        A query that needs full evaluation is tried even if its cost is unknown, because writes will evaluate it too.
        So is the query of an internal request (see `SubscribeRequest`).
        """
        include_unknown = group.spu.can_load_results_in_background and not is_internal
        return self._store.decline_slow_queries(include_unknown=include_unknown)

    def try_share_evaluation(
        self, request: SubscribeRequest, group: QueryGroup, instance: QueryTemplateInstance
    ) -> bool:
        """Let a request wait for an evaluation of its query that is running or queued. Return whether there is one."""
        if self._loader.find_task(group, instance) is not None:
            self._start_subscription(request, SnapshotPurpose.FIRST_RESULTS)
        elif request.query in self._backlog:
            self._backlog.add_request(request)
        else:
            return False
        return True

    def subscribe(self, request: SubscribeRequest, *, needs_trial: bool) -> None:
        """Queue a subscribe request, so that its initial results are evaluated in the background.

        With `needs_trial`, the query may be fast, and is tried briefly while all evaluators are busy.
        """
        self._backlog.add_request(request, needs_trial=needs_trial)

    def _start_subscription(self, request: SubscribeRequest, purpose: SnapshotPurpose) -> None:
        resume, query = request.resume_point, request.query
        try:
            self._subscriptions.check_capacity(request.subscriber, resume.spuid if resume is not None else None)
            group, instance = self._subscriptions.find_or_create_query_group(query)
            task = self._loader.ensure_task(group, instance, query, purpose)
        except BrokerError as error:
            self._replies.refuse(request, error)
            return
        results = background_group = None
        if task is not None:
            subscription = self._subscriptions.add(group, instance, request)
            self._loader.add(subscription, task)
        elif group.evaluation_strategy is EvaluationStrategy.FULL and group.subscriptions_by_instance:
            # The query has returned to the core while the request was queued.
            results = group.spu.delivered_results(instance)
            assert results is not None, "a full evaluation on the core keeps its results"
            subscription = self._subscriptions.add(group, instance, request)
        else:
            background_group = self._subscriptions.find_background_query_group(query)
            if background_group is None:
                reason = group.explain_background_evaluation("its initial results may take long")
                background_group = self._create_background_group(query, self._create_spu(query), reason)
            subscription = self._subscriptions.add(background_group, UNPARAMETERIZED_QUERY_INSTANCE, request)
        self._replies.pending_requests[subscription.spuid] = request
        if background_group is not None:
            background_group.request_evaluation()
        if results is not None:
            self._replies.send_initial_results(subscription, BindingsDelta.first(results))
        # The replaced subscription ends last, because it may be the only other user of the instance being loaded.
        if resume is not None:
            self._subscriptions.end_if_exists(resume.spuid)
            self.cancel_unneeded_tasks()

    def remove_subscriber(self, subscriber: SubscriberId) -> None:
        """Fail a closed connection's queued subscribe requests, and cancel the evaluations that only it needed."""
        for request in self._backlog.remove_requests(lambda request: request.subscriber == subscriber):
            self._replies.refuse(request, _connection_closed_error())
        self.cancel_unneeded_tasks()

    def drop_cancelled_subscribes(self) -> None:
        """Fail the subscribe requests that their clients have cancelled, and stop what only they needed."""
        for request in self._backlog.remove_requests(lambda request: request.is_cancelled):
            self._replies.refuse(request, SubscribeCancelled())
        for spuid, request in list(self._replies.pending_requests.items()):
            if request.is_cancelled:
                self._replies.respond(spuid, SubscribeCancelled())
                self._subscriptions.end_if_exists(spuid)
        self.cancel_unneeded_tasks()

    def cancel_unneeded_tasks(self) -> None:
        """Forget the subscriptions that have ended, and cancel the tasks that no subscription needs any longer."""
        for spuid in list(self._replies.pending_requests):
            if not self._subscriptions.has_subscription(spuid):
                self._replies.respond(spuid, _connection_closed_error())
        self._loader.cancel_unneeded_tasks(self._subscriptions.has_subscription)
        self._evaluator.cancel_unneeded_tasks()

    def fail_pending_subscribe(self, subscription: Subscription, error: BrokerError) -> bool:
        """Fail a subscription's subscribe request with `error` if it is still unanswered. Return whether it was."""
        self._loader.remove(subscription.spuid)
        if not self._replies.is_pending(subscription):
            return False
        self._replies.respond(subscription.spuid, error)
        return True

    # --- from loading to the core -------------------------------------------------------------------------------

    @property
    def is_loading_initial_results(self) -> bool:
        """Whether any subscription is still waiting for a background task to evaluate its initial results."""
        return self._loader.has_waiting_subscriptions

    def defer_change_while_loading(self, subscription: Subscription, change: BindingsDelta) -> bool:
        """Merge a change into the subscription's initial results if they are still loading. Return whether they are."""
        return self._loader.defer_change(subscription, change)

    def _finish_loading(self, task: InitialResultsTask) -> None:
        subscriptions = self._loader.finish_task(task)
        if task.is_short:
            subscriptions = self._end_trial(task, subscriptions)
        if subscriptions:
            self._deliver_initial_results(task, subscriptions)
        task.resume_query_clock()

    def _end_trial(self, task: InitialResultsTask, subscriptions: list[Subscription]) -> list[Subscription]:
        """If a trial was too slow, queue its subscribe requests again. Return the subscriptions that remain."""
        was_too_slow = isinstance(task.error, EvaluationTooSlow)
        if subscriptions:
            self._backlog.record_trial(subscriptions[0].query, was_too_slow=was_too_slow)
        remaining = []
        for subscription in subscriptions:
            if was_too_slow and self._replies.is_pending(subscription):
                self._backlog.add_request(self._replies.pending_requests.pop(subscription.spuid))
                self._subscriptions.end_if_exists(subscription.spuid)
            else:
                remaining.append(subscription)
        self.cancel_unneeded_tasks()
        return remaining

    def _deliver_initial_results(self, task: InitialResultsTask, subscriptions: list[Subscription]) -> None:
        try:
            if task.error is not None:
                raise task.error
            results = task.bring_results_up_to_date(self._store)
        except CannotRunOnCore as error:  # the state is too large, or the core cannot apply the deferred changes
            if isinstance(error, InconsistentState):
                report_mistake(subscriptions[0].query)
            for group in self._move_subscriptions_to_background(subscriptions, None, error):
                group.has_timed_out = isinstance(error, LoadTimedOut) and self._has_only_waiting_clients(group)
                group.request_evaluation()
            return
        except BrokerError as error:
            for subscription in subscriptions:
                self._loader.remove(subscription.spuid)
                self._replies.send_failure(subscription, error)
                self._subscriptions.end_if_exists(subscription.spuid)
            return
        self._subscriptions.cache_initial_results(subscriptions[0], results)
        self._start_on_core([(each, self._loader.remove(each.spuid)) for each in subscriptions], results)

    def _has_only_waiting_clients(self, group: BackgroundQueryGroup) -> bool:
        requests = (self._replies.pending_requests.get(each.spuid) for each in group.subscriptions)
        return all(request is not None and not request.is_internal for request in requests)

    def _start_on_core(
        self, subscriptions: Iterable[tuple[Subscription, NaiveSpu | None]], results: BindingsDelta
    ) -> None:
        """Send current results to new subscriptions, and only the difference to those that return to the core.

        Each returning subscription comes with the results that it has received.
        """
        changes: dict[NaiveSpu, BindingsDelta] = {}
        for subscription, sent_results in subscriptions:
            if sent_results is not None:
                self._core_retries.record_return(subscription.query)
            if self._replies.is_pending(subscription):
                self._replies.send_initial_results(subscription, results)
                continue
            assert sent_results is not None, "an established subscription has come from a background group"
            if sent_results not in changes:
                delivered = sent_results.current_results(self._store)
                changes[sent_results] = BindingsDelta.between(delivered.vars, delivered.bag(), results.added)
            self._replies.send_change([subscription], changes[sent_results])

    # --- to the background --------------------------------------------------------------------------------------

    def correct_results(self, entry: CachedResults) -> None:
        """Evaluate a query whose subscribers have the wrong rows in `entry`, and send them the difference."""
        delivered = Bindings(entry.results.vars, tuple(entry.results.added.elements()))
        subscriptions = list(entry.group.subscriptions_of_instance(entry.instance))
        for group in self._move_subscriptions_to_background(subscriptions, delivered, InconsistentState()):
            group.request_evaluation()
        self.cancel_unneeded_tasks()

    def move_to_background(
        self, group: QueryGroup, reasons: Mapping[QueryTemplateInstance, BrokerError], undo: QuadDelta | None = None
    ) -> list[BackgroundQueryGroup]:
        """Move the subscriptions to some of a group's queries, which are too slow for the core, to the background.

        `reasons` has the error of each such query. Return the new background groups that hold the subscriptions.

        The subscribers have the results of the current dataset, or of the dataset before the delta `undo`. If those
        results can no longer be reconstructed, the subscriptions end. The caller invalidates the returned groups once
        the dataset has changed.
        """
        new_groups = []
        for instance, reason in reasons.items():
            subscriptions = list(group.subscriptions_of_instance(instance))
            delivered = group.spu.delivered_results(instance)
            new_groups += self._move_subscriptions_to_background(subscriptions, delivered, reason)
        groups_without_results = [new for new in new_groups if new.spu.stored_results is None]
        if groups_without_results:
            self._evaluator.reconstruct_delivered_results(groups_without_results, undo)
        # The other groups can be behind the dataset already, so they need an evaluation even if the write fails.
        for new_group in new_groups:
            if new_group not in groups_without_results:
                new_group.request_evaluation()
        self.cancel_unneeded_tasks()
        return new_groups

    def _move_subscriptions_to_background(
        self, subscriptions: Iterable[Subscription], delivered: Bindings | None, reason: BrokerError
    ) -> list[BackgroundQueryGroup]:
        """Move subscriptions to background evaluation, grouped by their query and the results that they already have.

        `delivered` are the results of the subscriptions that are not returning to the core.
        """
        groups: dict[tuple[Query, NaiveSpu | None], BackgroundQueryGroup] = {}
        for subscription in subscriptions:
            query = subscription.query
            sent_results = self._loader.remove(subscription.spuid)
            group = groups.get((query, sent_results))
            if group is None:
                core_group = self._subscriptions.find_query_group(subscription.spuid)
                assert core_group is not None, "the subscription exists"
                explanation = core_group.explain_background_evaluation(reason.description)
                spu = sent_results or self._create_spu(query, delivered)
                group = groups[query, sent_results] = self._create_background_group(query, spu, explanation)
                self._plan_return_to_core(group, reason)
            self._subscriptions.move_to_query_group(subscription, group, UNPARAMETERIZED_QUERY_INSTANCE)
        return list(groups.values())

    def _create_spu(self, query: Query, delivered: Bindings | None = None) -> NaiveSpu:
        return NaiveSpu(self._subscriptions.prepare_full_evaluation(query), delivered)

    def _create_background_group(self, query: Query, spu: NaiveSpu, reason: str) -> BackgroundQueryGroup:
        group = BackgroundQueryGroup(query, spu, self._schedule_evaluation, reason)
        self._subscriptions.register_background_query_group(group)
        return group

    def _schedule_evaluation(self, group: BackgroundQueryGroup) -> None:
        if group.is_awaited and any(map(self._is_established, group.subscriptions)):
            self._stale_awaited_groups.append(group)
        else:
            self._backlog.add_group(group)

    # --- back to the core ---------------------------------------------------------------------------------------

    def _plan_return_to_core(self, group: BackgroundQueryGroup, reason: BrokerError) -> None:
        if isinstance(reason, EvaluationPostponed):
            group.is_postponed = True
            return
        _log_reason(group)
        group.retry_on_core_thread_at = self._core_retries.schedule(group.query)

    def _finish_full_evaluation(self, task: FullEvaluationTask) -> None:
        self._evaluator.finish_task(task)
        for group in task.query_groups:
            if not self._evaluator.deliver(group, task):
                continue
            # A return takes a snapshot, so the groups of a shared task must not all return at once.
            has_thread = group.is_awaited or self._slots.free_thread_count > 0
            if group.subscriptions_by_instance and has_thread and self._is_return_due(group):
                self._return_to_core(group)
            if group.subscriptions_by_instance and not group.has_current_results:
                group.request_evaluation()

    def _is_return_due(self, group: BackgroundQueryGroup) -> bool:
        if group.is_postponed:
            return group.has_current_results
        return self._core_retries.is_due(group.retry_on_core_thread_at)

    def _return_to_core(self, group: BackgroundQueryGroup) -> None:
        """Move a group's subscriptions from background evaluation back to the core thread, if it is fast enough."""
        core_group: QueryGroup = group
        try:
            core_group, instance = self._subscriptions.find_or_create_query_group(group.query, include_background=False)
            # A new query clock does not know the deadlines that have passed since the evaluation.
            if group.is_postponed and group.query_clock is None and isinstance(core_group.spu, NaiveSpu):
                core_group.spu.adopt_results(group.spu)
            task = self._loader.ensure_task(core_group, instance, group.query, SnapshotPurpose.FIRST_RESULTS)
            # Retry delays spread out later tries, but many similar new queries can make their first try at once.
            with nullcontext() if group.retry_on_core_thread_at else self.prefer_background_for(core_group):
                results = core_group.initial_results(group.query, instance, self._store) if task is None else None
        except BrokerError as error:
            reason = core_group.explain_background_evaluation(error.description)
            if reason != group.reason:
                group.reason = reason
                _log_reason(group)
            group.is_postponed = False
            group.retry_on_core_thread_at = self._core_retries.schedule(group.query)
            return
        subscriptions = group.subscriptions
        for subscription in subscriptions:
            self._subscriptions.move_to_query_group(subscription, core_group, instance)
            if task is not None:
                self._loader.add(subscription, task, group.spu)
        if results is not None:
            self._start_on_core([(each, group.spu) for each in subscriptions], BindingsDelta.first(results))


def _log_reason(group: BackgroundQueryGroup) -> None:
    log.info("evaluating in the background, because %s: %s", group.reason, summarize_query(group.query.sparql))


def _connection_closed_error() -> BrokerError:
    return ShuttingDown("the connection was closed")
