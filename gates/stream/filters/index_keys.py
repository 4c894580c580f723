"""The keys by which filters are indexed.

An event has a key for each header that can be filtered, and for each IRI and literal in its body. A *requirement* of a
filter is a tuple of keys, and the filter can pass only events that have at least one of them. Keys only rule events
out: whether any other event passes is decided by the filter itself.

A key is the string `KIND=VALUE` and a line feed. Without the line feed, it stands for all keys that start with it.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import TypeAlias

from pyoxigraph import Literal, NamedNode

from .parsed_event import ParsedEvent

Requirement: TypeAlias = tuple[str, ...]

HEADER_GETTER_BY_FILTER_NAME = {
    "source": attrgetter("source_id"),
    "application": attrgetter("application_id"),
    "event-type": attrgetter("event_type"),
}
# An IRI is looked up once for each distinct length of prefix, so longer prefixes are truncated.
_MAX_PREFIX_CHARS = 128


def build_key(kind: str, value: str) -> str:
    """Return the key for an exact value. `kind` is the name of a header filter, `iri` or `literal`."""
    return f"{kind}={value}\n"


def build_term_key(term: NamedNode | Literal) -> str:
    """Return the key for an RDF term. Literals that differ only in datatype or language share a key."""
    return build_key("iri" if isinstance(term, NamedNode) else "literal", term.value)


def build_prefix_key(prefix: str) -> str:
    """Return the key that stands for all IRIs that start with `prefix`."""
    return f"iri={prefix[:_MAX_PREFIX_CHARS]}"


def is_prefix_key(key: str) -> bool:
    """Return whether a key stands for all keys that start with it."""
    return not key.endswith("\n")


def is_body_key(key: str) -> bool:
    """Return whether an event's body must be parsed to find out if the event has this key."""
    return key.startswith(("iri=", "literal="))


def list_header_keys(parsed: ParsedEvent) -> list[str]:
    """Return the keys for an event's headers."""
    return [
        build_key(name, value)
        for name, get_header in HEADER_GETTER_BY_FILTER_NAME.items()
        if (value := get_header(parsed.event))
    ]


def list_body_keys(parsed: ParsedEvent) -> list[str]:
    """Return the keys for the IRIs and literals in an event's body."""
    return [
        *(build_key("iri", iri) for iri in parsed.iris),
        *(build_term_key(term) for quad in parsed.quads if isinstance(term := quad.object, Literal)),
    ]


def merge_alternatives(alternatives: Sequence[Sequence[Requirement]]) -> list[Requirement]:
    """Return requirements that an event meets if it meets all requirements of at least one alternative."""
    if not all(alternatives):
        return []
    return [
        tuple(dict.fromkeys(key for each in alternatives for key in each[position % len(each)]))
        for position in range(max(map(len, alternatives)))
    ]
