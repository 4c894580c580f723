"""Consumer handshakes for each protocol, as generators without I/O.

Each yields bytes to send, receives the bytes that arrived, and returns a `Joined`. During the handshake, consumers get
different bytes (dates, client IDs). Afterwards, all get the same bytes.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, NamedTuple

from .framings import (
    Chunks,
    Framing,
    Garbled,
    MqttPackets,
    WebSocketFrames,
    ZmtpFrames,
    mqtt_packet,
    websocket_frame,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    Handshake = Generator[bytes, bytes, "Joined"]

CHANNEL = "events"


class Joined(NamedTuple):
    """Result of a handshake: a new parser, the bytes already received for it, and final bytes to send."""

    framing: Framing
    rest: bytes = b""
    last: bytes = b""


def http(path: str, *, deflate: bool = False) -> Handshake:
    """Request a chunked HTTP stream. nchan requires the TE header."""
    coding = "deflate" if deflate else "identity"
    head, rest = yield from _http_exchange(
        f"GET {path} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\nAccept-Encoding: {coding}\r\nTE: chunked\r\n\r\n",
        200,
    )
    if "transfer-encoding: chunked" not in head:
        raise Garbled(f"no chunks after {head!r}")
    if ("content-encoding: deflate" in head) != deflate:
        raise Garbled(f"asked for {coding}, answered {head!r}")
    return Joined(Chunks(deflate=deflate), rest)


def faye(path: str) -> Handshake:
    """Perform the Bayeux handshake, subscribe and connect over a WebSocket. Faye never responds to the connect."""
    _, rest = yield from _http_exchange(
        f"GET {path} HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
        101,
    )
    frames = WebSocketFrames()
    frames.feed(rest)
    request = {"channel": "/meta/handshake", "version": "1.0", "supportedConnectionTypes": ["websocket"]}
    client = (yield from _bayeux_exchange(frames, request))["clientId"]
    yield from _bayeux_exchange(
        frames, {"channel": "/meta/subscribe", "clientId": client, "subscription": f"/{CHANNEL}"}
    )
    connect = {"channel": "/meta/connect", "clientId": client, "connectionType": "websocket"}
    return Joined(WebSocketFrames(), frames.rest, websocket_frame(json.dumps([connect]).encode()))


def _bayeux_exchange(frames: WebSocketFrames, message: dict[str, object]) -> Generator[bytes, bytes, dict[str, str]]:
    """Send a Bayeux message and return its response."""
    data = yield websocket_frame(json.dumps([message]).encode())
    while True:
        for payload in frames.feed(data):
            for response in json.loads(payload):
                if response["channel"] == message["channel"]:
                    if not response["successful"]:
                        raise Garbled(f"{message['channel']} was answered {response}")
                    return response
        data = yield b""


def zeromq(_path: str = "") -> Handshake:
    """Subscribe to all messages as a ZMTP 3.0 SUB socket."""
    greeting = b"\xff" + bytes(8) + b"\x7f" + b"\x03\x00" + b"NULL".ljust(20, b"\0") + b"\0" + bytes(31)
    data = yield greeting
    while len(data) < len(greeting):
        data += yield b""
    if data[:1] != b"\xff" or data[12:16] != b"NULL":
        raise Garbled(f"greeted by {data[:64]!r}")
    frames = ZmtpFrames()
    responses = frames.feed(data[len(greeting) :])
    while not responses:
        responses = frames.feed((yield b""))
    if not responses[0].startswith(b"\x05READY"):
        raise Garbled(f"READY was wanted, and {responses[0]!r} came")
    ready = b"\x05READY\x0bSocket-Type" + (3).to_bytes(4, "big") + b"SUB"
    # Our READY command, then a subscription to the empty prefix.
    return Joined(ZmtpFrames(), frames.rest, b"\x04" + bytes([len(ready)]) + ready + b"\x00\x01\x01")


def mqtt(path: str = "") -> Handshake:
    """Connect and subscribe to the topic `path`, or the default one, with QoS 0 (MQTT 3.1.1, sections 3.1 and 3.8)."""
    packets = MqttPackets()
    # A clean session without keep-alive; the server assigns the client ID.
    yield from _mqtt_exchange(packets, mqtt_packet(0x10, b"\x00\x04MQTT\x04\x02\x00\x00\x00\x00"), b"\x20\x00\x00")
    topic = (path or CHANNEL).encode()
    subscribe = mqtt_packet(0x82, b"\x00\x01" + len(topic).to_bytes(2, "big") + topic + b"\x00")
    yield from _mqtt_exchange(packets, subscribe, b"\x90\x00\x01\x00")
    return Joined(MqttPackets(), packets.rest)


def _mqtt_exchange(packets: MqttPackets, request: bytes, expected: bytes) -> Generator[bytes, bytes, None]:
    data = yield request
    while not (responses := packets.feed(data)):
        data = yield b""
    if responses[0] != expected:
        raise Garbled(f"wanted {expected!r}, answered {responses[0]!r}")


def _http_exchange(request: str, status: int) -> Generator[bytes, bytes, tuple[str, bytes]]:
    """Send an HTTP request. Return the response head in lower case, and the bytes after it."""
    data = yield request.encode()
    while b"\r\n\r\n" not in data:
        data += yield b""
    head, rest = data.split(b"\r\n\r\n", 1)
    if int(head.split(b" ", 2)[1]) != status:
        raise Garbled(f"wanted {status}, answered {head[:200]!r}")
    return head.decode("latin-1").lower(), rest


HANDSHAKES: dict[str, Callable[[str], Handshake]] = {
    "http": http,
    "deflate": lambda path: http(path, deflate=True),
    "faye": faye,
    "zeromq": zeromq,
    "mqtt": mqtt,
}
