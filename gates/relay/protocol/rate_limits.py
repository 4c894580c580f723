"""Rate limits by key, each with a steady rate and a burst.

This is the generic cell rate algorithm (ITU-T I.371, annex A.1). It stores one time for each key: the time until
which the key's allowance is used up. A key with its full allowance takes no memory.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable


class RateLimits:
    """Rate limiter that allows each key one action every `interval_s` seconds, with bursts of `burst` actions.

    An interval of 0 disables the limit. Times are seconds on a monotonic clock.
    """

    def __init__(self, interval_s: float, burst: float) -> None:
        self._interval_s = interval_s
        self._burst_tolerance_s = max(burst - 1, 0.0) * interval_s + 1e-9  # allows for rounding errors
        self._until: OrderedDict[Hashable, float] = OrderedDict()

    def __len__(self) -> int:
        return len(self._until)

    def may(self, key: Hashable, now: float) -> bool:
        """Count one action of `key` and return True, or return False if the key is over its limit."""
        if self.has_spent(key, now):
            return False
        self.spend(key, 1.0, now)
        return True

    def has_spent(self, key: Hashable, now: float) -> bool:
        """Return whether `key` has used up its allowance."""
        return self._until.get(key, now) - now > self._burst_tolerance_s

    def spend(self, key: Hashable, actions: float, now: float) -> None:
        """Count `actions` against `key`, even if that exceeds its limit."""
        self.forget(now)
        if self._interval_s and actions:
            self._until[key] = max(self._until.get(key, now), now) + actions * self._interval_s
            self._until.move_to_end(key)

    def forget(self, now: float) -> None:
        """Remove the keys that have regained their full allowance."""
        while self._until and next(iter(self._until.values())) <= now:
            self._until.popitem(last=False)
