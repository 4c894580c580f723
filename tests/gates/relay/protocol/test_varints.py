"""Tests of the varint encoding."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import ProtocolError
from triplewire.gates.relay.protocol.signed_batches import MAX_VARINT, encode_varint, read_varint


@given(st.integers(0, MAX_VARINT), st.binary(max_size=3), st.binary(max_size=3))
def test_varint_round_trips_at_any_offset(number, before, behind):
    written = encode_varint(number)

    found, end = read_varint(before + written + behind, len(before), "number")

    assert (found, end) == (number, len(before) + len(written))
    assert len(written) == max((number.bit_length() + 6) // 7, 1)


@given(st.binary(max_size=12))
def test_each_number_has_only_one_encoding(data):
    try:
        number, end = read_varint(data, 0, "number")
    except ProtocolError:
        return

    assert encode_varint(number) == data[:end]


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "truncated"),
        (b"\xff\xff", "truncated"),
        (b"\x80\x00", "longer"),
        (b"\xff" * 9, "greater"),
        (b"\x80" * 9 + b"\x01", "greater"),
    ],
)
def test_malformed_varint_error_names_the_field(data, why):
    with pytest.raises(ProtocolError, match=f"count at byte 0: .*{why}"):
        read_varint(data, 0, "count")


@pytest.mark.parametrize("number", [-1, MAX_VARINT + 1])
def test_number_out_of_range_cannot_be_encoded(number):
    with pytest.raises(ValueError, match="is not a number from 0"):
        encode_varint(number)
