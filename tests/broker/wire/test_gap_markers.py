"""Tests for creating and parsing gap markers."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.gap_markers import (
    GAP_EVENT_TYPE,
    MissingEvents,
    create_gap_marker,
    parse_gap_marker,
)
from triplewire.broker.wire.items import Item, encode_event

MISSING = MissingEvents("0011223344556677", "client-1", 7, 9)


def test_missing_events_notice_is_encoded_as_a_json_event_with_the_missing_range():
    wire = encode_event(create_gap_marker(MISSING, "stream-1"))
    head, _, body = wire.partition(b"\r\n\r\n")
    assert head.split(b"\r\n")[:-1] == [
        b"Event-Id: gap-0011223344556677-7-9",
        b"Source-Id: stream-1",
        b"Syntax: application/json",
        b"Event-Type: Triplewire-Gap",
    ]
    assert json.loads(body) == {"gap": {"chain": "0011223344556677", "publisher": "client-1", "first": 7, "last": 9}}


@given(st.text("0123456789abcdef", min_size=1), st.text(), st.integers(1), st.integers(0))
def test_gap_marker_round_trips(chain, publisher, first, more):
    missing = MissingEvents(chain, publisher, first, first + more)
    assert parse_gap_marker(create_gap_marker(missing, "s")) == missing
    assert parse_gap_marker(EventReader().feed(encode_event(create_gap_marker(missing, "s")))[0]) == missing


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"{",
        b"[]",
        b'{"gap": 1}',
        b'{"gap": {}}',
        b'{"gap": {"chain": "", "publisher": "", "first": 1, "last": 1}}',
        b'{"gap": {"chain": 1, "publisher": "", "first": 1, "last": 1}}',
        b'{"gap": {"chain": "a", "publisher": null, "first": 1, "last": 1}}',
        b'{"gap": {"chain": "a", "publisher": "", "first": true, "last": 1}}',
        b'{"gap": {"chain": "a", "publisher": "", "first": 0, "last": 1}}',
        b'{"gap": {"chain": "a", "publisher": "", "first": 2, "last": 1}}',
        b'{"gap": {"chain": "a", "publisher": "", "first": 1, "last": 1.0}}',
        b'{"gap": {"chain": "a", "publisher": "", "first": 1, "last": 1}, "x": "' + b"y" * 4096 + b'"}',
        b"\xff",
        b"[" * 4000,
    ],
)
def test_event_with_a_malformed_body_is_not_recognized_as_a_missing_events_notice(body):
    """Any publisher can use the marker's event type."""
    assert parse_gap_marker(Item("e", "s", "application/json", body, event_type=GAP_EVENT_TYPE)) is None


def test_missing_events_notice_is_recognized_only_with_its_event_type_and_json_media_type():
    body = create_gap_marker(MISSING, "s").body
    assert parse_gap_marker(Item("e", "s", "application/json", body)) is None
    assert parse_gap_marker(Item("e", "s", "text/plain", body, event_type=GAP_EVENT_TYPE)) is None
