"""Conversion of an RDF file to UTF-8, which is the only encoding that Oxigraph reads."""

from __future__ import annotations

import codecs
from collections.abc import Iterator
from itertools import chain
from typing import Final

from triplewire.broker.wire.encodings import declare_utf_8, detect_declared_encoding

from .chunks import peek
from .compression import UnreadableFile

_HEAD_BYTES: Final = 4096


def convert_to_utf_8(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Return a text as UTF-8 without a byte order mark.

    The iteration raises `UnreadableFile` at an invalid byte of another encoding. Invalid UTF-8 is left to the parser.
    """
    head, chunks = peek(chunks, _HEAD_BYTES)
    encoding, bom_length = detect_declared_encoding(head)
    if encoding is None:
        return chunks  # The parser will report the unknown encoding.
    chunks = chain([next(chunks)[bom_length:]], chunks)
    if encoding != "utf-8":
        chunks = _transcode(chunks, encoding)
    _, chunks = peek(chunks, _HEAD_BYTES)
    return chain([declare_utf_8(next(chunks))], chunks)


def _transcode(chunks: Iterator[bytes], encoding: str) -> Iterator[bytes]:
    try:
        for text in codecs.iterdecode(chunks, encoding):
            yield text.encode()
    except UnicodeError as error:
        raise UnreadableFile(f"the text is not valid {encoding}: {error}") from error
