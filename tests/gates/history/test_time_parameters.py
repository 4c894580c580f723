"""The ways to write a time and a zone in a request for a history."""

from datetime import datetime

import pytest

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.history.parameters import parse_selection
from triplewire.gates.http.parameters import UrlParameters


def parse_start(text, zone="UTC"):
    selection = parse_selection(UrlParameters([("from", text), ("timezone", zone)]), ["sensor"])
    return selection.start_us / 10**6


@pytest.mark.parametrize("separator", ["T", " "])
@pytest.mark.parametrize("time_of_day", ["08:00", "08:00:30", "08:00:30.25"])
@pytest.mark.parametrize(
    ("suffix", "offset"),
    [
        ("", "+02:00"),
        ("Z", "Z"),
        (" Z", "Z"),
        ("+05:30", "+05:30"),
        (" 05:30", "+05:30"),
        (" +05:30", "+05:30"),
        ("  05:30", "+05:30"),
        ("-04:00", "-04:00"),
        (" -04:00", "-04:00"),
    ],
)
def test_time_has_its_offset_or_else_the_zone(separator, time_of_day, suffix, offset):
    expected = datetime.fromisoformat(f"2026-05-02T{time_of_day}{offset}")
    assert parse_start(f"2026-05-02{separator}{time_of_day}{suffix}", "Europe/Rome") == expected.timestamp()


@pytest.mark.parametrize(("zone", "offset"), [("+05:30", "+05:30"), (" 05:30", "+05:30"), ("-04:00", "-04:00")])
def test_zone_can_be_an_offset(zone, offset):
    expected = datetime.fromisoformat(f"2026-05-02T00:00{offset}").timestamp()
    assert parse_start("2026-05-02", zone) == parse_start(f"2026-05-02{offset}") == expected


@pytest.mark.parametrize("text", ["2026-05-02 8", "2026-05-02 08:00 PM", "2026-05-02 25:00", "2026-05-02 08 00"])
def test_unclear_time_is_refused(text):
    with pytest.raises(MalformedRequest):
        parse_start(text)


def measure_range_in_days(start, end):
    monday_us = int(datetime.fromisoformat("2026-06-01T00:00Z").timestamp()) * 10**6
    selection = parse_selection(UrlParameters([("from", start), ("to", end)]), ["sensor"], now_us=monday_us)
    return (selection.end_us - selection.start_us) / (86400 * 10**6)


@pytest.mark.parametrize(("text", "days"), [("now-1d/d", 1), ("now/w", 7), ("now-1M/M", 31)])
def test_same_rounded_time_at_both_ends_is_refused_with_the_right_end(text, days):
    with pytest.raises(MalformedRequest) as refusal:
        measure_range_in_days(text, text)
    (suggestion,) = {word for word in refusal.value.description.split() if word.startswith("now")} - {text}
    assert measure_range_in_days(text, suggestion) == days


@pytest.mark.parametrize(
    ("start", "end"), [("now/d", "now"), ("now/w", "now/d"), ("now", "now"), ("2026-05-02", "2026-05-02")]
)
def test_other_empty_range_is_valid(start, end):
    assert measure_range_in_days(start, end) == 0
