"""The N-Quads of a record, which are bytes unless they are too long to hold in memory.

One record can have a whole dataset. Its compressed form is a tenth as large as its text, so such a record keeps only
that, and produces the text block by block whenever it is read. Use this module's functions to read either form.
"""

from __future__ import annotations

import io
import zlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TypeAlias

# Small enough that a call does not hold the GIL for long, and that malloc needs no system call (`runtime/gc.py`).
BYTES_PER_BLOCK = 48 * 1024
MAX_BYTES_IN_ONE_PIECE = 8 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class LongNQuads:
    """A text of `size` bytes. Each call of `iter_chunks` yields it again, in chunks that may end within a line."""

    iter_chunks: Callable[[], Iterable[bytes]]
    size: int

    def __len__(self) -> int:
        return self.size

    def __bytes__(self) -> bytes:
        return b"".join(self.iter_chunks())


NQuads: TypeAlias = bytes | LongNQuads


def make_nquads(iter_chunks: Callable[[], Iterable[bytes]], size: int | None = None) -> NQuads:
    """Return the text that a function yields in chunks. Without its `size`, the function is called to measure it."""
    text = LongNQuads(iter_chunks, sum(map(len, iter_chunks())) if size is None else size)
    return bytes(text) if len(text) <= MAX_BYTES_IN_ONE_PIECE else text


def iter_blocks(text: NQuads, block_bytes: int = BYTES_PER_BLOCK) -> Iterator[bytes]:
    """Yield a text in blocks of whole lines. `block_bytes` is their usual size, unless the text has its own chunks."""
    if isinstance(text, bytes):
        start = 0
        while start < len(text):
            end = text.find(b"\n", start + block_bytes) + 1 or len(text)
            yield text[start:end]
            start = end
        return
    unfinished_line: list[bytes] = []
    for chunk in text.iter_chunks():
        if end := chunk.rfind(b"\n") + 1:
            yield b"".join([*unfinished_line, chunk[:end]])
            unfinished_line.clear()
        unfinished_line.append(chunk[end:])
    if last_line := b"".join(unfinished_line):
        yield last_line


def iter_lines(text: NQuads) -> Iterator[bytes]:
    """Yield the lines of a text, each with its line feed."""
    for block in iter_blocks(text):
        yield from io.BytesIO(block)


def count_lines(text: NQuads) -> int:
    """Return the number of lines in a text."""
    chunks = [text] if isinstance(text, bytes) else text.iter_chunks()
    return sum(chunk.count(b"\n") for chunk in chunks)


def inflate_start(data: bytes, size: int) -> bytes:
    """Return the first `size` bytes of the text of a zlib stream. Raise `zlib.error` if the stream is invalid."""
    # The decompressor copies the input that it leaves, so it gets no more than the text can take.
    return zlib.decompressobj().decompress(memoryview(data)[: 2 * size + BYTES_PER_BLOCK], size)


class DeflatedBody:
    """The text of the zlib stream at the start of some bytes, which is inflated whenever a part of it is read.

    Attributes:
        size: The length of the text.
        compressed_size: The length of the stream.

    Raises:
        zlib.error: The stream is invalid.
    """

    def __init__(self, data: bytes) -> None:
        self._data = memoryview(data)
        self.compressed_size = 0
        self.size = sum(map(len, self._inflate()))

    def select(self, start: int, end: int) -> NQuads:
        """Return a part of the text."""
        return make_nquads(lambda: self._inflate_range(start, end), end - start)

    def _inflate_range(self, start: int, end: int) -> Iterator[bytes]:
        if start >= end:
            return
        position = 0
        for chunk in self._inflate():
            if position + len(chunk) > start:
                yield chunk[max(start - position, 0) : end - position]
            position += len(chunk)
            if position >= end:
                return

    def _inflate(self) -> Iterator[bytes]:
        stream = zlib.decompressobj()
        position = 0
        while not stream.eof:
            data: bytes | memoryview = stream.unconsumed_tail
            if not data:
                data = self._data[position : position + BYTES_PER_BLOCK]
                position += len(data)
            chunk = stream.decompress(data, BYTES_PER_BLOCK)
            if not (data or chunk or stream.eof):
                raise zlib.error("the compressed text is incomplete")
            yield chunk
        self.compressed_size = position - len(stream.unused_data)
