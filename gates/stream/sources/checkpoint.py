"""The checkpoint file from which a reader inside the broker resumes a persistent stream after a restart.

::

    "TWSs"  number u64  crc32(number, owner) u32     little endian, written in place

The number is written after the reader has processed the events, and a crash leaves either the old or the new number. So
a reader can get its last batch again. The file is not synced. After a power loss, a number that is too low has the same
effect. It can be too high only if `journal.fsync` is relaxed, and then skips no more than the reader's target has lost.
"""

from __future__ import annotations

import logging
import os
import struct
import zlib
from pathlib import Path

from triplewire.broker.errors import StoreError

log = logging.getLogger("triplewire.gates.stream")

_MAGIC = b"TWSs"
_FILE_STRUCT = struct.Struct("<4sQI")


class ReaderCheckpoint:
    """File that records the number of the last event that a reader has processed.

    Args:
        path: The file, which is created if necessary.
        owner: The Source-Id of the stream, and the reader's target. A checkpoint with another owner is ignored.
        last_number: The stream's last event number. A higher checkpoint belongs to a lost history and is ignored.
        default: The number that replaces a missing or ignored checkpoint.

    Raises:
        StoreError: The file cannot be read or written.
    """

    def __init__(self, path: Path, owner: str, last_number: int, *, default: int = 0) -> None:
        self._path = path
        self._owner = owner.encode("utf-8", "surrogatepass")
        self._has_last_write_failed = False
        try:
            self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)
            number = self._read_number()
        except OSError as error:
            raise StoreError(f"cannot open a stream's checkpoint: {error.strerror} ({path})") from error
        self.event_number = default if number is None or number > last_number else number
        self.save(self.event_number)

    def save(self, number: int) -> None:
        """Write to the file that all events up to `number` have been processed.

        A write error is only logged: at worst, events are processed again after a restart.
        """
        self.event_number = number
        try:
            os.pwrite(self._fd, _FILE_STRUCT.pack(_MAGIC, number, self._checksum(number)), 0)
        except OSError as error:
            if not self._has_last_write_failed:
                log.warning("cannot write a stream's checkpoint: %s (%s)", error.strerror, self._path)
            self._has_last_write_failed = True
        else:
            self._has_last_write_failed = False

    def close(self) -> None:
        """Close the file. This method is idempotent."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _read_number(self) -> int | None:
        data = os.pread(self._fd, _FILE_STRUCT.size, 0)
        if len(data) < _FILE_STRUCT.size:
            return None
        magic, number, checksum = _FILE_STRUCT.unpack(data)
        return int(number) if magic == _MAGIC and checksum == self._checksum(number) else None

    def _checksum(self, number: int) -> int:
        return zlib.crc32(self._owner, zlib.crc32(number.to_bytes(8, "little")))
