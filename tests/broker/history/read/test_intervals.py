"""The intervals of aggregates, in time zones with unusual days."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from triplewire.broker.history.points import DAY_US, MAX_TIME_US, MIN_TIME_US, format_time, parse_time, to_microseconds
from triplewire.broker.history.read.intervals import FixedIntervals, IntervalsWithinDays


@pytest.mark.parametrize(
    ("zone", "first_day", "lengths_h"),
    [
        ("Europe/Rome", "2024-03-30", [24, 23, 24]),
        ("Europe/Rome", "2024-10-26", [24, 25, 24]),
        ("America/Sao_Paulo", "2018-11-03", [24, 23, 24]),  # there was no midnight
        ("America/Havana", "2024-11-02", [24, 25, 24]),  # there were two
        ("America/St_Johns", "2009-10-31", [24, 25, 24]),  # clocks went back at 00:01
        ("Pacific/Apia", "2011-12-28", [24, 24, 24]),  # there was no 30 December
        ("Australia/Lord_Howe", "2024-04-06", [24, 24.5, 24]),
    ],
)
def test_local_days_cover_all_times_once(zone, first_day, lengths_h):
    intervals = FixedIntervals(DAY_US, ZoneInfo(zone))
    midnight = datetime.fromisoformat(first_day).replace(tzinfo=ZoneInfo(zone)).astimezone(UTC)
    for length_h in lengths_h:
        times = [to_microseconds(midnight + timedelta(minutes=minutes)) for minutes in range(int(length_h * 60))]
        midnight += timedelta(hours=length_h)
        assert set(map(intervals.find_interval, times)) == {(times[0], to_microseconds(midnight))}
        for count in (4, 8, 12, 16):
            find_part = IntervalsWithinDays(DAY_US // count, ZoneInfo(zone)).find_interval
            assert all(find_part(time)[0] <= time < find_part(time)[1] for time in times)
            starts, ends = zip(*sorted(set(map(find_part, times))), strict=True)
            assert (*starts, to_microseconds(midnight)) == (times[0], *ends)
            assert len(starts) <= count


@pytest.mark.parametrize("zone", [UTC, ZoneInfo("Pacific/Kiritimati"), ZoneInfo("America/Adak")])
@pytest.mark.parametrize("length_us", [1000, DAY_US, 1000 * DAY_US, 10**30 * DAY_US])
@pytest.mark.parametrize("time_us", [MIN_TIME_US, MIN_TIME_US + DAY_US, -1, MAX_TIME_US - DAY_US, MAX_TIME_US - 1])
def test_extreme_time_is_in_its_interval(zone, length_us, time_us):
    start_us, end_us = FixedIntervals(length_us, zone).find_interval(time_us)
    assert start_us <= time_us < end_us
    assert parse_time(format_time(start_us)) == start_us
