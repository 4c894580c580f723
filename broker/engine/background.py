"""Background evaluation: queries that are too slow for the core run on snapshots, and report back in the core's order.

Either of two things can be slow:

- Only the initial results, as for a simple query with a million rows. The subscription joins an ordinary query group
  immediately, and an `InitialResultsTask` evaluates a snapshot of that instant. Changes that the core computes in the
  meantime are deferred and merged in, so the subscriber receives results that are current when they arrive.
- The changes as well. The subscriptions move to a `BackgroundGroup`, and a `FullEvaluationTask` evaluates the whole query
  whenever a write has affected it. No publisher waits for that, and the changes of several updates can arrive as one
  notification. After a delay, which doubles each time, the subscriptions return to the core for another try.

This module runs on the core thread and starts no threads. After each request the core calls `collect_results`, and the
write queue then delivers the messages and runs the new tasks.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial

from triplewire.broker.errors import BrokerError, OverBudget, ShuttingDown, TooManyRequests
from triplewire.broker.model import (
    BackgroundResults,
    BindingsDelta,
    CoreMessage,
    Failure,
    Notification,
    OffloadedWork,
    QuadDelta,
    Query,
    SubscribeRequest,
    SubscriberId,
    Subscription,
)
from triplewire.broker.runtime.backoff import Backoff
from triplewire.spu.instances import ONLY_INSTANCE, TemplateInstance
from triplewire.spu.units.naive import NaiveSpu

from .background_tasks import (
    DatasetSnapshot,
    FullEvaluationTask,
    InitialResultsTask,
    SnapshotStore,
    TakeSnapshot,
)
from .query_group import BackgroundGroup, QueryGroup
from .subscriptions import SubscriptionRegistry

log = logging.getLogger("triplewire.broker.core")

# Time that a query stays in the background before the core tries it again.
_FIRST_CORE_RETRY_DELAY_S = 10.0
_MAX_CORE_RETRY_DELAY_S = 3600.0
_MAX_REMEMBERED_BACKOFFS = 1000
# Limits on snapshots that wait for an evaluator thread. Above the first, groups share a snapshot where they can.
_MAX_UNSHARED_SNAPSHOTS = 8
_MAX_WAITING_SNAPSHOTS = 32


class BackgroundEvaluation:
    """Coordinator of the evaluations that are too slow for the core.

    Args:
        store: The store that provides snapshots.
        subscriptions: The core's registry of subscriptions.
        timeout_s: The time limit for evaluating one query.
        max_concurrent: The maximum number of tasks that run at the same time.
    """

    def __init__(
        self, store: SnapshotStore, subscriptions: SubscriptionRegistry, timeout_s: float, max_concurrent: int
    ) -> None:
        self._store = store
        self._subscriptions = subscriptions
        self._timeout_s = timeout_s
        self._max_concurrent = max_concurrent
        self._backlog: deque[SubscribeRequest | BackgroundGroup] = deque()
        # The running tasks, each with the function that handles its results; and the same tasks by kind.
        self._result_handlers: dict[OffloadedWork, Callable[[], None]] = {}
        self._initial_tasks: set[InitialResultsTask] = set()
        self._full_tasks: set[FullEvaluationTask] = set()
        # These three are keyed by spuid.
        self._pending_subscribes: dict[str, SubscribeRequest] = {}  # requests that have no response yet
        self._loading_tasks: dict[
            str, InitialResultsTask
        ] = {}  # for subscriptions whose changes are deferred
        self._delivered_results: dict[str, NaiveSpu] = {}  # for subscriptions that are returning to the core
        self._core_retry_backoffs: dict[Query, Backoff] = {}
        # Output since the last call of `collect_results`.
        self._new_tasks: list[OffloadedWork] = []
        self._new_tasks_by_snapshot: dict[tuple[bool, int], FullEvaluationTask] = {}
        self._responses: list[tuple[SubscribeRequest, Notification | BrokerError]] = []
        self._messages: list[tuple[SubscriberId, CoreMessage]] = []

    def collect_results(self) -> BackgroundResults | None:
        """Start as much of the backlog as possible, and return the new messages, responses and tasks, if any."""
        while self._backlog and len(self._result_handlers) < self._max_concurrent:
            entry = self._backlog.popleft()
            if isinstance(entry, SubscribeRequest):
                self._start_subscribe(entry)
            elif entry.instances:
                self._start_full_evaluation([entry], self._take_current_snapshot)
        if not (self._messages or self._responses or self._new_tasks):
            return None
        results = BackgroundResults(tuple(self._messages), tuple(self._responses), tuple(self._new_tasks))
        self._messages, self._responses, self._new_tasks, self._new_tasks_by_snapshot = [], [], [], {}
        return results

    def finish_task(self, task: OffloadedWork) -> None:
        """Turn the results or the error of a finished task into messages."""
        self._result_handlers.pop(task)()

    def _take_current_snapshot(self, check: Callable[[], None]) -> DatasetSnapshot:
        self._store.now_ns = self._subscriptions.timetable.clock()
        return self._store.copy(check)

    # --- subscribing and unsubscribing --------------------------------------------------------------------------

    def subscribe(self, request: SubscribeRequest) -> None:
        """Accept a subscribe whose initial results are slow, or are already being loaded for another subscriber."""
        self._backlog.append(request)

    def _start_subscribe(self, request: SubscribeRequest) -> None:
        resume, query = request.resume, request.query
        try:
            self._subscriptions.check_capacity(
                request.subscriber, resume.spuid if resume is not None else None
            )
            group, instance = self._subscriptions.find_or_create_group(query)
            task = self._find_or_start_initial_task(group, instance, query)
        except BrokerError as error:
            self._responses.append((request, error))
            return
        if task is not None:
            subscription = self._subscriptions.add(group, instance, request)
            self._wait_for_task(subscription, task)
        else:
            background_group = self._subscriptions.background_group(query) or self._create_group(query, None)
            subscription = self._subscriptions.add(background_group, ONLY_INSTANCE, request)
            background_group.request_evaluation()
        self._pending_subscribes[subscription.spuid] = request
        # The replaced subscription ends last, because it may be the only other user of the instance being loaded.
        if resume is not None:
            self._subscriptions.end_if_exists(resume.spuid)
            self.cancel_unneeded_tasks()

    def remove_subscriber(self, subscriber: SubscriberId) -> None:
        """Fail the waiting subscribes of a closed connection, and cancel the tasks that only it needed."""
        for entry in list(self._backlog):
            if isinstance(entry, SubscribeRequest) and entry.subscriber == subscriber:
                self._backlog.remove(entry)
                self._responses.append((entry, _connection_closed_error()))
        self.cancel_unneeded_tasks()

    def cancel_unneeded_tasks(self) -> None:
        """Forget the subscriptions that have ended, and cancel the tasks that no subscription needs any longer."""
        for spuid in [
            spuid for spuid in self._pending_subscribes if not self._subscriptions.has_subscription(spuid)
        ]:
            self._respond(spuid, _connection_closed_error())
        for spuid in [
            spuid for spuid in self._loading_tasks if not self._subscriptions.has_subscription(spuid)
        ]:
            del self._loading_tasks[spuid]
            self._delivered_results.pop(spuid, None)
        for initial_task in self._initial_tasks:
            if not self._is_awaited(initial_task):
                initial_task.abandon()
        for full_task in self._full_tasks:
            if not any(group.instances for group in full_task.groups):
                full_task.abandon()

    def fail_pending_subscribe(self, subscription: Subscription, error: BrokerError) -> bool:
        """Fail the subscription's subscribe request with `error` if it has no response yet. Return whether it had none."""
        spuid = subscription.spuid
        self._loading_tasks.pop(spuid, None)
        self._delivered_results.pop(spuid, None)
        if spuid not in self._pending_subscribes:
            return False
        self._respond(spuid, error)
        return True

    # --- slow initial results -----------------------------------------------------------------------------------

    @property
    def is_loading(self) -> bool:
        """Whether any subscription is waiting for an `InitialResultsTask`, so that `defer_change` can apply."""
        return bool(self._loading_tasks)

    def is_loading_instance(self, group: QueryGroup, instance: TemplateInstance) -> bool:
        """Check whether a task is loading a template instance. Until it ends, the SPU cannot provide those results."""
        return self._find_initial_task(group, instance) is not None

    def defer_change(self, subscription: Subscription, change: BindingsDelta) -> bool:
        """Merge a change into the subscription's initial results if they are still loading. Return whether they are."""
        task = self._loading_tasks.get(subscription.spuid)
        if task is None:
            return False
        task.defer_change(change)
        return True

    def _find_initial_task(self, group: QueryGroup, instance: TemplateInstance) -> InitialResultsTask | None:
        for task in self._initial_tasks:
            if task.is_for(group.spu, instance) and self._is_awaited(task):
                return task
        return None

    def _find_or_start_initial_task(
        self, group: QueryGroup, instance: TemplateInstance, query: Query
    ) -> InitialResultsTask | None:
        """Return a task that loads an instance, or None if the SPU cannot compute changes before it has the results."""
        if not group.spu.can_load_in_background:
            return None
        task = self._find_initial_task(group, instance)
        if task is None:
            clock = group.clock
            if clock is not None:
                self._store.now_ns = clock.now_ns
                if clock.has_timestamps and instance in group.instances:
                    clock = (
                        None  # the timestamps are known, so time keeps passing for the existing subscribers
                    )
            task = InitialResultsTask(query, group.spu, instance, clock, self._store.copy, self._timeout_s)
            self._initial_tasks.add(task)
            self._result_handlers[task] = partial(self._finish_initial_task, task)
            self._new_tasks.append(task)
        return task

    def _wait_for_task(self, subscription: Subscription, task: InitialResultsTask) -> None:
        self._loading_tasks[subscription.spuid] = task
        task.subscriptions.append(subscription)

    def _is_awaited(self, task: InitialResultsTask) -> bool:
        return any(self._loading_tasks.get(subscription.spuid) is task for subscription in task.subscriptions)

    def _finish_initial_task(self, task: InitialResultsTask) -> None:
        self._initial_tasks.remove(task)
        # The task's other subscriptions have ended, or have moved to a background group.
        subscriptions = [
            subscription
            for subscription in task.subscriptions
            if self._loading_tasks.get(subscription.spuid) is task
        ]
        if subscriptions:
            self._deliver_initial_results(task, subscriptions)
        task.resume_clock()

    def _deliver_initial_results(self, task: InitialResultsTask, subscriptions: list[Subscription]) -> None:
        try:
            if task.error is not None:
                raise task.error
            results = task.current_results(self._store)
        except OverBudget:  # catching up with the deferred changes is too slow for the core
            for group in self._move_to_background(subscriptions, None):
                group.request_evaluation()
            return
        except BrokerError as error:
            for subscription in subscriptions:
                self._send_failure(subscription, error)
                self._subscriptions.end_if_exists(subscription.spuid)
            return
        for subscription in subscriptions:
            if subscription.spuid in self._pending_subscribes:
                self._send_initial_results(subscription, results)
            else:  # the subscription is returning to the core, and only needs the difference
                del self._loading_tasks[subscription.spuid]
                delivered = self._delivered_results.pop(subscription.spuid).current_results(self._store)
                self._notify(
                    [subscription], BindingsDelta.between(delivered.vars, delivered.bag(), results.added)
                )

    # --- slow changes -------------------------------------------------------------------------------------------

    def take_over(self, group: QueryGroup, undo: QuadDelta | None = None) -> list[BackgroundGroup]:
        """Move the subscriptions of a group that is too slow for the core to background groups, and return those.

        The subscribers have the results of the current dataset, or of the dataset before the delta `undo`. If those
        results can no longer be reconstructed, the subscriptions end. The caller invalidates the returned groups once
        the dataset has changed.
        """
        subscriptions, stored_results = group.subscriptions, group.spu.stored_results
        spu = None if stored_results is None else NaiveSpu(subscriptions[0].query, stored_results)
        new_groups = self._move_to_background(subscriptions, spu)
        groups_without_results = [new for new in new_groups if new.spu.stored_results is None]
        if groups_without_results:
            self._reconstruct_results(groups_without_results, undo)
        # The other groups can be behind the dataset already, so they need an evaluation even if the write fails.
        for new_group in new_groups:
            if new_group not in groups_without_results:
                new_group.request_evaluation()
        self.cancel_unneeded_tasks()
        return new_groups

    def _move_to_background(
        self, subscriptions: Iterable[Subscription], default_spu: NaiveSpu | None
    ) -> list[BackgroundGroup]:
        """Move subscriptions to new background groups, one for each query and set of delivered results.

        `default_spu` holds the results of the subscriptions that have no entry in `_delivered_results`.
        """
        groups: dict[tuple[Query, NaiveSpu | None], BackgroundGroup] = {}
        for subscription in subscriptions:
            self._loading_tasks.pop(subscription.spuid, None)
            key = subscription.query, self._delivered_results.pop(subscription.spuid, default_spu)
            if key not in groups:
                log.info("evaluating in the background: %.200s", " ".join(subscription.query.sparql.split()))
                groups[key] = self._create_group(*key)
                self._postpone_core_retry(groups[key])
            self._subscriptions.move(subscription, groups[key], ONLY_INSTANCE)
        return list(groups.values())

    def _create_group(self, query: Query, spu: NaiveSpu | None) -> BackgroundGroup:
        group = BackgroundGroup(query, spu or NaiveSpu(query), self._backlog.append)
        self._subscriptions.register_background_group(group)
        return group

    def _reconstruct_results(self, groups: list[BackgroundGroup], undo: QuadDelta | None) -> None:
        """Evaluate the results that the groups' subscribers already have, as the base for the next change.

        The snapshot must be taken now, even if all evaluator threads are busy, and each snapshot occupies a process.
        """
        snapshot_key = undo is None, self._store.now_ns
        waiting_count = len(self._result_handlers) - self._max_concurrent
        if waiting_count >= _MAX_UNSHARED_SNAPSHOTS and snapshot_key in self._new_tasks_by_snapshot:
            self._new_tasks_by_snapshot[snapshot_key].add_groups(groups)
        elif waiting_count >= _MAX_WAITING_SNAPSHOTS:
            for group in groups:
                self._fail_group(group, _overloaded_error())
        elif task := self._start_full_evaluation(groups, lambda check: self._store.copy(check, undo)):
            self._new_tasks_by_snapshot[snapshot_key] = task

    def _start_full_evaluation(
        self, groups: list[BackgroundGroup], take_snapshot: TakeSnapshot
    ) -> FullEvaluationTask | None:
        """Start a task for the groups. If no snapshot can be taken, end their subscriptions and return None."""
        try:
            task = FullEvaluationTask(groups, take_snapshot, self._timeout_s)
        except BrokerError as error:
            for group in groups:
                self._fail_group(group, error)
            return None
        self._full_tasks.add(task)
        self._result_handlers[task] = partial(self._finish_full_task, task)
        self._new_tasks.append(task)
        return task

    def _finish_full_task(self, task: FullEvaluationTask) -> None:
        self._full_tasks.remove(task)
        for group in task.groups:
            group.is_scheduled = False
            if task.error is None or group in task.evaluated_groups:
                self._deliver_full_results(group, task)
            elif group is task.current_group or isinstance(task.error, ShuttingDown):
                self._fail_group(group, task.error)
            else:  # another group's failure ended the process that held the snapshot
                self._fail_group(group, _overloaded_error())

    def _deliver_full_results(self, group: BackgroundGroup, task: FullEvaluationTask) -> None:
        """Send a group's change or initial results, and then evaluate the group again or return it to the core."""
        task.store_timestamps(group)
        subscriptions, pending = group.subscriptions, self._pending_subscribes
        if group in task.changes:
            started = [subscription for subscription in subscriptions if subscription.spuid not in pending]
            self._notify(started, task.changes[group])
        results: BindingsDelta | None = None
        for subscription in subscriptions:
            # A later subscriber must not receive results that are older than its request.
            is_recent_enough = group.is_current or subscription.spuid in task.spuids_at_snapshot
            if subscription.spuid in pending and is_recent_enough:
                results = results or BindingsDelta.first(group.spu.current_results(self._store))
                self._send_initial_results(subscription, results)
        if not group.is_current:
            group.request_evaluation()
        elif group.instances and time.monotonic() > group.retry_core_at:
            self._return_to_core(group)

    def _return_to_core(self, group: BackgroundGroup) -> None:
        """Move the subscriptions of an up-to-date background group to an ordinary group, if the core can evaluate it."""
        try:
            core_group, instance = self._subscriptions.find_or_create_group(
                group.query, include_background=False
            )
            task = self._find_or_start_initial_task(core_group, instance, group.query)
            results = core_group.initial_results(group.query, instance, self._store) if task is None else None
        except BrokerError:
            self._postpone_core_retry(group)
            return
        subscriptions = group.subscriptions
        for subscription in subscriptions:
            self._subscriptions.move(subscription, core_group, instance)
            if task is not None:
                self._delivered_results[subscription.spuid] = group.spu
                self._wait_for_task(subscription, task)
        if results is not None:
            delivered = group.spu.current_results(self._store)
            self._notify(subscriptions, BindingsDelta.between(delivered.vars, delivered.bag(), results.bag()))

    def _postpone_core_retry(self, group: BackgroundGroup) -> None:
        """Set the time at which the core tries a group's query again, doubling the delay for each attempt."""
        backoffs = self._core_retry_backoffs
        backoff = backoffs.pop(group.query, None) or Backoff(
            _FIRST_CORE_RETRY_DELAY_S, _MAX_CORE_RETRY_DELAY_S, jitter=False
        )
        while len(backoffs) >= _MAX_REMEMBERED_BACKOFFS:
            del backoffs[next(iter(backoffs))]
        backoffs[group.query] = backoff
        group.retry_core_at = time.monotonic() + backoff.next_s()

    # --- messages -----------------------------------------------------------------------------------------------

    def _respond(self, spuid: str, response: Notification | BrokerError) -> None:
        """Complete a pending subscribe request with its initial results or an error."""
        self._loading_tasks.pop(spuid, None)
        self._responses.append((self._pending_subscribes.pop(spuid), response))

    def _send_initial_results(self, subscription: Subscription, results: BindingsDelta) -> None:
        spuid = subscription.spuid
        self._respond(spuid, Notification(spuid, subscription.alias, subscription.sequence, results))

    def _notify(self, subscriptions: Iterable[Subscription], change: BindingsDelta) -> None:
        if change:
            for subscription in subscriptions:
                subscription.sequence += 1
                notification = Notification(
                    subscription.spuid, subscription.alias, subscription.sequence, change
                )
                self._messages.append((subscription.subscriber, notification))

    def _send_failure(self, subscription: Subscription, error: BrokerError) -> None:
        # At shutdown an established subscription gets no error, so that its client reconnects and subscribes again.
        if not self.fail_pending_subscribe(subscription, error) and not isinstance(error, ShuttingDown):
            self._messages.append((subscription.subscriber, Failure.for_subscription(subscription, error)))

    def _fail_group(self, group: BackgroundGroup, error: BrokerError) -> None:
        for subscription in group.subscriptions:
            self._send_failure(subscription, error)
        self._subscriptions.end_group(group)


def _overloaded_error() -> BrokerError:
    return TooManyRequests("too many expensive subscriptions are being evaluated: subscribe again")


def _connection_closed_error() -> BrokerError:
    return ShuttingDown("the connection was closed")
