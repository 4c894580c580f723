"""An output: the changes in the results of a query go into a file, and from there to their receiver, in order.

The two sides do not wait for each other.  A receiver that is away costs nothing but room in the file, and when too much
waits there, not even that: the subscription ends, and what has changed until there is room again becomes one change.
"""

from __future__ import annotations

import asyncio
import logging
import random
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, TypeVar

from triplewire.broker.errors import Overloaded, StoreError
from triplewire.clients.protocol.backoff import Backoff
from triplewire.clients.protocol.finishing import finished
from triplewire.clients.settings import ClientSettings
from triplewire.gates.subscribers.held_query import HeldQuery

from .events import Change, Undelivered

if TYPE_CHECKING:
    from collections.abc import Callable

    from triplewire.broker.config import LimitsConfig
    from triplewire.broker.engine.scheduler import Scheduler
    from triplewire.broker.model import Notification, Query

    from .events import Event, Sink
    from .state import EventQueue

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
        self._undelivered = ""
        self._queue, self._sink = between
        self._come, self._room = asyncio.Event(), asyncio.Event()
        self._room.set()
        self._backoff = Backoff(random.Random(), ClientSettings())  # noqa: S311 - jitter, no secret
        self._thread = ThreadPoolExecutor(1, f"output {name}")

    def health(self) -> dict[str, Any]:
        """What happens, and what is wrong."""
        return {
            "sent": self.sent,
            "waiting": self._queue.count,
            "waiting_bytes": self._queue.bytes,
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
        while True:
            self._come.clear()
            wait_s = 0.0
            try:
                while events := await self._beside(lambda: self._queue.first(self._sink.at_once)):
                    # Were we stopped between the two, the receiver would get them again.
                    await finished(self._pass_on(events), _GRACE_S)
            except Undelivered as error:
                wait_s = self._fails(str(error), error.retry_after_s)
            except StoreError as error:
                wait_s = self._fails(error.description, 0.0)
            if wait_s:
                await asyncio.sleep(wait_s)
            else:
                await self._come.wait()

    async def _pass_on(self, events: list[Event]) -> None:
        await self._sink.send(events)
        await self._beside(lambda: self._queue.drop(events))
        self.sent += len(events)
        self._works()

    def _works(self) -> None:
        if self._undelivered:
            log.warning("= %s: well again", self.name)
            self._undelivered = ""
        self._backoff.reset()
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
