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
