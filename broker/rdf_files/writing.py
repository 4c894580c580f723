"""Writing quads in a format that may not be able to express all of them.

Oxigraph's RDF/XML writer produces documents that other parsers refuse if a predicate or a class does not end in an XML
name, if the label of a blank node is not one, or if a text has a control character. Classes and labels are worked
around here. The other two are limits of the format (RDF 1.1 XML Syntax, 8).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import IO, Any, Final, cast

from pyoxigraph import BlankNode, Literal, NamedNode, Quad, RdfFormat, Triple, serialize

from triplewire.broker.values.namespaces import RDF
from triplewire.broker.wire.plain_json import JSON_LD_FORMATS
from triplewire.broker.wire.serializers import PREFIXED_FORMATS, keep_carriage_returns

# The formats for which `find_inexpressible_part` finds nothing.
LOSSLESS_FORMATS: Final = (RdfFormat.N_TRIPLES, RdfFormat.N_QUADS, RdfFormat.TURTLE, RdfFormat.TRIG)
# XML 1.0, 2.2 and 2.3, without the colon.
_NAME_START_CHARACTERS: Final = (
    r"A-Z_a-z\xc0-\xd6\xd8-\xf6\xf8-\u02ff\u0370-\u037d\u037f-\u1fff\u200c\u200d\u2070-\u218f\u2c00-\u2fef"
    r"\u3001-\ud7ff\uf900-\ufdcf\ufdf0-\ufffd\U00010000-\U000effff"
)
_REVERSED_NAME_PATTERN: Final = rf"[-.0-9\xb7\u0300-\u036f\u203f\u2040]*+[{_NAME_START_CHARACTERS}]"
_NON_XML_CHARACTER_REGEX: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")
_RDF_TYPE: Final = NamedNode(f"{RDF}type")
# Oxigraph uses the object of `rdf:type` as an element name. This substitute is written as an ordinary predicate.
_TYPE_PLACEHOLDER: Final = NamedNode(f"{RDF}type-placeholder")
_RESERVED_XML_PREDICATES: Final = frozenset(
    RDF + name
    for name in (
        *("Description", "li", "RDF", "ID", "about", "parseType", "resource", "nodeID", "datatype"),
        *("aboutEach", "aboutEachPrefix", "bagID", "type-placeholder"),
    )
)


def find_inexpressible_part(quad: Quad | Triple, format_: RdfFormat) -> str | None:
    """Describe the part of a triple that a format cannot express, or return None. The graph's name is ignored."""
    if format_ == RdfFormat.RDF_XML:
        if not _is_xml_predicate(quad.predicate.value):
            return f"the predicate {quad.predicate}"
        if isinstance(quad.object, Literal) and _NON_XML_CHARACTER_REGEX.search(quad.object.value):
            return f"the control character in a value of {quad.subject} {quad.predicate}"
        if isinstance(quad.object, Triple):
            return find_inexpressible_part(quad.object, format_)
    elif isinstance(quad.object, Triple) and format_ in (*JSON_LD_FORMATS, RdfFormat.N3):
        return f"the triple term in a value of {quad.subject} {quad.predicate}"
    elif format_ == RdfFormat.N3 and isinstance(quad.object, Literal) and quad.object.direction is not None:
        return f"the base direction of a value of {quad.subject} {quad.predicate}"
    return None


@lru_cache(maxsize=4096)
def _is_xml_predicate(iri: str) -> bool:
    return iri not in _RESERVED_XML_PREDICATES and re.match(_REVERSED_NAME_PATTERN, iri[::-1]) is not None


def write_quads(quads: Iterable[Quad], file: IO[bytes], format_: RdfFormat, prefixes: Mapping[str, str]) -> None:
    """Write quads that the format can express. A format for single graphs gets their triples."""
    if format_ == RdfFormat.RDF_XML:
        sink = _TypeRestoringSink(keep_carriage_returns(file, format_))
        serialize((_adapt_to_xml(quad.triple) for quad in quads), cast("IO[bytes]", sink), format_)
        sink.finish()
        return
    statements = quads if format_.supports_datasets else (quad.triple for quad in quads)
    serialize(statements, file, format_, prefixes=dict(prefixes) if format_ in PREFIXED_FORMATS else None)


def _adapt_to_xml(term: Any) -> Any:
    if isinstance(term, BlankNode):
        return BlankNode(f"b{term.value}")
    if isinstance(term, Triple):
        predicate = _TYPE_PLACEHOLDER if term.predicate == _RDF_TYPE else term.predicate
        return Triple(_adapt_to_xml(term.subject), predicate, _adapt_to_xml(term.object))
    return term


class _TypeRestoringSink:
    """A file that turns the placeholder's tags into those of `rdf:type`. In XML, `<` occurs only at a tag's start."""

    _TAG_REGEX = re.compile(rb"(</?rdf:type)-placeholder(?=[ >])")
    _MAX_TAG_BYTES = len(b"</rdf:type-placeholder>")

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._unwritten = b""

    def write(self, data: bytes) -> int:
        text = self._TAG_REGEX.sub(rb"\1", self._unwritten + data)
        self._file.write(text[: -self._MAX_TAG_BYTES])
        self._unwritten = text[-self._MAX_TAG_BYTES :]  # a tag may continue in the next write
        return len(data)

    def flush(self) -> None:
        """Do nothing, because the end of the data is held back until `finish`."""

    def finish(self) -> None:
        self._file.write(self._unwritten)
