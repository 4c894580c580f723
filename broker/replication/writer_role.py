"""Services that run only while this broker is the writer, so that a cluster runs each of them once.

A broker on its own is always the writer, and a follower never is. Brokers that share a journal in Kafka gain and lose
the role at any time. A broker learns late that it has lost the role, so a service must submit its updates to the local
scheduler, which then refuses them, and not to the forwarder, which would pass them on to the next writer.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable
from typing import TypeAlias

from triplewire.broker.errors import Overloaded
from triplewire.broker.runtime.backoff import Backoff

log = logging.getLogger("triplewire.broker.replication")

Service: TypeAlias = Callable[[], contextlib.AbstractAsyncContextManager[object]]

_MAX_RESTART_DELAY_S = 5.0


class WriterRole:
    """The role of a broker that is the writer either always or never."""

    def __init__(self, *, is_writer: bool) -> None:
        self.is_writer = is_writer

    @contextlib.asynccontextmanager
    async def run_while_writer(self, service: Service) -> AsyncIterator[None]:
        """Within the block, enter `service()` when this broker becomes the writer, and exit it afterwards."""
        async with service() if self.is_writer else contextlib.nullcontext():
            yield


class ElectedWriterRole(WriterRole):
    """The role of a broker that is the writer for the terms for which it is elected. For one event loop."""

    def __init__(self) -> None:
        super().__init__(is_writer=False)
        self._term_started = asyncio.Event()
        self._term_ended = asyncio.Event()
        self._errors: dict[Service, str] = {}

    @property
    def last_error(self) -> str:
        """The reason why a service is not running although this broker is the writer, or an empty string."""
        return next(iter(self._errors.values()), "") if self.is_writer else ""

    def start_term(self) -> None:
        """Start the services. The local dataset must have all records of earlier writers."""
        self.is_writer = True
        self._term_ended = asyncio.Event()  # a new event, so that no service can miss the end of a term
        self._term_started.set()

    def end_term(self) -> None:
        """Stop the services, without waiting for them."""
        self.is_writer = False
        self._term_started.clear()
        self._term_ended.set()

    @contextlib.asynccontextmanager
    async def run_while_writer(self, service: Service) -> AsyncIterator[None]:
        """For the duration of the block, run a new `service()` in each term. Restart a service that fails."""
        task = asyncio.create_task(self._run_in_each_term(service))
        try:
            yield
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def _run_in_each_term(self, service: Service) -> None:
        backoff = Backoff(max_s=_MAX_RESTART_DELAY_S)
        while True:
            await self._term_started.wait()
            term_ended = self._term_ended
            try:
                async with service():
                    self._errors.pop(service, None)
                    await term_ended.wait()
                backoff.reset()
            except Exception as error:
                if not isinstance(error, Overloaded):  # as when the term ends during the start
                    log.exception("a service of the writer failed")
                self._errors[service] = f"a service of the writer failed: {error}"
                await asyncio.sleep(backoff.next_delay_s())
