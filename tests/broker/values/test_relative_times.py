"""Relative times, also across changes of the clocks."""

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from triplewire.broker.values.relative_times import parse_relative_time

ROME = ZoneInfo("Europe/Rome")
NOW = datetime(2026, 3, 29, 12, 34, 56, tzinfo=ROME)  # a Sunday of 23 hours


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("now", "2026-03-29T12:34:56+02:00"),
        ("now-15m/m", "2026-03-29T12:19:00+02:00"),
        ("now-24h", "2026-03-28T11:34:56+01:00"),
        ("now-1d", "2026-03-28T12:34:56+01:00"),
        ("now-1d/d", "2026-03-28T00:00:00+01:00"),
        ("now/w+8h", "2026-03-23T08:00:00+01:00"),
        ("now 1h/h", "2026-03-29T13:00:00+02:00"),
        ("now-1M", "2026-02-28T12:34:56+01:00"),
        ("now-3M/M", "2025-12-01T00:00:00+01:00"),
        ("now-1y/y", "2025-01-01T00:00:00+01:00"),
    ],
)
def test_relative_time_follows_the_calendar_of_its_zone(text, expected):
    assert parse_relative_time(text, NOW).isoformat() == expected


def test_rounding_stays_within_a_repeated_hour():
    now = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ROME)
    assert parse_relative_time("now/h", now).isoformat() == "2026-10-25T02:00:00+01:00"


@pytest.mark.parametrize("text", ["", "now-", "now-1", "now-1.5h", "now/2d", "now-9999y", "now+999999999w", "2026"])
def test_other_text_is_no_relative_time(text):
    assert parse_relative_time(text, NOW) is None
