"""The core: executes one request at a time, and returns the messages that it causes for subscribers.

An update has four steps:

1. The store plans the update, and calls back with the delta before it writes.
2. The core finds the query groups that the delta can affect, and their SPUs read the old state (`_prepare_groups`).
3. The store writes the delta atomically.
4. The SPUs read the new state, and each change of results becomes one notification per subscription (`_notify_group`).

Only then does the next request start, unless a remote endpoint is slow to write; the SEPA paper calls this point the end of processing. If the write fails, nothing has
changed and only the sender gets an error. If an SPU fails, its own subscriptions end with an error and the others continue.
If an SPU exceeds the core's time budget, its subscriptions move to background evaluation (`background.py`).

The core sends nothing itself. It returns a `CoreOutcome`, which the write queue delivers.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import partial
from typing import TypeAlias

from triplewire.broker.errors import (
    AlreadyApplied,
    BrokerError,
    EngineError,
    EvaluationFailed,
    OverBudget,
    WritePending,
)
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    ClockTick,
    CoreMessage,
    CoreOutcome,
    CoreRequest,
    Failure,
    GraphWrite,
    Notification,
    OffloadedWork,
    PossibleChanges,
    QuadDelta,
    Query,
    ReplayRequest,
    Resumed,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    TaskDone,
    Unsubscribed,
    UnsubscribeRequest,
    Update,
    UpdateResult,
)
from triplewire.broker.store.protocol import Store
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.tracing import SpanAttribute, Trace
from triplewire.spu.instances import TemplateInstance
from triplewire.spu.query_clock import QueryClock

from .background import BackgroundEvaluation
from .inline import InlinePolicy
from .query_group import QueryGroup
from .subscriptions import SubscriptionRegistry

log = logging.getLogger("triplewire.broker.core")

_Messages: TypeAlias = list[tuple[SubscriberId, CoreMessage]]
# A write of the store. It takes the callback for step 2, and returns whether it created a graph.
_StoreWrite: TypeAlias = Callable[[Callable[[QuadDelta | PossibleChanges | None], None]], bool]

# Maximum duration of one tick. Groups that are still due afterwards wait behind other requests.
_MAX_TICK_S = 0.02


@dataclass(slots=True)
class _PreparedWrite:
    """The delta of a write, if known, and the groups that it affects, each with the error that its SPU raised, if any."""

    delta: QuadDelta | None
    groups: dict[QueryGroup, Exception | None]


class Core:
    """The single writer of the store, and the owner of all subscriptions. Only one thread may use it at a time.

    Args:
        store: The store to write to.
        subscriptions: The registry of subscriptions.
        background: The evaluator for queries that are too slow for the core. Without it, their subscriptions fail.
    """

    def __init__(
        self,
        store: Store,
        subscriptions: SubscriptionRegistry,
        background: BackgroundEvaluation | None = None,
    ) -> None:
        self._store = store
        self._store_lock = store.store_lock
        self._subscriptions = subscriptions
        self._timetable = subscriptions.timetable
        self._background = background
        self._inline_policy = InlinePolicy(store, self._apply_inline)
        self._remote_writes: dict[object, _StoreWrite] = {}  # how to finish each slow write, by its future
        # The trace and the start time of the current request.
        self._trace: Trace | None = None
        self._now_ns = 0

    @property
    def next_tick_ns(self) -> int | None:
        """The time at which the core needs its next `ClockTick`, in nanoseconds since 1970. Any thread may read it."""
        return self._timetable.next_due_ns

    def handle(self, request: CoreRequest, trace: Trace | None = None) -> CoreOutcome:
        """Execute one request and return its outcome. A write records its steps in `trace`.

        Raises:
            BrokerError: The request was rejected, and nothing has changed.
        """
        with self._store_lock:
            self._trace, self._now_ns = trace, self._timetable.clock()
            return self._add_background_results(self._dispatch(request))

    def try_update_inline(self, update: Update) -> CoreOutcome | None:
        """Execute an update like `handle` if it is known to be short (`inline.py`). Otherwise return None."""
        return self._inline_policy.try_update(update)

    def _apply_inline(self, update: Update, policy: InlinePolicy) -> CoreOutcome:
        self._trace, self._now_ns = None, self._timetable.clock()
        return self._add_background_results(self._write(partial(self._apply_update, update), policy))

    def _add_background_results(self, outcome: CoreOutcome) -> CoreOutcome:
        results = None if self._background is None else self._background.collect_results()
        return outcome if results is None else replace(outcome, background=results)

    def _dispatch(self, request: CoreRequest) -> CoreOutcome:
        match request:
            case Update():
                return self._write(partial(self._apply_update, request))
            case GraphWrite():
                return self._write(partial(self._store.write_graph, request))
            case ReplayRequest():
                return self._write(partial(self._apply_replay, request))
            case SubscribeRequest():
                return self._subscribe(request)
            case UnsubscribeRequest():
                return self._unsubscribe(request)
            case SubscriberLeft():
                return self._remove_subscriber(request)
            case TaskDone():
                return self._finish_task(request.task)
            case ClockTick():
                return self._tick(request)

    def _finish_task(self, task: OffloadedWork | Future[bool]) -> CoreOutcome:
        """Continue after a slow remote write or a background evaluation has ended."""
        if isinstance(task, Future):
            return self._write(self._remote_writes.pop(task))
        assert self._background is not None, "only background evaluation creates tasks"
        self._background.finish_task(task)
        return CoreOutcome()

    # --- writes -------------------------------------------------------------------------------------------------

    def _apply_update(self, update: Update, before_write: Callable[..., None]) -> bool:
        self._store.apply(update, before_write)
        return False  # Only a Graph Store write reports that it created a graph.

    def _apply_replay(self, change: ReplayRequest, before_write: Callable[..., None]) -> bool:
        self._store.replay(change, before_write)
        return False

    def _write(self, store_write: _StoreWrite, inline: InlinePolicy | None = None) -> CoreOutcome:
        """Run a write of the store, and compute the notifications that it causes."""
        prepared = _PreparedWrite(None, {})
        try:
            created_graph = store_write(partial(self._prepare_groups, prepared, inline))
        except WritePending as remote_write:
            self._remote_writes[remote_write.future] = remote_write.finish
            return CoreOutcome(pending_write=remote_write.future)
        except AlreadyApplied as receipt:
            sequence = None if self._store.sequence is None else receipt.sequence
            no_delta = QuadDelta(frozenset(), frozenset())
            return CoreOutcome(
                UpdateResult(0, receipt.created, no_delta, sequence, replayed=True, graph=receipt.graph)
            )
        delta, trace = prepared.delta, self._trace
        if trace is not None:
            trace.end_span("commit", **_delta_attributes(delta))
        messages: _Messages = []
        for group, error in prepared.groups.items():
            group_messages = (
                self._notify_group(group, delta) if error is None else self._fail_group(group, error)
            )
            messages += group_messages
            if trace is not None:
                strategy, form = group.kind
                trace.end_span("unit", followed=strategy, form=form, messages=len(group_messages))
        sequence = None
        if delta:
            metrics.QUADS_INSERTED.inc(len(delta.inserted))
            metrics.QUADS_DELETED.inc(len(delta.deleted))
            sequence = self._store.sequence
        return CoreOutcome(UpdateResult(len(messages), created_graph, delta, sequence), tuple(messages))

    def _prepare_groups(
        self,
        prepared: _PreparedWrite,
        inline: InlinePolicy | None,
        change: QuadDelta | PossibleChanges | None,
    ) -> None:
        """Let the SPUs that a change can affect read the old state. The store calls this just before it writes."""
        trace = self._trace
        if trace is not None:
            trace.end_span("plan")
        delta = prepared.delta = None if isinstance(change, PossibleChanges) else change
        affected_groups = self._subscriptions.find_affected_groups(change)
        if inline is not None:
            inline.check_affected_groups(affected_groups)
        for group in affected_groups:
            if group.clock is not None:
                group.clock.advance_unless_due(self._now_ns)
            error = self._prepare_group(group, delta)
            if isinstance(error, OverBudget) and self._background is not None:
                prepared.groups.update(dict.fromkeys(self._background.take_over(group)))
            else:
                prepared.groups[group] = error
        if inline is not None:
            inline.check_prepared_groups(prepared.groups.values())
        if trace is not None:
            trace.end_span("look", units=len(prepared.groups))

    def _prepare_group(self, group: QueryGroup, delta: QuadDelta | None) -> Exception | None:
        """Let one group read the old state, and return its error. The error only counts if the write succeeds."""
        try:
            group.before_write(delta, self._store)
        except Exception as error:  # noqa: BLE001 - a failing SPU must not affect other groups
            return error
        return None

    def _notify_group(self, group: QueryGroup, delta: QuadDelta | None) -> _Messages:
        """Return the messages for a group after a write, or move the group to the background if it is too slow."""
        try:
            return self._build_notifications(group, delta)
        except OverBudget as error:
            if self._background is None:
                return self._fail_group(group, error)
            for background_group in self._background.take_over(group, undo=delta):
                background_group.after_write(delta, self._store)
            return []

    def _build_notifications(self, group: QueryGroup, delta: QuadDelta | None) -> _Messages:
        """Return one notification for each subscription whose results changed, or failures if the SPU fails.

        Raises:
            OverBudget: The SPU needs more time than the core allows.
        """
        try:
            changes = group.after_write(delta, self._store)
        except OverBudget:
            raise
        except Exception as error:  # noqa: BLE001 - a failing SPU must not affect other groups
            return self._fail_group(group, error)
        messages: _Messages = []
        added_count = removed_count = 0
        background = self._background
        defer_change = background.defer_change if background is not None and background.is_loading else None
        for change, subscriptions in changes:
            added_count += change.added.total() * len(subscriptions)
            removed_count += change.removed.total() * len(subscriptions)
            for subscription in subscriptions:
                if defer_change is not None and defer_change(subscription, change):
                    continue
                subscription.sequence += 1
                notification = Notification(
                    subscription.spuid, subscription.alias, subscription.sequence, change
                )
                messages.append((subscription.subscriber, notification))
        metrics.ADDED_ROWS.inc(added_count)
        metrics.REMOVED_ROWS.inc(removed_count)
        return messages

    def _fail_group(self, group: QueryGroup, error: Exception) -> _Messages:
        """End all subscriptions of a group, and return the failure messages for their subscribers."""
        client_error = (
            error if isinstance(error, BrokerError) else EvaluationFailed("the subscription's query failed")
        )
        subscriptions = group.subscriptions
        if isinstance(client_error, EngineError):
            log.error(
                "%d subscriptions ended: %s", len(subscriptions), client_error.description, exc_info=error
            )
        messages: _Messages = [
            (subscription.subscriber, Failure.for_subscription(subscription, client_error))
            for subscription in subscriptions
            if self._background is None
            or not self._background.fail_pending_subscribe(subscription, client_error)
        ]
        self._subscriptions.end_group(group)
        return messages

    # --- the passing of time ------------------------------------------------------------------------------------

    def _tick(self, request: ClockTick) -> CoreOutcome:
        """Compute the changes that time alone has caused, for as many due groups as fit into one tick."""
        if request.clock_moved_back:
            self._subscriptions.handle_clock_setback(self._now_ns)
        messages: _Messages = []
        deadline = time.perf_counter() + _MAX_TICK_S
        while (
            time.perf_counter() < deadline
            and (group := self._timetable.pop_due_group(self._now_ns)) is not None
        ):
            assert group.clock is not None, "only groups that depend on the clock are scheduled"
            due_at = group.clock.next_deadline_ns
            if due_at is not None and due_at <= self._now_ns:
                try:
                    messages += self._advance_group(group, group.clock)
                except Exception as error:  # noqa: BLE001 - a failing SPU must not affect other groups
                    messages += self._fail_group(group, error)
            group.clock.reschedule(force=True)
        return CoreOutcome(messages=tuple(messages))

    def _advance_group(self, group: QueryGroup, clock: QueryClock) -> _Messages:
        """Move a group to the current time, as if the quads whose timestamps are due were written again."""
        delta = clock.pop_due_quads(self._now_ns, self._store)
        if delta is not None and not delta:  # the due timestamps have been replaced in the meantime
            clock.set_time(self._now_ns)
            return []
        previous_ns = clock.now_ns
        try:
            group.before_write(delta, self._store)
            clock.set_time(self._now_ns)
            if not clock.has_timestamps or self._now_ns < previous_ns:
                group.reload_timestamps(self._store)
            return self._build_notifications(group, delta)
        except OverBudget:
            if self._background is None:
                raise
            self._store.now_ns = previous_ns  # the time of the results that the subscribers have
            for background_group in self._background.take_over(group):
                background_group.invalidate()
            return []

    # --- subscriptions ------------------------------------------------------------------------------------------

    def _subscribe(self, request: SubscribeRequest) -> CoreOutcome:
        """Start or resume a subscription. The outcome has no message if the initial results will come later."""
        resume = request.resume
        self._subscriptions.check_capacity(request.subscriber, resume.spuid if resume is not None else None)
        if (
            resume is not None
            and resume.sequence is not None
            and self._subscriptions.transfer_to_new_connection(request)
        ):
            resumed = Resumed(resume.spuid, request.alias, resume.sequence)
            return CoreOutcome(messages=((request.subscriber, resumed),))
        group, instance = self._subscriptions.find_or_create_group(request.query)
        results = self._try_initial_results(group, request.query, instance)
        if results is None:
            assert self._background is not None
            self._background.subscribe(request)
            return CoreOutcome()
        initial_delta = BindingsDelta.first(results)
        subscription = self._subscriptions.add(group, instance, request)
        # The replaced subscription ends last. If it ended first, the SPU could drop the state that it has just loaded.
        if resume is not None:
            self._subscriptions.end_if_exists(resume.spuid)
            if self._background is not None:
                self._background.cancel_unneeded_tasks()
        metrics.INITIAL_ROWS.inc(initial_delta.added.total())
        notification = Notification(
            subscription.spuid, subscription.alias, subscription.sequence, initial_delta
        )
        return CoreOutcome(messages=((request.subscriber, notification),))

    def _try_initial_results(
        self, group: QueryGroup, query: Query, instance: TemplateInstance
    ) -> Bindings | None:
        """Return the current results of a query, or None if they must be evaluated in the background."""
        if self._background is not None and self._background.is_loading_instance(group, instance):
            return None
        try:
            return group.initial_results(query, instance, self._store)
        except OverBudget:
            if self._background is None:
                raise
            return None

    def _unsubscribe(self, request: UnsubscribeRequest) -> CoreOutcome:
        self._subscriptions.unsubscribe(request.spuid, request.subscriber)
        if self._background is not None:
            self._background.cancel_unneeded_tasks()
        return CoreOutcome(messages=((request.subscriber, Unsubscribed(request.spuid)),))

    def _remove_subscriber(self, request: SubscriberLeft) -> CoreOutcome:
        self._subscriptions.remove_subscriber(request.subscriber, request.resumable_spuids)
        if self._background is not None:
            self._background.remove_subscriber(request.subscriber)
        return CoreOutcome()


def _delta_attributes(delta: QuadDelta | None) -> dict[str, SpanAttribute]:
    """Return the size of a delta as attributes of a trace span."""
    return {} if delta is None else {"inserted": len(delta.inserted), "deleted": len(delta.deleted)}
