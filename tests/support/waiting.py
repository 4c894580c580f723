"""Waiting for a condition that another task, thread or process makes true.

Use `wait_until` in blocking code, and `await until` in coroutines. Their timeout only guards against a hang.
"""

from __future__ import annotations

import asyncio
import time

# Two seconds of work can take over 30 s on a slow machine whose cores four test workers share.
TIMEOUT_S = 90.0


def wait_until(condition, timeout_s=TIMEOUT_S, message="the condition is still false"):
    """Block until `condition()` returns a true value, and return that value.

    Raise AssertionError after `timeout_s`. Its `message` is a text, or a function that returns one.
    """
    __tracebackhide__ = True
    deadline = time.monotonic() + timeout_s
    interval_s = 0.005
    while not (result := condition()):
        if time.monotonic() >= deadline:
            raise _build_timeout_error(timeout_s, message)
        time.sleep(interval_s)
        interval_s = min(2 * interval_s, 0.05)
    return result


async def until(condition, timeout_s=TIMEOUT_S, message="the condition is still false"):
    """Wait like `wait_until`, but by the event loop's clock, which may be virtual."""
    __tracebackhide__ = True
    clock = asyncio.get_running_loop().time
    deadline = clock() + timeout_s
    while not (result := condition()):
        if clock() >= deadline:
            raise _build_timeout_error(timeout_s, message)
        await asyncio.sleep(0.005)
    return result


def _build_timeout_error(timeout_s, message):
    return AssertionError(f"after {timeout_s} s: {message() if callable(message) else message}")
