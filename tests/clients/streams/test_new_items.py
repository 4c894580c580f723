import datetime as dt

import pytest

from triplewire.broker.wire.items import ItemError
from triplewire.clients.streams import new_item


def test_new_item_has_unique_id_and_current_timestamp():
    before = dt.datetime.now(dt.UTC)
    one, two = (new_item("s", "text/turtle", b"", event_type="T", headers=[("X-A", "b")]) for _ in "ab")

    assert one.event_id != two.event_id
    assert (one.source_id, one.syntax, one.event_type, one.headers) == (
        "s",
        "text/turtle",
        "T",
        (("X-A", "b"),),
    )
    stamp = dt.datetime.fromisoformat(one.timestamp)
    assert before - dt.timedelta(milliseconds=1) <= stamp <= dt.datetime.now(dt.UTC)
    assert len(one.timestamp.partition(".")[2]) == len("000+00:00")


def test_new_item_rejects_invalid_header_value():
    with pytest.raises(ItemError, match="Source-Id"):
        new_item("a\r\nX: y", "text/turtle", b"")
