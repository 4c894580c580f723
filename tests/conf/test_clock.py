"""Tests of the MQTT adapter's unique timestamps."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from hypothesis import given
from hypothesis import strategies as st

from triplewire.conf.monitoring.adapter import Clock

NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)


def test_reading_timestamp_is_message_arrival_time():
    clock = Clock()
    assert clock.stamp(NOON) == NOON
    assert clock.stamp(NOON + timedelta(seconds=1)) == NOON + timedelta(seconds=1)


@given(st.lists(st.integers(0, 20)))
def test_reading_timestamps_are_unique_even_if_clock_goes_back(offsets):
    clock = Clock()
    stamps = [clock.stamp(NOON + timedelta(microseconds=offset)) for offset in offsets]
    assert stamps == sorted(set(stamps))
