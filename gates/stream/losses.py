"""The report of events that a stream's source, filter or store has to skip, for the log and for /health."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable

log = logging.getLogger("triplewire.gates.stream")

MIN_PROBLEM_DURATION_S = 20.0  # so that monitoring sees a single loss in a busy stream
_ALWAYS_LOGGED_LOSSES = 5
_LOG_INTERVAL_S = 60.0


class LossReport:
    """The count of one stream's losses.

    The last loss is reported until `MIN_PROBLEM_DURATION_S` has passed and a later event has succeeded.
    """

    def __init__(self, stream_name: str, clock: Callable[[], float] = time.monotonic) -> None:
        self.count = 0
        self._stream_name = stream_name
        self._clock = clock
        self._description = ""
        self._lost_at = self._logged_at = -math.inf
        self._has_recovered = True

    @property
    def problem(self) -> str:
        """The description of the last loss while it is a problem, and otherwise ""."""
        if self._has_recovered and self._clock() - self._lost_at >= MIN_PROBLEM_DURATION_S:
            return ""
        return self._description

    def record_loss(self, description: str) -> None:
        """Count a loss. Log the first few, and then one a minute, since a publisher keeps repeating its mistake."""
        self.count += 1
        self._description = description
        self._lost_at = self._clock()
        self._has_recovered = False
        if self.count <= _ALWAYS_LOGGED_LOSSES or self._lost_at - self._logged_at >= _LOG_INTERVAL_S:
            self._logged_at = self._lost_at
            log.warning("%s: %s (%d so far)", self._stream_name, description, self.count)

    def record_success(self) -> None:
        """Record that an event has taken effect."""
        self._has_recovered = True
