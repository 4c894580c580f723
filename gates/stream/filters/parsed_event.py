"""Lazy parsing of an event's RDF body, shared by all filters."""

from __future__ import annotations

import logging
import re
import types
from collections import Counter
from collections.abc import Callable, Mapping
from functools import cached_property, partial

from pyoxigraph import DefaultGraph, NamedNode, Quad, RdfFormat

from triplewire.broker.rdf_files.event_quads import iter_iris, parse_body_quads
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.wire.items import Item
from triplewire.broker.wire.media import bare_media_type

from .unparsed_events import UNPARSED_EVENTS

log = logging.getLogger("triplewire.gates.stream")

RDF_FORMAT_BY_MEDIA_TYPE: Mapping[str, RdfFormat] = types.MappingProxyType(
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
# A media type with one of these words is meant to be RDF, as is `text/ttl`.
_RDF_SYNTAX_WORD = re.compile(r"\b(rdf|turtle|ttl|n3|tri[gx]|n-?triples|n-?quads|json-?ld)\b")
# A long prefix can make a body's terms fill any memory. Measuring them takes time, so only large bodies are measured.
_LARGE_BODY_BYTES = 256 * 1024
_MAX_EXPANDED_CHARS_PER_BODY_BYTE = 32


def rdf_format(syntax: str) -> RdfFormat | None:
    """Return the RDF format for the media type in an event's Syntax header, or None if the media type is not RDF.

    Parameters of the media type are ignored.
    """
    return RDF_FORMAT_BY_MEDIA_TYPE.get(syntax.partition(";")[0].strip().lower())


def is_rdf_event(event: Item) -> bool:
    """Return whether an event's Syntax header says that its body is RDF, even in a format that cannot be read."""
    return rdf_format(event.syntax) is not None or _RDF_SYNTAX_WORD.search(bare_media_type(event.syntax)) is not None


def _log_and_pass(reason: str) -> bool:
    # A consumer can discard an event, but cannot notice one that it never gets.
    log.warning("an event passes a consumer's filter unchecked: %s", reason)
    return True


class ParsedEvent:
    """An event whose RDF body is parsed on first use, at most once for all filters.

    `on_unchecked` is told why a filter cannot check the event. If the body could be read, it decides whether the event
    passes.
    """

    def __init__(self, event: Item, on_unchecked: Callable[[str], bool] = _log_and_pass) -> None:
        self.event = event
        self.on_unchecked = on_unchecked

    @cached_property
    def quads(self) -> tuple[Quad, ...]:
        """The quads in the body. Empty if the body is not valid RDF."""
        event = self.event
        quads = tuple(_parse_body(event))
        if not quads and len(event.body) > _LARGE_BODY_BYTES and rdf_format(event.syntax) is not None:
            self.on_unchecked(f"cannot filter the event {event.event_id:.60}: its RDF is invalid, or expands too much")
        return quads

    @cached_property
    def iris(self) -> frozenset[str]:
        """The IRIs in the body, including datatype IRIs."""
        return frozenset(iri for quad in self.quads for iri in iter_iris(quad))

    @cached_property
    def triple_count_by_predicate(self) -> Counter[NamedNode]:
        """The number of triples in the body that have each predicate."""
        return Counter(quad.predicate for quad in self.quads)

    @cached_property
    def body_as_rdf_store(self) -> OxigraphStore:
        """A store with the body's triples in its default graph, for ASK filters."""
        store = OxigraphStore()
        store.extend(quad if isinstance(quad.graph_name, DefaultGraph) else Quad(*quad.triple) for quad in self.quads)
        return store


def _parse_body(event: Item) -> tuple[Quad, ...]:
    format_ = rdf_format(event.syntax)
    if format_ is None:
        if is_rdf_event(event):
            UNPARSED_EVENTS.record(event, f"the Syntax {event.syntax:.100} is not supported")
        return ()
    max_chars = None
    if len(event.body) > _LARGE_BODY_BYTES:
        max_chars = _MAX_EXPANDED_CHARS_PER_BODY_BYTE * len(event.body)
    return parse_body_quads(event.body, format_, max_chars, partial(UNPARSED_EVENTS.record, event), syntax=event.syntax)
