"""Noticing silent connections. HTTP and the WebSockets share a network, so each acts on what the other learns.

Without a response, a silent connection looks like a slow update. So while an update waits, the client sends an empty
update as a probe, on another connection. The broker applies updates one at a time, and answers the probe only after a
slow update. If the probe is answered and the update is not, the update or its response is lost. The probe's counts also
prove that the broker will recognize a retry. A probe can itself get a dead connection from the pool. It is then
cancelled, which closes that connection.

A WebSocket checks itself with pings (`clients/protocol/websocket.py`). A query has no check of its own, and is repeated
when either of the others finds silence.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import TypeVar

from triplewire.broker.errors import ConnectionLost
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.protocol.direct.interrupter import RequestInterrupter
from triplewire.clients.protocol.flows import ConnectionSilent
from triplewire.clients.protocol.interruptible_sleep import InterruptibleSleep

T = TypeVar("T")

_SLOW_UPLOAD_BYTES_PER_S = 16_000  # a probe can overtake a request that is still being sent
_MAX_RESPONSE_DELAY_S = 1.0  # how long after the probe's response the update's may still arrive


class LivenessMonitor:
    """The watch over the requests and WebSockets of one connection.

    Args:
        check_after_s: The time after which an update is probed, and the time limit of each probe.
        subscribers: A view of the connection's subscribers.

    Attributes:
        retry_delay: The delay before an update is retried, which ends when a WebSocket reaches the broker.
        blocking_reads: The reads that other threads are running. Each thread adds and removes its own.
    """

    def __init__(self, check_after_s: float, subscribers: Collection[AsyncSubscriber]) -> None:
        self._check_after_s = check_after_s
        self._subscribers = subscribers
        self._start_probing: Callable[[], None] | None = None  # while an update waits
        self._read_waits: set[asyncio.Timeout] = set()
        self.blocking_reads: set[RequestInterrupter] = set()
        self.retry_delay = InterruptibleSleep()

    async def watch_read(self, response: Awaitable[T]) -> T:
        """Wait for the response to a request that changes nothing. Raises like `watch_update`."""
        wait = asyncio.timeout(None)
        self._read_waits.add(wait)
        try:
            return await _await_unless_silent(response, wait)
        finally:
            self._read_waits.discard(wait)

    async def watch_update(
        self, response: Awaitable[T], size: int, probe: Callable[[], Awaitable[bool]], waited_s: float = 0.0
    ) -> T:
        """Wait for the response to an update request of `size` bytes. One such request may wait at a time.

        `probe` sends the empty update, and returns whether the server recognizes idempotency keys. `waited_s` is
        the age of a request that has left already.

        Raises:
            ConnectionSilent: The response will not come. The request is cancelled, and can be repeated.
        """
        loop = asyncio.get_running_loop()
        wait = asyncio.timeout(None)
        probing: asyncio.Task[None] | None = None

        def start_probing() -> None:
            nonlocal probing
            probing = probing or loop.create_task(self._end_wait_if_silent(wait, probe))

        # Most responses come before the timer, and so cost no task.
        timer = loop.call_later(self._check_after_s + size / _SLOW_UPLOAD_BYTES_PER_S - waited_s, start_probing)
        self._start_probing = start_probing
        try:
            return await _await_unless_silent(response, wait)
        except ConnectionSilent:
            self._abandon_reads()
            raise
        finally:
            self._start_probing = None
            timer.cancel()
            if probing is not None:
                probing.cancel()

    @property
    def has_offline_subscriber(self) -> bool:
        """Whether `handle_update_applied` has anything to do. Any thread may read this."""
        return not all(subscriber._is_connected for subscriber in list(self._subscribers))  # noqa: SLF001 - not for programs

    def handle_update_applied(self) -> None:
        """Make the subscribers that are offline reconnect soon, because the broker is evidently back."""
        for subscriber in self._subscribers:
            subscriber._reconnect_soon()  # noqa: SLF001 - not for programs

    def handle_disconnect(self, error: ConnectionLost) -> None:
        """Doubt the waiting requests if a WebSocket has fallen silent."""
        if isinstance(error, ConnectionSilent):
            self._abandon_reads()
            if self._start_probing is not None:
                self._start_probing()

    def _abandon_reads(self) -> None:
        while self._read_waits:
            self._read_waits.pop().reschedule(0)
        for interrupter in self.blocking_reads.copy():
            interrupter.interrupt()

    async def _end_wait_if_silent(self, wait: asyncio.Timeout, probe: Callable[[], Awaitable[bool]]) -> None:
        loop = asyncio.get_running_loop()
        while True:
            for subscriber in self._subscribers:
                subscriber.check_connection()
            deadline = loop.time() + self._check_after_s
            with suppress(Exception):  # a failed probe proves nothing, whether it is the network or a token function
                async with asyncio.timeout_at(deadline):
                    if await probe():
                        wait.reschedule(loop.time() + min(self._check_after_s, _MAX_RESPONSE_DELAY_S))
                    return
            await asyncio.sleep(deadline - loop.time())


async def _await_unless_silent(response: Awaitable[T], wait: asyncio.Timeout) -> T:
    try:
        async with wait:
            return await response
    except TimeoutError:
        if not wait.expired():
            raise
        raise ConnectionSilent("the connection to the broker has fallen silent") from None
