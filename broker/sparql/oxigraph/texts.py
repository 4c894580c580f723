"""Finding the literals that need care in SPARQL texts and in RDF documents."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import IO

from pyoxigraph import Literal, NamedNode, RdfFormat, parse

from triplewire.broker.sparql.lexer import COMMENT_REGEX, IRI_REGEX, PREFIXED_NAME_REGEX, STRING_REGEX
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.values.long_numbers import MIN_LONG_NUMBER_CHARS
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import BASE_BY_DERIVED_DATATYPE, XSD_DATATYPE_NAMES

from .geometries import may_have_unusual_geometry
from .literals import WRAPPER_PREFIX, LiteralKinds, find_literal_kinds, wrap_term

# The formats in which each datatype follows `^^`.
SCANNED_FORMATS = (RdfFormat.N_QUADS, RdfFormat.N_TRIPLES, RdfFormat.TURTLE, RdfFormat.TRIG)

_PLAIN_NAMES = sorted(name for name in XSD_DATATYPE_NAMES if XSD + name not in BASE_BY_DERIVED_DATATYPE)
_PLAIN_NAME_REGEX = "|".join(["decimal", "dateTime", "integer", *_PLAIN_NAMES])  # the usual ones first
# Matches before each datatype that is not certain to be harmless, however it is spelled.
_DOUBTFUL_DATATYPE_PATTERN = re.compile(
    rf"\^\^(?!<{re.escape(XSD)}(?:{_PLAIN_NAME_REGEX})>|xsd:(?:{_PLAIN_NAME_REGEX})\b"
    r"|<https?://(?![^>]*XMLSchema#)[^>\\]*+>)".encode()
)
_WRAPPER_PREFIX_BYTES = WRAPPER_PREFIX.encode()
_DIGITS_TO_ZEROS = bytes.maketrans(b"123456789", b"000000000")
_LONG_RUN_OF_ZEROS = b"0" * MIN_LONG_NUMBER_CHARS
# Matches the text up to and including the next literal with a datatype, or the next long run of digits.
_NEXT_LITERAL_PATTERN = re.compile(
    rf"""(?>[^"'<\#0-9]++|{IRI_REGEX}|<|{COMMENT_REGEX}|[0-9]{{1,{MIN_LONG_NUMBER_CHARS - 1}}}+(?![0-9])"""
    rf"|(?>{STRING_REGEX})(?!\s*+\^\^))*+"
    rf"(?:(?P<string>{STRING_REGEX})\s*+\^\^\s*+(?P<datatype>{IRI_REGEX}|{PREFIXED_NAME_REGEX})|(?P<digits>[0-9]++))",
    re.DOTALL,
)
_BLOCK_BYTES = 1024 * 1024
_OVERLAP_BYTES = 64  # for a number in a very long line


def may_need_care(data: bytes) -> bool:
    """Check quickly whether SPARQL or a document in one of the `SCANNED_FORMATS` may have one of the `LiteralKinds`."""
    return (
        _DOUBTFUL_DATATYPE_PATTERN.search(data) is not None
        or _LONG_RUN_OF_ZEROS in data.translate(_DIGITS_TO_ZEROS)
        or _WRAPPER_PREFIX_BYTES in data
        or may_have_unusual_geometry(data)
    )


def is_plain_document(open_document: Callable[[], AbstractContextManager[IO[bytes]]], format_: RdfFormat) -> bool:
    """Return True if a quick scan proves that a document has none of the `LiteralKinds`."""
    if format_ not in SCANNED_FORMATS:
        return False
    with open_document() as source:
        block = b""
        while new_bytes := source.read(_BLOCK_BYTES) + source.readline(_BLOCK_BYTES):
            block = (b"" if block.endswith(b".\n") else block[-_OVERLAP_BYTES:]) + new_bytes
            if may_need_care(block):
                return False
    return True


def wrap_constants(sparql: str) -> tuple[str, LiteralKinds]:
    """Wrap the literals of a query or an update. Return the new text, and the kinds of literals that it has."""
    kinds = LiteralKinds.NONE
    if not may_need_care(sparql.encode()):
        return sparql, kinds
    prologue = Prologue()
    prologue.apply_declarations(sparql)
    pieces: list[str] = []
    copied_end = position = 0
    while match := _NEXT_LITERAL_PATTERN.match(sparql, position):
        position = match.end()
        if match["digits"]:
            kinds |= LiteralKinds.LONG
        elif (literal := _read_literal(match["string"], match["datatype"], prologue)) is not None:
            kinds |= find_literal_kinds(literal) or LiteralKinds.NONE
            if (wrapped := wrap_term(literal)) is not literal:
                pieces += (sparql[copied_end : match.start("string")], str(wrapped))
                copied_end = position
    return "".join([*pieces, sparql[copied_end:]]), kinds


def _read_literal(string: str, datatype: str, prologue: Prologue) -> Literal | None:
    """Return the literal with these tokens, or None if it is invalid, which Oxigraph will report."""
    iri = prologue.resolve_iri(datatype) if datatype[0] == "<" else prologue.expand_prefixed_name(datatype)
    if iri is None:
        return None
    try:
        if "\\" not in string and "\\" not in iri and string[1] != string[0]:
            return Literal(string[1:-1], datatype=NamedNode(iri[1:-1]))
        (quad,) = parse(f"<urn:s> <urn:p> {string}^^{iri} .", RdfFormat.TURTLE)
    except (SyntaxError, ValueError):
        return None
    assert isinstance(quad.object, Literal)
    return quad.object
