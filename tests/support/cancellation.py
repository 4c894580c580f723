"""Cancellation of a client's closing at every iteration of the event loop."""

import asyncio
from itertools import count


async def assert_closing_can_be_cancelled(connect, close, *, closes_again=False):
    """Cancel `close(await connect())` one step later each time, and assert that it ends as cancelled if it was running.

    With `closes_again`, what a cancelled call leaves open is closed by a second call.
    """
    for step_count in count(1):
        client = await connect()
        closing = asyncio.create_task(close(client))
        for _ in range(step_count):
            await asyncio.sleep(0)
        was_running = closing.cancel()
        await asyncio.wait({closing})
        if closes_again:
            await close(client)
        assert closing.cancelled() == was_running, step_count
        if not was_running:
            break
    assert step_count > 1
