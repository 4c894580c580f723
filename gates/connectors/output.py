"""An output: the changes in the results of a query go into a file, and from there to their receiver, in order.

The two sides do not wait for each other.  A receiver that is away costs nothing but room in the file, and when too much
waits there, not even that: the subscription ends, and what has changed until there is room again becomes one change.

An event that the receiver will never accept must not block the later ones.  It is split if it is too large and has several
rows, and set aside otherwise.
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
from triplewire.gates.subscribers.held_query import HeldQuery

from .event_queue import EventQueue
from .events import Change, Event
from .sink import ReceiverGone, Rejected, Sink, TooLarge, Undelivered

log = logging.getLogger("triplewire.gates.connectors")

_T = TypeVar("_T")
_GRACE_S = 2.0  # for the receiver's answer, when we are stopped
_LONGEST_WAIT_S = 3600.0  # that a receiver can ask for


class Output(HeldQuery):
    """Sends what changes in the answer to `query` to its receiver."""

    def __init__(
        self,
        name: str,
        query: Query,
        between: tuple[EventQueue, Sink],
        scheduler: Scheduler,
        limits: LimitsConfig,
    ) -> None:
        """`between`: the queue that the changes go into, and the sink that it goes to."""
        super().__init__(f"the output {name}", query, scheduler, limits)
        self.sent = 0  # events
        self.set_aside = 0
        self._last_set_aside = ""
        self._rejections = 0  # of the first waiting event, in a row
        self._is_gone = False
        self._undelivered = ""
        self._queue, self._sink = between
        self._come, self._room = asyncio.Event(), asyncio.Event()
        self._room.set()
        self._backoff = Backoff()
        self._thread = ThreadPoolExecutor(1, f"output {name}")

    def health(self) -> dict[str, Any]:
        """Return the counters and the current problem, for `/health`."""
        return {
            "sent": self.sent,
            "waiting": self._queue.count,
            "waiting_bytes": self._queue.bytes,
            "set_aside": self.set_aside,
            "last_set_aside": self._last_set_aside,
            "trouble": self._undelivered or self.trouble,
        }

    async def run(self) -> None:
        """Until cancelled."""
        async with asyncio.TaskGroup() as both:
            both.create_task(super().run())
            both.create_task(self._deliver())

    async def close(self) -> None:
        """Let go of the receiver and of the file; what waits there is sent by the next run."""
        await self._sink.close()
        await self._beside(self._queue.close)
        self._thread.shutdown(wait=False)

    async def ready(self) -> None:
        """See `HeldQuery`."""
        await self._room.wait()

    async def take(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Put them into the file."""
        await self._beside(lambda: self._queue.take([Change.of(told) for told, _ in notifications]))
        self._come.set()
        if self._queue.is_full:
            self._room.clear()
            raise Overloaded(
                f"{self._queue.bytes:,} bytes wait to be sent: until half of them are, changes are put together"
            )

    async def _deliver(self) -> None:
        while not self._is_gone:
            self._come.clear()
            wait_s = 0.0
            try:
                while events := await self._beside(lambda: self._queue.first(self._sink.at_once)):
                    # A shutdown between sending and dropping the events would send them twice.
                    await finish_before_cancel(self._send_events(events), _GRACE_S)
            except ReceiverGone as error:
                self._fails(f"{error}; nothing more is sent until the broker restarts", 0.0)
                self._is_gone = True
            except Undelivered as error:
                wait_s = self._fails(str(error), error.retry_after_s)
            except StoreError as error:
                wait_s = self._fails(error.description, 0.0)
            if wait_s:
                await asyncio.sleep(wait_s)
            else:
                await self._come.wait()

    async def _send_events(self, events: list[Event]) -> None:
        try:
            await self._sink.send(events)
        except Undelivered as error:
            if error.event is not None and (count := events.index(error.event)):
                await self._confirm(events[:count])
            self._rejections = self._rejections + 1 if isinstance(error, Rejected) else 0
            if error.event is None or not await self._unblock(error.event, error):
                raise
            self._rejections = 0
        else:
            await self._confirm(events)

    async def _unblock(self, event: Event, error: Undelivered) -> bool:
        """Split the first event or set it aside, if the error calls for that. Return whether the queue changed."""
        config = self._queue.config
        is_final = isinstance(error, TooLarge) or 0 < config.rejections <= self._rejections
        if error.may_be_too_large:
            # The event may have been queued before `message_bytes` was lowered.
            max_bytes = config.message_bytes
            if isinstance(error, TooLarge) and error.max_bytes is not None:
                max_bytes = min(max_bytes, error.max_bytes)
            if await self._beside(lambda: self._queue.split(event, max_bytes, must_shrink=is_final)):
                return True
        if not is_final or not config.rejections:
            return False
        await self._beside(lambda: self._queue.set_aside(event, str(error)))
        self.set_aside += 1
        self._last_set_aside = f"{event.id}: {error!s:.300}"
        # This stays a problem in `/health` until the receiver accepts another event.
        self._undelivered = f"set aside the message {self._last_set_aside}"
        log.warning("! %s: %s", self.name, self._undelivered)
        self._resume_if_room()
        return True

    async def _confirm(self, events: list[Event]) -> None:
        await self._beside(lambda: self._queue.drop(events))
        self.sent += len(events)
        self._rejections = 0
        if self._undelivered:
            log.warning("= %s: well again", self.name)
            self._undelivered = ""
        self._backoff.reset()
        self._resume_if_room()

    def _resume_if_room(self) -> None:
        if self._queue.has_room:
            self._room.set()

    def _fails(self, reason: str, retry_after_s: float) -> float:
        """How long to wait before it is tried again."""
        if reason != self._undelivered:  # once, and not each time
            log.warning("! %s: %.300s", self.name, reason)
        self._undelivered = reason
        return max(self._backoff.next_s(), min(retry_after_s, _LONGEST_WAIT_S))

    async def _beside(self, work: Callable[[], _T]) -> _T:
        """The file's work is done on its thread: a disk may take its time."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)
