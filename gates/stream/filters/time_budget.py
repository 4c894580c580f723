"""The limit on the share of the event loop's time that filters may use."""

from __future__ import annotations

from collections.abc import Callable

_MAX_EVENT_LOOP_TIME_SHARE = 0.2
_MAX_FILTER_TIME_BURST_S = 1.0


class EventLoopTimeBudget:
    """Token bucket for event-loop time. The time spent inside a `with` block is charged to it."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._remaining_s = _MAX_FILTER_TIME_BURST_S
        self._updated_at = clock()

    def is_exceeded(self) -> bool:
        """Return whether more time was used than the budget allows."""
        self._refill()
        return self._remaining_s < 0

    def charge(self, seconds: float) -> None:
        """Charge time that has just been spent outside a `with` block."""
        self._updated_at = min(self._updated_at + seconds, self._clock())  # Time that was spent earns nothing.
        self._refill()
        self._remaining_s -= seconds

    def __enter__(self) -> None:
        self._refill()

    def __exit__(self, *_: object) -> None:
        now = self._clock()
        self._remaining_s -= now - self._updated_at
        self._updated_at = now

    def _refill(self) -> None:
        now = self._clock()
        self._remaining_s = min(
            _MAX_FILTER_TIME_BURST_S,
            self._remaining_s + (now - self._updated_at) * _MAX_EVENT_LOOP_TIME_SHARE,
        )
        self._updated_at = now
