"""The triples that `store_graph` takes from an event, with IRIs in place of their blank nodes.

An update creates new blank nodes every time. With IRIs that are derived from the event (RDF 1.1 Concepts, 3.5), storing
an event twice changes nothing, so a write whose outcome is unknown can be repeated.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeVar
from uuid import UUID, uuid5

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, RdfFormat, Triple

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import Term
from triplewire.broker.rdf_files.documents import RdfDocument, parse_quads
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.filters.parsed_event import RDF_FORMAT_BY_MEDIA_TYPE, rdf_format

T = TypeVar("T")

_MAX_PARSE_BYTES_ON_EVENT_LOOP = 16 * 1024
# UUID namespace for the IRIs that replace blank nodes (RFC 9562, 5.5).
_SKOLEM_NAMESPACE = UUID("0b2e1f5c-51ce-4c0e-9d9e-6f4f3f8a7a55")


async def run_parser(parse: Callable[[], T], event: Item) -> T:
    """Call `parse`, which reads `event`, and return its result. Use a thread if the event's body is large."""
    if len(event.body) > _MAX_PARSE_BYTES_ON_EVENT_LOOP:
        return await asyncio.to_thread(parse)
    return parse()


def parse_event_triples(event: Item, base_iri: str, max_depth: int) -> list[Triple]:
    """Return the triples of all graphs in an event's RDF body. Blank nodes keep their labels.

    Raises:
        RequestError: The format is not supported, or the body is malformed or nested deeper than `max_depth`.
    """
    format_ = rdf_format(event.syntax)
    if format_ is None:
        supported = ", ".join(RDF_FORMAT_BY_MEDIA_TYPE)
        raise MalformedRequest(f"the Syntax {event.syntax:.100} is not supported; use one of {supported}")
    triples = []
    document = RdfDocument.decode(event.body, format_, event.syntax)
    for quad in parse_quads(document, base_iri, max_depth, rename_blank_nodes=False):
        if format_ == RdfFormat.N3 and not isinstance(quad.graph_name, DefaultGraph):
            raise MalformedRequest("the body has an N3 formula, whose triples are quoted and not asserted")
        triples.append(quad.triple)
    return triples


def skolemize_by_order(triples: list[Triple], event_key: str) -> str:
    """Return N-Triples with IRIs derived from the globally unique `event_key` and the blank nodes' order of appearance.

    Labels cannot be used, because the parser generates new ones for anonymous blank nodes.
    """
    numbers: dict[BlankNode, int] = {}
    return _skolemize(triples, lambda node: f"{numbers.setdefault(node, len(numbers))} {event_key}")


def skolemize_by_label(triples: list[Triple], stream_name: str) -> str:
    """Return N-Triples with IRIs derived from the blank nodes' labels, for events that share their blank nodes."""
    return _skolemize(triples, lambda node: f"{node} {stream_name}")


def _skolemize(triples: list[Triple], name_node: Callable[[BlankNode], str]) -> str:
    def create_iri(node: BlankNode) -> NamedNode:
        return NamedNode(f"urn:uuid:{uuid5(_SKOLEM_NAMESPACE, name_node(node))}")

    def convert_term(term: Term) -> Term:
        if isinstance(term, Triple):
            return convert_triple(term)
        return create_iri(term) if isinstance(term, BlankNode) else term

    def convert_triple(triple: Triple) -> Triple:
        subject = triple.subject
        if isinstance(subject, BlankNode):
            subject = create_iri(subject)
        return Triple(subject, triple.predicate, convert_term(triple.object))

    text = pyoxigraph.serialize(triples, format=RdfFormat.N_TRIPLES) or b""
    if b"_:" in text:
        text = pyoxigraph.serialize(map(convert_triple, triples), format=RdfFormat.N_TRIPLES) or b""
    return text.decode()
