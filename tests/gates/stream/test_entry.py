"""Tests for batches of numbered events and their cached encodings."""

from __future__ import annotations

from support.stepped import ids, item

from triplewire.broker.wire.items import encode_event
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch


def batch_of(*numbers):
    return StreamEntryBatch("events", tuple(StreamEntry(number, item(f"e{number}"), 1.0) for number in numbers))


def test_batch_in_ztreamy_format_has_no_separator_between_events():
    batch = batch_of(1, 2)
    assert batch.ztreamy_format_bytes == encode_event(batch.entries[0].event) + encode_event(batch.entries[1].event)
    assert batch.ztreamy_format_bytes.startswith(b"Event-Id: e1\r\nSource-Id: src-1\r\nSyntax: text/turtle\r\n")
    assert batch.ztreamy_format_bytes.endswith(b"Body-Length: 13\r\n\r\n<a> <b> <c> .")


def test_ldjson_encoding_ends_every_line_with_crlf():
    lines = batch_of(1, 2).ldjson_bytes.split(b"\r\n")
    assert len(lines) == 3
    assert lines[2] == b""
    assert b'"e2"' in lines[1]


def test_batch_encodings_are_cached():
    batch = batch_of(1, 2)
    assert batch.ztreamy_format_bytes is batch.ztreamy_format_bytes
    assert batch.ldjson_bytes is batch.ldjson_bytes


def test_slicing_a_batch_after_an_event_number_returns_only_later_events():
    batch = batch_of(4, 5, 6)
    assert batch.slice_after_event_number(3) is batch
    assert ids(batch.slice_after_event_number(4)) == ["e5", "e6"]
    assert len(batch.slice_after_event_number(6)) == 0
    assert not batch.slice_after_event_number(6).slice_after_event_number(2)
    assert (batch.first_event_number, batch.last_event_number) == (4, 6)
