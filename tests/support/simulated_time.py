"""Simulated time for tests whose servers and clients all run on one event loop.

The loop's clock advances when the loop has nothing to do, and by a tiny fixed step in each iteration. It stands still
while the process computes, waits for an executor thread, or is descheduled. A busy machine therefore cannot make a
timeout expire, and a test does not have to sit out the product's delays.

Do not use it when the test waits for another process: the clock would run ahead of that process.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any
from unittest.mock import patch

if TYPE_CHECKING:
    from collections.abc import Iterator

# Timers must also fire while a task spins on `asyncio.sleep(0)`.
_ITERATION_S = 1e-5
# The longest jump. Together with the real wait before each jump, it gives the kernel time to deliver loopback data.
_MAX_JUMP_S = 0.02
_SOCKET_WAIT_S = 0.001


class SimulatedClock:
    """The clock of an event loop. A test may add to `now` to simulate a process that was suspended."""

    def __init__(self, loop: Any) -> None:
        self.now: float = loop.time()
        self._selector = loop._selector
        self._real_select = loop._selector.select
        self._real_run_in_executor = loop.run_in_executor
        self._real_create_server = loop.create_server
        self._executor_jobs: set[asyncio.Future[Any]] = set()

    def time(self) -> float:
        """Return the simulated time."""
        return self.now

    def run_in_executor(self, *arguments: Any) -> asyncio.Future[Any]:
        """Start an executor job, and stop the clock until the job has ended."""
        job = self._real_run_in_executor(*arguments)
        self._executor_jobs.add(job)
        job.add_done_callback(self._executor_jobs.discard)
        return job

    async def create_server(self, *arguments: Any, **options: Any) -> asyncio.Server:
        """Start a server without Nagle's algorithm, which would hold data back for 40 ms of real time."""
        server: asyncio.Server = await self._real_create_server(*arguments, **options)
        for listener in server.sockets:
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # connections inherit it
        return server

    def select(self, timeout: float | None) -> list[Any]:
        """Poll for I/O, and advance the clock instead of waiting for the next timer."""
        self.now += _ITERATION_S
        if not timeout:
            return self._real_select(timeout)
        if self._executor_jobs:
            return self._real_select(None)
        has_sockets = len(self._selector.get_map()) > 1  # the loop always watches its own wake-up socket
        events = self._real_select(_SOCKET_WAIT_S if has_sockets else 0)
        if not events:
            self.now += min(timeout, _MAX_JUMP_S)
        return events


@contextmanager
def simulate_time() -> Iterator[SimulatedClock]:
    """Put the running event loop on simulated time."""
    loop: Any = asyncio.get_running_loop()
    clock = SimulatedClock(loop)
    with (
        patch.object(loop, "time", clock.time),
        patch.object(loop, "run_in_executor", clock.run_in_executor),
        patch.object(loop, "create_server", clock.create_server),
        patch.object(loop._selector, "select", clock.select),
    ):
        yield clock
