"""The workaround for Oxigraph's XML serializers, which do not escape carriage returns.

An XML parser turns a literal one into a line feed (XML 1.0, 2.11). The serializers write none outside the terms, and
the byte occurs in no other character of UTF-8, so it can be replaced in any chunk of their output.
"""

from __future__ import annotations

from typing import IO, Protocol, cast

from pyoxigraph import QueryResultsFormat, RdfFormat

_XML_FORMATS = (QueryResultsFormat.XML, RdfFormat.RDF_XML)


class _Sink(Protocol):
    def write(self, data: bytes, /) -> object: ...


class _EscapingSink:
    def __init__(self, sink: IO[bytes]) -> None:
        self._sink = sink

    def write(self, data: bytes) -> int:
        self._sink.write(_escape(data))
        return len(data)

    def flush(self) -> None:
        self._sink.flush()


def keep_carriage_returns(sink: _Sink, format_: QueryResultsFormat | RdfFormat) -> IO[bytes]:
    """Return the file into which Oxigraph must serialize this format. Oxigraph needs only `write` and `flush`."""
    file = cast("IO[bytes]", sink)
    return cast("IO[bytes]", _EscapingSink(file)) if format_ in _XML_FORMATS else file


def escape_carriage_returns(document: bytes, format_: QueryResultsFormat | RdfFormat) -> bytes:
    """Correct a document that Oxigraph has serialized in this format."""
    return _escape(document) if format_ in _XML_FORMATS else document


def _escape(data: bytes) -> bytes:
    return data.replace(b"\r", b"&#13;")
