"""Binary format of a journal record: a checksummed header and a checksummed payload.

::

    "TWJr"  flags u32  length u32  crc32(payload) u32  sequence u64  time in ms u64  crc32(header) u32
        little endian
    payload of `length` bytes: the body, deflated if that makes it smaller (flag 1), and a line feed
    body: four lengths u32, then origin, graphs that exist afterwards, graphs dropped, quads deleted, quads inserted
    graphs that exist afterwards: a graph that the change created is listed twice, if quads are inserted
    origin: the client (authors.py); if the request had an idempotency key, the details of its receipt and U+001F
        come first; or an edit of a history (broker/history/edit/edits.py)
    flag 2: the client may only append
    flag 4: the body is deflated, and a second deflated stream follows it, which versions up to 0.4.0 ignore. For each
        displaced reading (broker/readings/elements.py), it has two lengths u32, quads deleted and quads inserted.

The last byte is never zero, so a record that ends in zeros was not written completely.
"""

from __future__ import annotations

import io
import struct
import zlib
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import HISTORY_EDIT_PREFIX, QuadDelta
from triplewire.broker.model.quad_sets import LargeQuadSet
from triplewire.broker.runtime.memory import require_memory

from .line_sets import read_quad_set
from .long_nquads import MAX_BYTES_IN_ONE_PIECE, DeflatedBody, NQuads, inflate_start, iter_blocks, make_nquads
from .quad_lines import (
    WRITER_VERSION,
    convert_nquads,
    format_graph_name,
    named_graphs_of,
    parse_graph_name,
    parse_quads,
    serialize_quads,
)

RECORD_MAGIC = b"TWJr"
RECORD_HEADER = struct.Struct("<4sIIIQQI")
_HEADER_WITHOUT_CRC = struct.Struct("<4sIIIQQ")
_FIELD_LENGTHS_STRUCT = struct.Struct("<IIII")
_FLAG_DEFLATED, _FLAG_APPEND_ONLY, _FLAG_DISPLACED = 1, 2, 4
_DISPLACED_LENGTHS_STRUCT = struct.Struct("<II")
_MIN_DEFLATE_BYTES = 4096  # for smaller bodies, the time costs more than the saved bytes are worth
_PAYLOAD_TERMINATOR = b"\n"
_MAX_LENGTH = 2**32 - 1
RECEIPT_CLIENT_SEPARATOR = "\x1f"


class RecordFrame(NamedTuple):
    """A journal record whose checksums have been verified, but whose payload is not decoded yet."""

    sequence_number: int
    time_ms: int
    flags: int
    payload: bytes


class JournalRecord(NamedTuple):
    """One change to the dataset: its client, its timestamp, and the inserted and deleted quads as N-Quads.

    `created_or_written_graphs` lists the named graphs that the change created or inserted quads into.
    `idempotency_receipt` has the details of a request with an idempotency key (receipts.py). `displaced_nquads` has
    the deleted and the inserted quads of each of the delta's `displaced`.
    """

    sequence_number: int
    time_ms: int
    client: str
    inserted_nquads: NQuads
    deleted_nquads: NQuads
    created_or_written_graphs: tuple[str, ...]
    dropped_graphs: tuple[str, ...]
    idempotency_receipt: str = ""
    is_append_only: bool = False
    displaced_nquads: tuple[tuple[bytes, bytes], ...] = ()

    @property
    def history_edit(self) -> str:
        """The edit of a history that the record has in place of a client, or an empty string."""
        return self.client if self.client.startswith(HISTORY_EDIT_PREFIX) and not self.idempotency_receipt else ""

    @property
    def receipt_and_client(self) -> str:
        """The request's idempotency details, if any, and its client, joined into the string that the record stores."""
        return (
            f"{self.idempotency_receipt}{RECEIPT_CLIENT_SEPARATOR}{self.client}"
            if self.idempotency_receipt
            else self.client
        )

    @property
    def new_graphs(self) -> set[str]:
        """The graphs that the change created. Up to version 0.5.0, only a record that inserts no quad shows them."""
        if not self.inserted_nquads:
            return set(self.created_or_written_graphs)
        return {graph for graph, count in Counter(self.created_or_written_graphs).items() if count > 1}

    @classmethod
    def from_delta(cls, delta: QuadDelta, sequence: int, time_ms: int, origin: str) -> JournalRecord:
        """Create the record for `delta`.

        Raises:
            MalformedRequest: A term cannot be written as N-Quads.
        """
        existing_graphs = named_graphs_of(delta.inserted)
        if delta.created_graphs:
            existing_graphs |= delta.created_graphs
        new_graphs: Iterable[NamedNode | BlankNode] = ()
        if delta.inserted and (delta.created_graphs or delta.implicitly_created_graphs):
            new_graphs = existing_graphs & (delta.created_graphs | delta.implicitly_created_graphs)
        receipt, client = split_receipt_and_client(origin)
        return cls(
            sequence_number=sequence,
            time_ms=time_ms,
            client=client,
            inserted_nquads=_serialize(delta.inserted),
            deleted_nquads=_serialize(delta.deleted),
            created_or_written_graphs=tuple(map(format_graph_name, (*existing_graphs, *new_graphs))),
            dropped_graphs=tuple(map(format_graph_name, delta.dropped_graphs)),
            idempotency_receipt=receipt,
            is_append_only=delta.is_append_only,
            displaced_nquads=tuple(map(_serialize_displaced, delta.displaced)),
        )

    def convert_from(self, writer: str) -> JournalRecord:
        """Return a record of the version `writer` with its N-Quads as this version writes them.

        Raises:
            SyntaxError: The record's quads are not valid N-Quads.
        """
        if writer == WRITER_VERSION:
            return self
        return self._replace(
            inserted_nquads=_convert(self.inserted_nquads, writer),
            deleted_nquads=_convert(self.deleted_nquads, writer),
            displaced_nquads=tuple(
                (convert_nquads(deleted, writer), convert_nquads(inserted, writer))
                for deleted, inserted in self.displaced_nquads
            ),
        )

    def to_quad_delta(self) -> QuadDelta:
        """Convert the record to a `QuadDelta`. The quads of a large record are parsed when they are read."""
        inserted = read_quad_set(self.inserted_nquads)
        implied_graphs = named_graphs_of(inserted)
        created = frozenset(map(parse_graph_name, self.created_or_written_graphs)) - implied_graphs
        return QuadDelta(
            inserted,
            read_quad_set(self.deleted_nquads),
            created,  # type: ignore[arg-type]  # only graphs with quads can be named by blank nodes
            frozenset(map(parse_graph_name, self.dropped_graphs)),  # type: ignore[arg-type]  # same reason as for `created`
            is_append_only=self.is_append_only,
            displaced=tuple(map(_parse_displaced, self.displaced_nquads)),
        )


def _serialize(quads: Collection[Quad]) -> NQuads:
    if not isinstance(quads, (set, frozenset)) and isinstance(quads, LargeQuadSet):  # the second test is slow
        return make_nquads(quads.iter_nquads, quads.measure_nquads())
    return serialize_quads(quads)


def _convert(text: NQuads, writer: str) -> NQuads:
    if isinstance(text, bytes):
        return convert_nquads(text, writer)
    return make_nquads(lambda: (convert_nquads(block, writer) for block in iter_blocks(text)))


def _serialize_displaced(delta: QuadDelta) -> tuple[bytes, bytes]:
    return serialize_quads(delta.deleted), serialize_quads(delta.inserted)


def _parse_displaced(nquads: tuple[bytes, bytes]) -> QuadDelta:
    deleted, inserted = nquads
    return QuadDelta(frozenset(parse_quads(inserted)), frozenset(parse_quads(deleted)))


def split_receipt_and_client(origin: str) -> tuple[str, str]:
    """Split a journal record's `origin` into the request's idempotency details, which may be empty, and its client."""
    receipt, separator, client = origin.partition(RECEIPT_CLIENT_SEPARATOR)
    return (receipt, client) if separator else ("", origin)


def encode_record(record: JournalRecord) -> bytes:
    """Encode a record as the bytes that a journal file stores, compressing a large payload.

    Raises:
        RequestTooLarge: The record exceeds the format's lengths, or does not fit into memory.
    """
    origin = record.receipt_and_client.encode("utf-8", "replace")
    graphs = "\n".join(record.created_or_written_graphs).encode()
    dropped = "\n".join(record.dropped_graphs).encode()
    deleted, inserted = record.deleted_nquads, record.inserted_nquads
    _check_length(len(deleted))
    lengths = _FIELD_LENGTHS_STRUCT.pack(len(origin), len(graphs), len(dropped), len(deleted))
    parts = (lengths, origin, graphs, dropped, deleted, inserted)
    size = sum(map(len, parts))
    flags = _FLAG_APPEND_ONLY if record.is_append_only else 0
    if record.displaced_nquads:
        displaced = b"".join(
            _DISPLACED_LENGTHS_STRUCT.pack(len(old), len(new)) + old + new for old, new in record.displaced_nquads
        )
        payload = _deflate(parts, [displaced])
        flags |= _FLAG_DEFLATED | _FLAG_DISPLACED
    elif size > _MIN_DEFLATE_BYTES and len(payload := _deflate(parts)) <= size:
        flags |= _FLAG_DEFLATED
    else:
        payload = b"".join((lengths, origin, graphs, dropped, bytes(deleted), bytes(inserted), _PAYLOAD_TERMINATOR))
    _check_length(len(payload))
    return encode_record_frame(record.sequence_number, record.time_ms, flags, payload)


def _check_length(length: int) -> None:
    if length > _MAX_LENGTH:
        raise RequestTooLarge(
            "one write can delete at most 4 GB of N-Quads, and have at most 4 GB after compression; nothing has "
            "changed: divide the write, for example with a sub-SELECT that has a LIMIT"
        )


def _deflate(*streams: Iterable[NQuads]) -> bytes:
    """Return the payload that has the concatenated parts of each stream in compressed form."""
    payload = io.BytesIO()
    for parts in streams:
        compressor = zlib.compressobj(1)
        for part in parts:
            if isinstance(part, bytes):
                payload.write(compressor.compress(part))
                continue
            for chunk in part.iter_chunks():
                payload.write(compressor.compress(chunk))
                require_memory(payload.tell())  # the record will be a copy of the payload
        payload.write(compressor.flush())
    payload.write(_PAYLOAD_TERMINATOR)
    return payload.getvalue()


def encode_record_frame(sequence: int, time_ms: int, flags: int, payload: bytes) -> bytes:
    """Prefix an encoded payload with a checksummed header, and return the record as a journal file stores it."""
    header = _HEADER_WITHOUT_CRC.pack(RECORD_MAGIC, flags, len(payload), zlib.crc32(payload), sequence, time_ms)
    return b"".join((header, zlib.crc32(header).to_bytes(4, "little"), payload))


def read_receipt_and_client(frame: RecordFrame) -> str:
    """Return the string with a journal record's idempotency details and client, without decoding its quads.

    Raises:
        ValueError: The payload is not a record.
    """
    try:
        body = frame.payload
        if frame.flags & _FLAG_DEFLATED:
            body = inflate_start(frame.payload, _FIELD_LENGTHS_STRUCT.size)
        end = _FIELD_LENGTHS_STRUCT.size + _FIELD_LENGTHS_STRUCT.unpack_from(body)[0]
        if frame.flags & _FLAG_DEFLATED:
            body = inflate_start(frame.payload, end)
    except (zlib.error, struct.error) as error:
        raise ValueError(str(error)) from error
    return body[_FIELD_LENGTHS_STRUCT.size : end].decode()


def decode_record(frame: RecordFrame) -> JournalRecord:
    """Decompress and split the payload of a raw journal record into a `JournalRecord`.

    Raises:
        ValueError: The payload is not a record. Its checksum was correct, so another program wrote it.
    """
    try:
        select, size, trailer = _open_body(frame)
        origin_length, graphs_length, dropped_length, deleted_length = _FIELD_LENGTHS_STRUCT.unpack(
            bytes(select(0, _FIELD_LENGTHS_STRUCT.size))
        )
        displaced = _decode_displaced(trailer) if frame.flags & _FLAG_DISPLACED else ()
    except (zlib.error, struct.error) as error:
        raise ValueError(str(error)) from error
    graphs_start = _FIELD_LENGTHS_STRUCT.size + origin_length
    dropped_start = graphs_start + graphs_length
    deleted_start = dropped_start + dropped_length
    inserted_start = deleted_start + deleted_length
    head = bytes(select(0, deleted_start))
    receipt, client = split_receipt_and_client(head[_FIELD_LENGTHS_STRUCT.size : graphs_start].decode())
    return JournalRecord(
        frame.sequence_number,
        frame.time_ms,
        client=client,
        inserted_nquads=select(inserted_start, size),
        deleted_nquads=select(deleted_start, inserted_start),
        created_or_written_graphs=tuple(head[graphs_start:dropped_start].decode().split("\n")) if graphs_length else (),
        dropped_graphs=tuple(head[dropped_start:].decode().split("\n")) if dropped_length else (),
        idempotency_receipt=receipt,
        is_append_only=bool(frame.flags & _FLAG_APPEND_ONLY),
        displaced_nquads=displaced,
    )


def _open_body(frame: RecordFrame) -> tuple[Callable[[int, int], NQuads], int, bytes]:
    """Return a function that selects a range of a record's body, the body's size, and the bytes that follow it."""
    payload = frame.payload
    if not frame.flags & _FLAG_DEFLATED:
        return lambda start, end: payload[start:end], len(payload) - len(_PAYLOAD_TERMINATOR), b""
    if len(payload) <= MAX_BYTES_IN_ONE_PIECE:
        stream = zlib.decompressobj()
        text = stream.decompress(payload, MAX_BYTES_IN_ONE_PIECE)
        if stream.eof:
            return lambda start, end: text[start:end], len(text), stream.unused_data
    body = DeflatedBody(payload)
    return body.select, body.size, payload[body.compressed_size :]


def _decode_displaced(compressed: bytes) -> tuple[tuple[bytes, bytes], ...]:
    stream = io.BytesIO(zlib.decompress(compressed))
    displaced = []
    while lengths := stream.read(_DISPLACED_LENGTHS_STRUCT.size):
        deleted_length, inserted_length = _DISPLACED_LENGTHS_STRUCT.unpack(lengths)
        displaced.append((stream.read(deleted_length), stream.read(inserted_length)))
    return tuple(displaced)
