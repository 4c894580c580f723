"""The workarounds for Oxigraph's serializers.

XML: see `xml_output`.

CSV: only literals are quoted, so an IRI with a comma becomes two cells.
"""

from __future__ import annotations

import io
import re
from collections.abc import Iterable, Mapping
from itertools import chain, islice
from typing import IO, Protocol, cast

from pyoxigraph import (
    BlankNode,
    Literal,
    NamedNode,
    Quad,
    QueryResultsFormat,
    RdfFormat,
    Triple,
    parse_query_results,
    serialize,
)

from triplewire.broker.sparql.oxigraph.results import QueryResults, Solutions, Triples
from triplewire.broker.sparql.prologue import is_valid_prefix_name

from .xml_output import XmlSink, write_rdf_xml

PREFIXED_FORMATS = (RdfFormat.TURTLE, RdfFormat.TRIG)
_TRIPLES_FOR_PREFIXES = 1000
XML_FORMATS = (QueryResultsFormat.XML, RdfFormat.RDF_XML)
_CSV_SPECIAL_PATTERN = re.compile(r'[",\r\n]')
_CSV_CHUNK_CHARS = 8192


class _Sink(Protocol):
    def write(self, data: bytes, /) -> object: ...


def write_triples(
    triples: Iterable[Triple] | Iterable[Quad], sink: _Sink, format_: RdfFormat, prefixes: dict[str, str] | None = None
) -> None:
    """Serialize triples into a sink. Raises `InexpressibleInXml`."""
    file = cast("IO[bytes]", sink)
    if format_ == RdfFormat.RDF_XML:
        write_rdf_xml(triples, file)
    else:
        serialize(triples, file, format_, prefixes=prefixes)


def write_results(
    results: QueryResults,
    sink: _Sink,
    format_: QueryResultsFormat | RdfFormat,
    prefixes: Mapping[str, str] | None = None,
) -> None:
    """Serialize the results of a query into a sink, in a format for the query's form.

    Turtle and TriG declare those of `prefixes` that the first triples use.

    Raises:
        InexpressibleInXml: The format is XML, and cannot express the results.
    """
    file = cast("IO[bytes]", sink)
    if isinstance(results, Solutions) and format_ == QueryResultsFormat.CSV:
        _write_csv(results, file)
    elif isinstance(results, Triples) and format_ == RdfFormat.RDF_XML:
        write_rdf_xml(results, file)
    elif format_ == QueryResultsFormat.XML:
        results.serialize(XmlSink(file), format_)  # type: ignore[arg-type]  # it needs only write() and flush()
    elif isinstance(results, Triples) and prefixes and format_ in PREFIXED_FORMATS:
        first_triples = list(islice(results, _TRIPLES_FOR_PREFIXES))
        sample = serialize(first_triples, format=RdfFormat.N_TRIPLES) or b""
        used_prefixes = select_prefixes_for_lines(prefixes, sample)
        serialize(chain(first_triples, results), file, format_, prefixes=used_prefixes)  # type: ignore[arg-type]  # it is an RdfFormat
    else:
        results.serialize(file, format_)  # type: ignore[arg-type]  # the format matches the query form


def select_prefixes_for_lines(prefixes: Mapping[str, str], lines: bytes) -> dict[str, str]:
    """Return the prefixes whose namespaces occur in N-Triples or N-Quads. Others could hint at hidden data."""
    return {
        name: namespace
        for name, namespace in prefixes.items()
        if f"<{namespace}".encode() in lines and is_valid_prefix_name(name)
    }


def convert_tsv_results(tsv: bytes, format_: QueryResultsFormat) -> bytes:
    """Convert a whole document of results from TSV to another format."""
    results = parse_query_results(tsv, format=QueryResultsFormat.TSV)
    if b"," not in tsv and format_ not in XML_FORMATS:  # no workaround is needed
        return results.serialize(format=format_) or b""
    document = io.BytesIO()
    write_results(results, document, format_)
    return document.getvalue()


def _write_csv(solutions: Solutions, file: IO[bytes]) -> None:
    text = ",".join(variable.value for variable in solutions.variables) + "\r\n"
    for solution in solutions:
        cells = [*map(_format_csv_value, solution)]
        if _CSV_SPECIAL_PATTERN.search("".join(cells)):
            cells = [
                '"' + cell.replace('"', '""') + '"' if _CSV_SPECIAL_PATTERN.search(cell) else cell for cell in cells
            ]
        if len(text) >= _CSV_CHUNK_CHARS:
            file.write(text.encode())
            text = ""
        text += ",".join(cells) + "\r\n"
    file.write(text.encode())
    file.flush()


def _format_csv_value(term: NamedNode | BlankNode | Literal | Triple | None) -> str:
    if type(term) is NamedNode or type(term) is Literal:
        return term.value
    if isinstance(term, Triple):
        return " ".join(map(_format_csv_value, term))
    return "" if term is None else str(term)
