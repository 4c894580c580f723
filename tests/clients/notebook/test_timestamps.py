"""Tests of how xsd:dateTime and xsd:date are parsed for DataFrames."""

from datetime import UTC, datetime

import pytest

from triplewire.clients.notebook.frames import ParsedTimestamp


def nanoseconds(*parts):
    return int(datetime(*parts, tzinfo=UTC).timestamp()) * 10**9


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2026-05-04T12:30:15Z", nanoseconds(2026, 5, 4, 12, 30, 15)),
        ("2026-05-04T12:30:15+02:00", nanoseconds(2026, 5, 4, 10, 30, 15)),
        ("2026-05-04T12:30:15-05:30", nanoseconds(2026, 5, 4, 18, 0, 15)),
        ("1969-12-31T23:59:59.5Z", -(10**9) // 2),
        ("2026-05-04T12:30:15.000000001Z", nanoseconds(2026, 5, 4, 12, 30, 15) + 1),
        ("2026-05-04T24:00:00Z", nanoseconds(2026, 5, 5)),
        ("2026-05-04T12:30:15.1230000000000Z", nanoseconds(2026, 5, 4, 12, 30, 15) + 123_000_000),
        ("0001-01-01T00:00:00Z", nanoseconds(1, 1, 1)),
    ],
)
def test_timestamp_with_zone_is_exact_nanoseconds_since_1970(text, expected):
    assert ParsedTimestamp.parse(text) == ParsedTimestamp(expected, has_time_zone=True)


@pytest.mark.parametrize("text", ["2026-05-04T00:00:00", "2026-05-04"])
def test_timestamp_without_zone_is_local_and_date_is_midnight(text):
    assert ParsedTimestamp.parse(text) == ParsedTimestamp(nanoseconds(2026, 5, 4), has_time_zone=False)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "yesterday",
        "2026-02-30T00:00:00Z",
        "2026-05-04T24:00:01Z",
        "2026-05-04T12:60:00Z",
        "2026-05-04T12:30:15.0000000001Z",
        "2026-05-04T12:30:15+14:01",
        "-0044-03-15T12:00:00Z",
        "12026-05-04T12:30:15Z",
        "2026-05-04T12:30:15Z\n",
        "٢٠٢٦-05-04T12:30:15Z",
    ],
)
def test_invalid_or_unrepresentable_timestamp_gives_none(text):
    assert ParsedTimestamp.parse(text) is None
