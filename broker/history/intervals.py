"""The intervals over which points are aggregated."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, date, datetime, tzinfo
from functools import lru_cache

from .points import MAX_TIME_US, MIN_TIME_US, to_datetime, to_microseconds

DAY_US = 86_400 * 10**6
_EPOCH_ORDINAL = date(1970, 1, 1).toordinal()
_SHORT_DURATIONS_S = {
    **{f"PT{count}S": count for count in (1, 10, 30)},
    **{f"PT{count}M": count * 60 for count in (1, 5, 15, 30)},
    **{f"PT{count}H": count * 3600 for count in (1, 3, 6, 12)},
}


@dataclass(frozen=True, slots=True)
class Intervals:
    """Intervals that start at multiples of their length since 1970. Whole days start at midnight in `zone`."""

    length_us: int
    zone: tzinfo = UTC

    def find_interval(self, time_us: int) -> tuple[int, int]:
        """Return the start and the end of the interval that contains a time."""
        day_count, remainder = divmod(self.length_us, DAY_US)
        if remainder or self.zone is UTC:
            start_us = time_us - time_us % self.length_us
            return max(start_us, MIN_TIME_US), min(start_us + self.length_us, MAX_TIME_US)
        day = to_datetime(time_us).astimezone(self.zone).toordinal() - _EPOCH_ORDINAL
        first_day = day - day % day_count
        # Where clocks go back just after midnight, a date returns for an hour. That hour belongs to the later day.
        while (end_us := _find_midnight(first_day + day_count, self.zone)) <= time_us:
            first_day += day_count
        return _find_midnight(first_day, self.zone), end_us


@lru_cache(maxsize=4096)  # each midnight ends one interval and starts another, for every key
def _find_midnight(day: int, zone: tzinfo) -> int:
    if not MIN_TIME_US - DAY_US <= day * DAY_US <= MAX_TIME_US + DAY_US:
        return MIN_TIME_US if day < 0 else MAX_TIME_US
    return to_microseconds(datetime.fromordinal(_EPOCH_ORDINAL + day).replace(tzinfo=zone))


def suggest_duration(span_us: int, max_interval_count: int) -> str:
    """Return a round duration that divides a span into at most the given number of intervals (3 or more)."""
    min_length_us = span_us // (max_interval_count - 2) + 1
    for text, seconds in _SHORT_DURATIONS_S.items():
        if seconds * 10**6 >= min_length_us:
            return text
    return f"P{-(-min_length_us // DAY_US)}D"
