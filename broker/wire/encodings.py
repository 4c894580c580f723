"""The character encodings of RDF documents. Oxigraph reads only UTF-8, but RDF/XML can declare another encoding."""

from __future__ import annotations

import codecs
import re

from pyoxigraph import RdfFormat

from triplewire.broker.runtime.text_files import detect_encoding, transcode_to_utf8

from .media import media_type_parameter

_XML_DECLARATION = re.compile(rb"""^\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z0-9._-]+)["']""")


def transcode_document(data: bytes, format_: RdfFormat) -> bytes:
    """Return a document in UTF-8. Raise `ValueError` if it is not valid in another encoding that it declares."""
    if format_ != RdfFormat.RDF_XML:
        return transcode_to_utf8(data)
    encoding, bom_length = detect_declared_encoding(data)
    if encoding is None:
        return data  # The parser will report the unknown encoding.
    data = data[bom_length:]
    return declare_utf_8(data if encoding == "utf-8" else data.decode(encoding).encode())


def apply_charset(data: bytes, content_type: str | None) -> bytes:
    """Return XML with the declaration of UTF-8 if its media type says so, because that has priority (RFC 7303, 3.2)."""
    charset = media_type_parameter(content_type, "charset") or ""
    return declare_utf_8(data) if charset.lower() == "utf-8" else data


def detect_declared_encoding(head: bytes) -> tuple[str | None, int]:
    """Return the result of `detect_encoding`, but honor an XML declaration. The encoding is None if it is unknown."""
    encoding, bom_length = detect_encoding(head)
    if encoding != "utf-8" or bom_length or not (declared := _XML_DECLARATION.match(head)):
        return encoding, bom_length
    try:
        encoding = codecs.lookup(declared[1].decode()).name
        if encoding.startswith(("ascii", "utf-16")):  # the declaration itself was not in UTF-16
            return "utf-8", 0
        # Some of Python's codecs, such as `zlib` and `punycode`, are no character encodings.
        return (encoding if declared[0].decode(encoding) == declared[0].decode() else None), 0
    except (LookupError, ValueError):
        return None, 0


def declare_utf_8(head: bytes) -> bytes:
    """Return the start of a text with UTF-8 as the encoding in its XML declaration, if it declares any."""
    declared = _XML_DECLARATION.match(head)
    return head if declared is None else head[: declared.start(1)] + b"UTF-8" + head[declared.end(1) :]
