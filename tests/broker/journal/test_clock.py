"""Tests for the timestamps of records when the system clock is changed."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from support.deltas import record, replacement

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal import journal as journal_module
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.point_in_time import find_clock_anomaly, find_sequence_number_at
from triplewire.broker.journal.segment import list_segment_start_sequences

DAY = 24 * 3600


@pytest.fixture
def steady(monkeypatch):
    """A list with the seconds since boot, which the test advances."""
    seconds_since_boot = [1000]
    monkeypatch.setattr(journal_module, "milliseconds_since_boot", lambda: seconds_since_boot[0] * 1000)
    return seconds_since_boot


def write_at_times(journal, steady, times):
    """Append a record every ten seconds with the clock at `times`, and return the records' timestamps."""
    for number, now in enumerate(times, 1):
        steady[0] += 10
        record(journal, [replacement(number)], now=now)
    return [entry.time_ms // 1000 for entry in journal.read()]


@pytest.mark.parametrize(
    ("times", "expected"),
    [
        ([1000, 1010, 1020], [1000, 1010, 1020]),
        # A small adjustment.
        ([1000, 1010, 1008, 1028], [1000, 1010, 1010, 1028]),
        # Ahead for one record, then corrected.
        ([1000, 4610, 1020, 1030], [1000, 4610, 1020, 1030]),
        # Ambiguous: either corrected after being ahead, or wrong from now on.
        ([5000, 5010, 1420, 1430], [5000, 5010, 5010, 5010]),
        # Far ahead, or before all retained records.
        ([1000, 1010, 1020 + 400 * DAY, 5000, 5010], [1000, 1010, 1020 + 400 * DAY, 5000, 5010]),
        ([1000, 10, 20, 1030], [1000, 1000, 1000, 1030]),
        ([400 * DAY, 10, 20, 400 * DAY + 30], [400 * DAY, 400 * DAY, 400 * DAY, 400 * DAY + 30]),
    ],
)
def test_record_timestamps_decrease_only_if_the_system_clock_was_clearly_ahead(journal, steady, times, expected):
    assert write_at_times(journal, steady, times) == expected


def test_record_timestamps_return_to_real_time_after_restart_if_the_clock_was_a_year_ahead(journal, steady, tmp_path):
    write_at_times(journal, steady, [1000, 1010 + 400 * DAY])
    journal.close()
    reopened = Journal.open(tmp_path, JournalConfig())
    record(reopened, [replacement(3)], now=1020)
    assert [entry.time_ms for entry in reopened.read(2)] == [1_020_000]
    reopened.close()


def test_lookup_by_time_finds_the_right_record_and_warns_after_the_clock_was_set_back(journal, steady, tmp_path):
    write_at_times(journal, steady, [1000, 4610, 1020, 1030])
    assert list_segment_start_sequences(tmp_path) == [1, 3]

    def at(seconds):
        return find_sequence_number_at(tmp_path, datetime.fromtimestamp(seconds, UTC))

    assert [at(seconds) for seconds in (999, 1005, 1025, 2000)] == [0, 1, 3, 4]
    assert "set back by 3590 s before record 3" in find_clock_anomaly(tmp_path, 4)
    assert find_clock_anomaly(tmp_path, 1)


def test_clock_anomaly_is_reported_for_a_stopped_clock_but_not_for_a_running_clock(steady, tmp_path):
    assert not find_clock_anomaly(tmp_path, 0)
    journal = Journal.open(tmp_path, JournalConfig())
    write_at_times(journal, steady, [1000 + 10 * number for number in range(150)])
    assert not any(find_clock_anomaly(tmp_path, sequence) for sequence in range(0, 151, 10))
    for number in range(200):
        record(journal, [replacement(number)], now=2500)
    assert "stood still" in find_clock_anomaly(tmp_path, 150)
    journal.close()
