"""The runner of triggers, which keeps their solutions current and applies their updates.

Each trigger subscribes to its WHERE clause, under a subscriber ID of its own. Every outcome of the core passes
through the runner, which gives the triggers their messages and keeps the rest for the clients.

The core waits for a trigger's query, however slow it is (`engine/awaited_queries.py`). So the solutions of a trigger
are always those of the present dataset, once it has started. No trigger runs while another one starts, because that one
would miss the states in between.

The newest solutions run first. Triggers that cause each other thus reach their depth limit quickly, even if each run
doubles the solutions. Only those for which updates no longer wait (`update_hold.py`) come after all others.
`batches.py` decides which runs are written together, and `loops.py` which solutions must not run. Before each write,
and at the end of each request, the runner brings the stored marks of the handled solutions up to date (`marks.py`).

A chain of runs also continues where a solution does not come directly from a write: through a time that is due at once,
and through the deletion of a time that had expired when it was written.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from functools import partial
from itertools import count
from typing import TypeAlias

from triplewire.broker.engine.core import Core
from triplewire.broker.engine.core_thread import call_core_catching_errors
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import (
    Claim,
    CoreOutputMessage,
    CoreRequest,
    CoreRequestOutcome,
    Failure,
    FollowUp,
    Notification,
    QuadDelta,
    Row,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    Term,
)
from triplewire.broker.model.derived_graphs import HANDLED_GRAPH
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import BeforeWriteCallback

from .batches import Batch, choose_batch, list_remaining_runs
from .lapses import find_lapsed_rows
from .loops import CLOCK_CHAIN, NO_CHAIN, TriggerChain
from .marks import MAX_MARKS_PER_WRITE, MarkChanges, Marks
from .retry import is_due
from .trigger import Cause, Trigger
from .update_hold import UpdateHold

_AddressedMessages: TypeAlias = tuple[tuple[SubscriberId, CoreOutputMessage], ...]

# After this much processor time, or this multiple of it in elapsed time, triggers yield to the next request.
_MAX_TRIGGER_CPU_S = 0.025
_MAX_ELAPSED_TO_CPU_RATIO = 10
# A run that makes a trigger due within this time continues its chain. With a longer delay, the trigger is a timer.
_MAX_IMMINENT_DELAY_NS = 10_000_000
# The clock tick for such a solution can be this late.
_MAX_TICK_DELAY_NS = 500_000_000


class TriggerRunner:
    """The triggers of a broker, and the output for clients that its own updates have caused.

    `on_run` is called with the delta and the chain of each batch that a trigger has written. Each outcome first passes
    `filter_outcome`, which takes out the messages for the broker's other subscriptions.

    Attributes:
        triggers: All triggers, by their subscriber IDs.
        busy_triggers: At least those that have work, now or later. A request visits no others.
    """

    def __init__(
        self,
        core: Core,
        store: EmbeddedStore,
        update_hold: UpdateHold,
        on_run: Callable[[QuadDelta, TriggerChain], None],
        filter_outcome: Callable[[CoreRequestOutcome], CoreRequestOutcome],
    ) -> None:
        self.triggers: dict[SubscriberId, Trigger] = {}
        self.busy_triggers: set[Trigger] = set()
        self._positions: dict[Trigger, int] = {}  # in the settings
        self._marks: dict[Trigger, Marks] = {}  # alarm rules have none
        self._unwatched_since_ns: dict[Trigger, int] = {}  # the time of the last record before this term
        self._last_chain = NO_CHAIN  # of the current request's last write
        self._core = core
        self._store = store
        self._update_hold = update_hold
        self._on_run = on_run
        self._filter_outcome = filter_outcome
        self._serial_numbers = count(1)
        self._request_serial_number = 0  # causes with a higher number belong to the current request
        self._follow_ups: list[FollowUp] = []

    def receive_request_outcome(self, outcome: CoreRequestOutcome) -> _AddressedMessages:
        """Give the triggers their messages from the outcome of a new request, and return those for clients."""
        self._request_serial_number = next(self._serial_numbers)
        self._last_chain = NO_CHAIN
        if self._marks and outcome.update_result is not None:
            self._check_for_changed_marks(outcome.update_result.delta)
        messages, follow_up = self._route(outcome, NO_CHAIN)
        if follow_up is not None:
            self._follow_ups.append(follow_up)
        return messages

    def write(self, write: Callable[[BeforeWriteCallback], None], chain: TriggerChain = NO_CHAIN) -> QuadDelta:
        """Let the core execute a write of the broker itself, which `chain` has led to, and return its delta."""
        self.save_marks()
        return self._write(write, chain)

    def _write(self, write: Callable[[BeforeWriteCallback], None], chain: TriggerChain) -> QuadDelta:
        outcome = self._core.execute_write(write)
        self._last_chain = chain
        self._route_own_outcome(outcome, chain)
        assert outcome.update_result is not None
        assert outcome.update_result.delta is not None, "the embedded store reports exact deltas"
        chain.record_results(outcome.update_result.delta.inserted)
        return outcome.update_result.delta

    def execute(self, request: CoreRequest) -> None:
        """Let the core start or end a subscription of the broker itself."""
        self._route_own_outcome(self._core.execute_request(request), NO_CHAIN)

    def take_follow_up(self) -> FollowUp | None:
        """Return the output for clients that has been collected since the last call, in order."""
        parts = self._follow_ups
        if not parts:
            return None
        self._follow_ups = []
        return FollowUp(
            tuple(message for part in parts for message in part.subscriber_messages),
            tuple(reply for part in parts for reply in part.subscribe_replies),
            tuple(task for part in parts for task in part.tasks_to_start),
        )

    # --- subscriptions ------------------------------------------------------------------------------------------

    def reset(self) -> None:
        """End the triggers' subscriptions, and forget their solutions."""
        for trigger in self.triggers.values():
            self._unsubscribe(trigger)
        self.busy_triggers = set(self._positions)
        self._unwatched_since_ns = dict.fromkeys(self._marks, self._store.dataset.last_record_time_ms * 1_000_000)

    def replace_triggers(self, triggers: Collection[Trigger]) -> None:
        """Continue with other triggers. Those that are running already keep their subscriptions and solutions."""
        positions = {trigger: position for position, trigger in enumerate(triggers)}
        for trigger in self.triggers.values():
            if trigger not in positions:
                self._unsubscribe(trigger)
        self.triggers = {trigger.subscriber_id: trigger for trigger in triggers}
        self.busy_triggers = set(triggers)
        self._positions = positions
        self._marks = {trigger: trigger.marks for trigger in triggers if trigger.marks is not None}

    def _list_busy_triggers(self) -> list[Trigger]:
        return sorted(self.busy_triggers, key=self._positions.__getitem__)

    def _unsubscribe(self, trigger: Trigger) -> None:
        trigger.reset()
        self._execute_own_request(trigger, SubscriberLeft(trigger.subscriber_id))

    def retry_due_work(self, now_ns: int) -> None:
        """Make the solutions pending whose retry is due, and start the subscriptions that are missing."""
        triggers = self._list_busy_triggers()
        for trigger in triggers:
            if is_due(trigger.next_work_at_ns, now_ns):
                trigger.requeue_due_solutions(self._serial_numbers, now_ns)
        # In reverse, because the newest solutions run first, and the first trigger of the settings should.
        for trigger in reversed(triggers):
            if not trigger.is_subscribed and is_due(trigger.next_work_at_ns, now_ns):
                trigger.is_subscribed = True
                request = SubscribeRequest(trigger.update.query, trigger.subscriber_id, is_internal=True)
                if error := self._execute_own_request(trigger, request):
                    trigger.record_subscription_failure(error, now_ns)

    def _execute_own_request(self, trigger: Trigger, request: CoreRequest) -> BrokerError | None:
        return call_core_catching_errors(f"the subscription of {trigger.section}", partial(self.execute, request))

    @property
    def is_starting(self) -> bool:
        """Whether a trigger has yet to get its first solutions. The broker must not write until then."""
        return any(trigger.is_starting for trigger in self.busy_triggers)

    # --- runs ---------------------------------------------------------------------------------------------------

    def postpone_solutions(self, triggers: Collection[Trigger], upload: Claim) -> None:
        """Let some triggers run for the current request's solutions only if those outlast an upload."""
        for trigger in triggers:
            trigger.postpone_newer_rows(self._request_serial_number, upload, self._core.clock())

    def run_triggers(self, *, includes_backlog: bool) -> None:
        """Run the triggers for the current request's solutions, or for all pending ones, until the time is used up."""
        if not self.busy_triggers or self.is_starting:
            return
        self._read_marks()
        deadline = 0.0
        finished: set[Trigger] = set()
        elapsed_deadline = time.monotonic() + _MAX_ELAPSED_TO_CPU_RATIO * _MAX_TRIGGER_CPU_S
        while candidates := [
            (cause, trigger)
            for trigger in self._list_busy_triggers()
            if (cause := trigger.newest_cause) is not None
            and trigger not in finished
            and (includes_backlog or cause.serial_number > self._request_serial_number)
        ]:
            deadline = deadline or time.thread_time() + _MAX_TRIGGER_CPU_S
            cause, trigger = max(candidates, key=_rank_candidate)
            self._update_hold.record_batch(trigger, cause)
            rows = trigger.list_newest_rows(cause)
            run = partial(self._run_batch, trigger, rows, cause)
            if error := call_core_catching_errors(trigger.section, run):
                trigger.record_failure(rows, cause, error, self._core.clock())
                finished.add(trigger)
            if time.thread_time() > deadline or time.monotonic() > elapsed_deadline:
                break
        self.save_marks()
        if includes_backlog:
            self._rewrite_outdated_marks()
        for trigger in self.busy_triggers:
            trigger.record_backlog(self._core.clock())
        self.busy_triggers = {trigger for trigger in self.busy_triggers if not trigger.is_idle}

    def _run_batch(self, trigger: Trigger, rows: list[Row], cause: Cause) -> None:
        """Write the runs for some of the pending `rows`. After an error, that list has the solutions that failed."""
        if cause.upload is not None and not cause.upload.is_released:
            trigger.record_unconfirmed(rows, cause, self._core.clock())
            return
        self.save_marks(running=trigger)
        # Each subscription has its own NOW(), and one tick may not reach them all. Two triggers with opposite
        # conditions would undo each other's runs for as long as their times differ.
        if (outcome := self._core.advance_overdue_clock(trigger.spuid)) is not None:
            self._route_own_outcome(outcome, NO_CHAIN)
        rows[:] = filter(trigger.is_pending, rows)
        if not rows:
            return
        store = self._store
        now_ns = self._core.clock()
        with store.store_lock:
            looping = cause.chain.find_looping_rows(trigger.section, trigger.max_depth, rows, store.match_quads, now_ns)
        if looping:
            trigger.stop_rows(looping, cause.chain.describe_loop(trigger.section, trigger.max_depth), now_ns)
            return
        candidates = trigger.update.build_runs(trigger.to_solutions(rows), now_ns)
        batch = choose_batch(trigger.update, candidates, store, now_ns)
        runs, deleted, inserted = batch
        rows[:] = (tuple(run.solution.values()) for run in runs)
        with store.store_lock:
            chain = cause.chain.add_runs(trigger.section, rows, inserted, store.match_quads, now_ns)
        chain = chain.add_subscriber(trigger.subscriber_id)
        trigger.start_runs(rows, runs, len(candidates))
        delta = self._write_batch(trigger, batch, chain)
        applied_rows = rows.copy()
        rows.clear()  # a later error must not cause another run
        try:
            trigger.run_log.record_run(now_ns, len(applied_rows), deleted, inserted, delta)
            self._record_written_times(delta, chain, now_ns)
        finally:
            trigger.record_runs(applied_rows)

    def _write_batch(self, trigger: Trigger, batch: Batch, chain: TriggerChain) -> QuadDelta:
        """Write some runs together with their marks."""
        write_quads = partial(self._store.write_quads, author=trigger.section)
        if trigger.marks is None:
            return self._write(partial(write_quads, batch.deleted, batch.inserted), chain)
        remaining_runs = list_remaining_runs(trigger.update, batch, self._store)
        remaining_rows = {tuple(run.solution.values()) for run in remaining_runs}
        replacing_values: set[Term] = set()
        for run in batch.runs:
            if values := trigger.update.find_replacing_values(run):
                replacing_values |= values
                remaining_rows.add(tuple(run.solution.values()))
        changes = trigger.marks.plan_run(remaining_rows, replacing_values)
        deleted, inserted = [*batch.deleted, *changes.deleted], [*batch.inserted, *changes.inserted]
        delta = self._write(partial(write_quads, deleted, inserted), chain)
        trigger.marks.record_write(changes)
        return delta

    def _record_written_times(self, delta: QuadDelta, chain: TriggerChain, now_ns: int) -> None:
        """Let a chain continue through the times that it has written, if the clock or retention reacts at once."""
        self._on_run(delta, chain)
        end_ns = now_ns + _MAX_IMMINENT_DELAY_NS
        for trigger in self.triggers.values():
            if trigger.update.has_deadline_between(delta.inserted, now_ns, end_ns) or (
                trigger.update.has_computed_times
                and now_ns <= (self._core.find_new_computed_deadline_ns(trigger.spuid) or 0) <= end_ns
            ):
                trigger.imminent_chain = chain, self._core.clock() + _MAX_TICK_DELAY_NS

    # --- marks --------------------------------------------------------------------------------------------------

    def save_marks(self, running: Trigger | None = None) -> None:
        """Bring the stored marks up to date, except for a few that the `running` trigger can write with its runs."""
        if not self._marks:
            return
        for trigger in self._list_busy_triggers():
            marks = self._marks.get(trigger)
            limit = MAX_MARKS_PER_WRITE if trigger is running else 0
            while marks is not None and marks.change_count > limit:
                if not self._try_write_marks(trigger, marks, marks.plan_changes()):
                    break

    def _rewrite_outdated_marks(self) -> None:
        for trigger in self._list_busy_triggers():
            marks = self._marks.get(trigger)
            if marks is not None and marks.needs_write and not marks.change_count:
                self._try_write_marks(trigger, marks, marks.plan_rewrite())
        self.save_marks()

    def _try_write_marks(self, trigger: Trigger, marks: Marks, changes: MarkChanges) -> bool:
        if error := call_core_catching_errors(trigger.section, partial(self._write_marks, trigger, changes)):
            marks.retry.record_failure(error, self._core.clock())
            return False
        marks.record_write(changes)
        return True

    def _write_marks(self, trigger: Trigger, changes: MarkChanges) -> None:
        write = partial(
            self._store.write_quads, changes.deleted, changes.inserted, is_refusable=False, author=trigger.section
        )
        self._write(write, self._last_chain)  # a trigger that counts all quads can be in a loop through the marks

    def _check_for_changed_marks(self, delta: QuadDelta | None) -> None:
        if delta and HANDLED_GRAPH in delta.list_changed_graphs():
            for trigger, marks in self._marks.items():
                if trigger.spuid:
                    marks.must_read = True
                    self.busy_triggers.add(trigger)

    def _read_marks(self) -> None:
        """Read the marks that may have changed."""
        for trigger in self.busy_triggers:
            marks = self._marks.get(trigger)
            if marks is None or not (marks.must_read or marks.is_waiting) or not trigger.spuid:
                continue
            if marks.must_read:
                self._read_marks_of(trigger, marks)
            elif not self._core.is_clock_behind(trigger.spuid):
                marks.end_waiting()

    def _read_marks_of(self, trigger: Trigger, marks: Marks) -> None:
        store, now_ns = self._store, self._core.clock()
        since_ns = self._unwatched_since_ns.pop(trigger, 0) or now_ns

        def find_lapsed(rows: set[Row]) -> set[Row]:
            try:
                return find_lapsed_rows(trigger, rows, store, since_ns, now_ns)
            except BrokerError as error:
                trigger.run_log.record_error(now_ns, 0, f"runs may have been missed in the stop: {error.description}")
                return set()

        with store.store_lock:
            marks.read(store.match_quads, {each.owner for each in self._marks.values()}, find_lapsed)
        if self._core.is_clock_behind(trigger.spuid):
            marks.begin_waiting()

    # --- messages -----------------------------------------------------------------------------------------------

    def _route_own_outcome(self, outcome: CoreRequestOutcome, chain: TriggerChain) -> None:
        messages, follow_up = self._route(outcome, chain)
        if messages:
            self._follow_ups.append(FollowUp(messages))
        if follow_up is not None:
            self._follow_ups.append(follow_up)

    def _route(self, outcome: CoreRequestOutcome, chain: TriggerChain) -> tuple[_AddressedMessages, FollowUp | None]:
        """Give the triggers their messages from an outcome, and return the messages and the follow-up for clients."""
        outcome = self._filter_outcome(outcome)
        triggers, follow_up = self.triggers, outcome.follow_up
        if not triggers:
            return outcome.subscriber_messages, follow_up
        messages: list[tuple[SubscriberId, CoreOutputMessage | BrokerError]] = [*outcome.subscriber_messages]
        if follow_up is not None:  # it has the changes of slow queries, which stem from the same write or tick
            messages += ((request.subscriber, reply) for request, reply in follow_up.subscribe_replies)
            messages += follow_up.subscriber_messages
            follow_up = FollowUp(
                tuple(entry for entry in follow_up.subscriber_messages if entry[0] not in triggers),
                tuple(entry for entry in follow_up.subscribe_replies if entry[0].subscriber not in triggers),
                follow_up.tasks_to_start,
            )
        serial_number = next(self._serial_numbers)
        is_write = outcome.update_result is not None
        for subscriber, message in messages:
            if (trigger := triggers.get(subscriber)) is not None:
                is_tick = bool(trigger.spuid) and not is_write  # otherwise a write, or the initial results
                cause = Cause(serial_number, self._find_clock_chain(trigger) if is_tick else chain)
                self._deliver(trigger, message, cause)
        return tuple(entry for entry in outcome.subscriber_messages if entry[0] not in triggers), follow_up

    def _find_clock_chain(self, trigger: Trigger) -> TriggerChain:
        """Return the chain for solutions that the passage of time has brought."""
        chain, valid_until_ns = trigger.imminent_chain
        if self._core.clock() <= valid_until_ns:
            return chain.add_tick()
        # An alarm rule is no timer: each of its delays has begun with an update, and ends once.
        return NO_CHAIN if trigger.transition else CLOCK_CHAIN

    def _deliver(self, trigger: Trigger, message: CoreOutputMessage | BrokerError, cause: Cause) -> None:
        if not trigger.is_subscribed:
            return
        self.busy_triggers.add(trigger)
        if isinstance(message, Notification):
            trigger.receive(message, cause)
            if trigger.marks is not None and trigger.marks.must_read:
                self._read_marks_of(trigger, trigger.marks)
        elif isinstance(message, Failure | BrokerError):
            trigger.record_subscription_failure(BrokerError(message.description), self._core.clock())


def _rank_candidate(candidate: tuple[Cause, Trigger]) -> tuple[bool, int]:
    """Return the key by which the greatest candidate runs first."""
    cause, trigger = candidate
    return trigger.holds_updates, cause.serial_number
