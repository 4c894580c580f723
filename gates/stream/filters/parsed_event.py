"""Lazy parsing of an event's RDF body, shared by all filters."""

from __future__ import annotations

import types
from collections.abc import Mapping
from functools import cached_property

from pyoxigraph import Quad, RdfFormat, Store

from triplewire.broker.wire.event_bodies import iter_iris, parse_body_quads
from triplewire.broker.wire.items import Item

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
# Filters run on the event loop, so parsing a larger body would delay all other clients.
MAX_PARSED_BODY_BYTES = 256 * 1024


def rdf_format(syntax: str) -> RdfFormat | None:
    """Return the RDF format for the media type in an event's Syntax header, or None if the media type is not RDF.

    Parameters of the media type are ignored.
    """
    return RDF_FORMAT_BY_MEDIA_TYPE.get(syntax.partition(";")[0].strip().lower())


class ParsedEvent:
    """An event whose RDF body is parsed on first use, at most once for all filters."""

    def __init__(self, event: Item) -> None:
        self.event = event

    @cached_property
    def quads(self) -> tuple[Quad, ...]:
        """The quads in the body. Empty if the body is not valid RDF or exceeds `MAX_PARSED_BODY_BYTES`."""
        return tuple(_parse_body(self.event))

    @cached_property
    def iris(self) -> frozenset[str]:
        """The IRIs in the body, including datatype IRIs."""
        return frozenset(iri for quad in self.quads for iri in iter_iris(quad))

    @cached_property
    def body_as_rdf_store(self) -> Store:
        """A store with the body's triples in its default graph, for ASK filters."""
        store = Store()
        store.extend(Quad(*quad.triple) for quad in self.quads)
        return store


def _parse_body(event: Item) -> tuple[Quad, ...]:
    format_ = rdf_format(event.syntax)
    if format_ is None or len(event.body) > MAX_PARSED_BODY_BYTES:
        return ()
    return parse_body_quads(event.body, format_)
