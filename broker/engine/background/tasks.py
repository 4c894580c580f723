"""Evaluations that run in the background, each on a snapshot of the dataset.

The core thread creates a task, which takes the snapshot. An evaluator thread calls `run`. The task then returns to the
core thread in an `OffloadedTaskDone` request, and `coordinator.py` turns its results into messages. For an awaited
query, the core thread calls `run` itself.
"""

from __future__ import annotations

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager
from typing import Any, Protocol, TypeAlias

from triplewire.broker.engine.query_group import BackgroundQueryGroup
from triplewire.broker.errors import (
    BrokerError,
    DeadlineExceeded,
    EngineError,
    EvaluationTooSlow,
    ShuttingDown,
    strip_tracebacks,
)
from triplewire.broker.model import BindingsDelta, DatasetView, QuadDelta, Query, SnapshotPurpose, Subscription, Term
from triplewire.broker.model.coalescing import CoalescedDelta
from triplewire.broker.sparql.advice import suggest_faster_query
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.mistakes import InconsistentState, can_apply_change
from triplewire.spu.query_clock import QueryClock
from triplewire.spu.units.unit import BackgroundLoad, Spu

_MAX_TRIAL_DURATION_S = 3.0  # its snapshot limits the processor time of each query, but not the work between those
# The state of an aggregate can take ten times as long to load as its results. So if it times out, a full evaluation
# gets this share of the timeout, and a client whose query is too slow does not wait twice.
_TIMEOUT_SHARE_OF_SECOND_ATTEMPT = 0.25


class DatasetSnapshot(DatasetView, Protocol):
    """The dataset as of one point in time, or a remote store's best approximation, for use on another thread."""

    quad_count: int

    def close(self) -> None:
        """Release the snapshot."""


class SnapshotStore(DatasetView, Protocol):
    """A store that can provide snapshots for background evaluation."""

    def take_snapshot(
        self, check: Callable[[], None], undo: QuadDelta | None, purpose: SnapshotPurpose, /
    ) -> DatasetSnapshot:
        """Return a snapshot of the dataset as it is now, or as it was before the delta `undo`.

        The snapshot calls `check` while it waits for results, and stops if `check` raises.
        """

    def decline_slow_queries(self, *, include_unknown: bool) -> AbstractContextManager[None]:
        """Return a context in which `evaluate` may raise `BackgroundPreferred` without trying the query.

        That applies if similar queries have been too slow, and with `include_unknown` if the query's cost is unknown.
        """


SnapshotFactory: TypeAlias = Callable[[Callable[[], None]], DatasetSnapshot]


class BackgroundQueryTask(ABC):
    """A query evaluation on a snapshot of the dataset. It has a time limit and can be canceled.

    Attributes:
        error: The reason why the evaluation failed, or None.
        is_awaited: Whether the task evaluates an awaited query, and so no other kind.
        is_short: Whether the task is a trial (`backlog.py`), which soon fails with `EvaluationTooSlow`.
    """

    is_short = False

    def __init__(self, query: Query, take_snapshot: SnapshotFactory, timeout_s: float) -> None:
        self.error: BrokerError | None = None
        self.is_awaited = query.is_awaited
        self._run_lock = threading.Lock()
        self._query = query
        self._timeout_s = timeout_s
        self._started_at: float | None = None
        self._is_second_attempt = False
        self._is_canceled = False
        self._dataset_snapshot: DatasetSnapshot | None = take_snapshot(self._raise_if_canceled_or_timed_out)
        self._snapshot_time_ns = self._dataset_snapshot.now_ns

    def run(self) -> None:
        """Evaluate the query and release the snapshot. Store any exception in `error`.

        A second caller only waits until the first has finished.
        """
        with self._run_lock:
            self._run_once()

    def _run_once(self) -> None:
        if self._dataset_snapshot is None:
            return
        self._restart_timeout()
        try:
            self._evaluate(self._dataset_snapshot)
        except BrokerError as error:
            self.error = strip_tracebacks(error)
        except BaseException as error:  # noqa: BLE001 - a panic in Oxigraph must not end the thread
            self.error = EngineError(f"internal error: {type(error).__name__}")
        finally:
            self._dataset_snapshot.close()
            # The snapshot refers to this task. That cycle would keep all rows until a long garbage collection.
            self._dataset_snapshot = None

    def abandon(self) -> None:
        """Cancel the evaluation. Any thread may call this."""
        self._is_canceled = True

    @abstractmethod
    def list_subscriptions(self) -> list[Subscription]:
        """List the subscriptions for which the task runs. Some may have ended."""

    @abstractmethod
    def _evaluate(self, snapshot: DatasetSnapshot) -> None:
        """Evaluate the task's queries on an evaluator thread, and store their results."""

    def _restart_timeout(self, *, is_second_attempt: bool = False) -> None:
        self._is_second_attempt = is_second_attempt
        share = _TIMEOUT_SHARE_OF_SECOND_ATTEMPT if is_second_attempt else 1.0
        self._started_at = time.monotonic() - (1 - share) * self._timeout_s

    def _raise_if_canceled_or_timed_out(self) -> None:
        """Raise an error if the task was canceled or has timed out."""
        if self._is_canceled:
            raise ShuttingDown("the evaluation was canceled")
        elapsed_s = 0.0 if self._started_at is None else time.monotonic() - self._started_at
        if self.is_short and elapsed_s > _MAX_TRIAL_DURATION_S:
            raise EvaluationTooSlow("the query takes too long for a trial")
        if elapsed_s > self._timeout_s:
            work = "the start of the subscription" if self._is_second_attempt else "the query"
            raise DeadlineExceeded(
                f"{work} ran longer than {self._timeout_s:g} s (limits.query_s): "
                f"{suggest_faster_query(self._query.sparql)}; otherwise raise that setting"
            )


class InitialResultsTask(BackgroundQueryTask):
    """The background evaluation of a query's initial results, during which the core thread tracks their changes.

    Attributes:
        waiting_subscriptions: The subscriptions that have waited for these results. Some may have ended since.
        is_return: Whether one of them returns from background evaluation.
    """

    def __init__(  # noqa: PLR0917 - four identify the results, and two are for the base class
        self,
        query: Query,
        spu: Spu,
        instance: QueryTemplateInstance,
        query_clock: QueryClock | None,
        take_snapshot: SnapshotFactory,
        timeout_s: float,
    ) -> None:
        """Create the task and take its snapshot of the dataset.

        If `query_clock` is given, the task also reads the timestamps that the query compares with NOW(), and pauses the
        clock until `resume_query_clock` is called.
        """
        super().__init__(query, take_snapshot, timeout_s)
        self._query_clock = query_clock
        self._timestamps_compared_with_now: Collection[Term] = ()
        if query_clock is not None:
            query_clock.pause()
        self.waiting_subscriptions: list[Subscription] = []
        self.is_return = False
        self._spu = spu
        self._instance = instance
        self._loaded_result_state: Any = None
        self._loaded_results: BindingsDelta | None = None
        self._changes_since_snapshot: CoalescedDelta | None = None
        self._last_deferred_change: BindingsDelta | None = None

    def _evaluate(self, snapshot: DatasetSnapshot) -> None:
        load = BackgroundLoad(self._raise_if_canceled_or_timed_out, self.is_return, snapshot.quad_count)
        self._loaded_result_state = self._spu.load_initial_state(self._query, self._instance, snapshot, load)
        if (results := self._spu.get_loaded_results(self._loaded_result_state)) is not None:
            self._loaded_results = BindingsDelta.first(results)  # counting many rows would hold up the core
        if self._query_clock is not None:
            self._timestamps_compared_with_now = self._query_clock.read_dataset_timestamps(self._query, snapshot)

    def list_subscriptions(self) -> list[Subscription]:
        """Implement `BackgroundQueryTask`."""
        return self.waiting_subscriptions

    def evaluates_template_instance(self, spu: Spu, instance: QueryTemplateInstance) -> bool:
        """Check whether this task loads the initial results of the query `instance` for the evaluator `spu`."""
        return self._spu is spu and self._instance == instance

    def defer_result_change(self, change: BindingsDelta) -> None:
        """Record a change of the query's results since the snapshot, to be merged into the initial results later.

        The core passes the same change once for each waiting subscription, but it is recorded only once.
        """
        if change is self._last_deferred_change:
            return
        self._last_deferred_change = change
        if self._changes_since_snapshot is None:
            self._changes_since_snapshot = CoalescedDelta(change.vars)
        self._changes_since_snapshot.add(change)

    def bring_results_up_to_date(self, dataset: DatasetView) -> BindingsDelta:
        """Apply the changes since the snapshot to the loaded results, and return all rows as added rows.

        Call this on the core thread. Raises BrokerError.
        """
        if self._query_clock is not None:
            dataset.now_ns = self._query_clock.now_ns
            self._query_clock.add_deadlines_for_timestamps(
                self._timestamps_compared_with_now, dataset.now_ns, self._query
            )
        results = self._spu.install_initial_state(self._instance, self._loaded_result_state, dataset)
        if self._loaded_results is None:
            return BindingsDelta.first(results)
        if self._changes_since_snapshot is not None:
            change = self._changes_since_snapshot.net_delta()
            if not can_apply_change(change, self._loaded_results.added):
                raise InconsistentState
            change.apply_in_place(self._loaded_results.added)
        return self._loaded_results

    def resume_query_clock(self) -> None:
        """Resume the clock that provides the query's NOW(), which was paused while the task ran."""
        if self._query_clock is not None:
            self._query_clock.resume()


class FullEvaluationTask(BackgroundQueryTask):
    """The background evaluation, from scratch, of one or more slow subscription queries on the same snapshot.

    Attributes:
        query_groups: The groups to evaluate, in order.
        evaluated_query_groups: The groups whose evaluation succeeded. Without an `error`, these are all groups.
        current_query_group: The group that was evaluated last, and that caused the `error` if there is one.
        result_changes_by_group: The change of results for each group that had results before.
        subscription_ids_at_snapshot: The subscriptions that existed when the snapshot was taken.
    """

    def __init__(
        self, groups: Sequence[BackgroundQueryGroup], take_snapshot: SnapshotFactory, timeout_s: float
    ) -> None:
        super().__init__(groups[0].query, take_snapshot, timeout_s)
        self.query_groups: list[BackgroundQueryGroup] = []
        self.evaluated_query_groups: set[BackgroundQueryGroup] = set()
        self.current_query_group: BackgroundQueryGroup | None = None
        self.result_changes_by_group: dict[BackgroundQueryGroup, BindingsDelta] = {}
        self.subscription_ids_at_snapshot: set[str] = set()
        self._timestamp_literals_by_group: dict[BackgroundQueryGroup, Collection[Term]] = {}
        self.add_query_groups(groups)

    def list_subscriptions(self) -> list[Subscription]:
        """Implement `BackgroundQueryTask`."""
        return [subscription for group in self.query_groups for subscription in group.subscriptions]

    def add_query_groups(self, groups: Sequence[BackgroundQueryGroup]) -> None:
        """Add further groups of subscriptions whose queries this task evaluates. The task must not have started."""
        self.query_groups += groups
        for group in groups:
            self.subscription_ids_at_snapshot.update(subscription.spuid for subscription in group.subscriptions)
            group.is_evaluation_scheduled = group.has_current_results = True

    def _evaluate(self, snapshot: DatasetSnapshot) -> None:
        for group in self.query_groups:
            self._restart_timeout(is_second_attempt=group.has_timed_out)
            group.has_timed_out = False
            self.current_query_group = group
            self._query = group.query
            if group.spu.stored_results is None:
                group.spu.current_results(snapshot)
            else:
                self.result_changes_by_group[group] = group.spu.evaluate_in_full(None, snapshot)
            if group.query_clock is not None and not group.query_clock.has_loaded_dataset_timestamps:
                self._timestamp_literals_by_group[group] = group.query_clock.read_dataset_timestamps(
                    group.query, snapshot
                )
            self.evaluated_query_groups.add(group)

    def pass_timestamps_to_query_clock(self, group: BackgroundQueryGroup) -> None:
        """Schedule deadlines for the timestamps that this task read and that the group's query compares with NOW().

        Do nothing if the task has read none for the group. Call this on the core thread.
        """
        if group.query_clock is not None and group in self._timestamp_literals_by_group:
            group.query_clock.add_deadlines_for_timestamps(
                self._timestamp_literals_by_group[group], self._snapshot_time_ns
            )
