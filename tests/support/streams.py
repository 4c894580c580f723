"""Helpers that create streams on the running event loop and wait for their events."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from triplewire.broker.config import StreamConfig
from triplewire.gates.stream.stream import open_stream

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable

    from triplewire.gates.stream.stream import Stream


def open_memory_stream(name: str = "events", silence_s: float = 0.0, **settings) -> Stream:
    """Open a stream whose history is not persisted."""
    return open_stream(name, StreamConfig(**settings), asyncio.get_running_loop(), heartbeat_after_s=silence_s)


def history_ids(stream) -> list[str]:
    """Return the event IDs in a stream's history."""
    return [entry.event.event_id for entry in stream.history]


@contextlib.asynccontextmanager
async def run_background_task(work: Awaitable[None]) -> AsyncIterator[asyncio.Task[None]]:
    """Run a task for the duration of the block, and raise its error if it failed."""
    task = asyncio.ensure_future(work)
    await asyncio.sleep(0)
    try:
        yield task
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
