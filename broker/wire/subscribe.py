"""Encoder and decoder for the JSON messages that the SPARQL 1.1 Secure Event Protocol sends over WebSocket.

::

    client   {"subscribe":{"sparql":..,"alias"?,"default-graph-uri"?,"named-graph-uri"?,"authorization"?,"resume"?,
                           "order"?,"steps"?,"lag"?}}
             {"unsubscribe":{"spuid":..,"authorization"?}}
             {"renew":{"authorization":..,"alias"?}}
             {"cancel":{"alias":..}}
             {"sync":{"id":..,"after"?}}
    broker   {"notification":{"spuid","alias"?,"sequence","warning"?,"addedResults","removedResults","addedKeys"?,
                              "removedKeys"?}}
             {"step":{"synced"?,"behind"?,"lagging"?}}
             {"unsubscribed":{"spuid"}}
             {"renewed":{"expires_in","alias"?}}
             {"error","status_code","error_description","alias"?,"spuid"?}

Real clients deviate from this: a null alias, graphs as a single string, a token next to `subscribe` (sepy),
kilobytes of unrelated fields (sepa-js). Unknown fields are ignored. If a client names only default graphs, GRAPH
patterns also match them; an empty list of named graphs means that there are none. Error codes are those of SEPA's
engine.

`resume` is a Triplewire extension. `{}` announces that the client can resume after a lost connection.
`{"spuid":..,"sequence":n}` resumes after notification n. The broker responds with notification n + 1, which
contains all missed changes, or with initial results if it cannot resume.

`warning` has one line for each mistake in the query, and comes only with the initial results.

`renew` is also an extension. It replaces the token of all of the client's subscriptions on this connection.
`expires_in` is in whole seconds, as in RFC 6749, 5.1.

So are `order`, which asks for sort keys (`sort_keys.py`), and `steps`. The broker confirms `steps` with a first `step`,
from which the client knows that it may send `cancel` and `sync`. With `lag`, steps also say whether the broker is
`lagging` behind its leader.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from json.encoder import encode_basestring as quoted
from typing import Any, TypeAlias

from triplewire.broker.errors import BrokerRefused, ProtocolError, QueryTooComplex
from triplewire.broker.model import Failure, Notification, Query, SubscriptionResumePoint, Unsubscribed

from .depth import parse_untrusted_json
from .results import (
    decode_added_and_removed_rows,
    decode_named_terms,
    encode_added_and_removed_rows,
    encode_named_terms,
)

# What follows the rows in an encoded notification.
NOTIFICATION_SUFFIX = b"}}"
_LONE_SURROGATE = re.compile("[\ud800-\udfff]")


@dataclass(frozen=True, slots=True)
class SubscribeMessage:
    """A client's subscribe request. `authorization` is the token without its `Bearer` prefix."""

    query: Query
    alias: str | None = None
    authorization: str | None = field(default=None, repr=False)
    is_resumable: bool = False
    resume_point: SubscriptionResumePoint | None = None
    wants_order: bool = False
    wants_steps: bool = False
    wants_lag: bool = False


@dataclass(frozen=True, slots=True)
class UnsubscribeMessage:
    """A client's unsubscribe request."""

    spuid: str
    alias: str | None = None
    authorization: str | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class RenewTokenMessage:
    """A client's request to replace its token, before or after the old token expires."""

    authorization: str | None = field(repr=False)
    alias: str | None = None


@dataclass(frozen=True, slots=True)
class TokenRenewedMessage:
    """The response to a renew request, with the token's lifetime in seconds, or None if it does not expire."""

    expires_in: int | None
    alias: str | None = None


@dataclass(frozen=True, slots=True)
class CancelMessage:
    """A client's request to stop evaluating a subscribe request that has no response yet."""

    alias: str


@dataclass(frozen=True, slots=True)
class SyncMessage:
    """A client's request for a step that includes its acknowledged updates. `position` is from the last receipt."""

    sync_id: int
    position: str | None = None


@dataclass(slots=True)  # not frozen, like `Notification`
class StepMessage:
    """The end of a step: all subscriptions of the connection, except `behind_spuids`, show the same dataset.

    `sync_id` confirms the sync requests up to that one. `is_lagging` says that the broker's own dataset may be
    outdated. A field is None if it has not changed since the last step.
    """

    sync_id: int | None = None
    behind_spuids: frozenset[str] | None = None
    is_lagging: bool | None = None


AuthorizedMessage: TypeAlias = SubscribeMessage | UnsubscribeMessage | RenewTokenMessage
ClientMessage: TypeAlias = AuthorizedMessage | CancelMessage | SyncMessage
BrokerMessage: TypeAlias = Notification | Unsubscribed | Failure | TokenRenewedMessage | StepMessage


class InvalidClientMessageError(ProtocolError):
    """Error for an invalid WebSocket message from a client.

    `code` is the error code that the SEPA broker would use, and `alias` identifies the request if it is known.
    """

    def __init__(self, code: str, description: str, alias: str | None = None) -> None:
        super().__init__(description)
        self.code = code
        self.alias = alias


def decode_client_message(text: str) -> ClientMessage:
    """Decode a client's JSON message into a request.

    Raises:
        InvalidClientMessageError: The text is not JSON or not a known request, or a field has the wrong type.
    """
    document = _parse_message_object(text)
    if "subscribe" in document:
        return _decode_subscribe(document)
    if "unsubscribe" in document:
        return _decode_unsubscribe(document)
    if "renew" in document:
        return _decode_token_renewal_request(document)
    if "cancel" in document:
        return _decode_cancel(document["cancel"])
    if "sync" in document:
        return _decode_sync(document["sync"])
    raise InvalidClientMessageError(
        "unsupported",
        f"a message must have the member subscribe or unsubscribe; it has {sorted(document)!s:.200}",
        _find_subscription_alias(document),
    )


def _parse_message_object(text: str) -> dict[str, Any]:
    try:
        document = parse_untrusted_json(text)
    except QueryTooComplex as error:
        raise InvalidClientMessageError("JsonParseException", error.description) from error
    except ValueError as error:
        raise InvalidClientMessageError("JsonParseException", f"the message is not JSON: {error}") from error
    if not isinstance(document, dict):
        raise InvalidClientMessageError("JsonParseException", "a message must be a JSON object")
    return document


def _decode_subscribe(document: dict[str, Any]) -> SubscribeMessage:
    body = document["subscribe"]
    alias = _find_subscription_alias(body, document)
    if not isinstance(body, dict):
        raise InvalidClientMessageError("Exception", "subscribe must be an object with the member sparql", alias)
    sparql = body.get("sparql")
    if not isinstance(sparql, str):
        raise InvalidClientMessageError(
            "Exception", "sparql member not found: subscribe.sparql must be a string", alias
        )
    default_graphs = _decode_graph_iris(body, "default-graph-uri", alias)
    # In SEPA's engine GRAPH also matches the default graphs, and SEPA applications rely on that.
    named_graphs = (
        default_graphs if body.get("named-graph-uri") is None else _decode_graph_iris(body, "named-graph-uri", alias)
    )
    query = Query(sparql, default_graphs, named_graphs)
    resume = body.get("resume")
    return SubscribeMessage(
        query,
        alias,
        _find_bearer_token(document, body),
        isinstance(resume, dict),
        _decode_resume_point(resume),
        wants_order=body.get("order") is True,
        wants_steps=body.get("steps") is True,
        wants_lag=body.get("lag") is True,
    )


def _decode_cancel(body: Any) -> CancelMessage:
    alias = _find_subscription_alias(body)
    if alias is None:
        raise InvalidClientMessageError("Exception", "cancel.alias must be a string")
    return CancelMessage(alias)


def _decode_sync(body: Any) -> SyncMessage:
    if not isinstance(body, dict) or type(body.get("id")) is not int:
        raise InvalidClientMessageError("Exception", "sync.id must be an integer")
    position = body.get("after")
    return SyncMessage(body["id"], position if isinstance(position, str) else None)


def _decode_resume_point(value: Any) -> SubscriptionResumePoint | None:
    """Decode a request's `resume` member into a subscription ID and the number of the last notification received.

    Return None, which starts a new subscription, if the value is invalid.
    """
    if not isinstance(value, dict):
        return None
    spuid, sequence = value.get("spuid"), value.get("sequence")
    if not isinstance(spuid, str) or not isinstance(sequence, int) or isinstance(sequence, bool):
        return None
    return SubscriptionResumePoint(spuid, sequence)


def _decode_unsubscribe(document: dict[str, Any]) -> UnsubscribeMessage:
    body = document["unsubscribe"]
    alias = _find_subscription_alias(body, document)
    if not isinstance(body, dict) or not isinstance(body.get("spuid"), str):
        raise InvalidClientMessageError(
            "Exception", "spuid member not found: unsubscribe.spuid must be a string", alias
        )
    return UnsubscribeMessage(body["spuid"], alias, _find_bearer_token(document, body))


def _decode_token_renewal_request(document: dict[str, Any]) -> RenewTokenMessage:
    body = document["renew"]
    alias = _find_subscription_alias(body, document)
    if not isinstance(body, dict):
        raise InvalidClientMessageError("Exception", "renew must be an object with the member authorization", alias)
    return RenewTokenMessage(_find_bearer_token(document, body), alias)


def _find_subscription_alias(*objects: Any) -> str | None:
    aliases = (candidate.get("alias") for candidate in objects if isinstance(candidate, dict))
    return next((alias for alias in aliases if isinstance(alias, str)), None)


def _decode_graph_iris(body: dict[str, Any], field_name: str, alias: str | None) -> tuple[str, ...]:
    """Decode a list of graph IRIs, which may be absent, null, a single string (sepy), or an array of strings."""
    value = body.get(field_name)
    if not value:
        return ()
    if isinstance(value, str):
        return (value,)
    if isinstance(value, list) and all(isinstance(graph, str) for graph in value):
        return tuple(filter(None, value))
    raise InvalidClientMessageError("Exception", f"subscribe.{field_name} must be an IRI or an array of IRIs", alias)


def _find_bearer_token(document: dict[str, Any], body: dict[str, Any]) -> str | None:
    authorization = body.get("authorization") or document.get("authorization")
    if not isinstance(authorization, str):
        # An empty or malformed login has no token, but unlike a missing one it does not make the caller anonymous.
        return None if authorization is None and body.get("authorization") is None else ""
    scheme, space, token = authorization.partition(" ")
    return token.strip() if scheme.lower() == "bearer" and space else authorization


def encode_broker_message(message: BrokerMessage) -> str:
    """Encode a message from the broker as JSON text."""
    return encode_broker_message_bytes(message).decode()


def encode_broker_message_bytes(message: BrokerMessage) -> bytes:
    """Encode a message from the broker as UTF-8. The rows of a notification are encoded once for all subscribers."""
    if isinstance(message, Notification):
        alias = "" if message.alias is None else f',"alias":{quoted(message.alias)}'
        subscriber_prefix = f'{{"notification":{{"spuid":{quoted(message.spuid)}{alias},"sequence":{message.sequence},'
        if message.warning:
            subscriber_prefix += f'"warning":{quoted(message.warning)},'
        rows = encode_added_and_removed_rows(message.delta)
        return b"".join((json_to_utf8(subscriber_prefix), rows, NOTIFICATION_SUFFIX))
    if isinstance(message, StepMessage):
        return _encode_step(message)
    if isinstance(message, Unsubscribed):
        return json_to_utf8(f'{{"unsubscribed":{{"spuid":{quoted(message.spuid)}}}}}')
    if isinstance(message, TokenRenewedMessage):
        alias = "" if message.alias is None else f',"alias":{quoted(message.alias)}'
        expires = "null" if message.expires_in is None else message.expires_in
        return json_to_utf8(f'{{"renewed":{{"expires_in":{expires}{alias}}}}}')
    return json_to_utf8(encode_failure(message))


def _encode_step(step: StepMessage) -> bytes:
    members = []
    if step.sync_id is not None:
        members.append(b'"synced":%d' % step.sync_id)
    if step.behind_spuids is not None:
        members.append(b'"behind":%b' % json.dumps(sorted(step.behind_spuids)).encode())
    if step.is_lagging is not None:
        members.append(b'"lagging":%b' % json.dumps(step.is_lagging).encode())
    return b'{"step":{%b}}' % b",".join(members)


def json_to_utf8(text: str) -> bytes:
    """Encode JSON text as UTF-8. A lone surrogate, which a client's alias may contain, is written as a JSON escape."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        return _LONE_SURROGATE.sub(lambda match: f"\\u{ord(match[0]):04x}", text).encode()


def encode_failure(failure: Failure) -> str:
    """Encode a failure as a JSON object with `error`, `status_code` and `error_description`, for HTTP and WebSocket."""
    document: dict[str, Any] = {
        "error": failure.code,
        "status_code": failure.status,
        "error_description": failure.description,
    }
    if failure.alias is not None:
        document["alias"] = failure.alias
    if failure.spuid is not None:
        document["spuid"] = failure.spuid
    text = json.dumps(document, ensure_ascii=False)
    return f'{text[:-1]}, "results": {encode_named_terms(failure.results)}}}' if failure.results else text


def encode_client_message(message: ClientMessage) -> str:
    """Encode a client's message as JSON text."""
    if isinstance(message, UnsubscribeMessage):
        body: dict[str, Any] = {"spuid": message.spuid}
        return json.dumps({"unsubscribe": body | _alias_and_authorization_fields(message)}, ensure_ascii=False)
    if isinstance(message, RenewTokenMessage):
        return json.dumps({"renew": _alias_and_authorization_fields(message)}, ensure_ascii=False)
    if isinstance(message, CancelMessage):
        return json.dumps({"cancel": {"alias": message.alias}}, ensure_ascii=False)
    if isinstance(message, SyncMessage):
        return json.dumps({"sync": {"id": message.sync_id, "after": message.position}})
    return _encode_subscribe(message)


def _encode_subscribe(message: SubscribeMessage) -> str:
    body: dict[str, Any] = {"sparql": message.query.sparql}
    if message.wants_order:
        body["order"] = True
    if message.wants_steps:
        body["steps"] = True
    if message.wants_lag:
        body["lag"] = True
    if message.resume_point is not None:
        body["resume"] = {
            "spuid": message.resume_point.spuid,
            "sequence": message.resume_point.last_sequence_number,
        }
    elif message.is_resumable:
        body["resume"] = {}
    if message.query.default_graphs:
        body["default-graph-uri"] = list(message.query.default_graphs)
    if message.query.named_graphs or message.query.default_graphs:
        body["named-graph-uri"] = list(message.query.named_graphs)
    return json.dumps({"subscribe": body | _alias_and_authorization_fields(message)}, ensure_ascii=False)


def _alias_and_authorization_fields(message: AuthorizedMessage) -> dict[str, str]:
    fields: dict[str, str] = {}
    if message.alias is not None:
        fields["alias"] = message.alias
    if message.authorization is not None:
        fields["authorization"] = f"Bearer {message.authorization}"
    return fields


def decode_broker_message(text: str | bytes) -> BrokerMessage:
    """Decode a broker's JSON message into a notification, a step, an error or a confirmation.

    Raises:
        ProtocolError: The text is not one of the broker's messages.
    """
    try:
        document = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise ProtocolError(f"the broker's message is not JSON: {error}") from error
    if not isinstance(document, dict):
        raise ProtocolError("the broker's message must be a JSON object")
    if "error" in document:
        return decode_failure(document)
    try:
        if "notification" in document:
            return _decode_notification(document["notification"])
        if "step" in document:
            return _decode_step(document["step"])
        if "unsubscribed" in document:
            return Unsubscribed(str(document["unsubscribed"]["spuid"]))
        if "renewed" in document:
            return _decode_token_renewal_response(document["renewed"])
    except ProtocolError:
        raise
    except (KeyError, TypeError, ValueError, OverflowError) as error:
        raise ProtocolError(f"the broker's message lacks a member: {text!r:.100}") from error
    raise ProtocolError(f"the broker sent a message of an unknown type: {text!r:.100}")


def _decode_notification(body: dict[str, Any]) -> Notification:
    return Notification(
        str(body["spuid"]),
        _find_subscription_alias(body),
        int(body["sequence"]),
        decode_added_and_removed_rows(body),
        str(body.get("warning") or ""),
    )


def _decode_step(body: dict[str, Any]) -> StepMessage:
    return StepMessage(
        int(body["synced"]) if "synced" in body else None,
        frozenset(map(str, body["behind"])) if "behind" in body else None,
        bool(body["lagging"]) if "lagging" in body else None,
    )


def _decode_token_renewal_response(body: dict[str, Any]) -> TokenRenewedMessage:
    expires = body["expires_in"]
    return TokenRenewedMessage(None if expires is None else int(expires), _find_subscription_alias(body))


def decode_failure(document: dict[str, Any]) -> Failure:
    """Convert a broker's JSON error object to a `Failure`, using defaults for missing fields."""
    status = document.get("status_code")
    return Failure(
        str(document.get("error")),
        status if isinstance(status, int) else 500,
        str(document.get("error_description", "")),
        _find_subscription_alias(document),
        document.get("spuid") if isinstance(document.get("spuid"), str) else None,
        decode_named_terms(document.get("results")),
    )


def failure_to_exception(failure: Failure) -> BrokerRefused:
    """Return the exception that the clients raise for an error message from the broker."""
    return BrokerRefused(failure.code, failure.status, failure.description, failure.results)
