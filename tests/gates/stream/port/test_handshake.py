"""Tests for the WebSocket opening handshake (RFC 6455, 4.2) and its choice of format."""

from __future__ import annotations

import pytest
from websockets.client import ClientProtocol
from websockets.protocol import State
from websockets.uri import parse_uri

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.stream.formats import WEBSOCKET_BINARY_FORMAT, WEBSOCKET_TEXT_FORMAT
from triplewire.gates.stream.port.delivery_mode import accept_websocket
from triplewire.gates.stream.requests import StreamRequest

# The example handshake of RFC 6455, 1.3, and the server's expected response.
HEADERS = {
    "upgrade": "websocket",
    "connection": "Upgrade",
    "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
    "sec-websocket-version": "13",
}
ACCEPTED = b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo="


def request(version="1.1", **headers):
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    results = {name: value for name, value in (HEADERS | named).items() if value is not None}
    return StreamRequest("GET", "/events/stream", "", results, version, keep_alive=False, is_websocket=True)


@pytest.mark.parametrize(
    ("headers", "form", "subprotocol"),
    [
        ({}, WEBSOCKET_TEXT_FORMAT, None),
        ({"accept": "*/*"}, WEBSOCKET_TEXT_FORMAT, None),
        ({"accept": "application/ztreamy-stream"}, WEBSOCKET_BINARY_FORMAT, None),
        ({"sec_websocket_protocol": "ldjson"}, WEBSOCKET_TEXT_FORMAT, b"ldjson"),
        (
            {"sec_websocket_protocol": "other, ztreamy-stream, ldjson"},
            WEBSOCKET_BINARY_FORMAT,
            b"ztreamy-stream",
        ),
        (
            {"sec_websocket_protocol": "ldjson", "accept": "application/ztreamy-stream"},
            WEBSOCKET_TEXT_FORMAT,
            b"ldjson",
        ),
        (
            {"sec_websocket_extensions": "permessage-deflate; client_max_window_bits"},
            WEBSOCKET_TEXT_FORMAT,
            None,
        ),
    ],
)
def test_format_is_chosen_by_subprotocol_then_by_accept(headers, form, subprotocol):
    head, results = accept_websocket(request(**headers))
    assert results is form
    assert head.startswith(b"HTTP/1.1 101 ")
    assert ACCEPTED in head.split(b"\r\n")
    assert b"Extensions" not in head
    assert (subprotocol is None) == (b"Sec-WebSocket-Protocol" not in head)
    assert subprotocol is None or b"Sec-WebSocket-Protocol: " + subprotocol in head.split(b"\r\n")


@pytest.mark.parametrize(
    ("headers", "expected_error"),
    [
        ({"sec_websocket_key": None}, "Sec-WebSocket-Key"),
        ({"sec_websocket_key": "short"}, "Sec-WebSocket-Key"),
        ({"sec_websocket_key": "dGhlIHNhbXBsZSBub25jZQ==, dGhlIHNhbXBsZSBub25jZQ=="}, "Sec-WebSocket-Key"),
        ({"sec_websocket_version": "8"}, "Sec-WebSocket-Version"),
        ({"sec_websocket_protocol": "chat"}, "ldjson, ztreamy-stream"),
        ({"version": "1.0"}, "1.0"),
    ],
)
def test_invalid_handshake_is_rejected_with_its_cause(headers, expected_error):
    with pytest.raises(MalformedRequest, match=expected_error):
        accept_websocket(request(**headers))


def test_websockets_client_accepts_handshake_response():
    client = ClientProtocol(parse_uri("ws://localhost/events/stream"), subprotocols=["ztreamy-stream"])
    asked = client.connect()
    headers = {name.lower(): value for name, value in asked.headers.raw_items()}
    head, _ = accept_websocket(StreamRequest("GET", asked.path, "", headers, "1.1", False, is_websocket=True))
    client.send_request(asked)
    client.receive_data(head)
    assert client.state is State.OPEN
    assert client.subprotocol == "ztreamy-stream"
