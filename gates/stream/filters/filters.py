"""Event filters that are given as URL parameters or in the settings.

::

    source=ID          Source-Id               application=ID     Application-Id         event-type=T    Event-Type
    vocabulary=IRI     an IRI in the body starts with this prefix
    triple=PATTERN     see `TripleFilter`      ask=SPARQL         see ask_filter.py

Values of a repeated parameter are alternatives, and different parameters must all match. An event without valid RDF
passes none of the last three filters.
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
from triplewire.broker.namespaces import RDF

from .ask_filter import parse_ask_filter
from .parsed_event import ParsedEvent

FILTER_PARAMETER_NAMES = ("source", "application", "event-type", "vocabulary", "triple", "ask")
_HEADER_GETTER_BY_FILTER_NAME = {
    "source": attrgetter("source_id"),
    "application": attrgetter("application_id"),
    "event-type": attrgetter("event_type"),
}
_MAX_FILTER_VALUES = 32
_MAX_FILTER_VALUE_CHARS = 4096
EventCondition: TypeAlias = "Callable[[ParsedEvent], bool]"
TripleFilterTerm: TypeAlias = "NamedNode | Literal | str"  # A string is a variable; "" is the wildcard.

_TERMS_PER_TRIPLE_PATTERN = 3
_TRIPLE_PATTERN_TERM_REGEX = re.compile(
    r"""\s*(\*|\?\w+|a(?=\s)|<[^<>"{}|^`\x00-\x20]*>|"(?:[^"\\\r\n]|\\.)*"(?:@[A-Za-z]+(?:-[A-Za-z0-9]+)*|\^\^<[^<>\s]*>)?)\s*"""
)
_RDF_TYPE = NamedNode(f"{RDF}type")


@dataclass(frozen=True, slots=True)
class UrlParameterFilter:
    """An event filter made of URL parameters: conditions that an event must all meet.

    Equal filters have the same canonical query string, which is "" for the empty filter.
    """

    canonical_query_string: str
    conditions: tuple[EventCondition, ...]

    def accepts_event(self, parsed: ParsedEvent) -> bool:
        """Return whether the event meets all conditions."""
        return all(condition(parsed) for condition in self.conditions)

    def __bool__(self) -> bool:
        return bool(self.conditions)


def parse_filter(parameters: Iterable[tuple[str, str]], limits: LimitsConfig) -> UrlParameterFilter:
    """Build a filter from a URL's query parameters, ignoring parameters that are not filters.

    Raises:
        RequestError: A value is invalid, or there are too many values.
    """
    pairs = sorted({(name, value) for name, value in parameters if name in FILTER_PARAMETER_NAMES and value})
    if len(pairs) > _MAX_FILTER_VALUES or any(len(value) > _MAX_FILTER_VALUE_CHARS for _, value in pairs):
        raise MalformedRequest(
            f"a filter has at most {_MAX_FILTER_VALUES} values of {_MAX_FILTER_VALUE_CHARS} characters each"
        )
    values_by_kind: dict[str, list[str]] = {}
    for name, value in pairs:
        values_by_kind.setdefault(name, []).append(value)
    kinds = sorted(values_by_kind, key=FILTER_PARAMETER_NAMES.index)  # cheap conditions first
    return UrlParameterFilter(
        urlencode(pairs), tuple(_build_event_condition(kind, values_by_kind[kind], limits) for kind in kinds)
    )


def _build_event_condition(kind: str, values: list[str], limits: LimitsConfig) -> EventCondition:
    """Build a predicate for the events that match any of the `values` of the filter parameter `kind`, such as `ask`."""
    if kind in _HEADER_GETTER_BY_FILTER_NAME:
        get_header, accepted_values = _HEADER_GETTER_BY_FILTER_NAME[kind], frozenset(values)
        return lambda parsed: get_header(parsed.event) in accepted_values
    if kind == "vocabulary":
        prefixes = tuple(values)
        return lambda parsed: any(iri.startswith(prefixes) for iri in parsed.iris)
    patterns = [
        parse_triple_filter(value) if kind == "triple" else parse_ask_filter(value, limits)
        for value in values
    ]
    return lambda parsed: any(pattern.accepts_event(parsed) for pattern in patterns)


@dataclass(frozen=True, slots=True)
class TripleFilter:
    """The `triple=` filter: a pattern that at least one triple of the event must match.

    The pattern is three terms in N-Triples syntax, as in `* <http://www.w3.org/ns/sosa/hasSimpleResult> ?v`.
    `a` stands for rdf:type, `*` matches any term, and a repeated `?x` must match the same term.
    """

    pattern_terms: tuple[TripleFilterTerm, TripleFilterTerm, TripleFilterTerm]

    def accepts_event(self, parsed: ParsedEvent) -> bool:
        """Return whether any triple of the event matches the pattern."""
        return any(self._matches_triple(quad.triple) for quad in parsed.quads)

    def _matches_triple(self, triple: Triple) -> bool:
        bindings: dict[str, NamedNode | BlankNode | Literal | Triple] = {}
        for pattern_term, term in zip(self.pattern_terms, triple, strict=True):
            if not isinstance(pattern_term, str):
                if pattern_term != term:
                    return False
            elif pattern_term and bindings.setdefault(pattern_term, term) != term:
                return False
        return True


def parse_triple_filter(text: str) -> TripleFilter:
    """Parse the value of a `triple=` parameter.

    Raises:
        MalformedRequest: The text is not a triple pattern.
    """
    terms: list[TripleFilterTerm] = []
    position = 0
    while position < len(text):
        match = _TRIPLE_PATTERN_TERM_REGEX.match(text, position)
        if match is None:
            break
        terms.append(_parse_pattern_term(match[1], text))
        position = match.end()
    if position < len(text) or len(terms) != _TERMS_PER_TRIPLE_PATTERN:
        raise MalformedRequest(
            f'triple must be three of <IRI>, "literal", ?variable, * with spaces between them: {text:.200}'
        )
    return TripleFilter((terms[0], terms[1], terms[2]))


def _parse_pattern_term(text: str, pattern: str) -> TripleFilterTerm:
    if text == "*":
        return ""
    if text.startswith("?"):
        return text
    if text == "a":
        return _RDF_TYPE
    try:
        (quad,) = pyoxigraph.parse(f"<x:s> <x:p> {text} .", format=RdfFormat.N_TRIPLES)
    except (ValueError, SyntaxError) as error:
        raise MalformedRequest(f"triple: {text:.100} is not an RDF term, in {pattern:.200}") from error
    term = quad.object
    assert isinstance(term, NamedNode | Literal)
    return term
