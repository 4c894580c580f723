"""Decides what a response to an update means for an outbox. This module does no I/O.

A proxy, a login page or a captive portal can answer with any status, so the status alone proves nothing. The broker's
responses are recognized by their bodies: `{"response": ...}` confirms an update, and an error has `error`,
`error_description` and `status_code`.

Other SPARQL servers have no such bodies, and would apply a repeated update again. So before the first retry, a client
that has never seen a response of the broker checks whether such a server answers, and then trusts its statuses.
"""

from __future__ import annotations

import json
from enum import Enum, auto
from typing import Any

from triplewire.broker.errors import (
    BrokerMisbehaved,
    BrokerRefused,
    ClientError,
    ConnectionLost,
    KeyOutOfOrder,
)
from triplewire.broker.model import Query

from .flows import (
    RESULTS_ACCEPT_HEADER,
    Flow,
    HttpReply,
    Method,
    SparqlFlows,
    build_query_call,
    parse_query_response,
)

UNAVAILABLE_STATUSES = frozenset({429, 502, 503})
# Errors of the broker that any other update of this client would get as well
_ACCESS_STATUSES = frozenset({401, 404, 405})
_ACCESS_CODES = frozenset({"insufficient_scope"})
_UPDATE_CODES = frozenset({"graph_not_found"})  # has one of those statuses, but concerns the update


class UpdateVerdict(Enum):
    """The meaning of a response to an update."""

    APPLIED = auto()
    REFUSED = auto()  # the broker refuses this update, and a retry would not help
    TIMED_OUT = auto()  # the broker gave up, because of the update or because of its load
    DENIED = auto()  # the broker refuses the client's token or URL, whatever the update is
    UNAVAILABLE = auto()  # the broker can't apply any update at the moment
    UNKNOWN = auto()  # the response is not the broker's


def confirms_update(status: int, body: bytes) -> bool:
    """Return whether a response is the broker's confirmation of an update."""
    return status == 200 and isinstance(_parse_json_object(body).get("response"), dict)


def classify_response(reply: HttpReply) -> UpdateVerdict:
    """Classify a response to an update that was sent to a broker."""
    if confirms_update(reply.status, reply.body):
        return UpdateVerdict.APPLIED
    error = _parse_json_object(reply.body)
    code = error.get("error")
    is_brokers_error = (
        isinstance(code, str) and "error_description" in error and error.get("status_code") == reply.status
    )
    if reply.status < 400 or not is_brokers_error:
        return UpdateVerdict.UNKNOWN
    if code == KeyOutOfOrder.code:
        # An outbox numbers its updates in ascending order, so the broker has already finished this one. A power
        # failure restored the entry.
        return UpdateVerdict.APPLIED
    if code == "store_error":  # a full disk
        return UpdateVerdict.UNAVAILABLE
    if code in _ACCESS_CODES:
        return UpdateVerdict.DENIED
    return UpdateVerdict.REFUSED if code in _UPDATE_CODES else classify_status(reply.status)


def classify_status(status: int) -> UpdateVerdict:
    """Classify a response by its status, which is known to come from the server."""
    if 200 <= status < 300:
        return UpdateVerdict.APPLIED
    if status in UNAVAILABLE_STATUSES:
        return UpdateVerdict.UNAVAILABLE
    if status in _ACCESS_STATUSES:
        return UpdateVerdict.DENIED
    return UpdateVerdict.TIMED_OUT if status == 504 else UpdateVerdict.REFUSED


def classify_error(error: Exception) -> UpdateVerdict:
    """Classify a failure to get any response to an update: a network error, or an error in getting a token."""
    if isinstance(error, BrokerRefused):  # by the token endpoint, or by a proxy in front of it
        is_final = error.code != "http_error" and error.status < 500 and error.status != 429
        return UpdateVerdict.DENIED if is_final else UpdateVerdict.UNAVAILABLE
    return (
        UpdateVerdict.UNAVAILABLE
        if isinstance(error, ConnectionLost | BrokerMisbehaved)
        else UpdateVerdict.DENIED
    )


def detect_other_server(flows: SparqlFlows, query_url: str) -> Flow[bool]:
    """Return whether a SPARQL server answers at a URL, and is not a broker.

    Such a server reports a syntax error in its own words. Valid results before and after that error show that no proxy
    was answering in the server's place.
    """
    valid, malformed = (
        build_query_call(query_url, Query(text), Method.URL_ENCODED_POST) for text in ("ASK {}", "ASK {")
    )
    try:
        parse_query_response((yield from flows.request_or_raise(valid, RESULTS_ACCEPT_HEADER)))
        reply = yield from flows.request(malformed, RESULTS_ACCEPT_HEADER)
        if reply.status != 400 or classify_response(reply) is not UpdateVerdict.UNKNOWN:
            return False
        parse_query_response((yield from flows.request_or_raise(valid, RESULTS_ACCEPT_HEADER)))
    except ClientError:
        return False
    return True


def _parse_json_object(body: bytes) -> dict[str, Any]:
    try:
        document = json.loads(body)
    except (ValueError, RecursionError):
        return {}
    return document if isinstance(document, dict) else {}
