"""Tests for choosing a request's wire format, compression and transfer encoding."""

from __future__ import annotations

from functools import partial

import pytest

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.stream.fanout.fanout import ResponseEncoding
from triplewire.gates.stream.formats import (
    LDJSON_FORMAT,
    SSE_FORMAT,
    WEBSOCKET_TEXT_FORMAT,
    ZTREAMY_WIRE_FORMAT,
)
from triplewire.gates.stream.port.delivery_mode import choose_delivery_mode
from triplewire.gates.stream.requests import StreamRequest

from .test_handshake import request


def http_request(access, version="1.1", **headers):
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return StreamRequest("GET", f"/events/{access}", "", named, version, keep_alive=True)


@pytest.mark.parametrize(
    ("make", "key"),
    [
        (
            partial(http_request, "stream"),
            ResponseEncoding(ZTREAMY_WIRE_FORMAT, uses_deflate=False, uses_chunked_encoding=True),
        ),
        (
            partial(http_request, "stream", accept_encoding="deflate"),
            ResponseEncoding(ZTREAMY_WIRE_FORMAT, uses_deflate=True, uses_chunked_encoding=True),
        ),
        (
            partial(http_request, "compressed"),
            ResponseEncoding(ZTREAMY_WIRE_FORMAT, uses_deflate=True, uses_chunked_encoding=True),
        ),
        (
            partial(http_request, "priority", accept_encoding="deflate"),
            ResponseEncoding(ZTREAMY_WIRE_FORMAT, uses_deflate=False, uses_chunked_encoding=True),
        ),
        (
            partial(http_request, "stream", "1.0"),
            ResponseEncoding(ZTREAMY_WIRE_FORMAT, uses_deflate=False, uses_chunked_encoding=False),
        ),
        (
            partial(http_request, "stream", accept="application/x-ldjson"),
            ResponseEncoding(LDJSON_FORMAT, uses_deflate=False, uses_chunked_encoding=True),
        ),
        (
            partial(http_request, "stream", accept="text/event-stream", accept_encoding="deflate"),
            ResponseEncoding(SSE_FORMAT, uses_deflate=False, uses_chunked_encoding=True),
        ),
        (
            partial(http_request, "compressed", accept="text/event-stream"),
            ResponseEncoding(SSE_FORMAT, uses_deflate=True, uses_chunked_encoding=True),
        ),
        (
            partial(request, accept_encoding="deflate"),
            ResponseEncoding(WEBSOCKET_TEXT_FORMAT, uses_deflate=False, uses_chunked_encoding=False),
        ),
    ],
)
def test_endpoint_and_request_headers_select_response_format_compression_and_chunking(make, key):
    mode = choose_delivery_mode(make())
    assert mode.response_encoding == key
    assert (b"Content-Encoding: deflate" in mode.response_head) is key.uses_deflate
    assert (b"Transfer-Encoding: chunked" in mode.response_head) is key.uses_chunked_encoding
    assert mode.response_head.endswith(b"\r\n\r\n")


@pytest.mark.parametrize("access", ["compressed", "long-polling"])
def test_websocket_is_rejected_on_compressed_and_long_polling(access):
    there = request()
    with pytest.raises(MalformedRequest, match="/events/stream and /priority"):
        choose_delivery_mode(
            StreamRequest("GET", f"/events/{access}", "", there.headers, "1.1", keep_alive=False, is_websocket=True)
        )
