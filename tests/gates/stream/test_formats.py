"""Tests for encoding a batch in each wire format."""

from __future__ import annotations

import json

from tests.gates.stream.serving import item
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, create_command_event
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.formats import LDJSON_FORMAT, SSE_FORMAT, ZTREAMY_WIRE_FORMAT

ITEMS = [item("1", b"two\r\nlines"), create_command_event(HEARTBEAT_COMMAND, "alive"), item("é", b"\xff")]
BATCH = StreamEntryBatch("events", tuple(StreamEntry(n, each, 0.0) for n, each in enumerate(ITEMS, 1)))


def test_batch_encoded_in_ztreamy_format_parses_back_into_the_same_events():
    assert EventReader().feed(ZTREAMY_WIRE_FORMAT.encode_batch(BATCH)) == ITEMS


def test_ldjson_format_has_one_crlf_line_per_event():
    *lines, rest = LDJSON_FORMAT.encode_batch(BATCH).split(b"\r\n")
    assert [json.loads(line)["Event-Id"] for line in lines] == ["1", "alive", "é"]
    assert rest == b""


def test_sse_format_gives_each_event_its_id_and_encodes_heartbeats_as_comments():
    first, alive, last, rest = SSE_FORMAT.encode_batch(BATCH).decode().split("\n\n")
    assert first.startswith("id: 1\ndata: {")
    assert json.loads(first.split("data: ")[1])["Body"] == "two\r\nlines"
    assert alive == ":"
    assert last.startswith("id: é\n")
    assert rest == ""
