"""A stream of what changes in the answer to a SPARQL query: a subscription like any other, whose notifications are items.

SELECT and ASK: one item a notification, Syntax application/sparql-results+json, its body the notification as WebSocket
and event streams carry it, so that one decoder reads all three.

CONSTRUCT and DESCRIBE: an item with the triples that came in Turtle and, before it, one with those that went, if any
went.  A Turtle body can't say which of its triples are gone, and an item of its own, told apart by its Event-Type, can be
filtered out by those who only collect; whoever keeps the graph takes away first and adds then.

Event-Type is `first`, `added`, `removed`, or `changed` where both are in one item.  Event-Id is the subscription's id, `#`
and the notification's number, with `-removed` where there are two.  A subscription that ends is made again.
"""

from __future__ import annotations

from collections.abc import Iterable

import pyoxigraph
from pyoxigraph import BlankNode, NamedNode, RdfFormat, Triple

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.model import Notification, Query, Row
from triplewire.broker.sparql.texts import query_form
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.feed import Feed
from triplewire.gates.subscribers.held_query import HeldQuery

from .joined import publish_with_retry

RESULTS = "application/sparql-results+json"
_TURTLE = "text/turtle"


class SparqlSource(HeldQuery):
    """Feeds `into` by `query`."""

    def __init__(self, into: Feed, query: Query, scheduler: Scheduler, limits: LimitsConfig) -> None:
        super().__init__(into.name, query, scheduler, limits)
        self._into = into
        form = query_form(query.sparql)
        self._is_graph = form is not None and form.is_graph

    @property
    def is_over(self) -> bool:
        """Whether the stream has ended."""
        return self._into.closed

    async def take(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Publish them."""
        items = [item for told, text in notifications for item in self._items(told, text)]
        if items:
            await publish_with_retry(self._into, items, f"the subscription of {self.name}")

    def _items(self, told: Notification, text: bytes) -> list[Item]:
        place = f"{told.spuid}#{told.sequence}"
        if not self._is_graph:
            return [Item(place, self._into.source_id, RESULTS, text, event_type=_type(told))]
        items: list[Item] = []
        if told.delta.removed:
            body = _turtle(told.delta.removed)
            items.append(Item(f"{place}-removed", self._into.source_id, _TURTLE, body, event_type="removed"))
        if told.delta.added or not told.sequence:
            body = _turtle(told.delta.added)
            kind = "added" if told.sequence else "first"
            items.append(Item(place, self._into.source_id, _TURTLE, body, event_type=kind))
        return items


def _type(told: Notification) -> str:
    if not told.sequence:
        return "first"
    if told.delta.added and told.delta.removed:
        return "changed"
    return "added" if told.delta.added else "removed"


def _turtle(rows: Iterable[Row]) -> bytes:
    triples = [
        Triple(subject, predicate, object_)
        for subject, predicate, object_ in rows
        if isinstance(subject, NamedNode | BlankNode)
        and isinstance(predicate, NamedNode)
        and object_ is not None
    ]
    return pyoxigraph.serialize(triples, format=RdfFormat.TURTLE) or b""
