"""The character encodings of RDF documents. Oxigraph reads only UTF-8, but RDF/XML can declare another encoding."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from itertools import chain

from pyoxigraph import RdfFormat

from triplewire.broker.runtime.text_files import detect_encoding, transcode_to_utf8
from triplewire.broker.wire.media import media_type_parameter

from .chunks import peek
from .compression import UnreadableFile

_XML_DECLARATION = re.compile(rb"""^\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z0-9._-]+)["']""")
_XML_START = re.compile(r"[ \t\r\n]*(?:<|\Z)")
_HEAD_BYTES = 256
_PEEK_BYTES = 4096
# These codecs of Python are no character encodings, and some of them take quadratic time.
_OTHER_CODECS = ("idna", "punycode", "raw-unicode-escape", "unicode-escape")


def transcode_document(data: bytes, format_: RdfFormat) -> bytes:
    """Return a document in UTF-8. Raise `ValueError` if it is not valid in another encoding that it declares."""
    if format_ != RdfFormat.RDF_XML:
        return transcode_to_utf8(data)
    encoding = _detect_declared_encoding(data)
    if encoding is None:
        return data  # The parser will report the unknown encoding.
    return _transcode_xml(data.removeprefix(codecs.BOM_UTF8), encoding)


def convert_to_utf_8(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Return the chunks of a file as UTF-8 without a byte order mark.

    The iteration raises `UnreadableFile` at an invalid byte of another encoding. Invalid UTF-8 is left to the parser.
    """
    head, chunks = peek(chunks, _PEEK_BYTES)
    encoding = _detect_declared_encoding(head)
    if encoding is None:
        return chunks  # The parser will report the unknown encoding.
    chunks = chain([next(chunks).removeprefix(codecs.BOM_UTF8)], chunks)
    if encoding != "utf-8":
        chunks = _transcode_chunks(chunks, encoding)
    _, chunks = peek(chunks, _PEEK_BYTES)
    return chain([_declare_utf_8(next(chunks))], chunks)


def apply_charset(data: bytes, format_: RdfFormat, content_type: str | None) -> bytes:
    """Convert RDF/XML to UTF-8 from the charset of its media type, and return any other document unchanged.

    The charset has priority over the XML declaration, but not over a byte order mark (RFC 7303, 3.2). It is ignored if
    Python does not know it, or if the document's first bytes cannot be in it.

    Raises:
        ValueError: The document is not valid in the charset.
    """
    charset = media_type_parameter(content_type, "charset") if format_ == RdfFormat.RDF_XML else None
    if not charset or detect_encoding(data) != "utf-8":
        return data
    encoding = _find_encoding(charset, data)
    # ASCII is a part of the declared encoding, so that one reads a correct document too, and also a mislabeled one.
    if encoding is None or encoding == "ascii":
        return data
    return _transcode_xml(data, encoding)


def _detect_declared_encoding(head: bytes) -> str | None:
    """Return the result of `detect_encoding`, but honor an XML declaration. The encoding is None if it is unknown."""
    encoding = detect_encoding(head)
    if encoding != "utf-8" or not (declared := _XML_DECLARATION.match(head)):
        return encoding.removesuffix("-sig")
    name = declared[1].decode()
    if name.lower().replace("-", "").startswith("utf16"):  # the declaration itself was not in UTF-16
        return "utf-8"
    declared_encoding = _find_encoding(name, head)
    return "utf-8" if declared_encoding == "ascii" else declared_encoding


def _declare_utf_8(head: bytes) -> bytes:
    """Return the start of a text with UTF-8 as the encoding in its XML declaration, if it declares any."""
    declared = _XML_DECLARATION.match(head)
    return head if declared is None else head[: declared.start(1)] + b"UTF-8" + head[declared.end(1) :]


def _find_encoding(name: str, data: bytes) -> str | None:
    """Return Python's name for a character encoding, or None if there is none in which `data` starts like XML."""
    try:
        encoding = codecs.lookup(name).name
        if encoding not in _OTHER_CODECS and _XML_START.match(data[:_HEAD_BYTES].decode(encoding, "replace")):
            return encoding
    except (LookupError, ValueError):
        pass
    return None


def _transcode_xml(data: bytes, encoding: str) -> bytes:
    try:
        return _declare_utf_8(data if encoding == "utf-8" else data.decode(encoding).encode())
    except UnicodeDecodeError as error:
        line_number = data[: error.start].decode(encoding, "replace").count("\n") + 1
        raise ValueError(f"line {line_number} is not valid {encoding}: {error.reason}") from error


def _transcode_chunks(chunks: Iterator[bytes], encoding: str) -> Iterator[bytes]:
    try:
        for text in codecs.iterdecode(chunks, encoding):
            yield text.encode()
    except UnicodeError as error:
        raise UnreadableFile(f"the text is not valid {encoding}: {error}") from error
