"""Tests for choosing a request's wire format, compression and transfer encoding."""

from __future__ import annotations

from functools import partial

import pytest

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.stream.fanout.fanout import OutputKey
from triplewire.gates.stream.fanout.forms import EVENTS, LDJSON, TEXT, ZTREAMY
from triplewire.gates.stream.port.delivery_mode import way_of
from triplewire.gates.stream.port.requests import StreamRequest

from .test_handshake import request


def http_request(access, version="1.1", **headers):
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return StreamRequest("GET", f"/events/{access}", "", named, version, keep_alive=True)


@pytest.mark.parametrize(
    ("make", "key"),
    [
        (partial(http_request, "stream"), OutputKey(ZTREAMY, deflate=False, framed=True)),
        (
            partial(http_request, "stream", accept_encoding="deflate"),
            OutputKey(ZTREAMY, deflate=True, framed=True),
        ),
        (partial(http_request, "compressed"), OutputKey(ZTREAMY, deflate=True, framed=True)),
        (
            partial(http_request, "priority", accept_encoding="deflate"),
            OutputKey(ZTREAMY, deflate=False, framed=True),
        ),
        (partial(http_request, "stream", "1.0"), OutputKey(ZTREAMY, deflate=False, framed=False)),
        (
            partial(http_request, "stream", accept="application/x-ldjson"),
            OutputKey(LDJSON, deflate=False, framed=True),
        ),
        (
            partial(http_request, "stream", accept="text/event-stream", accept_encoding="deflate"),
            OutputKey(EVENTS, deflate=False, framed=True),
        ),
        (
            partial(http_request, "compressed", accept="text/event-stream"),
            OutputKey(EVENTS, deflate=True, framed=True),
        ),
        (partial(request, accept_encoding="deflate"), OutputKey(TEXT, deflate=False, framed=False)),
    ],
)
def test_request_selects_expected_output_and_matching_head(make, key):
    mode = way_of(make())
    assert mode.key == key
    assert (b"Content-Encoding: deflate" in mode.head) is key.deflate
    assert (b"Transfer-Encoding: chunked" in mode.head) is key.framed
    assert mode.head.endswith(b"\r\n\r\n")


@pytest.mark.parametrize("access", ["compressed", "long-polling"])
def test_websocket_is_rejected_on_compressed_and_long_polling(access):
    there = request()
    with pytest.raises(MalformedRequest, match="/events/stream and /priority"):
        way_of(
            StreamRequest(
                "GET", f"/events/{access}", "", there.headers, "1.1", keep_alive=False, websocket=True
            )
        )
