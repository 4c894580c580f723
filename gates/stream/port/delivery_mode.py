"""Choice of the wire format, compression and response head for a request that consumes a stream."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final, NamedTuple
from urllib.parse import quote

from websockets.datastructures import Headers
from websockets.exceptions import NegotiationError
from websockets.http11 import Request
from websockets.server import ServerProtocol
from websockets.typing import Subprotocol

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.stream.fanout.fanout import OutputKey
from triplewire.gates.stream.fanout.forms import BINARY, EVENTS, TEXT, Form
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.responses import chunk, stream_head, with_field

from .requests import Past, StreamRequest

# Unregistered names: line-delimited JSON in text messages, and the native format in binary messages.
SUBPROTOCOLS: Final[dict[str, Form]] = {"ldjson": TEXT, "ztreamy-stream": BINARY}
_SILENCED_LOGGER = logging.getLogger("triplewire.gates.stream.handshake")
_SILENCED_LOGGER.setLevel(logging.CRITICAL)  # A client's invalid handshake is not a server error.


def shake_hands(request: StreamRequest) -> tuple[bytes, Form]:
    """Return the WebSocket handshake response and the format of the messages that follow it.

    The format is the client's first supported subprotocol. Without one it is text, unless Accept names the
    native format.

    Raises:
        MalformedRequest: The handshake is invalid (RFC 6455, 4.2.1), or no offered subprotocol is supported.
    """
    protocol = ServerProtocol(select_subprotocol=_select_subprotocol, logger=_SILENCED_LOGGER)
    headers = Headers(request.headers)
    response = protocol.accept(
        Request(request.path, headers, method=request.method, protocol=f"HTTP/{request.version}")
    )
    if protocol.handshake_exc is not None:
        raise MalformedRequest(f"this is not a WebSocket's handshake: {protocol.handshake_exc}")
    if protocol.subprotocol is not None:
        return response.serialize(), SUBPROTOCOLS[protocol.subprotocol]
    wants_native = BINARY.media_type in request.headers.get("accept", "")
    return response.serialize(), BINARY if wants_native else TEXT


def _select_subprotocol(_: ServerProtocol, offered: Sequence[Subprotocol]) -> Subprotocol | None:
    for name in offered:
        if name in SUBPROTOCOLS:
            return name
    if offered:
        raise NegotiationError(f"the subprotocols here are {', '.join(SUBPROTOCOLS)}")
    return None


# Seconds of the requested overlap that the history covers. Absent if the `last-seen` event is unknown.
OVERLAP_HEADER = "Triplewire-Overlap"
# Maximum number of seconds between two messages. Absent if the stream may stay idle forever.
HEARTBEAT_HEADER = "Triplewire-Sign-Of-Life"
# URL-encoded `last-seen` value for a new consumer's start position, in case it disconnects before its first event.
POSITION = "Triplewire-Position"
_WEBSOCKET_ENDPOINTS = frozenset({"stream", "priority"})


class DeliveryMode(NamedTuple):
    """How a consumer receives a stream: the key of its output, and the encoded response head."""

    key: OutputKey
    head: bytes


def way_of(request: StreamRequest) -> DeliveryMode:
    """Choose the delivery mode for a request to the endpoint `stream`, `compressed` or `priority`.

    Raises:
        MalformedRequest: The request is an invalid WebSocket handshake, or the endpoint has no WebSocket.
    """
    target = request.target()
    if request.websocket:
        if target.access not in _WEBSOCKET_ENDPOINTS:
            raise MalformedRequest(f"WebSockets are at /{target.stream:.100}/stream and /priority")
        head, wire_format = shake_hands(request)
        return DeliveryMode(OutputKey(wire_format, deflate=False, framed=False), head)
    wire_format = request.form()
    # As in Ztreamy, /stream is compressed for clients that accept deflate.
    wants_deflate = target.access == "compressed" or (not wire_format.alone and request.takes_deflate)
    key = OutputKey(wire_format, deflate=target.access != "priority" and wants_deflate, framed=request.framed)
    return DeliveryMode(key, stream_head(key.form, deflate=key.deflate, framed=key.framed))


def head_of(mode: DeliveryMode, feed: Feed, replay: Past) -> bytes:
    """Return the response head with the stream's heartbeat interval and, if requested, the available overlap."""
    head = mode.head
    if feed.sign_of_life_s:
        head = with_field(head, HEARTBEAT_HEADER, f"{feed.sign_of_life_s:g}")
    if replay.overlap_s is None or replay.last_seen is None:
        return head
    covered_s = feed.history.covered_s(replay.last_seen, replay.overlap_s)
    return head if covered_s is None else with_field(head, OVERLAP_HEADER, f"{covered_s:.3f}")


def opening(mode: DeliveryMode, feed: Feed, replay: Past, *, now: bool) -> bytes:
    """Return the bytes that precede the first event: the response head, and a new consumer's start position.

    EventSource cannot read headers, so it gets the position as the ID of an event without data, and sends
    that ID back when it
    reconnects. See `Fanout` for `unbatched`.
    """
    head = head_of(mode, feed, replay)
    if replay.last_seen is not None:
        return head
    position = feed.history.sign_id(feed.history.last if now else feed.sent)
    head = with_field(head, POSITION, quote(position, safe=":"))
    if mode.key.form is not EVENTS or mode.key.deflate:
        return head
    event = f"id: {position}\n\n".encode()
    return head + (chunk(event) if mode.key.framed else event)
