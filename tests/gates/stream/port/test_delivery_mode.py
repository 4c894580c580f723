"""Which lane a request leads to."""

from __future__ import annotations

from functools import partial

import pytest

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.stream.fanout.fanout import OutputKey
from triplewire.gates.stream.fanout.forms import EVENTS, LDJSON, TEXT, ZTREAMY
from triplewire.gates.stream.port.delivery_mode import way_of
from triplewire.gates.stream.port.requests import StreamRequest

from .test_handshake import request


def asked(access, version="1.1", **headers):
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return StreamRequest("GET", f"/events/{access}", "", named, version, keep_alive=True)


@pytest.mark.parametrize(
    ("make", "key"),
    [
        (partial(asked, "stream"), OutputKey(ZTREAMY, deflate=False, framed=True)),
        (partial(asked, "stream", accept_encoding="deflate"), OutputKey(ZTREAMY, deflate=True, framed=True)),
        (partial(asked, "compressed"), OutputKey(ZTREAMY, deflate=True, framed=True)),
        (
            partial(asked, "priority", accept_encoding="deflate"),
            OutputKey(ZTREAMY, deflate=False, framed=True),
        ),
        (partial(asked, "stream", "1.0"), OutputKey(ZTREAMY, deflate=False, framed=False)),
        (
            partial(asked, "stream", accept="application/x-ldjson"),
            OutputKey(LDJSON, deflate=False, framed=True),
        ),
        (
            partial(asked, "stream", accept="text/event-stream", accept_encoding="deflate"),
            OutputKey(EVENTS, deflate=False, framed=True),
        ),
        (
            partial(asked, "compressed", accept="text/event-stream"),
            OutputKey(EVENTS, deflate=True, framed=True),
        ),
        (partial(request, accept_encoding="deflate"), OutputKey(TEXT, deflate=False, framed=False)),
    ],
)
def test_the_lane(make, key):
    """Its form, its coding and its framing; the head says the same."""
    way = way_of(make())
    assert way.key == key
    assert (b"Content-Encoding: deflate" in way.head) is key.deflate
    assert (b"Transfer-Encoding: chunked" in way.head) is key.framed
    assert way.head.endswith(b"\r\n\r\n")


@pytest.mark.parametrize("access", ["compressed", "long-polling"])
def test_where_there_are_no_websockets(access):
    """One compression for all is what /compressed is for, and a poll is answered once."""
    there = request()
    with pytest.raises(MalformedRequest, match="/events/stream and /priority"):
        way_of(
            StreamRequest(
                "GET", f"/events/{access}", "", there.headers, "1.1", keep_alive=False, websocket=True
            )
        )
