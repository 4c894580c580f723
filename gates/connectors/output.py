"""An output: changes in a query's results are queued in a file, and delivered from there to a receiver in order.

Queuing and delivery do not wait for each other. An unavailable receiver costs only disk space. When the queue
is full, the subscription ends, and all changes until the queue has capacity again are coalesced into one.

An event that the receiver will never accept must not block the later ones. It is split if it is too large and
has several rows, and set aside otherwise.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import Overloaded, StoreError
from triplewire.broker.model import Notification, Query
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.tasks import finish_before_cancel
from triplewire.gates.subscribers.internal_subscription import InternalSubscription

from .event_queue import EventQueue
from .events import OutputEvent, ResultsChange
from .sink import OutputSink, ReceiverGone, Rejected, TooLarge, Undelivered

log = logging.getLogger("triplewire.gates.connectors")

_T = TypeVar("_T")
_SHUTDOWN_GRACE_S = 2.0  # time to wait for the receiver's response at shutdown
_MAX_RETRY_AFTER_S = 3600.0  # upper limit for the delay that a receiver requests


class OutputConnector(InternalSubscription):
    """A running output, which subscribes to a query and delivers the changes in its results to a sink."""

    def __init__(
        self,
        name: str,
        query: Query,
        queue_and_sink: tuple[EventQueue, OutputSink],
        scheduler: Scheduler,
        limits: LimitsConfig,
    ) -> None:
        """Create an output that stores events in a queue and delivers them to a sink."""
        super().__init__(f"the output {name}", query, scheduler, limits)
        self.sent = 0  # events
        self.set_aside = 0
        self._last_set_aside = ""
        self._consecutive_rejections = 0  # of the oldest queued event
        self._is_receiver_gone = False
        self._delivery_error = ""
        self._queue, self._sink = queue_and_sink
        self._events_queued, self._capacity_available = asyncio.Event(), asyncio.Event()
        self._capacity_available.set()
        self._backoff = Backoff()
        self._file_thread = ThreadPoolExecutor(1, f"output {name}")

    def health(self) -> dict[str, Any]:
        """Return the counters and the current problem, for `/health`."""
        return {
            "sent": self.sent,
            "waiting": self._queue.count,
            "waiting_bytes": self._queue.bytes,
            "set_aside": self.set_aside,
            "last_set_aside": self._last_set_aside,
            "trouble": self._delivery_error or self.last_error,
        }

    async def run(self) -> None:
        """Run the subscription and the delivery loop until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(super().run())
            tasks.create_task(self._run_delivery_loop())

    async def close(self) -> None:
        """Close the sink and the queue file. Undelivered events are sent by the next run."""
        await self._sink.close()
        await self._run_on_file_thread(self._queue.close)
        self._file_thread.shutdown(wait=False)

    async def wait_for_capacity(self) -> None:
        """Wait until the queue has capacity for more events."""
        await self._capacity_available.wait()

    async def handle_notifications(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Store notifications in the queue, and raise Overloaded if the queue is full afterwards."""
        await self._run_on_file_thread(
            lambda: self._queue.append_changes(
                [ResultsChange.from_notification(notification) for notification, _ in notifications]
            )
        )
        self._events_queued.set()
        if self._queue.is_full:
            self._capacity_available.clear()
            raise Overloaded(
                f"{self._queue.bytes:,} bytes are queued; changes are coalesced until half of them are sent"
            )

    async def _run_delivery_loop(self) -> None:
        while not self._is_receiver_gone:
            self._events_queued.clear()
            wait_s = 0.0
            try:
                while events := await self._run_on_file_thread(
                    lambda: self._queue.peek(self._sink.max_batch_size)
                ):
                    # A shutdown between sending and dropping the events would send them twice.
                    await finish_before_cancel(self._send_events(events), _SHUTDOWN_GRACE_S)
            except ReceiverGone as error:
                self._record_failure(f"{error}; nothing more is sent until the broker restarts", 0.0)
                self._is_receiver_gone = True
            except Undelivered as error:
                wait_s = self._record_failure(str(error), error.retry_after_s)
            except StoreError as error:
                wait_s = self._record_failure(error.description, 0.0)
            if wait_s:
                await asyncio.sleep(wait_s)
            else:
                await self._events_queued.wait()

    async def _send_events(self, events: list[OutputEvent]) -> None:
        try:
            await self._sink.send(events)
        except Undelivered as error:
            if error.event is not None and (count := events.index(error.event)):
                await self._record_delivery(events[:count])
            self._consecutive_rejections = (
                self._consecutive_rejections + 1 if isinstance(error, Rejected) else 0
            )
            if error.event is None or not await self._split_or_set_aside(error.event, error):
                raise
            self._consecutive_rejections = 0
        else:
            await self._record_delivery(events)

    async def _split_or_set_aside(self, event: OutputEvent, error: Undelivered) -> bool:
        """Split the first event or set it aside, if the error calls for that. Return whether the queue changed."""
        config = self._queue.config
        is_final = isinstance(error, TooLarge) or 0 < config.rejections <= self._consecutive_rejections
        if error.may_be_too_large:
            # The event may have been queued before `message_bytes` was lowered.
            max_bytes = config.message_bytes
            if isinstance(error, TooLarge) and error.max_bytes is not None:
                max_bytes = min(max_bytes, error.max_bytes)
            if await self._run_on_file_thread(
                lambda: self._queue.split(event, max_bytes, must_shrink=is_final)
            ):
                return True
        if not is_final or not config.rejections:
            return False
        await self._run_on_file_thread(lambda: self._queue.set_aside(event, str(error)))
        self.set_aside += 1
        self._last_set_aside = f"{event.id}: {error!s:.300}"
        # This stays a problem in `/health` until the receiver accepts another event.
        self._delivery_error = f"set aside the message {self._last_set_aside}"
        log.warning("%s: %s", self.name, self._delivery_error)
        self._resume_if_capacity()
        return True

    async def _record_delivery(self, events: list[OutputEvent]) -> None:
        await self._run_on_file_thread(lambda: self._queue.remove_delivered(events))
        self.sent += len(events)
        self._consecutive_rejections = 0
        if self._delivery_error:
            log.warning("%s: delivery has recovered", self.name)
            self._delivery_error = ""
        self._backoff.reset()
        self._resume_if_capacity()

    def _resume_if_capacity(self) -> None:
        if self._queue.has_capacity:
            self._capacity_available.set()

    def _record_failure(self, reason: str, retry_after_s: float) -> float:
        """Record a failed delivery, and return the delay in seconds before the next attempt."""
        if reason != self._delivery_error:  # log a repeated error only once
            log.warning("%s: %.300s", self.name, reason)
        self._delivery_error = reason
        return max(self._backoff.next_s(), min(retry_after_s, _MAX_RETRY_AFTER_S))

    async def _run_on_file_thread(self, function: Callable[[], _T]) -> _T:
        """Run a function on the queue file's thread, so that a slow disk does not block the event loop."""
        return await asyncio.get_running_loop().run_in_executor(self._file_thread, function)
