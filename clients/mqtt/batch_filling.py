"""Waiting for more messages of a batch, without throttling the MQTT server.

A server sends only a *window* of unacknowledged messages, whose size it does not announce. Waiting while that window
is full would limit the rate. The window is at least as large as the most messages that were ever unacknowledged on this
connection, so a wait ends as soon as that count is reached again.

Only a *probe* waits beyond that count, to learn whether the window is larger. Probes that learn nothing become rare.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable

_MIN_PROBE_INTERVAL_S, _MAX_PROBE_INTERVAL_S = 1.0, 10.0


class BatchFiller:
    """The waits on one connection. `count_waiting` counts the waiting messages, and the unacknowledged ones."""

    def __init__(
        self, count_waiting: Callable[[], tuple[int, int]], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._count_waiting = count_waiting
        self._clock = clock
        self._proven_window = 1
        self._probe_interval_s = _MIN_PROBE_INTERVAL_S
        self._next_probe_at = clock()
        self._size = self._window = 0  # the limits of the current wait
        self._is_filled = asyncio.Event()

    def record_message(self) -> None:
        """End the current wait if the batch is full, or if the window may be. Call this after each new message."""
        waiting_count, unacknowledged_count = self._count_waiting()
        self._proven_window = max(self._proven_window, unacknowledged_count)
        if waiting_count >= self._size or unacknowledged_count >= self._window:
            self._is_filled.set()

    async def wait(self, size: int, timeout_s: float) -> None:
        """Wait until `size` messages are waiting, or the server may have stopped sending, or the timeout has passed."""
        earlier_window = self._proven_window
        is_probe = self._clock() >= self._next_probe_at
        self._size = size
        self._window = size if is_probe else earlier_window
        self._is_filled.clear()
        self.record_message()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._is_filled.wait()
        _, unacknowledged_count = self._count_waiting()
        if is_probe and unacknowledged_count == earlier_window:
            self._next_probe_at = self._clock() + self._probe_interval_s
            self._probe_interval_s = min(2 * self._probe_interval_s, _MAX_PROBE_INTERVAL_S)
