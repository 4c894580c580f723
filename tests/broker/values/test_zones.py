"""The spellings of time zones."""

from datetime import datetime, timedelta

import pytest

from triplewire.broker.values.zones import MAX_XSD_OFFSET, parse_zone


@pytest.mark.parametrize(
    ("text", "minutes"),
    [("UTC", 0), ("Z", 0), ("Europe/Berlin", 120), ("+05:30", 330), ("+0530", 330), ("-03", -180), ("-00:30", -30)],
)
def test_zone_has_its_offset(text, minutes):
    assert datetime(2026, 7, 1, tzinfo=parse_zone(text)).utcoffset() == timedelta(minutes=minutes)


@pytest.mark.parametrize("text", ["", "Berlin", "Europe", "../UTC", "/UTC", "a\0", "+1", "+01:60", "+24:00", "01:00"])
def test_other_text_is_refused(text):
    with pytest.raises(ValueError, match="time zone"):
        parse_zone(text)


def test_caller_can_limit_the_offset():
    assert parse_zone("-14:00", MAX_XSD_OFFSET) == parse_zone("-14")
    with pytest.raises(ValueError, match="time zone"):
        parse_zone("-14:01", MAX_XSD_OFFSET)
