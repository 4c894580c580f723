"""Encoding of Python values as the JSON object that a client sends to run a named update."""

from __future__ import annotations

import json
from collections.abc import Mapping

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.errors import ProfileError
from triplewire.broker.wire.results import encode_term

from .exact_values import ValueWithOriginalLiteral
from .lexical import to_lexical_form
from .values import Iri, Text, convert_rdflib_or_numpy_value


def encode_call_values(values: Mapping[str, object]) -> str:
    """Encode values by variable name. The broker gives each its declared type, so a string can also be an IRI.

    Raises:
        ProfileError: A value is not a single RDF term.
    """
    members = []
    for name, value in sorted(values.items()):
        try:
            members.append(f"{json.dumps(name)}:{_encode_value(convert_rdflib_or_numpy_value(value))}")
        except (ValueError, TypeError, OverflowError) as error:
            raise ProfileError(name, str(error)) from error
    return f"{{{','.join(members)}}}"


def _encode_value(value: object) -> str:
    match value:
        case NamedNode() | BlankNode() | Literal():
            return encode_term(value)
        case Iri():
            return encode_term(NamedNode(value))
        case Text():
            return encode_term(Literal(str(value), language=value.language))
        case None | str() | int() | dict():
            return json.dumps(value)
        case ValueWithOriginalLiteral():
            text, datatype = value.lexical(None)
        case _:
            text, datatype = to_lexical_form(value, None)
    return encode_term(Literal(text, datatype=NamedNode(datatype)))
