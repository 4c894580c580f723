"""Tests for encoding and decoding journal records."""

from __future__ import annotations

import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode, Quad
from support.deltas import EX, examples, histories, texts

from triplewire.broker.journal.record import (
    RECORD_HEADER,
    RECORD_MAGIC,
    JournalRecord,
    RecordFrame,
    decode_record,
    encode_record,
)
from triplewire.broker.model import QuadDelta


def parse_frame(data):
    """Parse the bytes of a record into a frame, as a reader does."""
    magic, flags, length, payload_crc, sequence, time_ms, _ = RECORD_HEADER.unpack_from(data)
    payload = data[RECORD_HEADER.size :]
    assert (magic, length, payload_crc) == (RECORD_MAGIC, len(payload), zlib.crc32(payload))
    return RecordFrame(sequence, time_ms, flags, payload)


@given(histories(), texts, st.integers(1, 2**63), st.integers(0, 2**63))
@examples()
def test_records_round_trip(history, client, sequence, time_ms):
    for delta in history.deltas:
        record = JournalRecord.from_delta(delta, sequence, time_ms, client)
        decoded = decode_record(parse_frame(encode_record(record)))
        assert decoded == record
        assert decoded.to_quad_delta() == delta


def test_record_lists_the_graphs_of_its_inserted_quads():
    """A graph that an insertion created must still exist after its quads are deleted."""
    node = NamedNode(EX)
    delta = QuadDelta(frozenset([Quad(node, node, node, node)]), frozenset())
    assert JournalRecord.from_delta(delta, 1, 0, "").created_or_written_graphs == (EX,)
    assert JournalRecord.from_delta(delta, 1, 0, "").to_quad_delta().created_graphs == frozenset()


def test_large_record_is_compressed_and_small_record_is_not():
    node = NamedNode(EX)
    small, large = (
        JournalRecord.from_delta(
            QuadDelta(frozenset(Quad(node, node, Literal(str(n))) for n in range(count)), frozenset()),
            1,
            0,
            "",
        )
        for count in (10, 1000)
    )
    assert parse_frame(encode_record(small)).flags == 0
    assert parse_frame(encode_record(large)).flags == 1
    assert len(encode_record(large)) < len(large.inserted_nquads) / 4
    assert decode_record(parse_frame(encode_record(large))) == large


@given(histories())
@examples()
def test_encoded_record_never_ends_in_a_zero_byte(history):
    """Trailing zeros can then be recognized as a torn tail."""
    for delta in history.deltas:
        assert encode_record(JournalRecord.from_delta(delta, 1, 0, "x" * 5000))[-1]


def test_lone_surrogate_in_a_client_name_is_replaced():
    record = JournalRecord.from_delta(QuadDelta(frozenset(), frozenset()), 1, 0, "a\ud800b")
    assert decode_record(parse_frame(encode_record(record))).client == "a?b"


@pytest.mark.parametrize(("flags", "payload"), [(0, b"short\n"), (1, b"not deflated, of course\n")])
def test_decoding_a_record_with_a_malformed_payload_raises_value_error(flags, payload):
    with pytest.raises(ValueError, match=r"."):
        decode_record(RecordFrame(1, 0, flags, payload))
