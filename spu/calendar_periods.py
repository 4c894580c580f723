"""The times at which the minutes, hours, days, months and years of a time zone begin."""

from __future__ import annotations

from bisect import bisect_left
from datetime import UTC, datetime, timedelta, tzinfo

from triplewire.spu.analysis.clock import CalendarPeriod

from .deadlines import NS_PER_SECOND

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND = timedelta(seconds=1)


def find_utc_offset_ns(zone: tzinfo, second: int) -> int:
    """Return the offset that a zone has at a time in seconds since 1970."""
    offset = datetime.fromtimestamp(second, zone).utcoffset()
    return (offset or timedelta()) // _SECOND * NS_PER_SECOND


def next_calendar_period_start_ns(now_ns: int, period: CalendarPeriod) -> int:
    """Return the time at which the next period begins, or at which the offset of its zone changes before that."""
    first_second = (now_ns + period.zone_offset_from_now_ns) // NS_PER_SECOND
    utc_offset_ns = find_utc_offset_ns(period.zone, first_second)
    shift_ns = period.offset_from_now_ns + utc_offset_ns
    start_ns = _find_next_start_ns(now_ns + shift_ns, period.unit) - shift_ns
    seconds = range(first_second, (start_ns + period.zone_offset_from_now_ns) // NS_PER_SECOND + 1)
    if find_utc_offset_ns(period.zone, seconds[-1]) == utc_offset_ns:
        return start_ns
    position = bisect_left(seconds, True, key=lambda second: find_utc_offset_ns(period.zone, second) != utc_offset_ns)
    return seconds[position] * NS_PER_SECOND - period.zone_offset_from_now_ns


def _find_next_start_ns(local_time_ns: int, unit: str) -> int:
    current = _EPOCH + timedelta(seconds=local_time_ns // NS_PER_SECOND)
    match unit:
        case "minute":
            start = current.replace(second=0) + timedelta(minutes=1)
        case "hour":
            start = current.replace(minute=0, second=0) + timedelta(hours=1)
        case "day":
            start = current.replace(hour=0, minute=0, second=0) + timedelta(days=1)
        case "month":
            start = current.replace(day=1, hour=0, minute=0, second=0) + timedelta(days=32)
            start = start.replace(day=1)
        case _:
            start = current.replace(year=current.year + 1, month=1, day=1, hour=0, minute=0, second=0)
    return (start - _EPOCH) // _SECOND * NS_PER_SECOND
