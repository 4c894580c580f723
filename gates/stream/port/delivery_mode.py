"""How a request wants to follow a stream: the lane, and the head of its response."""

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

# Names of ours, none is registered: lines of JSON as text messages, items as on the wire as binary ones.
SUBPROTOCOLS: Final[dict[str, Form]] = {"ldjson": TEXT, "ztreamy-stream": BINARY}
_QUIET = logging.getLogger("triplewire.gates.stream.handshake")
_QUIET.setLevel(logging.CRITICAL)  # a stranger's broken handshake is not our error


def shake_hands(request: StreamRequest) -> tuple[bytes, Form]:
    """The response that opens the WebSocket, and the form of what follows.

    That is the first of the client's subprotocols that there is; without any, by Accept, text unless that names items.

    Raises:
        MalformedRequest: it is not a handshake of RFC 6455, 4.2.1, or no subprotocol is one of these.
    """
    protocol = ServerProtocol(select_subprotocol=_chosen, logger=_QUIET)
    headers = Headers(request.headers)
    response = protocol.accept(
        Request(request.path, headers, method=request.method, protocol=f"HTTP/{request.version}")
    )
    if protocol.handshake_exc is not None:
        raise MalformedRequest(f"this is not a WebSocket's handshake: {protocol.handshake_exc}")
    if protocol.subprotocol is not None:
        return response.serialize(), SUBPROTOCOLS[protocol.subprotocol]
    wants_items = BINARY.media_type in request.headers.get("accept", "")
    return response.serialize(), BINARY if wants_items else TEXT


def _chosen(_: ServerProtocol, offered: Sequence[Subprotocol]) -> Subprotocol | None:
    for name in offered:
        if name in SUBPROTOCOLS:
            return name
    if offered:
        raise NegotiationError(f"the subprotocols here are {', '.join(SUBPROTOCOLS)}")
    return None


# How many seconds before the last item seen the replay begins; where it is missing, that item is not known.
OVERLAP = "Triplewire-Overlap"
# Something is sent at least so often, in seconds; where it is missing there may be nothing for ever.
SIGN_OF_LIFE = "Triplewire-Sign-Of-Life"
# Where a consumer begins that has had nothing yet, as `last-seen` has it in a URL: it can be cut before the first item.
POSITION = "Triplewire-Position"
_SOCKETS = frozenset({"stream", "priority"})


class DeliveryMode(NamedTuple):
    """The lane, and the head as it is sent."""

    key: OutputKey
    head: bytes


def way_of(request: StreamRequest) -> DeliveryMode:
    """For the accesses stream, compressed and priority.

    Raises:
        MalformedRequest: it asks for a WebSocket and can't have it.
    """
    target = request.target()
    if request.websocket:
        if target.access not in _SOCKETS:
            raise MalformedRequest(f"WebSockets are at /{target.stream:.100}/stream and /priority")
        head, form = shake_hands(request)
        return DeliveryMode(OutputKey(form, deflate=False, framed=False), head)
    form = request.form()
    # To whoever takes deflate /stream is /compressed (facts 1.3)
    wants_deflate = target.access == "compressed" or (not form.alone and request.takes_deflate)
    key = OutputKey(form, deflate=target.access != "priority" and wants_deflate, framed=request.framed)
    return DeliveryMode(key, stream_head(key.form, deflate=key.deflate, framed=key.framed))


def head_of(way: DeliveryMode, feed: Feed, past: Past) -> bytes:
    """The head with what is true of this stream, and of what is asked of it.

    That is how often something is sent at least and, for who asks for an overlap, how far it reaches, as what is kept
    may be less, or not have the item.
    """
    head = way.head
    if feed.sign_of_life_s:
        head = with_field(head, SIGN_OF_LIFE, f"{feed.sign_of_life_s:g}")
    if past.overlap_s is None or past.last_seen is None:
        return head
    covered_s = feed.history.covered_s(past.last_seen, past.overlap_s)
    return head if covered_s is None else with_field(head, OVERLAP, f"{covered_s:.3f}")


def opening(way: DeliveryMode, feed: Feed, past: Past, *, now: bool) -> bytes:
    """The head, and what comes before the first item: where that leaves who has had none.  `now`: see `Fanout`.

    A browser can't read the header, and sends back the id of the last event, also of one without data.
    """
    head = head_of(way, feed, past)
    if past.last_seen is not None:
        return head
    position = feed.history.sign_id(feed.history.last if now else feed.sent)
    head = with_field(head, POSITION, quote(position, safe=":"))
    if way.key.form is not EVENTS or way.key.deflate:
        return head
    event = f"id: {position}\n\n".encode()
    return head + (chunk(event) if way.key.framed else event)
