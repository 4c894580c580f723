"""Temporary copies of data that must be read more than once."""

from __future__ import annotations

import io
import tempfile
from collections.abc import Callable, Iterable
from functools import partial
from typing import IO, Any


class Spool:
    """Temporary copies, stored in one unnamed file so that nothing is left on disk even if the process is killed."""

    def __init__(self) -> None:
        self._file: IO[bytes] | None = None
        self._size = 0

    def add(self, chunks: Iterable[bytes]) -> tuple[Callable[[], IO[bytes]], int]:
        """Store a copy, and return a function that opens it, and its size. `chunks` may read from earlier copies."""
        if self._file is None:
            self._file = tempfile.TemporaryFile(prefix="triplewire-")  # noqa: SIM115 - see `close`
        start = self._size
        for chunk in chunks:
            try:
                self._file.seek(self._size)
                self._size += self._file.write(chunk)
                self._file.flush()
            except OSError as error:
                reason = f"cannot write a temporary copy to {tempfile.gettempdir()}: {error.strerror}; set TMPDIR"
                raise OSError(error.errno, reason) from error
        return partial(_open_section, self._file, start, self._size - start), self._size - start

    def close(self) -> None:
        """Delete all copies."""
        if self._file is not None:
            self._file.close()


def _open_section(file: IO[bytes], start: int, size: int) -> IO[bytes]:
    return io.BufferedReader(_SectionReader(file, start, size))


class _SectionReader(io.RawIOBase):
    """A part of a file, with a position of its own."""

    def __init__(self, file: IO[bytes], start: int, size: int) -> None:
        self._file = file
        self._start = start
        self._size = size
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        origins = {io.SEEK_SET: 0, io.SEEK_CUR: self._position, io.SEEK_END: self._size}
        self._position = min(max(origins[whence] + offset, 0), self._size)
        return self._position

    def readinto(self, buffer: Any) -> int:
        self._file.seek(self._start + self._position)
        data = self._file.read(min(len(buffer), self._size - self._position))
        buffer[: len(data)] = data
        self._position += len(data)
        return len(data)
