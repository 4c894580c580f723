"""The end of a day. `end_to_end/same_values` gives the other spellings of times to every entrance."""

from datetime import UTC, datetime

import pytest

from triplewire.broker.values.times import parse_common_datetime, parse_iso_datetime, parse_xsd_datetime


@pytest.mark.parametrize("parse", [parse_common_datetime, parse_iso_datetime])
def test_hour_24_is_only_the_end_of_the_day(parse):
    assert parse("2026-05-04T24:00:00.000Z").to_datetime() == datetime(2026, 5, 5, tzinfo=UTC)
    for clock in "24:00:00.5", "24:00:01", "24:01:00":
        assert parse(f"2026-05-04T{clock}Z") is None


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2026-12-31T24:00:00Z", "2027-01-01T00:00:00+00:00"),
        ("2026-12-31T24:00:00.000-05:00", "2027-01-01T00:00:00-05:00"),
        ("2026-12-31T24:00:00", "2027-01-01T00:00:00+00:00"),
        ("9999-12-31T24:00:00Z", "9999-12-31T23:59:59.999999+00:00"),
        ("2026-05-04T10:00:00.123456789+02:00", "2026-05-04T10:00:00.123456+02:00"),
    ],
)
def test_xsd_datetime_is_read_with_its_offset_or_in_utc(text, expected):
    assert parse_xsd_datetime(text).isoformat() == expected


@pytest.mark.parametrize("text", ["2026-12-31T24:00:01Z", "2026-12-31T24:30:00Z", "12026-01-01T00:00:00Z", ""])
def test_invalid_or_unrepresentable_xsd_datetime_is_refused(text):
    with pytest.raises(ValueError, match=r"hour|isoformat"):
        parse_xsd_datetime(text)
