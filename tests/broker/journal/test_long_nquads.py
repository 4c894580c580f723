"""A record that is too long to hold as text behaves like any other."""

from __future__ import annotations

import contextlib
import tracemalloc
import zlib
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.deltas import examples, histories, texts

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.journal import line_sets, long_nquads, record
from triplewire.broker.journal.line_sets import QuadLines
from triplewire.broker.journal.long_nquads import LongNQuads, count_lines, iter_blocks, iter_lines
from triplewire.broker.journal.record import RECORD_HEADER, JournalRecord, RecordFrame, decode_record, encode_record
from triplewire.broker.model import QuadDelta


@contextlib.contextmanager
def treat_all_texts_as_long(block_bytes):
    with (
        mock.patch.multiple(long_nquads, MAX_BYTES_IN_ONE_PIECE=1, BYTES_PER_BLOCK=block_bytes),
        mock.patch.multiple(record, MAX_BYTES_IN_ONE_PIECE=1, _MIN_DEFLATE_BYTES=0),
        mock.patch.multiple(line_sets, _MAX_BYTES_PARSED_AT_ONCE=0, BYTES_PER_BLOCK=block_bytes),
    ):
        yield


def parse_frame(data):
    _, flags, _, _, sequence, time_ms, _ = RECORD_HEADER.unpack_from(data)
    return RecordFrame(sequence, time_ms, flags, data[RECORD_HEADER.size :])


def convert_to_bytes(each):
    return each._replace(inserted_nquads=bytes(each.inserted_nquads), deleted_nquads=bytes(each.deleted_nquads))


@given(histories(), texts, st.integers(1, 300), st.booleans())
@examples()
def test_long_record_equals_the_short_one(history, client, block_bytes, has_displaced):
    for delta in history.deltas:
        graphs = delta.created_graphs, delta.dropped_graphs
        displaced = [delta] if has_displaced else []
        large_delta = QuadDelta(QuadLines(delta.inserted), QuadLines(delta.deleted), *graphs, displaced=displaced)
        short_record = JournalRecord.from_delta(large_delta, 1, 2, client)
        with treat_all_texts_as_long(block_bytes):
            frame = parse_frame(encode_record(JournalRecord.from_delta(large_delta, 1, 2, client)))
            long_record = decode_record(frame)
            assert convert_to_bytes(long_record) == short_record
            assert record.read_receipt_and_client(frame) == client
            assert list(iter_lines(long_record.deleted_nquads)) == short_record.deleted_nquads.splitlines(True)
            assert count_lines(long_record.inserted_nquads) == len(delta.inserted)
            for each in (long_record, long_record.convert_from("0.0.1")):
                decoded = each.to_quad_delta()
                assert (set(decoded.inserted), set(decoded.deleted)) == (delta.inserted, delta.deleted)
                assert decoded.weigh() == large_delta.weigh()
        assert decode_record(frame) == short_record


def make_long_record(line_count):
    def iter_chunks():
        for start in range(0, line_count, 1000):
            yield b"".join(b'<urn:s%d> <urn:p> "%0200d" .\n' % (number, 0) for number in range(start, start + 1000))

    return JournalRecord(1, 2, "", b"", LongNQuads(iter_chunks, sum(map(len, iter_chunks()))), (), ())


@pytest.mark.slow
def test_long_record_is_never_in_memory_as_text():
    original = make_long_record(200_000)
    tracemalloc.start()
    try:
        decoded = decode_record(parse_frame(encode_record(original)))
        size = sum(map(len, iter_blocks(decoded.deleted_nquads)))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert size == len(original.deleted_nquads)
    assert peak_bytes < size / 2


def test_incomplete_stream_of_a_long_record_is_an_error():
    frame = parse_frame(encode_record(make_long_record(50_000)))
    with pytest.raises(ValueError, match="incomplete") as error:
        decode_record(frame._replace(payload=frame.payload[:-100]))
    assert isinstance(error.value.__cause__, zlib.error)


def test_deletion_beyond_the_format_is_refused_before_it_is_compressed():
    with pytest.raises(RequestTooLarge):
        encode_record(JournalRecord(1, 2, "", b"", LongNQuads(pytest.fail, 2**32), (), ()))
