"""Tests of encoding and decoding link messages, and of the errors for malformed ones."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.signed_batches import CHAIN, make_chain_id, placeholder_batch, signed_batch

from triplewire.broker.errors import ProtocolError
from triplewire.gates.relay.protocol.messages import (
    DEFAULT_LINK_FRAME_LIMITS,
    MAX_CERTIFICATES_PER_REQUEST,
    CachedEventRangesMessage,
    CertificateMessage,
    CertificateRequest,
    EventsUnavailableReply,
    JoinStreamMessage,
    LeaveStreamMessage,
    LinkFrameLimits,
    ResendRequest,
    ResentBatch,
    coalesce_messages,
    decode_frame,
    encode_message,
    split_cached_ranges_message,
)
from triplewire.gates.relay.protocol.signed_batches import MAX_VARINT, BatchLimits, encode_varint

WORDS = st.text("abcXYZ019_-", min_size=1, max_size=40)
CHAINS = st.binary(min_size=8, max_size=8)
NUMBERS = st.one_of(st.integers(1, 300), st.integers(1, MAX_VARINT - 1))
RANGES = st.tuples(NUMBERS, NUMBERS).map(sorted)
TOKENS = st.tuples(WORDS, WORDS, WORDS).map(".".join)
NAMES = st.text("abcXYZ019_-.", min_size=1, max_size=40).filter(
    lambda name: name not in {".", "..", "streams", "secure"}
)
PARCELS = st.builds(signed_batch, st.integers(1, 1_000), st.integers(1, 3), CHAINS)
MESSAGES = st.one_of(
    PARCELS,
    st.builds(ResentBatch, PARCELS),
    st.builds(CertificateMessage, TOKENS, st.booleans()),
    st.builds(CertificateRequest, st.lists(CHAINS, min_size=1, max_size=5).map(tuple)),
    st.builds(JoinStreamMessage, NAMES, TOKENS),
    st.builds(LeaveStreamMessage, NAMES),
    st.builds(CachedEventRangesMessage, st.dictionaries(CHAINS, RANGES.map(tuple), max_size=5)),
    st.tuples(CHAINS, st.lists(NUMBERS, min_size=3, max_size=3, unique=True).map(sorted)).map(
        lambda parts: CachedEventRangesMessage({parts[0]: (parts[1][0], parts[1][2])}, {parts[0]: parts[1][1]})
    ),
    st.tuples(CHAINS, RANGES).map(lambda parts: ResendRequest(parts[0], *parts[1])),
    st.tuples(CHAINS, RANGES).map(lambda parts: EventsUnavailableReply(parts[0], *parts[1])),
)
TOKEN = "aa.bb.cc"


@settings(max_examples=examples(300))
@given(st.lists(MESSAGES, min_size=1, max_size=6))
def test_messages_round_trip_alone_and_combined(messages):
    encoded = [encode_message(message) for message in messages]

    assert [found for data in encoded for found in decode_frame(data)] == messages
    assert decode_frame(b"".join(encoded)) == messages


def test_lone_batch_is_decoded_and_encoded_without_a_copy():
    frame = signed_batch().wire_bytes

    (parcel,) = decode_frame(frame)

    assert encode_message(parcel) is frame
    assert next(coalesce_messages([frame])) is frame


def test_cached_ranges_message_with_empty_ranges_round_trips():
    message = CachedEventRangesMessage(
        {CHAIN: (8, 7), make_chain_id(1): (1, 0), make_chain_id(2): (3, 7)}, {make_chain_id(2): 8}
    )

    assert decode_frame(encode_message(message)) == [message]


@given(st.lists(st.binary(min_size=1, max_size=60), max_size=30), st.integers(1, 100), st.integers(1, 8))
def test_messages_are_coalesced_into_as_few_frames_as_the_limits_allow(encoded, joined, most):
    found = list(coalesce_messages(encoded, LinkFrameLimits(max_coalesced_bytes=joined, max_messages_per_frame=most)))

    assert b"".join(found) == b"".join(encoded)
    rest = list(encoded)
    for frame in found:
        size = count = 0
        while size < len(frame):
            size += len(rest.pop(0))
            count += 1
        assert size == len(frame)
        assert count == 1 or (size <= joined and count <= most)
        if rest:
            assert size + len(rest[0]) > joined or count == most


def test_oversized_cached_ranges_message_is_split_into_several_without_losing_entries():
    heads = {make_chain_id(number): (2**60, MAX_VARINT - 1) for number in range(4_500)}
    recent = {make_chain_id(number): 2**62 for number in range(0, 4_500, 2)}

    messages = list(split_cached_ranges_message(CachedEventRangesMessage(heads, recent)))

    assert len(messages) == 3
    assert all(decode_frame(encode_message(message)) == [message] for message in messages)
    assert {chain: head for message in messages for chain, head in message.ranges_by_chain_id.items()} == heads
    assert {
        chain: number for message in messages for chain, number in message.backfill_start_numbers_by_chain.items()
    } == recent
    assert list(split_cached_ranges_message(CachedEventRangesMessage({}))) == []


@settings(max_examples=examples(500))
@given(st.binary(max_size=80))
def test_arbitrary_bytes_decode_consistently_or_raise_protocol_error(data):
    with suppress(ProtocolError):
        assert decode_frame(b"".join(map(encode_message, decode_frame(data)))) == decode_frame(data)


@settings(max_examples=examples(500))
@given(st.lists(MESSAGES, min_size=1, max_size=3), st.data())
def test_damaged_frame_raises_nothing_but_protocol_error(messages, data):
    frame = bytearray(b"".join(map(encode_message, messages)))
    frame[data.draw(st.integers(0, len(frame) - 1))] = data.draw(st.integers(0, 255))
    del frame[data.draw(st.integers(1, len(frame))) :]
    with suppress(ProtocolError):
        decode_frame(bytes(frame))


def _control_message(kind, data):
    return bytes((kind,)) + encode_varint(len(data)) + data


def _chain_with_numbers(*numbers):
    return CHAIN + b"".join(map(encode_varint, numbers))


@pytest.mark.parametrize(
    ("frame", "why"),
    [
        (b"", "without a message"),
        (b"\x00", r"message 1 at byte 0: .*type 0"),
        (b"\x0b\x00", "type 11"),
        (encode_message(LeaveStreamMessage("s")) + b"\xff", "message 2 at byte 3: .*type 255"),
        (b"\x04", "length at byte 1: .*truncated"),
        (b"\x04\x05abcd", "length: 1 bytes of 5 are missing"),
        (_control_message(4, b"x" * 201), "length: 201 bytes.* 200"),
        (_control_message(4, b""), "stream: ''"),
        (_control_message(4, b"a/b"), "stream: 'a/b'"),
        (_control_message(4, b"\xff"), "byte 0 is not UTF-8"),
        (_control_message(2, b"a.b"), "token: 'a.b'.*JWT"),
        (_control_message(2, b"a.b.c.d"), "JWT"),
        (_control_message(3, b"{"), "not JSON"),
        (_control_message(3, b"[" * 150), "nested too deeply|not JSON"),
        (_control_message(3, b"[]"), "expected a JSON object"),
        (_control_message(3, b'{"ticket":"a.b.c"}'), "stream: is required"),
        (_control_message(3, b'{"stream":5,"ticket":"a.b.c"}'), "stream: input should be a valid string"),
        (_control_message(3, b'{"stream":"\\ud800","ticket":"a.b.c"}'), "stream name"),
        (_control_message(3, b'{"stream":"s","ticket":"\\ud800"}'), "JWT"),
        (_control_message(3, b'{"stream":"s","ticket":null}'), "ticket: input should be a valid string"),
        (_control_message(5, CHAIN[:3]), "chain: 5 bytes of 8 are missing"),
        (_control_message(5, _chain_with_numbers(1, 1)), "recent at byte 10: .*truncated"),
        (_control_message(5, _chain_with_numbers(0, 0, 1)), "heads: 0 to 0"),
        (
            _control_message(5, _chain_with_numbers(MAX_VARINT, 1, 1)),
            f"heads: {MAX_VARINT} to {MAX_VARINT + 1}",
        ),
        (_control_message(5, _chain_with_numbers(1, 0, 2) * 2), "twice"),
        (_control_message(9, b""), "need: 0 chains"),
        (_control_message(9, CHAIN + b"x"), "chain: 7 bytes of 8 are missing"),
        (_control_message(10, b"a.b"), "token: 'a.b'.*JWT"),
        (_control_message(6, _chain_with_numbers(0, 1)), "0 to 1.*range"),
        (_control_message(6, _chain_with_numbers(2, 1)), "2 to 1.*range"),
        (_control_message(7, _chain_with_numbers(1, 2, 3)), "last: 1 unexpected"),
        (_control_message(7, b""), "chain: 8 bytes"),
        (b"\x08", "starts with the byte 1"),
        (b"\x08" + signed_batch(1, 2).wire_bytes, "count: .*not 2"),
        (signed_batch(1, 2).wire_bytes, "count: .*not 2"),
        (encode_message(LeaveStreamMessage("s")) * 6, "byte 15: more than 5 messages"),
        (bytes(1_100), "1100 bytes.* 1099"),
    ],
)
def test_malformed_frame_error_names_the_problem_and_position(frame, why):
    limits = LinkFrameLimits(
        BatchLimits(max_events=1, max_events_bytes=998),
        max_control_message_bytes=200,
        max_messages_per_frame=5,
        max_coalesced_bytes=300,
    )

    with pytest.raises(ProtocolError, match=why):
        decode_frame(frame, limits)


def test_decoding_too_many_event_ranges_or_certificate_requests_raises_protocol_error():
    heads = b"".join(make_chain_id(number) + b"\x01\x00\x01" for number in range(1_501))

    with pytest.raises(ProtocolError, match="more than 1500"):
        decode_frame(_control_message(5, heads))
    with pytest.raises(ProtocolError, match="201 chains"):
        decode_frame(_control_message(9, b"".join(map(make_chain_id, range(MAX_CERTIFICATES_PER_REQUEST + 1)))))


@pytest.mark.parametrize(
    "message",
    [
        LeaveStreamMessage("a b"),
        LeaveStreamMessage("x" * 256),
        JoinStreamMessage("s", "no token"),
        JoinStreamMessage("streams", TOKEN),
        CertificateMessage("a" * 8_190 + ".b.c"),
        CertificateMessage("a.b.c\n"),
        CachedEventRangesMessage({CHAIN: (0, 1)}),
        CachedEventRangesMessage({CHAIN: (5, 3)}),
        CachedEventRangesMessage({b"short": (1, 1)}),
        CachedEventRangesMessage({CHAIN: (3, 5)}, {CHAIN: 2}),
        CachedEventRangesMessage({CHAIN: (3, 5)}, {CHAIN: 7}),
        CachedEventRangesMessage({make_chain_id(number): (1, 1) for number in range(1_501)}),
        CertificateRequest(()),
        CertificateRequest((b"short",)),
        CertificateRequest(tuple(map(make_chain_id, range(MAX_CERTIFICATES_PER_REQUEST + 1)))),
        ResendRequest(CHAIN, 2, 1),
        ResendRequest(CHAIN, 0, 1),
        EventsUnavailableReply(b"", 1, 1),
        EventsUnavailableReply(CHAIN, 1, MAX_VARINT + 1),
    ],
    ids=repr,
)
def test_encoding_an_invalid_message_raises_value_error(message):
    with pytest.raises(ValueError, match=r".{10}"):
        encode_message(message)


def test_largest_batch_fits_into_a_frame_when_resent():
    limits = LinkFrameLimits(
        BatchLimits(max_events=1, max_events_bytes=400), max_control_message_bytes=10, max_coalesced_bytes=10
    )
    parcel = signed_batch(2**40, 1, body=b"x" * 300)

    assert decode_frame(encode_message(ResentBatch(parcel)), limits) == [ResentBatch(parcel)]
    assert DEFAULT_LINK_FRAME_LIMITS.max_frame_bytes > 16 * 1024 * 1024


def test_repr_hides_tokens_and_batch_data():
    assert TOKEN not in repr([CertificateMessage(TOKEN), JoinStreamMessage("s", TOKEN)])
    assert len(repr(ResentBatch(placeholder_batch(1, size=10_000)))) < 200
