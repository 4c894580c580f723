"""The report of devices whose clocks are ahead."""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable

from triplewire.broker.readings.lateness import compute_horizon
from triplewire.gates.connectors.conversion.elements import ConvertedMessage, Element

log = logging.getLogger("triplewire.gates.connectors")

_ALARMING_MESSAGES_PER_DAY = 3  # fewer may be glitches, which the next reading makes up for
_DAY_S = 86_400
_REPORT_S = 3600
_MAX_NAMED_DEVICES = 3
_REMEDY = 'correct the clock or the setting `zone`, or bind the time to "$time"'


class FutureReadingMonitor:
    """An input's last messages that had a reading from the future, whether or not the dataset has taken it.

    `hide_secrets` masks the name of a device, which comes from a message.
    """

    def __init__(self, input_name: str, hide_secrets: Callable[[str], str]) -> None:
        self._input_name = input_name
        self._hide_secrets = hide_secrets
        self._arrivals: deque[float] = deque(maxlen=_ALARMING_MESSAGES_PER_DAY)
        self._arrivals_by_device: dict[str, float] = {}  # the latest last
        self._next_log_at = 0.0

    def record(self, converted: ConvertedMessage) -> None:
        """Count an applied message if it has such a reading, and log at most one an hour."""
        horizon = compute_horizon()
        for element in converted.elements:
            if element.time is not None and element.time > horizon and not element.reason:
                break
        else:
            return
        now = time.monotonic()
        device = self._hide_secrets(name_device(element, converted.message.topic))[:300]
        self._arrivals.append(now)
        others = [item for item in self._arrivals_by_device.items() if item[0] != device]
        self._arrivals_by_device = dict([*others, (device, now)][-_MAX_NAMED_DEVICES:])
        if now >= self._next_log_at:
            self._next_log_at = now + _REPORT_S
            log.warning(
                "the input %s got a reading from the future from %s: %s", self._input_name, device, element.time
            )

    def forget(self) -> None:
        """End the report, because the settings may have been corrected."""
        self._arrivals.clear()
        self._arrivals_by_device = {}

    def describe_problem(self) -> str:
        """Return the problem and its remedy if such readings keep arriving, and otherwise an empty string."""
        ages_s = [time.monotonic() - arrival for arrival in self._arrivals.copy()]
        if len(ages_s) < _ALARMING_MESSAGES_PER_DAY or ages_s[0] > _DAY_S or ages_s[-1] > _REPORT_S:
            return ""
        return f"readings from the future keep arriving, most recently from {self._list_devices()}; {_REMEDY}"

    def describe_warning(self) -> str:
        """Return a warning if such a reading has arrived within a day, but they are not a problem."""
        if not (devices := self._list_devices()) or self.describe_problem():
            return ""
        return f"a reading from the future has arrived from {devices}; {_REMEDY}"

    def _list_devices(self) -> str:
        oldest = time.monotonic() - _DAY_S
        return " and ".join(device for device, arrival in self._arrivals_by_device.items() if arrival > oldest)


def name_device(element: Element, topic: str) -> str:
    """Return the sensor of a reading, or else its topic and the values that are more likely IDs than measurements."""
    values = element.values or {}
    if "sensor" in values:
        return repr(str(values["sensor"]))
    texts = [f"{name} = {text!r}" for name, text in values.items() if isinstance(text, str) and not _is_time(text)]
    return f"{topic!r} ({', '.join(texts)})" if texts else repr(topic)


def _is_time(text: str) -> bool:
    return text[4:5] == "-" and text[10:11] == "T"
