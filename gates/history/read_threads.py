"""The threads on which histories are read."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.errors import TooManyRequests
from triplewire.broker.history.read.reading import ReadDeadline

_ResultT = TypeVar("_ResultT")


class ReadThreads:
    """A pool of threads with a bounded queue. Use it on the event loop, and call `close`."""

    def __init__(self, scheduler: SchedulerConfig, limits: LimitsConfig) -> None:
        self._timeout_s = limits.query_s
        self._threads = ThreadPoolExecutor(scheduler.readers, "history-reader")
        self._max_pending_reads = scheduler.readers + scheduler.reader_queue_size
        self._pending_reads: set[ReadDeadline] = set()

    async def run(self, read: Callable[[ReadDeadline], _ResultT]) -> _ResultT:
        """Call `read` on a thread, with a deadline that also passes when the caller is canceled.

        Raises:
            TooManyRequests: The queue is full.
        """
        if len(self._pending_reads) >= self._max_pending_reads:
            raise TooManyRequests("too many reads of histories are waiting (scheduler.reader_queue_size)")
        deadline = ReadDeadline(self._timeout_s)
        self._pending_reads.add(deadline)
        try:
            return await asyncio.get_running_loop().run_in_executor(self._threads, read, deadline)
        finally:
            deadline.cancel()
            self._pending_reads.remove(deadline)

    def close(self) -> None:
        """Cancel the reads in progress, and wait for the threads."""
        for deadline in self._pending_reads:
            deadline.cancel()
        self._threads.shutdown()
