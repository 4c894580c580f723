"""Tests for deciding which segments may be deleted."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.deltas import examples

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal.segments import StoredSegment, count_deletable_segments

SEGMENTS = [StoredSegment(first, first * 1000, 100) for first in (1, 11, 21, 31)]


@pytest.mark.parametrize(
    ("covered", "keep_bytes", "keep_s", "now_ms", "count"),
    [
        (100, 1000, 1000, 40_000, 0),  # neither too old nor too large
        (100, 250, 1000, 40_000, 2),  # too large: delete until the rest fits
        (100, 0, 1000, 40_000, 3),  # the newest stays
        (20, 0, 1000, 40_000, 2),  # record 21 is in no snapshot
        (19, 0, 1000, 40_000, 1),  # record 20 is in no snapshot
        (0, 0, 1000, 40_000, 0),
        (100, 1000, 10, 40_000, 2),  # the second ends before 21 s; 30 s is the limit
        (100, 1000, 10, 31_500, 2),
        (100, 1000, 10, 31_000, 1),
        (15, 1000, 10, 40_000, 1),
    ],
)
def test_journal_files_are_deletable_only_if_in_a_snapshot_and_over_the_age_or_size_limit(
    covered, keep_bytes, keep_s, now_ms, count
):
    config = JournalConfig(keep_bytes=keep_bytes, keep_s=keep_s)
    assert count_deletable_segments(SEGMENTS, covered, config, now_ms) == count


@given(st.integers(0, 50), st.integers(0, 500), st.integers(0, 50))
@examples()
def test_record_after_the_oldest_snapshot_is_always_retained(covered, keep_bytes, keep_s):
    config = JournalConfig(keep_bytes=keep_bytes, keep_s=keep_s)
    retained = SEGMENTS[count_deletable_segments(SEGMENTS, covered, config, 50_000) :]
    assert retained[0].first_sequence_number <= covered + 1
