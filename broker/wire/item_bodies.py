"""Reads the bodies of items: their quads, for filters, and whether Ztreamy's clients can parse them as they come.

Ztreamy's client for Python dies of a body of `text/n3`, `application/json` or `application/ld+json` that it can't read, in
silence, and hears nothing more.  So a gate looks at these, and at no others; it changes none of them.  N3 is read as RDF:
its variables are refused.  Where Oxigraph and rdflib differ, a body can pass here and end a client there.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import BrokerError, QueryTooComplex

from .depth import check_depth, json_of
from .items import Item, ItemError
from .media import essence

JSON: Final = "application/json"
_JSON_LD: Final = "application/ld+json"
_N3: Final = "text/n3"
_BASE: Final = "http://localhost/"  # relative IRIs are fine: each client has a base of its own
_NESTING = 100


def check_body(item: Item) -> None:
    """Refuse a body that would end a client.  Takes about 15 us for a kilobyte of N3, and holds the lock of Python.

    Raises:
        ItemError: it is not what Syntax says, nests too deeply or has too many parts.
    """
    media_type = essence(item.syntax)
    if media_type in {JSON, _JSON_LD}:
        json_value(item.body)
    elif media_type == _N3:
        _check_n3(item.body)


def json_value(body: bytes) -> Any:
    """What a body of JSON says; NaN and infinities are not JSON, whatever Python says.

    Raises:
        ItemError: it is not JSON, nests too deeply or has too many parts.
    """
    said = json_document(body, "body")
    try:
        json.dumps(said, allow_nan=False)
    except ValueError as error:
        raise ItemError(f"is not JSON: {error}", "body") from error
    return said


def json_document(data: bytes, where: str) -> Any:
    """What a stranger's JSON says.  Raises ItemError at `where`."""
    try:
        return json_of(data.decode())
    except QueryTooComplex as error:
        raise ItemError(error.description, where) from error
    except UnicodeDecodeError as error:
        raise ItemError(f"byte {error.start} is not UTF-8", where) from error
    except ValueError as error:
        raise ItemError(f"is not JSON: {error}", where) from error


def _check_n3(body: bytes) -> None:
    try:
        for _ in pyoxigraph.parse(body, format=RdfFormat.N3, base_iri=_BASE):
            pass
    except (SyntaxError, ValueError) as error:
        raise ItemError(f"is not N3 of RDF: {ascii(str(error))[1:-1]:.300}", "body") from error


def quads_in(body: bytes, format_: RdfFormat) -> tuple[Quad, ...]:
    """Its quads; none where it is not well-formed, or nested too deep to be read."""
    try:
        check_depth(body, format_, _NESTING)
        return tuple(pyoxigraph.parse(body, format=format_, base_iri=_BASE))
    except (BrokerError, ValueError, SyntaxError):  # SyntaxError is what Oxigraph raises
        return ()


def iris_of(quad: Quad) -> Iterator[str]:
    """The IRIs in its triple, those of datatypes and inside of triple terms as well."""
    ahead: list[NamedNode | BlankNode | Literal | Triple] = [quad.subject, quad.predicate, quad.object]
    while ahead:
        term = ahead.pop()
        if isinstance(term, NamedNode):
            yield term.value
        elif isinstance(term, Literal):
            yield term.datatype.value
        elif isinstance(term, Triple):
            ahead += [term.subject, term.predicate, term.object]
