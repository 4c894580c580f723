"""Splitting of result changes into output events."""

from __future__ import annotations

from collections import Counter

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import BindingsDelta, Notification
from triplewire.broker.wire.subscribe import decode_broker_message
from triplewire.gates.connectors.events import OutputEvent, QueryResultsChange, split_change_by_key_and_size

ROOM, HALL = NamedNode("urn:room"), NamedNode("urn:hall")


def change(added, removed=(), *, sequence=1):
    delta = BindingsDelta(("room", "t"), Counter(added), Counter(removed))
    return QueryResultsChange.from_notification(Notification("s", None, sequence, delta))


def read(part, sequence=7):
    return decode_broker_message(part.encode_body(("room", "t"), "sepa://subscription/1", sequence))


def test_event_body_equals_the_websocket_notification():
    row, open_ = (ROOM, Literal('თბილი "21"\n')), (HALL, None)
    (part,) = split_change_by_key_and_size(change({row: 2}, {open_: 1}), "", 1000)
    notification = read(part)
    assert (notification.spuid, notification.sequence) == ("sepa://subscription/1", 7)
    assert notification.delta == BindingsDelta(("room", "t"), Counter({row: 2}), Counter({open_: 1}))
    assert part.cloud_event_type == "triplewire.changed"


def test_result_change_is_split_into_one_message_per_value_of_the_key_variable():
    old, new, other, none = (
        (ROOM, Literal("1")),
        (ROOM, Literal("2")),
        (HALL, Literal("1")),
        (None, Literal("1")),
    )
    part_by_key = {
        part.partition_key: part
        for part in split_change_by_key_and_size(change([new, other, none], [old]), "room", 1000)
    }
    assert {key: part.cloud_event_type for key, part in part_by_key.items()} == {
        "urn:room": "triplewire.changed",
        "urn:hall": "triplewire.added",
        None: "triplewire.added",
    }
    assert read(part_by_key["urn:room"]).delta == BindingsDelta(("room", "t"), Counter([new]), Counter([old]))


def test_large_change_is_split_into_messages_within_the_size_limit():
    rows = [(ROOM, Literal("ü" * length)) for length in (1, 500, 20, 20, 20)]
    gone = [(HALL, Literal(str(number))) for number in range(30)]
    messages = [*split_change_by_key_and_size(change(rows, gone), "", 400)]
    sizes = [sum(len(row.encode()) for row in (*part.added, *part.removed)) for part in messages]
    assert [size for size in sizes if size > 400] == [max(sizes)]
    assert sum((read(part).delta.added for part in messages), Counter()) == Counter(rows)
    assert sum((read(part).delta.removed for part in messages), Counter()) == Counter(gone)
    assert messages[0].cloud_event_type == "triplewire.removed"


def test_empty_initial_results_produce_one_message():
    (part,) = split_change_by_key_and_size(change([], sequence=0), "room", 1000)
    assert not read(part).delta


def test_event_has_cloudevents_attributes_with_optional_partition_key():
    event = OutputEvent(3, "run-3", "triplewire.added", "2026-05-04T12:00:00.000Z", None, b"{}")
    attributes = event.build_cloud_event_attributes("/outputs/a")
    assert attributes == {
        "specversion": "1.0",
        "id": "run-3",
        "source": "/outputs/a",
        "type": "triplewire.added",
        "time": "2026-05-04T12:00:00.000Z",
    }
    assert event._replace(partition_key="k").build_cloud_event_attributes("/outputs/a") == {
        **attributes,
        "partitionkey": "k",
    }
