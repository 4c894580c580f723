"""Tests for encoding batches as WebSocket messages."""

from __future__ import annotations

import json
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from websockets.frames import Opcode
from websockets.protocol import Protocol, Side, State

from triplewire.broker.wire.event_json import JsonLinesReader
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, create_command_event
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.formats import (
    MAX_WEBSOCKET_MESSAGE_BYTES,
    WEBSOCKET_BINARY_FORMAT,
    WEBSOCKET_TEXT_FORMAT,
)

from ..serving import item


def batch_of(items):
    return StreamEntryBatch("events", tuple(StreamEntry(number, each, 0.0) for number, each in enumerate(items, 1)))


def messages(data):
    """Parse frames as a websockets client, and return their opcodes and payloads."""
    client = Protocol(Side.CLIENT, state=State.OPEN, max_size=None)
    client.receive_data(data)
    assert client.parser_exc is None
    return [(event.opcode, bytes(event.data)) for event in client.events_received()]


sizes = st.lists(
    st.sampled_from([0, 1, 100, 60_000, MAX_WEBSOCKET_MESSAGE_BYTES, MAX_WEBSOCKET_MESSAGE_BYTES + 1]),
    min_size=1,
    max_size=12,
)


@settings(deadline=None, max_examples=examples(30))
@given(sizes)
def test_batch_is_packed_into_fewest_messages_of_whole_events(sizes):
    items = [item(f"e{number}", b"x" * size) for number, size in enumerate(sizes)]
    for form, opcode, reader in (
        (WEBSOCKET_TEXT_FORMAT, Opcode.TEXT, JsonLinesReader),
        (WEBSOCKET_BINARY_FORMAT, Opcode.BINARY, EventReader),
    ):
        results = messages(form.encode_batch(batch_of(items)))
        assert {kind for kind, _ in results} == {opcode}
        read = [reader().feed(data) for _, data in results]
        assert [each for some in read for each in some] == items
        assert all(
            len(data) <= MAX_WEBSOCKET_MESSAGE_BYTES or len(some) == 1
            for (_, data), some in zip(results, read, strict=True)
        )
        lengths = [len(data) for _, data in results]
        assert all(one + other > MAX_WEBSOCKET_MESSAGE_BYTES for one, other in pairwise(lengths))


def test_text_message_has_one_json_object_per_line():
    ((_, data),) = messages(WEBSOCKET_TEXT_FORMAT.encode_batch(batch_of([item(1, b"one"), item(2, "zwölf".encode())])))
    results = [json.loads(line) for line in data.decode().splitlines()]
    assert [each["Event-Id"] for each in results] == ["1", "2"]


@pytest.mark.parametrize("form", [WEBSOCKET_TEXT_FORMAT, WEBSOCKET_BINARY_FORMAT])
def test_heartbeat_is_encoded_as_pong(form):
    sign = create_command_event(HEARTBEAT_COMMAND, "sign")
    assert messages(form.encode_batch(batch_of([sign]))) == [(Opcode.PONG, b"")]
    kinds = [kind for kind, _ in messages(form.encode_batch(batch_of([item(1), sign])))]
    assert kinds == [Opcode.TEXT if form is WEBSOCKET_TEXT_FORMAT else Opcode.BINARY, Opcode.PONG]
