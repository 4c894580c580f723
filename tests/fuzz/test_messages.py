"""Fuzzing of the WebSocket gate: every message gets a response, and other connections are unaffected.

TRIPLEWIRE_FUZZ_S sets the duration.
"""

from __future__ import annotations

import json
import struct

import pytest
from hypothesis import strategies as st
from support.fuzzing import MESSAGE_CHECKS, fuzz, mutated_texts, real, texts
from support.raw import RawHttpConnection
from support.sparql import Sparql
from support.subscriber import FENCE, Subscriber

FIELD_NAMES = [
    "subscribe",
    "unsubscribe",
    "renew",
    "sparql",
    "alias",
    "spuid",
    "sequence",
    "authorization",
    "resume",
]
FIELD_NAMES += [
    "default-graph-uri",
    "named-graph-uri",
    "notification",
    "error",
    "status_code",
    "unsubscribed",
]
FIELD_NAMES += ["addedResults", "removedResults", "head", "vars", "results", "bindings", "type", "value"]
names = st.one_of(st.sampled_from(FIELD_NAMES), st.text(max_size=3))
leaves = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.floats(),
    st.text(max_size=10),
    st.sampled_from(["Bearer x", "Bearer ", FENCE, "http://ex/g", "uri", "literal"]),
)
values = st.recursive(
    leaves, lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(names, inner, max_size=5))
)
subscribes = st.fixed_dictionaries(
    {"sparql": st.one_of(real, mutated_texts(), texts)},
    optional={
        name: st.one_of(leaves, values)
        for name in ("alias", "authorization", "default-graph-uri", "named-graph-uri", "resume")
    },
)
messages = st.one_of(
    st.builds(lambda body, more: more | {"subscribe": body}, subscribes, st.dictionaries(names, leaves)),
    st.builds(lambda body: {"unsubscribe": body}, st.one_of(values, st.fixed_dictionaries({"spuid": leaves}))),
    st.dictionaries(names, values, max_size=3),
    values,
).map(json.dumps)
anything = st.one_of(messages, texts, messages.map(lambda text: text[: len(text) // 2]))


def build_frame(first: int, masked: bool, length: int, payload: bytes) -> bytes:
    """Build a frame with an arbitrary first byte, and a declared length that may differ from the payload's."""
    mask = 0x80 if masked else 0
    if length < 126:
        head = bytes((first, mask | length))
    elif length < 65536:
        head = struct.pack("!BBH", first, mask | 126, length)
    else:
        head = struct.pack("!BBQ", first, mask | 127, length)
    return head + (bytes(4) if masked else b"") + payload


payloads = st.one_of(st.binary(max_size=200), messages.map(lambda text: text.encode("utf-8", "surrogatepass")))
first_bytes = st.one_of(st.sampled_from([0x81, 0x01, 0x80, 0x00, 0x82, 0x88, 0x89, 0x8A, 0xC1]), st.integers(0, 255))
frames = st.lists(
    st.one_of(
        st.builds(lambda first, payload: build_frame(first, True, len(payload), payload), first_bytes, payloads),
        st.builds(build_frame, first_bytes, st.booleans(), st.integers(0, 2**64 - 1), payloads),
    ),
    max_size=5,
).map(b"".join)


@pytest.fixture(scope="module")
def listener(broker):
    """Subscriber that sends all fuzzed messages. Afterwards, the broker's log must have no errors."""
    with Subscriber(broker.ws) as client:
        yield client
    assert broker.alive
    assert " ERROR " not in broker.log
    assert "Traceback" not in broker.log


@pytest.mark.parametrize("check", MESSAGE_CHECKS, ids=lambda check: check.__name__)
def test_decoding_arbitrary_websocket_messages_raises_no_internal_error(check, fuzz_s):
    assert fuzz(anything, check, fuzz_s / 5) > 0


def test_every_arbitrary_websocket_message_gets_a_response_and_no_internal_error(listener, fuzz_s):

    def check(text: str) -> None:
        response = listener.exchange(text)
        assert set(response) & {"notification", "unsubscribed", "renewed", "error"}
        if "notification" in response:
            listener.exchange({"unsubscribe": {"spuid": response["notification"]["spuid"]}})
        if "error" in response:
            assert 400 <= response["status_code"] <= 500
            assert "internal error" not in response["error_description"], text

    assert fuzz(anything, check, fuzz_s) > 0


@pytest.mark.filterwarnings("ignore:Generating overly large repr")
def test_malformed_frames_do_not_affect_other_connections(broker, listener, fuzz_s):
    opening = (
        "GET /subscribe HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
    )

    def check(data: bytes) -> None:
        for url in (broker.ws.replace("ws", "http", 1), broker.http):
            with RawHttpConnection(url) as raw:
                raw.send(opening, data)
        assert listener.exchange({"unsubscribe": {"spuid": FENCE}})["error"] == "sid_not_found"

    assert fuzz(frames, check, fuzz_s / 2) > 0
    with Sparql(broker.http) as sparql:
        sparql.wait_for_health(status="ok", sockets=1)
