"""Tests of signing, reading and verifying batches."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given
from hypothesis import strategies as st
from support.signed_batches import CHAIN, KEY, numbered_events, read_whole_batch, signed_batch

from triplewire.broker.errors import ProtocolError
from triplewire.broker.wire.items import Item, encode_event
from triplewire.gates.relay.protocol.signed_batches import (
    BATCH_TYPE_BYTE,
    MAX_VARINT,
    BatchLimits,
    SignedBatch,
    encode_varint,
    read_batch,
    sign_batch,
    unpack_events,
    verify_batch,
)

PUBLIC_KEY = KEY.public_key()


@given(first=st.integers(1, MAX_VARINT - 60), count=st.integers(1, 50), chain=st.binary(min_size=8, max_size=8))
def test_signed_batch_round_trips(first, count, chain):
    sent = numbered_events(first, count)

    parcel = read_whole_batch(sign_batch(chain, first, sent, KEY).wire_bytes)

    assert (parcel.chain_id, parcel.first_event_number, parcel.event_count, parcel.last_event_number) == (
        chain,
        first,
        count,
        first + count - 1,
    )
    assert verify_batch(parcel, PUBLIC_KEY)
    assert unpack_events(parcel) == sent
    assert parcel.encoded_events == b"".join(map(encode_event, sent))


def test_batch_of_one_event_adds_80_bytes():
    """This holds below sequence number 2^28, for events of the size of Helsinki's public transport feed."""
    sent = Item("e" * 36, "src", "text/turtle", b"x" * 200)

    parcel = sign_batch(CHAIN, 2**28 - 1, [sent], KEY)

    assert len(parcel.wire_bytes) - len(encode_event(sent)) == 80


def test_reading_a_lone_batch_does_not_copy_it():
    data = signed_batch(7, 3).wire_bytes

    assert read_whole_batch(data).wire_bytes is data


def test_consecutive_batches_are_read_one_by_one():
    first, second = signed_batch(1, 2), signed_batch(3, 1)
    data = first.wire_bytes + second.wire_bytes

    found, at = read_batch(data, 0)
    again, end = read_batch(data, at)

    assert (found, again, end) == (first, second, len(data))


def test_verification_fails_with_another_key():
    assert not verify_batch(signed_batch(), Ed25519PrivateKey.generate().public_key())


@given(st.data())
def test_any_flipped_bit_is_detected(data):
    sent = bytearray(signed_batch(300, 2).wire_bytes)
    at = data.draw(st.integers(0, 8 * len(sent) - 1))
    sent[at // 8] ^= 1 << at % 8

    try:
        found = read_whole_batch(bytes(sent))
    except ProtocolError:
        return

    assert not verify_batch(found, PUBLIC_KEY)


def test_batch_signature_made_without_the_domain_separation_prefix_is_invalid():
    parcel = signed_batch()
    content = parcel.wire_bytes[:-64]

    forged = read_whole_batch(content + KEY.sign(content))

    assert not verify_batch(forged, PUBLIC_KEY)


def _raw_batch(first=1, count=1, length=0, rest=bytes(64)):
    return BATCH_TYPE_BYTE + CHAIN + encode_varint(first) + encode_varint(count) + encode_varint(length) + rest


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "with the byte 1"),
        (b"\x02" + bytes(100), "with the byte 1"),
        (BATCH_TYPE_BYTE + CHAIN[:5], "first at byte 9: .*truncated"),
        (_raw_batch(first=0), "first: .*not from 0"),
        (_raw_batch(count=0), "count: .*1 to 10.*not 0"),
        (_raw_batch(count=11), "count: .*1 to 10.*not 11"),
        (_raw_batch(first=MAX_VARINT), "count: .*must be less than"),
        (_raw_batch(first=MAX_VARINT - 3, count=4), "count: .*must be less than"),
        (_raw_batch(length=1001), "length: .*1001.*1000"),
        (_raw_batch(rest=bytes(63)), "truncated batch: 1 bytes"),
        (_raw_batch(length=5), "truncated batch: 5 bytes"),
        (_raw_batch(rest=bytes(65)), "1 bytes follow"),
    ],
)
def test_malformed_batch_error_names_the_field(data, why):
    with pytest.raises(ProtocolError, match=why):
        read_whole_batch(data, BatchLimits(max_events=10, max_events_bytes=1_000))


@given(st.binary(max_size=200))
def test_arbitrary_bytes_are_a_batch_or_raise_protocol_error(data):
    for some in (data, BATCH_TYPE_BYTE + CHAIN + data):
        with suppress(ProtocolError):
            assert read_whole_batch(some).wire_bytes == some


@pytest.mark.parametrize("count", [1, 3])
def test_wrong_event_count_is_refused_when_unpacking(count):
    parcel = replace(signed_batch(1, 2), event_count=count)

    with pytest.raises(ProtocolError, match=f"{count} events"):
        unpack_events(parcel)


@pytest.mark.parametrize(
    ("wire", "why"),
    [
        (b"rubbish\r\n\r\n", "event 1 at byte 0, headers: .* no colon"),
        (encode_event(numbered_events(1, 1)[0]) + b"rubbish\r\n\r\n", "event 2 at byte 85, headers"),
        (encode_event(numbered_events(1, 1)[0])[:-1], "body: 1 bytes of 13 are missing"),
        (encode_event(numbered_events(1, 1)[0]) + b"Event", "empty line"),
    ],
)
def test_malformed_events_are_refused_when_unpacking(wire, why):
    parcel = read_whole_batch(_raw_batch(count=2, length=len(wire), rest=wire + bytes(64)))

    with pytest.raises(ProtocolError, match=why):
        unpack_events(parcel)


@pytest.mark.parametrize(
    ("chain", "first", "count"),
    [(CHAIN[:7], 1, 1), (CHAIN, 0, 1), (CHAIN, 1, 0), (CHAIN, MAX_VARINT, 1), (CHAIN, 1, 11)],
)
def test_signing_an_invalid_batch_raises_value_error(chain, first, count):
    with pytest.raises(ValueError, match=r"chain|first|count"):
        sign_batch(chain, first, numbered_events(1, count), KEY, BatchLimits(max_events=10))


def test_largest_batch_is_within_the_size_limit():
    limits = BatchLimits(max_events=10, max_events_bytes=85)

    parcel = sign_batch(CHAIN, MAX_VARINT - 1, numbered_events(1, 1), KEY, limits)

    assert len(parcel.encoded_events) == 85
    assert len(parcel.wire_bytes) <= limits.max_batch_bytes


def test_batches_compare_by_value_and_have_a_short_repr():
    assert signed_batch() == read_whole_batch(signed_batch().wire_bytes)
    assert isinstance(signed_batch(), SignedBatch)
    assert len(repr(signed_batch(1, 50))) < 200
