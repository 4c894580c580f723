"""Tests of reading files of stream events."""

from __future__ import annotations

import pytest
from support.record_lines import lines_in
from support.tables import literals, mapping_of, read_source_rows

from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.execution.execution import apply_mapping_rules, build_quad_records
from triplewire.clients.historic.plan import MappingSource, SourceFieldReference
from triplewire.clients.historic.sources import items
from triplewire.clients.historic.sources.sources import open_source_table

JSON_EVENT = Item(
    "e1",
    "src",
    "application/json",
    b'{"temperature": 21.5, "tags": ["a", "b"]}',
    application_id="app",
    aggregator_ids=("one", "two"),
    event_type="Reading",
    timestamp="2026-01-01T00:00:00Z",
    headers=(("X-Foo", "bar"),),
)
TEXT_EVENT = Item("e2", "src", "text/plain", "21 \u00b0C\n".encode())
INVALID_EVENT = b"Event-Id: e4\r\nSource-Id: src\r\nSyntax: nonsense\r\nBody-Length: 2\r\n\r\nab"
BINARY_EVENT = Item("e3", "src", "application/octet-stream", b"\xff\xfe")


def test_events_in_a_file_become_rows_and_invalid_events_get_a_rejection_reason(spark, tmp_path):
    wire = b"".join(map(encode_event, (JSON_EVENT, TEXT_EVENT, BINARY_EVENT)))
    (tmp_path / "a.items").write_bytes(wire + INVALID_EVENT + encode_event(JSON_EVENT))
    (tmp_path / "b.items").write_bytes(encode_event(TEXT_EVENT) + b"no item at all\r\n\r\n")
    (tmp_path / "c.items").write_bytes(encode_event(JSON_EVENT)[:-5])
    (tmp_path / "d.items").write_bytes(b"")
    rows = read_source_rows(spark, tmp_path, "items")
    assert [(row.file[0], row.line, row.fault, row.row and row.row["event_id"]) for row in rows] == [
        ("a", 1, None, "e1"),
        ("a", 2, None, "e2"),
        ("a", 3, "bad encoding", None),
        ("a", 4, "bad line", None),
        ("a", 5, None, "e1"),
        ("b", 1, None, "e2"),
        ("b", 2, "bad line", None),
        ("c", 1, "bad line", None),
    ]
    assert rows[0].row == {
        "event_id": "e1",
        "source_id": "src",
        "application_id": "app",
        "event_type": "Reading",
        "syntax": "application/json",
        "timestamp": "2026-01-01T00:00:00Z",
        "aggregator_ids": "one,two",
        "body": JSON_EVENT.body.decode(),
        "json": {"temperature": 21.5, "tags": ["a", "b"]},
    }
    assert (rows[1].row["body"], rows[1].row["json"], rows[1].row["aggregator_ids"]) == (
        "21 \u00b0C\n",
        None,
        None,
    )
    assert "Syntax" in rows[3].raw
    assert rows[2].raw == "Event-Id: e3"


def test_mapping_can_reference_members_of_json_body(spark, tmp_path):
    (tmp_path / "a.items").write_bytes(encode_event(JSON_EVENT) + encode_event(TEXT_EVENT))
    rules = literals(
        SourceFieldReference("t", ("json", "temperature")),
        SourceFieldReference("tag", ("json", "tags", None)),
        "event_type",
        subject=("http://e/", SourceFieldReference("event_id")),
    )
    mapping = mapping_of(tmp_path / "a.items", "items", *rules)
    produced = lines_in(build_quad_records(apply_mapping_rules(open_source_table(spark, mapping.sources[0]), mapping)))
    assert set(produced) == {
        '<http://e/e1> <urn:t> "2.15E1"^^<http://www.w3.org/2001/XMLSchema#double> .',
        '<http://e/e1> <urn:tag> "a" .',
        '<http://e/e1> <urn:tag> "b" .',
        '<http://e/e1> <urn:event_type> "Reading" .',
    }


def test_events_keep_file_order_across_chunk_boundaries(monkeypatch):
    monkeypatch.setattr(items, "_PARSE_CHUNK_BYTES", 7)
    wire = b"".join(map(encode_event, (JSON_EVENT, TEXT_EVENT, JSON_EVENT)))
    assert [row["event_id"] for row in items._parse_events(memoryview(wire))] == ["e1", "e2", "e1"]


@pytest.mark.parametrize("chunk_bytes", [7, 1000])
def test_invalid_events_keep_their_position_among_valid_events(monkeypatch, chunk_bytes):
    monkeypatch.setattr(items, "_PARSE_CHUNK_BYTES", chunk_bytes)
    wire = INVALID_EVENT + encode_event(TEXT_EVENT) + INVALID_EVENT * 2
    rows = items._parse_events(memoryview(wire))
    assert [row.get("fault") for row in rows] == ["bad line", None, "bad line", "bad line"]


def test_missing_event_file_raises_source_error(spark, tmp_path):
    with pytest.raises(SourceError, match="none"):
        open_source_table(spark, MappingSource("s", str(tmp_path / "none"), "items"))
