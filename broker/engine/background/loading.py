"""Subscriptions whose changes the core computes, while a background task evaluates their initial results."""

from __future__ import annotations

from collections.abc import Callable

from triplewire.broker.engine.query_group import QueryGroup
from triplewire.broker.model import BindingsDelta, Query, SnapshotPurpose, Subscription
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.units.naive import NaiveSpu

from .task_slots import TaskSlots
from .tasks import InitialResultsTask, SnapshotStore


class InitialResultsLoader:
    """The running `InitialResultsTask`s, and the subscriptions that wait for each.

    Args:
        store: The store that provides snapshots.
        slots: The tracker of unfinished tasks, to which new ones are added.
        timeout_s: The time limit for evaluating one query.
    """

    def __init__(self, store: SnapshotStore, slots: TaskSlots, timeout_s: float) -> None:
        self._store = store
        self._slots = slots
        self._timeout_s = timeout_s
        self._tasks: set[InitialResultsTask] = set()
        self._task_by_spuid: dict[str, InitialResultsTask] = {}
        self._sent_results_by_spuid: dict[str, NaiveSpu] = {}  # of the subscriptions that return to the core

    @property
    def has_waiting_subscriptions(self) -> bool:
        """Whether any subscription waits for a task."""
        return bool(self._task_by_spuid)

    def list_subscriptions(self) -> list[Subscription]:
        """List the subscriptions that were added to the running tasks. Some may have ended since."""
        return [subscription for task in self._tasks for subscription in task.waiting_subscriptions]

    def find_task(self, group: QueryGroup, instance: QueryTemplateInstance) -> InitialResultsTask | None:
        """Return the running task for a query, if a subscription still waits for it."""
        for task in self._tasks:
            if task.evaluates_template_instance(group.spu, instance) and self._is_needed(task):
                return task
        return None

    def ensure_task(
        self, group: QueryGroup, instance: QueryTemplateInstance, query: Query, purpose: SnapshotPurpose
    ) -> InitialResultsTask | None:
        """Return the task that evaluates a query's initial results, and start one if there is none.

        Return None if the SPU cannot compute changes before it has the results.

        Raises:
            BrokerError: No snapshot can be taken.
        """
        if not group.spu.can_load_results_in_background:
            return None
        if (task := self.find_task(group, instance)) is not None:
            return task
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
        task.is_short = purpose is SnapshotPurpose.TRIAL
        self._tasks.add(task)
        self._slots.add(task)
        return task

    def add(self, subscription: Subscription, task: InitialResultsTask, sent_results: NaiveSpu | None = None) -> None:
        """Let a subscription wait for a task. One that returns to the core already has `sent_results`."""
        self._task_by_spuid[subscription.spuid] = task
        task.waiting_subscriptions.append(subscription)
        if sent_results is not None:
            self._sent_results_by_spuid[subscription.spuid] = sent_results
            task.is_return = True

    def remove(self, spuid: str) -> NaiveSpu | None:
        """Stop a subscription's wait, if it waits. Return its `sent_results`."""
        self._task_by_spuid.pop(spuid, None)
        return self._sent_results_by_spuid.pop(spuid, None)

    def defer_change(self, subscription: Subscription, change: BindingsDelta) -> bool:
        """Merge a change into the subscription's initial results if they are still loading. Return whether they are."""
        task = self._task_by_spuid.get(subscription.spuid)
        if task is None:
            return False
        task.defer_result_change(change)
        return True

    def cancel_unneeded_tasks(self, is_subscribed: Callable[[str], bool]) -> None:
        """Forget the subscriptions that have ended, and cancel the tasks for which none waits."""
        for spuid in list(self._task_by_spuid):
            if not is_subscribed(spuid):
                self.remove(spuid)
        for task in self._tasks:
            if not self._is_needed(task):
                task.abandon()

    def finish_task(self, task: InitialResultsTask) -> list[Subscription]:
        """Forget a finished task, and return the subscriptions that still wait for it.

        Its other subscriptions have ended, or have moved to a background group.
        """
        self._tasks.remove(task)
        return [each for each in task.waiting_subscriptions if self._task_by_spuid.get(each.spuid) is task]

    def _is_needed(self, task: InitialResultsTask) -> bool:
        return any(self._task_by_spuid.get(each.spuid) is task for each in task.waiting_subscriptions)
