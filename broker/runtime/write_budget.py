"""The time that all subscribed queries together may add to one write.

The work for a write is divided into *turns*. A turn is the full evaluation of one query, or one run of a rule or an
operator of the dataflow. With *limit* for the setting `scheduler.evaluation_s`:

- The first 4% of the limit is free in each turn, so a cheap query succeeds whatever other queries have used.
- Further time is charged to a *pool*, which holds three times the limit at the start of each write.
- A turn may be charged at most the limit, and at most half of what the pool had left at the turn's first check.

Any number of expensive queries therefore take only a few times the limit from the pool, besides their free time.

Giving up has a price too: the query moves to the background, and is loaded again when it returns. So a plan's turns
have a *credit*, which the dataflow derives from what loading its instances has cost. A turn that has used up its time
continues on that credit, which comes from a *reserve* that all queries share. The reserve holds 200 times the limit,
and gains a tenth of the time that passes. So a rare large change stays on the core, and frequent ones take at most a
tenth of its time.

The clock is the thread's processor time, which does not advance while the machine is busy with something else. But it
does advance during a garbage collection, while a rule is compiled, and when a virtual machine is suspended. So that one
such pause cannot end a turn, the longest interval between two checks of the turn is not counted.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from triplewire.broker.errors import EvaluationTooSlow

# These are multiples of `limit_s`.
_POOL_SIZE = 3
_FREE_TURN = 0.04
_RESERVE_SIZE = 200
_MIN_READER_TIME = 0.25  # a reader process has overhead, and killing it is expensive
_MAX_READER_WAIT_PER_TURN = 3

_RESERVE_GAIN_PER_S = 0.1


class WriteBudget:
    """The time limits of the write in progress. Outside a write, each turn has the whole limit. Not thread-safe.

    Args:
        limit_s: The time that one turn may take.
        clock: A function that returns the processor time of the calling thread, in seconds.
        load_clock: The clock for the loads that earn a credit. It also runs while a reader process works.

    Attributes:
        charged_s: The time that all turns so far have been charged.
        credit_s: The time that turns may still take from the reserve. The caller sets it, and resets it to zero.
        on_long_turn: If set, it is called at each check of a turn that has used up its free time.
    """

    def __init__(
        self,
        limit_s: float = math.inf,
        clock: Callable[[], float] = time.thread_time,
        load_clock: Callable[[], float] = time.perf_counter,
    ) -> None:
        self.load_clock = load_clock
        self.limit_s = limit_s
        self.charged_s = 0.0
        self.credit_s = 0.0
        self.on_long_turn: Callable[[], None] | None = None
        self._clock = clock
        self._pool_s = math.inf
        self._reserve_full_at = 0.0  # on the monotonic clock
        self.start_turn()

    def begin_write(self) -> None:
        """Fill the pool that the turns of a write share."""
        self._pool_s = _POOL_SIZE * self.limit_s

    def end_write(self) -> None:
        """Make the pool unlimited until the next write."""
        self._pool_s = math.inf

    @contextmanager
    def raise_limit(self, limit_s: float) -> Iterator[None]:
        """Give the enclosed turns at least this limit, and a pool of their own."""
        previous = self.begin_own_pool(limit_s)
        try:
            yield
        finally:
            self.end_own_pool(previous)

    def begin_own_pool(self, limit_s: float) -> tuple[float, float]:
        """Begin what `raise_limit` does, without the cost of a context. Pass the result to `end_own_pool`."""
        previous = self.limit_s, self._pool_s
        self.limit_s = max(self.limit_s, limit_s)
        self.begin_write()
        self.start_turn()
        return previous

    def end_own_pool(self, previous: tuple[float, float]) -> None:
        """Return to the limit and the pool from before `begin_own_pool`."""
        self.limit_s, self._pool_s = previous

    def start_turn(self, extra_s: float = 0.0) -> None:
        """Start a turn. `extra_s` adds to its free time, for work that any query would have, as in a large write."""
        self._extra_s = extra_s
        self._checked_at: float | None = None  # most turns end before their first check, and never read the clock
        self._reader_wait_s = 0.0

    def check(self) -> None:
        """Charge the time since the turn's previous check. The first check of a turn only starts the clock.

        Raises:
            EvaluationTooSlow: The turn has used up its time.
        """
        previous, now = self._checked_at, self._clock()
        self._checked_at = now
        if previous is None:
            self._free_s = _FREE_TURN * self.limit_s + self._extra_s
            self._share_s = self._compute_share()
            self._has_whole_limit = self._share_s == self.limit_s
            self._longest_interval_s = 0.0
            return
        # A new longest interval is exempt, and the previous longest is charged in its place.
        elapsed_s, self._longest_interval_s = sorted((now - previous, self._longest_interval_s))
        charged_s = max(elapsed_s - self._free_s, 0.0)
        self._free_s -= elapsed_s - charged_s
        self._share_s -= charged_s
        if self._share_s < 0 and self._try_borrow(-self._share_s):
            self._charge_pool(charged_s + self._share_s)
            self._share_s = 0.0
        else:
            self._charge_pool(charged_s)
        if self._share_s < 0:
            others = "" if self._has_whole_limit else " together with the update's other queries"
            raise EvaluationTooSlow(f"finding the changed rows takes too long{others} (scheduler.evaluation_s)")
        if charged_s and self.on_long_turn is not None:
            self.on_long_turn()

    def _try_borrow(self, seconds: float) -> bool:
        """Take time from the credit and the reserve, unless either has too little."""
        now = time.monotonic()
        full_at = max(self._reserve_full_at, now) + seconds / _RESERVE_GAIN_PER_S
        if seconds > self.credit_s or (full_at - now) * _RESERVE_GAIN_PER_S > _RESERVE_SIZE * self.limit_s:
            return False
        self.credit_s -= seconds
        self.charged_s += seconds
        self._reserve_full_at = full_at
        return True

    def grant_reader_time(self) -> float:
        """Return the seconds of processor time that the turn's next query may take in a reader process.

        Raises:
            EvaluationTooSlow: A write is in progress, and this turn has already waited too long for reader processes.
        """
        if self._pool_s < math.inf and self._reader_wait_s >= _MAX_READER_WAIT_PER_TURN * self.limit_s:
            raise EvaluationTooSlow("the store's queries take too long together (scheduler.evaluation_s)")
        return max(self._compute_share(), _MIN_READER_TIME * self.limit_s)

    def count_reader_wait(self, seconds: float) -> None:
        """Charge the turn and the pool for the time that the core thread has waited for a reader process."""
        self._reader_wait_s += seconds
        self._charge_pool(max(seconds - _FREE_TURN * self.limit_s, 0.0))

    def _charge_pool(self, seconds: float) -> None:
        self._pool_s -= seconds
        self.charged_s += seconds

    def _compute_share(self) -> float:
        return min(self.limit_s, max(self._pool_s / 2, 0.0))
