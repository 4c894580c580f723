"""Looking through a text of many megabytes, piece by piece.

One call of `str.upper` or of a regular expression holds Python's lock until it is done, and nobody is answered meanwhile.
"""

from __future__ import annotations

import io
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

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
