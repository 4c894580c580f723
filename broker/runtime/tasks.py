"""Helpers for asyncio tasks."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Awaitable, Callable
from typing import TypeVar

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
