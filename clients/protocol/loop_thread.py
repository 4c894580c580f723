"""An event loop on a background thread, on which blocking clients run their asyncio counterparts."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any, TypeVar

T = TypeVar("T")


class EventLoopThread:
    """An event loop and its daemon thread, which starts on first use and ends with the process."""

    def __init__(self) -> None:
        self._reset_loop_and_lock()
        if hasattr(os, "register_at_fork"):  # a forked child does not inherit the thread
            os.register_at_fork(after_in_child=self._reset_loop_and_lock)

    def _reset_loop_and_lock(self) -> None:
        self._lock = threading.RLock()  # reentrant, because a finalizer may close a client at any point
        self._loop: asyncio.AbstractEventLoop | None = None

    @property
    def is_current_thread(self) -> bool:
        """Whether the caller runs on the loop's thread, and so must not wait for the loop."""
        try:
            return asyncio.get_running_loop() is self._loop
        except RuntimeError:
            return False

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the loop, and wait for its result. Do not call this on the loop's thread."""
        future = self.submit(coroutine)
        try:
            return future.result()
        except BaseException:  # the waiting thread was interrupted, for example by Ctrl+C
            future.cancel()
            raise

    def iterate(self, items: AsyncGenerator[T], check_process: Callable[[], None] = lambda: None) -> Generator[T]:
        """Yield the items of a generator that runs on the loop, and close it at the end. No item may be None.

        `check_process` is called before each item, and raises in a forked child.
        """
        owner_pid = os.getpid()
        try:
            check_process()
            while (item := self.run(_await_next_item(items))) is not None:
                yield item
                check_process()
        finally:
            # Do not wait: the garbage collector may finalize an abandoned generator on the event loop's own thread.
            if os.getpid() == owner_pid:
                self.submit(_close_generator(items))

    def submit(self, coroutine: Coroutine[Any, Any, T]) -> Future[T]:
        """Schedule a coroutine on the loop from any thread, and return a future for its result."""
        return asyncio.run_coroutine_threadsafe(coroutine, self._get_or_start_loop())

    def call_soon(self, callback: Callable[[], object]) -> None:
        """Schedule a call on the loop from any thread."""
        self._get_or_start_loop().call_soon_threadsafe(callback)

    def _get_or_start_loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                self._loop.set_default_executor(_ShutdownTolerantExecutor(thread_name_prefix="triplewire-worker"))
                threading.Thread(target=_run_loop, args=(self._loop,), name="triplewire-loop", daemon=True).start()
            return self._loop


def _run_loop(loop: asyncio.AbstractEventLoop) -> None:
    while True:
        # asyncio stops the loop if a user's callback raises one of these. All clients would then wait forever.
        with suppress(SystemExit, KeyboardInterrupt):
            loop.run_forever()


async def _await_next_item(items: AsyncGenerator[T]) -> T | None:
    return await anext(items, None)


async def _close_generator(items: AsyncGenerator[Any]) -> None:
    with suppress(RuntimeError):  # the generator is already ending, because its last step was cancelled
        await items.aclose()


class _ShutdownTolerantExecutor(ThreadPoolExecutor):
    """A thread pool that still accepts work after the main thread has ended.

    Python shuts all pools down at that point, but other threads of the program may still use their clients, and the
    loop needs its executor to resolve host names and to fetch tokens.
    """

    def submit(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        """Run a function in the pool or, after the pool was shut down, on a new thread."""
        try:
            return super().submit(function, *args, **kwargs)
        except RuntimeError:
            future: Future[T] = Future()

        def run() -> None:
            try:
                future.set_result(function(*args, **kwargs))
            except Exception as error:  # noqa: BLE001 - the future raises it again
                future.set_exception(error)

        future.set_running_or_notify_cancel()
        threading.Thread(target=run, daemon=True).start()
        return future


SHARED_EVENT_LOOP_THREAD = EventLoopThread()
"""The loop that all blocking clients share."""
