"""The times in messages: each is stored with the right value, or refused."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.values.time_patterns import INPUT_RULES, DatePattern
from triplewire.broker.values.times import parse_iso_datetime
from triplewire.gates.connectors.conversion.times import MessageTimestampParser

TIME = "2026-12-26T15:46:40Z"


def create_parser(*formats, zone="UTC"):
    return MessageTimestampParser("inputs.a", InputConfig(times=formats, zone=zone))


@pytest.mark.parametrize(
    ("pattern", "value", "expected"),
    [
        ("MM/dd/yyyy HH:mm:ss a", "12/26/2026 03:46:40 PM", TIME),
        ("MM/dd/yyyy HH:mm:ss a", "12/26/2026 15:46:40 PM", TIME),
        ("MM/dd/yyyy hh:mm:ss a", "12/26/2026 3:46:40\u202fpm", TIME),
        ("MM/dd/yyyy hh:mm a", "12/26/2026 12:05 AM", "2026-12-26T00:05:00Z"),
        ("MM/dd/yyyy hh:mm a", "12/26/2026 12:05 PM", "2026-12-26T12:05:00Z"),
        ("dd.MM.yyyy hh:mm:ss", "26.12.2026 12:46:40", "2026-12-26T12:46:40Z"),
        ("dd.MM.yyyy hh:mm:ss", "26.12.2026 15:46:40", TIME),
        ("yyyyMMddHHmmss", "20261226154640", TIME),
        ("yyyyMMddHHmmss", 20261226154640, TIME),
        ("yyyyMMddHHmmssSSS", "20261226154640050", "2026-12-26T15:46:40.05Z"),
        ("yyyyMMdd Hmm", "20261226 105", "2026-12-26T01:05:00Z"),
        ("dd.MM.yyyy HH:mm", "1.7.2026  9:05", "2026-07-01T09:05:00Z"),
        ("d.M.yy H:m:s", "1.7.26 9:5:3", "2026-07-01T09:05:03Z"),
        ("MMM d, yyyy", "DEC 6, 2026", "2026-12-06T00:00:00Z"),
        ("dd.MM.yyyy HH:mm:ss.SSS", "26.12.2026 15:46:40.123456789", "2026-12-26T15:46:40.123456789Z"),
        ("dd.MM.yyyy 'at' HH:mmX", "26.12.2026 at 15:46-03", "2026-12-26T15:46:00-03:00"),
        ("dd.MM.yyyy HH:mm XXX", "26.12.2026 15:46 +05:30", "2026-12-26T15:46:00+05:30"),
        ("dd.MM.yyyy", "20261226T154640Z", TIME),
    ],
)
def test_value_that_fills_its_pattern_gives_the_right_time(pattern, value, expected):
    assert create_parser(pattern).convert_timestamp(value, None) == expected


@pytest.mark.parametrize(
    ("pattern", "value"),
    [
        ("yyyyMMddHHmmss", "202612261546"),
        ("yyyyMMddHHmmss", 202612261546),
        ("yyyyMMdd", "2026111"),
        ("yyyyMMddHHmmssSSS", "202612261546405"),
        ("dd.MM.yyyy HH:mm", "26.12.2026 15:4"),
        ("dd.MM.yyyy HH:mm", "26.12.26 15:46"),
        ("dd.MM.yyyy HH:mm", "26.12.2026 15:46 PM"),
        ("dd.MM.yyyy HH:mm", "31.11.2026 15:46"),
        ("dd.MM.yyyy HH:mm:ss:SSS", "26.12.2026 15:46:40:5"),
        ("dd.MM.yyyy HH:mm a", "26.12.2026 15:46 AM"),
        ("dd.MM.yyyy HH:mm a", "26.12.2026 00:46 PM"),
    ],
)
def test_value_that_does_not_fill_its_pattern_is_refused(pattern, value):
    with pytest.raises(ValueError, match=pattern):
        create_parser(pattern, "epoch_ms").convert_timestamp(value, None)


@pytest.mark.parametrize(
    "formats",
    [
        ("epoch_sec",),
        ("YYYY-MM-DD",),
        ("yyyy-mm-dd",),
        ("yyyy-MM-dd HH:MM",),
        ("yyyy-MM-ddTHH:mm",),
        ("yyyy-MM-dd mm:ss",),
        ("yyyy-MM-dd HH:ss",),
        ("yyyy-MM-dd HH:mm:SS",),
        ("yyyy-MM-dd a",),
        ("yyyy-MM-dd HH hh",),
        ("yyyyMd",),
        ("dd/MM/yyyy", "MM/dd/yyyy"),
        ("yy-MM-dd HH:mm", "d-M-yy H:mm"),
    ],
)
def test_formats_that_do_not_determine_one_time_stop_the_start(formats):
    with pytest.raises(InvalidSetting) as raised:
        create_parser(*formats)
    assert raised.value.setting == "inputs.a.times"


@pytest.mark.parametrize(
    ("pattern", "is_doubtful"),
    [("dd.MM.yyyy hh:mm", True), ("dd.MM.yyyy HH:mm'Z'", True), ("dd.MM.yyyy hh:mm a", False)],
)
def test_doubtful_pattern_is_logged_at_the_start(caplog, pattern, is_doubtful):
    create_parser(pattern)
    assert ("inputs.a.times" in caplog.text) == is_doubtful


@pytest.mark.parametrize(
    "units", [("epoch_ms", "epoch_s"), ("epoch_s", "epoch_ms"), ("epoch_ns", "epoch_ms", "epoch_s")]
)
@pytest.mark.parametrize("value", [1798300000, "1798300000", Decimal("1.7983e9"), 1798300000000])
def test_unit_of_a_unix_time_does_not_depend_on_the_order_of_the_list(units, value):
    assert create_parser(*units).convert_timestamp(value, None) == TIME


@pytest.mark.parametrize(
    ("unit", "value", "hint"),
    [
        ("epoch_ms", 1798300000, 'times = "epoch_s"'),
        ("epoch_ns", 1798300000000, 'times = "epoch_ms"'),
        ("epoch_s", 0, "1980"),
        ("epoch_s", 86_400, "1980"),
    ],
)
def test_unix_time_in_another_unit_or_from_an_unset_clock_is_refused(unit, value, hint):
    with pytest.raises(ValueError, match=hint):
        create_parser(unit).convert_timestamp(value, None)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("20260110T225531Z", "2026-01-10T22:55:31Z"),
        ("20260110T225531,123456789+0530", "2026-01-10T22:55:31.123456789+05:30"),
        ("20260110T2255-03", "2026-01-10T22:55:00-03:00"),
        ("20260110T225531", "2026-01-10T21:55:31Z"),
        ("2026-01-10t22:55:31z", "2026-01-10T22:55:31Z"),
        ("2026-01-10 22:55:31 +0100", "2026-01-10T22:55:31+01:00"),
        ("2026-01-10 22:55:31.123456789", "2026-01-10T21:55:31.123456789Z"),
        ("2026-01-10T22:55.5Z", "2026-01-10T22:55:30Z"),
        ("2026-01-10T22.25Z", "2026-01-10T22:15:00Z"),
        ("2026-01-10T24:00:00", "2026-01-10T23:00:00Z"),
        ("2026-W02-6T22:55Z", "2026-01-10T22:55:00Z"),
        ("2026010T2255Z", "2026-01-10T22:55:00Z"),
    ],
)
def test_iso_8601_needs_no_pattern(text, expected):
    assert create_parser(zone="Europe/Berlin").convert_timestamp(text, None) == expected


@pytest.mark.parametrize(
    "text",
    ["20260110T22553Z", "20260230T225531Z", "2026-366T12:00Z", "20260110T240001Z", "20260110T226031Z", "2026-01-10"],
)
def test_incomplete_or_impossible_iso_time_is_not_parsed(text):
    assert parse_iso_datetime(text) is None


@given(
    st.datetimes(datetime(1969, 1, 1), datetime(2068, 12, 31)),  # noqa: DTZ001 - the bounds must be naive
    st.integers(-14 * 60, 14 * 60),
)
def test_times_that_strftime_writes_are_read_back(local, offset_minutes):
    moment = local.replace(tzinfo=timezone(timedelta(minutes=offset_minutes)))
    parsers = {
        "%Y%m%dT%H%M%S.%f%z": parse_iso_datetime,
        "%G-W%V-%uT%H:%M:%S,%f%z": parse_iso_datetime,
        "%Y-%jT%H:%M:%S.%f%z": parse_iso_datetime,
        "%d %b %y %I:%M:%S.%f %p %z": DatePattern("dd MMM yy hh:mm:ss.SSSSSS a Z", INPUT_RULES).parse,
        "%Y%m%d%H%M%S%f%z": DatePattern("yyyyMMddHHmmssSSSSSSXX", INPUT_RULES).parse,
    }
    for directives, parse in parsers.items():
        text = parse(moment.strftime(directives)).format_as_xsd_datetime()
        assert datetime.fromisoformat(text) == moment.astimezone(UTC)
