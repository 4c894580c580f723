"""Helpers for asyncio tasks."""

from __future__ import annotations

import asyncio
import signal
import traceback
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import TypeVar

from .threads import WorkerThreads

T = TypeVar("T")


async def finish_before_cancel(work: Awaitable[T], within_s: float | None = None) -> T:
    """Await `work`. If the caller is cancelled meanwhile, give `work` up to `within_s` seconds to finish first."""
    task = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.wait({task}, timeout=within_s)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        raise


async def run_in_worker(threads: WorkerThreads, work: Callable[[], T]) -> T:
    """Run blocking work that calls Oxigraph on one of `threads`. A cancellation does not stop the work."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:  # noqa: BLE001 - a panic in Oxigraph is a BaseException
            cause: BaseException | None = error
            while cause is not None:  # this thread must free the iterators in the frames
                traceback.clear_frames(cause.__traceback__)
                cause = cause.__context__
            future.set_exception(error if isinstance(error, Exception) else RuntimeError(repr(error)))

    threads.submit(run)
    return await asyncio.wrap_future(future)


def call_on_stop_signal(callback: Callable[[], object]) -> None:
    """Call `callback` on the running event loop whenever SIGINT or SIGTERM arrives."""
    loop = asyncio.get_running_loop()

    def schedule_callback(*_: object) -> None:
        if not loop.is_closed():
            loop.call_soon_threadsafe(callback)

    for signal_number in (signal.SIGINT, signal.SIGTERM):
        try:
            loop.add_signal_handler(signal_number, callback)
        except NotImplementedError:  # Windows
            signal.signal(signal_number, schedule_callback)
