"""One change of the dataset as bytes: a header that checks itself, and a payload that the header checks.

::

    "TWJr"  flags u32  length u32  crc32(payload) u32  sequence u64  time in ms u64  crc32(header) u32     little endian
    payload of `length` bytes: the body, deflated where that makes it smaller (flag 1), and a line feed
    body: four lengths u32, then origin, graphs there after it, graphs dropped, quads deleted, quads inserted
    origin: the client; if the request had an idempotency key, the details of its receipt and U+001F come first

The last byte is never zero: a record whose end reads as zeros was never written to its end.
"""

from __future__ import annotations

import struct
import zlib
from typing import NamedTuple

from triplewire.broker.model import QuadDelta

from .quad_lines import graph_text, graphs_of, lines, read_graph, read_lines, rewritten

MAGIC = b"TWJr"
HEADER = struct.Struct("<4sIIIQQI")
_UNCHECKED_HEADER = struct.Struct("<4sIIIQQ")
_LENGTHS = struct.Struct("<IIII")
_DEFLATED = 1
_DEFLATE_BYTES = 4096  # below it, deflating costs more time than its bytes are worth
_END = b"\n"
RECEIPT_SEPARATOR = "\x1f"


class Frame(NamedTuple):
    """A record as it lies in a segment, its checksums right; `payload` is what they cover."""

    sequence: int
    time_ms: int
    flags: int
    payload: bytes


class Record(NamedTuple):
    """One change: who made it and when, and the quads as lines of N-Quads.

    `graphs` are the named graphs that are there because of it: created without a quad, or there with a quad inserted.
    `receipt` has the details of a request with an idempotency key (receipts.py).
    """

    sequence: int
    time_ms: int
    client: str
    inserted: bytes
    deleted: bytes
    graphs: tuple[str, ...]
    dropped: tuple[str, ...]
    receipt: str = ""

    @property
    def origin(self) -> str:
        """The receipt and the client, as they are stored."""
        return f"{self.receipt}{RECEIPT_SEPARATOR}{self.client}" if self.receipt else self.client

    @classmethod
    def of(cls, delta: QuadDelta, sequence: int, time_ms: int, origin: str) -> Record:
        """The record of `delta`.

        Raises:
            MalformedRequest: a term can't be written as N-Quads.
        """
        there = graphs_of(delta.inserted)
        if delta.created:
            there |= delta.created
        receipt, client = split_origin(origin)
        return cls(
            sequence,
            time_ms,
            client,
            lines(delta.inserted),
            lines(delta.deleted),
            tuple(map(graph_text, there)),
            tuple(map(graph_text, delta.dropped)),
            receipt,
        )

    def rewritten(self) -> Record:
        """The same as this version of Oxigraph writes it.  Raises SyntaxError."""
        return self._replace(inserted=rewritten(self.inserted), deleted=rewritten(self.deleted))

    def delta(self) -> QuadDelta:
        """The change itself."""
        inserted = frozenset(read_lines(self.inserted))
        implied = graphs_of(inserted)
        created = frozenset(map(read_graph, self.graphs)) - implied
        return QuadDelta(
            inserted,
            frozenset(read_lines(self.deleted)),
            created,  # type: ignore[arg-type]  # only graphs of quads can have blank nodes for names
            frozenset(map(read_graph, self.dropped)),  # type: ignore[arg-type]  # the same
        )


def split_origin(origin: str) -> tuple[str, str]:
    """Split the origin of a record into the details of its receipt, which may be empty, and its client."""
    receipt, separator, client = origin.partition(RECEIPT_SEPARATOR)
    return (receipt, client) if separator else ("", origin)


def encode(record: Record) -> bytes:
    """The record as the bytes of a segment."""
    origin = record.origin.encode("utf-8", "replace")
    graphs = "\n".join(record.graphs).encode()
    dropped = "\n".join(record.dropped).encode()
    lengths = _LENGTHS.pack(len(origin), len(graphs), len(dropped), len(record.deleted))
    body = b"".join((lengths, origin, graphs, dropped, record.deleted, record.inserted))
    flags = 0
    if len(body) > _DEFLATE_BYTES and len(deflated := zlib.compress(body, 1)) < len(body):
        body, flags = deflated, _DEFLATED
    return frame_bytes(record.sequence, record.time_ms, flags, body + _END)


def frame_bytes(sequence: int, time_ms: int, flags: int, payload: bytes) -> bytes:
    """The fields of a `Frame` as the bytes of a segment."""
    header = _UNCHECKED_HEADER.pack(MAGIC, flags, len(payload), zlib.crc32(payload), sequence, time_ms)
    return b"".join((header, zlib.crc32(header).to_bytes(4, "little"), payload))


def origin_of(frame: Frame) -> str:
    """Return the origin of the record in a frame without decoding its quads.

    Raises:
        ValueError: The payload is not a record.
    """
    body = frame.payload
    try:
        if frame.flags & _DEFLATED:
            (length, *_) = _LENGTHS.unpack(zlib.decompressobj().decompress(body, _LENGTHS.size))
            body = zlib.decompressobj().decompress(body, _LENGTHS.size + length)
        length = _LENGTHS.unpack_from(body)[0]
    except (zlib.error, struct.error) as error:
        raise ValueError(str(error)) from error
    return body[_LENGTHS.size : _LENGTHS.size + length].decode()


def decode(frame: Frame) -> Record:
    """The record in a frame.

    Raises:
        ValueError: the payload is not one; its checksum was right, so another program made it.
    """
    try:
        body = zlib.decompress(frame.payload[:-1]) + _END if frame.flags & _DEFLATED else frame.payload
        clients, graphs, dropped, deleted = _LENGTHS.unpack_from(body)
    except (zlib.error, struct.error) as error:
        raise ValueError(str(error)) from error
    at_graphs = _LENGTHS.size + clients
    at_dropped = at_graphs + graphs
    at_deleted = at_dropped + dropped
    at_inserted = at_deleted + deleted
    receipt, client = split_origin(body[_LENGTHS.size : at_graphs].decode())
    return Record(
        frame.sequence,
        frame.time_ms,
        client,
        body[at_inserted:-1],
        body[at_deleted:at_inserted],
        tuple(body[at_graphs:at_dropped].decode().split("\n")) if graphs else (),
        tuple(body[at_dropped:at_deleted].decode().split("\n")) if dropped else (),
        receipt,
    )
