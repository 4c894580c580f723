"""The core of a broker with triggers or retention, which makes its own updates between the requests of clients.

Theory of operation. Each trigger subscribes to its WHERE clause under a negative subscriber ID. After every request,
this core takes those subscribers' messages out of the outcome, and runs the triggers that have new solutions. So a
trigger sees each state of the dataset, and its update comes before the next client's. Each run is an ordinary write
with its own journal record and notifications, which are delivered together with the outcome of the request.

The newest solutions run first. Triggers that cause each other thus reach their depth limit quickly, even if each run
doubles the solutions, and a backlog does not delay the reaction to a new reading.

Work that does not fit into a request waits for a `ClockTick`, as do retries and retention. The tick timer leaves at
least half of the core's time to clients.

All of this happens only during a *term*, while the broker is the writer.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Any, TypeVar

from pyoxigraph import Quad

from triplewire.broker.config import Config
from triplewire.broker.engine.background import BackgroundQueryCoordinator
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.core_thread import call_core_catching_errors
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError, NotTheJournalWriter
from triplewire.broker.model import (
    BackgroundQueryOutput,
    ClockTick,
    CoreOutputMessage,
    CoreRequest,
    CoreRequestOutcome,
    Failure,
    GraphStoreWrite,
    JournalReplayRequest,
    Notification,
    QuadDelta,
    Row,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    Update,
)
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import BeforeWriteCallback
from triplewire.broker.telemetry.tracing import Trace

from .retention import RetentionPolicy
from .retry import RetrySchedule
from .trigger import Cause, Trigger, TriggerChain
from .trigger_update import load_trigger_update

_T = TypeVar("_T")

# After this much processor time, or this multiple of it in elapsed time, triggers yield to the next request.
_MAX_TRIGGER_CPU_S = 0.025
_MAX_ELAPSED_TO_CPU_RATIO = 10
_TRIGGER_TOTALS = ("runs", "solutions", "waiting", "failures", "stopped")
_RETENTION_TOTALS = ("watched", "expired", "quads", "invalid", "failures")


class AutomatedCore(Core):
    """A `Core` that also runs triggers and retention, and checks the inferred triples when it takes over as the writer.

    Raises:
        InvalidSetting: A trigger or a retention policy is invalid.
    """

    def __init__(
        self,
        embedded_store: EmbeddedStore,
        subscriptions: SubscriptionRegistry,
        background: BackgroundQueryCoordinator | None,
        config: Config,
    ) -> None:
        super().__init__(embedded_store, subscriptions, background)
        self._embedded_store = embedded_store
        self._clock = subscriptions.query_deadline_schedule.clock
        self._triggers = {
            -number: Trigger(name, load_trigger_update(name, trigger, config), trigger.max_depth)
            for number, (name, trigger) in enumerate(config.triggers.items(), 1)
            if trigger.is_enabled
        }
        prologue = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
        self._policies = [
            RetentionPolicy(name, policy, prologue, embedded_store)
            for name, policy in config.retention.items()
            if policy.is_enabled
        ]
        # Whether the inferred triples come from another writer, which may have had other rules.
        self._must_recompute = (
            embedded_store.reasoner is not None and embedded_store.dataset.shared_journal_queue is not None
        )
        self._recompute_retry = RetrySchedule("recomputing the inferred triples")
        # The event loop sets the first, and the core thread copies it to the second.
        self._announced_term: object | None = None
        self._term: object | None = None
        self._next_work_at_ns: int | None = None
        self._serial_numbers = count(1)
        self._outputs: list[BackgroundQueryOutput] = []  # for clients, in order

    def start_term(self) -> None:
        """Start the triggers and retention with the next request. Any thread may call this."""
        self._announced_term = object()

    def end_term(self) -> None:
        """Stop the triggers and retention with the next request. Any thread may call this."""
        self._announced_term = None

    @property
    def next_clock_tick_at_ns(self) -> int | None:
        """The time at which a subscription, a trigger or retention needs the next `ClockTick`."""
        return _earliest((super().next_clock_tick_at_ns, self._next_work_at_ns))

    def try_update_inline(self, update: Update) -> CoreRequestOutcome | None:
        """Apply a fast update on the calling thread, unless there are triggers, which need the core thread."""
        if self._triggers:
            return None
        outcome = super().try_update_inline(update)
        self._schedule_next_work()
        return outcome

    def execute_request(self, request: CoreRequest, trace: Trace | None = None) -> CoreRequestOutcome:
        """Execute one request, and then the broker's own updates. A failure of those does not fail the request."""
        if isinstance(request, JournalReplayRequest):
            self._must_recompute = self._embedded_store.reasoner is not None
        elif self._must_recompute and not self._recompute_retry.error and isinstance(request, Update | GraphStoreWrite):
            raise NotTheJournalWriter("this broker is not the writer at the moment; nothing has changed")
        first_serial_number = next(self._serial_numbers)
        outcome = super().execute_request(request, trace)
        messages = self._route_messages(outcome, ())
        self._route_background_output(outcome)
        if self._term is not self._announced_term:
            self._switch_term()
        if self._term is not None:
            if isinstance(request, ClockTick):
                self._do_scheduled_work()
            self._run_triggers(None if isinstance(request, ClockTick) else first_serial_number)
        self._schedule_next_work()
        result = outcome.update_result
        if result is not None and result.notification_count != len(messages):
            result = replace(result, notification_count=len(messages))
        outputs = self._outputs
        self._outputs = []
        return CoreRequestOutcome(result, messages, _concatenate(outputs) if outputs else None)

    # --- scheduled work -----------------------------------------------------------------------------------------

    def _switch_term(self) -> None:
        self._term = self._announced_term
        for subscriber, trigger in self._triggers.items():
            self._end_trigger_subscription(subscriber)
            trigger.is_stopped = False
        for policy in self._policies:
            policy.reset()
        self._recompute_retry.reset()

    def _schedule_next_work(self) -> None:
        times = [trigger.next_work_at_ns for trigger in self._triggers.values()]
        times += [policy.next_work_at_ns for policy in self._policies]
        if self._must_recompute:
            times.append(self._recompute_retry.retry_at_ns)
        self._next_work_at_ns = None if self._term is None else _earliest(times)

    def _do_scheduled_work(self) -> None:
        now_ns = self._clock()
        if self._must_recompute and self._recompute_retry.retry_at_ns <= now_ns:
            if error := self._attempt(partial(self._write, self._embedded_store.recompute_inferred_triples)):
                self._recompute_retry.record_failure(error, self._clock())
            else:
                self._must_recompute = False
                self._recompute_retry.reset()
        for trigger in self._triggers.values():
            if _is_due(trigger.next_work_at_ns, now_ns):
                trigger.requeue_due_solutions(self._serial_numbers, now_ns)
        self._start_trigger_subscriptions(now_ns)
        for policy in self._policies:
            if _is_due(policy.next_work_at_ns, now_ns) and (
                error := self._attempt(partial(policy.expire_batch, now_ns, self._write_quads))
            ):
                policy.record_failure(error, now_ns)

    def _attempt(self, action: Callable[[], _T]) -> _T | BrokerError:
        """Call `action` with the store lock held, and return its result or its error."""
        with self._store_lock:
            self._request_trace = None
            self._request_time_ns = self._clock()
            return call_core_catching_errors(lambda _: action(), ClockTick())

    def _write_quads(self, deleted: Iterable[Quad], inserted: Iterable[Quad] = (), chain: TriggerChain = ()) -> None:
        self._write(partial(self._embedded_store.write_quads, deleted, inserted), chain)

    def _write(self, write: Callable[[BeforeWriteCallback], None], chain: TriggerChain = ()) -> None:
        def store_write(before_write: BeforeWriteCallback) -> bool:
            write(before_write)
            return False  # Only a Graph Store write reports that it created a graph.

        self._route_own_outcome(self._write_and_notify(store_write), chain)

    # --- triggers -----------------------------------------------------------------------------------------------

    def _start_trigger_subscriptions(self, now_ns: int) -> None:
        # In reverse, because the newest solutions run first, and the first trigger of the settings should.
        for subscriber, trigger in reversed(self._triggers.items()):
            if not trigger.is_subscribed and _is_due(trigger.next_work_at_ns, now_ns):
                trigger.is_subscribed = True
                if error := self._execute_own_request(SubscribeRequest(trigger.update.query, subscriber)):
                    trigger.record_subscription_failure(error, now_ns)

    def _end_trigger_subscription(self, subscriber: SubscriberId) -> None:
        self._triggers[subscriber].reset()
        self._execute_own_request(SubscriberLeft(subscriber))

    def _execute_own_request(self, request: CoreRequest) -> BrokerError | None:
        return self._attempt(lambda: self._route_own_outcome(self._dispatch_request(request), ()))

    def _run_triggers(self, min_serial_number: int | None) -> None:
        """Run the triggers for their pending solutions, or only for the newer ones, until the time is used up."""
        deadline = 0.0
        triggers = self._triggers.copy()
        elapsed_deadline = time.monotonic() + _MAX_ELAPSED_TO_CPU_RATIO * _MAX_TRIGGER_CPU_S
        while candidates := [
            (cause, subscriber)
            for subscriber, trigger in triggers.items()
            if (cause := trigger.newest_cause) is not None
            and (min_serial_number is None or cause.serial_number >= min_serial_number)
        ]:
            deadline = deadline or time.thread_time() + _MAX_TRIGGER_CPU_S
            cause, subscriber = max(candidates)
            trigger = self._triggers[subscriber]
            if cause.chain.count(trigger.name) >= trigger.max_depth:
                trigger.is_stopped = True
                self._end_trigger_subscription(subscriber)
                continue
            # Waiting for a reader process takes no processor time, so such a trigger gets only one run.
            needs_queries = self._is_lagging(trigger)
            rows = trigger.take_batch(cause)
            if error := self._attempt(partial(self._run_trigger, trigger, rows, cause)):
                trigger.record_failure(rows, cause, error, self._clock())
            if error or needs_queries:
                del triggers[subscriber]
            if time.thread_time() > deadline or time.monotonic() > elapsed_deadline:
                return

    def _run_trigger(self, trigger: Trigger, rows: list[Row], cause: Cause) -> None:
        """Apply a trigger's update for `rows`, after removing from that list the solutions that no longer hold."""
        rows[:] = self._confirm_solutions(trigger, rows, cause)
        if not rows:
            return
        chain = (*cause.chain, trigger.name)
        self._write_quads(*trigger.update.build_quads(trigger.to_solutions(rows)), chain)
        applied_rows, rows[:] = rows.copy(), []  # a later error must not cause another run
        try:
            self._confirm_solutions(trigger, applied_rows, cause._replace(chain=chain))
        finally:
            trigger.record_run(applied_rows)

    def _confirm_solutions(self, trigger: Trigger, rows: list[Row], cause: Cause) -> list[Row]:
        """If a trigger's subscription lags, return the rows that a query confirms, and set the others aside."""
        if not self._is_lagging(trigger):
            return rows
        query = trigger.update.narrow_query(trigger.to_solutions(rows), trigger.variables)
        current_rows = set(self._embedded_store.evaluate_within_update_limits(query))
        trigger.record_unconfirmed((row for row in rows if row not in current_rows), cause, self._clock())
        return [row for row in rows if row in current_rows]

    def _is_lagging(self, trigger: Trigger) -> bool:
        background = self._background
        return background is not None and background.is_lagging(trigger.spuid)

    # --- messages -----------------------------------------------------------------------------------------------

    def _route_own_outcome(self, outcome: CoreRequestOutcome, chain: TriggerChain) -> None:
        if messages := self._route_messages(outcome, chain):
            self._outputs.append(BackgroundQueryOutput(messages))
        self._route_background_output(self._attach_background_output(outcome))

    def _route_messages(
        self, outcome: CoreRequestOutcome, chain: TriggerChain
    ) -> tuple[tuple[SubscriberId, CoreOutputMessage], ...]:
        """Give the triggers their messages from an outcome, and return those for clients."""
        if not self._triggers:
            return outcome.subscriber_messages
        if outcome.update_result is not None and outcome.update_result.delta:
            self._record_unseen_write(outcome.update_result.delta, chain)
        cause = Cause(next(self._serial_numbers), chain)
        for subscriber, message in outcome.subscriber_messages:
            if subscriber in self._triggers:
                self._deliver(self._triggers[subscriber], message, cause)
        return tuple(entry for entry in outcome.subscriber_messages if entry[0] not in self._triggers)

    def _record_unseen_write(self, delta: QuadDelta, chain: TriggerChain) -> None:
        """Remember what caused a write, for the triggers that will learn of it from a background evaluation."""
        if lagging := list(filter(self._is_lagging, self._triggers.values())):
            affected_groups = self._subscriptions.find_affected_query_groups(delta)
            for trigger in lagging:
                if self._subscriptions.find_query_group(trigger.spuid) in affected_groups:
                    trigger.chain_of_unseen_write = chain

    def _route_background_output(self, outcome: CoreRequestOutcome) -> None:
        output = outcome.background_query_output
        triggers = self._triggers
        if output is None:
            return
        messages: list[tuple[SubscriberId, CoreOutputMessage | BrokerError]] = [
            *((request.subscriber, reply) for request, reply in output.subscribe_replies),
            *output.subscriber_messages,
        ]
        for subscriber, message in messages:
            if (trigger := triggers.get(subscriber)) is not None:
                chain = trigger.chain_of_unseen_write
                trigger.chain_of_unseen_write = ()
                self._deliver(trigger, message, Cause(next(self._serial_numbers), chain))
        self._outputs.append(
            BackgroundQueryOutput(
                tuple(entry for entry in output.subscriber_messages if entry[0] not in triggers),
                tuple(entry for entry in output.subscribe_replies if entry[0].subscriber not in triggers),
                output.tasks_to_start,
            )
        )

    def _deliver(self, trigger: Trigger, message: CoreOutputMessage | BrokerError, cause: Cause) -> None:
        if not trigger.is_subscribed:
            return
        if isinstance(message, Notification):
            trigger.receive(message, cause)
        elif isinstance(message, Failure | BrokerError):
            trigger.record_subscription_failure(BrokerError(message.description), self._clock())

    # --- status, for any thread ---------------------------------------------------------------------------------

    def health(self) -> dict[str, Any]:
        """Return the `triggers` and `retention` sections of the health report, if the broker has any."""
        report = {}
        if triggers := {trigger.name: trigger.health() for trigger in self._triggers.values()}:
            report["triggers"] = _add_totals(triggers, _TRIGGER_TOTALS)
        if policies := {policy.name: policy.health(self._clock()) for policy in self._policies}:
            lag_s = max(policy["lag_s"] for policy in policies.values())
            report["retention"] = {"lag_s": lag_s, **_add_totals(policies, _RETENTION_TOTALS)}
        return report

    def health_problems(self) -> dict[str, str]:
        """Return the names and errors of the failing triggers and policies, by component.

        An empty text is no problem.
        """
        if self._announced_term is None:
            return {}
        return {"inference": self._recompute_retry.error} | {
            component: "; ".join(
                f"{name}: {state['trouble']}" for name, state in section["of"].items() if state["trouble"]
            )
            for component, section in self.health().items()
        }


def _is_due(due_at_ns: int | None, now_ns: int) -> bool:
    return due_at_ns is not None and due_at_ns <= now_ns


def _earliest(times_ns: Iterable[int | None]) -> int | None:
    return min((time_ns for time_ns in times_ns if time_ns is not None), default=None)


def _concatenate(outputs: Sequence[BackgroundQueryOutput]) -> BackgroundQueryOutput:
    return BackgroundQueryOutput(
        tuple(message for output in outputs for message in output.subscriber_messages),
        tuple(reply for output in outputs for reply in output.subscribe_replies),
        tuple(task for output in outputs for task in output.tasks_to_start),
    )


def _add_totals(states: dict[str, dict[str, Any]], counters: Iterable[str]) -> dict[str, Any]:
    return {**{name: sum(state[name] for state in states.values()) for name in counters}, "of": states}
