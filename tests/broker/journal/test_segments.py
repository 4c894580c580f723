"""Tests for the rotation, retention and reopening of segment files."""

from __future__ import annotations

import pytest
from support.deltas import record, replacements

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.segment import (
    encode_segment_header,
    list_segment_start_sequences,
    segment_path,
)
from triplewire.broker.journal.segments import JournalEnd, SegmentFiles

CONFIG = JournalConfig(segment_bytes=200, keep_bytes=0)


@pytest.fixture
def segments(tmp_path):
    """Three segments, each with 100 bytes of arbitrary record data."""
    (tmp_path / "journal").mkdir()
    segment_files = SegmentFiles(tmp_path, CONFIG)
    assert segment_files.open_for_appending() == JournalEnd(0, 0, 0)
    for sequence in (1, 2, 3):
        segment_files.append(bytes(100) + b"\n", sequence, sequence * 1000)
    yield segment_files
    segment_files.close()


def describe_segments(segments):
    return [
        (segment.first_sequence_number, segment.first_record_time_ms, segment.size)
        for segment in segments.list_segments()
    ]


def test_append_starts_a_new_segment_file_when_the_current_one_is_full(segments, tmp_path):
    size = len(encode_segment_header(1, 0)) + 101
    assert describe_segments(segments) == [(1, 1000, size), (2, 2000, size), (3, 3000, size)]
    assert (segments.first_sequence_number, segments.count, segments.total_bytes) == (1, 3, 3 * size)
    assert [segment_path(tmp_path, first).stat().st_size for first in (1, 2, 3)] == [size] * 3
    assert [segments.total_bytes_after_record(sequence) for sequence in (0, 1, 2, 3)] == [
        3 * size,
        2 * size,
        size,
        size,
    ]


def test_oldest_segment_files_are_deleted_first(segments, tmp_path):
    assert segments.delete_oldest(0) == 0
    assert segments.delete_oldest(1) == 1
    assert segments.first_sequence_number == 2
    assert segments.delete_oldest(1) == 1
    assert list_segment_start_sequences(tmp_path) == [3]


def test_append_is_rejected_after_an_earlier_write_error(segments, tmp_path, monkeypatch):
    monkeypatch.setattr(segments, "_write_error_message", "the disk is gone")
    with pytest.raises(StoreError, match="the disk is gone"):
        segments.append(b"x", 4, 0)
    assert list_segment_start_sequences(tmp_path) == [1, 2, 3]


def test_reopening_finds_the_last_record_and_raises_if_its_checksum_is_wrong(journal, tmp_path):
    record(journal, replacements(12).deltas, now=1000)
    journal.close()
    reopened = SegmentFiles(tmp_path, JournalConfig())
    assert reopened.open_for_appending() == JournalEnd(12, 1_011_000, 0)
    reopened.close()
    path = segment_path(tmp_path, list_segment_start_sequences(tmp_path)[-1])
    path.write_bytes(path.read_bytes()[:-1] + b"\x0b")
    with pytest.raises(JournalDamaged, match="a record with a valid checksum"):
        SegmentFiles(tmp_path, JournalConfig()).open_for_appending()
