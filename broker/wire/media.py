"""Media types of query results and RDF documents, and content negotiation.

See RFC 9110, 12.5.1 for Accept, and SPARQL 1.1 Protocol, 2.1.5 for the formats.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TypeAlias

from pyoxigraph import QueryResultsFormat, RdfFormat

from triplewire.broker.errors import NotAcceptable, UnsupportedMediaType
from triplewire.broker.model import QueryForm


@dataclass(frozen=True, slots=True)
class ResponseFormat:
    """A serialization of query results: its media type, the aliases that select it, and Oxigraph's writer for it."""

    media_type: str
    media_type_aliases: tuple[str, ...]
    oxigraph_format: QueryResultsFormat | RdfFormat
    has_charset: bool = True

    @property
    def content_type(self) -> str:
        """The value of the Content-Type header for this format."""
        return f"{self.media_type}; charset=utf-8" if self.has_charset else self.media_type


ResponseFormats: TypeAlias = tuple[ResponseFormat, ...]

# Commas and semicolons inside quoted strings are not separators (RFC 9110, 5.6.4 and 5.6.6).
_QUOTED_STRING = r'"(?:[^"\\]|\\.)*"?'
_COMMA_SEPARATED_ITEM = re.compile(f'(?:[^,"]|{_QUOTED_STRING})+')
_SEMICOLON_SEPARATED_ITEM = re.compile(f'(?:[^;"]|{_QUOTED_STRING})+')

# In order of preference. JSON is first because SEPA's clients need it.
JSON_RESULTS_FORMAT = ResponseFormat(
    "application/sparql-results+json",
    ("application/json", "text/json"),
    QueryResultsFormat.JSON,
    has_charset=False,
)
XML_RESULTS_FORMAT = ResponseFormat(
    "application/sparql-results+xml",
    ("application/xml", "text/xml"),
    QueryResultsFormat.XML,
    has_charset=False,
)
CSV_RESULTS_FORMAT = ResponseFormat("text/csv", (), QueryResultsFormat.CSV)
TSV_RESULTS_FORMAT = ResponseFormat("text/tab-separated-values", ("text/tsv",), QueryResultsFormat.TSV)
RESULTS_FORMATS: ResponseFormats = (
    JSON_RESULTS_FORMAT,
    XML_RESULTS_FORMAT,
    CSV_RESULTS_FORMAT,
    TSV_RESULTS_FORMAT,
)

TURTLE = ResponseFormat("text/turtle", ("application/turtle", "application/x-turtle"), RdfFormat.TURTLE)
N_TRIPLES = ResponseFormat("application/n-triples", ("text/plain",), RdfFormat.N_TRIPLES)
RDF_XML = ResponseFormat("application/rdf+xml", ("application/xml", "text/xml"), RdfFormat.RDF_XML, has_charset=False)
JSON_LD = ResponseFormat("application/ld+json", ("application/json",), RdfFormat.JSON_LD, has_charset=False)
N3 = ResponseFormat("text/n3", ("text/rdf+n3",), RdfFormat.N3)
TRIG = ResponseFormat("application/trig", ("application/x-trig",), RdfFormat.TRIG)
N_QUADS = ResponseFormat("application/n-quads", ("text/x-nquads", "text/nquads"), RdfFormat.N_QUADS)
GRAPH_FORMATS: ResponseFormats = (TURTLE, N_TRIPLES, RDF_XML, JSON_LD, N3, TRIG, N_QUADS)


def formats_for_query(form: QueryForm) -> ResponseFormats:
    """Return the response formats that are available for a query form."""
    return GRAPH_FORMATS if form.returns_triples else RESULTS_FORMATS


def negotiate_response_format(accept: str | None, formats: ResponseFormats) -> ResponseFormat:
    """Return the format that the Accept header prefers, or the first of `formats` if it has no preference.

    Raises:
        NotAcceptable: The header excludes all formats.
    """
    if accept is None or not accept.strip():
        return formats[0]
    ranges = _parse_accept(accept)
    best = None
    best_rank = (0.0, 0)
    for index, format_ in enumerate(formats):
        rank = (_find_accept_quality(ranges, format_.media_type, format_.media_type_aliases), -index)
        if rank[0] > 0 and (best is None or rank > best_rank):
            best, best_rank = format_, rank
    if best is None:
        offered = ", ".join(format_.media_type for format_ in formats)
        raise NotAcceptable(f"none of the media types in Accept is available for these results; choose from {offered}")
    return best


def accepts_media_type(accept: str | None, media_type: str) -> bool:
    """Return whether an Accept header allows a media type. A missing header allows all."""
    if accept is None or not accept.strip():
        return True
    return _find_accept_quality(_parse_accept(accept), media_type) > 0


def names_media_type(accept: str, media_type: str) -> bool:
    """Return whether an Accept header asks for a media type by its name, and not only by a wildcard."""
    if media_type not in accept.lower():
        return False
    return any(name == media_type and quality > 0 for name, quality in _parse_accept(accept))


def _parse_accept(accept: str) -> list[tuple[str, float]]:
    ranges: list[tuple[str, float]] = []
    for part in _COMMA_SEPARATED_ITEM.findall(accept):
        name, *parameters = _SEMICOLON_SEPARATED_ITEM.findall(part) or [""]
        quality = 1.0
        for parameter in parameters:
            key, _, value = parameter.partition("=")
            if key.strip().lower() == "q":
                quality = _parse_quality(value)
        if name.strip():
            ranges.append((name.strip().lower(), quality))
    return ranges


def _parse_quality(value: str) -> float:
    try:
        return min(max(float(value.strip()), 0.0), 1.0)
    except ValueError:
        return 0.0


def _find_accept_quality(ranges: list[tuple[str, float]], media_type: str, aliases: tuple[str, ...] = ()) -> float:
    """Return the quality of the most specific media range that matches a media type (RFC 9110, 12.5.1)."""
    specificity = -1
    quality = 0.0
    major = media_type.partition("/")[0]
    for name, range_quality in ranges:
        if name == media_type:
            range_specificity = 3
        elif name in aliases:
            range_specificity = 2
        elif name == f"{major}/*":
            range_specificity = 1
        elif name == "*/*":
            range_specificity = 0
        else:
            continue
        if range_specificity > specificity or (range_specificity == specificity and range_quality > quality):
            specificity, quality = range_specificity, range_quality
    return quality


def bare_media_type(content_type: str | None) -> str:
    """Return the media type of a Content-Type value in lower case, without parameters."""
    return (content_type or "").partition(";")[0].strip().lower()


def media_type_parameter(content_type: str | None, name: str) -> str | None:
    """Return the unquoted value of one parameter of a Content-Type, or None if it is absent."""
    parts: list[str] = _SEMICOLON_SEPARATED_ITEM.findall(content_type or "")
    for part in parts[1:]:
        key, _, value = part.partition("=")
        if key.strip().lower() == name:
            return value.strip().strip('"')
    return None


def rdf_format(content_type: str | None, file_name: str = "") -> RdfFormat:
    """Return the RDF format that a document's Content-Type names, or else the format of its file name's extension.

    Raises:
        UnsupportedMediaType: Neither names a supported RDF format.
    """
    media_type = bare_media_type(content_type)
    # text/plain and application/json do not identify an RDF syntax.
    for format_ in GRAPH_FORMATS:
        if media_type == format_.media_type or (
            media_type in format_.media_type_aliases and media_type not in {"text/plain", "application/json"}
        ):
            assert isinstance(format_.oxigraph_format, RdfFormat)
            return format_.oxigraph_format
    if (format_by_extension := RdfFormat.from_extension(file_name.rpartition(".")[2])) is not None:
        return format_by_extension
    supported = ", ".join(format_.media_type for format_ in GRAPH_FORMATS)
    problem = f"{media_type!r} is not supported" if media_type else "the body needs a Content-Type"
    raise UnsupportedMediaType(f"{problem}; supported types are {supported}")
