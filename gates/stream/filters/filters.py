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
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol, TypeAlias
from urllib.parse import urlencode

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat, Triple

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.values.namespaces import RDF

from .ask_filter import parse_ask_filter
from .index_keys import (
    HEADER_GETTER_BY_FILTER_NAME,
    Requirement,
    build_key,
    build_prefix_key,
    build_term_key,
    merge_alternatives,
)
from .parsed_event import ParsedEvent

FILTER_PARAMETER_NAMES = ("source", "application", "event-type", "vocabulary", "triple", "ask")
_MAX_FILTER_VALUES = 32
_MAX_FILTER_VALUE_CHARS = 4096
TripleFilterTerm: TypeAlias = "NamedNode | Literal | str"  # A string is a variable; "" is the wildcard.

_TERMS_PER_TRIPLE_PATTERN = 3
_TRIPLE_PATTERN_TERM_REGEX = re.compile(
    r"""\s*(\*|\?\w+|a(?=\s)|<[^<>"{}|^`\x00-\x20]*>|"(?:[^"\\\r\n]|\\.)*"(?:@[A-Za-z]+(?:-[A-Za-z0-9]+)*|\^\^<[^<>\x00-\x20]*>)?)\s*"""
)
_RDF_TYPE = NamedNode(f"{RDF}type")


class EventCondition(Protocol):
    """Interface of a condition on events."""

    def accepts_event(self, parsed: ParsedEvent) -> bool:
        """Return whether the event meets the condition."""

    def list_requirements(self) -> list[Requirement]:
        """Return requirements that every accepted event meets, starting with those that are likely to be rare."""


@dataclass(frozen=True, slots=True)
class _HeaderCondition:
    filter_name: str
    values: tuple[str, ...]

    def accepts_event(self, parsed: ParsedEvent) -> bool:
        return HEADER_GETTER_BY_FILTER_NAME[self.filter_name](parsed.event) in self.values

    def list_requirements(self) -> list[Requirement]:
        return [tuple(build_key(self.filter_name, value) for value in self.values)]


@dataclass(frozen=True, slots=True)
class _VocabularyCondition:
    prefixes: tuple[str, ...]

    def accepts_event(self, parsed: ParsedEvent) -> bool:
        return any(iri.startswith(self.prefixes) for iri in parsed.iris)

    def list_requirements(self) -> list[Requirement]:
        return [tuple(map(build_prefix_key, self.prefixes))]


@dataclass(frozen=True, slots=True)
class _PatternCondition:
    alternatives: tuple[EventCondition, ...]

    def accepts_event(self, parsed: ParsedEvent) -> bool:
        return any(pattern.accepts_event(parsed) for pattern in self.alternatives)

    def list_requirements(self) -> list[Requirement]:
        return merge_alternatives([pattern.list_requirements() for pattern in self.alternatives])


@dataclass(frozen=True, slots=True)
class UrlParameterFilter:
    """An event filter made of URL parameters: conditions that an event must all meet.

    Equal filters have the same canonical query string, which is "" for the empty filter.
    """

    canonical_query_string: str
    conditions: tuple[EventCondition, ...]

    def accepts_event(self, parsed: ParsedEvent) -> bool:
        """Return whether the event meets all conditions."""
        return all(condition.accepts_event(parsed) for condition in self.conditions)

    def list_requirements(self) -> list[Requirement]:
        """Return the requirements of all conditions, for `FilterIndex`."""
        return [requirement for condition in self.conditions for requirement in condition.list_requirements()]

    @property
    def reads_body(self) -> bool:
        """Whether any condition inspects the RDF of an event."""
        return not all(isinstance(condition, _HeaderCondition) for condition in self.conditions)

    @property
    def has_patterns(self) -> bool:
        """Whether the filter has a `triple` or `ask` condition."""
        return any(isinstance(condition, _PatternCondition) for condition in self.conditions)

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
    kinds = [name for name in FILTER_PARAMETER_NAMES if name in values_by_kind]  # cheap conditions first
    return UrlParameterFilter(
        urlencode(pairs), tuple(_build_event_condition(kind, values_by_kind[kind], limits) for kind in kinds)
    )


def _build_event_condition(kind: str, values: list[str], limits: LimitsConfig) -> EventCondition:
    """Build a condition for the events that match any of the `values` of the filter parameter `kind`, such as `ask`."""
    if kind in HEADER_GETTER_BY_FILTER_NAME:
        return _HeaderCondition(kind, tuple(values))
    if kind == "vocabulary":
        return _VocabularyCondition(tuple(values))
    if kind == "triple":
        return _PatternCondition(tuple(map(parse_triple_filter, values)))
    return _PatternCondition(tuple(parse_ask_filter(value, limits) for value in values))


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

    def list_requirements(self) -> list[Requirement]:
        """Return a requirement for each constant of the pattern."""
        subject, predicate, object_ = self.pattern_terms
        return [(build_term_key(term),) for term in (subject, object_, predicate) if not isinstance(term, str)]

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
            f'triple must be three terms separated by spaces, each <IRI>, "literal", ?variable or *: {text:.200}'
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
