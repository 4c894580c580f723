"""Tests for creating and parsing gap markers."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.wire.gap_items import GAP, Missing, gap_item, missing_of
from triplewire.broker.wire.item_reader import ItemReader
from triplewire.broker.wire.items import Item, encode_item

MISSING = Missing("0011223344556677", "client-1", 7, 9)


def test_gap_marker_has_documented_wire_format():
    wire = encode_item(gap_item(MISSING, "stream-1"))
    head, _, body = wire.partition(b"\r\n\r\n")
    assert head.split(b"\r\n")[:-1] == [
        b"Event-Id: gap-0011223344556677-7-9",
        b"Source-Id: stream-1",
        b"Syntax: application/json",
        b"Event-Type: Triplewire-Gap",
    ]
    assert json.loads(body) == {
        "gap": {"chain": "0011223344556677", "publisher": "client-1", "first": 7, "last": 9}
    }


@given(st.text("0123456789abcdef", min_size=1), st.text(), st.integers(1), st.integers(0))
def test_gap_marker_round_trips(chain, publisher, first, more):
    missing = Missing(chain, publisher, first, first + more)
    assert missing_of(gap_item(missing, "s")) == missing
    assert missing_of(ItemReader().feed(encode_item(gap_item(missing, "s")))[0]) == missing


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
def test_invalid_marker_body_is_not_a_gap_marker(body):
    """Any publisher can use the marker's event type."""
    assert missing_of(Item("e", "s", "application/json", body, event_type=GAP)) is None


def test_gap_marker_requires_both_event_type_and_syntax():
    body = gap_item(MISSING, "s").body
    assert missing_of(Item("e", "s", "application/json", body)) is None
    assert missing_of(Item("e", "s", "text/plain", body, event_type=GAP)) is None
