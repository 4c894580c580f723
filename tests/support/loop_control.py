"""Deterministic replacements for short sleeps in tests that run on one event loop."""

from __future__ import annotations

import asyncio

_ITERATIONS = 100


async def run_ready_tasks() -> None:
    """Run the event loop until the tasks that wait for no timer and no thread have had time to block.

    A short sleep does not guarantee this: on a busy machine it can be over after one iteration.
    """
    for _ in range(_ITERATIONS):
        await asyncio.sleep(0)


async def advance_loop_clock(seconds: float) -> None:
    """Move the clock of the running loop forward, and run the timers that become due. This does not work on uvloop."""
    await run_ready_tasks()
    loop = asyncio.get_running_loop()
    previous_time = loop.time
    loop.time = lambda: previous_time() + seconds
    await run_ready_tasks()
