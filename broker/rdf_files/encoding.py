"""Conversion of an RDF file to UTF-8, which is the only encoding that Oxigraph reads."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from itertools import chain
from typing import Final

from triplewire.broker.runtime.text_files import detect_encoding

from .chunks import peek
from .compression import UnreadableFile

_HEAD_BYTES: Final = 4096
_XML_ENCODING_DECLARATION: Final = re.compile(rb"""^\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z0-9._-]+)["']""")


def convert_to_utf_8(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Return a text as UTF-8 without a byte order mark.

    The iteration raises `UnreadableFile` at an invalid byte of another encoding. Invalid UTF-8 is left to the parser.
    """
    head, chunks = peek(chunks, _HEAD_BYTES)
    encoding, bom_length = detect_encoding(head)
    chunks = chain([next(chunks)[bom_length:]], chunks)
    if encoding == "utf-8" and not bom_length and (declared := _XML_ENCODING_DECLARATION.match(head)):
        try:
            encoding = codecs.lookup(declared[1].decode()).name
        except LookupError:
            return chunks  # The parser will report the unknown encoding.
        if encoding.startswith(("ascii", "utf-16")):  # the declaration itself was not in UTF-16
            encoding = "utf-8"
    if encoding != "utf-8":
        chunks = _transcode(chunks, encoding)
    head, chunks = peek(chunks, _HEAD_BYTES)
    if declared := _XML_ENCODING_DECLARATION.match(head):
        next(chunks)
        return chain([head[: declared.start(1)] + b"UTF-8" + head[declared.end(1) :]], chunks)
    return chunks


def _transcode(chunks: Iterator[bytes], encoding: str) -> Iterator[bytes]:
    try:
        for text in codecs.iterdecode(chunks, encoding):
            yield text.encode()
    except UnicodeError as error:
        raise UnreadableFile(f"the text is not valid {encoding}: {error}") from error
