"""Tests of the click types for durations and times."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import click
import pytest

from triplewire.clients.commands.common import DurationParam
from triplewire.clients.commands.historic.options import TimeParam


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("500ms", timedelta(milliseconds=500)),
        ("10s", timedelta(seconds=10)),
        ("1.5 h", timedelta(minutes=90)),
        ("2d", timedelta(days=2)),
        ("0m", timedelta(0)),
    ],
)
def test_duration_is_parsed_from_number_and_unit(text, wanted):
    assert DurationParam().convert(text, None, None) == wanted
    assert DurationParam().convert(wanted, None, None) == wanted


@pytest.mark.parametrize("text", ["", "10", "s", "-1s", "1y", "1 000s", "9" * 30 + "d"])
def test_malformed_or_huge_duration_is_rejected(text):
    with pytest.raises(click.BadParameter, match=r"duration|too long"):
        DurationParam().convert(text, None, None)


def test_time_is_parsed_with_local_default_zone_and_invalid_time_is_rejected():
    convert = TimeParam().convert
    assert convert("2026-05-04T10:00:00+02:00", None, None) == datetime(2026, 5, 4, 8, tzinfo=UTC)
    assert convert("2026-05-04", None, None) == datetime(2026, 5, 4).astimezone()
    assert abs(convert("now", None, None) - datetime.now(UTC)) < timedelta(minutes=1)
    with pytest.raises(click.BadParameter, match="not a time"):
        convert("yesterday", None, None)
    with pytest.raises(click.BadParameter, match="not a time"):
        convert("0001-01-01T00:00:00+05:00", None, None)
