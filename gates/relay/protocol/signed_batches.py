"""Signed batches: consecutive events of one chain, which are signed once and forwarded byte for byte.

::

    01                    message type on a link (see messages.py)
    chain                 8 bytes: the chain ID
    first                 varint: sequence number of the first event in its chain, from 1
    count                 varint: number of events, at least 1
    length                varint: size of the events in bytes
    events                in the stream's wire format (broker/wire/items.py), back to back
    signature             64 bytes: Ed25519 (RFC 8032) over `triplewire-parcel.1`, a zero byte, and all of the above

A batch adds 80 bytes to one event of 308 bytes, as long as the sequence number is below 2^28. A batch states its own
length, so one WebSocket message can hold several.

A chain ID is derived from the stream, the publishing node and its key, so a node cannot obtain a certificate for
another node's chain.

Forwarding never parses events: `read_batch` reads only the header, and `verify_batch` treats the rest as
bytes. Events are parsed only when they are delivered to a stream.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from triplewire.broker.errors import ProtocolError
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import (
    CONSUMED_EVENT_SIZE_LIMITS,
    PUBLISHED_EVENT_SIZE_LIMITS,
    Item,
    encode_event,
)

CHAIN_ID_BYTES: Final = 8
SIGNATURE_BYTES: Final = 64
BATCH_TYPE_BYTE: Final = b"\x01"
# Each kind of signed data has its own prefix, so that a signature for one purpose is invalid for any other.
_BATCH_SIGNATURE_PREFIX: Final = b"triplewire-parcel.1\x00"
_CHAIN_ID_HASH_PREFIX: Final = b"triplewire-chain.1"
_KEY_PROOF_SIGNATURE_PREFIX: Final = b"triplewire-chain-proof.1"
_CHAIN_ID_END_OFFSET: Final = len(BATCH_TYPE_BYTE) + CHAIN_ID_BYTES
MAX_VARINT: Final = 2**63 - 1  # fits a signed 64-bit integer, which other languages also have
_MAX_VARINT_BYTES: Final = 9


@dataclass(frozen=True, slots=True)
class BatchLimits:
    """Maximum number and total size of the events in one signed batch. The largest publishable event fits."""

    max_events: int = 10_000
    max_events_bytes: int = PUBLISHED_EVENT_SIZE_LIMITS.max_body_bytes + CONSUMED_EVENT_SIZE_LIMITS.max_header_bytes

    @property
    def max_batch_bytes(self) -> int:
        """Maximum size of a batch, including its header and signature."""
        return self.max_events_bytes + _CHAIN_ID_END_OFFSET + 3 * len(encode_varint(MAX_VARINT)) + SIGNATURE_BYTES


DEFAULT_BATCH_LIMITS: Final = BatchLimits()


@dataclass(frozen=True, slots=True)
class SignedBatch:
    """Consecutive events of one publisher, under one signature.

    `wire_bytes` holds the complete batch, exactly as it is forwarded.
    """

    chain_id: bytes
    first_event_number: int
    event_count: int
    wire_bytes: bytes = field(repr=False)
    events_offset: int = field(repr=False)  # position of the first event in `data`

    @property
    def last_event_number(self) -> int:
        """Sequence number of the last event."""
        return self.first_event_number + self.event_count - 1

    @property
    def encoded_events(self) -> bytes:
        """The events in the stream's wire format, back to back."""
        return self.wire_bytes[self.events_offset : -SIGNATURE_BYTES]

    @property
    def signature(self) -> bytes:
        """The Ed25519 signature, 64 bytes long."""
        return self.wire_bytes[-SIGNATURE_BYTES:]


def derive_chain_id(stream: str, node: str, public_key: bytes) -> bytes:
    """Derive the 8-byte ID of the event sequence (chain) that `node` publishes in `stream` with an Ed25519 key.

    Each chain has its own key. To claim another node's chain, an attacker needs a second preimage, which
    takes 2^64 tries.
    """
    return hashlib.sha256(_join_fields_with_nul_bytes(_CHAIN_ID_HASH_PREFIX, stream, node, public_key)).digest()[
        :CHAIN_ID_BYTES
    ]


def create_key_possession_proof(stream: str, node: str, key: Ed25519PrivateKey) -> bytes:
    """Sign a proof for the trackers that `node` holds the private key with which it signs its events in `stream`."""
    return key.sign(_join_fields_with_nul_bytes(_KEY_PROOF_SIGNATURE_PREFIX, stream, node))


def verify_key_possession_proof(stream: str, node: str, public_key: bytes, proof: bytes) -> bool:
    """Return whether `proof` was signed with the private key that belongs to the 32-byte `public_key`."""
    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(
            proof, _join_fields_with_nul_bytes(_KEY_PROOF_SIGNATURE_PREFIX, stream, node)
        )
    except (InvalidSignature, ValueError):
        return False
    return True


def _join_fields_with_nul_bytes(purpose: bytes, stream: str, node: str, *extra_fields: bytes) -> bytes:
    # Stream names and node IDs cannot contain a zero byte, so the result is unambiguous.
    return b"\x00".join((purpose, stream.encode("ascii"), node.encode("ascii"), *extra_fields))


def sign_batch(
    chain: bytes,
    first: int,
    events: Sequence[Item],
    key: Ed25519PrivateKey,
    limits: BatchLimits = DEFAULT_BATCH_LIMITS,
) -> SignedBatch:
    """Build a signed batch of `events`, numbered from `first`.

    Raises:
        ValueError: The chain ID is not 8 bytes long, `first` is out of range, or the events are empty or
            exceed a limit.
    """
    encoded_events = b"".join(map(encode_event, events))
    if len(chain) != CHAIN_ID_BYTES:
        raise ValueError(f"a chain ID has {CHAIN_ID_BYTES} bytes, not {len(chain)}")
    try:
        _check_batch_header(first, len(events), len(encoded_events), limits)
    except ProtocolError as error:
        raise ValueError(str(error)) from error
    header = b"".join(
        (
            BATCH_TYPE_BYTE,
            chain,
            encode_varint(first),
            encode_varint(len(events)),
            encode_varint(len(encoded_events)),
        )
    )
    content = header + encoded_events
    return SignedBatch(chain, first, len(events), content + key.sign(_BATCH_SIGNATURE_PREFIX + content), len(header))


def read_batch(data: bytes, offset: int, limits: BatchLimits = DEFAULT_BATCH_LIMITS) -> tuple[SignedBatch, int]:
    """Read the batch that starts at `offset`, and return it with its end offset.

    If the batch fills all of `data`, the bytes are not copied.

    Raises:
        ProtocolError: The batch is malformed or exceeds a limit.
    """
    if data[offset : offset + 1] != BATCH_TYPE_BYTE:
        raise ProtocolError(
            f"a batch starts with the byte {BATCH_TYPE_BYTE[0]}; byte {offset} is {data[offset : offset + 1].hex()!r}"
        )
    position = offset + _CHAIN_ID_END_OFFSET
    first, position = read_varint(data, position, "first")
    count, position = read_varint(data, position, "count")
    length, events_offset = read_varint(data, position, "length")
    _check_batch_header(first, count, length, limits)
    end = events_offset + length + SIGNATURE_BYTES
    if end > len(data):
        raise ProtocolError(f"truncated batch: {end - len(data)} bytes of its events and signature are missing")
    batch_data = data if not offset and end == len(data) else data[offset:end]
    return SignedBatch(
        batch_data[len(BATCH_TYPE_BYTE) : _CHAIN_ID_END_OFFSET],
        first,
        count,
        batch_data,
        events_offset - offset,
    ), end


def verify_batch(batch: SignedBatch, key: Ed25519PublicKey) -> bool:
    """Return whether the batch was signed with the private key that belongs to `key`."""
    try:
        key.verify(batch.signature, _BATCH_SIGNATURE_PREFIX + batch.wire_bytes[:-SIGNATURE_BYTES])
    except InvalidSignature:
        return False
    return True


def unpack_events(batch: SignedBatch) -> list[Item]:
    """Parse the events of a batch.

    Raises:
        ProtocolError: An event is malformed, or the number of events differs from the batch's header.
    """
    reader = EventReader(CONSUMED_EVENT_SIZE_LIMITS)
    events = reader.feed(batch.encoded_events)
    if reader.error is not None:
        raise reader.error
    reader.finish()
    if len(events) != batch.event_count:
        raise ProtocolError(f"the batch declares {batch.event_count} events but has {len(events)}")
    return events


def _check_batch_header(first: int, count: int, length: int, limits: BatchLimits) -> None:
    if first < 1:
        raise ProtocolError(f"first: the events of a chain are numbered from 1, not from {first}")
    if not 1 <= count <= limits.max_events:
        raise ProtocolError(f"count: a batch has 1 to {limits.max_events} events, not {count}")
    # The number after the last event must also fit into a varint, because HEADS messages refer to it.
    if first + count > MAX_VARINT:
        raise ProtocolError(f"count: the last event's number, {first + count - 1}, must be less than {MAX_VARINT}")
    if length > limits.max_events_bytes:
        raise ProtocolError(f"length: the events have {length} bytes; the limit is {limits.max_events_bytes}")


def encode_varint(number: int) -> bytes:
    """Encode a number from 0 to `MAX_VARINT` as LEB128.

    Each byte holds seven bits, the lowest first, and every byte but the last has its high bit set. Each
    number has only one encoding: `read_varint` rejects longer ones.

    Raises:
        ValueError: The number is out of range.
    """
    if not 0 <= number <= MAX_VARINT:
        raise ValueError(f"{number} is not a number from 0 to {MAX_VARINT}")
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def read_varint(data: bytes, offset: int, field_name: str) -> tuple[int, int]:
    """Read the varint at `offset`, and return it with its end offset. `field_name` is used in error messages.

    Raises:
        ProtocolError: The varint is truncated, too large, or longer than necessary.
    """
    if offset < len(data) and data[offset] <= 0x7F:  # Most numbers fit into one byte.
        return data[offset], offset + 1
    number = shift = 0
    for position in range(offset, min(offset + _MAX_VARINT_BYTES, len(data))):
        byte = data[position]
        number |= (byte & 0x7F) << shift
        if byte <= 0x7F:
            if not byte and position > offset:
                raise ProtocolError(f"{field_name} at byte {offset}: the number's encoding is longer than necessary")
            return number, position + 1
        shift += 7
    if offset + _MAX_VARINT_BYTES <= len(data):
        raise ProtocolError(f"{field_name} at byte {offset}: the number is greater than {MAX_VARINT}")
    raise ProtocolError(f"{field_name} at byte {offset}: the number is truncated")
