"""The times at which the messages of one input's backlog were sent, although some devices' clocks are wrong.

Theory of operation. An MQTT server keeps the order of its messages, but not their times. A message's own time usually
tells when it was sent. If a clock is behind, its message just follows the previous one at once. But a clock that is
ahead would make all later messages of the input wait, while the other inputs continue.

If a later message has an earlier time, one of two clocks is wrong. The wrong one also conflicts with the other devices,
so the device that conflicts with more of them loses. A message that loses counts as sent at the later message's time.
In a tie, it keeps its own.

Some messages are old although their clocks are right, and are therefore no evidence: retained ones, those that repeat
or precede an earlier message of their device, and those from before the time that the input has reached.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import accumulate
from operator import attrgetter

from triplewire.broker.values.times import MAX_CLOCK_SKEW

from .delivery import Delivery
from .future_readings import name_device

_TOLERANCE_S = 1.0  # many devices send whole seconds
_REMEMBERED_MESSAGES = 256


@dataclass(slots=True)
class _Message:
    """The newest reading of a message. `time_s` is negative infinity if the message has no plausible time."""

    device: str = ""
    time_s: float = -math.inf
    is_from_future: bool = False
    is_evidence: bool = False
    sent_at_s: float = -math.inf


class SendTimes:
    """The recent messages of an input.

    Attributes:
        interrupted_at_s: The time before which no message of the backlog was sent, in seconds since 1970. It becomes
            negative infinity if the first message is older, as when the input was behind already.
    """

    def __init__(self, interrupted_at_s: float) -> None:
        self.interrupted_at_s = interrupted_at_s
        self._messages: list[_Message] = []

    def estimate(self, deliveries: Sequence[Delivery]) -> None:
        """Set `sent_at_s` of the input's converted deliveries. New deliveries can correct it for the earlier ones."""
        if deliveries[-1].sent_at_s is not None:
            return
        if not self._messages:
            self._check_interruption(deliveries)
        new_deliveries = [each for each in deliveries if each.sent_at_s is None]
        known_count = len(deliveries) - len(new_deliveries)
        messages = self._messages = self._messages[-known_count - _REMEMBERED_MESSAGES :]
        newest_times_s: dict[str, float] = {}
        for message in messages:
            newest_times_s[message.device] = max(message.time_s, newest_times_s.get(message.device, -math.inf))
        for delivery in new_deliveries:
            message = _read_message(delivery)
            if message.time_s > newest_times_s.get(message.device, -math.inf):
                newest_times_s[message.device] = message.time_s
                message.is_evidence = message.time_s >= self.interrupted_at_s and not delivery.message.is_mqtt_retained
            messages.append(message)
        start = len(messages) - len(deliveries)
        _correct_times(messages, start)
        for delivery, message in zip(deliveries, messages[start:], strict=True):
            delivery.sent_at_s = message.sent_at_s

    def _check_interruption(self, deliveries: Iterable[Delivery]) -> None:
        times_s = (_read_message(each).time_s for each in deliveries if not each.message.is_mqtt_retained)
        if next(filter(math.isfinite, times_s), math.inf) < self.interrupted_at_s:
            self.interrupted_at_s = -math.inf


def _read_message(delivery: Delivery) -> _Message:
    elements = () if delivery.converted is None else delivery.converted.elements
    newest = max((element for element in elements if element.time is not None), key=attrgetter("time"), default=None)
    if newest is None or newest.time is None:
        return _Message()
    device = name_device(newest, delivery.message.topic)
    arrival = delivery.message.timestamp or newest.time
    if newest.time - arrival > MAX_CLOCK_SKEW:
        return _Message(device, is_from_future=True)
    return _Message(device, min(newest.time, arrival).timestamp())


def _correct_times(messages: Sequence[_Message], start: int) -> None:
    """Set `sent_at_s` of the messages from the index `start` on."""

    @cache
    def count_devices_behind(device: str) -> float:
        if any(message.is_from_future and message.device == device for message in messages):
            return math.inf
        return _count_conflicts(device, messages, sign=1)

    @cache
    def count_devices_ahead(device: str) -> float:
        return _count_conflicts(device, reversed(messages), sign=-1)

    evidence_times_s = (message.time_s if message.is_evidence else math.inf for message in reversed(messages[start:]))
    earliest_times_s = list(accumulate(evidence_times_s, min))  # of the messages that remain, from the last one back
    reached_s = next(filter(math.isfinite, (each.sent_at_s for each in reversed(messages[:start]))), -math.inf)
    for index, message in enumerate(messages[start:], start):
        message.sent_at_s = message.time_s
        limit_s = message.time_s - _TOLERANCE_S
        if earliest_times_s.pop() < limit_s:
            conflicts = [
                later
                for later in messages[index + 1 :]
                if later.is_evidence and reached_s - _TOLERANCE_S <= later.time_s < limit_s
            ]
            for later in sorted(conflicts, key=attrgetter("time_s")):
                if count_devices_behind(message.device) > count_devices_ahead(later.device):
                    message.sent_at_s = later.time_s
                    break
        if math.isfinite(message.sent_at_s):
            reached_s = message.sent_at_s


def _count_conflicts(device: str, messages: Iterable[_Message], sign: int) -> int:
    """Count the devices with an earlier time after a message of `device`. With a `sign` of -1, count later times."""
    others = set()
    extreme_s = -math.inf
    for message in messages:
        if not message.is_evidence:
            continue
        if message.device == device:
            extreme_s = max(extreme_s, sign * message.time_s)
        elif sign * message.time_s < extreme_s - _TOLERANCE_S:
            others.add(message.device)
    return len(others)
