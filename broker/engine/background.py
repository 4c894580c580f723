"""Background evaluation: queries that are too slow for the core run on snapshots, and report back in the core's order.

Either of two things can be slow:

- Only the initial results, as for a simple query with a million rows. The subscription joins an ordinary query group
  immediately, and an `InitialResultsTask` evaluates a snapshot of that instant. Changes that the core computes in the
  meantime are deferred and merged in, so the subscriber receives results that are current when they arrive.
- The changes as well. The subscriptions move to a `BackgroundQueryGroup`, and a `FullEvaluationTask` evaluates the
  whole query whenever a write has affected it. No publisher waits for that, and the changes of several updates can
  arrive as one notification. After a delay, the subscriptions return to the core for another try, even while
  updates continue: they wait for initial results like new ones, and get the difference from the rows that they have.
  The delay doubles each time, until the query has stayed on the core for a while.

With a remote store, a burst of updates or an outage also *postpones* queries that are not slow. Their groups return to
the core without a delay or another evaluation, as soon as their results are current.

This module runs on the core thread and starts no threads. After each request the core calls
`collect_messages_and_tasks`, and the write queue then delivers the messages and runs the new tasks.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import partial

from triplewire.broker.errors import (
    BrokerError,
    CannotRunOnCore,
    EvaluationPostponed,
    EvaluationTooSlow,
    ShuttingDown,
    SubscribeCancelled,
    TooManyRequests,
)
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    CoreOutputMessage,
    Failure,
    FollowUp,
    Notification,
    OffloadedWork,
    QuadDelta,
    Query,
    SnapshotPurpose,
    SubscribeRequest,
    SubscriberId,
    Subscription,
)
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.sparql.texts import summarize_query
from triplewire.spu.instances import UNPARAMETERIZED_QUERY_INSTANCE, QueryTemplateInstance
from triplewire.spu.mistakes import InconsistentState, report_mistake
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.unit import EvaluationStrategy

from .background_tasks import (
    DatasetSnapshot,
    FullEvaluationTask,
    InitialResultsTask,
    SnapshotFactory,
    SnapshotStore,
)
from .backlog import EvaluationBacklog
from .query_group import BackgroundQueryGroup, QueryGroup
from .result_cache import CachedResults
from .subscriptions import SubscriptionRegistry

log = logging.getLogger("triplewire.broker.core")

# Time that a query stays in the background before the core tries it again.
_FIRST_CORE_RETRY_DELAY_S = 2.0
_MAX_CORE_RETRY_DELAY_S = 3600.0
_MIN_HEALTHY_DURATION_S = 30.0  # after this time on the core, the delay starts afresh
_MAX_REMEMBERED_QUERY_BACKOFFS = 1000
# Limits on snapshots that wait for an evaluator thread. Above the first, groups share a snapshot where they can.
_SNAPSHOT_SHARING_THRESHOLD = 8
_MAX_WAITING_SNAPSHOTS = 32


@dataclass(slots=True)
class _CoreRetries:
    """The delays between a slow query's tries on the core thread, and the time of its return if it is there now."""

    backoff: Backoff
    returned_at: float | None = None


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
        self._clock = clock
        self._store = store
        self._subscriptions = subscriptions
        self._timeout_s = timeout_s
        self._max_concurrent_tasks = max_concurrent_tasks
        self._evaluation_backlog = EvaluationBacklog()
        # The running tasks, each with the function that handles its results; and the same tasks by kind.
        self._result_handlers_by_task: dict[OffloadedWork, Callable[[], None]] = {}
        self._initial_results_tasks: set[InitialResultsTask] = set()
        self._full_evaluation_tasks: set[FullEvaluationTask] = set()
        self._trial_task: InitialResultsTask | None = None
        # By spuid: the requests that have no response yet, the tasks for which changes are deferred, and the results
        # of the subscriptions that are returning to the core.
        self._pending_subscribe_requests: dict[str, SubscribeRequest] = {}
        self._loading_task_by_subscription: dict[str, InitialResultsTask] = {}
        self._sent_results_by_subscription: dict[str, NaiveSpu] = {}
        self._retries_by_query: dict[Query, _CoreRetries] = {}
        # Output since the last call of `collect_messages_and_tasks`.
        self._tasks_to_start: list[OffloadedWork] = []
        self._new_tasks_by_snapshot: dict[tuple[bool, int], FullEvaluationTask] = {}
        self._subscribe_responses: list[tuple[SubscribeRequest, Notification | BrokerError]] = []
        self._outgoing_subscriber_messages: list[tuple[SubscriberId, CoreOutputMessage]] = []

    def collect_messages_and_tasks(self) -> FollowUp | None:
        """Start waiting evaluations, and return the messages, responses and tasks created since the last call."""
        if self._evaluation_backlog:
            self._start_waiting_evaluations()
        if not (self._outgoing_subscriber_messages or self._subscribe_responses or self._tasks_to_start):
            return None
        results = FollowUp(
            tuple(self._outgoing_subscriber_messages),
            tuple(self._subscribe_responses),
            tuple(self._tasks_to_start),
        )
        self._outgoing_subscriber_messages = []
        self._subscribe_responses = []
        self._tasks_to_start = []
        self._new_tasks_by_snapshot = {}
        return results

    @property
    def _free_thread_count(self) -> int:
        """The number of further tasks that can run at once. It is negative while tasks wait for a thread."""
        return self._max_concurrent_tasks - len(self._result_handlers_by_task) + (self._trial_task is not None)

    def _start_waiting_evaluations(self) -> None:
        while self._evaluation_backlog and self._free_thread_count > 0:
            entry = self._evaluation_backlog.pop_oldest()
            if isinstance(entry, list):
                for request in entry:
                    self._start_subscription(request, SnapshotPurpose.FIRST_RESULTS)
            elif entry.subscriptions_by_instance:
                self._start_full_evaluation([entry], partial(self._take_current_snapshot, entry))
        while self._trial_task is None and (requests := self._evaluation_backlog.pop_for_trial()):
            for request in requests:
                self._start_subscription(request, SnapshotPurpose.TRIAL)

    def finish_task(self, task: OffloadedWork) -> None:
        """Turn the results or the error of a finished background evaluation into messages for its subscribers."""
        self._result_handlers_by_task.pop(task)()

    def is_lagging(self, spuid: str) -> bool:
        """Check whether the results that a subscription has received can be older than the dataset."""
        return spuid in self._loading_task_by_subscription or isinstance(
            self._subscriptions.find_query_group(spuid), BackgroundQueryGroup
        )

    def list_waiting_subscribers(self) -> set[SubscriberId]:
        """Return the subscribers of the subscriptions for which an evaluation is queued or running."""
        return {subscription.subscriber for subscription in self._list_waiting_subscriptions()}

    def list_outdated_subscriptions(self) -> list[Subscription]:
        """Return the subscriptions that have received results, and wait for an evaluation to make them current."""
        return [
            subscription
            for subscription in self._list_waiting_subscriptions()
            if subscription.spuid not in self._pending_subscribe_requests
        ]

    @property
    def pending_evaluation_count(self) -> int:
        """The number of evaluations that are queued or running."""
        return len(self._evaluation_backlog) + len(self._result_handlers_by_task)

    def _list_waiting_subscriptions(self) -> list[Subscription]:
        groups = self._evaluation_backlog.list_groups()
        groups += [group for task in self._full_evaluation_tasks for group in task.query_groups]
        subscriptions = [subscription for group in groups for subscription in group.subscriptions]
        for task in self._initial_results_tasks:
            subscriptions += task.waiting_subscriptions
        return subscriptions

    def _take_current_snapshot(self, group: BackgroundQueryGroup, check: Callable[[], None]) -> DatasetSnapshot:
        self._store.now_ns = self._subscriptions.query_deadline_schedule.clock()
        if group.query_clock is not None and group.query_clock.is_held:
            self._store.now_ns = group.query_clock.now_ns
        purpose = SnapshotPurpose.FIRST_RESULTS if group.spu.stored_results is None else SnapshotPurpose.REEVALUATION
        return self._store.take_snapshot(check, None, purpose)

    # --- subscribing and unsubscribing --------------------------------------------------------------------------

    def try_share_evaluation(
        self, request: SubscribeRequest, group: QueryGroup, instance: QueryTemplateInstance
    ) -> bool:
        """Let a request wait for an evaluation of its query that is running or queued. Return whether there is one."""
        if self._find_initial_results_task(group, instance) is not None:
            self._start_subscription(request, SnapshotPurpose.FIRST_RESULTS)
        elif request.query in self._evaluation_backlog:
            self._evaluation_backlog.add_request(request)
        else:
            return False
        return True

    def subscribe(self, request: SubscribeRequest, *, needs_trial: bool) -> None:
        """Queue a subscribe request, so that its initial results are evaluated in the background.

        With `needs_trial`, the query may well be short, and is tried briefly while all evaluators are busy.
        """
        self._evaluation_backlog.add_request(request, needs_trial=needs_trial)

    def _start_subscription(self, request: SubscribeRequest, purpose: SnapshotPurpose) -> None:
        resume, query = request.resume_point, request.query
        try:
            self._subscriptions.check_capacity(request.subscriber, resume.spuid if resume is not None else None)
            group, instance = self._subscriptions.find_or_create_query_group(query)
            task = self._ensure_initial_results_task(group, instance, query, purpose)
        except BrokerError as error:
            self._subscribe_responses.append((request, error))
            return
        results = None
        if task is not None:
            subscription = self._subscriptions.add(group, instance, request)
            self._attach_subscription_to_task(subscription, task)
        elif group.evaluation_strategy is EvaluationStrategy.FULL and group.subscriptions_by_instance:
            # The query has returned to the core while the request was queued.
            results = group.spu.delivered_results(instance)
            assert results is not None, "a full evaluation on the core keeps its results"
            subscription = self._subscriptions.add(group, instance, request)
        else:
            background_group = self._subscriptions.find_background_query_group(query) or self._create_background_group(
                query, None, group.explain_background_evaluation("its initial results may take long")
            )
            subscription = self._subscriptions.add(background_group, UNPARAMETERIZED_QUERY_INSTANCE, request)
            background_group.request_evaluation()
        self._pending_subscribe_requests[subscription.spuid] = request
        if results is not None:
            self._send_initial_results(subscription, BindingsDelta.first(results))
        # The replaced subscription ends last, because it may be the only other user of the instance being loaded.
        if resume is not None:
            self._subscriptions.end_if_exists(resume.spuid)
            self.cancel_unneeded_tasks()

    def remove_subscriber(self, subscriber: SubscriberId) -> None:
        """Fail a closed connection's queued subscribe requests, and cancel the evaluations that only it needed."""
        for request in self._evaluation_backlog.remove_requests(lambda request: request.subscriber == subscriber):
            self._subscribe_responses.append((request, _connection_closed_error()))
        self.cancel_unneeded_tasks()

    def drop_cancelled_subscribes(self) -> None:
        """Fail the subscribe requests that their clients have cancelled, and stop what only they needed."""
        for request in self._evaluation_backlog.remove_requests(lambda request: request.is_cancelled):
            self._subscribe_responses.append((request, SubscribeCancelled()))
        for spuid, request in list(self._pending_subscribe_requests.items()):
            if request.is_cancelled:
                self._respond_to_subscribe(spuid, SubscribeCancelled())
                self._sent_results_by_subscription.pop(spuid, None)
                self._subscriptions.end_if_exists(spuid)
        self.cancel_unneeded_tasks()

    def cancel_unneeded_tasks(self) -> None:
        """Forget the subscriptions that have ended, and cancel the tasks that no subscription needs any longer."""
        for spuid in [
            spuid for spuid in self._pending_subscribe_requests if not self._subscriptions.has_subscription(spuid)
        ]:
            self._respond_to_subscribe(spuid, _connection_closed_error())
        for spuid in [
            spuid for spuid in self._loading_task_by_subscription if not self._subscriptions.has_subscription(spuid)
        ]:
            del self._loading_task_by_subscription[spuid]
            self._sent_results_by_subscription.pop(spuid, None)
        for initial_task in self._initial_results_tasks:
            if not self._has_waiting_subscription(initial_task):
                initial_task.abandon()
        for full_task in self._full_evaluation_tasks:
            if not any(group.subscriptions_by_instance for group in full_task.query_groups):
                full_task.abandon()

    def fail_pending_subscribe(self, subscription: Subscription, error: BrokerError) -> bool:
        """Fail a subscription's subscribe request with `error` if it is still unanswered. Return whether it was."""
        spuid = subscription.spuid
        self._loading_task_by_subscription.pop(spuid, None)
        self._sent_results_by_subscription.pop(spuid, None)
        if spuid not in self._pending_subscribe_requests:
            return False
        self._respond_to_subscribe(spuid, error)
        return True

    # --- slow initial results -----------------------------------------------------------------------------------

    @property
    def is_loading_initial_results(self) -> bool:
        """Whether any subscription is still waiting for a background task to evaluate its initial results."""
        return bool(self._loading_task_by_subscription)

    def prefer_background_for(self, group: QueryGroup, *, is_internal: bool = False) -> AbstractContextManager[None]:
        """Return a context in which the store may leave a group's initial results to the background without trying.

        A query that needs full evaluation is tried even if its cost is unknown, because writes will evaluate it too.
        So is the query of an internal request (see `SubscribeRequest`).
        """
        include_unknown = group.spu.can_load_results_in_background and not is_internal
        return self._store.decline_slow_queries(include_unknown=include_unknown)

    def defer_change_while_loading(self, subscription: Subscription, change: BindingsDelta) -> bool:
        """Merge a change into the subscription's initial results if they are still loading. Return whether they are."""
        task = self._loading_task_by_subscription.get(subscription.spuid)
        if task is None:
            return False
        task.defer_result_change(change)
        return True

    def _find_initial_results_task(
        self, group: QueryGroup, instance: QueryTemplateInstance
    ) -> InitialResultsTask | None:
        for task in self._initial_results_tasks:
            if task.evaluates_template_instance(group.spu, instance) and self._has_waiting_subscription(task):
                return task
        return None

    def _ensure_initial_results_task(
        self, group: QueryGroup, instance: QueryTemplateInstance, query: Query, purpose: SnapshotPurpose
    ) -> InitialResultsTask | None:
        """Return the task that evaluates a query's initial results, and start one if there is none.

        Return None if the SPU cannot compute changes before it has the results.
        """
        if not group.spu.can_load_results_in_background:
            return None
        task = self._find_initial_results_task(group, instance)
        if task is None:
            clock = group.query_clock
            if clock is not None:
                self._store.now_ns = clock.now_ns
                if clock.has_loaded_dataset_timestamps and instance in group.subscriptions_by_instance:
                    # The timestamps are known, so time keeps passing for the existing subscribers.
                    clock = None
            task = InitialResultsTask(
                query,
                group.spu,
                instance=instance,
                query_clock=clock,
                take_snapshot=lambda check: self._store.take_snapshot(check, None, purpose),
                timeout_s=self._timeout_s,
            )
            if purpose is SnapshotPurpose.TRIAL:
                task.is_short = True
                self._trial_task = task
            self._initial_results_tasks.add(task)
            self._result_handlers_by_task[task] = partial(self._finish_initial_results_task, task)
            self._tasks_to_start.append(task)
        return task

    def _attach_subscription_to_task(self, subscription: Subscription, task: InitialResultsTask) -> None:
        self._loading_task_by_subscription[subscription.spuid] = task
        task.waiting_subscriptions.append(subscription)

    def _has_waiting_subscription(self, task: InitialResultsTask) -> bool:
        return any(
            self._loading_task_by_subscription.get(subscription.spuid) is task
            for subscription in task.waiting_subscriptions
        )

    def _finish_initial_results_task(self, task: InitialResultsTask) -> None:
        self._initial_results_tasks.remove(task)
        # The task's other subscriptions have ended, or have moved to a background group.
        subscriptions = [
            subscription
            for subscription in task.waiting_subscriptions
            if self._loading_task_by_subscription.get(subscription.spuid) is task
        ]
        if task is self._trial_task:
            subscriptions = self._end_trial(task, subscriptions)
        if subscriptions:
            self._deliver_initial_results(task, subscriptions)
        task.resume_query_clock()

    def _end_trial(self, task: InitialResultsTask, subscriptions: list[Subscription]) -> list[Subscription]:
        """If a trial was too slow, queue its subscribe requests again. Return the subscriptions that remain."""
        self._trial_task = None
        was_too_slow = isinstance(task.error, EvaluationTooSlow)
        if subscriptions:
            self._evaluation_backlog.record_trial(subscriptions[0].query, was_too_slow=was_too_slow)
        remaining = []
        for subscription in subscriptions:
            if was_too_slow and subscription.spuid in self._pending_subscribe_requests:
                self._evaluation_backlog.add_request(self._pending_subscribe_requests.pop(subscription.spuid))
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
                group.request_evaluation()
            return
        except BrokerError as error:
            for subscription in subscriptions:
                self._send_failure(subscription, error)
                self._subscriptions.end_if_exists(subscription.spuid)
            return
        self._subscriptions.cache_initial_results(subscriptions[0], results)
        self._start_on_core_thread(subscriptions, results)

    def _start_on_core_thread(self, subscriptions: Iterable[Subscription], results: BindingsDelta) -> None:
        """Send current results to new subscriptions, and only the difference to those that return to the core."""
        changes: dict[NaiveSpu, BindingsDelta] = {}
        for subscription in subscriptions:
            self._loading_task_by_subscription.pop(subscription.spuid, None)
            spu = self._sent_results_by_subscription.pop(subscription.spuid, None)
            if spu is not None and (retries := self._retries_by_query.get(subscription.query)) is not None:
                retries.returned_at = self._clock()
            if subscription.spuid in self._pending_subscribe_requests:
                self._send_initial_results(subscription, results)
                continue
            assert spu is not None, "an established subscription has come from a background group"
            if spu not in changes:
                delivered = spu.current_results(self._store)
                changes[spu] = BindingsDelta.between(delivered.vars, delivered.bag(), results.added)
            self._notify_subscribers([subscription], changes[spu])

    def correct_results(self, entry: CachedResults) -> None:
        """Evaluate a query whose subscribers have the wrong rows in `entry`, and send them the difference."""
        delivered = Bindings(entry.results.vars, tuple(entry.results.added.elements()))
        subscriptions = list(entry.group.subscriptions_of_instance(entry.instance))
        for group in self._move_subscriptions_to_background(subscriptions, delivered, InconsistentState()):
            group.request_evaluation()
        self.cancel_unneeded_tasks()

    # --- slow changes -------------------------------------------------------------------------------------------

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
            new_groups += self._move_subscriptions_to_background(
                subscriptions, group.spu.delivered_results(instance), reason
            )
        groups_without_results = [new for new in new_groups if new.spu.stored_results is None]
        if groups_without_results:
            self._reconstruct_delivered_results(groups_without_results, undo)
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

        `delivered` are the results of the subscriptions that have no entry in `_sent_results_by_subscription`.
        """
        groups: dict[tuple[Query, NaiveSpu | None], BackgroundQueryGroup] = {}
        for subscription in subscriptions:
            self._loading_task_by_subscription.pop(subscription.spuid, None)
            key = query, spu = (
                subscription.query,
                self._sent_results_by_subscription.pop(subscription.spuid, None),
            )
            if key not in groups:
                core_group = self._subscriptions.find_query_group(subscription.spuid)
                assert core_group is not None, "the subscription exists"
                explanation = core_group.explain_background_evaluation(reason.description)
                spu = spu or self._create_spu(query, delivered)
                groups[key] = self._create_background_group(query, spu, explanation)
                self._plan_return_to_core_thread(groups[key], reason)
            self._subscriptions.move_to_query_group(subscription, groups[key], UNPARAMETERIZED_QUERY_INSTANCE)
        return list(groups.values())

    def _plan_return_to_core_thread(self, group: BackgroundQueryGroup, reason: BrokerError) -> None:
        if isinstance(reason, EvaluationPostponed):
            group.is_postponed = True
            return
        _log_reason(group)
        self._postpone_retry_on_core_thread(group)

    def _create_spu(self, query: Query, delivered: Bindings | None = None) -> NaiveSpu:
        return NaiveSpu(self._subscriptions.prepare_full_evaluation(query), delivered)

    def _create_background_group(self, query: Query, spu: NaiveSpu | None, reason: str) -> BackgroundQueryGroup:
        group = BackgroundQueryGroup(query, spu or self._create_spu(query), self._evaluation_backlog.add_group, reason)
        self._subscriptions.register_background_query_group(group)
        return group

    def _reconstruct_delivered_results(self, groups: list[BackgroundQueryGroup], undo: QuadDelta | None) -> None:
        """Evaluate again the results that the subscribers of `groups` already have, to compare later results with.

        The snapshot must be taken now, even if all evaluator threads are busy, and each snapshot occupies a process.
        """
        snapshot_key = undo is None, self._store.now_ns
        waiting_count = -self._free_thread_count
        if waiting_count >= _SNAPSHOT_SHARING_THRESHOLD and snapshot_key in self._new_tasks_by_snapshot:
            self._new_tasks_by_snapshot[snapshot_key].add_query_groups(groups)
        elif waiting_count >= _MAX_WAITING_SNAPSHOTS:
            for group in groups:
                self._fail_group_subscriptions(group, _overloaded_error())
        elif task := self._start_full_evaluation(
            groups, lambda check: self._store.take_snapshot(check, undo, SnapshotPurpose.REEVALUATION)
        ):
            self._new_tasks_by_snapshot[snapshot_key] = task

    def _start_full_evaluation(
        self, groups: list[BackgroundQueryGroup], take_snapshot: SnapshotFactory
    ) -> FullEvaluationTask | None:
        """Start a background task that evaluates the queries of `groups` on a snapshot of the dataset, and return it.

        If no snapshot can be taken, end their subscriptions and return None.
        """
        try:
            task = FullEvaluationTask(groups, take_snapshot, self._timeout_s)
        except BrokerError as error:
            for group in groups:
                self._fail_group_subscriptions(group, error)
            return None
        self._full_evaluation_tasks.add(task)
        self._result_handlers_by_task[task] = partial(self._finish_full_evaluation, task)
        self._tasks_to_start.append(task)
        return task

    def _finish_full_evaluation(self, task: FullEvaluationTask) -> None:
        self._full_evaluation_tasks.remove(task)
        for group in task.query_groups:
            group.is_evaluation_scheduled = False
            if task.error is None or group in task.evaluated_query_groups:
                self._deliver_reevaluated_results(group, task)
            elif group is task.current_query_group or isinstance(task.error, ShuttingDown):
                self._fail_group_subscriptions(group, task.error)
            else:  # another group's failure ended the process that held the snapshot
                self._fail_group_subscriptions(group, _overloaded_error())

    def _deliver_reevaluated_results(self, group: BackgroundQueryGroup, task: FullEvaluationTask) -> None:
        """Send the outcome of a background evaluation to subscribers: the changed rows, or all rows to new ones.

        Then return the group to the core thread if a retry is due, or else schedule another evaluation if the results
        are already stale.
        """
        task.pass_timestamps_to_query_clock(group)
        subscriptions = group.subscriptions
        pending = self._pending_subscribe_requests
        if group in task.result_changes_by_group:
            started = [subscription for subscription in subscriptions if subscription.spuid not in pending]
            self._notify_subscribers(started, task.result_changes_by_group[group])
        results: BindingsDelta | None = None
        for subscription in subscriptions:
            # A later subscriber must not receive results that are older than its request.
            is_recent_enough = group.has_current_results or subscription.spuid in task.subscription_ids_at_snapshot
            if subscription.spuid in pending and is_recent_enough:
                results = results or BindingsDelta.first(group.spu.current_results(self._store))
                self._send_initial_results(subscription, results)
        is_due = group.has_current_results if group.is_postponed else self._clock() >= group.retry_on_core_thread_at
        # A return takes a snapshot, so the groups of a shared task must not all return at once.
        if subscriptions and self._free_thread_count > 0 and is_due:
            self._return_group_to_core_thread(group)
        if group.subscriptions_by_instance and not group.has_current_results:
            group.request_evaluation()

    def _return_group_to_core_thread(self, group: BackgroundQueryGroup) -> None:
        """Move a group's subscriptions from background evaluation back to the core thread, if it is fast enough."""
        core_group: QueryGroup = group
        try:
            core_group, instance = self._subscriptions.find_or_create_query_group(group.query, include_background=False)
            # A new query clock does not know the deadlines that have passed since the evaluation.
            if group.is_postponed and group.query_clock is None and isinstance(core_group.spu, NaiveSpu):
                core_group.spu.adopt_results(group.spu)
            task = self._ensure_initial_results_task(core_group, instance, group.query, SnapshotPurpose.FIRST_RESULTS)
            # Later tries are spaced by their delays, but a crowd of similar new queries has none yet.
            with nullcontext() if group.retry_on_core_thread_at else self.prefer_background_for(core_group):
                results = core_group.initial_results(group.query, instance, self._store) if task is None else None
        except BrokerError as error:
            reason = core_group.explain_background_evaluation(error.description)
            if reason != group.reason:
                group.reason = reason
                _log_reason(group)
            group.is_postponed = False
            self._postpone_retry_on_core_thread(group)
            return
        subscriptions = group.subscriptions
        for subscription in subscriptions:
            self._subscriptions.move_to_query_group(subscription, core_group, instance)
            self._sent_results_by_subscription[subscription.spuid] = group.spu
            if task is not None:
                task.is_return = True
                self._attach_subscription_to_task(subscription, task)
        if results is not None:
            self._start_on_core_thread(subscriptions, BindingsDelta.first(results))

    def _postpone_retry_on_core_thread(self, group: BackgroundQueryGroup) -> None:
        """Set when a slow query is next tried on the core thread. The delay doubles unless it has been healthy."""
        now = self._clock()
        retries = self._retries_by_query.pop(group.query, None) or _CoreRetries(
            Backoff(_FIRST_CORE_RETRY_DELAY_S, _MAX_CORE_RETRY_DELAY_S, jitter=False)
        )
        if retries.returned_at is not None and now - retries.returned_at >= _MIN_HEALTHY_DURATION_S:
            retries.backoff.reset()
        retries.returned_at = None
        while len(self._retries_by_query) >= _MAX_REMEMBERED_QUERY_BACKOFFS:
            del self._retries_by_query[next(iter(self._retries_by_query))]
        self._retries_by_query[group.query] = retries
        group.retry_on_core_thread_at = now + retries.backoff.next_delay_s()

    # --- messages -----------------------------------------------------------------------------------------------

    def _respond_to_subscribe(self, spuid: str, response: Notification | BrokerError) -> None:
        """Complete a pending subscribe request with its initial results or an error."""
        self._loading_task_by_subscription.pop(spuid, None)
        self._subscribe_responses.append((self._pending_subscribe_requests.pop(spuid), response))

    def _send_initial_results(self, subscription: Subscription, results: BindingsDelta) -> None:
        spuid = subscription.spuid
        self._respond_to_subscribe(
            spuid, Notification(spuid, subscription.alias, subscription.last_sequence_number, results)
        )

    def _notify_subscribers(self, subscriptions: Iterable[Subscription], change: BindingsDelta) -> None:
        if change:
            for subscription in subscriptions:
                subscription.last_sequence_number += 1
                notification = Notification(
                    subscription.spuid, subscription.alias, subscription.last_sequence_number, change
                )
                self._outgoing_subscriber_messages.append((subscription.subscriber, notification))

    def _send_failure(self, subscription: Subscription, error: BrokerError) -> None:
        # At shutdown an established subscription gets no error, so that its client reconnects and subscribes again.
        if not self.fail_pending_subscribe(subscription, error) and not isinstance(error, ShuttingDown):
            self._outgoing_subscriber_messages.append(
                (subscription.subscriber, Failure.for_subscription(subscription, error))
            )

    def _fail_group_subscriptions(self, group: BackgroundQueryGroup, error: BrokerError) -> None:
        for subscription in group.subscriptions:
            self._send_failure(subscription, error)
        self._subscriptions.end_group_subscriptions(group)


def _log_reason(group: BackgroundQueryGroup) -> None:
    log.info("evaluating in the background, because %s: %s", group.reason, summarize_query(group.query.sparql))


def _overloaded_error() -> BrokerError:
    return TooManyRequests("too many expensive subscriptions are being evaluated: subscribe again")


def _connection_closed_error() -> BrokerError:
    return ShuttingDown("the connection was closed")
