"""The time that all subscribed queries together may add to one write.

The work for one query is a *turn*. A short turn is free, so a cheap query succeeds whatever its neighbors have used.
Beyond that, turns draw on a pool that the whole write shares. A turn may take `scheduler.evaluation_s`, but only half
of what the pool has left. Any number of heavy queries therefore add only a few times that setting to a write.

The clock is the thread's processor time, which does not advance while the machine is busy with something else. It does
advance during a garbage collection, while a rule is compiled, and when a virtual machine is suspended. So the longest
interval between two checks of a turn does not count.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from triplewire.broker.errors import EvaluationTooSlow

# These are multiples of the limit for one query.
_POOL_SIZE = 3
_FREE_TURN = 0.04
_MIN_READER_TIME = 0.25  # a reader process has overhead, and killing it is expensive
_MAX_READER_WAIT_PER_TURN = 3


class WriteBudget:
    """The time limits of the write in progress. Outside a write, each turn has the whole limit. Not thread-safe.

    Args:
        limit_s: The time that one query may take.
        clock: A function that returns the processor time of the calling thread, in seconds.
    """

    def __init__(self, limit_s: float = math.inf, clock: Callable[[], float] = time.thread_time) -> None:
        self._limit_s = limit_s
        self._clock = clock
        self._pool_s = math.inf
        self.start_turn()

    def begin_write(self) -> None:
        """Fill the pool."""
        self._pool_s = _POOL_SIZE * self._limit_s

    def end_write(self) -> None:
        """Lift the limits that the write's turns have in common."""
        self._pool_s = math.inf

    def start_turn(self, extra_s: float = 0.0) -> None:
        """Start counting the time of another query. `extra_s` is free too, for work that any query would have."""
        self._extra_s = extra_s
        self._checked_at: float | None = None  # most turns end before their first check, and never read the clock
        self._reader_wait_s = 0.0

    def check(self) -> None:
        """Count the time since the turn's last check. Raise EvaluationTooSlow if the turn is over."""
        previous, now = self._checked_at, self._clock()
        self._checked_at = now
        if previous is None:
            self._free_s = _FREE_TURN * self._limit_s + self._extra_s
            self._share_s = self._compute_share()
            self._longest_interval_s = 0.0
            return
        elapsed_s, self._longest_interval_s = sorted((now - previous, self._longest_interval_s))
        charged_s = max(elapsed_s - self._free_s, 0.0)
        self._free_s -= elapsed_s - charged_s
        self._pool_s -= charged_s
        self._share_s -= charged_s
        if self._share_s < 0:
            raise EvaluationTooSlow("finding the changed rows takes too long (scheduler.evaluation_s)")

    def grant_reader_time(self) -> float:
        """Return the processor time for a query in a reader process. Raise EvaluationTooSlow if the turn is over."""
        if self._pool_s < math.inf and self._reader_wait_s >= _MAX_READER_WAIT_PER_TURN * self._limit_s:
            raise EvaluationTooSlow("the store's queries take too long together (scheduler.evaluation_s)")
        return max(self._compute_share(), _MIN_READER_TIME * self._limit_s)

    def count_reader_wait(self, seconds: float) -> None:
        """Count the time for which the core has waited for a reader process."""
        self._reader_wait_s += seconds
        self._pool_s -= max(seconds - _FREE_TURN * self._limit_s, 0.0)

    def _compute_share(self) -> float:
        return min(self._limit_s, max(self._pool_s / 2, 0.0))
