"""Searching and copying texts of many megabytes in chunks.

One call of `str.upper` or of a regular expression holds the GIL until it returns, which would stall all other
requests.
"""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator

CHUNK_CHARS = 64 * 1024
_CHUNK_OVERLAP_CHARS = 64  # longer than any search word


def iter_chunks(text: str, overlap: int = _CHUNK_OVERLAP_CHARS) -> Iterable[str]:
    """Split a text into chunks, so that any substring of up to `overlap` characters lies within one chunk."""
    if len(text) <= CHUNK_CHARS:
        return (text,)
    return (text[start : start + CHUNK_CHARS + overlap] for start in range(0, len(text), CHUNK_CHARS))


def contains_any(text: str, *words: str) -> bool:
    """Return whether the text contains any of the upper-case `words` as a substring, ignoring case."""
    for chunk in iter_chunks(text):
        upper = chunk.upper()  # a search that ignores case takes ten times as long
        for word in words:
            if word in upper:
                return True
    return False


def count_occurrences(text: str, *substrings: str) -> int:
    """Return the total number of occurrences of the substrings in a text."""
    if len(text) <= CHUNK_CHARS:
        return sum(map(text.count, substrings))
    return sum(chunk.count(substring) for substring in substrings for chunk in iter_chunks(text, len(substring) - 1))


def join_in_chunks(texts: Iterable[str]) -> str:
    """Concatenate texts like `"".join`, in short steps that let other threads run.

    CPython extends a string with a single reference in place, so each step copies only the text that it adds.
    """
    if isinstance(texts, list) and (len(texts) == 1 or sum(map(len, texts)) <= CHUNK_CHARS):
        return "".join(texts)  # copies little or nothing
    result = ""
    for chunk in _regroup_into_growing_chunks(texts):
        result += chunk
    return result


def _regroup_into_growing_chunks(texts: Iterable[str]) -> Iterator[str]:
    """Yield the concatenation of `texts` in chunks that get larger as the total grows.

    That keeps the chunks few, which matters if each append copies the result.
    """
    pending: list[str] = []
    size = next_yield_size = 0
    for text in texts:
        for chunk in iter_chunks(text, 0):
            pending.append(chunk)
            size += len(chunk)
            if size > next_yield_size + CHUNK_CHARS:
                yield "".join(pending)
                pending = []
                next_yield_size = size + size // 16
    yield "".join(pending)


def slice_in_chunks(text: str, start: int, end: int) -> str:
    """Return `text[start:end]`, copying a long slice in chunks. The offsets must not be negative."""
    if end - start <= CHUNK_CHARS or end - start == len(text):
        return text[start:end]
    return join_in_chunks(text[offset : min(offset + CHUNK_CHARS, end)] for offset in range(start, end, CHUNK_CHARS))


class Utf8TextStream(io.RawIOBase):
    """A binary file that yields a sequence of texts as UTF-8, so that Oxigraph reads them without a full copy."""

    def __init__(self, texts: Iterable[str]) -> None:
        self._chunks = (chunk for text in texts for chunk in iter_chunks(text, 0))
        self._current_chunk = io.BytesIO()

    def read(self, size: int = -1) -> bytes:
        """Read at most `size` bytes. Return empty bytes at the end of the stream."""
        while not (data := self._current_chunk.read(size)) and size and (chunk := next(self._chunks, None)) is not None:
            self._current_chunk = io.BytesIO(chunk.encode())
        return data
