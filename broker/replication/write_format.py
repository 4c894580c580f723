"""The format in which a write reaches the leader, and in which its result returns.

A request is one line of JSON, the *head*, followed by a text: the update, the triples or the posted message. The head
has whatever the leader cannot tell from the forwarding broker's login, such as the rights and the idempotency key of
the original client. Every member is required, because both brokers have the same protocol (`broker/wire/peers.py`).

A bundle is the request for its first update, whose head also has the `following` ones. Likewise, its response extends
the first update's result, if there is one. Version 2.0 has the same protocol, and ignores that member. To the
forwarding broker, that is a bundle which has ended after one update.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Any, TypeAlias, TypeVar

from pyoxigraph import NamedNode

from triplewire.broker.engine.bundles import BundleOutcome
from triplewire.broker.errors import (
    BrokerError,
    GraphNotFound,
    MalformedRequest,
    Overloaded,
    RequestError,
    UpdateTimedOut,
    ValidationFailed,
)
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
from triplewire.broker.wire.results import decode_named_terms
from triplewire.gates.http.response import build_error_reply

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
    return encode_message(_encode_update(write), write.sparql.encode())


def encode_bundle(updates: Sequence[Update]) -> bytes:
    """Encode the updates of a bundle as the body of a request."""
    following = [[_encode_update(update), update.sparql] for update in updates[1:]]
    return encode_message(_encode_update(updates[0]) | {"following": following}, updates[0].sparql.encode())


def _encode_update(update: Update) -> Head:
    return encode_sender(update) | {
        "kind": "update",
        "using": update.using_graphs,
        "using_named": update.using_named_graphs,
        "trusted": update.is_trusted,
        "refusals": update.refusals,
    }


def decode_write(body: bytes) -> ForwardedWrite | list[Update]:
    """Decode the result of `encode_write` or `encode_bundle`. Raise `MalformedRequest` for any other body."""
    with decode_message(body) as (head, text):
        match head["kind"]:
            case "update" if "following" in head:
                following = [_decode_update(each, str(sparql)) for each, sparql in head["following"]]
                return [_decode_update(head, text.decode()), *following]
            case "update":
                return _decode_update(head, text.decode())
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
    update = Update(sparql, using, using_named, is_trusted=bool(head["trusted"]), refusals=refusals)
    return attach_sender(update, head)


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
    return json.dumps(_encode_result(result)).encode()


def encode_bundle_outcome(outcome: BundleOutcome) -> bytes:
    """Encode the outcome of a bundle like `encode_result`."""
    document = _encode_result(outcome.results[0]) if outcome.results else {}
    document |= {
        "following": [_encode_result(result) for result in outcome.results[1:]],
        "failure": None if outcome.error is None else json.loads(build_error_reply(outcome.error).body),
        "unconfirmed": outcome.unconfirmed_count,
    }
    return json.dumps(document).encode()


def _encode_result(result: UpdateResult) -> dict[str, Any]:
    late_readings = []
    if result.delta is not None and result.delta.displaced:
        late_readings = [_encode_late_reading(reading) for reading in list_late_readings(result.delta)]
    return {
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


def decode_result(body: bytes) -> UpdateResult:
    """Decode the result of `encode_result`."""
    return _decode_result(json.loads(body))


def decode_bundle_outcome(body: bytes) -> BundleOutcome:
    """Decode the result of `encode_bundle_outcome`, or that of `encode_result` for the first update."""
    document = json.loads(body)
    results = [document, *document.get("following", ())] if "record" in document else []
    failure = document.get("failure")
    error = None if failure is None else decode_error(failure["status_code"], failure)
    return BundleOutcome(list(map(_decode_result, results)), error, document.get("unconfirmed", 0))


def decode_error(status: int, document: Any) -> BrokerError:
    """Return the error that a leader has sent as JSON. Raise `KeyError` or `TypeError` for any other document."""
    code = str(document["error"])
    description = str(document["error_description"])
    if code == GraphNotFound.code:  # the Graph Store hides this error from clients that may not read the graph
        return GraphNotFound(description)
    if UpdateTimedOut.matches(code, description):
        return UpdateTimedOut(description)
    if code == ValidationFailed.code:
        return ValidationFailed(description, decode_named_terms(document.get("results")))
    if status == HTTPStatus.UNAUTHORIZED:
        description = f"the leader refuses this broker (follow.identity, security.cluster_key): {description}"
    error_class: type[BrokerError] = Overloaded if status in {429, 503, 504} else RequestError
    error = error_class(description, code=code)
    error.status = status
    return error


def _decode_result(document: dict[str, Any]) -> UpdateResult:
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
