"""Wire format in which a leader sends its journal to a follower: a snapshot, then an endless feed of records.

A snapshot is a series of gzip members. The first is one line of JSON (`SnapshotStreamHeader`), and the others are the
snapshot's parts as stored on disk. Records are framed as in a segment (record.py). Between records, and while the
leader is idle, heartbeats report the position of the journal::

    "TWJb"  last released sequence u64   time in ms u64  crc32 u32                                      little endian
"""

from __future__ import annotations

import gzip
import json
import struct
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import IO, NamedTuple, TypeAlias

from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.runtime.memory import require_memory_to_load
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .long_nquads import iter_blocks
from .quad_lines import WRITER_VERSION, convert_nquads, load_nquads, parse_graph_name
from .record import RECORD_HEADER, RECORD_MAGIC, JournalRecord, RecordFrame, decode_record
from .segment import list_segment_start_sequences
from .snapshot import GZIP_WBITS, Snapshot, list_snapshot_sequence_numbers

RECORDS_MEDIA_TYPE = "application/vnd.triplewire.journal"
SNAPSHOT_MEDIA_TYPE = "application/vnd.triplewire.snapshot"
HEARTBEAT_SIZE_BYTES = 24
_HEARTBEAT_MAGIC = b"TWJb"
_HEARTBEAT_STRUCT = struct.Struct("<4sQQ")
_READ_CHUNK_BYTES = 256 * 1024


class JournalHeartbeat(NamedTuple):
    """Heartbeat with the leader's last released sequence number and its current time."""

    last_sequence_number: int
    sent_at_ms: int


FeedMessage: TypeAlias = RecordFrame | JournalHeartbeat


def encode_heartbeat(sequence: int) -> bytes:
    """Encode a heartbeat with `sequence` and the current time."""
    body = _HEARTBEAT_STRUCT.pack(_HEARTBEAT_MAGIC, sequence, int(time.time() * 1000))
    return body + zlib.crc32(body).to_bytes(4, "little")


class RecordTooLarge(ValueError):
    """A record of the feed exceeds the parser's limit."""


class JournalFeedParser:
    """Incremental parser for a feed of records and heartbeats, whose bytes may be split anywhere."""

    def __init__(self, max_record_bytes: int) -> None:
        """Create a parser that rejects records larger than `max_record_bytes`."""
        self._max_record_bytes = max_record_bytes
        self._buffer = bytearray()

    def feed(self, data: bytes) -> list[FeedMessage]:
        """Add received bytes, and return the records and heartbeats that are now complete.

        Raises:
            ValueError: The bytes are neither a valid record nor a valid heartbeat.
            RecordTooLarge: A record exceeds the limit.
        """
        self._buffer += data
        messages: list[FeedMessage] = []
        offset = 0
        while (parsed := self._parse_message(offset)) is not None:
            message, size = parsed
            messages.append(message)
            offset += size
        del self._buffer[:offset]
        return messages

    def _parse_message(self, offset: int) -> tuple[FeedMessage, int] | None:
        data = self._buffer
        magic = bytes(data[offset : offset + 4])
        if len(magic) < len(RECORD_MAGIC):
            return None
        if magic == _HEARTBEAT_MAGIC:
            return self._parse_heartbeat(offset)
        if magic != RECORD_MAGIC:
            raise ValueError(f"expected a record or a heartbeat, not {magic!r}")
        if len(data) - offset < RECORD_HEADER.size:
            return None
        _, flags, length, payload_crc, sequence, time_ms, header_crc = RECORD_HEADER.unpack_from(data, offset)
        if zlib.crc32(data[offset : offset + RECORD_HEADER.size - 4]) != header_crc:
            raise ValueError("corrupt record header")
        if length > self._max_record_bytes:
            raise RecordTooLarge(f"record {sequence} has {length} bytes, but the limit is {self._max_record_bytes}")
        end = offset + RECORD_HEADER.size + length
        if len(data) < end:
            return None
        payload = bytes(data[offset + RECORD_HEADER.size : end])
        if zlib.crc32(payload) != payload_crc:
            raise ValueError(f"record {sequence} is corrupt")
        return RecordFrame(sequence, time_ms, flags, payload), end - offset

    def _parse_heartbeat(self, offset: int) -> tuple[FeedMessage, int] | None:
        raw = bytes(self._buffer[offset : offset + HEARTBEAT_SIZE_BYTES])
        if len(raw) < HEARTBEAT_SIZE_BYTES:
            return None
        if zlib.crc32(raw[:-4]) != int.from_bytes(raw[-4:], "little"):
            raise ValueError("corrupt heartbeat")
        _, sequence, time_ms = _HEARTBEAT_STRUCT.unpack(raw[:-4])
        return JournalHeartbeat(sequence, time_ms), HEARTBEAT_SIZE_BYTES


def decode_and_normalize_record(frame: RecordFrame, writer_version: str) -> JournalRecord:
    """Decode the record in a frame, and normalize its N-Quads if another version of Oxigraph wrote them.

    Raises:
        ValueError, SyntaxError: The frame does not hold a valid record.
    """
    return decode_record(frame).convert_from(writer_version)


@dataclass(frozen=True, slots=True)
class SnapshotStreamHeader:
    """JSON header of a streamed snapshot. Sequence 0 without quads is the empty dataset before record 1."""

    epoch: str
    sequence: int
    graphs: tuple[str, ...]
    quads: int
    writer: str = WRITER_VERSION

    @classmethod
    def parse(cls, line: bytes) -> SnapshotStreamHeader:
        """Parse the first line of a snapshot. Raise `ValueError` if it is not a header."""
        try:
            content = json.loads(line)
            return cls(**{**content, "graphs": tuple(content["graphs"])})
        except (ValueError, KeyError, TypeError) as error:
            raise ValueError(f"not a snapshot: {error!r}") from error


class SnapshotStream:
    """Byte stream of the newest snapshot. The files stay open until `close`, so deleting the snapshot is harmless."""

    def __init__(self, directory: Path, epoch: str) -> None:
        """Open the newest readable snapshot in `directory`.

        Raises:
            StoreError: There is no such snapshot, and the journal does not start at record 1.
        """
        self._exit_stack = ExitStack()
        self._files: list[IO[bytes]] = []
        self.header = self._open_newest_snapshot(directory, epoch)

    def _open_newest_snapshot(self, directory: Path, epoch: str) -> SnapshotStreamHeader:
        for sequence in reversed(list_snapshot_sequence_numbers(directory)):
            try:
                snapshot = Snapshot.open(directory, sequence)
                self._files = [
                    self._exit_stack.enter_context((snapshot.path / part.name).open("rb"))
                    for part in snapshot.manifest.parts
                ]
            except (JournalDamaged, OSError):
                self._exit_stack.close()
                continue
            manifest = snapshot.manifest
            return SnapshotStreamHeader(epoch, sequence, manifest.graphs, manifest.quads, manifest.writer)
        if list_segment_start_sequences(directory)[:1] in ([], [1]):
            return SnapshotStreamHeader(epoch, 0, (), 0)
        raise StoreError("there is no intact snapshot to start from")

    def chunks(self) -> Iterator[bytes]:
        """Yield the snapshot as bytes for a follower: a gzipped JSON header, then the gzipped N-Quads files."""
        yield gzip.compress(json.dumps(asdict(self.header)).encode() + b"\n", mtime=0)
        for file in self._files:
            while chunk := file.read(_READ_CHUNK_BYTES):
                yield chunk

    def close(self) -> None:
        """Close the snapshot's files."""
        self._exit_stack.close()


def load_snapshot(
    file: IO[bytes], store: OxigraphStore, load_chunk: Callable[[bytes], None] | None = None
) -> SnapshotStreamHeader:
    """Load the bytes of a `SnapshotStream` into an empty store, and return the snapshot's header.

    If `load_chunk` is given, it gets each chunk of N-Quads, and must add them to the store.

    Raises:
        ValueError: The bytes are not a snapshot, or are incomplete.
        NotEnoughMemory: The quads do not fit into memory.
        SyntaxError, OSError: Oxigraph could not parse or store the quads.
    """
    members = _read_gzip_members(file)
    try:
        header = SnapshotStreamHeader.parse(next(members, b""))
        quad_count = 0
        for text in members:
            lines = convert_nquads(text, header.writer)
            if load_chunk is None:
                _load_into_memory(store, lines, header.quads - quad_count)
            else:
                load_chunk(lines)
            quad_count += lines.count(b"\n")
    except zlib.error as error:
        raise ValueError(f"not a snapshot: {error!r}") from error
    if quad_count != header.quads:
        raise ValueError(f"the snapshot has {quad_count} quads instead of {header.quads}")
    for graph in header.graphs:
        store.add_graph(parse_graph_name(graph))
    return header


def _load_into_memory(store: OxigraphStore, nquads: bytes, remaining_quads: int) -> None:
    for block in iter_blocks(nquads):
        require_memory_to_load(len(block), remaining_quads)
        load_nquads(store, block)
        remaining_quads -= block.count(b"\n")


def _read_gzip_members(file: IO[bytes]) -> Iterator[bytes]:
    pending = b""
    while pending or (pending := file.read(_READ_CHUNK_BYTES)):
        decompressor = zlib.decompressobj(wbits=GZIP_WBITS)
        parts = []
        while not decompressor.eof:
            if not pending and not (pending := file.read(_READ_CHUNK_BYTES)):
                raise ValueError("the snapshot is truncated")
            parts.append(decompressor.decompress(pending))
            pending = decompressor.unused_data
        yield b"".join(parts)
