"""Forwarding of the updates of an input that runs on a follower.

Only the leader can tell what becomes of each element. The request is JSON with the elements, and the response has
their outcomes, or the sizes of the smaller batches that the follower must send instead.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

from pyoxigraph import NamedNode

from triplewire.broker.errors import EndpointError, MalformedRequest
from triplewire.broker.model import (
    BatchCuts,
    Claim,
    ElementOutcome,
    Elements,
    FeedGraph,
    LateReading,
    Splitting,
    Update,
    UpdateResult,
)
from triplewire.broker.readings.late_readings import list_late_readings
from triplewire.broker.readings.lateness import parse_reading_time
from triplewire.broker.update.combined import build_element_update
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse
from triplewire.gates.sparql.authors import attach_author
from triplewire.gates.sparql.idempotency import read_idempotency_key
from triplewire.gates.sparql.update import WriteExecutor

from .restricted_writes import decode_rights, encode_rights, require_forwarder

SUBPATH = "/elements"


def encode_request(update: Update) -> bytes:
    """Encode an update that has `elements`. The idempotency key goes into the headers."""
    elements = update.elements
    assert elements is not None
    document = {
        "updates": [_encode_update(each) for each in elements.updates],
        "before": None if elements.before is None else _encode_update(elements.before),
        "times": [time.isoformat() for time in elements.times],
        "must_match": elements.must_match,
        "trial": elements.is_trial,
        "message_sizes": elements.message_sizes,
        "splitting": elements.splitting,
        "repeats_past": elements.repeats_past,
        "content_digest": elements.content_digest,
        "feed_graph": elements.feed_graph,
    }
    return json.dumps(document | encode_rights(update.rights), default=list).encode()


def decode_response(body: bytes) -> UpdateResult:
    """Return the result in the leader's response. Raise `EndpointError` for any other body, such as a proxy's page."""
    try:
        document = json.loads(body)
        outcomes = document["outcomes"]
        return UpdateResult(
            was_already_applied=document["replayed"],
            element_outcomes=None if outcomes is None else list(map(ElementOutcome, outcomes)),
            late_readings=list(map(_decode_late_reading, document.get("late", ()))),
            deferral=BatchCuts(document["batches"], bool(document.get("may_reorder")))
            if "batches" in document
            else None,
        )
    except (ValueError, KeyError, TypeError):
        raise EndpointError(f"the leader answered {body[:200]!r}") from None


def _encode_late_reading(reading: LateReading) -> list[object]:
    return [reading.subject, reading.predicate, str(reading.time), str(reading.stored_time), reading.checksum]


def _decode_late_reading(fields: Any) -> LateReading:
    subject, predicate, time, stored_time, checksum = fields
    return LateReading(subject, predicate, parse_reading_time(time), parse_reading_time(stored_time), checksum)


def _encode_update(update: Update) -> list[object]:
    return [update.sparql, update.using_graphs, update.using_named_graphs, update.must_change]


def _decode_update(fields: Any) -> Update:
    sparql, using, using_named, must_change = fields
    return Update(str(sparql), tuple(map(str, using)), tuple(map(str, using_named)), must_change=bool(must_change))


def _decode_feed_graph(fields: Any) -> FeedGraph | None:
    if fields is None:
        return None
    name, must_exist, graphs, predicates, subjects = fields
    predicates = None if predicates is None else frozenset(predicates)
    return FeedGraph(NamedNode(name).value, bool(must_exist), frozenset(graphs), predicates, frozenset(subjects))


def _decode_request(body: bytes) -> Update:
    try:
        document = json.loads(body)
        elements = Elements(
            list(map(_decode_update, document["updates"])),
            None if document["before"] is None else _decode_update(document["before"]),
            list(map(parse_reading_time, document["times"])),
            must_match=bool(document["must_match"]),
            is_trial=bool(document["trial"]),
            # A follower of an earlier version does not say where a batch's messages end, so nothing of it is split.
            message_sizes=list(map(int, document.get("message_sizes", ()))),
            splitting=Splitting(document.get("splitting", Splitting.NEVER)),
            repeats_past=bool(document.get("repeats_past")),
            claim=Claim(),
            content_digest=str(document.get("content_digest", "")),
            feed_graph=_decode_feed_graph(document.get("feed_graph")),
        )
        if elements.message_sizes and sum(elements.message_sizes) != len(elements.updates):
            raise MalformedRequest("each element must belong to a message")
        if len(elements.times) not in {0, len(elements.updates)}:
            raise MalformedRequest("each element needs a time")
        return replace(build_element_update(elements), rights=decode_rights(document))
    except (ValueError, LookupError, TypeError, RecursionError) as error:
        raise MalformedRequest(f"the body is not a list of forwarded elements: {error!r:.200}") from error


class ForwardedElementGate:
    """The HTTP handler that applies the elements of a follower's input."""

    def __init__(self, write_executor: WriteExecutor) -> None:
        self._write_executor = write_executor

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Apply the elements, and respond with their outcomes."""
        require_forwarder(request)
        update = attach_author(_decode_request(await request.read_body()), request)
        if (key := read_idempotency_key(request)) is not None:
            update = key.attach_to_write_request(update, request.client_access, "")
        result = await self._write_executor.submit(update)
        assert result is not None
        document: dict[str, object] = {"replayed": result.was_already_applied, "outcomes": result.element_outcomes}
        if result.delta is not None and result.delta.displaced:
            document["late"] = list(map(_encode_late_reading, list_late_readings(result.delta)))
        if isinstance(result.deferral, BatchCuts):
            document["batches"] = result.deferral.sizes
            document["may_reorder"] = result.deferral.may_reorder
        await response.send(200, JSON_CONTENT_TYPE, json.dumps(document).encode())
