"""Which times records bear when the system's clock is set."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from support.deltas import record, replacement

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal import journal as journal_module
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.moment import doubt, sequence_at
from triplewire.broker.journal.segment import first_sequences

DAY = 24 * 3600


@pytest.fixture
def steady(monkeypatch):
    """Seconds since the boot, which the test lets pass."""
    passed = [1000]
    monkeypatch.setattr(journal_module, "since_boot_ms", lambda: passed[0] * 1000)
    return passed


def written(journal, steady, times):
    """A record every ten seconds, the clock being at these times."""
    for number, now in enumerate(times, 1):
        steady[0] += 10
        record(journal, [replacement(number)], now=now)
    return [each.time_ms // 1000 for each in journal.read()]


@pytest.mark.parametrize(
    ("times", "borne"),
    [
        ([1000, 1010, 1020], [1000, 1010, 1020]),
        # Adjusted by a little
        ([1000, 1010, 1008, 1028], [1000, 1010, 1010, 1028]),
        # Ahead for one record, and as before again
        ([1000, 4610, 1020, 1030], [1000, 4610, 1020, 1030]),
        # Set right after it had been ahead, or wrong from now on: nobody can say
        ([5000, 5010, 1420, 1430], [5000, 5010, 5010, 5010]),
        # Far ahead, or behind everything that is kept
        ([1000, 1010, 1020 + 400 * DAY, 5000, 5010], [1000, 1010, 1020 + 400 * DAY, 5000, 5010]),
        ([1000, 10, 20, 1030], [1000, 1000, 1000, 1030]),
        ([400 * DAY, 10, 20, 400 * DAY + 30], [400 * DAY, 400 * DAY, 400 * DAY, 400 * DAY + 30]),
    ],
)
def test_times(journal, steady, times, borne):
    """They go back only where the clock surely was wrong before."""
    assert written(journal, steady, times) == borne


def test_also_after_a_start(journal, steady, tmp_path):
    """What was known of the clock is gone then, but a year is a year."""
    written(journal, steady, [1000, 1010 + 400 * DAY])
    journal.close()
    again = Journal.open(tmp_path, JournalConfig())
    record(again, [replacement(3)], now=1020)
    assert [each.time_ms for each in again.read(2)] == [1_020_000]
    again.close()


def test_moments_are_found_all_the_same(journal, steady, tmp_path):
    """A segment begins with the right time; whoever asks for a time near it is told of the doubt."""
    written(journal, steady, [1000, 4610, 1020, 1030])
    assert first_sequences(tmp_path) == [1, 3]

    def at(seconds):
        return sequence_at(tmp_path, datetime.fromtimestamp(seconds, UTC))

    assert [at(seconds) for seconds in (999, 1005, 1025, 2000)] == [0, 1, 3, 4]
    assert "set back by 3590 s before record 3" in doubt(tmp_path, 4)
    assert doubt(tmp_path, 1)


def test_no_doubt(steady, tmp_path):
    """Where the clock only went forward; there is some where it stood still for long."""
    assert not doubt(tmp_path, 0)
    journal = Journal.open(tmp_path, JournalConfig())
    written(journal, steady, [1000 + 10 * number for number in range(150)])
    assert not any(doubt(tmp_path, sequence) for sequence in range(0, 151, 10))
    for number in range(200):
        record(journal, [replacement(number)], now=2500)
    assert "stood still" in doubt(tmp_path, 150)
    journal.close()
