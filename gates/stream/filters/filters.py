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
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from operator import attrgetter
from typing import TypeAlias
from urllib.parse import urlencode

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat, Triple

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import MalformedRequest

from .ask_filter import ask_of
from .parsed_event import ParsedItem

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
