"""The report in `/health` that a history has just lost points.

A history keeps a missing period for as long as the points around it, and reports the period in every affected read.
The problem in `/health` expires sooner, so that it does not hide the next problem.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from triplewire.broker.history.points import Period, format_time

REPORT_DURATION_S = 3600.0


class LossReport:
    """The last period that a history has noted as missing. One thread records, and any thread may read."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._description = ""
        self._ends_at = 0.0

    def record(self, period: Period) -> None:
        """Report a period for the next `REPORT_DURATION_S` seconds."""
        start = "its start" if period.start_us is None else format_time(period.start_us)
        end = "now" if period.end_us is None else format_time(period.end_us)
        self._description = (
            f"the points from {start} to {end} are missing, because the updates of that time could not be replayed; "
            "this report ends after an hour, or with a restart"
        )
        self._ends_at = self._clock() + REPORT_DURATION_S

    def describe_problem(self) -> str:
        """Return the description of a recent loss, or an empty string."""
        return self._description if self._clock() < self._ends_at else ""
