"""The binary messages that nodes exchange over a link. Each starts with one byte for its type.

::

    01  BATCH         see signed_batches.py                   events of a chain
    02  CERTIFICATE   length, JWT                             publisher and key of a chain that has no events yet
    03  JOIN          length, {"stream":..,"ticket":..}       the sender shares this stream from now on
    04  LEAVE         length, stream name                     the sender no longer shares this stream
    05  HEADS         length, (chain, oldest, old, recent)*   the events that the sender has cached
    06  WANT          length, chain, first, last              request to resend these events
    07  ABSENT        length, chain, first, last              the sender has none of these events
    08  RESENT        a batch (01 ..)                         reply to WANT; not a duplicate, and not flooded
    09  NEED          length, chain*                          request for the certificates of these chains
    0a  BEGUN         length, JWT                             CERTIFICATE for a chain that already has events

In HEADS, the cached events start at the number `oldest`. The first `old` of them are too old for a node that has just
joined, and the next `recent` are not.

Lengths and numbers are varints, chain IDs are 8 bytes, and text is UTF-8. One WebSocket message, called a frame here,
holds one or more messages back to back, so that a busy link can write its whole queue in one go.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from triplewire.broker.config.stream_checks import is_stream_name
from triplewire.broker.errors import ProtocolError

from .documents import parse_json_into_dataclass
from .signed_batches import (
    BATCH_TYPE_BYTE,
    CHAIN_ID_BYTES,
    DEFAULT_BATCH_LIMITS,
    MAX_VARINT,
    BatchLimits,
    SignedBatch,
    encode_varint,
    read_batch,
    read_varint,
)

_EVENT_BATCH_MESSAGE_TYPE: Final = BATCH_TYPE_BYTE[0]
_CERTIFICATE_MESSAGE_TYPE: Final = 2
_JOIN_MESSAGE_TYPE: Final = 3
_LEAVE_MESSAGE_TYPE: Final = 4
_CACHED_RANGES_MESSAGE_TYPE: Final = 5
_RESEND_REQUEST_MESSAGE_TYPE: Final = 6
_EVENTS_UNAVAILABLE_MESSAGE_TYPE: Final = 7
_RESENT_BATCH_MESSAGE_TYPE: Final = 8
_CERTIFICATE_REQUEST_MESSAGE_TYPE: Final = 9
_CERTIFICATE_WITH_EVENTS_TYPE: Final = 10

_MAX_STREAM_NAME_CHARS: Final = 255
_MAX_TOKEN_CHARS: Final = 8_192
_MAX_CACHED_RANGES_PER_MESSAGE: Final = 1_500
MAX_CERTIFICATES_PER_REQUEST: Final = 200
# Compact serialization of a JWS (RFC 7515, section 7.1).
_JWT_PATTERN: Final = re.compile(r"[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+", re.ASCII)
_MAX_ERROR_EXCERPT_CHARS: Final = 60


@dataclass(frozen=True, slots=True)
class LinkFrameLimits:
    """Limits on one frame: the size of a batch, the size of a control message, and the number of messages."""

    batch_limits: BatchLimits = DEFAULT_BATCH_LIMITS
    max_control_message_bytes: int = 65_536
    max_messages_per_frame: int = 1_000
    max_coalesced_bytes: int = 262_144  # A sender combines messages into frames up to this size.

    @property
    def max_frame_bytes(self) -> int:
        """Maximum size of a frame, which holds either one resent batch or several combined messages."""
        return max(1 + self.batch_limits.max_batch_bytes, self.max_control_message_bytes, self.max_coalesced_bytes)


DEFAULT_LINK_FRAME_LIMITS: Final = LinkFrameLimits()


@dataclass(frozen=True, slots=True)
class CertificateMessage:
    """A message that passes on a publisher's certificate, as signed by the tracker.

    `has_published_events` is False if the publisher has published nothing with this certificate's key yet.
    """

    certificate_jwt: str = field(repr=False)
    has_published_events: bool = False


@dataclass(frozen=True, slots=True)
class JoinStreamMessage:
    """Offer to share a stream with the receiver, with the tracker's ticket that permits it."""

    stream: str
    ticket: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class LeaveStreamMessage:
    """Notice that the sender no longer shares a stream with the receiver."""

    stream_name: str


@dataclass(frozen=True, slots=True)
class CachedEventRangesMessage:
    """An announcement of the range of events that the sender has cached from each publisher.

    Attributes:
        ranges_by_chain_id: Oldest and newest sequence number by chain. If nothing is cached, the oldest is the
            newest plus 1.
        backfill_start_numbers_by_chain: First sequence number that a newly joined node should fetch, for chains with
            older events.
    """

    ranges_by_chain_id: Mapping[bytes, tuple[int, int]]
    backfill_start_numbers_by_chain: Mapping[bytes, int] = field(default_factory=dict)


class AnnouncedEventRange(NamedTuple):
    """The range of one publisher's events that a neighbor has announced as cached."""

    oldest_event_number: int
    newest_event_number: int
    backfill_start_number: int


@dataclass(frozen=True, slots=True)
class ResendRequest:
    """A request to resend one publisher's events from `first_event_number` to `last_event_number`."""

    chain_id: bytes
    first_event_number: int
    last_event_number: int


@dataclass(frozen=True, slots=True)
class EventsUnavailableReply:
    """A reply to a resend request, saying that the sender has none of a publisher's events in the given range."""

    chain_id: bytes
    first_event_number: int
    last_event_number: int


@dataclass(frozen=True, slots=True)
class ResentBatch:
    """A signed batch that is sent in reply to a resend request."""

    batch: SignedBatch


@dataclass(frozen=True, slots=True)
class CertificateRequest:
    """A request for the publisher certificates that the sender needs to verify the events of `chain_ids`."""

    chain_ids: tuple[bytes, ...]


LinkMessage: TypeAlias = (
    SignedBatch
    | CertificateMessage
    | JoinStreamMessage
    | LeaveStreamMessage
    | CachedEventRangesMessage
    | ResendRequest
    | EventsUnavailableReply
    | ResentBatch
    | CertificateRequest
)


def encode_message(message: LinkMessage) -> bytes:
    """Encode a link message. A signed batch is returned as its original bytes.

    Raises:
        ValueError: The receiver would reject the message, for an invalid name, token or range, or too many heads.
    """
    match message:
        case SignedBatch(wire_bytes=data):
            return data
        case ResentBatch(batch):
            return bytes((_RESENT_BATCH_MESSAGE_TYPE,)) + batch.wire_bytes
        case CertificateMessage(token, has_events):
            return _encode_control_message(
                _CERTIFICATE_WITH_EVENTS_TYPE if has_events else _CERTIFICATE_MESSAGE_TYPE,
                _check_jwt_syntax(token).encode(),
            )
        case JoinStreamMessage(stream, ticket):
            text = json.dumps(
                {"stream": _check_stream_name(stream), "ticket": _check_jwt_syntax(ticket)},
                separators=(",", ":"),
            )
            return _encode_control_message(_JOIN_MESSAGE_TYPE, text.encode())
        case LeaveStreamMessage(stream):
            return _encode_control_message(_LEAVE_MESSAGE_TYPE, _check_stream_name(stream).encode())
        case CachedEventRangesMessage(cached_ranges, backfill_starts):
            return _encode_control_message(
                _CACHED_RANGES_MESSAGE_TYPE, _encode_cached_event_ranges(cached_ranges, backfill_starts)
            )
        case ResendRequest(chain, first, last):
            return _encode_control_message(_RESEND_REQUEST_MESSAGE_TYPE, _encode_event_number_range(chain, first, last))
        case EventsUnavailableReply(chain, first, last):
            return _encode_control_message(
                _EVENTS_UNAVAILABLE_MESSAGE_TYPE, _encode_event_number_range(chain, first, last)
            )
        case CertificateRequest(chains):
            return _encode_control_message(_CERTIFICATE_REQUEST_MESSAGE_TYPE, _encode_chain_ids(chains))


def split_cached_ranges_message(heads: CachedEventRangesMessage) -> Iterator[CachedEventRangesMessage]:
    """Split an announcement of cached events into messages within the size limit. Yield nothing if it is empty."""
    entries = list(heads.ranges_by_chain_id.items())
    for start in range(0, len(entries), _MAX_CACHED_RANGES_PER_MESSAGE):
        ranges = dict(entries[start : start + _MAX_CACHED_RANGES_PER_MESSAGE])
        yield CachedEventRangesMessage(
            ranges,
            {
                chain: heads.backfill_start_numbers_by_chain[chain]
                for chain in ranges
                if chain in heads.backfill_start_numbers_by_chain
            },
        )


def coalesce_messages(encoded: Iterable[bytes], limits: LinkFrameLimits = DEFAULT_LINK_FRAME_LIMITS) -> Iterator[bytes]:
    """Combine encoded messages, in order, into as few frames as the limits allow. A lone message is not copied."""
    parts: list[bytes] = []
    size = 0
    for data in encoded:
        if parts and (size + len(data) > limits.max_coalesced_bytes or len(parts) >= limits.max_messages_per_frame):
            yield parts[0] if len(parts) == 1 else b"".join(parts)
            parts = []
            size = 0
        parts.append(data)
        size += len(data)
    if parts:
        yield parts[0] if len(parts) == 1 else b"".join(parts)


def decode_frame(frame: bytes, limits: LinkFrameLimits = DEFAULT_LINK_FRAME_LIMITS) -> list[LinkMessage]:
    """Decode the messages of a frame. A batch that fills the whole frame is not copied.

    Raises:
        ProtocolError: The frame is empty or malformed, or exceeds a limit. The error names the position.
    """
    if len(frame) > limits.max_frame_bytes:
        raise ProtocolError(f"a frame of {len(frame)} bytes; the limit is {limits.max_frame_bytes}")
    if not frame:
        raise ProtocolError("a frame without a message")
    messages: list[LinkMessage] = []
    offset = 0
    while offset < len(frame):
        if len(messages) == limits.max_messages_per_frame:
            raise ProtocolError(f"byte {offset}: more than {limits.max_messages_per_frame} messages in a frame")
        try:
            message, offset = _read_message(frame, offset, limits)
        except ProtocolError as error:
            raise ProtocolError(f"message {len(messages) + 1} at byte {offset}: {error}") from error
        messages.append(message)
    return messages


def _read_message(frame: bytes, offset: int, limits: LinkFrameLimits) -> tuple[LinkMessage, int]:
    message_type = frame[offset]
    if message_type == _EVENT_BATCH_MESSAGE_TYPE:
        return read_batch(frame, offset, limits.batch_limits)
    if message_type == _RESENT_BATCH_MESSAGE_TYPE:
        batch, end = read_batch(frame, offset + 1, limits.batch_limits)
        return ResentBatch(batch), end
    reader = _PAYLOAD_READERS_BY_MESSAGE_TYPE.get(message_type)
    if reader is None:
        raise ProtocolError(f"unknown message type {message_type}")
    length, start = read_varint(frame, offset + 1, "length")
    if length > limits.max_control_message_bytes:
        raise ProtocolError(f"length: {length} bytes; the limit is {limits.max_control_message_bytes}")
    end = start + length
    if end > len(frame):
        raise ProtocolError(f"length: {end - len(frame)} bytes of {length} are missing")
    return reader(frame[start:end]), end


def _read_certificate(data: bytes, *, has_events: bool = False) -> CertificateMessage:
    return CertificateMessage(_check_jwt_syntax(_decode_text(data)), has_events)


def _read_join_message(data: bytes) -> JoinStreamMessage:
    join = parse_json_into_dataclass(JoinStreamMessage, data)
    return JoinStreamMessage(_check_stream_name(join.stream), _check_jwt_syntax(join.ticket))


def _read_leave_message(data: bytes) -> LeaveStreamMessage:
    return LeaveStreamMessage(_check_stream_name(_decode_text(data)))


def _read_cached_ranges_message(data: bytes) -> CachedEventRangesMessage:
    cached_ranges: dict[bytes, tuple[int, int]] = {}
    backfill_starts: dict[bytes, int] = {}
    offset = 0
    while offset < len(data):
        chain, offset = _read_chain_id(data, offset)
        oldest, offset = read_varint(data, offset, "oldest")
        old_count, offset = read_varint(data, offset, "old")
        recent_count, offset = read_varint(data, offset, "recent")
        next_number = oldest + old_count + recent_count
        if not 1 <= oldest <= next_number <= MAX_VARINT:
            raise ProtocolError(f"heads: {oldest} to {next_number - 1} is not a valid range")
        if chain in cached_ranges:
            raise ProtocolError(f"heads: the chain {chain.hex()} occurs twice")
        if len(cached_ranges) == _MAX_CACHED_RANGES_PER_MESSAGE:
            raise ProtocolError(f"heads: there are more than {_MAX_CACHED_RANGES_PER_MESSAGE}")
        cached_ranges[chain] = (oldest, next_number - 1)
        if old_count:
            backfill_starts[chain] = oldest + old_count
    return CachedEventRangesMessage(cached_ranges, backfill_starts)


def _read_event_number_range(data: bytes) -> tuple[bytes, int, int]:
    chain, offset = _read_chain_id(data, 0)
    first, offset = read_varint(data, offset, "first")
    last, offset = read_varint(data, offset, "last")
    if offset != len(data):
        raise ProtocolError(f"last: {len(data) - offset} unexpected bytes follow")
    if not 1 <= first <= last:
        raise ProtocolError(f"first and last: {first} to {last} is not a valid range")
    return chain, first, last


def _read_certificate_request(data: bytes) -> CertificateRequest:
    chains: list[bytes] = []
    offset = 0
    while offset < len(data):
        chain, offset = _read_chain_id(data, offset)
        chains.append(chain)
    if not 0 < len(chains) <= MAX_CERTIFICATES_PER_REQUEST:
        raise ProtocolError(f"need: {len(chains)} chains; expected 1 to {MAX_CERTIFICATES_PER_REQUEST}")
    return CertificateRequest(tuple(chains))


def _read_chain_id(data: bytes, offset: int) -> tuple[bytes, int]:
    chain = data[offset : offset + CHAIN_ID_BYTES]
    if len(chain) < CHAIN_ID_BYTES:
        raise ProtocolError(f"chain: {CHAIN_ID_BYTES - len(chain)} bytes of {CHAIN_ID_BYTES} are missing")
    return chain, offset + CHAIN_ID_BYTES


_PAYLOAD_READERS_BY_MESSAGE_TYPE: Final[Mapping[int, Callable[[bytes], LinkMessage]]] = {
    _CERTIFICATE_MESSAGE_TYPE: _read_certificate,
    _JOIN_MESSAGE_TYPE: _read_join_message,
    _LEAVE_MESSAGE_TYPE: _read_leave_message,
    _CACHED_RANGES_MESSAGE_TYPE: _read_cached_ranges_message,
    _RESEND_REQUEST_MESSAGE_TYPE: lambda data: ResendRequest(*_read_event_number_range(data)),
    _EVENTS_UNAVAILABLE_MESSAGE_TYPE: lambda data: EventsUnavailableReply(*_read_event_number_range(data)),
    _CERTIFICATE_REQUEST_MESSAGE_TYPE: _read_certificate_request,
    _CERTIFICATE_WITH_EVENTS_TYPE: partial(_read_certificate, has_events=True),
}


def _encode_control_message(message_type: int, payload: bytes) -> bytes:
    return b"".join((bytes((message_type,)), encode_varint(len(payload)), payload))


def _encode_cached_event_ranges(
    cached_ranges: Mapping[bytes, tuple[int, int]], backfill_starts: Mapping[bytes, int]
) -> bytes:
    if len(cached_ranges) > _MAX_CACHED_RANGES_PER_MESSAGE:
        raise ProtocolError(f"heads: there are more than {_MAX_CACHED_RANGES_PER_MESSAGE}")
    parts: list[bytes] = []
    for chain, (oldest, newest) in cached_ranges.items():
        backfill_start = backfill_starts.get(chain, oldest)
        if len(chain) != CHAIN_ID_BYTES or not 1 <= oldest <= backfill_start <= newest + 1 <= MAX_VARINT:
            raise ProtocolError(f"heads: {oldest} to {newest} of {chain.hex()} is not a valid range")
        parts += (
            chain,
            encode_varint(oldest),
            encode_varint(backfill_start - oldest),
            encode_varint(newest + 1 - backfill_start),
        )
    return b"".join(parts)


def _encode_chain_ids(chains: tuple[bytes, ...]) -> bytes:
    if not 0 < len(chains) <= MAX_CERTIFICATES_PER_REQUEST or any(len(chain) != CHAIN_ID_BYTES for chain in chains):
        raise ProtocolError(
            f"need: {len(chains)} chains; expected 1 to {MAX_CERTIFICATES_PER_REQUEST}, of {CHAIN_ID_BYTES} bytes each"
        )
    return b"".join(chains)


def _encode_event_number_range(chain: bytes, first: int, last: int) -> bytes:
    if len(chain) != CHAIN_ID_BYTES or not 1 <= first <= last:
        raise ProtocolError(f"first and last: {first} to {last} of {chain.hex()} is not a valid range")
    return chain + encode_varint(first) + encode_varint(last)


def _decode_text(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        raise ProtocolError(f"byte {error.start} is not UTF-8") from error


def _check_stream_name(stream: str) -> str:
    if len(stream) > _MAX_STREAM_NAME_CHARS or not is_stream_name(stream):
        raise ProtocolError(f"stream: {_quote_for_error_message(stream)} is not a valid stream name")
    return stream


def _check_jwt_syntax(token: str) -> str:
    if len(token) > _MAX_TOKEN_CHARS or _JWT_PATTERN.fullmatch(token) is None:
        raise ProtocolError(
            f"token: {_quote_for_error_message(token)} is not a JWT of at most {_MAX_TOKEN_CHARS} characters"
        )
    return token


def _quote_for_error_message(text: str) -> str:
    return ascii(text if len(text) <= _MAX_ERROR_EXCERPT_CHARS else f"{text[:_MAX_ERROR_EXCERPT_CHARS]}...")
