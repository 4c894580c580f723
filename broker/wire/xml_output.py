"""Writing well-formed XML with Oxigraph's serializers.

Oxigraph's RDF/XML writer produces documents that other parsers refuse if a predicate or a class does not end in an XML
name, if the label of a blank node is not one, or if a text has a control character. Classes and labels are worked
around here. The other two are limits of the format (RDF 1.1 XML Syntax, 8), and raise `InexpressibleInXml`.

Carriage returns are not escaped either, and a parser turns a literal one into a line feed (XML 1.0, 2.11). The
serializers write none outside the terms, and the byte occurs in no other character of UTF-8, so it can be replaced in
any chunk of their output.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from typing import IO, Any, Final, cast
from xml.parsers import expat

from pyoxigraph import BlankNode, Literal, NamedNode, Quad, RdfFormat, Triple, serialize

from triplewire.broker.errors import NotAcceptable
from triplewire.broker.values.namespaces import RDF
from triplewire.broker.values.xml_names import NAME_CHARACTERS, NAME_START_CHARACTERS

# The error is recognized by this text, because a reader process passes on only the message of an exception.
INEXPRESSIBLE_MESSAGE_START: Final = "XML cannot express "
_REVERSED_NAME_PATTERN: Final = f"[{NAME_CHARACTERS}]*[{NAME_START_CHARACTERS}]"
_RESERVED_XML_NAMESPACE: Final = "http://www.w3.org/2000/xmlns/"
_CONTROL_BYTES: Final = bytes(set(range(0x20)) - set(b"\t\n\r"))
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


class InexpressibleInXml(NotAcceptable, ValueError):
    """The data has a part that XML cannot express."""


def _make_error(part: str) -> InexpressibleInXml:
    return InexpressibleInXml(f"{INEXPRESSIBLE_MESSAGE_START}{part}; ask for another format")


def describe_non_xml_term(triple: Quad | Triple) -> str | None:
    """Describe the part of a triple that RDF/XML cannot express, or return None."""
    if not _is_xml_predicate(triple.predicate.value):
        return f"the predicate {triple.predicate}"
    object_ = triple.object
    if isinstance(object_, Literal) and _NON_XML_CHARACTER_REGEX.search(object_.value):
        return f"the control character in a value of {triple.subject} {triple.predicate}"
    return describe_non_xml_term(object_) if isinstance(object_, Triple) else None


@lru_cache(maxsize=4096)
def _is_xml_predicate(iri: str) -> bool:
    reversed_name = re.match(_REVERSED_NAME_PATTERN, iri[::-1])
    if reversed_name is None or iri in _RESERVED_XML_PREDICATES:
        return False
    name = reversed_name.group()[::-1]
    try:
        # The parsers of Python and Java allow fewer characters in names than the fifth edition of XML 1.0 does.
        expat.ParserCreate().Parse(f"<{name}/>", True)
    except expat.ExpatError:
        return False
    return iri != _RESERVED_XML_NAMESPACE + name


def write_rdf_xml(triples: Iterable[Quad | Triple], file: IO[bytes]) -> None:
    """Write triples as RDF/XML. Raises `InexpressibleInXml`, and then leaves the document unfinished."""
    sink = _TypeRestoringSink(cast("IO[bytes]", XmlSink(file)))
    serialize(map(_check_and_adapt, triples), cast("IO[bytes]", sink), RdfFormat.RDF_XML)
    sink.finish()


def _check_and_adapt(triple: Quad | Triple) -> Any:
    if (part := describe_non_xml_term(triple)) is not None:
        raise _make_error(part)
    return _adapt_to_xml(triple.triple if isinstance(triple, Quad) else triple)


class XmlSink:
    """A file that escapes carriage returns, and raises `InexpressibleInXml` for a character that XML forbids."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._last_bytes = b""  # a character may continue in the next write
        self._has_failed = False  # Oxigraph may write the rest of its buffer after an error

    def write(self, data: bytes) -> int:
        """Check, escape and write a chunk of the document."""
        text = self._last_bytes + data
        self._last_bytes = text[-2:]
        has_control = len(text.translate(None, _CONTROL_BYTES)) < len(text)
        if self._has_failed or has_control or "\ufffe".encode() in text or "\uffff".encode() in text:
            self._has_failed = True
            raise _make_error("a control character in one of the values")
        self._file.write(data.replace(b"\r", b"&#13;"))
        return len(data)

    def flush(self) -> None:
        """Flush the underlying file."""
        self._file.flush()


def _adapt_to_xml(term: Any) -> Any:
    if isinstance(term, BlankNode):
        # A label that starts with a letter is an XML name already, and stays the same as in the other formats.
        return term if term.value[0].isascii() and term.value[0].isalpha() else BlankNode(f"_{term.value}")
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
