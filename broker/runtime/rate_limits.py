"""Rate limits by key, each with a steady rate and a burst.

This is the generic cell rate algorithm (ITU-T I.371, annex A.1). It stores one time for each key: the time until
which the key's allowance is used up. A key with its full allowance takes no memory.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable


class KeyedRateLimiter:
    """Rate limiter that allows each key one action every `interval_s` seconds, with bursts of `burst` actions.

    An interval of 0 disables the limit. Times are seconds on a monotonic clock.
    """

    def __init__(self, interval_s: float, burst: float) -> None:
        self._interval_s = interval_s
        self._burst_tolerance_s = max(burst - 1, 0.0) * interval_s + 1e-9  # allows for rounding errors
        self._allowance_used_until_by_key: OrderedDict[Hashable, float] = OrderedDict()

    def __len__(self) -> int:
        return len(self._allowance_used_until_by_key)

    def try_acquire(self, key: Hashable, now: float, actions: float = 1.0) -> bool:
        """Count `actions` of `key` and return True, or return False if the key has no allowance left."""
        if self.is_exhausted(key, now):
            return False
        self.consume_allowance(key, actions, now)
        return True

    def is_exhausted(self, key: Hashable, now: float) -> bool:
        """Return whether `key` has used up its allowance."""
        return self._allowance_used_until_by_key.get(key, now) - now > self._burst_tolerance_s

    def consume_allowance(self, key: Hashable, actions: float, now: float) -> None:
        """Count `actions` against `key`, even if that exceeds its limit."""
        self.evict_idle_keys(now)
        if self._interval_s and actions:
            self._allowance_used_until_by_key[key] = (
                max(self._allowance_used_until_by_key.get(key, now), now) + actions * self._interval_s
            )
            self._allowance_used_until_by_key.move_to_end(key)

    def evict_idle_keys(self, now: float) -> None:
        """Remove the keys that have regained their full allowance."""
        while self._allowance_used_until_by_key and next(iter(self._allowance_used_until_by_key.values())) <= now:
            self._allowance_used_until_by_key.popitem(last=False)
