"""The file `journal/inference.ranks`, in which the reasoner keeps its in-memory state for the next start.

Theory of operation. The file has a header and a sequence of *frames*, whose content only the reasoner knows
(`broker/inference/rank_cache.py`). After each record of the journal, the reasoner appends the frames for that record's
changes, if there are any, and overwrites the header. The header has the length and the checksum of all frames, the
sequence number of the record, and a key for the settings and the epoch.

The file is a cache, and is not synced while the broker runs. A start uses it only if the checksums are right, the key
is that of the previous epoch, and the record is the journal's last one. Any program that opens the directory starts a
new epoch (`durability/stamp.py`), and no epoch commits a sequence number twice. So a file that passes describes exactly
the opened dataset. A kill leaves such a file, unless it falls between a record and its header. A power loss may not.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import struct
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple

from triplewire.broker.journal.segment import SEGMENTS_FOLDER
from triplewire.broker.runtime.files import fsync_descriptor

RANK_FILE_PATH = f"{SEGMENTS_FOLDER}/inference.ranks"

# The key, the size and the checksum of the frames, and a `RankSummary`. The checksum of all that follows.
_HEADER_FIELDS = struct.Struct("<32sQIQq?")
_UINT32 = struct.Struct("<I")
_HEADER_BYTES = _HEADER_FIELDS.size + _UINT32.size
_BYTES_PER_READ = 1024 * 1024


class RankSummary(NamedTuple):
    """The header fields that describe the state after the record `sequence`."""

    sequence: int
    triple_count: int
    has_all_ranks: bool


class RankFile:
    """An open file of ranks. Use it on one thread at a time. All methods but `close` and `delete` raise `OSError`.

    Args:
        path: A file that is created if it is missing. It counts as empty until `read_summary` has accepted it.
        digest: The digest of everything but the data on which the frames depend.
        epoch_id: The current epoch.
    """

    def __init__(self, path: Path, digest: str, epoch_id: str) -> None:
        self._path = path
        self._digest = digest
        self._key = _compute_key(digest, epoch_id)
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        self._size = 0
        self._checksum = 0

    def read_summary(self, epoch_id: str, sequence: int) -> RankSummary | None:
        """Verify the whole file, and return its summary if it describes the dataset after a record of an epoch."""
        with self._open_reader(0) as reader:
            fields = reader.read(_HEADER_FIELDS.size)
            if reader.read(_UINT32.size) != _UINT32.pack(zlib.crc32(fields)):  # also if the file is too short
                return None
            key, size, expected_checksum, *summary_fields = _HEADER_FIELDS.unpack(fields)
            summary = RankSummary(*summary_fields)
            if key != _compute_key(self._digest, epoch_id) or summary.sequence != sequence:
                return None
            checksum = 0
            for offset in range(0, size, _BYTES_PER_READ):
                checksum = zlib.crc32(reader.read(min(size - offset, _BYTES_PER_READ)), checksum)
        if checksum != expected_checksum:
            return None
        self._size = size
        self._checksum = checksum
        return summary

    def iter_frames(self) -> Iterator[bytes]:
        """Yield the frames in the order in which they were appended."""
        with self._open_reader(_HEADER_BYTES) as reader:
            while reader.tell() < _HEADER_BYTES + self._size:
                (size,) = _UINT32.unpack(reader.read(_UINT32.size))
                yield reader.read(size)

    def _open_reader(self, offset: int) -> BinaryIO:
        os.lseek(self._descriptor, offset, os.SEEK_SET)
        return open(self._descriptor, "rb", closefd=False)

    def append(self, frames: Iterable[bytes]) -> None:
        """Append frames. They count only after the next `commit`."""
        for frame in frames:
            data = _UINT32.pack(len(frame)) + frame
            self._write(data, _HEADER_BYTES + self._size)
            self._size += len(data)
            self._checksum = zlib.crc32(data, self._checksum)

    def commit(self, summary: RankSummary) -> None:
        """Declare that the frames so far describe the dataset after a record of the current epoch."""
        fields = _HEADER_FIELDS.pack(self._key, self._size, self._checksum, *summary)
        self._write(fields + _UINT32.pack(zlib.crc32(fields)), 0)

    def _write(self, data: bytes, offset: int) -> None:
        while data:
            count = os.pwrite(self._descriptor, data, offset)
            data = data[count:]
            offset += count

    def move(self, path: Path) -> None:
        """Give the file another path, and replace any file there."""
        self._path = self._path.replace(path)

    def close(self, *, sync: bool = False) -> None:
        """Close the file. With `sync`, try to make its content durable first."""
        with contextlib.suppress(OSError):
            try:
                if sync:
                    fsync_descriptor(self._descriptor)
            finally:
                os.close(self._descriptor)

    def delete(self) -> None:
        """Close the file, and try to delete it."""
        self.close()
        with contextlib.suppress(OSError):
            self._path.unlink()


def delete_rank_file(directory: Path) -> None:
    """Try to delete the file of a data directory, to free its space. No start would trust one that is outdated."""
    with contextlib.suppress(OSError):
        (directory / RANK_FILE_PATH).unlink()


def _compute_key(digest: str, epoch_id: str) -> bytes:
    return hashlib.sha256(f"{digest} {epoch_id}".encode()).digest()
