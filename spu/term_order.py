"""Sort keys that order RDF terms as Oxigraph's ORDER BY, MIN and MAX do.

Unbound values come first, then blank nodes, IRIs and literals (SPARQL 1.1 Query, 15.1). Literals have a well-defined
order only within one *kind*: integers and decimals; doubles; floats; strings with or without a language; booleans;
and dates or timestamps, either all with a time zone or all without. Oxigraph compares literals of different kinds by
their text, which is not transitive, so callers leave a mix of kinds to the store.
"""

from __future__ import annotations

import re
from datetime import datetime
from functools import lru_cache
from typing import Any, NamedTuple

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.namespaces import RDF, XSD

from .numbers import parse_number

EXACT_NUMBER_KIND, TEXT_KIND = "number", "text"
_UNBOUND_RANK, _BLANK_NODE_RANK, _IRI_RANK, _LITERAL_RANK = range(4)
_TEXT_DATATYPES = (f"{XSD}string", f"{RDF}langString")
_DATE, _ZONE = r"\d{4}-\d\d-\d\d", r"(Z|[+-](?:(?:0\d|1[0-3]):[0-5]\d|14:00))?"
# The groups are the date, the time in whole seconds, the fraction of a second, and the zone.
_CALENDAR_PATTERNS = {
    f"{XSD}dateTime": re.compile(rf"({_DATE})T(\d\d:\d\d:\d\d)(?:\.(\d{{1,18}}))?{_ZONE}", re.ASCII),
    f"{XSD}date": re.compile(rf"({_DATE})()(){_ZONE}", re.ASCII),
}
_MAX_TYPED_LITERAL_CHARS = 400  # the longest double has about 330


class StoreEvaluationRequired(Exception):
    """A result cannot be computed exactly or cheaply in Python, so the caller must query the store."""


class OrderKey(NamedTuple):
    """The kind of a literal ("" for other terms), and a value that sorts like the term among terms of that kind."""

    kind: str
    sort_value: tuple[Any, ...]


def literal_kind_expression(name: str) -> str:
    """Return a SPARQL expression that computes `OrderKey.kind` for the value of the variable `name`."""
    value, datatype = f"?{name}", f"DATATYPE(?{name})"
    texts = ", ".join(f"<{iri}>" for iri in _TEXT_DATATYPES)
    number = (
        f'IF({datatype} IN (<{XSD}integer>, <{XSD}decimal>), "{EXACT_NUMBER_KIND}",'
        f' IF(STR({value}) = "NaN", "NaN", STR({datatype})))'
    )
    other = f'CONCAT(STR({datatype}), COALESCE(IF(TZ({value}) = "", " local", " zoned"), " other"))'
    return f'COALESCE(IF(isNumeric({value}), {number}, IF({datatype} IN ({texts}), "{TEXT_KIND}", {other})), "")'


def to_order_key(term: Term | None) -> OrderKey:
    """Return the sort key of a term in the store's canonical form.

    Raises:
        StoreEvaluationRequired: Only the store can order the term.
    """
    if isinstance(term, Literal):
        text, datatype = term.value, term.datatype.value
        if datatype in _TEXT_DATATYPES:
            return OrderKey(TEXT_KIND, (_LITERAL_RANK, text, datatype, term.language or ""))
        if len(text) <= _MAX_TYPED_LITERAL_CHARS:
            return _typed_literal_order_key(term)
    elif isinstance(term, NamedNode):
        return OrderKey("", (_IRI_RANK, term.value))
    elif isinstance(term, BlankNode):
        return OrderKey("", (_BLANK_NODE_RANK, term.value))
    elif term is None:
        return OrderKey("", (_UNBOUND_RANK,))
    raise StoreEvaluationRequired


@lru_cache(maxsize=1024)  # many queries compare the values of the same update
def _typed_literal_order_key(literal: Literal) -> OrderKey:
    text, datatype = literal.value, literal.datatype.value
    if datatype == f"{XSD}boolean" and text in {"false", "true"}:
        return OrderKey(f"{datatype} other", (_LITERAL_RANK, text))
    try:
        if datatype in _CALENDAR_PATTERNS and (match := _CALENDAR_PATTERNS[datatype].fullmatch(text)):
            day, time, fraction, zone = match.groups("")
            instant = datetime.fromisoformat(f"{day}T{time or '00:00'}{zone}")
            return OrderKey(
                f"{datatype} {'zoned' if zone else 'local'}", (_LITERAL_RANK, instant, fraction.rstrip("0"))
            )
        number = parse_number(literal)
    except ValueError as error:  # a day or a number outside Python's or Oxigraph's range
        raise StoreEvaluationRequired from error
    if number is None:
        raise StoreEvaluationRequired
    if number.exact_value is None:
        return OrderKey(datatype, (_LITERAL_RANK, number.float_value))
    return OrderKey(EXACT_NUMBER_KIND, (_LITERAL_RANK, number.exact_value))
