"""Validation of event bodies.

Ztreamy's Python client silently stops receiving when it cannot parse a body of type `text/n3`, `application/json` or
`application/ld+json`. The stream gate therefore validates these three types, and no others. It never modifies a body.
N3 is parsed as RDF, so variables are rejected. If Oxigraph and rdflib disagree, a body can pass here and
still break a client.
"""

from __future__ import annotations

import json
import math
from dataclasses import dataclass
from typing import Any, Final

import pyoxigraph
from pyoxigraph import RdfFormat

from triplewire.broker.errors import QueryTooComplex

from .depth import parse_untrusted_json
from .items import Item, ItemError
from .media import bare_media_type

JSON_MEDIA_TYPE: Final = "application/json"
_JSON_LD_MEDIA_TYPE: Final = "application/ld+json"
_N3_MEDIA_TYPE: Final = "text/n3"
BODY_BASE_IRI: Final = "http://localhost/"  # Relative IRIs are valid: each client has its own base.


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
        for _ in pyoxigraph.parse(body, format=RdfFormat.N3, base_iri=BODY_BASE_IRI):
            pass
    except (SyntaxError, ValueError) as error:
        raise ItemError(f"is not valid RDF in N3 syntax: {ascii(str(error))[1:-1]:.300}", "body") from error
