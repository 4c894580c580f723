"""The file that persists a stream's history: an append-only log that is rewritten when it grows too large.

::

    "TWSh"  length u32  crc32(payload) u32  number u64  accepted at f64  crc32(header) u32     little endian
    payload of `length` bytes: an event in the native wire format

The first record is the head. Its payload is the stream's Source-Id, and its number is the last event number
at the time the file was written, so that numbering continues even if no events are retained.

Appended records survive a crash of the process. A power loss can lose the records after the last `sync`.
Opening the file truncates it at the first incomplete record. If more than one torn record seems to be lost, a copy of
the damaged file is saved next to it and an error is logged.
"""

from __future__ import annotations

import logging
import os
import shutil
import struct
import threading
import zlib
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, NamedTuple

from triplewire.broker.errors import ProtocolError, StoreError
from triplewire.broker.runtime.file_guard import describe_file_loss, guard_file
from triplewire.broker.runtime.files import (
    atomic_writer,
    fsync_descriptor,
    fsync_file_and_name,
    fsync_folder,
    set_aside,
)
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import EventSizeLimits, encode_event
from triplewire.gates.stream.entry import StreamEntry

_log = logging.getLogger("triplewire.gates.stream")

_RECORD_MAGIC_BYTES = b"TWSh"
_RECORD_HEADER_STRUCT = struct.Struct("<4sIIQd")
_HEADER_CHECKSUM_STRUCT = struct.Struct("<I")
RECORD_HEADER_BYTES = _RECORD_HEADER_STRUCT.size + _HEADER_CHECKSUM_STRUCT.size
_COPY_CHUNK_BYTES = 1024 * 1024
# Each event was checked against the limits in force when it was published. Here only its record's length bounds it.
_UNLIMITED_EVENT_LIMITS = EventSizeLimits(max_header_bytes=2**31, max_header_count=2**31, max_body_bytes=2**31)


class ReplayFileContents(NamedTuple):
    """Contents of a stream's history file: the stream's ID, its retained events, and the last assigned event number."""

    source_id: str
    entries: list[StreamEntry]
    last_event_number: int


class ReplayFile:
    """An open append-only file of a stream's recent events. One thread may append while another syncs or rewrites."""

    def __init__(self, path: Path, fd: int, size_bytes: int) -> None:
        self.path = path
        self.size_bytes = size_bytes
        self._fd = fd
        # Held during an append and during the last step of a rewrite.
        self._lock = threading.Lock()
        self._has_partial_record = False
        self._needs_folder_sync = False
        self._is_closed = False
        guard_file(self)

    @classmethod
    def open(cls, path: Path, source_id: str) -> tuple[ReplayFile, ReplayFileContents]:
        """Open a history file and return it with its contents. If it is missing, create it for the stream `source_id`.

        Raises:
            StoreError: The file cannot be read or written.
        """
        try:
            if not path.exists():
                _create_file(path, source_id)
            contents, size = _read_history_contents(path)
            if contents is None or size != path.stat().st_size:
                _truncate_damaged_file(path, size)
            if contents is None:
                _create_file(path, source_id)
                contents = ReplayFileContents(source_id, [], 0)
                size = path.stat().st_size
            fsync_file_and_name(path)  # A publisher's retry is acknowledged if its event is in the file.
            return cls(path, os.open(path, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC), size), contents
        except OSError as error:
            raise _to_store_error(path, error) from error

    def has_all_events(self) -> bool:
        """Return whether the file has never been rewritten, and so starts with the stream's first event.

        Raises:
            StoreError: The file cannot be read.
        """
        try:
            head = os.pread(self._fd, _RECORD_HEADER_STRUCT.size, 0)
        except OSError as error:
            raise _to_store_error(self.path, error) from error
        _, _, _, last_number, _ = _RECORD_HEADER_STRUCT.unpack(head)
        return not last_number

    def append(self, entries: Sequence[StreamEntry]) -> None:
        """Append events, with their numbers and acceptance times, to the file.

        Raises:
            StoreError: The disk is full or has failed. None of the entries were written.
        """
        data = b"".join(map(_encode_entry, entries))
        with self._lock:
            try:
                if self._has_partial_record:
                    self._truncate_partial_record()
                self._has_partial_record = True
                _write_all(self._fd, data)
            except OSError as error:
                self._try_truncate_partial_record()
                raise _to_store_error(self.path, error) from error
            self._has_partial_record = False
            self.size_bytes += len(data)

    def sync(self) -> None:
        """Flush the appended records and the last rewrite to disk, so that they survive a power loss.

        Raises:
            StoreError: The disk has failed.
        """
        try:
            with self._lock:
                fd = os.dup(self._fd)  # Appends must continue during the slow sync.
            try:
                fsync_descriptor(fd)
            finally:
                os.close(fd)
            if self._needs_folder_sync:
                fsync_folder(self.path.parent)
                self._needs_folder_sync = False
        except OSError as error:
            raise _to_store_error(self.path, error) from error

    def rewrite(self, contents: ReplayFileContents, offset: int) -> None:
        """Replace the first `offset` bytes of the file by `contents`, preserving the records appended since.

        The caller must then call `sync`.

        Raises:
            StoreError: The disk is full or has failed. The file is unchanged.
        """
        # `atomic_writer` does not fit: the rename must hold the lock against appends, and the slow syncs must not.
        draft = self.path.with_name(f"{self.path.name}.draft")
        try:
            with draft.open("wb") as file:
                _write_records(file, *contents)
                file.flush()
                with self._lock:  # The old file has synced most of these records, so the new one must too.
                    self._copy_records_from_offset(file.fileno(), offset)
                    offset = self.size_bytes
                fsync_descriptor(file.fileno())
            with self._lock:
                fd = os.open(draft, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC)
                try:
                    self._copy_records_from_offset(fd, offset)
                    draft.replace(self.path)
                except BaseException:
                    os.close(fd)
                    raise
                os.close(self._fd)
                self.size_bytes = os.fstat(fd).st_size
                self._fd = fd
                self._has_partial_record = False
            self._needs_folder_sync = True
        except OSError as error:
            draft.unlink(missing_ok=True)
            raise _to_store_error(self.path, error) from error

    def restore_if_lost(self) -> str:
        """Implement `GuardedFile`: copy the open file to its path, and append to the copy from now on."""
        with self._lock:
            loss = "" if self._is_closed else describe_file_loss(self.path, os.fstat(self._fd))
            if loss:
                self.path.parent.mkdir(parents=True, exist_ok=True)
                if self.path.exists():
                    set_aside(self.path)
                with atomic_writer(self.path, private=True) as copy:  # a rewrite may be using the usual draft
                    self._copy_records_from_offset(copy.fileno(), 0)
                    os.fchmod(copy.fileno(), os.fstat(self._fd).st_mode)
                fd = os.open(self.path, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC)
                os.close(self._fd)
                self._fd = fd
            return loss

    def close(self) -> None:
        """Close the file."""
        with self._lock:
            self._is_closed = True
            os.close(self._fd)

    def _copy_records_from_offset(self, fd: int, offset: int) -> None:
        while offset < self.size_bytes:
            chunk = os.pread(self._fd, min(_COPY_CHUNK_BYTES, self.size_bytes - offset), offset)
            if not chunk:
                raise OSError(0, "the replay buffer's file was truncated while it was being copied")
            _write_all(fd, chunk)
            offset += len(chunk)

    def _truncate_partial_record(self) -> None:
        os.ftruncate(self._fd, self.size_bytes)
        self._has_partial_record = False

    def _try_truncate_partial_record(self) -> None:
        """Remove a partially written record. If that fails too, the next append retries before it writes."""
        try:
            self._truncate_partial_record()
        except OSError:
            _log.warning("%s: cannot remove a partially written record yet", self.path)


def _encode_record(number: int, accepted_at: float, payload: bytes) -> bytes:
    fields = _RECORD_HEADER_STRUCT.pack(_RECORD_MAGIC_BYTES, len(payload), zlib.crc32(payload), number, accepted_at)
    return b"".join((fields, _HEADER_CHECKSUM_STRUCT.pack(zlib.crc32(fields)), payload))


def _encode_entry(entry: StreamEntry) -> bytes:
    return _encode_record(entry.event_number, entry.accepted_at, encode_event(entry.event))


def _read_records(file: BinaryIO, size: int) -> Iterator[tuple[int, float, bytes, int]]:
    """Yield the event number, acceptance time, payload and end offset of each record, until one is invalid."""
    end = 0
    while end + RECORD_HEADER_BYTES <= size:
        header = file.read(RECORD_HEADER_BYTES)
        magic, length, checksum, number, accepted_at = _RECORD_HEADER_STRUCT.unpack_from(header)
        is_valid = magic == _RECORD_MAGIC_BYTES and header[
            _RECORD_HEADER_STRUCT.size :
        ] == _HEADER_CHECKSUM_STRUCT.pack(zlib.crc32(header[: _RECORD_HEADER_STRUCT.size]))
        if not is_valid or end + RECORD_HEADER_BYTES + length > size:
            return
        payload = file.read(length)
        if zlib.crc32(payload) != checksum:
            return
        end += RECORD_HEADER_BYTES + length
        yield number, accepted_at, payload, end


def _read_history_contents(path: Path) -> tuple[ReplayFileContents | None, int]:
    """Read a history file, and return its contents and the end offset of its last valid record.

    The contents are None if the first record, which holds the stream's Source-Id, is missing or invalid.
    """
    with path.open("rb") as file:
        records = _read_records(file, os.fstat(file.fileno()).st_size)
        head = next(records, None)
        if head is None:
            return None, 0
        last_number, _, source_id, end = head
        entries: list[StreamEntry] = []
        for number, accepted_at, payload, record_end in records:
            try:
                (event,) = EventReader(_UNLIMITED_EVENT_LIMITS).feed(payload)
            except (ProtocolError, ValueError):
                break  # Written by a version of the broker with looser validation.
            entries.append(StreamEntry(number, event, accepted_at))
            last_number = max(last_number, number)
            end = record_end
        return ReplayFileContents(source_id.decode("utf-8", "replace"), entries, last_number), end


def check_history_file(path: Path) -> None:
    """Raise `ValueError` if a history file, which may be in use, has more damage than one incomplete record."""
    with path.open("rb") as file:
        size = os.fstat(file.fileno()).st_size
        end = max((record_end for *_, record_end in _read_records(file, size)), default=0)
        if not end or _has_records_between(file, end, size):
            raise ValueError(f"expected a record at byte {end}")


def _has_records_between(file: BinaryIO, start: int, end: int) -> bool:
    """Return whether another record seems to begin after the offset `start` and before `end`."""
    file.seek(start + 1)
    chunks = iter(lambda: file.read(max(0, min(_COPY_CHUNK_BYTES, end - file.tell()))), b"")
    return any(_RECORD_MAGIC_BYTES in chunk for chunk in chunks)


def _truncate_damaged_file(path: Path, size: int) -> None:
    """Truncate a history file to `size` bytes, first saving a copy if more than one incomplete record would be lost."""
    with path.open("rb") as file:
        has_later_records = _has_records_between(file, size, path.stat().st_size)
    lost_bytes = path.stat().st_size - size
    if size and not has_later_records:
        _log.warning("%s: a torn record of %d bytes was cut off", path, lost_bytes)
    else:
        backup_path = path.with_name(f"{path.name}.damaged")
        with path.open("rb") as source, atomic_writer(backup_path) as target:
            shutil.copyfileobj(source, target, _COPY_CHUNK_BYTES)
        _log.error(
            "%s is damaged at byte %d: %d bytes are lost, the file is kept as %s",
            path,
            size,
            lost_bytes,
            backup_path,
        )
    fd = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    try:
        os.ftruncate(fd, size)
        fsync_descriptor(fd)
    finally:
        os.close(fd)


def _create_file(path: Path, source_id: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with atomic_writer(path) as file:
        _write_records(file, source_id, (), 0)


def _write_records(file: BinaryIO, source_id: str, entries: Iterable[StreamEntry], last_number: int) -> None:
    file.write(_encode_record(last_number, 0.0, source_id.encode()))
    file.writelines(map(_encode_entry, entries))


def _write_all(fd: int, data: bytes) -> None:
    written = os.write(fd, data)
    while written < len(data):
        written += os.write(fd, data[written:])


def _to_store_error(path: Path, error: OSError) -> StoreError:
    return StoreError(f"cannot persist a stream's replay buffer: {error.strerror} ({path})")
