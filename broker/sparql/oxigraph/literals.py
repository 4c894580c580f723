"""The wrapping of the literals whose datatype Oxigraph would change."""

from __future__ import annotations

import re
from collections.abc import Callable
from enum import IntFlag
from functools import lru_cache
from typing import Any

import pyoxigraph
from pyoxigraph import Literal, NamedNode, Quad, Triple

from triplewire.broker.values.long_numbers import MIN_LONG_NUMBER_CHARS, is_long_number
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import (
    BASE_BY_DERIVED_DATATYPE,
    CANONICAL_REGEX_BY_TYPE_NAME,
    EXACT_NUMBER_DATATYPES,
)

from .geometries import GEOMETRY_DATATYPES, has_line, is_irregular

WRAPPER_PREFIX = "urn:x-triplewire:wrapped:"  # on-disk stores have it, so it must not change
_MAX_CACHED_CHARS = 100
_ANY_IRI = NamedNode("urn:x")
_WRAPPERS = {datatype: NamedNode(WRAPPER_PREFIX + datatype) for datatype in BASE_BY_DERIVED_DATATYPE}
_DATATYPES_BY_WRAPPER = {wrapper.value: NamedNode(datatype) for datatype, wrapper in _WRAPPERS.items()}
_HARMLESS_DATATYPES = frozenset(XSD + name for name in ("string", "dateTime", "double"))  # the usual ones
_CANONICAL_PATTERNS = {
    datatype: re.compile(CANONICAL_REGEX_BY_TYPE_NAME[base.partition("#")[2]])
    for datatype, base in BASE_BY_DERIVED_DATATYPE.items()
}


class LiteralKinds(IntFlag):
    """A set of the kinds of literals with which Oxigraph cannot compute."""

    NONE = 0
    WRAPPED = 1
    LONG = 2
    IRREGULAR_GEOMETRY = 4
    LINE = 8


NUMBER_AND_TIME_KINDS = LiteralKinds.WRAPPED | LiteralKinds.LONG
GEOMETRY_KINDS = LiteralKinds.IRREGULAR_GEOMETRY | LiteralKinds.LINE


def is_wrapped_datatype(iri: str) -> bool:
    """Check whether Oxigraph gets the literals of a datatype wrapped."""
    return iri in _WRAPPERS or iri.startswith(WRAPPER_PREFIX)


def wrap_term(term: Any) -> Any:
    """Return a term as Oxigraph must get it. That is the same object unless it has a literal to wrap."""
    if type(term) is Literal:
        datatype = term.datatype.value
        if datatype in _WRAPPERS:
            text = term.value
            find_text = _find_canonical_text if len(text) <= _MAX_CACHED_CHARS else _find_canonical_text.__wrapped__
            if (canonical_text := find_text(text, datatype)) is not None:
                return Literal(canonical_text, datatype=_WRAPPERS[datatype])
        elif datatype.startswith(WRAPPER_PREFIX):
            return Literal(term.value, datatype=NamedNode(WRAPPER_PREFIX + datatype))
    elif type(term) is Triple:
        return convert_innermost_object(term, wrap_term)
    return term


def unwrap_term(term: Any) -> Any:
    """Return a term from Oxigraph as it was written. That is the same object unless it has a wrapped literal."""
    if type(term) is Literal:
        wrapper = term.datatype.value
        if wrapper.startswith(WRAPPER_PREFIX):
            datatype = _DATATYPES_BY_WRAPPER.get(wrapper) or NamedNode(wrapper.removeprefix(WRAPPER_PREFIX))
            return Literal(term.value, datatype=datatype)
    elif type(term) is Triple:
        return convert_innermost_object(term, unwrap_term)
    return term


def wrap_quad(quad: Quad) -> Quad:
    """Return a quad as Oxigraph must get it. That is the same object unless it has a literal to wrap."""
    written = quad.object
    if type(written) is NamedNode or (object_ := wrap_term(written)) is written:
        return quad
    return Quad(quad.subject, quad.predicate, object_, quad.graph_name)


def unwrap_quad(quad: Quad) -> Quad:
    """Return a quad from Oxigraph as it was written."""
    stored = quad.object
    if type(stored) is NamedNode or (object_ := unwrap_term(stored)) is stored:
        return quad
    return Quad(quad.subject, quad.predicate, object_, quad.graph_name)


def find_literal_kinds(term: object) -> LiteralKinds | None:
    """Return the kind of the literal that a term is or contains, as it was written, or None for any other term."""
    if type(term) is Literal:
        datatype = term.datatype.value
        if datatype in _HARMLESS_DATATYPES:
            return None
        if datatype in EXACT_NUMBER_DATATYPES and len(term.value) >= MIN_LONG_NUMBER_CHARS and is_long_number(term):
            return LiteralKinds.LONG
        if datatype in GEOMETRY_DATATYPES:
            return _find_geometry_kind(term.value)
        return LiteralKinds.WRAPPED if is_wrapped_datatype(datatype) else None
    return find_literal_kinds(find_innermost_object(term)) if type(term) is Triple else None


def _find_geometry_kind(text: str) -> LiteralKinds | None:
    if is_irregular(text):
        return GEOMETRY_KINDS if has_line(text) else LiteralKinds.IRREGULAR_GEOMETRY
    return LiteralKinds.LINE if has_line(text) else None


@lru_cache(maxsize=4096)
def _find_canonical_text(text: str, datatype: str) -> str | None:
    """Return Oxigraph's spelling of a derived literal's value, or None if Oxigraph keeps the literal as it is."""
    if _CANONICAL_PATTERNS[datatype].fullmatch(text):
        return text
    scratch = pyoxigraph.Store()
    scratch.add(Quad(_ANY_IRI, _ANY_IRI, Literal(text, datatype=NamedNode(datatype))))
    (quad,) = scratch
    assert isinstance(quad.object, Literal)
    return None if quad.object.datatype.value == datatype else quad.object.value


# These two are not recursive, because updates can nest stored terms to any depth.
def find_innermost_object(triple: Triple) -> object:
    """Return the only part of a triple term that can be a literal."""
    term = triple.object
    while isinstance(term, Triple):
        term = term.object
    return term


def convert_innermost_object(triple: Triple, convert: Callable[[Any], Any]) -> Triple:
    """Apply a function to the only place in a triple term that can be a literal. Return `triple` if that stays."""
    innermost = find_innermost_object(triple)
    result = convert(innermost)
    if result is innermost:
        return triple
    levels = [triple]
    while isinstance(inner := levels[-1].object, Triple):
        levels.append(inner)
    for level in reversed(levels):
        triple = result = Triple(level.subject, level.predicate, result)
    return triple
