"""The report of devices whose readings keep being late, because their clocks were set back.

A single late reading is not a problem. The harmless causes of late readings differ from a wrong clock as follows:

| cause | difference |
|---|---|
| A device that sends old readings beside its present ones | The stored time advances. |
| A logger's backlog | The readings' times advance faster than the broker's clock, or fall. |
| A repeated message or document | The reading is the same as the last one. |

So the monitor follows a *streak* of late readings for each subject and property, and starts it again at either of the
first two differences. The report ends when an update replaces the stored time, or when no more late readings arrive.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime

from triplewire.broker.model import LateReading, QuadDelta

log = logging.getLogger("triplewire.gates.connectors")

_ALARMING_READING_COUNT = 3
_ALARMING_DURATION_S = 30.0
_MAX_CLOCK_RATE = 1.5  # the margin is for delays in transit
_CLOCK_RESOLUTION_S = 1.0
_MAX_JUMP_BACK_S = 10.0  # a clock that starts from the same time at each boot varies by this much
_MISSED_READINGS_TO_END_STREAK = 3
_MIN_PAUSE_TO_END_STREAK_S = 60.0
_MAX_SUBJECTS = 10_000
_MAX_SUBJECT_CHARS = 200
_CLEANUP_INTERVAL_S = 3600.0
_LOG_INTERVAL_S = 3600.0


@dataclass(slots=True)
class _Streak:
    """Consecutive late readings. `first_arrival` and `last_arrival` are monotonic times."""

    first_time: datetime
    stored_time: datetime
    checksum: int
    first_arrival: float
    last_arrival: float
    count: int = 1

    @property
    def is_alarming(self) -> bool:
        return self.count >= _ALARMING_READING_COUNT and self.last_arrival - self.first_arrival >= _ALARMING_DURATION_S

    def is_continued_by(self, reading: LateReading, now: float) -> bool:
        if reading.stored_time != self.stored_time:
            return False
        advance_s = (reading.time - self.first_time).total_seconds()
        max_advance_s = _MAX_CLOCK_RATE * (now - self.first_arrival) + _CLOCK_RESOLUTION_S
        return self.is_alarming or -_MAX_JUMP_BACK_S <= advance_s <= max_advance_s

    def has_ended(self, now: float) -> bool:
        interval_s = (self.last_arrival - self.first_arrival) / max(self.count - 1, 1)
        max_pause_s = max(_MISSED_READINGS_TO_END_STREAK * interval_s, _MIN_PAUSE_TO_END_STREAK_S)
        return now - self.last_arrival > max_pause_s


class LateReadingMonitor:
    """The streaks of an input's subjects. `hide_secrets` masks a subject, which can come from a message."""

    def __init__(
        self, input_name: str, hide_secrets: Callable[[str], str], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._input_name = input_name
        self._hide_secrets = hide_secrets
        self._clock = clock
        self._streaks: dict[str, dict[str, _Streak]] = {}  # by subject and property
        self._alarming: dict[tuple[str, str], _Streak] = {}
        self._next_cleanup_at = self._next_log_at = float("-inf")

    def record_late(self, readings: Iterable[LateReading]) -> None:
        """Follow the late readings of one update, and log at most one device an hour."""
        now = self._clock()
        for reading in readings:
            subject = self._format_subject(reading.subject)
            if subject not in self._streaks and not self._make_room(now):
                continue
            streaks = self._streaks.setdefault(subject, {})
            streak = streaks.get(reading.predicate)
            if streak is None or not streak.is_continued_by(reading, now):
                streaks[reading.predicate] = _Streak(reading.time, reading.stored_time, reading.checksum, now, now)
                self._alarming.pop((subject, reading.predicate), None)
            elif reading.checksum != streak.checksum:
                streak.checksum = reading.checksum
                streak.last_arrival = now
                streak.count += 1
                if streak.is_alarming:
                    self._alarming[subject, reading.predicate] = streak
                    self._log(subject, reading, now)

    def record_change(self, delta: QuadDelta) -> None:
        """End the alarming streaks whose stored times an update has replaced."""
        for quad in delta.deleted if self._alarming else ():
            subject, predicate = key = self._format_subject(str(quad.subject)), str(quad.predicate)
            if self._alarming.pop(key, None) is not None:
                del self._streaks[subject][predicate]

    def forget(self) -> None:
        """End the report, because the settings may have been corrected."""
        self._streaks.clear()
        self._alarming.clear()

    def describe_problem(self) -> str:
        """Return the problem and its remedy if a device's readings keep being late, and otherwise an empty string."""
        now = self._clock()
        subjects = {subject: streak for (subject, _), streak in self._alarming.items() if not streak.has_ended(now)}
        if not subjects:
            return ""
        subject, streak = next(iter(subjects.items()))
        others = f", as do those of {len(subjects) - 1} more subjects" if len(subjects) > 1 else ""
        return (
            f"the readings of {subject} keep being late{others}, and do not replace the value of "
            f"{streak.stored_time.isoformat(timespec='seconds')}; correct the device's clock, or bind the time to "
            '"$time"'
        )

    def _format_subject(self, subject: str) -> str:
        name = self._hide_secrets(subject)
        return name if len(name) <= _MAX_SUBJECT_CHARS else f"{name[:_MAX_SUBJECT_CHARS]}... ({hash(name):x})"

    def _make_room(self, now: float) -> bool:
        """Check whether another subject fits. Evicting the oldest would hide the case in which all devices are late."""
        if len(self._streaks) >= _MAX_SUBJECTS and now >= self._next_cleanup_at:
            self._next_cleanup_at = now + _CLEANUP_INTERVAL_S
            self._streaks = {
                subject: streaks
                for subject, streaks in self._streaks.items()
                if any(now - streak.last_arrival < _CLEANUP_INTERVAL_S for streak in streaks.values())
            }
            self._alarming = {key: streak for key, streak in self._alarming.items() if key[0] in self._streaks}
        return len(self._streaks) < _MAX_SUBJECTS

    def _log(self, subject: str, reading: LateReading, now: float) -> None:
        if now >= self._next_log_at:
            self._next_log_at = now + _LOG_INTERVAL_S
            log.warning(
                "the input %s keeps getting late readings of %s; the last one has the time %s",
                self._input_name,
                subject,
                reading.time.isoformat(timespec="seconds"),
            )
