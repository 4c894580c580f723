"""The report of data that an input, a stream or a history has lost, for the log, `/health` and the alerts.

A loss cannot be repaired, so a later success does not end the problem. Instead, the problem lasts for a fixed time,
which is long enough for an alert rule that waits before it fires. Each loss is also counted in a metric, because its
component may have had a problem already.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable

from . import metrics

log = logging.getLogger("triplewire.broker.health")

REPORT_DURATION_S = 3600.0
_ALWAYS_LOGGED_LOSSES = 5
_LOG_INTERVAL_S = 60.0


class LossReport:
    """The count of one subject's losses, and its last loss. One thread records, and any thread may read.

    Args:
        component: The component of `/health` under which the subject reports: `inputs`, `streams` or `history`.
        clock: A function that returns a monotonic time in seconds.
    """

    def __init__(self, component: str, clock: Callable[[], float] = time.monotonic) -> None:
        self.count = 0
        self._metric = metrics.LOSSES_BY_COMPONENT[component]
        self._clock = clock
        self._description = ""
        self._ends_at = self._next_log_at = -math.inf

    @property
    def description(self) -> str:
        """The description of the last loss while it is a problem, and otherwise an empty string."""
        return self._description if self._clock() < self._ends_at else ""

    def describe_problem(self) -> str:
        """Describe the last loss and when its report ends, or return an empty string if it has ended."""
        description = self.description
        return description and f"{description}; this report ends after an hour"

    def record(self, subject: str, description: str, *, is_ongoing: bool = False, exc_info: bool = False) -> bool:
        """Count and report a loss of `subject`, such as `streams.events`, and return whether it was logged.

        A loss that `is_ongoing` may repeat with each message. After the first few, it is logged once a minute.
        `exc_info` adds the exception that is being handled to the log.
        """
        self.count += 1
        self._metric.inc()
        self.resume(description)
        now = self._clock()
        if is_ongoing and self.count > _ALWAYS_LOGGED_LOSSES and now < self._next_log_at:
            return False
        self._next_log_at = now + _LOG_INTERVAL_S
        log.warning("%s: %s", subject, description, exc_info=exc_info)
        return True

    def resume(self, description: str) -> None:
        """Start reporting a loss without counting it, for example a loss from before a restart."""
        self._description = description
        self._ends_at = self._clock() + REPORT_DURATION_S

    def dismiss(self) -> None:
        """End the report."""
        self._description = ""
