"""Source that turns the notifications of a SPARQL subscription into stream events.

For SELECT and ASK, each notification is one event with Syntax `application/sparql-results+json`. Its body is
the same as on WebSocket and in server-sent events, so one decoder reads all three.

For CONSTRUCT and DESCRIBE, an event with the removed triples in Turtle, if there are any, precedes an event
with the added triples. Turtle cannot mark triples as removed, and consumers that only collect triples can filter by
Event-Type. To maintain the graph, apply the removals first.

Event-Type is `first`, `added`, `removed`, or `changed` if one event has both. Event-Id is the subscription's
ID, `#` and the sequence number, plus `-removed` for removed triples.

Changes are never coalesced, as they are for a slow subscriber. If the subscription ends, as when more than
`limits.send_queue_coalesced_bytes` wait for the stream, it is created again, and a gap marker precedes its first event.
"""

from __future__ import annotations

import math
import re
import sys
from collections.abc import Iterable
from dataclasses import replace

import pyoxigraph
from pyoxigraph import BlankNode, NamedNode, RdfFormat, Triple

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.model import Notification, Query, Row
from triplewire.broker.sparql.texts import query_form
from triplewire.broker.wire.gap_markers import MissedPeriodMarkers
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.feed import Feed
from triplewire.gates.subscribers.internal_subscription import InternalSubscription

from .publishing import publish_with_retry

RESULTS_MEDIA_TYPE = "application/sparql-results+json"
_TURTLE_MEDIA_TYPE = "text/turtle"
FIRST_EVENT_TYPE = "first"
REMOVAL_EVENT_TYPE = "removed"
_GRAPH_CHANGE_EVENT_TYPES = frozenset({FIRST_EVENT_TYPE, "added", REMOVAL_EVENT_TYPE})
_EVENT_ID_END = re.compile(r"#[0-9]+(-removed)?\Z")


class SparqlSubscriptionSource(InternalSubscription):
    """Source that subscribes to `query` and publishes its notifications to the stream `target_feed`."""

    def __init__(self, target_feed: Feed, query: Query, scheduler: Scheduler, limits: LimitsConfig) -> None:
        limits = replace(limits, send_queue_messages=sys.maxsize, send_queue_bytes=sys.maxsize, send_s=math.inf)
        super().__init__(target_feed.name, query, scheduler, limits)
        self._target_feed = target_feed
        self._markers = MissedPeriodMarkers(target_feed.source_id)
        self._last_change_at: float | None = None  # Unix time; None before the first subscription
        form = query_form(query.sparql)
        self._is_graph_query = form is not None and form.returns_triples

    @property
    def is_stopped(self) -> bool:
        """Whether the target stream has ended."""
        return self._target_feed.closed

    async def handle_notifications(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Publish each change of the query's results to the target stream, as events in Results JSON or Turtle."""
        now = self._target_feed.history.clock()
        events = [event for notification, text in notifications for event in self._build_events(notification, text)]
        first_notification, _ = notifications[0]
        if not first_notification.sequence and self._last_change_at is not None:
            events.insert(0, self._markers.create(self._last_change_at, now))
        self._last_change_at = now
        await publish_with_retry(self._target_feed, events, f"the subscription of {self.name}")

    def _build_events(self, notification: Notification, text: bytes) -> list[Item]:
        event_id = f"{notification.spuid}#{notification.sequence}"
        if not self._is_graph_query:
            return [
                Item(
                    event_id,
                    self._target_feed.source_id,
                    RESULTS_MEDIA_TYPE,
                    text,
                    event_type=_notification_event_type(notification),
                )
            ]
        events: list[Item] = []
        if notification.delta.removed:
            body = _serialize_turtle(notification.delta.removed)
            events.append(
                Item(
                    f"{event_id}-removed",
                    self._target_feed.source_id,
                    _TURTLE_MEDIA_TYPE,
                    body,
                    event_type=REMOVAL_EVENT_TYPE,
                )
            )
        if notification.delta.added or not notification.sequence:
            body = _serialize_turtle(notification.delta.added)
            event_type = "added" if notification.sequence else FIRST_EVENT_TYPE
            events.append(Item(event_id, self._target_feed.source_id, _TURTLE_MEDIA_TYPE, body, event_type=event_type))
        return events


def is_graph_change(event: Item) -> bool:
    """Return whether an event has the form of a change in the results of a CONSTRUCT or DESCRIBE query."""
    return (
        event.event_type in _GRAPH_CHANGE_EVENT_TYPES
        and event.syntax == _TURTLE_MEDIA_TYPE
        and _EVENT_ID_END.search(event.event_id) is not None
    )


def _notification_event_type(notification: Notification) -> str:
    if not notification.sequence:
        return FIRST_EVENT_TYPE
    if notification.delta.added and notification.delta.removed:
        return "changed"
    return "added" if notification.delta.added else "removed"


def _serialize_turtle(rows: Iterable[Row]) -> bytes:
    triples = [
        Triple(subject, predicate, object_)
        for subject, predicate, object_ in rows
        if isinstance(subject, NamedNode | BlankNode) and isinstance(predicate, NamedNode) and object_ is not None
    ]
    return pyoxigraph.serialize(triples, format=RdfFormat.TURTLE) or b""
