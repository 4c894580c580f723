"""The format in which a write reaches the leader, and in which its result returns.

A request is one line of JSON, the *head*, followed by a text: the update, the triples or the posted message. The head
has whatever the leader cannot tell from the forwarding broker's login, such as the rights and the idempotency key of
the original client. Every member is required, because both brokers have the same protocol (`broker/wire/peers.py`).
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, TypeAlias, TypeVar

from pyoxigraph import NamedNode

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.journal.record import RECEIPT_CLIENT_SEPARATOR
from triplewire.broker.model import (
    HISTORY_EDIT_PREFIX,
    BatchCuts,
    Claim,
    ElementOutcome,
    Elements,
    FeedGraph,
    GraphPrecondition,
    GraphStoreOperation,
    GraphStoreWrite,
    HistoryEditRequest,
    LateReading,
    QuadCounts,
    Refusal,
    Splitting,
    Update,
    UpdateResult,
)
from triplewire.broker.readings.late_readings import list_late_readings
from triplewire.broker.rights import Rights
from triplewire.broker.update.combined import build_element_update
from triplewire.broker.values.times import parse_xsd_datetime

WRITE_SUBPATH = "/write"

Head: TypeAlias = dict[str, Any]
ForwardedWrite: TypeAlias = Update | GraphStoreWrite | HistoryEditRequest
_Write = TypeVar("_Write", Update, GraphStoreWrite)


def encode_message(head: Head, text: bytes) -> bytes:
    """Join a head and its text. Sets in the head become lists."""
    return b"%b\n%b" % (json.dumps(head, default=sorted).encode(), text)


@contextlib.contextmanager
def decode_message(body: bytes) -> Iterator[tuple[Head, bytes]]:
    """Yield the head and the text of a request. Raise `MalformedRequest` if the block cannot read them."""
    line, _, text = body.partition(b"\n")
    try:
        yield json.loads(line), text
    except (ValueError, LookupError, TypeError, RecursionError) as error:
        raise MalformedRequest(f"the body is not a forwarded write: {error!r:.200}") from error


def encode_rights(rights: Rights) -> Head:
    """Return a client's rights to graphs, as members of a head."""
    return {"read": rights.readable_graphs, "append": rights.appendable_graphs, "write": rights.writable_graphs}


def decode_rights(head: Head) -> Rights:
    """Decode the result of `encode_rights`."""
    return Rights(*(None if head[name] is None else frozenset(head[name]) for name in ("read", "append", "write")))


def encode_sender(write: Update | GraphStoreWrite) -> Head:
    """Return the rights, the author and the idempotency key of a write, as members of a head."""
    return encode_rights(write.rights) | {
        "author": write.author,
        "key": write.idempotency_key,
        "key_owner": write.sender_client_id,
        "digest": write.request_digest,
    }


def attach_sender(write: _Write, head: Head) -> _Write:
    """Return a copy of a write with the members that `encode_sender` has put into a head."""
    return replace(
        write,
        rights=decode_rights(head),
        author=str(head["author"]),
        idempotency_key=str(head["key"]),
        sender_client_id=str(head["key_owner"]),
        request_digest=str(head["digest"]),
    )


def encode_write(write: ForwardedWrite) -> bytes:
    """Encode a write as the body of a request."""
    if isinstance(write, HistoryEditRequest):  # the edit has its client's rights, and its ID serves as the key
        return encode_message({"kind": "history_edit"}, write.text.encode())
    head = encode_sender(write)
    if isinstance(write, GraphStoreWrite):
        head |= {
            "kind": "graph",
            "method": write.operation.value,
            "graph": write.graph,
            "dataset": write.is_whole_dataset,
            "precondition": write.precondition,
        }
        return encode_message(head, write.triples.encode())
    if write.elements is not None:  # the leader joins their texts again
        return encode_message(head | {"kind": "elements"} | _encode_elements(write.elements), b"")
    head |= {
        "kind": "update",
        "using": write.using_graphs,
        "using_named": write.using_named_graphs,
        "trusted": write.is_trusted,
        "refusals": write.refusals,
    }
    return encode_message(head, write.sparql.encode())


def decode_write(body: bytes) -> ForwardedWrite:
    """Decode the result of `encode_write`. Raise `MalformedRequest` for any other body."""
    with decode_message(body) as (head, text):
        match head["kind"]:
            case "update":
                return attach_sender(_decode_update(head, text.decode()), head)
            case "elements":
                return attach_sender(build_element_update(_decode_elements(head)), head)
            case "graph":
                return attach_sender(_decode_graph_write(head, text.decode()), head)
            case "history_edit":
                return _decode_history_edit(text.decode())
            case kind:
                raise LookupError(kind)


def _decode_update(head: Head, sparql: str) -> Update:
    refusals = tuple(Refusal(str(reason), str(trial)) for reason, trial in head["refusals"])
    using = tuple(map(str, head["using"]))
    using_named = tuple(map(str, head["using_named"]))
    return Update(sparql, using, using_named, is_trusted=bool(head["trusted"]), refusals=refusals)


def _decode_graph_write(head: Head, triples: str) -> GraphStoreWrite:
    return GraphStoreWrite(
        GraphStoreOperation(head["method"]),
        None if head["graph"] is None else NamedNode(head["graph"]).value,
        triples,
        is_whole_dataset=bool(head["dataset"]),
        precondition=None if head["precondition"] is None else GraphPrecondition(*head["precondition"]),
    )


def _decode_history_edit(text: str) -> HistoryEditRequest:
    # The text becomes the record's origin. Any other text there could be mistaken for the receipt of an update.
    if not (text.startswith(HISTORY_EDIT_PREFIX) and text.endswith(("]", "}"))) or RECEIPT_CLIENT_SEPARATOR in text:
        raise MalformedRequest("the body is not an edit of a history")
    return HistoryEditRequest(text)


def _encode_elements(elements: Elements) -> Head:
    return {
        "updates": [_encode_element(update) for update in elements.updates],
        "before": None if elements.before is None else _encode_element(elements.before),
        "times": [time.isoformat() for time in elements.times],
        "must_match": elements.must_match,
        "trial": elements.is_trial,
        "message_sizes": elements.message_sizes,
        "splitting": elements.splitting,
        "repeats_past": elements.repeats_past,
        "may_be_applied": elements.may_be_applied,
        "content_digest": elements.content_digest,
        "feed_graph": elements.feed_graph,
    }


def _decode_elements(head: Head) -> Elements:
    elements = Elements(
        [_decode_element(fields) for fields in head["updates"]],
        None if head["before"] is None else _decode_element(head["before"]),
        [parse_xsd_datetime(time) for time in head["times"]],
        must_match=bool(head["must_match"]),
        is_trial=bool(head["trial"]),
        message_sizes=[int(size) for size in head["message_sizes"]],
        splitting=Splitting(head["splitting"]),
        repeats_past=bool(head["repeats_past"]),
        may_be_applied=bool(head["may_be_applied"]),
        claim=Claim(),
        content_digest=str(head["content_digest"]),
        feed_graph=None if head["feed_graph"] is None else _decode_feed_graph(head["feed_graph"]),
    )
    if elements.message_sizes and sum(elements.message_sizes) != len(elements.updates):
        raise MalformedRequest("each element must belong to a message")
    if len(elements.times) not in {0, len(elements.updates)}:
        raise MalformedRequest("each element needs a time")
    return elements


def _encode_element(update: Update) -> list[object]:
    return [update.sparql, update.using_graphs, update.using_named_graphs, update.must_change]


def _decode_element(fields: Any) -> Update:
    sparql, using, using_named, must_change = fields
    return Update(str(sparql), tuple(map(str, using)), tuple(map(str, using_named)), must_change=bool(must_change))


def _decode_feed_graph(fields: Any) -> FeedGraph:
    name, must_exist, graphs, predicates, subjects = fields
    predicates = None if predicates is None else frozenset(predicates)
    return FeedGraph(NamedNode(name).value, bool(must_exist), frozenset(graphs), predicates, frozenset(subjects))


def encode_result(result: UpdateResult) -> bytes:
    """Encode a result without its delta, which the forwarding broker gets from the journal."""
    late_readings = []
    if result.delta is not None and result.delta.displaced:
        late_readings = [_encode_late_reading(reading) for reading in list_late_readings(result.delta)]
    document = {
        "record": result.journal_sequence_number,
        "created": result.was_graph_created,
        "created_graph": result.created_graph_iri,
        "replayed": result.was_already_applied,
        "earlier_counts": result.earlier_quad_counts,
        "expired_times": result.expired_time_count,
        "outcomes": result.element_outcomes,
        "late_readings": late_readings,
        "batch_cuts": result.deferral if isinstance(result.deferral, BatchCuts) else None,
    }
    return json.dumps(document).encode()


def decode_result(body: bytes) -> UpdateResult:
    """Decode the result of `encode_result`."""
    document = json.loads(body)
    counts = document["earlier_counts"]
    outcomes = document["outcomes"]
    cuts = document["batch_cuts"]
    return UpdateResult(
        journal_sequence_number=document["record"],
        was_graph_created=document["created"],
        created_graph_iri=document["created_graph"],
        was_already_applied=document["replayed"],
        earlier_quad_counts=None if counts is None else QuadCounts(*counts),
        expired_time_count=document["expired_times"],
        element_outcomes=None if outcomes is None else [ElementOutcome(outcome) for outcome in outcomes],
        late_readings=[_decode_late_reading(fields) for fields in document["late_readings"]],
        deferral=None if cuts is None else BatchCuts(*cuts),
    )


def _encode_late_reading(reading: LateReading) -> list[object]:
    return [reading.subject, reading.predicate, str(reading.time), str(reading.stored_time), reading.checksum]


def _decode_late_reading(fields: Any) -> LateReading:
    subject, predicate, time, stored_time, checksum = fields
    return LateReading(subject, predicate, parse_xsd_datetime(time), parse_xsd_datetime(stored_time), checksum)
