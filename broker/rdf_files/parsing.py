"""The way to Oxigraph's parsers for a document that is in memory, past the checks that protect them."""

from __future__ import annotations

import io
from collections.abc import Iterator
from contextlib import contextmanager

from pyoxigraph import QuadParser, RdfFormat, parse

from triplewire.broker.errors import QueryTooComplex

from .encodings import transcode_document
from .nesting import check_json_ld_depth, check_triple_term_depth
from .parse_errors import describe_parse_error
from .plain_json import JSON_LD_FORMATS
from .rdf_xml import XmlLimitExceeded, open_rdf_xml


@contextmanager
def open_parser(
    data: bytes, format_: RdfFormat, base_iri: str, max_depth: int, *, rename_blank_nodes: bool = True
) -> Iterator[QuadParser]:
    """Return a parser for an untrusted document in any encoding. The caller must read it within the block.

    Raises:
        SyntaxError: The document is malformed.
        ValueError: The document is not in its encoding.
        QueryTooComplex: The document is nested deeper than `max_depth`, or its XML entities expand too much.
    """
    data = transcode_document(data, format_)
    if format_ != RdfFormat.RDF_XML:
        check_depth = check_json_ld_depth if format_ in JSON_LD_FORMATS else check_triple_term_depth
        check_depth(data, max_depth)
        yield parse(data, format_, base_iri=base_iri, rename_blank_nodes=rename_blank_nodes)
        return
    if not data:
        raise SyntaxError("the document is empty")
    try:
        with open_rdf_xml(lambda: io.BytesIO(data), base_iri, max_depth) as source:
            yield parse(source, format_, base_iri=base_iri, rename_blank_nodes=rename_blank_nodes)
    except XmlLimitExceeded as error:
        raise QueryTooComplex(describe_parse_error(error)) from error
