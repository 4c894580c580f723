"""The limits on the event loop's time that filters may use: at once for new events, and later for all others."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import TypeAlias

_MAX_EVENT_LOOP_TIME_SHARE = 0.2
_MAX_FILTER_TIME_BURST_S = 1.0
_DEFERRED_SLICE_S = 0.005

# Works until the function that it gets returns True, and returns whether work remains.
FilterJob: TypeAlias = Callable[[Callable[[], bool]], bool]
CallLater: TypeAlias = Callable[[float, Callable[[], None]], object]


class EventLoopTimeBudget:
    """Token bucket for event-loop time. A `with` block gets the time at which it must end, and is charged."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._remaining_s = _MAX_FILTER_TIME_BURST_S
        self._updated_at = clock()

    def __enter__(self) -> float:
        now = self._clock()
        self._remaining_s = min(
            _MAX_FILTER_TIME_BURST_S,
            self._remaining_s + (now - self._updated_at) * _MAX_EVENT_LOOP_TIME_SHARE,
        )
        self._updated_at = now
        return now + self._remaining_s

    def __exit__(self, *_: object) -> None:
        now = self._clock()
        self._remaining_s -= now - self._updated_at
        self._updated_at = now


class DeferredFilterJobs:
    """The filtering that can wait. The jobs take turns in short slices, and together get half of the event loop."""

    def __init__(self, clock: Callable[[], float], call_later: CallLater | None = None) -> None:
        """Create an empty queue. By default, its slices run on the current event loop."""
        self._clock = clock
        self._call_later = call_later
        self._jobs: deque[FilterJob] = deque()
        self._is_slice_scheduled = False

    def add(self, job: FilterJob) -> None:
        """Run a job until it is done, starting in a later iteration of the event loop."""
        self._jobs.append(job)
        if not self._is_slice_scheduled:
            self._schedule_slice(0.0)

    def _schedule_slice(self, delay_s: float) -> None:
        self._is_slice_scheduled = True
        call_later = self._call_later or asyncio.get_running_loop().call_later
        call_later(delay_s, self._run_slice)

    def _run_slice(self) -> None:
        if not self._jobs:
            self._is_slice_scheduled = False
            return
        started_at = self._clock()

        def is_time_over() -> bool:
            return self._clock() - started_at >= _DEFERRED_SLICE_S

        try:
            while self._jobs:
                job = self._jobs.popleft()
                if job(is_time_over):
                    self._jobs.append(job)
                if is_time_over():
                    break
        finally:
            # The pause also follows the last job, so that a series of short jobs gets no larger share.
            self._schedule_slice(self._clock() - started_at)
