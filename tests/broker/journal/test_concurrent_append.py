"""Tests for reading a journal while another process appends to it."""

from __future__ import annotations

from contextlib import closing

import pytest

from triplewire.broker.errors import JournalDamaged
from triplewire.broker.journal.reader import JournalReader
from triplewire.broker.journal.record import encode_record_frame
from triplewire.broker.journal.segment import SegmentReader, encode_segment_header, segment_path

HEADER = encode_segment_header(1, 0)
FIRST, SECOND, THIRD = (encode_record_frame(sequence, 0, 0, b"payload\n") for sequence in (1, 2, 3))


@pytest.fixture
def path(tmp_path):
    path = segment_path(tmp_path, 1)
    path.parent.mkdir()
    return path


def read_sequences(reader):
    return [frame.sequence_number for frame in reader.iter_record_frames()]


def test_segment_may_grow_from_any_size_before_its_tail_is_checked(path):
    content = HEADER + FIRST + SECOND
    for size in range(len(content)):
        path.write_bytes(content[:size])
        with closing(SegmentReader(path)) as reader:
            sequences = read_sequences(reader)
            path.write_bytes(content)
            assert reader.check_trailing_bytes(is_last=True) == 0
            assert sequences + read_sequences(reader) == [1, 2]


@pytest.mark.parametrize("tail", [b"", SECOND[:-1], bytes(100)], ids=["nothing", "part of a record", "probe of space"])
def test_records_appended_during_an_iteration_are_read_by_the_next(path, tmp_path, tail):
    path.write_bytes(HEADER + FIRST + tail)
    with JournalReader(tmp_path) as reader:
        frames = reader.iter_record_frames()
        assert next(frames).sequence_number == 1
        path.write_bytes(HEADER + FIRST + SECOND + THIRD)
        assert list(frames) == []
        assert read_sequences(reader) == [2, 3]


def test_appended_record_with_any_damaged_byte_is_still_reported(path):
    for index in range(len(SECOND)):
        damaged = bytearray(SECOND)
        damaged[index] ^= 1
        path.write_bytes(HEADER + FIRST)
        with closing(SegmentReader(path)) as reader:
            assert read_sequences(reader) == [1]
            path.write_bytes(HEADER + FIRST + damaged)
            with pytest.raises(JournalDamaged):
                reader.check_trailing_bytes(is_last=True)
