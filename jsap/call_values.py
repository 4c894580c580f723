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
        ProfileError: A value is neither an RDF term nor a list, tuple or set of them.
    """
    members = []
    for name, value in sorted(values.items()):
        try:
            members.append(f"{json.dumps(name)}:{_encode_member(value)}")
        except (ValueError, TypeError, OverflowError) as error:
            raise ProfileError(name, str(error)) from error
    return f"{{{','.join(members)}}}"


def _encode_member(value: object) -> str:
    if isinstance(value, list | tuple):
        return f"[{','.join(map(_encode_value, value))}]"
    if isinstance(value, set | frozenset):
        return f"[{','.join(sorted(map(_encode_value, value)))}]"
    return _encode_value(value)


def _encode_value(value: object) -> str:
    value = convert_rdflib_or_numpy_value(value)
    match value:
        case NamedNode() | BlankNode() | Literal():
            return encode_term(value)
        case Iri():
            return encode_term(NamedNode(value))
        case Text():
            return encode_term(Literal(str(value), language=value.language))
        case ValueWithOriginalLiteral():
            text, datatype = value.lexical(None)
        case None | str() | int() | dict():
            return json.dumps(value)
        case _:
            text, datatype = to_lexical_form(value, None)
    return encode_term(Literal(text, datatype=NamedNode(datatype)))
