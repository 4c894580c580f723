"""Decides what a response to an update means for an outbox. This module does no I/O.

A proxy, a login page or a captive portal can answer with any status, so the status alone proves nothing. The broker's
responses are recognized by their bodies: `{"response": ...}` confirms an update, and an error has `error`,
`error_description` and `status_code`.

Other SPARQL servers have no such bodies, and would apply a repeated update again. So before the first retry, a client
that has never seen a response of the broker checks whether such a server answers, and then trusts its statuses.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Any

from triplewire.broker.errors import (
    BrokerMisbehaved,
    BrokerRefused,
    ClientError,
    ConnectionLost,
    IdempotencyKeyOutOfOrder,
    UpdateTimedOut,
)
from triplewire.broker.model import Query
from triplewire.broker.wire.named_updates import UNKNOWN_UPDATE_CODE

from .failures import FOREIGN_ERROR_CODE, FailureKind, classify_failure, classify_status
from .flows import (
    RESULTS_ACCEPT_HEADER,
    HttpFlow,
    HttpReply,
    Method,
    SparqlRequestFlows,
    UpdateReceipt,
    build_query_request,
    parse_json_object,
    parse_query_response,
    read_update_receipt,
)

# Errors of the broker that any other update of this client would get as well
_ACCESS_DENIED_HTTP_STATUSES = frozenset({401, 404, 405})
_ACCESS_DENIED_ERROR_CODES = frozenset({"insufficient_scope"})
# These errors have one of those statuses, but concern only the update.
_UPDATE_REFUSED_ERROR_CODES = frozenset({"graph_not_found", UNKNOWN_UPDATE_CODE})


class UpdateDeliveryOutcome(Enum):
    """The result of one attempt to send an update, which decides whether the update is sent again."""

    APPLIED = auto()
    REFUSED = auto()  # the broker refuses this update, and a retry would not help
    TIMED_OUT = auto()  # the request waited too long, or another server gave up
    DENIED = auto()  # the broker refuses the client's token or URL, whatever the update is
    UNAVAILABLE = auto()  # the broker can't apply any update at the moment
    UNKNOWN = auto()  # the response is not the broker's


def is_update_confirmation(status: int, body: bytes) -> bool:
    """Return whether a response is the broker's confirmation of an update."""
    return read_confirmation(status, parse_json_object(body)) is not None


def read_confirmation(status: int, document: dict[str, Any]) -> UpdateReceipt | None:
    """Return the receipt if a response with this parsed body is the broker's confirmation of an update."""
    return read_update_receipt(document) if status == 200 and isinstance(document.get("response"), dict) else None


def classify_update_response(reply: HttpReply) -> UpdateDeliveryOutcome:
    """Return what an HTTP response says about an update: applied, refused, worth retrying, or not from the broker."""
    if is_update_confirmation(reply.status, reply.body):
        return UpdateDeliveryOutcome.APPLIED
    error = parse_json_object(reply.body)
    code = error.get("error")
    is_brokers_error = (
        isinstance(code, str) and "error_description" in error and error.get("status_code") == reply.status
    )
    if reply.status < 400 or not is_brokers_error:
        return UpdateDeliveryOutcome.UNKNOWN
    if code == IdempotencyKeyOutOfOrder.code:
        # An outbox numbers its updates in ascending order, so the broker has already finished this one. A power
        # failure restored the entry.
        return UpdateDeliveryOutcome.APPLIED
    if UpdateTimedOut.matches(str(code), str(error["error_description"])):
        return UpdateDeliveryOutcome.REFUSED
    if code == "store_error":  # a full disk
        return UpdateDeliveryOutcome.UNAVAILABLE
    if code in _ACCESS_DENIED_ERROR_CODES:
        return UpdateDeliveryOutcome.DENIED
    return (
        UpdateDeliveryOutcome.REFUSED
        if code in _UPDATE_REFUSED_ERROR_CODES
        else classify_update_http_status(reply.status)
    )


def classify_update_http_status(status: int) -> UpdateDeliveryOutcome:
    """Return the outcome of an update from its HTTP status, which must be the server's and not a proxy's."""
    if 200 <= status < 300:
        return UpdateDeliveryOutcome.APPLIED
    kind = classify_status(status)
    if kind.is_deferral or kind.is_outage:
        return UpdateDeliveryOutcome.UNAVAILABLE
    if status in _ACCESS_DENIED_HTTP_STATUSES:
        return UpdateDeliveryOutcome.DENIED
    return UpdateDeliveryOutcome.TIMED_OUT if kind is FailureKind.TIMED_OUT else UpdateDeliveryOutcome.REFUSED


def classify_update_send_error(error: Exception) -> UpdateDeliveryOutcome:
    """Return UNAVAILABLE or DENIED for an update that got no response, because of a network or token error."""
    if isinstance(error, BrokerRefused):  # by the token endpoint, or by a proxy in front of it
        is_final = error.code != FOREIGN_ERROR_CODE and not classify_failure(error).is_temporary
        return UpdateDeliveryOutcome.DENIED if is_final else UpdateDeliveryOutcome.UNAVAILABLE
    return (
        UpdateDeliveryOutcome.UNAVAILABLE
        if isinstance(error, ConnectionLost | BrokerMisbehaved)
        else UpdateDeliveryOutcome.DENIED
    )


def detect_third_party_sparql_server(flows: SparqlRequestFlows, query_url: str) -> HttpFlow[bool]:
    """Return whether a SPARQL server other than a Triplewire broker answers at a URL.

    Such a server reports a syntax error in its own words. Valid results before and after that error show that no proxy
    was answering in the server's place.
    """
    valid, malformed = (
        build_query_request(query_url, Query(text), Method.URL_ENCODED_POST) for text in ("ASK {}", "ASK {")
    )
    try:
        parse_query_response((yield from flows.request_or_raise(valid, RESULTS_ACCEPT_HEADER)))
        reply = yield from flows.request(malformed, RESULTS_ACCEPT_HEADER)
        if reply.status != 400 or classify_update_response(reply) is not UpdateDeliveryOutcome.UNKNOWN:
            return False
        parse_query_response((yield from flows.request_or_raise(valid, RESULTS_ACCEPT_HEADER)))
    except ClientError:
        return False
    return True
