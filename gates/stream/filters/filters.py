"""Filters: which items of a stream pass, by parameters of a URL or in the settings.

::

    source=ID          Source-Id               application=ID     Application-Id         event-type=T    Event-Type
    vocabulary=IRI     an IRI in the body begins with it
    triple=PATTERN     see `TriplePattern`     ask=SPARQL         see ask_filter.py

A parameter that is repeated means any of its values; different ones must all be met.  An item whose body is not RDF, or
not well-formed, passes none of the last three.
"""

from __future__ import annotations

import re
import types
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from operator import attrgetter
from typing import TypeAlias
from urllib.parse import urlencode

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, Quad, RdfFormat, Store, Triple

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.wire.item_bodies import iris_of, quads_in
from triplewire.broker.wire.items import Item

from .ask_filter import ask_of

RDF_SYNTAXES: Mapping[str, RdfFormat] = types.MappingProxyType(
    {
        "text/turtle": RdfFormat.TURTLE,
        "application/x-turtle": RdfFormat.TURTLE,
        "application/n-triples": RdfFormat.N_TRIPLES,
        "text/n3": RdfFormat.N3,
        "text/rdf+n3": RdfFormat.N3,
        "application/ld+json": RdfFormat.JSON_LD,
        "application/rdf+xml": RdfFormat.RDF_XML,
        "application/trig": RdfFormat.TRIG,
        "application/n-quads": RdfFormat.N_QUADS,
    }
)
# A filter is asked on the event loop: reading more than this would be felt by all others.
MOST_BYTES = 256 * 1024
NAMES = ("source", "application", "event-type", "vocabulary", "triple", "ask")
_HEADERS = {
    "source": attrgetter("source_id"),
    "application": attrgetter("application_id"),
    "event-type": attrgetter("event_type"),
}
_MOST_VALUES = 32
_MOST_CHARS = 4096
Condition: TypeAlias = "Callable[[ParsedItem], bool]"
Place: TypeAlias = "NamedNode | Literal | str"  # a text is a variable; "" is any

_PLACES = 3
_PLACE = re.compile(
    r"""\s*(\*|\?\w+|a(?=\s)|<[^<>"{}|^`\x00-\x20]*>|"(?:[^"\\\r\n]|\\.)*"(?:@[A-Za-z]+(?:-[A-Za-z0-9]+)*|\^\^<[^<>\s]*>)?)\s*"""
)
_TYPE = NamedNode("http://www.w3.org/1999/02/22-rdf-syntax-ns#type")


def rdf_format(syntax: str) -> RdfFormat | None:
    """What reads a body of that Syntax, which may have parameters; None where it is not RDF."""
    return RDF_SYNTAXES.get(syntax.partition(";")[0].strip().lower())


class ParsedItem:
    """An item as filters look at it: what its body says in RDF is read once, whoever asks, and only if somebody does."""

    def __init__(self, item: Item) -> None:
        self.item = item

    @cached_property
    def quads(self) -> tuple[Quad, ...]:
        """What its body says; nothing where that is not RDF, is not well-formed, or is over MOST_BYTES."""
        return tuple(_parsed(self.item))

    @cached_property
    def iris(self) -> frozenset[str]:
        """The IRIs in it, those of datatypes as well."""
        return frozenset(iri for quad in self.quads for iri in iris_of(quad))

    @cached_property
    def store(self) -> Store:
        """It as a default graph, for queries."""
        store = Store()
        store.extend(Quad(*quad.triple) for quad in self.quads)
        return store


def _parsed(item: Item) -> tuple[Quad, ...]:
    format_ = rdf_format(item.syntax)
    if format_ is None or len(item.body) > MOST_BYTES:
        return ()
    return quads_in(item.body, format_)


@dataclass(frozen=True, slots=True)
class Filter:
    """Conditions that must all be met; equal filters have the same `key`, "" is the one that lets all pass."""

    key: str
    conditions: tuple[Condition, ...]

    def passes(self, parsed: ParsedItem) -> bool:
        """Whether the item meets all."""
        return all(condition(parsed) for condition in self.conditions)

    def __bool__(self) -> bool:
        return bool(self.conditions)


def filter_of(parameters: Iterable[tuple[str, str]], limits: LimitsConfig) -> Filter:
    """The filter in a URL's parameters; those that mean something else are passed over.

    Raises:
        RequestError: a value is not one of its kind, or there are too many.
    """
    given = sorted({(name, value) for name, value in parameters if name in NAMES and value})
    if len(given) > _MOST_VALUES or any(len(value) > _MOST_CHARS for _, value in given):
        raise MalformedRequest(f"a filter has at most {_MOST_VALUES} values of {_MOST_CHARS} characters each")
    by_kind: dict[str, list[str]] = {}
    for name, value in given:
        by_kind.setdefault(name, []).append(value)
    kinds = sorted(by_kind, key=NAMES.index)  # what costs little first
    return Filter(urlencode(given), tuple(_condition(kind, by_kind[kind], limits) for kind in kinds))


def _condition(kind: str, values: list[str], limits: LimitsConfig) -> Condition:
    """What an item meets that has any of the values."""
    if kind in _HEADERS:
        header, wanted = _HEADERS[kind], frozenset(values)
        return lambda parsed: header(parsed.item) in wanted
    if kind == "vocabulary":
        prefixes = tuple(values)
        return lambda parsed: any(iri.startswith(prefixes) for iri in parsed.iris)
    patterns = [triple_of(value) if kind == "triple" else ask_of(value, limits) for value in values]
    return lambda parsed: any(pattern.passes(parsed) for pattern in patterns)


@dataclass(frozen=True, slots=True)
class TriplePattern:
    """`triple=`: a pattern that one triple of the item must match, as `* <http://www.w3.org/ns/sosa/hasSimpleResult> ?v`.

    Three terms as in N-Triples (or `a` in the middle), `*` for any, `?x` for any as well, the same wherever it stands
    twice.
    """

    places: tuple[Place, Place, Place]

    def passes(self, parsed: ParsedItem) -> bool:
        """Whether a triple of the item matches."""
        return any(self._matches(quad.triple) for quad in parsed.quads)

    def _matches(self, triple: Triple) -> bool:
        bound: dict[str, NamedNode | BlankNode | Literal | Triple] = {}
        for place, term in zip(self.places, triple, strict=True):
            if not isinstance(place, str):
                if place != term:
                    return False
            elif place and bound.setdefault(place, term) != term:
                return False
        return True


def triple_of(text: str) -> TriplePattern:
    """A pattern.

    Raises:
        MalformedRequest: it is none.
    """
    found: list[Place] = []
    position = 0
    while position < len(text):
        match = _PLACE.match(text, position)
        if match is None:
            break
        found.append(_place(match[1], text))
        position = match.end()
    if position < len(text) or len(found) != _PLACES:
        raise MalformedRequest(
            f'triple must be three of <IRI>, "literal", ?variable, * with spaces between them: {text:.200}'
        )
    return TriplePattern((found[0], found[1], found[2]))


def _place(text: str, whole: str) -> Place:
    if text == "*":
        return ""
    if text.startswith("?"):
        return text
    if text == "a":
        return _TYPE
    try:
        (quad,) = pyoxigraph.parse(f"<x:s> <x:p> {text} .", format=RdfFormat.N_TRIPLES)
    except (ValueError, SyntaxError) as error:
        raise MalformedRequest(f"triple: {text:.100} is no term, in {whole:.200}") from error
    term = quad.object
    assert isinstance(term, NamedNode | Literal)
    return term
