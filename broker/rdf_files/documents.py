"""Parsing of the RDF in a request body: a single document, or several documents in a multipart form."""

from __future__ import annotations

import base64
import quopri
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain, islice

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, Quad, RdfFormat, Triple

from triplewire.broker.errors import MalformedRequest, RequestError, RequestTooLarge, explain_memory_error
from triplewire.broker.model.derived_graphs import DERIVED_NAME_PREFIXES
from triplewire.broker.runtime.memory import MAX_UNCHECKED_TEXT_BYTES, require_memory
from triplewire.broker.sparql.long_texts import join_in_chunks
from triplewire.broker.wire.media import bare_media_type, media_type_parameter, rdf_format

from .dumps import DumpMarkers
from .encodings import apply_charset, transcode_document
from .forms import MAX_FORM_PARTS, split_form
from .parse_errors import describe_parse_error
from .parsing import open_parser
from .plain_json import NO_RDF_IN_JSON, is_plain_json
from .uploads import UploadUnpacker

_FORMATS_WITHOUT_GRAPHS = (RdfFormat.N_TRIPLES, RdfFormat.TURTLE)


@dataclass(frozen=True, slots=True)
class RdfDocument:
    """The bytes of an RDF document, their serialization format, and what an error message calls them."""

    data: bytes
    format: RdfFormat
    name: str = field(default="the body", compare=False)

    @classmethod
    def decode(cls, data: bytes, format_: RdfFormat, content_type: str | None, name: str = "the body") -> RdfDocument:
        """Create a document from bytes in the charset of `content_type`. Raise `RequestError` if they are not."""
        try:
            return cls(apply_charset(data, format_, content_type), format_, name)
        except ValueError as error:
            raise RequestError(f"{name} is not {format_.name}: {error}", code="parsing failed") from error


def is_form(content_type: str | None) -> bool:
    """Return whether a request body is a multipart form, whose files may be compressed."""
    return bare_media_type(content_type) == "multipart/form-data"


def extract_rdf_documents(body: bytes, content_type: str | None, max_bytes: int) -> list[RdfDocument]:
    """Return the RDF documents in a request body. The files of a form may unpack to `max_bytes` in all.

    Raises:
        UnsupportedMediaType: A document's media type is not supported.
        RequestError: The multipart form is malformed, or a document is not in its charset.
        RequestTooLarge: The form has too many documents, or they are too large.
    """
    if not is_form(content_type):
        return [RdfDocument.decode(body, rdf_format(content_type), content_type)]
    documents = []
    unpacker = UploadUnpacker(max_bytes)
    for headers, data in split_form(body, media_type_parameter(content_type, "boundary") or ""):
        file_name = media_type_parameter(headers.get("content-disposition"), "filename") or ""
        part_type = headers.get("content-type")
        for name, content, format_ in unpacker.unpack(_decode_transfer_encoding(data, headers), file_name, part_type):
            documents.append(RdfDocument.decode(content, format_, part_type, f"{name:.200}" or "the body"))
            if len(documents) > MAX_FORM_PARTS:
                raise RequestTooLarge(f"the multipart form has more than {MAX_FORM_PARTS} files")
    return documents


def _decode_transfer_encoding(data: bytes, headers: Mapping[str, str]) -> bytes:
    """Decode a multipart form's part if its Content-Transfer-Encoding is base64 or quoted-printable.

    A few clients still send this header (RFC 7578, 4.7).
    """
    encoding = headers.get("content-transfer-encoding", "").lower()
    if encoding == "base64":
        try:
            return base64.b64decode(data)
        except ValueError as error:
            raise MalformedRequest(f"a part of the form declares base64 but is not valid base64: {error}") from error
    return quopri.decodestring(data) if encoding == "quoted-printable" else data


def to_ntriples(documents: list[RdfDocument], base: str, max_depth: int) -> str:
    """Convert RDF documents to one N-Triples text. Blank nodes of different documents remain distinct.

    Raises:
        RequestError: A document is malformed, has named graphs, or is nested deeper than `max_depth`.
    """
    if all(document.format in _FORMATS_WITHOUT_GRAPHS for document in documents):
        # These quads are in the default graph, so their N-Quads are N-Triples. That saves a `Triple` for each.
        quads = chain.from_iterable(parse_quads(document, base, max_depth) for document in documents)
        return join_in_chunks(_serialize_in_chunks(quads, RdfFormat.N_QUADS))
    triples = chain.from_iterable(_parse_triples(document, base, max_depth) for document in documents)
    return join_in_chunks(_serialize_in_chunks(triples, RdfFormat.N_TRIPLES))


def to_nquads(documents: list[RdfDocument], base: str, max_depth: int) -> str:
    """Convert RDF documents to one N-Quads text. Blank nodes of different documents remain distinct.

    Raises:
        RequestError: A document is malformed, is nested deeper than `max_depth`, or names a graph by a blank node.
    """
    quads = chain.from_iterable(parse_quads(document, base, max_depth) for document in documents)
    return join_in_chunks(_serialize_in_chunks(_reject_blank_graph_names(quads), RdfFormat.N_QUADS))


def to_asserted_nquads(documents: list[RdfDocument], base: str, max_depth: int) -> str:
    """Convert RDF documents like `to_nquads`, but leave out the inferred triples and the derived graphs of a dump."""
    text = to_nquads(documents, base, max_depth)
    if not any(prefix in text for prefix in DERIVED_NAME_PREFIXES):
        return text
    markers = DumpMarkers(pyoxigraph.parse(text, format=RdfFormat.N_QUADS))
    asserted = markers.select_asserted(pyoxigraph.parse(text, format=RdfFormat.N_QUADS))
    return join_in_chunks(_serialize_in_chunks(asserted, RdfFormat.N_QUADS))


def _serialize_in_chunks(statements: Iterator[Triple] | Iterator[Quad], format_: RdfFormat) -> Iterator[str]:
    """Serialize triples or quads 250 at a time, because copying the whole text at once would hold the GIL long."""
    size = 0
    while data := pyoxigraph.serialize(islice(statements, 250), format=format_):  # type: ignore[arg-type]  # all of one type
        size += len(data)
        if size > MAX_UNCHECKED_TEXT_BYTES:
            require_memory(size)  # the lines that the text becomes take more than that
        yield data.decode()


def _reject_blank_graph_names(quads: Iterable[Quad]) -> Iterator[Quad]:
    for quad in quads:
        if isinstance(quad.graph_name, BlankNode):
            raise MalformedRequest("a graph is named by a blank node; an IRI is expected")
        yield quad


def _parse_triples(document: RdfDocument, base: str, max_depth: int) -> Iterator[Triple]:
    for quad in parse_quads(document, base, max_depth):
        if not isinstance(quad.graph_name, DefaultGraph):
            raise MalformedRequest("the document has named graphs; one graph's triples are expected")
        yield quad.triple


def parse_quads(document: RdfDocument, base: str, max_depth: int, *, rename_blank_nodes: bool = True) -> Iterator[Quad]:
    """Yield the quads of an RDF document.

    Raises:
        RequestError: The document is malformed, or nested deeper than `max_depth`.
    """
    try:
        with open_parser(
            document.data, document.format, base, max_depth, rename_blank_nodes=rename_blank_nodes
        ) as quads:
            first_quads = list(islice(quads, 1))
            if not first_quads and is_plain_json(transcode_document(document.data, document.format), document.format):
                raise RequestError(NO_RDF_IN_JSON, code="parsing failed")
            yield from chain(first_quads, quads)
    except SyntaxError as error:
        reason = describe_parse_error(error)
        raise RequestError(f"{document.name} is not {document.format.name}: {reason}", code="parsing failed") from error
    except MemoryError as error:
        raise explain_memory_error(error) from error
    except ValueError as error:
        raise RequestError(f"{document.name} is not {document.format.name}: {error!s:.300}") from error
