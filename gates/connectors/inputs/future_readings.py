"""The report of readings that do not reach the dataset because a device's clock is ahead."""

from __future__ import annotations

import logging
import time
from collections import deque

from triplewire.broker.model import ElementOutcome
from triplewire.gates.connectors.conversion.elements import ConvertedMessage

log = logging.getLogger("triplewire.gates.connectors")

_ALARMING_MESSAGES_PER_DAY = 3  # fewer may be glitches, which the next reading makes up for
_DAY_S = 86_400
_REPORT_S = 3600


def describe_future_reading(converted: ConvertedMessage) -> str:
    """Return the topic and the values of a message's first reading from the future, which identify its device."""
    values = next(element.values for element in converted.elements if element.outcome is ElementOutcome.FUTURE) or {}
    text = ", ".join(f"{name} = {str(value)!r:.80}" for name, value in values.items())
    return f"{converted.message.topic:.200} ({text:.300})"


class FutureReadingMonitor:
    """The arrival times of an input's last messages that had a reading from the future."""

    def __init__(self, input_name: str) -> None:
        self._input_name = input_name
        self._arrivals: deque[float] = deque(maxlen=_ALARMING_MESSAGES_PER_DAY)
        self._next_log_at = 0.0

    def record(self, description: str) -> None:
        """Count such a message, and log at most one an hour."""
        now = time.monotonic()
        self._arrivals.append(now)
        if now >= self._next_log_at:
            self._next_log_at = now + _REPORT_S
            log.warning("the input %s got a reading from the future on %s", self._input_name, description)

    def forget(self) -> None:
        """End the report, because the settings may have been corrected."""
        self._arrivals.clear()

    def describe_problem(self) -> str:
        """Return the problem and its remedy if such readings keep arriving, and otherwise an empty string."""
        ages_s = [time.monotonic() - arrival for arrival in self._arrivals.copy()]
        if len(ages_s) < _ALARMING_MESSAGES_PER_DAY or ages_s[0] > _DAY_S or ages_s[-1] > _REPORT_S:
            return ""
        return (
            "readings from the future keep arriving, and do not replace the present values (the log has one); "
            'correct the clock or the setting `zone`, or bind the time to "$time"'
        )
