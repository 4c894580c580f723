"""Worker threads for calls into Oxigraph, and a fair lock."""

from __future__ import annotations

import logging
import mmap
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from queue import SimpleQueue
from typing import Self

from triplewire.broker.errors import NotEnoughMemory

log = logging.getLogger("triplewire.broker.threads")

# Oxigraph's parser and evaluator recurse. The limits of the SPARQL guard need far less stack than this.
THREAD_STACK_BYTES = 64 * 1024 * 1024
_SPARE_BYTES = 32 * 1024 * 1024
THREAD_START_FAILURE = (
    "there is not enough memory to start the threads, or there are too many processes: raise the limit, such as "
    "ulimit -d, -v or -u. A limit on data or on the address space also counts about 600 MB of unused stacks"
)


class FairLock:
    """A lock that goes to a waiting thread next, even if its holder immediately tries to acquire it again.

    A thread in a loop reacquires a `threading.Lock` long before a waiting thread has woken up.

    Attributes:
        paused_holder_count: The number of threads that are within `pause`. Read it while you hold the lock.
    """

    def __init__(self) -> None:
        self.paused_holder_count = 0
        self._next_waiter_lock = threading.Lock()
        self._lock = threading.Lock()

    def acquire(self, timeout: float = -1) -> bool:
        """Acquire the lock, waiting at most `timeout` seconds unless that is negative.

        Return whether it was acquired.
        """
        if not timeout:
            return not self._next_waiter_lock.locked() and self._lock.acquire(blocking=False)
        started_at = time.monotonic()
        if not self._next_waiter_lock.acquire(timeout=timeout):
            return False
        try:
            remaining_s = -1.0 if timeout < 0 else max(0.0, timeout - (time.monotonic() - started_at))
            return self._lock.acquire(timeout=remaining_s)
        finally:
            self._next_waiter_lock.release()

    def release(self) -> None:
        """Release the lock."""
        self._lock.release()

    @contextmanager
    def pause(self) -> Iterator[None]:
        """Release the lock during the block, in the middle of the caller's work."""
        self.paused_holder_count += 1
        self.release()
        try:
            yield
        finally:
            self.acquire()
            self.paused_holder_count -= 1

    def locked(self) -> bool:
        """Return whether a thread holds the lock."""
        return self._lock.locked()

    def __enter__(self) -> Self:
        self._next_waiter_lock.acquire()
        self._lock.acquire()
        self._next_waiter_lock.release()
        return self

    def __exit__(self, *_: object) -> None:
        self._lock.release()


def check_room_for_threads(count: int) -> None:
    """Raise `NotEnoughMemory` if a resource limit leaves no room for the stacks of `count` worker threads.

    Some memory must be left beside the stacks. Otherwise the process aborts at the next allocation outside Python, or
    when RocksDB cannot start its own threads.
    """
    sizes = [_SPARE_BYTES, *[THREAD_STACK_BYTES] * count]
    try:
        stacks = [mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE) for size in sizes]
    except OSError as error:
        raise NotEnoughMemory(THREAD_START_FAILURE) from error
    for stack in stacks:
        stack.close()


class WorkerThreads:
    """A pool of threads with deep stacks that run work in order of arrival. The caller must bound the queue.

    The threads are daemons, so that a query that cannot be interrupted does not keep the process alive.

    Raises:
        NotEnoughMemory: There is no room for their stacks.
    """

    def __init__(self, count: int, name: str) -> None:
        self._queue: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        check_room_for_threads(count)
        previous = threading.stack_size(THREAD_STACK_BYTES)
        try:
            self._threads = [
                threading.Thread(target=self._run, name=f"{name}-{number}", daemon=True) for number in range(count)
            ]
            for thread in self._threads:
                thread.start()
        finally:
            threading.stack_size(previous)

    def submit(self, work: Callable[[], None]) -> None:
        """Queue `work`. An exception that it raises is only logged."""
        self._queue.put(work)

    def stop(self) -> None:
        """Tell the threads to exit after the queued work."""
        for _ in self._threads:
            self._queue.put(None)

    def join(self, timeout_s: float) -> None:
        """Wait for all threads to exit, for at most `timeout_s` in total."""
        for thread in self._threads:
            thread.join(timeout_s / len(self._threads))

    def _run(self) -> None:
        while (work := self._queue.get()) is not None:
            try:
                work()
            except BaseException:  # Includes panics inside Oxigraph; the thread must survive them.
                log.exception("unhandled error in thread %s", threading.current_thread().name)
            del work  # It may refer to large objects, which must not stay alive while the thread is idle.
