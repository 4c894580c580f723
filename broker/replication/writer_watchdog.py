"""The watchdog that makes an elected broker resign if it keeps failing to write, so that another broker can try.

The election only notices a broker that no longer reaches the coordinator of its group. A broker that has lost another
Kafka node, or lacks an ACL, would stay elected. It cannot tell whether the other brokers fare better, so it resigns and
remains a candidate. If no broker can write, they take turns. A single broker is elected again at once.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable

# Kafka needs about ten seconds to replace a failed node, and a new writer could not shorten that.
MAX_TAKEOVER_S = 20.0
# A takeover commits only a few bytes, so it can succeed on a network that drops the larger commits.
MAX_FAILED_TERMS = 3
FAILED_TERMS_PERIOD_S = 60.0


class WriterWatchdog:
    """A watchdog that calls `resign` if a takeover takes too long, or if several terms fail within a short time."""

    def __init__(self, resign: Callable[[], None], clock: Callable[[], float] = time.monotonic) -> None:
        self._resign = resign
        self._clock = clock
        self._takeover_started_at: float | None = None
        self._term_failure_times: deque[float] = deque(maxlen=MAX_FAILED_TERMS)

    def check(self, *, is_taking_over: bool) -> None:
        """Measure how long the broker has been elected without becoming the writer. Call this periodically."""
        if not is_taking_over:
            self._takeover_started_at = None
        elif self._takeover_started_at is None:
            self._takeover_started_at = self._clock()
        elif self._clock() - self._takeover_started_at >= MAX_TAKEOVER_S:
            self._give_up()

    def record_failed_term(self) -> None:
        """Count a term that has ended because a commit failed."""
        times = self._term_failure_times
        times.append(self._clock())
        if len(times) == MAX_FAILED_TERMS and times[-1] - times[0] <= FAILED_TERMS_PERIOD_S:
            self._give_up()

    def _give_up(self) -> None:
        self._takeover_started_at = None
        self._term_failure_times.clear()
        self._resign()
