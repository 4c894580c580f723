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

from .documents import parse_document
from .parcels import CHAIN_BYTES, LIMITS, MARK, MOST, Parcel, ParcelLimits, read_at, read_varint, varint

_BATCH_TYPE: Final = MARK[0]
_CERTIFICATE_TYPE: Final = 2
_JOIN_TYPE: Final = 3
_LEAVE_TYPE: Final = 4
_HEADS_TYPE: Final = 5
_WANT_TYPE: Final = 6
_ABSENT_TYPE: Final = 7
_RESENT_TYPE: Final = 8
_NEED_TYPE: Final = 9
_BEGUN: Final = 10

_MAX_STREAM_NAME_CHARS: Final = 255
_MAX_TOKEN_CHARS: Final = 8_192
_MAX_HEADS_PER_MESSAGE: Final = 1_500
MOST_NEEDED: Final = 200
# Compact serialization of a JWS (RFC 7515, section 7.1).
_JWT_PATTERN: Final = re.compile(r"[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+", re.ASCII)
_MAX_QUOTED_CHARS: Final = 60


@dataclass(frozen=True, slots=True)
class LinkLimits:
    """Limits on one frame: the size of a batch, the size of a control message, and the number of messages."""

    parcel: ParcelLimits = LIMITS
    control_bytes: int = 65_536
    messages: int = 1_000
    joined_bytes: int = 262_144  # A sender combines messages into frames up to this size.

    @property
    def frame_bytes(self) -> int:
        """Maximum size of a frame, which holds either one resent batch or several combined messages."""
        return max(1 + self.parcel.bytes, self.control_bytes, self.joined_bytes)


LINK_LIMITS: Final = LinkLimits()


@dataclass(frozen=True, slots=True)
class Certified:
    """A chain's certificate as signed by the tracker. `has_events` is False if the chain has published nothing yet."""

    token: str = field(repr=False)
    begun: bool = False


@dataclass(frozen=True, slots=True)
class Join:
    """Offer to share a stream with the receiver, with the tracker's ticket that permits it."""

    stream: str
    ticket: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Leave:
    """Notice that the sender no longer shares a stream with the receiver."""

    stream: str


@dataclass(frozen=True, slots=True)
class Heads:
    """Announcement of the events that the sender has cached, for each chain.

    Attributes:
        cached_ranges: Oldest and newest sequence number by chain. If nothing is cached, the oldest is the
            newest plus 1.
        backfill_starts: First sequence number that a newly joined node should fetch, for chains with older events.
    """

    heads: Mapping[bytes, tuple[int, int]]
    recent: Mapping[bytes, int] = field(default_factory=dict)


class Head(NamedTuple):
    """The range of one chain's events that a neighbor has announced in a HEADS message."""

    oldest: int
    newest: int
    recent: int


@dataclass(frozen=True, slots=True)
class Wanted:
    """Request to resend the events `first` to `last` of a chain."""

    chain: bytes
    first: int
    last: int


@dataclass(frozen=True, slots=True)
class Absent:
    """Reply to a resend request: the sender has none of the events `first` to `last` of the chain."""

    chain: bytes
    first: int
    last: int


@dataclass(frozen=True, slots=True)
class Resent:
    """A signed batch that is sent in reply to a resend request."""

    parcel: Parcel


@dataclass(frozen=True, slots=True)
class Need:
    """Request for the certificates of chains for which the sender has no valid one."""

    chains: tuple[bytes, ...]


Message: TypeAlias = Parcel | Certified | Join | Leave | Heads | Wanted | Absent | Resent | Need


def encode(message: Message) -> bytes:
    """Encode a link message. A signed batch is returned as its original bytes.

    Raises:
        ValueError: The receiver would reject the message, for an invalid name, token or range, or too many heads.
    """
    match message:
        case Parcel(data=data):
            return data
        case Resent(batch):
            return bytes((_RESENT_TYPE,)) + batch.data
        case Certified(token, has_events):
            return _counted(_BEGUN if has_events else _CERTIFICATE_TYPE, _token(token).encode())
        case Join(stream, ticket):
            text = json.dumps({"stream": _name(stream), "ticket": _token(ticket)}, separators=(",", ":"))
            return _counted(_JOIN_TYPE, text.encode())
        case Leave(stream):
            return _counted(_LEAVE_TYPE, _name(stream).encode())
        case Heads(cached_ranges, backfill_starts):
            return _counted(_HEADS_TYPE, _encode_heads(cached_ranges, backfill_starts))
        case Wanted(chain, first, last):
            return _counted(_WANT_TYPE, _encode_range(chain, first, last))
        case Absent(chain, first, last):
            return _counted(_ABSENT_TYPE, _encode_range(chain, first, last))
        case Need(chains):
            return _counted(_NEED_TYPE, _encode_chain_ids(chains))


def heads_of(heads: Heads) -> Iterator[Heads]:
    """Split a HEADS message into messages within the size limit. Yield nothing if it is empty."""
    entries = list(heads.heads.items())
    for start in range(0, len(entries), _MAX_HEADS_PER_MESSAGE):
        ranges = dict(entries[start : start + _MAX_HEADS_PER_MESSAGE])
        yield Heads(ranges, {chain: heads.recent[chain] for chain in ranges if chain in heads.recent})


def frames(encoded: Iterable[bytes], limits: LinkLimits = LINK_LIMITS) -> Iterator[bytes]:
    """Combine encoded messages, in order, into as few frames as the limits allow. A lone message is not copied."""
    parts: list[bytes] = []
    size = 0
    for data in encoded:
        if parts and (size + len(data) > limits.joined_bytes or len(parts) >= limits.messages):
            yield parts[0] if len(parts) == 1 else b"".join(parts)
            parts, size = [], 0
        parts.append(data)
        size += len(data)
    if parts:
        yield parts[0] if len(parts) == 1 else b"".join(parts)


def decode(frame: bytes, limits: LinkLimits = LINK_LIMITS) -> list[Message]:
    """Decode the messages of a frame. A batch that fills the whole frame is not copied.

    Raises:
        ProtocolError: The frame is empty or malformed, or exceeds a limit. The error names the position.
    """
    if len(frame) > limits.frame_bytes:
        raise ProtocolError(f"a frame of {len(frame)} bytes; the limit is {limits.frame_bytes}")
    if not frame:
        raise ProtocolError("a frame without a message")
    messages: list[Message] = []
    offset = 0
    while offset < len(frame):
        if len(messages) == limits.messages:
            raise ProtocolError(f"byte {offset}: more than {limits.messages} messages in a frame")
        try:
            message, offset = _message(frame, offset, limits)
        except ProtocolError as error:
            raise ProtocolError(f"message {len(messages) + 1} at byte {offset}: {error}") from error
        messages.append(message)
    return messages


def _message(frame: bytes, offset: int, limits: LinkLimits) -> tuple[Message, int]:
    message_type = frame[offset]
    if message_type == _BATCH_TYPE:
        return read_at(frame, offset, limits.parcel)
    if message_type == _RESENT_TYPE:
        batch, end = read_at(frame, offset + 1, limits.parcel)
        return Resent(batch), end
    reader = _PAYLOAD_READERS.get(message_type)
    if reader is None:
        raise ProtocolError(f"unknown message type {message_type}")
    length, start = read_varint(frame, offset + 1, "length")
    if length > limits.control_bytes:
        raise ProtocolError(f"length: {length} bytes; the limit is {limits.control_bytes}")
    end = start + length
    if end > len(frame):
        raise ProtocolError(f"length: {end - len(frame)} bytes of {length} are missing")
    return reader(frame[start:end]), end


def _read_certificate(data: bytes, *, has_events: bool = False) -> Certified:
    return Certified(_token(_text(data)), has_events)


def _read_join(data: bytes) -> Join:
    join = parse_document(Join, data)
    return Join(_name(join.stream), _token(join.ticket))


def _read_leave(data: bytes) -> Leave:
    return Leave(_name(_text(data)))


def _read_heads(data: bytes) -> Heads:
    cached_ranges: dict[bytes, tuple[int, int]] = {}
    backfill_starts: dict[bytes, int] = {}
    offset = 0
    while offset < len(data):
        chain, offset = _read_chain_id(data, offset)
        oldest, offset = read_varint(data, offset, "oldest")
        old_count, offset = read_varint(data, offset, "old")
        recent_count, offset = read_varint(data, offset, "recent")
        next_number = oldest + old_count + recent_count
        if not 1 <= oldest <= next_number <= MOST:
            raise ProtocolError(f"heads: {oldest} to {next_number - 1} is not a valid range")
        if chain in cached_ranges:
            raise ProtocolError(f"heads: the chain {chain.hex()} occurs twice")
        if len(cached_ranges) == _MAX_HEADS_PER_MESSAGE:
            raise ProtocolError(f"heads: there are more than {_MAX_HEADS_PER_MESSAGE}")
        cached_ranges[chain] = (oldest, next_number - 1)
        if old_count:
            backfill_starts[chain] = oldest + old_count
    return Heads(cached_ranges, backfill_starts)


def _read_range(data: bytes) -> tuple[bytes, int, int]:
    chain, offset = _read_chain_id(data, 0)
    first, offset = read_varint(data, offset, "first")
    last, offset = read_varint(data, offset, "last")
    if offset != len(data):
        raise ProtocolError(f"last: {len(data) - offset} unexpected bytes follow")
    if not 1 <= first <= last:
        raise ProtocolError(f"first and last: {first} to {last} is not a valid range")
    return chain, first, last


def _read_need(data: bytes) -> Need:
    chains: list[bytes] = []
    offset = 0
    while offset < len(data):
        chain, offset = _read_chain_id(data, offset)
        chains.append(chain)
    if not 0 < len(chains) <= MOST_NEEDED:
        raise ProtocolError(f"need: {len(chains)} chains; expected 1 to {MOST_NEEDED}")
    return Need(tuple(chains))


def _read_chain_id(data: bytes, offset: int) -> tuple[bytes, int]:
    chain = data[offset : offset + CHAIN_BYTES]
    if len(chain) < CHAIN_BYTES:
        raise ProtocolError(f"chain: {CHAIN_BYTES - len(chain)} bytes of {CHAIN_BYTES} are missing")
    return chain, offset + CHAIN_BYTES


_PAYLOAD_READERS: Final[Mapping[int, Callable[[bytes], Message]]] = {
    _CERTIFICATE_TYPE: _read_certificate,
    _JOIN_TYPE: _read_join,
    _LEAVE_TYPE: _read_leave,
    _HEADS_TYPE: _read_heads,
    _WANT_TYPE: lambda data: Wanted(*_read_range(data)),
    _ABSENT_TYPE: lambda data: Absent(*_read_range(data)),
    _NEED_TYPE: _read_need,
    _BEGUN: partial(_read_certificate, has_events=True),
}


def _counted(message_type: int, payload: bytes) -> bytes:
    return b"".join((bytes((message_type,)), varint(len(payload)), payload))


def _encode_heads(
    cached_ranges: Mapping[bytes, tuple[int, int]], backfill_starts: Mapping[bytes, int]
) -> bytes:
    if len(cached_ranges) > _MAX_HEADS_PER_MESSAGE:
        raise ProtocolError(f"heads: there are more than {_MAX_HEADS_PER_MESSAGE}")
    parts: list[bytes] = []
    for chain, (oldest, newest) in cached_ranges.items():
        backfill_start = backfill_starts.get(chain, oldest)
        if len(chain) != CHAIN_BYTES or not 1 <= oldest <= backfill_start <= newest + 1 <= MOST:
            raise ProtocolError(f"heads: {oldest} to {newest} of {chain.hex()} is not a valid range")
        parts += (chain, varint(oldest), varint(backfill_start - oldest), varint(newest + 1 - backfill_start))
    return b"".join(parts)


def _encode_chain_ids(chains: tuple[bytes, ...]) -> bytes:
    if not 0 < len(chains) <= MOST_NEEDED or any(len(chain) != CHAIN_BYTES for chain in chains):
        raise ProtocolError(
            f"need: {len(chains)} chains; expected 1 to {MOST_NEEDED}, of {CHAIN_BYTES} bytes each"
        )
    return b"".join(chains)


def _encode_range(chain: bytes, first: int, last: int) -> bytes:
    if len(chain) != CHAIN_BYTES or not 1 <= first <= last:
        raise ProtocolError(f"first and last: {first} to {last} of {chain.hex()} is not a valid range")
    return chain + varint(first) + varint(last)


def _text(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        raise ProtocolError(f"byte {error.start} is not UTF-8") from error


def _name(stream: str) -> str:
    if len(stream) > _MAX_STREAM_NAME_CHARS or not is_stream_name(stream):
        raise ProtocolError(f"stream: {_quote_briefly(stream)} is not a valid stream name")
    return stream


def _token(token: str) -> str:
    if len(token) > _MAX_TOKEN_CHARS or _JWT_PATTERN.fullmatch(token) is None:
        raise ProtocolError(
            f"token: {_quote_briefly(token)} is not a JWT of at most {_MAX_TOKEN_CHARS} characters"
        )
    return token


def _quote_briefly(text: str) -> str:
    return ascii(text if len(text) <= _MAX_QUOTED_CHARS else f"{text[:_MAX_QUOTED_CHARS]}...")
