"""The workarounds for Oxigraph's serializers.

XML: carriage returns are not escaped, and a parser turns a literal one into a line feed (XML 1.0, 2.11). The
serializers write none outside the terms, and the byte occurs in no other character of UTF-8, so it can be replaced in
any chunk of their output.

CSV: only literals are quoted, so an IRI with a comma becomes two cells. The results are therefore written as TSV first,
in which such an IRI can be found and turned into a literal.
"""

from __future__ import annotations

import re
from typing import IO, Protocol, cast

from pyoxigraph import QueryBoolean, QueryResultsFormat, QuerySolutions, QueryTriples, RdfFormat, parse_query_results

_XML_FORMATS = (QueryResultsFormat.XML, RdfFormat.RDF_XML)
_IRI_WITH_COMMA_PATTERN = re.compile(rb"(?<=[\t\n])<([^<>,]*+,[^>]*+)>")


class _Sink(Protocol):
    def write(self, data: bytes, /) -> object: ...


class _EscapingSink:
    def __init__(self, sink: IO[bytes]) -> None:
        self._sink = sink

    def write(self, data: bytes) -> int:
        self._sink.write(data.replace(b"\r", b"&#13;"))
        return len(data)

    def flush(self) -> None:
        self._sink.flush()


class _CsvSink:
    """A sink that converts the complete lines of TSV results to CSV."""

    def __init__(self, sink: IO[bytes]) -> None:
        self._sink = sink
        self._header = b""
        self._pending = bytearray()

    def write(self, data: bytes) -> int:
        lines, separator, rest = data.rpartition(b"\n")
        if separator:
            tsv = b"".join([self._header, self._pending, lines, separator])
            self._pending.clear()
            csv = convert_tsv_results(tsv, QueryResultsFormat.CSV)
            self._sink.write(csv.partition(b"\n")[2] if self._header else csv)
            self._header = tsv[: tsv.index(b"\n") + 1]
        self._pending += rest
        return len(data)

    def flush(self) -> None:
        self._sink.flush()


def keep_carriage_returns(sink: _Sink, format_: QueryResultsFormat | RdfFormat) -> IO[bytes]:
    """Return the file into which Oxigraph must serialize this format. Oxigraph needs only `write` and `flush`."""
    file = cast("IO[bytes]", sink)
    return cast("IO[bytes]", _EscapingSink(file)) if format_ in _XML_FORMATS else file


def write_results(
    results: QuerySolutions | QueryBoolean | QueryTriples, sink: _Sink, format_: QueryResultsFormat | RdfFormat
) -> None:
    """Serialize the results of a query into a sink, in a format for the query's form."""
    file = keep_carriage_returns(sink, format_)
    if isinstance(results, QuerySolutions) and results.variables and format_ == QueryResultsFormat.CSV:
        results.serialize(cast("IO[bytes]", _CsvSink(file)), QueryResultsFormat.TSV)
    else:
        results.serialize(file, format_)  # type: ignore[arg-type]  # the format matches the query form


def convert_tsv_results(tsv: bytes, format_: QueryResultsFormat) -> bytes:
    """Convert a whole document of results from TSV to another format."""
    if format_ == QueryResultsFormat.CSV and b"," in tsv:
        tsv = _IRI_WITH_COMMA_PATTERN.sub(rb'"\1"', tsv)
    document = parse_query_results(tsv, format=QueryResultsFormat.TSV).serialize(format=format_) or b""
    return document.replace(b"\r", b"&#13;") if format_ in _XML_FORMATS else document
