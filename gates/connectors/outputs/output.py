"""An output: changes in a query's results are queued in a file, and delivered from there to a receiver in order.

Queuing and delivery do not wait for each other. An unavailable receiver costs only disk space. When the queue
is full, the subscription ends, and all changes until the queue has capacity again are coalesced into one.

An event that the receiver will never accept must not block the later ones. It is split if it is too large and
has several rows, and set aside otherwise.

With `repeat_s`, the present rows are sent again at intervals, as *reminders*. Each is queued only when the queue is
empty, so a change waits for at most one reminder. The next interval starts after the last one.

An output whose query lists alarms also follows the alarms themselves (`state/alarm_ledger.py`).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import Counter, deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import Overloaded, StoreError
from triplewire.broker.model import Notification, Query
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.disk_space import is_out_of_space
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.runtime.tasks import finish_before_cancel
from triplewire.broker.sparql.prologue import Prologue
from triplewire.gates.connectors.events import OutputEvent, QueryResultsChange
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue
from triplewire.gates.connectors.state.paged_alarms import assign_rows
from triplewire.gates.subscribers.internal_subscription import InternalSubscription

from .alarm_query import AlarmListQuery
from .sink import (
    EventDeliveryError,
    EventRejectedError,
    EventTooLargeError,
    EventUnsendableError,
    OutputSink,
    ReceiverPermanentlyGoneError,
)

log = logging.getLogger("triplewire.gates.connectors")

_T = TypeVar("_T")
_SHUTDOWN_GRACE_S = 2.0  # time to wait for the receiver's response at shutdown
_DELIVERY_POLL_INTERVAL_S = 0.01
_FULL_DISK_RETRY_S = 0.5
_SHARING_INTERVAL_S = 1.0  # bounds the time for which a replaced writer keeps sending
_MAX_RETRY_AFTER_S = 3600.0  # upper limit for the delay that a receiver requests
_MAX_ALARMS_PER_QUERY = 500


class OutputConnector(InternalSubscription):
    """A connector that subscribes to a query and sends the changes in its results to a webhook, MQTT or Kafka."""

    def __init__(
        self,
        name: str,
        query: Query,
        queue_and_sink: tuple[UndeliveredEventQueue, OutputSink],
        scheduler: Scheduler,
        limits: LimitsConfig,
    ) -> None:
        """Create an output that stores events in a queue and delivers them to a sink."""
        super().__init__(f"the output {name}", query, scheduler, limits)
        self.sent_event_count = 0  # events
        self.dead_letter_count = 0
        self._last_dead_letter_description = ""
        self._consecutive_rejection_count = 0  # of the oldest queued event
        self.is_receiver_permanently_gone = False
        self._delivery_error = ""
        self._undelivered_events, self._sink = queue_and_sink
        self._events_queued_signal = asyncio.Event()
        self._queue_has_room_signal = asyncio.Event()
        self._queue_has_room_signal.set()
        self._has_current_results = False
        self._repeat_at: float | None = None  # by the event loop's clock
        self._rows_to_repeat: deque[str] = deque()
        self._alarm_query: AlarmListQuery | None = None
        self._backoff = Backoff()
        self._shared_event_count = 0  # of the oldest queued events, which a new writer would find
        self._share_again_at = 0.0
        self._delivery_task: asyncio.Task[None] | None = None
        self._is_delivery_stopped = self._keeps_queue = False
        self._queue_file_executor = ThreadPoolExecutor(1, f"output {name}")

    @property
    def awaits_reload(self) -> bool:
        """Whether a reload should restart the output, because its receiver may have been corrected."""
        return self.is_receiver_permanently_gone or self._undelivered_events.retry_count > 0

    def health(self) -> dict[str, Any]:
        """Return the numbers of sent, queued and undeliverable events, and the current error, for `/health`."""
        problems = [self._delivery_error, self.last_error]
        if count := self._undelivered_events.unpaged_alarm_count:
            problems.append(f"{count:,} of the open alarms did not reach the receiver; correct the cause, and reload")
        if count := self._undelivered_events.held_alarm_count:
            problems.append(
                f"{count:,} of the open alarms no longer have a row in the query's results; "
                "their all-clears wait until they end"
            )
        return {
            "sent": self.sent_event_count,
            "waiting": self._undelivered_events.event_count,
            "waiting_bytes": self._undelivered_events.queued_bytes,
            "set_aside": self.dead_letter_count,
            "last_set_aside": self._last_dead_letter_description,
            "trouble": join_problems(problems),
        }

    async def run(self) -> None:
        """Run the subscription and the delivery loop until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(super().run())
            self._delivery_task = tasks.create_task(self._run_delivery_loop())

    async def wait_for_delivery(self) -> None:
        """Wait until the queue is empty, or the receiver fails."""
        while self._undelivered_events.event_count and not self._delivery_error:  # noqa: ASYNC110 - only for a stop
            await asyncio.sleep(_DELIVERY_POLL_INTERVAL_S)

    async def stop_delivery(self) -> None:
        """Send nothing more, after a short wait for the message in flight. Changes are still queued."""
        self._is_delivery_stopped = True
        if self._delivery_task is not None:
            self._delivery_task.cancel()
            await asyncio.wait({self._delivery_task})

    def keep_queue(self) -> UndeliveredEventQueue:
        """Return the queue, which `close` then leaves open for another output."""
        self._keeps_queue = True
        return self._undelivered_events

    async def close(self) -> None:
        """Close the sink and the queue file. Undelivered events are sent by the next run."""
        await self._sink.close()
        # In either case, this waits for the thread's earlier work.
        await self._run_on_queue_file_thread(lambda: None if self._keeps_queue else self._undelivered_events.close())
        self._queue_file_executor.shutdown(wait=False)

    async def wait_for_room_for_results(self) -> None:
        """Wait until the queue has capacity for more events."""
        self._has_current_results = False  # until the next subscription has stored its initial results
        await self._queue_has_room_signal.wait()

    async def prepare_query(self, query: Query) -> Query:
        """Add the ledger to a query that lists alarms."""
        sparql = self._scheduler.sparql_config
        self._alarm_query = AlarmListQuery.recognize(query, Prologue.get_cached(sparql.base_iri, sparql.prefixes))
        if self._alarm_query is None:
            return query
        start_time = await self._run_on_queue_file_thread(self._undelivered_events.resume_ledger)
        return self._alarm_query.add_ledger(start_time)

    async def handle_notifications(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Store notifications in the queue, and raise Overloaded if the queue is full afterwards."""
        await self._enqueue([notification for notification, _ in notifications])
        self._has_current_results = True
        self._events_queued_signal.set()
        if self._undelivered_events.is_full:
            self._queue_has_room_signal.clear()
            raise Overloaded(
                f"{self._undelivered_events.queued_bytes:,} bytes are queued; changes are coalesced until half of "
                "them are sent"
            )

    async def _enqueue(self, notifications: list[Notification]) -> None:
        queue, query = self._undelivered_events, self._alarm_query
        read_change = QueryResultsChange.from_notification if query is None else query.read_change

        def enqueue(missed_rows: dict[str, Counter[str]] | None = None) -> list[str]:
            """Queue the changes, or else return the missed alarms whose rows are needed first."""
            changes = [read_change(notification) for notification in notifications]
            if query is not None and missed_rows is None and (alarms := queue.find_missed_alarms(changes)):
                return alarms
            queue.enqueue_result_changes(changes, missed_rows)
            return []

        missed_alarms = await self._write_when_there_is_space(enqueue)
        if query is not None and missed_alarms:
            rows = await self._fetch_missed_rows(query, missed_alarms)
            await self._write_when_there_is_space(lambda: enqueue(rows))

    async def _fetch_missed_rows(self, query: AlarmListQuery, alarms: list[str]) -> dict[str, Counter[str]]:
        """Return the rows that some ended alarms would have if they were open. Alarms without any are left out."""
        rows_by_alarm: dict[str, Counter[str]] = {}
        for start in range(0, len(alarms), _MAX_ALARMS_PER_QUERY):
            some_alarms = alarms[start : start + _MAX_ALARMS_PER_QUERY]
            results = await self.fetch_results(query.reopen(some_alarms))
            rows_by_alarm |= assign_rows(QueryResultsChange.from_notification(results).added, some_alarms)
        return rows_by_alarm

    async def _write_when_there_is_space(self, write: Callable[[], _T]) -> _T:
        """Write to the queue. On a full disk, retry while the subscription buffers later notifications.

        Ending the subscription instead would lose the first updates after the disk has space again, such as the
        backlog of an input that raises an alarm and clears it.
        """
        while True:
            try:
                result = await self._run_on_queue_file_thread(write)
            except StoreError as error:
                if not is_out_of_space(error):
                    raise
                self.last_error = error.description
                await asyncio.sleep(_FULL_DISK_RETRY_S)
            else:
                self.last_error = ""
                return result

    async def _run_delivery_loop(self) -> None:
        while not (self.is_receiver_permanently_gone or self._is_delivery_stopped):
            self._events_queued_signal.clear()
            wait_s = 0.0
            try:
                while events := await self._run_on_queue_file_thread(
                    lambda: self._undelivered_events.peek(self._sink.max_batch_size)
                ):
                    await self._share_next_events()
                    # A shutdown between sending and dropping the events would send them twice.
                    await finish_before_cancel(self._send_events(events), _SHUTDOWN_GRACE_S)
                await self._wait_for_events_or_repeat()
            except ReceiverPermanentlyGoneError as error:
                self._record_delivery_failure(f"{error}; nothing more is sent until the next reload or restart", 0.0)
                self.is_receiver_permanently_gone = True
            except EventDeliveryError as error:
                wait_s = self._record_delivery_failure(str(error), error.retry_after_s)
            except (StoreError, Overloaded) as error:
                wait_s = self._record_delivery_failure(error.description, 0.0)
            if wait_s:
                await asyncio.sleep(wait_s)

    async def _wait_for_events_or_repeat(self) -> None:
        """Queue one reminder if that is due. Otherwise wait until it is, or until there are new events."""
        repeat_s = self._undelivered_events.config.repeat_s
        if not repeat_s or not self._has_current_results or self.last_error:
            await self._events_queued_signal.wait()
            return
        if self._rows_to_repeat:
            row = self._rows_to_repeat.popleft()
            await self._run_on_queue_file_thread(lambda: self._undelivered_events.enqueue_reminder(row))
            return
        now = asyncio.get_running_loop().time()
        if self._repeat_at is None:
            self._repeat_at = now + repeat_s
        if now >= self._repeat_at:
            self._rows_to_repeat.extend(await self._run_on_queue_file_thread(self._undelivered_events.list_rows))
            self._repeat_at = None
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(self._repeat_at):
                await self._events_queued_signal.wait()

    async def _share_next_events(self) -> None:
        """Wait until the next writer on Kafka would repeat the oldest events with the same IDs.

        One commit covers many requests to a webhook. A sink that takes batches gets a commit before each, because the
        Kafka sink recognizes only a repetition of its last batch.
        """
        if self._sink.max_batch_size > 1 or not self._shared_event_count or time.monotonic() >= self._share_again_at:
            event_count = self._undelivered_events.event_count
            started_at = time.monotonic()
            await self._undelivered_events.wait_until_shared()
            self._shared_event_count = event_count
            self._share_again_at = started_at + _SHARING_INTERVAL_S
        self._shared_event_count -= 1

    async def _send_events(self, events: list[OutputEvent]) -> None:
        try:
            await self._sink.send(events)
        except EventDeliveryError as error:
            self._shared_event_count = 0  # the event may be split into new ones
            if error.first_unconfirmed_event is not None and (count := events.index(error.first_unconfirmed_event)):
                await self._record_delivery(events[:count])
            self._consecutive_rejection_count = (
                self._consecutive_rejection_count + 1 if isinstance(error, EventRejectedError) else 0
            )
            if error.first_unconfirmed_event is None or not await self._split_or_dead_letter_event(
                error.first_unconfirmed_event, error
            ):
                raise
            self._consecutive_rejection_count = 0
        else:
            await self._record_delivery(events)

    async def _split_or_dead_letter_event(self, event: OutputEvent, error: EventDeliveryError) -> bool:
        """Split a rejected event, or move it to the dead-letter file, if `error` calls for that.

        Return whether the queue changed.
        """
        config = self._undelivered_events.config
        is_final = (
            isinstance(error, EventTooLargeError | EventUnsendableError)
            or 0 < config.rejections <= self._consecutive_rejection_count
        )
        if error.event_may_be_too_large:
            # The event may have been queued before `message_bytes` was lowered.
            max_bytes = config.message_bytes
            if isinstance(error, EventTooLargeError) and error.max_bytes_after_split is not None:
                max_bytes = min(max_bytes, error.max_bytes_after_split)
            if await self._run_on_queue_file_thread(
                lambda: self._undelivered_events.split_oversized_event(event, max_bytes, must_shrink=is_final)
            ):
                return True
        if not is_final or not config.rejections:
            return False
        await self._run_on_queue_file_thread(
            lambda: self._undelivered_events.move_to_dead_letter_file(event, str(error))
        )
        self.dead_letter_count += 1
        self._last_dead_letter_description = f"{event.id}: {error!s:.300}"
        # This stays a problem in `/health` until the receiver accepts another event.
        self._delivery_error = f"set aside the message {self._last_dead_letter_description}"
        log.warning("%s: %s", self.name, self._delivery_error)
        if self._undelivered_events.retry_count:  # the retries of rejected pages must not hold up a new one for long
            self._backoff.reset()
        self._signal_if_queue_has_room()
        return True

    async def _record_delivery(self, events: list[OutputEvent]) -> None:
        await self._run_on_queue_file_thread(lambda: self._undelivered_events.remove_delivered(events))
        self.sent_event_count += len(events)
        self._consecutive_rejection_count = 0
        if self._delivery_error:
            log.warning("%s: delivery has recovered", self.name)
            self._delivery_error = ""
        self._backoff.reset()
        self._signal_if_queue_has_room()

    def _signal_if_queue_has_room(self) -> None:
        if self._undelivered_events.is_at_most_half_full:
            self._queue_has_room_signal.set()

    def _record_delivery_failure(self, reason: str, retry_after_s: float) -> float:
        """Record a failed delivery, and return the delay in seconds before the next attempt."""
        if reason != self._delivery_error:  # log a repeated error only once
            log.warning("%s: %.300s", self.name, reason)
        self._delivery_error = reason
        return max(self._backoff.next_delay_s(), min(retry_after_s, _MAX_RETRY_AFTER_S))

    async def _run_on_queue_file_thread(self, function: Callable[[], _T]) -> _T:
        """Run a function on the queue file's thread, so that a slow disk does not block the event loop."""
        return await asyncio.get_running_loop().run_in_executor(self._queue_file_executor, function)
