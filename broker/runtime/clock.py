"""Detect jumps of the system clock by comparing it with a monotonic clock."""

from __future__ import annotations

import time
from collections.abc import Callable

_MIN_CLOCK_JUMP_S = 5.0
# A clock that has not jumped again for this long is assumed to be right.
_ACCEPT_JUMP_AFTER_S = 600.0


def seconds_since_boot() -> float:
    """Return a monotonic time that includes the periods of suspension, on systems that count them."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class ClockJumpDetector:
    """A detector for jumps of the system clock, which would silently falsify journal times and token lifetimes."""

    def __init__(
        self, wall_clock: Callable[[], float] = time.time, monotonic_clock: Callable[[], float] = seconds_since_boot
    ) -> None:
        self._wall_clock = wall_clock
        self._monotonic_clock = monotonic_clock
        self._accepted_wall_clock_offset_s = self._last_wall_clock_offset_s = wall_clock() - monotonic_clock()
        self._jumped_at = 0.0

    def describe_jump(self) -> str:
        """Describe a recent jump of the system clock, or return an empty string if there was none."""
        now = self._monotonic_clock()
        offset = self._wall_clock() - now
        if abs(offset - self._last_wall_clock_offset_s) > _MIN_CLOCK_JUMP_S:
            self._last_wall_clock_offset_s = offset
            self._jumped_at = now
        if now - self._jumped_at > _ACCEPT_JUMP_AFTER_S:
            self._accepted_wall_clock_offset_s = offset
        jump_s = offset - self._accepted_wall_clock_offset_s
        if abs(jump_s) <= _MIN_CLOCK_JUMP_S:
            return ""
        return f"it was set {'forward' if jump_s > 0 else 'back'} by {abs(jump_s):.0f} s"
