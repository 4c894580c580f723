"""The end of a day. `end_to_end/same_values` gives the other spellings of times to every entrance."""

from datetime import UTC, datetime

import pytest

from triplewire.broker.values.times import parse_common_datetime, parse_iso_datetime


@pytest.mark.parametrize("parse", [parse_common_datetime, parse_iso_datetime])
def test_hour_24_is_only_the_end_of_the_day(parse):
    assert parse("2026-05-04T24:00:00.000Z").to_datetime() == datetime(2026, 5, 5, tzinfo=UTC)
    for clock in "24:00:00.5", "24:00:01", "24:01:00":
        assert parse(f"2026-05-04T{clock}Z") is None
