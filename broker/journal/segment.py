r"""Reading and writing of a segment, one file of the journal: a header followed by records.

::

    "TWJ\r\n\x1a\n\0"  version u32  first sequence u64  time in ms u64  writer, 16 bytes  crc32 u32     little endian

Torn tails. A process or machine can die during an append. The last record of the last segment may then be
incomplete, or end in zeros if the file was extended before the data was written. This is the only irregularity that
does not count as damage. Such a record was never acknowledged as durable; readers ignore it, and opening the journal
for appending truncates it. A complete record never ends in a zero byte, so a flipped bit cannot look like a
torn tail.
"""

from __future__ import annotations

import os
import re
import struct
import sys
import threading
import zlib
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import NamedTuple

from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.runtime.files import fsync_descriptor, fsync_folder

from .directory_format import FORMAT, refuse_newer_format
from .quad_lines import WRITER_VERSION
from .record import RECORD_HEADER, RECORD_MAGIC, RecordFrame, encode_record_frame

SEGMENTS_FOLDER = "journal"
MAX_SEQUENCE_NUMBER = sys.maxsize
_FILE_SIGNATURE = b"TWJ\r\n\x1a\n\0"  # like PNG's, it reveals a copy that converted line endings
_FILE_HEADER = struct.Struct("<8sIQQ16sI")
SEGMENT_HEADER_BYTES = _FILE_HEADER.size
_SEGMENT_NAME_PATTERN = re.compile(r"(\d{20})\.twj")
_READ_CHUNK_BYTES = 1024 * 1024


class SegmentHeader(NamedTuple):
    """The header of a journal file: the number and time of its first record, and the Oxigraph version that wrote it."""

    first_sequence_number: int
    first_record_time_ms: int
    writer_version: str


def segment_path(directory: Path, first: int) -> Path:
    """Return the path of the segment that starts with record `first`, in the data directory `directory`."""
    return directory / SEGMENTS_FOLDER / f"{first:020}.twj"


def list_segment_start_sequences(directory: Path) -> list[int]:
    """Return the first sequence number of every segment, in ascending order, from the file names."""
    try:
        names = [path.name for path in (directory / SEGMENTS_FOLDER).iterdir()]
    except FileNotFoundError:
        return []
    return sorted(int(match[1]) for name in names if (match := _SEGMENT_NAME_PATTERN.fullmatch(name)))


def encode_segment_header(first: int, time_ms: int) -> bytes:
    """Encode the header of a new journal file whose first record has the number `first` and the time `time_ms`."""
    body = _FILE_HEADER.pack(_FILE_SIGNATURE, FORMAT, first, time_ms, WRITER_VERSION.encode()[:16], 0)[:-4]
    return body + zlib.crc32(body).to_bytes(4, "little")


def read_header(path: Path) -> SegmentHeader | None:
    """Read the header of a segment, or return None if the header was not written completely.

    Raises:
        JournalDamaged: The header is invalid, or belongs to another segment.
        StoreError: A newer version has written the segment.
    """
    with path.open("rb") as file:
        data = file.read(SEGMENT_HEADER_BYTES)
    written = data.rstrip(b"\0")
    if (len(data) < SEGMENT_HEADER_BYTES or not written) and written[: len(_FILE_SIGNATURE)] == _FILE_SIGNATURE[
        : len(written)
    ]:
        return None
    if len(data) < SEGMENT_HEADER_BYTES or not data.startswith(_FILE_SIGNATURE):
        raise JournalDamaged(str(path), 0, "the beginning of a segment")
    _, version, first, time_ms, writer_version, crc = _FILE_HEADER.unpack(data)
    if zlib.crc32(data[:-4]) != crc:
        raise JournalDamaged(str(path), 0, "a segment header with a valid checksum")
    refuse_newer_format(version, path)
    if path.name != f"{first:020}.twj":
        raise JournalDamaged(str(path), 12, f"the sequence number in the file name, not {first}")
    return SegmentHeader(first, time_ms, writer_version.rstrip(b"\0").decode("ascii", "replace"))


class SegmentReader:
    """A sequential reader of one segment, a file of the journal.

    `next_sequence_number` is the number of the record at `offset`.

    After reaching the end, the reader can continue with records that another thread or process has appended since.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.first_sequence_number = int(path.stem)
        self.next_sequence_number = self.first_sequence_number
        self._read_header()
        self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def _read_header(self) -> None:
        self.header = read_header(self.path)
        self.offset = SEGMENT_HEADER_BYTES if self.header is not None else 0

    def iter_record_frames(self, limit: int = MAX_SEQUENCE_NUMBER) -> Iterator[RecordFrame]:
        """Yield the complete records up to sequence number `limit`, without inspecting later bytes.

        Raises:
            JournalDamaged: The data is neither a record nor a torn tail.
        """
        if self.header is None:  # the writer creates the file before it writes the header
            self._read_header()
        read_size = _READ_CHUNK_BYTES if self.header is not None else 0
        while read_size and self.next_sequence_number <= limit:
            data = os.pread(self._fd, read_size, self.offset)
            start_offset = self.offset
            may_continue = yield from self._parse_frames(data, limit)
            # If a record is larger than the chunk, read the entire record next time.
            next_record_bytes = _declared_record_size(data, self.offset - start_offset)
            read_size = max(_READ_CHUNK_BYTES, next_record_bytes) if may_continue and len(data) == read_size else 0

    def _parse_frames(self, data: bytes, limit: int) -> Generator[RecordFrame, None, bool]:
        """Yield the undecoded records in `data` up to sequence number `limit`, and return whether more may follow."""
        # Locals are faster, and recovery reads millions of records.
        unpack = RECORD_HEADER.unpack_from
        crc32 = zlib.crc32
        header_bytes = RECORD_HEADER.size
        position = 0
        last_header_start = len(data) - header_bytes
        while position <= last_header_start and self.next_sequence_number <= limit:
            magic, flags, length, payload_crc, sequence, time_ms, header_crc = unpack(data, position)
            payload_start = position + header_bytes
            if magic != RECORD_MAGIC or crc32(data[position : payload_start - 4]) != header_crc:
                self._check_tail(
                    "the beginning of a record" if magic != RECORD_MAGIC else "a record header with a valid checksum"
                )
                return False
            end = payload_start + length
            if end > len(data):
                return True
            payload = data[payload_start:end]
            if crc32(payload) != payload_crc:
                self._check_tail("a record with a valid checksum")
                return False
            if sequence != self.next_sequence_number:
                raise self._make_corruption_error(f"record {self.next_sequence_number}, not {sequence}")
            self.offset += end - position
            self.next_sequence_number += 1
            position = end
            yield RecordFrame(sequence, time_ms, flags, payload)
        return True

    def check_trailing_bytes(self, *, is_last: bool) -> int:
        """Check that any bytes after the last complete record are an interrupted write, and return their number.

        Raises:
            JournalDamaged: Bytes remain that are not a torn tail, or that are not in the last segment.
        """
        tail_bytes = os.fstat(self._fd).st_size - self.offset
        if not is_last and self.header is None:
            raise self._make_corruption_error("a segment header, because later segments exist")
        if tail_bytes and not is_last:
            raise self._make_corruption_error(
                f"record {self.next_sequence_number} in full, because later segments exist"
            )
        return self._check_tail("the beginning of a record") if tail_bytes else 0

    def close(self) -> None:
        """Close the segment file."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _check_tail(self, expected: str) -> int:
        """Return the size of the interrupted write at `offset`, if any. Raise `JournalDamaged` for invalid data."""
        tail = os.pread(self._fd, os.fstat(self._fd).st_size, self.offset)
        # A running broker may have finished a write since the last read. The next iteration continues with that write.
        if self._starts_with_complete_write(tail):
            return 0
        written = tail.rstrip(b"\0")
        if self.header is None:
            is_torn = len(written) < SEGMENT_HEADER_BYTES  # `read_header` has already checked the signature
        else:
            is_torn = (
                len(written) < _declared_record_size(tail, 0)
                and written[: len(RECORD_MAGIC)] == RECORD_MAGIC[: len(written)]
            )
        if not is_torn:
            raise self._make_corruption_error(expected)
        return len(tail)

    def _starts_with_complete_write(self, tail: bytes) -> bool:
        """Return whether `tail` starts with the segment's missing header, or with the intact next record."""
        if self.header is None:
            return read_header(self.path) is not None
        if len(tail) < RECORD_HEADER.size:
            return False
        _, flags, length, _, _, time_ms, _ = RECORD_HEADER.unpack_from(tail)
        payload = tail[RECORD_HEADER.size : RECORD_HEADER.size + length]
        return tail.startswith(encode_record_frame(self.next_sequence_number, time_ms, flags, payload))

    def _make_corruption_error(self, expected: str) -> JournalDamaged:
        return JournalDamaged(str(self.path), self.offset, expected)


def _declared_record_size(data: bytes, offset: int) -> int:
    """Return the size that the record at `offset` declares, or the header size if that is incomplete or invalid."""
    header = data[offset : offset + RECORD_HEADER.size]
    if len(header) < RECORD_HEADER.size or zlib.crc32(header[:-4]) != int.from_bytes(header[-4:], "little"):
        return RECORD_HEADER.size
    return RECORD_HEADER.size + int(RECORD_HEADER.unpack(header)[2])


class SegmentWriter:
    """Writer that appends records to one segment, each record completely or not at all.

    The remains of a failed write are truncated before the next record is appended.
    """

    def __init__(self, path: Path, fd: int, size: int) -> None:
        self.path = path
        self.size = size
        self._fd = fd
        self._has_trailing_garbage = False
        self._sync_lock = threading.Lock()  # keeps the file open while another thread syncs

    @classmethod
    def create(cls, directory: Path, first: int, time_ms: int) -> SegmentWriter:
        """Create a segment that starts with record `first`.

        Raises:
            StoreError: The segment cannot be written. No file is left behind.
        """
        path = segment_path(directory, first)
        try:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_APPEND | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise _make_write_error(path, error) from error
        writer = cls(path, fd, 0)
        try:
            writer.append(encode_segment_header(first, time_ms))
            fsync_descriptor(fd)
            fsync_folder(path.parent)
        except (StoreError, OSError) as error:
            os.close(fd)
            path.unlink(missing_ok=True)
            raise error if isinstance(error, StoreError) else _make_write_error(path, error) from error
        return writer

    @classmethod
    def reopen(cls, path: Path, size: int) -> SegmentWriter:
        """Open an existing segment for appending, and truncate it to `size` bytes.

        Raises:
            StoreError: The segment cannot be written.
        """
        try:
            fd = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC)
        except OSError as error:
            raise _make_write_error(path, error) from error
        writer = cls(path, fd, size)
        if os.fstat(fd).st_size != size:
            try:
                writer.truncate_durably(size)
            except StoreError:
                writer.close()
                raise
        return writer

    def append(self, data: bytes) -> None:
        """Append `data` to the segment, in a single system call if possible.

        Raises:
            StoreError: The disk is full or failed. No part of `data` remains in the segment.
        """
        if self._has_trailing_garbage:
            self._truncate(self.size)
        try:
            written = os.write(self._fd, data)
            while written < len(data):
                written += os.write(self._fd, data[written:])
        except OSError as error:
            self._has_trailing_garbage = True
            self._truncate(self.size, error)
            raise _make_write_error(self.path, error) from error
        self.size += len(data)

    def discard_tail(self, byte_count: int) -> None:
        """Remove the last `byte_count` bytes of the segment, without syncing.

        Raises:
            StoreError: The disk failed. The next record still replaces those bytes.
        """
        self.size -= byte_count
        self._has_trailing_garbage = True
        self._truncate(self.size)

    def truncate_durably(self, size: int) -> None:
        """Truncate the segment to `size` bytes, and sync it.

        Raises:
            StoreError: The disk failed.
        """
        self.discard_tail(self.size - size)
        try:
            fsync_descriptor(self._fd)
        except OSError as error:
            raise _make_write_error(self.path, error) from error

    def sync(self) -> None:
        """Make the appended data durable. This is safe while another thread appends to or closes the segment.

        Raises:
            OSError: The disk failed.
        """
        with self._sync_lock:
            if self._fd >= 0:  # a closed segment was synced before closing
                fsync_descriptor(self._fd)

    def stat(self) -> os.stat_result:
        """Return the status of the open file, which may no longer be at `path`."""
        return os.fstat(self._fd)

    def close(self) -> None:
        """Close the segment file."""
        with self._sync_lock:
            os.close(self._fd)
            self._fd = -1

    def _truncate(self, size: int, cause: OSError | None = None) -> None:
        try:
            os.ftruncate(self._fd, size)
        except OSError as error:
            raise _make_write_error(self.path, cause or error) from error
        self._has_trailing_garbage = False


def _make_write_error(path: Path, error: OSError) -> StoreError:
    return StoreError(f"the journal can't be written: {error.strerror} ({path})")
