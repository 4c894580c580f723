"""The state of a task that the core retries after failures, without ever sleeping."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from triplewire.broker.errors import BrokerError
from triplewire.broker.runtime.backoff import Backoff
from triplewire.spu.deadlines import NS_PER_SECOND

log = logging.getLogger("triplewire.broker.automation")

_FIRST_RETRY_DELAY_S = 0.2


class RetrySchedule:
    """The last error of the task `name`, and the time of its next attempt, which is 0 if nothing has failed."""

    def __init__(self, name: str) -> None:
        self.error = ""
        self.failure_count = 0
        self.retry_at_ns = 0
        self._name = name
        self._backoff = Backoff(_FIRST_RETRY_DELAY_S, jitter=False)

    def record_failure(self, error: BrokerError, now_ns: int) -> None:
        """Log a new error, and schedule the next attempt unless one is scheduled."""
        if self.error != error.description:
            log.warning("%s failed, and will be retried: %.300s", self._name, error.description)
        self.error = error.description
        self.failure_count += 1
        if self.retry_at_ns <= now_ns:
            self.retry_at_ns = now_ns + int(self._backoff.next_delay_s() * NS_PER_SECOND)

    def reset(self) -> None:
        """Forget the error, because the task has succeeded or is no longer needed."""
        self.error = ""
        self.retry_at_ns = 0
        self._backoff.reset()


def is_due(due_at_ns: int | None, now_ns: int) -> bool:
    """Check whether a time has come. None is never."""
    return due_at_ns is not None and due_at_ns <= now_ns


def find_earliest(times_ns: Iterable[int | None]) -> int | None:
    """Return the earliest of some times. None is never."""
    return min((time_ns for time_ns in times_ns if time_ns is not None), default=None)
