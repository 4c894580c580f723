"""Base class and task helpers for monitoring agents, which run until stopped and never fail silently."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable

from triplewire.clients import AsyncConsumer, ClientSettings, Solution
from triplewire.jsap import Profile


class MonitoringConsumer(AsyncConsumer):
    """Consumer that stops with an exception when its subscription fails or one of its callbacks raises."""

    def __init__(self, profile: Profile, query_id: str, *, settings: ClientSettings | None = None) -> None:
        super().__init__(profile, query_id, settings=settings)
        self.subscribed_event = asyncio.Event()
        self.stopping_event = asyncio.Event()
        self._failed_event = asyncio.Event()
        self._first_error: Exception | None = None

    async def stay_subscribed(self) -> None:
        """Stay subscribed to the query until canceled, reconnecting when the connection is lost.

        Raises:
            ClientError: The broker is unreachable at startup or rejects the subscription.
        """
        try:
            await self.subscribe()
            self.subscribed_event.set()
            await self.wait_for_failure()
        finally:
            self.stopping_event.set()
            await self.close()

    async def wait_for_failure(self) -> None:
        """Wait until the subscription or a callback fails, and raise that error."""
        await self._failed_event.wait()
        assert self._first_error is not None
        raise self._first_error

    def on_first_results(self, rows: list[Solution]) -> object:
        """Treat the initial results as added rows."""
        return self.on_added(rows)

    def on_error(self, error: Exception) -> None:
        """Record the first error, which stops the consumer."""
        self._first_error = self._first_error or error
        self._failed_event.set()


async def run_until_done_or_event_set(event: asyncio.Event, awaitable: Awaitable[object]) -> bool:
    """Run an awaitable, canceling it if `event` is set first, and return whether it finished."""
    tasks = asyncio.ensure_future(awaitable), asyncio.create_task(event.wait())
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return tasks[0].done()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def run_until_first_exit(*awaitables: Awaitable[object]) -> None:
    """Run awaitables concurrently until one finishes, then cancel the others one by one in argument order.

    If the first to finish raised an exception, that exception is raised.
    """
    tasks = [asyncio.ensure_future(awaitable) for awaitable in awaitables]
    try:
        finished, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
    for task in tasks:
        if task in finished:
            task.result()
