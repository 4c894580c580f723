"""Subscriptions whose whole query is evaluated in the background after each write that affects it."""

from __future__ import annotations

from functools import partial

from triplewire.broker.engine.query_group import BackgroundQueryGroup
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError, ShuttingDown, TooManyRequests
from triplewire.broker.model import BindingsDelta, QuadDelta, SnapshotPurpose, Subscription
from triplewire.broker.readers.query import CancelCheck

from .replies import Replies
from .task_slots import TaskSlots
from .tasks import DatasetSnapshot, FullEvaluationTask, SnapshotFactory, SnapshotStore

# Limits on snapshots that wait for an evaluator thread. Above the first, groups share a snapshot where they can.
_SNAPSHOT_SHARING_THRESHOLD = 8
_MAX_WAITING_SNAPSHOTS = 32


class GroupEvaluator:
    """The running `FullEvaluationTask`s of background groups, and the delivery of their results.

    Args:
        store: The store that provides snapshots.
        subscriptions: The core's registry of subscriptions.
        slots: The tracker of unfinished tasks, to which new ones are added.
        replies: The destination of results and errors.
        timeout_s: The time limit for evaluating one query.
    """

    def __init__(
        self,
        store: SnapshotStore,
        subscriptions: SubscriptionRegistry,
        slots: TaskSlots,
        replies: Replies,
        timeout_s: float,
    ) -> None:
        self._store = store
        self._subscriptions = subscriptions
        self._slots = slots
        self._replies = replies
        self._timeout_s = timeout_s
        self._tasks: set[FullEvaluationTask] = set()
        self._new_tasks_by_snapshot: dict[tuple[bool, int], FullEvaluationTask] = {}

    def list_subscriptions(self) -> list[Subscription]:
        """List the subscriptions of the groups that are being evaluated."""
        return [subscription for task in self._tasks for subscription in task.list_subscriptions()]

    def start(self, group: BackgroundQueryGroup) -> None:
        """Start evaluating a group on the current dataset. If no snapshot can be taken, end its subscriptions."""
        self._start_task([group], partial(self._take_current_snapshot, group))

    def reconstruct_delivered_results(self, groups: list[BackgroundQueryGroup], undo: QuadDelta | None) -> None:
        """Evaluate again the results that the subscribers of `groups` already have, to compare later results with.

        Those are the results of the current dataset, or of the dataset before the delta `undo`. The snapshot must be
        taken now, even if all evaluator threads are busy, and each snapshot occupies a process.
        """
        snapshot_key = undo is None, self._store.now_ns
        waiting_count = -self._slots.free_thread_count
        purpose = _choose_purpose(groups[0])

        def take_snapshot(check: CancelCheck) -> DatasetSnapshot:
            return self._store.take_snapshot(check, undo, purpose)

        if groups[0].is_awaited:  # the core runs this task at once, however many of the clients' tasks wait
            self._start_task(groups, take_snapshot)
        elif waiting_count >= _SNAPSHOT_SHARING_THRESHOLD and snapshot_key in self._new_tasks_by_snapshot:
            self._new_tasks_by_snapshot[snapshot_key].add_query_groups(groups)
        elif waiting_count >= _MAX_WAITING_SNAPSHOTS:
            for group in groups:
                self._fail_group(group, _overloaded_error())
        elif task := self._start_task(groups, take_snapshot):
            self._new_tasks_by_snapshot[snapshot_key] = task

    def stop_sharing_snapshots(self) -> None:
        """Add no further groups to the tasks that were created so far."""
        self._new_tasks_by_snapshot.clear()

    def cancel_unneeded_tasks(self) -> None:
        """Cancel the tasks whose groups have no subscriptions left."""
        for task in self._tasks:
            if not any(group.subscriptions_by_instance for group in task.query_groups):
                task.abandon()

    def finish_task(self, task: FullEvaluationTask) -> None:
        """Forget a finished task. Call `deliver` for each of its groups next."""
        self._tasks.remove(task)

    def deliver(self, group: BackgroundQueryGroup, task: FullEvaluationTask) -> bool:
        """Send the outcome of a task to a group's subscribers. Return False if the group has ended with an error."""
        group.is_evaluation_scheduled = False
        if task.error is None or group in task.evaluated_query_groups:
            task.pass_timestamps_to_query_clock(group)
            self._send_results(group, task)
            return True
        if group is task.current_query_group or isinstance(task.error, ShuttingDown):
            self._fail_group(group, task.error)
        else:  # another group's failure ended the process that held the snapshot
            self._fail_group(group, _overloaded_error())
        return False

    def _send_results(self, group: BackgroundQueryGroup, task: FullEvaluationTask) -> None:
        """Send the changed rows to established subscriptions, and all rows to new ones."""
        subscriptions = group.subscriptions
        if group in task.result_changes_by_group:
            established = [each for each in subscriptions if not self._replies.is_pending(each)]
            self._replies.send_change(established, task.result_changes_by_group[group])
        results: BindingsDelta | None = None
        for subscription in subscriptions:
            # A later subscriber must not receive results that are older than its request.
            is_recent_enough = group.has_current_results or subscription.spuid in task.subscription_ids_at_snapshot
            if self._replies.is_pending(subscription) and is_recent_enough:
                results = results or BindingsDelta.first(group.spu.current_results(self._store))
                self._replies.send_initial_results(subscription, results)

    def _start_task(
        self, groups: list[BackgroundQueryGroup], take_snapshot: SnapshotFactory
    ) -> FullEvaluationTask | None:
        try:
            task = FullEvaluationTask(groups, take_snapshot, self._timeout_s)
        except BrokerError as error:
            for group in groups:
                self._fail_group(group, error)
            return None
        self._tasks.add(task)
        self._slots.add(task)
        return task

    def _take_current_snapshot(self, group: BackgroundQueryGroup, check: CancelCheck) -> DatasetSnapshot:
        self._store.now_ns = self._subscriptions.query_deadline_schedule.clock()
        if group.query_clock is not None and group.query_clock.is_held:
            self._store.now_ns = group.query_clock.now_ns
        purpose = SnapshotPurpose.FIRST_RESULTS if group.spu.stored_results is None else _choose_purpose(group)
        return self._store.take_snapshot(check, None, purpose)

    def _fail_group(self, group: BackgroundQueryGroup, error: BrokerError) -> None:
        for subscription in group.subscriptions:
            self._replies.send_failure(subscription, error)
        self._subscriptions.end_group_subscriptions(group)


def _choose_purpose(group: BackgroundQueryGroup) -> SnapshotPurpose:
    """Return the purpose of a repeated evaluation. One that updates wait for must not have a low priority."""
    return SnapshotPurpose.FIRST_RESULTS if group.is_awaited else SnapshotPurpose.REEVALUATION


def _overloaded_error() -> BrokerError:
    return TooManyRequests("too many expensive subscriptions are being evaluated: subscribe again")
