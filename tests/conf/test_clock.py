"""Tests of the MQTT adapter's unique timestamps."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from hypothesis import given
from hypothesis import strategies as st

from triplewire.conf.monitoring.adapter import UniqueTimestamps

NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)


def test_timestamp_generator_returns_increasing_arrival_times_unchanged():
    clock = UniqueTimestamps()
    assert clock.next_timestamp(NOON) == NOON
    assert clock.next_timestamp(NOON + timedelta(seconds=1)) == NOON + timedelta(seconds=1)


@given(st.lists(st.integers(0, 20)))
def test_reading_timestamps_are_unique_even_if_clock_goes_back(offsets):
    clock = UniqueTimestamps()
    stamps = [clock.next_timestamp(NOON + timedelta(microseconds=offset)) for offset in offsets]
    assert stamps == sorted(set(stamps))
