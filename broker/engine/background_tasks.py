"""Evaluations that run in the background, each on a snapshot of the dataset.

The core thread creates a task, which takes the snapshot. An evaluator thread calls `run`. The task then returns to the core
thread in a `TaskDone` request, and `background.py` turns its results into messages.
"""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Sequence
from typing import Any, Protocol, TypeAlias

from triplewire.broker.coalescing import CoalescedDelta
from triplewire.broker.errors import (
    BrokerError,
    DeadlineExceeded,
    EngineError,
    ShuttingDown,
    strip_tracebacks,
)
from triplewire.broker.model import BindingsDelta, DatasetView, QuadDelta, Query, Subscription, Term
from triplewire.broker.sparql.lexer import tokens
from triplewire.spu.instances import TemplateInstance
from triplewire.spu.query_clock import QueryClock
from triplewire.spu.units.unit import Spu

from .query_group import BackgroundGroup


class DatasetSnapshot(DatasetView, Protocol):
    """The dataset as of one point in time, or a remote store's best approximation, for use on another thread."""

    def close(self) -> None:
        """Release the snapshot."""


class SnapshotStore(DatasetView, Protocol):
    """A store that can provide snapshots for background evaluation."""

    def copy(self, check: Callable[[], None], undo: QuadDelta | None = None) -> DatasetSnapshot:
        """Return a snapshot of the dataset as it is now, or as it was before the delta `undo`.

        The snapshot calls `check` while it waits for results, and stops if `check` raises.
        """


TakeSnapshot: TypeAlias = Callable[[Callable[[], None]], DatasetSnapshot]


class BackgroundTask(ABC):
    """An evaluation on a snapshot that has a time limit and can be canceled.

    Attributes:
        error: The reason why the evaluation failed, or None.
    """

    def __init__(self, query: Query, take_snapshot: TakeSnapshot, timeout_s: float) -> None:
        self.error: BrokerError | None = None
        self._query = query
        self._timeout_s = timeout_s
        self._deadline: float | None = None
        self._is_canceled = False
        self._snapshot = take_snapshot(self._check_running)

    def run(self) -> None:
        """Evaluate the query and release the snapshot. Store any exception in `error`."""
        self._restart_timeout()
        try:
            self._evaluate(self._snapshot)
        except BrokerError as error:
            self.error = strip_tracebacks(error)
        except BaseException as error:  # noqa: BLE001 - a panic in Oxigraph must not end the thread
            self.error = EngineError(f"internal error: {type(error).__name__}")
        finally:
            self._snapshot.close()

    def abandon(self) -> None:
        """Cancel the evaluation. Any thread may call this."""
        self._is_canceled = True

    @abstractmethod
    def _evaluate(self, snapshot: DatasetSnapshot) -> None:
        """Evaluate the task's queries on an evaluator thread, and store their results."""

    def _restart_timeout(self) -> None:
        self._deadline = time.monotonic() + self._timeout_s

    def _check_running(self) -> None:
        """Raise an error if the task was canceled or has timed out."""
        if self._is_canceled:
            raise ShuttingDown("the evaluation was canceled")
        if self._deadline is not None and time.monotonic() > self._deadline:
            raise DeadlineExceeded(
                f"the query ran longer than {self._timeout_s:g} s (limits.query_s): {_suggest_speedup(self._query)}"
            )


class InitialResultsTask(BackgroundTask):
    """The evaluation of a query's initial results, while the core already computes the query's changes.

    Attributes:
        subscriptions: The subscriptions that have waited for these results. Some may have ended since.
    """

    def __init__(  # noqa: PLR0913, PLR0917 - four identify the results, and two are for the base class
        self,
        query: Query,
        spu: Spu,
        instance: TemplateInstance,
        clock: QueryClock | None,
        take_snapshot: TakeSnapshot,
        timeout_s: float,
    ) -> None:
        """Create the task. If `clock` is given, the task reads its timestamps too, and pauses it until `resume_clock`."""
        super().__init__(query, take_snapshot, timeout_s)
        self._clock = clock
        self._timestamps: Collection[Term] = ()
        if clock is not None:
            clock.pause()
        self.subscriptions: list[Subscription] = []
        self._spu = spu
        self._instance = instance
        self._loaded_state: Any = None
        self._deferred_changes: CoalescedDelta | None = None
        self._last_change: BindingsDelta | None = None

    def _evaluate(self, snapshot: DatasetSnapshot) -> None:
        self._loaded_state = self._spu.load(self._query, self._instance, snapshot)
        if self._clock is not None:
            self._timestamps = self._clock.read_timestamps(self._query, snapshot)

    def is_for(self, spu: Spu, instance: TemplateInstance) -> bool:
        """Check whether the task evaluates this template instance of this SPU."""
        return self._spu is spu and self._instance == instance

    def defer_change(self, change: BindingsDelta) -> None:
        """Record a change that happened after the snapshot. The core reports it once per subscription; it counts once."""
        if change is self._last_change:
            return
        self._last_change = change
        if self._deferred_changes is None:
            self._deferred_changes = CoalescedDelta(change.vars)
        self._deferred_changes.add(change)

    def current_results(self, dataset: DatasetView) -> BindingsDelta:
        """Bring the loaded results up to date on the core thread, and return them as added rows. Raises BrokerError."""
        if self._clock is not None:
            dataset.now_ns = self._clock.now_ns
            self._clock.add_timestamps(self._timestamps, dataset.now_ns)
        results = BindingsDelta.first(self._spu.install(self._instance, self._loaded_state, dataset))
        if self._deferred_changes is None or self._spu.keeps_results:
            return results
        return BindingsDelta(
            results.vars, self._deferred_changes.delta().apply(results.added), results.removed
        )

    def resume_clock(self) -> None:
        """Let time pass again for the SPU, after the results were delivered or discarded."""
        if self._clock is not None:
            self._clock.resume()


class FullEvaluationTask(BackgroundTask):
    """The full evaluation of one or more background groups on the same snapshot.

    Attributes:
        groups: The groups to evaluate, in order.
        evaluated_groups: The groups whose evaluation succeeded. Without an `error`, these are all groups.
        current_group: The group that was evaluated last, and that caused the `error` if there is one.
        changes: The change of results for each group that had results before.
        spuids_at_snapshot: The subscriptions that existed when the snapshot was taken.
    """

    def __init__(
        self, groups: Sequence[BackgroundGroup], take_snapshot: TakeSnapshot, timeout_s: float
    ) -> None:
        super().__init__(groups[0].query, take_snapshot, timeout_s)
        self.groups: list[BackgroundGroup] = []
        self.evaluated_groups: set[BackgroundGroup] = set()
        self.current_group: BackgroundGroup | None = None
        self.changes: dict[BackgroundGroup, BindingsDelta] = {}
        self.spuids_at_snapshot: set[str] = set()
        self._timestamps: dict[BackgroundGroup, Collection[Term]] = {}
        self.add_groups(groups)

    def add_groups(self, groups: Sequence[BackgroundGroup]) -> None:
        """Add groups that need the same snapshot. The task must not have started."""
        self.groups += groups
        for group in groups:
            self.spuids_at_snapshot.update(subscription.spuid for subscription in group.subscriptions)
            group.is_scheduled = group.is_current = True

    def _evaluate(self, snapshot: DatasetSnapshot) -> None:
        for group in self.groups:
            self._restart_timeout()
            self.current_group, self._query = group, group.query
            if group.spu.stored_results is None:
                group.spu.current_results(snapshot)
            else:
                self.changes[group] = group.spu.reevaluate(None, snapshot)
            if group.clock is not None and not group.clock.has_timestamps:
                self._timestamps[group] = group.clock.read_timestamps(group.query, snapshot)
            self.evaluated_groups.add(group)

    def store_timestamps(self, group: BackgroundGroup) -> None:
        """Give a group's clock the timestamps that the task has read for it, if any. Call this on the core thread."""
        if group.clock is not None and group in self._timestamps:
            group.clock.add_timestamps(self._timestamps[group], self._snapshot.now_ns)


def _suggest_speedup(query: Query) -> str:
    """Return advice on how to make a query that has timed out faster."""
    if any(token.is_word("EXISTS") for token in tokens(query.sparql)):
        return "EXISTS is evaluated again for each row; a sub-SELECT with MAX or MIN is often equivalent"
    return "let its patterns share variables, name more constants, or ask for less"
