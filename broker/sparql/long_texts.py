"""Looking through a text of many megabytes, and copying it, piece by piece.

One call of `str.upper` or of a regular expression holds Python's lock until it is done, and nobody is answered meanwhile.
"""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator

PIECE = 64 * 1024  # characters
_OVERLAP = 64  # longer than any word that is looked for


def pieces(text: str, overlap: int = _OVERLAP) -> Iterable[str]:
    """The text in pieces; what is no longer than `overlap` is whole in one of them."""
    if len(text) <= PIECE:
        return (text,)
    return (text[start : start + PIECE + overlap] for start in range(0, len(text), PIECE))


def mentions(text: str, *words: str) -> bool:
    """Whether one of these, which are in upper case, is anywhere in the text, in any case."""
    for piece in pieces(text):
        upper = piece.upper()  # a search that ignores case takes ten times as long
        for word in words:
            if word in upper:
                return True
    return False


def occurrences(text: str, *marks: str) -> int:
    """How often these are in the text, together; one of several characters counts where it begins."""
    if len(text) <= PIECE:
        return sum(map(text.count, marks))
    return sum(piece.count(mark) for mark in marks for piece in pieces(text, len(mark) - 1))


def joined(texts: Iterable[str]) -> str:
    """`"".join(texts)`.  A text that nobody else has grows where it is, so no step copies more than what it adds."""
    if isinstance(texts, list) and (len(texts) == 1 or sum(map(len, texts)) <= PIECE):
        return "".join(texts)  # copies little or nothing
    whole = ""
    for step in _steps(texts):
        whole += step
    return whole


def _steps(texts: Iterable[str]) -> Iterator[str]:
    """The texts, cut anew.  Each step is a share of those before it: few enough for a Python that copies the whole each time."""
    some: list[str] = []
    size = due = 0
    for text in texts:
        for piece in pieces(text, 0):
            some.append(piece)
            size += len(piece)
            if size > due + PIECE:
                yield "".join(some)
                some, due = [], size + size // 16
    yield "".join(some)


def sliced(text: str, start: int, end: int) -> str:
    """`text[start:end]`, where neither is negative."""
    if end - start <= PIECE or end - start == len(text):
        return text[start:end]
    return joined(text[at : min(at + PIECE, end)] for at in range(start, end, PIECE))


class Encoded(io.RawIOBase):
    """Texts, one after the other, as a file in UTF-8: Oxigraph reads it, and no copy of the whole is made."""

    def __init__(self, texts: Iterable[str]) -> None:
        self._pieces = (piece for text in texts for piece in pieces(text, 0))
        self._piece = io.BytesIO()

    def read(self, size: int = -1) -> bytes:
        """Some bytes, at most `size`; none at the end."""
        while (
            not (data := self._piece.read(size)) and size and (piece := next(self._pieces, None)) is not None
        ):
            self._piece = io.BytesIO(piece.encode())
        return data
