"""The timer that sends the core a `ClockTick` when time alone may have changed the results of a query."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

from triplewire.broker.model import ClockTick, UpdateResult

# The system clock can be set and the machine can sleep, so the timer checks the clock at least this often.
_MAX_SLEEP_S = 1.0
# A smaller step back is an adjustment; deadlines wait until the clock catches up.
_MIN_CLOCK_SETBACK_NS = 5 * 10**9


class ClockTickTimer:
    """Timer that queues a `ClockTick` when results that depend on NOW() may change, or the clock is set back.

    It runs on the event loop.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        get_next_deadline_ns: Callable[[], int | None],
        enqueue_tick: Callable[[ClockTick], asyncio.Future[UpdateResult | None]],
        clock: Callable[[], int] = time.time_ns,
        are_updates_held: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create the timer.

        `get_next_deadline_ns` returns the core's next deadline in nanoseconds since 1970, or None.
        """
        self._loop = loop
        self._get_next_deadline_ns = get_next_deadline_ns
        self._enqueue_tick = enqueue_tick
        self._clock = clock
        self._are_updates_held = are_updates_held
        self._scheduled_for_ns: int | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._is_paused = self._is_stopped = False
        self._highest_clock_reading_ns = 0  # the highest time that the clock has returned

    def reschedule(self) -> None:
        """Reset the timer if the next time at which a query's results can change with NOW() has moved."""
        if not self._is_paused and self._get_next_deadline_ns() != self._scheduled_for_ns:
            self._tick_or_sleep_until_deadline()

    def stop(self) -> None:
        """Stop the timer permanently."""
        self._is_paused = self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()

    def _tick_or_sleep_until_deadline(self) -> None:
        """Queue a `ClockTick` if the next deadline has passed or the clock was set back.

        Otherwise check again later.
        """
        if self._timer is not None:
            self._timer.cancel()
        deadline_ns = self._scheduled_for_ns = self._get_next_deadline_ns()
        now_ns = self._clock()
        was_set_back = now_ns < self._highest_clock_reading_ns - _MIN_CLOCK_SETBACK_NS
        self._highest_clock_reading_ns = now_ns if was_set_back else max(now_ns, self._highest_clock_reading_ns)
        if was_set_back or (deadline_ns is not None and deadline_ns <= now_ns):
            self._queue_tick(ClockTick(was_set_back))
            return
        # Poll even without a deadline: if the clock is set back, past deadlines become future ones again.
        wait_s = _MAX_SLEEP_S if deadline_ns is None else min((deadline_ns - now_ns) / 1e9, _MAX_SLEEP_S)
        self._timer = self._loop.call_later(wait_s, self._tick_or_sleep_until_deadline)

    def _queue_tick(self, tick: ClockTick) -> None:
        self._is_paused = True
        started_at = self._loop.time()
        self._enqueue_tick(tick).add_done_callback(lambda _: self._pause_after_tick(self._loop.time() - started_at))

    def _pause_after_tick(self, tick_duration_s: float) -> None:
        """Wait as long as the last tick took, so that at least half of the core's time is left for requests."""
        if not self._is_stopped:
            # Held updates wait for the ticks themselves, so a pause would only delay them.
            pause_s = 0.0 if self._are_updates_held() else min(tick_duration_s, _MAX_SLEEP_S)
            self._timer = self._loop.call_later(pause_s, self._resume_after_pause)

    def _resume_after_pause(self) -> None:
        self._is_paused = False
        self._tick_or_sleep_until_deadline()
