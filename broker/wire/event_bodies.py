"""Validation of event bodies, and extraction of their quads for filters.

Ztreamy's Python client silently stops receiving when it cannot parse a body of type `text/n3`, `application/json` or
`application/ld+json`. The stream gate therefore validates these three types, and no others. It never modifies a body.
N3 is parsed as RDF, so variables are rejected. If Oxigraph and rdflib disagree, a body can pass here and
still break a client.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import BrokerError, QueryTooComplex

from .depth import parse_untrusted_json
from .encodings import apply_charset
from .items import Item, ItemError
from .media import bare_media_type
from .parse_errors import describe_parse_error
from .parsing import open_parser

JSON_MEDIA_TYPE: Final = "application/json"
_JSON_LD_MEDIA_TYPE: Final = "application/ld+json"
_N3_MEDIA_TYPE: Final = "text/n3"
_BASE_IRI: Final = "http://localhost/"  # Relative IRIs are valid: each client has its own base.
_MAX_BODY_NESTING_DEPTH = 100


@dataclass(frozen=True, slots=True)
class _ExactNumber:
    """A JSON number that would have other digits after a conversion to a float and back."""

    text: str

    def __repr__(self) -> str:
        return self.text


def _parse_number_exactly(text: str) -> float | _ExactNumber:
    number = float(text)
    return number if repr(number) == text or math.isinf(number) else _ExactNumber(text)


_EXACT_JSON_DECODER: Final = json.JSONDecoder(parse_float=_parse_number_exactly)
_COMPACT_JSON_ENCODER: Final = json.JSONEncoder(separators=(",", ":"), allow_nan=False)


def validate_event_body(event: Item) -> None:
    """Reject an event whose JSON, JSON-LD or N3 body does not parse, because it would stall a Ztreamy client.

    This takes about 15 us per kB of N3, holding the GIL.

    Raises:
        ItemError: The body does not match its Syntax header, is nested too deeply, or has too many tokens.
    """
    media_type = bare_media_type(event.syntax)
    if media_type in {JSON_MEDIA_TYPE, _JSON_LD_MEDIA_TYPE}:
        parse_json_body(event.body)
    elif media_type == _N3_MEDIA_TYPE:
        _validate_n3_syntax(event.body)


def parse_json_body(body: bytes) -> Any:
    """Parse an event body as strict JSON, rejecting the NaN and Infinity that Python would accept.

    Raises:
        ItemError: The body is not JSON, is nested too deeply, or has too many tokens.
    """
    value = parse_event_json(body, "body")
    encode_event_json(value, "body")
    return value


def encode_event_json(value: Any, location: str) -> str:
    """Encode a result of `parse_event_json` as one line of ASCII, in which numbers have their original digits.

    Raises:
        ItemError: The value contains NaN or an infinity. The error names `location`.
    """
    try:
        try:
            return _COMPACT_JSON_ENCODER.encode(value)
        except TypeError:
            return _encode_with_exact_numbers(value)
    except ValueError as error:
        raise ItemError(f"is not JSON: {error}", location) from error


def _encode_with_exact_numbers(value: Any) -> str:
    if isinstance(value, _ExactNumber):
        return value.text
    if isinstance(value, list):
        return f"[{','.join(map(_encode_with_exact_numbers, value))}]"
    if isinstance(value, dict):
        members = [f"{json.dumps(name)}:{_encode_with_exact_numbers(member)}" for name, member in value.items()]
        return f"{{{','.join(members)}}}"
    return _COMPACT_JSON_ENCODER.encode(value)


def parse_event_json(data: bytes, location: str) -> Any:
    """Parse untrusted JSON bytes, or raise an `ItemError` that names `location` as the invalid part of the event."""
    try:
        return parse_untrusted_json(data.decode(), _EXACT_JSON_DECODER.decode)
    except QueryTooComplex as error:
        raise ItemError(error.description, location) from error
    except UnicodeDecodeError as error:
        raise ItemError(f"byte {error.start} is not UTF-8", location) from error
    except ValueError as error:
        raise ItemError(f"is not JSON: {error}", location) from error


def _validate_n3_syntax(body: bytes) -> None:
    try:
        for _ in pyoxigraph.parse(body, format=RdfFormat.N3, base_iri=_BASE_IRI):
            pass
    except (SyntaxError, ValueError) as error:
        raise ItemError(f"is not valid RDF in N3 syntax: {ascii(str(error))[1:-1]:.300}", "body") from error


def parse_body_quads(
    body: bytes,
    format_: RdfFormat,
    max_chars: int | None = None,
    on_invalid: Callable[[str], None] | None = None,
    *,
    syntax: str = "",
) -> tuple[Quad, ...]:
    """Return the quads in an event body, or an empty tuple if the body is malformed or nested too deeply.

    The result is also empty if the quads would take more than `max_chars` with their prefixes written out.
    If the body cannot be parsed, `on_invalid` is called with the reason. `syntax` is the media type, with any charset.
    """
    try:
        body = apply_charset(body, format_, syntax)
        with open_parser(body, format_, _BASE_IRI, _MAX_BODY_NESTING_DEPTH, rename_blank_nodes=False) as parser:
            if max_chars is None:
                return tuple(parser)
            quads = []
            for quad in parser:
                max_chars -= len(str(quad))
                if max_chars < 0:
                    return ()
                quads.append(quad)
            return tuple(quads)
    except (BrokerError, ValueError, SyntaxError) as error:  # Oxigraph raises SyntaxError.
        if on_invalid is not None:
            on_invalid(describe_parse_error(error))
        return ()


def iter_iris(quad: Quad) -> Iterator[str]:
    """Yield the IRIs in a quad's triple, including datatype IRIs and IRIs inside triple terms."""
    pending_terms: list[NamedNode | BlankNode | Literal | Triple] = [
        quad.subject,
        quad.predicate,
        quad.object,
    ]
    while pending_terms:
        term = pending_terms.pop()
        if isinstance(term, NamedNode):
            yield term.value
        elif isinstance(term, Literal):
            yield term.datatype.value
        elif isinstance(term, Triple):
            pending_terms += [term.subject, term.predicate, term.object]
