"""Choice of the wire format, compression and response head for a request that consumes a stream."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final, NamedTuple

from websockets.datastructures import Headers
from websockets.exceptions import NegotiationError
from websockets.http11 import Request
from websockets.server import ServerProtocol
from websockets.typing import Subprotocol

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.stream.fanout.fanout import ResponseEncoding
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.formats import (
    WEBSOCKET_BINARY_FORMAT,
    WEBSOCKET_TEXT_FORMAT,
    StreamFormat,
)
from triplewire.gates.stream.requests import ReplayParameters, StreamRequest
from triplewire.gates.stream.responses import add_exposed_headers, build_streaming_response_head

# Unregistered names: line-delimited JSON in text messages, and the native format in binary messages.
FORMAT_BY_WEBSOCKET_SUBPROTOCOL: Final[dict[str, StreamFormat]] = {
    "ldjson": WEBSOCKET_TEXT_FORMAT,
    "ztreamy-stream": WEBSOCKET_BINARY_FORMAT,
}
_SILENCED_LOGGER = logging.getLogger("triplewire.gates.stream.handshake")
_SILENCED_LOGGER.setLevel(logging.CRITICAL)  # A client's invalid handshake is not a server error.


def accept_websocket(request: StreamRequest) -> tuple[bytes, StreamFormat]:
    """Return the WebSocket handshake response and the format of the messages that follow it.

    The format is the client's first supported subprotocol. Without one it is text, unless Accept names the
    native format.

    Raises:
        MalformedRequest: The handshake is invalid (RFC 6455, 4.2.1), or no offered subprotocol is supported.
    """
    # Before version 17, the `Request` of websockets has neither a method nor a version to check.
    if request.method != "GET" or request.http_version != "1.1":
        actual = f"{request.method} in HTTP/{request.http_version}"
        raise MalformedRequest(f"invalid WebSocket handshake: expected GET in HTTP/1.1, got {actual}")
    protocol = ServerProtocol(select_subprotocol=_select_subprotocol, logger=_SILENCED_LOGGER)
    response = protocol.accept(Request(request.path, Headers(request.headers)))
    if protocol.handshake_exc is not None:
        raise MalformedRequest(f"invalid WebSocket handshake: {protocol.handshake_exc}")
    if protocol.subprotocol is not None:
        return response.serialize(), FORMAT_BY_WEBSOCKET_SUBPROTOCOL[protocol.subprotocol]
    wants_native = request.names_media_type(WEBSOCKET_BINARY_FORMAT.media_type)
    return response.serialize(), WEBSOCKET_BINARY_FORMAT if wants_native else WEBSOCKET_TEXT_FORMAT


def _select_subprotocol(_: ServerProtocol, offered: Sequence[Subprotocol]) -> Subprotocol | None:
    for name in offered:
        if name in FORMAT_BY_WEBSOCKET_SUBPROTOCOL:
            return name
    if offered:
        raise NegotiationError(f"the supported subprotocols are {', '.join(FORMAT_BY_WEBSOCKET_SUBPROTOCOL)}")
    return None


# Seconds of the requested overlap that the history covers. Absent if the `last-seen` event is unknown.
REPLAY_OVERLAP_HEADER = "Triplewire-Overlap"
# Maximum number of seconds between two messages. Absent if the stream may stay idle forever.
HEARTBEAT_INTERVAL_HEADER = "Triplewire-Sign-Of-Life"
_WEBSOCKET_ENDPOINTS = frozenset({"stream", "priority"})


class DeliveryMode(NamedTuple):
    """How a consumer receives a stream: the format and compression of the response, and its encoded head."""

    response_encoding: ResponseEncoding
    response_head: bytes


def choose_delivery_mode(request: StreamRequest) -> DeliveryMode:
    """Choose the wire format, compression and response head for a request to read a stream.

    The request is for the endpoint `stream`, `compressed` or `priority`.

    Raises:
        MalformedRequest: The request is an invalid WebSocket handshake, or the endpoint has no WebSocket.
    """
    target = request.parse_stream_and_endpoint()
    if request.is_websocket:
        if target.endpoint not in _WEBSOCKET_ENDPOINTS:
            raise MalformedRequest(f"WebSockets are at /{target.stream_name:.100}/stream and /priority")
        head, wire_format = accept_websocket(request)
        key = ResponseEncoding(
            wire_format, uses_deflate=False, uses_chunked_encoding=False, has_position_events=request.wants_positions
        )
        return DeliveryMode(key, head)
    wire_format = request.requested_wire_format()
    # As in Ztreamy, /stream is compressed for clients that accept deflate.
    wants_deflate = target.endpoint == "compressed" or (
        not wire_format.ignores_accept_encoding and request.accepts_deflate
    )
    key = ResponseEncoding(
        wire_format,
        uses_deflate=target.endpoint != "priority" and wants_deflate,
        uses_chunked_encoding=request.supports_chunked,
        has_position_events=request.wants_positions,
    )
    return DeliveryMode(
        key,
        build_streaming_response_head(key.wire_format, deflate=key.uses_deflate, chunked=key.uses_chunked_encoding),
    )


def build_response_head(mode: DeliveryMode, feed: Feed, replay: ReplayParameters) -> bytes:
    """Return the HTTP response head for a consumer, with a header for the stream's heartbeat interval.

    If the consumer requested an overlap, another header says how many seconds before its last event the history
    covers.
    """
    head = mode.response_head
    if feed.heartbeat_interval_s:
        head = add_exposed_headers(head, [(HEARTBEAT_INTERVAL_HEADER, f"{feed.heartbeat_interval_s:g}")])
    if replay.replay_before_last_seen_s is None or replay.last_seen_event_id is None:
        return head
    covered_s = feed.history.seconds_retained_before_event(replay.last_seen_event_id, replay.replay_before_last_seen_s)
    return head if covered_s is None else add_exposed_headers(head, [(REPLAY_OVERLAP_HEADER, f"{covered_s:.3f}")])
