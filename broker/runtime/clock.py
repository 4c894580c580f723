"""The system's clock, which can be set, beside one that nobody sets."""

from __future__ import annotations

import time
from collections.abc import Callable

# One that is set by more than this is noticed, and believed when it has been steady for so long.
_STEP_S, _STEADY_S = 5.0, 600.0


def since_boot() -> float:
    """Seconds that nobody sets; they go on while the machine sleeps, where the system can tell."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class Clock:
    """Notices when the system's clock is set, as no record and no token can tell a wrong time."""

    def __init__(
        self, wall: Callable[[], float] = time.time, steady: Callable[[], float] = since_boot
    ) -> None:
        self._wall, self._steady = wall, steady
        self._known = self._last = wall() - steady()
        self._set_at = 0.0

    def trouble(self) -> str:
        """By how much it was set a while ago; empty where it is as it was, or has been steady since."""
        now = self._steady()
        offset = self._wall() - now
        if abs(offset - self._last) > _STEP_S:
            self._last, self._set_at = offset, now
        if now - self._set_at > _STEADY_S:
            self._known = offset
        by = offset - self._known
        if abs(by) <= _STEP_S:
            return ""
        return f"it was set {'forward' if by > 0 else 'back'} by {abs(by):.0f} s"
