"""RDF documents in a request's body: one in its media type, or several in a multipart form."""

from __future__ import annotations

import base64
import quopri
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain, islice, pairwise

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, Quad, RdfFormat, Triple

from triplewire.broker.errors import MalformedRequest, RequestError, RequestTooLarge, TermTooLong
from triplewire.broker.sparql.long_texts import joined

from .depth import check_depth
from .marked_text import in_utf_8
from .media import essence, parameter, rdf_format

_MOST_PARTS = 100_000
_BLANK_LINE = re.compile(rb"\r?\n\r?\n")


@dataclass(frozen=True, slots=True)
class Document:
    """Bytes and how to read them."""

    data: bytes
    format: RdfFormat


def documents_of(body: bytes, content_type: str | None) -> list[Document]:
    """The documents of a body.

    Raises:
        UnsupportedMediaType: a media type is not read here.
        MalformedRequest: the multipart form can't be taken apart.
        RequestTooLarge: it has too many parts.
    """
    if essence(content_type) != "multipart/form-data":
        return [Document(body, rdf_format(content_type))]
    return [
        Document(_decoded(data, headers), rdf_format(headers.get("content-type")))
        for headers, data in _parts(body, parameter(content_type, "boundary"))
    ]


def _parts(body: bytes, boundary: str | None) -> Iterator[tuple[dict[str, str], bytes]]:
    """Headers, their names in small letters, and content of each part (RFC 2046, 5.1.1); LF alone may end a line."""
    delimiter = b"\n--" + re.escape((boundary or "").encode()) + rb"(?=--|[ \t]*\r?\n)"
    first = re.match(delimiter[1:], body)
    found = chain([first] if first else [], re.finditer(delimiter, body)) if boundary else ()
    spans = [one.span() for one in islice(found, _MOST_PARTS + 2)]
    if not spans:
        raise MalformedRequest("the multipart form has no parts, or its boundary is missing")
    if len(spans) > _MOST_PARTS + 1:
        raise RequestTooLarge(f"the multipart form has more than {_MOST_PARTS} parts")
    for (_, start), (end, _) in pairwise([*spans, (len(body), 0)]):
        part = body[start:end].removesuffix(b"\r")
        if part.startswith(b"--"):
            return
        head, *data = _BLANK_LINE.split(part, maxsplit=1)
        lines = head.decode(errors="replace").splitlines()
        pairs = [line.partition(":") for line in lines if line.strip()]
        yield {name.strip().lower(): value.strip() for name, _, value in pairs}, b"".join(data)


def _decoded(data: bytes, headers: Mapping[str, str]) -> bytes:
    """Few still say how a part is encoded (RFC 7578, 4.7)."""
    encoding = headers.get("content-transfer-encoding", "").lower()
    if encoding == "base64":
        try:
            return base64.b64decode(data)
        except ValueError as error:
            raise MalformedRequest(f"a part of the form is not base64, as it says: {error}") from error
    return quopri.decodestring(data) if encoding == "quoted-printable" else data


def to_ntriples(documents: list[Document], base: str, nesting: int) -> str:
    """All triples of the documents as N-Triples; blank nodes of different documents stay different.

    Raises:
        RequestError: a document is not of its format, has named graphs, or is nested deeper than `nesting`.
    """
    triples = chain.from_iterable(_triples(document, base, nesting) for document in documents)
    return joined(_written(triples, RdfFormat.N_TRIPLES))


def to_nquads(documents: list[Document], base: str, nesting: int) -> str:
    """All quads of the documents as N-Quads; see `to_ntriples`.

    Raises:
        RequestError: a document is not of its format, is nested deeper than `nesting`, or names a graph by a blank node.
    """
    quads = chain.from_iterable(_quads(document, base, nesting) for document in documents)
    return joined(_written(_named(quads), RdfFormat.N_QUADS))


def _written(statements: Iterator[Triple] | Iterator[Quad], format_: RdfFormat) -> Iterator[str]:
    """Some at a time: each copy of the whole would hold Python's lock."""
    while data := pyoxigraph.serialize(islice(statements, 1000), format=format_):  # type: ignore[arg-type]  # of one kind
        yield data.decode()


def _named(quads: Iterable[Quad]) -> Iterator[Quad]:
    for quad in quads:
        if isinstance(quad.graph_name, BlankNode):
            raise MalformedRequest("a graph is named by a blank node; an IRI is expected")
        yield quad


def _triples(document: Document, base: str, nesting: int) -> Iterator[Triple]:
    for quad in _quads(document, base, nesting):
        if not isinstance(quad.graph_name, DefaultGraph):
            raise MalformedRequest("the document has named graphs; one graph's triples are expected")
        yield quad.triple


def _quads(document: Document, base: str, nesting: int) -> Iterator[Quad]:
    try:
        data = in_utf_8(document.data)
        check_depth(data, document.format, nesting)
        yield from pyoxigraph.parse(data, format=document.format, base_iri=base, rename_blank_nodes=True)
    except SyntaxError as error:
        place = f"line {error.lineno}, column {error.offset}: " if error.lineno else ""
        raise RequestError(
            f"the body is not {document.format.name}: {place}{error.msg:.300}", code="parsing failed"
        ) from error
    except MemoryError as error:
        raise TermTooLong from error
    except ValueError as error:
        raise RequestError(f"the body is not {document.format.name}: {error!s:.300}") from error
