"""The cases in which Python can compute SPARQL's `=` and `<`.

Unlike ORDER BY, these operators round one number to the datatype of the other (SPARQL 1.1 Query, 17.3), and often have
no value for a time with a zone and one without. Between two literals of one *kind*, they agree with the sort keys.
"""

from __future__ import annotations

import re
from enum import IntEnum, auto
from typing import Any, NamedTuple

from pyoxigraph import Literal, Triple

from triplewire.broker.model import Term
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.broker.values.xsd import get_base_datatype, is_well_formed

from .numbers import DOUBLE, FLOAT, parse_number


class Kind(IntEnum):
    """The kind of a term. Only the store can compare a term of the kind `OTHER`."""

    NO_LITERAL = auto()
    EXACT_NUMBER = auto()  # an integer or a decimal
    DOUBLE = auto()
    FLOAT = auto()
    TEXT = auto()
    BOOLEAN = auto()
    LOCAL_DATE = auto()
    ZONED_DATE = auto()
    LOCAL_TIMESTAMP = auto()
    ZONED_TIMESTAMP = auto()
    OTHER = auto()


_MAX_TYPED_LITERAL_CHARS = 400  # the longest double has about 330
_TEXT_DATATYPES = (f"{XSD}string", f"{RDF}langString")
_FLOATING_KINDS = {DOUBLE.value: Kind.DOUBLE, FLOAT.value: Kind.FLOAT}
_LOCAL_AND_ZONED_KINDS = {
    f"{XSD}dateTime": (Kind.LOCAL_TIMESTAMP, Kind.ZONED_TIMESTAMP),
    f"{XSD}date": (Kind.LOCAL_DATE, Kind.ZONED_DATE),
}
_USUAL_TIME_PATTERN = re.compile(r"\d{4}-\d\d-\d\d(?:T\d\d:\d\d:\d\d(?:\.\d{1,18})?)?(?P<zone>[Z+-].*)?")


class ComparisonKey(NamedTuple):
    """The kind of a term, and a value that compares like the term among the terms of that kind, except `Kind.OTHER`."""

    kind: Kind
    value: Any


def to_comparison_key(term: Term) -> ComparisonKey:
    """Return the key of a term in the store's canonical form."""
    if not isinstance(term, Literal):
        return ComparisonKey(Kind.OTHER if isinstance(term, Triple) else Kind.NO_LITERAL, term)
    kind = find_kind(term)
    return ComparisonKey(kind, b"" if kind is Kind.OTHER else encode_term(term))


def find_kind(term: Literal) -> Kind:
    """Return the kind of a literal in the store's canonical form."""
    text, datatype = term.value, get_base_datatype(term)
    if datatype in _TEXT_DATATYPES:
        return Kind.TEXT
    if len(text) > _MAX_TYPED_LITERAL_CHARS:
        return Kind.OTHER
    if datatype == f"{XSD}boolean" and text in {"false", "true"}:
        return Kind.BOOLEAN
    if datatype in _LOCAL_AND_ZONED_KINDS:
        match = _USUAL_TIME_PATTERN.fullmatch(text)
        if match is None or not is_well_formed(text, datatype):
            return Kind.OTHER
        local_kind, zoned_kind = _LOCAL_AND_ZONED_KINDS[datatype]
        return zoned_kind if match["zone"] else local_kind
    try:
        number = parse_number(term)  # None for NaN, which is not even equal to itself
    except ValueError:
        return Kind.OTHER
    return Kind.OTHER if number is None else _FLOATING_KINDS.get(datatype, Kind.EXACT_NUMBER)
