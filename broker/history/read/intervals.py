"""The intervals over which points are aggregated."""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from functools import lru_cache
from typing import Protocol

from triplewire.broker.history.points import DAY_US, MAX_TIME_US, MIN_TIME_US, to_datetime, to_microseconds

_EPOCH_ORDINAL = date(1970, 1, 1).toordinal()
_HOUR_US = DAY_US // 24
FIRST_MONDAY = 4  # in days since 1970-01-01
_SHORT_DURATIONS_S = {
    **{f"PT{count}S": count for count in (1, 10, 30)},
    **{f"PT{count}M": count * 60 for count in (1, 5, 15, 30)},
    **{f"PT{count}H": count * 3600 for count in (1, 3, 6, 12)},
}


class Intervals(Protocol):
    """A division of all time into consecutive intervals."""

    @property
    def length_us(self) -> int:
        """The usual length of an interval."""

    def find_interval(self, time_us: int) -> tuple[int, int]:
        """Return the start and the end of the interval that contains a time."""


@dataclass(frozen=True, slots=True)
class FixedIntervals:
    """Intervals that start at multiples of their length since `origin_day`, which counts from 1970-01-01.

    Whole days start at midnight in `zone`.
    """

    length_us: int
    zone: tzinfo = UTC
    origin_day: int = 0

    def find_interval(self, time_us: int) -> tuple[int, int]:
        """Return the start and the end of the interval that contains a time."""
        day_count, remainder = divmod(self.length_us, DAY_US)
        if remainder or self.zone is UTC:
            start_us = time_us - (time_us - self.origin_day * DAY_US) % self.length_us
            end_us = start_us + self.length_us
            if start_us >= MIN_TIME_US and end_us <= MAX_TIME_US:  # the usual case, which saves two calls
                return start_us, end_us
            return max(start_us, MIN_TIME_US), min(end_us, MAX_TIME_US)
        day = to_datetime(time_us).astimezone(self.zone).toordinal() - _EPOCH_ORDINAL
        first_day = day - (day - self.origin_day) % day_count
        # Where clocks go back just after midnight, a date returns for an hour. That hour belongs to the later day.
        while (end_us := _find_midnight(first_day + day_count, self.zone)) <= time_us:
            first_day += day_count
        return _find_midnight(first_day, self.zone), end_us


@dataclass(frozen=True, slots=True)
class IntervalsWithinDays:
    """Intervals that start again at each midnight in `zone`, so that the last one of a day can be shorter.

    Those of more than an hour start at the same times of the clock on every day, so one of them takes up a change of
    the clock. Shorter ones keep their length.
    """

    length_us: int
    zone: tzinfo

    def find_interval(self, time_us: int) -> tuple[int, int]:
        """Return the start and the end of the interval that contains a time."""
        day_start_us, day_end_us = FixedIntervals(DAY_US, self.zone).find_interval(time_us)
        if self.length_us > _HOUR_US and day_end_us - day_start_us != DAY_US:
            edges = _list_clock_edges(day_start_us, day_end_us, self.length_us, self.zone)
            index = bisect_right(edges, time_us, hi=len(edges) - 1)
            return edges[index - 1], edges[index]
        start_us = time_us - (time_us - day_start_us) % self.length_us
        return start_us, min(start_us + self.length_us, day_end_us)


@dataclass(frozen=True, slots=True)
class Months:
    """Intervals of `count` months in `zone`, counted from January of the year 0."""

    count: int
    zone: tzinfo

    @property
    def length_us(self) -> int:
        """The usual length of an interval."""
        return self.count * 30 * DAY_US

    def find_interval(self, time_us: int) -> tuple[int, int]:
        """Return the start and the end of the interval that contains a time."""
        moment = to_datetime(time_us).astimezone(self.zone)
        month = moment.year * 12 + moment.month - 1
        month -= month % self.count
        while (end_us := self._find_start(month + self.count)) <= time_us:  # as for days
            month += self.count
        return self._find_start(month), end_us

    def _find_start(self, month: int) -> int:
        year, month_index = divmod(month, 12)
        if not date.min.year <= year <= date.max.year:
            return MIN_TIME_US if year < date.min.year else MAX_TIME_US
        return _find_midnight(date(year, month_index + 1, 1).toordinal() - _EPOCH_ORDINAL, self.zone)


@dataclass(frozen=True, slots=True)
class WholeRange:
    """One interval for all times from `start_us` on."""

    start_us: int
    length_us: int = MAX_TIME_US - MIN_TIME_US

    def find_interval(self, time_us: int) -> tuple[int, int]:
        """Return the start and the end of the interval that contains a time."""
        return (MIN_TIME_US, self.start_us) if time_us < self.start_us else (self.start_us, MAX_TIME_US)


@dataclass(frozen=True, slots=True)
class ShiftedIntervals:
    """Intervals that are one microsecond later than `original`, and so have the points at the ends of those."""

    original: Intervals

    @property
    def length_us(self) -> int:
        """The usual length of an interval."""
        return self.original.length_us

    def find_interval(self, time_us: int) -> tuple[int, int]:
        """Return the start and the end of the interval that contains a time."""
        start_us, end_us = self.original.find_interval(time_us - 1)
        return start_us + 1, min(end_us + 1, MAX_TIME_US)


@lru_cache(maxsize=4096)  # each midnight ends one interval and starts another, for every key
def _find_midnight(day: int, zone: tzinfo) -> int:
    if not MIN_TIME_US - DAY_US <= day * DAY_US <= MAX_TIME_US + DAY_US:
        return MIN_TIME_US if day < 0 else MAX_TIME_US
    return to_microseconds(datetime.fromordinal(_EPOCH_ORDINAL + day).replace(tzinfo=zone))


@lru_cache(maxsize=64)
def _list_clock_edges(day_start_us: int, day_end_us: int, length_us: int, zone: tzinfo) -> list[int]:
    """Return the ends of a day, and the times between them at which the clock first shows a multiple of a length."""
    midnight = datetime.combine(to_datetime(day_start_us).astimezone(zone).date(), time(), zone)
    clock_times = (midnight + timedelta(microseconds=offset_us) for offset_us in range(length_us, DAY_US, length_us))
    edges = {edge_us for edge_us in map(to_microseconds, clock_times) if day_start_us < edge_us < day_end_us}
    return [day_start_us, *sorted(edges), day_end_us]


def suggest_duration(span_us: int, max_interval_count: int) -> str:
    """Return a round duration that divides a span into at most the given number of intervals (3 or more)."""
    min_length_us = span_us // (max_interval_count - 2) + 1
    for text, seconds in _SHORT_DURATIONS_S.items():
        if seconds * 10**6 >= min_length_us:
            return text
    return f"P{-(-min_length_us // DAY_US)}D"
