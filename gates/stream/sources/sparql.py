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

The source keeps the rows to which its events so far add up. A new consumer can ask for them as a `first` event of its
own, which is in no history. Its ID is the position after the last event that it includes, so a consumer can resume
there.
"""

from __future__ import annotations

import asyncio
import math
import re
import sys
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

import pyoxigraph
from pyoxigraph import BlankNode, NamedNode, RdfFormat, Triple

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import Overloaded
from triplewire.broker.model import BindingsDelta, Notification, Query, Row
from triplewire.broker.sparql.texts import query_form
from triplewire.broker.wire.gap_markers import MissedPeriodMarkers
from triplewire.broker.wire.items import Item
from triplewire.broker.wire.subscribe import encode_broker_message_bytes
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.stream import format_timestamp
from triplewire.gates.subscribers.internal_subscription import InternalSubscription

from .publishing import publish_with_retry

RESULTS_MEDIA_TYPE = "application/sparql-results+json"
_TURTLE_MEDIA_TYPE = "text/turtle"
FIRST_EVENT_TYPE = "first"
REMOVAL_EVENT_TYPE = "removed"
_GRAPH_CHANGE_EVENT_TYPES = frozenset({FIRST_EVENT_TYPE, "added", REMOVAL_EVENT_TYPE})
_EVENT_ID_END = re.compile(r"#[0-9]+(-removed)?\Z")
_MAX_WAIT_FOR_RESULTS_S = 5.0


class _PublishedResults(NamedTuple):
    """The results after an event, as a notification that adds all rows."""

    notification: Notification
    event_number: int
    position: str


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
        self._results: _PublishedResults | None = None
        self._has_results = asyncio.Event()
        self._encoded_results: asyncio.Future[StreamEntry] | None = None  # shared by consumers until the next change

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
        self._record_results([notification for notification, _ in notifications])

    def _record_results(self, notifications: list[Notification]) -> None:
        """Apply notifications that have been published to the stored results."""
        rows = Counter[Row]() if self._results is None else self._results.notification.delta.added
        for notification in notifications:
            if not notification.sequence:
                rows.clear()
            notification.delta.apply_in_place(rows)
        last = notifications[-1]
        history = self._target_feed.history
        # Nobody else publishes to this stream, so its history ends with these notifications.
        self._results = _PublishedResults(
            replace(last, delta=BindingsDelta(last.delta.vars, rows, Counter())),
            history.last_event_number,
            history.new_heartbeat_id(),
        )
        self._encoded_results = None
        self._has_results.set()

    async def read_initial_results(self) -> StreamEntry:
        """Return an event with the present results, and the number of the last event that they include.

        Raises:
            Overloaded: The query has no results yet.
        """
        try:
            await asyncio.wait_for(self._has_results.wait(), _MAX_WAIT_FOR_RESULTS_S)
        except TimeoutError:
            raise Overloaded(f"the query of the stream {self.name} has no results yet") from None
        assert self._results is not None
        if self._encoded_results is None:
            notification = self._results.notification
            # The thread needs a copy, because the rows go on changing.
            delta = BindingsDelta(notification.delta.vars, notification.delta.added.copy(), Counter())
            results = self._results._replace(notification=replace(notification, delta=delta))
            self._encoded_results = asyncio.ensure_future(asyncio.to_thread(self._encode_results, results))
        return await asyncio.shield(self._encoded_results)

    def _encode_results(self, results: _PublishedResults) -> StreamEntry:
        if self._is_graph_query:
            syntax, body = _TURTLE_MEDIA_TYPE, _serialize_turtle(results.notification.delta.added)
        else:
            syntax, body = RESULTS_MEDIA_TYPE, encode_broker_message_bytes(results.notification)
        source_id, now = self._target_feed.source_id, self._target_feed.history.clock()
        event = Item(
            results.position,
            source_id,
            syntax,
            body,
            event_type=FIRST_EVENT_TYPE,
            aggregator_ids=(source_id,),
            timestamp=format_timestamp(now),
        )
        return StreamEntry(results.event_number, event, now)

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
