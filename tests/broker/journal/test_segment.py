"""Tests for how a segment reader tells complete records, torn tails and damage apart."""

from __future__ import annotations

import os
import shutil
import struct
import zlib

import pytest
from support.deltas import record, replacements

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.directory_format import FORMAT
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.segment import (
    SEGMENT_HEADER_BYTES,
    SegmentReader,
    encode_segment_header,
    list_segment_start_sequences,
    read_header,
    segment_path,
)


@pytest.fixture
def segment(tmp_path):
    """The path of a segment with three records, and the offsets of the record boundaries."""
    journal = Journal.open(tmp_path, JournalConfig())
    path = segment_path(tmp_path, 1)
    ends = [SEGMENT_HEADER_BYTES]
    for delta in replacements(3).deltas:
        record(journal, [delta])
        ends.append(path.stat().st_size)
    journal.close()
    return path, ends


def read_segment(path, *, last=True):
    """Return the sequence numbers in a segment, and the size of its torn tail."""
    reader = SegmentReader(path)
    try:
        return [frame.sequence_number for frame in reader.iter_record_frames()], reader.check_trailing_bytes(
            is_last=last
        )
    finally:
        reader.close()


def test_records_are_read_in_order_with_their_timestamps(segment):
    path, _ = segment
    reader = SegmentReader(path)
    assert [(frame.sequence_number, frame.time_ms) for frame in reader.iter_record_frames()] == [
        (n, 1_000_000) for n in (1, 2, 3)
    ]
    assert reader.header.first_record_time_ms == 1_000_000
    assert reader.check_trailing_bytes(is_last=False) == 0
    reader.close()


def test_reading_up_to_a_sequence_number_ignores_garbage_after_that_record(segment):
    path, ends = segment
    with path.open("r+b") as file:
        file.seek(ends[2])
        file.write(b"garbage")
    reader = SegmentReader(path)
    assert [frame.sequence_number for frame in reader.iter_record_frames(2)] == [1, 2]
    reader.close()


def test_truncated_last_record_is_skipped_and_the_earlier_records_are_read(segment):
    path, ends = segment
    for size in range(ends[2], ends[3]):
        os.truncate(path, ends[3] - 1)
        os.truncate(path, size)
        assert read_segment(path) == ([1, 2], size - ends[2])
        if size > ends[2]:
            with pytest.raises(JournalDamaged, match="later segments exist") as caught:
                read_segment(path, last=False)
            assert caught.value.byte_offset == ends[2]


def test_last_record_ending_in_zeros_is_skipped_as_an_incomplete_write(segment):
    path, ends = segment
    original = path.read_bytes()
    for size in range(ends[2], ends[3]):
        path.write_bytes(original[:size] + bytes(ends[3] - size))
        assert read_segment(path) == ([1, 2], ends[3] - ends[2])


def test_megabytes_of_trailing_zeros_are_skipped_as_an_incomplete_write(segment):
    path, ends = segment
    os.truncate(path, ends[3] + 3_000_000)
    assert read_segment(path) == ([1, 2, 3], 3_000_000)


@pytest.mark.slow
def test_flipped_bit_in_any_byte_is_reported_with_its_record_offset(segment):
    path, ends = segment
    original = bytearray(path.read_bytes())
    for index in range(len(original)):
        original[index] ^= 1 << index % 8
        path.write_bytes(original)
        for last in (True, False):
            with pytest.raises(JournalDamaged) as caught:
                read_segment(path, last=last)
            assert caught.value.path == str(path)
            if index >= SEGMENT_HEADER_BYTES:
                assert caught.value.byte_offset == max(end for end in ends if end <= index)
        original[index] ^= 1 << index % 8


def test_incomplete_file_header_is_tolerated_only_in_the_last_segment_file(segment):
    path, _ = segment
    original = path.read_bytes()
    for size in range(SEGMENT_HEADER_BYTES):
        path.write_bytes(original[:size])
        assert read_segment(path) == ([], size)
        with pytest.raises(JournalDamaged, match="a segment header"):
            read_segment(path, last=False)
    path.write_bytes(bytes(5000))
    assert read_segment(path) == ([], 5000)
    path.write_bytes(bytes(5000) + b"x")
    with pytest.raises(JournalDamaged, match="the beginning"):
        read_segment(path)


@pytest.mark.parametrize("content", [b"x", b"TWJ\r\nX", b"TWJ\n\x1a\n\0" + bytes(60), b"\x89PNG" * 40])
def test_file_without_the_segment_signature_is_rejected(segment, content):
    path, _ = segment
    path.write_bytes(content)
    with pytest.raises(JournalDamaged, match="the beginning of a segment"):
        read_segment(path)


def test_renamed_segment_is_rejected(segment):
    path, _ = segment
    shutil.copy(path, path.with_name(f"{7:020}.twj"))
    with pytest.raises(JournalDamaged, match="the file name, not 1"):
        read_header(path.with_name(f"{7:020}.twj"))


def test_segment_file_with_a_newer_format_version_is_rejected(segment):
    path, _ = segment
    header = bytearray(encode_segment_header(1, 0))
    struct.pack_into("<I", header, 8, FORMAT + 1)
    struct.pack_into("<I", header, SEGMENT_HEADER_BYTES - 4, zlib.crc32(header[:-4]))
    path.write_bytes(header)
    with pytest.raises(StoreError, match=f"format {FORMAT + 1}"):
        read_segment(path)


def test_skipped_record_number_raises_journal_damaged(segment):
    path, ends = segment
    original = path.read_bytes()
    path.write_bytes(original[: ends[1]] + original[ends[2] :])
    with pytest.raises(JournalDamaged, match="record 2, not 3") as caught:
        read_segment(path)
    assert caught.value.byte_offset == ends[1]


def test_segment_reader_yields_records_appended_after_it_reached_the_end(segment):
    path, ends = segment
    original = path.read_bytes()
    path.write_bytes(original[: ends[1] + 20])
    reader = SegmentReader(path)
    assert [frame.sequence_number for frame in reader.iter_record_frames()] == [1]
    with path.open("ab") as file:
        file.write(original[ends[1] + 20 :])
    assert [frame.sequence_number for frame in reader.iter_record_frames()] == [2, 3]
    reader.close()


def test_listing_ignores_files_that_are_not_segments(tmp_path):
    assert list_segment_start_sequences(tmp_path) == []
    for name in (f"{20:020}.twj", f"{3:020}.twj", "notes.txt", "1.twj"):
        path = segment_path(tmp_path, 1).with_name(name)
        path.parent.mkdir(exist_ok=True)
        path.touch()
    assert list_segment_start_sequences(tmp_path) == [3, 20]
