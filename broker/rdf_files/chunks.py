"""Conversions between binary files and iterators over their chunks."""

from __future__ import annotations

import io
from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import IO, Any, Final

CHUNK_BYTES: Final = 64 << 10


def read_chunks(file: IO[bytes] | io.BufferedIOBase) -> Iterator[bytes]:
    """Iterate over the rest of a file."""
    return iter(partial(file.read, CHUNK_BYTES), b"")


def open_chunks(chunks: Iterator[bytes]) -> IO[bytes]:
    """Return a file that reads from an iterator."""
    return io.BufferedReader(_ChunkReader(chunks), CHUNK_BYTES)


def peek(chunks: Iterator[bytes], size: int) -> tuple[bytes, Iterator[bytes]]:
    """Return at least the first `size` bytes, or all if there are fewer, and an iterator over all the data."""
    head = b""
    while len(head) < size and (chunk := next(chunks, None)) is not None:
        head += chunk
    return head, chain([head], chunks)


class _ChunkReader(io.RawIOBase):
    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._unread = memoryview(b"")
        self._error: BaseException | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        # A generator is exhausted after it raises. Repeat the error, so that a parser does not see a normal EOF.
        if self._error is not None:
            raise self._error
        try:
            while not self._unread:
                self._unread = memoryview(next(self._chunks))
        except StopIteration:
            return 0
        except BaseException as error:
            self._error = error
            raise
        size = min(len(buffer), len(self._unread))
        buffer[:size] = self._unread[:size]
        self._unread = self._unread[size:]
        return size
