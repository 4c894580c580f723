"""Tests for the incremental parser of Ztreamy's native event format."""

from __future__ import annotations

import sys
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.item_strategies import nearly_items, random_chunks, streams

from triplewire.broker.wire import event_reader
from triplewire.broker.wire.event_reader import EventReader, parse_event_headers
from triplewire.broker.wire.items import (
    EVENT_FIELD_BY_HEADER_NAME,
    PUBLISHED_EVENT_SIZE_LIMITS,
    STREAM_COMMAND_NAMES,
    EventSizeLimits,
    Item,
    ItemError,
    encode_event,
)

FIRST = b"Event-Id: e1\r\nSource-Id: s\r\nSyntax: text/plain\r\nBody-Length: 1\r\n\r\na"
HEAD = "Event-Id: e\r\nSource-Id: s\r\nSyntax: text/plain\r\n"
LIMITS = EventSizeLimits(max_header_bytes=100, max_header_count=5, max_body_bytes=20)


def feed_chunks(parts, limits=PUBLISHED_EVENT_SIZE_LIMITS):
    """Feed chunks to a reader, and return the events and the final error message, if any."""
    reader, items = EventReader(limits), []
    try:
        for part in parts:
            items += reader.feed(part)
        items += reader.finish()
    except ItemError as error:
        return items, str(error)
    return items, None


def single_bytes(data):
    """Split data into chunks of one byte."""
    return [data[place : place + 1] for place in range(len(data))]


def read(data, limits=PUBLISHED_EVENT_SIZE_LIMITS):
    """Parse data both whole and byte by byte, check that the results agree, and return them."""
    whole = feed_chunks([data], limits)
    assert feed_chunks(single_bytes(data), limits) == whole
    return whole


def read_single_event(data):
    """Parse data that must contain exactly one valid event, and return it."""
    items, error = read(data)
    assert error is None
    assert len(items) == 1
    return items[0]


def read_invalid(data, limits=PUBLISHED_EVENT_SIZE_LIMITS):
    """Parse data that must be invalid, and return the preceding events and the error message."""
    items, error = read(data, limits)
    assert error is not None
    return items, error


def test_event_with_all_standard_headers_is_parsed_into_its_fields_and_body():
    item = read_single_event(
        b"Event-Id: e2\r\nSource-Id: src-1\r\nSyntax: text/turtle\r\nApplication-Id: app\r\n"
        b"Aggregator-Ids: f2bf3339,next\r\nEvent-Type: T\r\nTimestamp: 2026-01-01T00:00:00.000+00:00\r\n"
        b"X-Foo: bar:baz\r\nBody-Length: 13\r\n\r\n<a> <b> <c> ."
    )
    assert item == Item(
        "e2",
        "src-1",
        "text/turtle",
        b"<a> <b> <c> .",
        application_id="app",
        aggregator_ids=("f2bf3339", "next"),
        event_type="T",
        timestamp="2026-01-01T00:00:00.000+00:00",
        headers=(("X-Foo", "bar:baz"),),
    )


def test_headers_may_come_in_any_order():
    item = read_single_event(
        b"Body-Length: 1\r\nX: 1\r\nSyntax: a/b\r\nTimestamp: t\r\nSource-Id: s\r\nEvent-Id: e\r\n\r\nx"
    )
    assert item == Item("e", "s", "a/b", b"x", timestamp="t", headers=(("X", "1"),))


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("Event-Type:T", {"event_type": "T"}),
        ("Event-Type: \t T \t", {"event_type": "T"}),
        ("Event-Type:", {"event_type": ""}),
        ("Event-Type: a:b: c", {"event_type": "a:b: c"}),
        ("Event-Type: Årsta 😀", {"event_type": "Årsta 😀"}),
        ("Timestamp: yesterday", {"timestamp": "yesterday"}),
        ("Aggregator-Ids: a, b", {"aggregator_ids": ("a", " b")}),
        ("Aggregator-Ids: ", {"aggregator_ids": ()}),
        ("Aggregator-Ids: ,own", {"aggregator_ids": ("own",)}),
        ("Aggregator-Id: a", {"headers": (("Aggregator-Id", "a"),)}),
        ("X: 1\r\nY: 2\r\nX: 3", {"headers": (("X", "3"), ("Y", "2"))}),
        ("X:", {"headers": (("X", ""),)}),
        ("Body-Length: 000", {}),
    ],
)
def test_event_with_empty_padded_non_ascii_or_repeated_custom_headers_is_accepted(line, expected):
    assert read_single_event(f"{HEAD}{line}\r\n\r\n".encode()) == Item("e", "s", "text/plain", **expected)


def test_missing_body_length_means_empty_body():
    items, error = read(HEAD.encode() + b"\r\n" + FIRST)
    assert error is None
    assert [item.body for item in items] == [b"", b"a"]


def test_bare_lf_line_endings_are_accepted():
    lines = HEAD.replace("\r\n", "\n")
    assert read_single_event(f"{lines}Body-Length: 4\n\n\r\n\r\n".encode()).body == b"\r\n\r\n"
    assert read_single_event(f"{HEAD}Body-Length: 2\n\r\n\n\n".encode()).body == b"\n\n"
    assert read_single_event(f"{lines}Body-Length: 1\r\n\n\n".encode()).body == b"\n"


@pytest.mark.parametrize("name", sorted(STREAM_COMMAND_NAMES))
def test_ztreamy_command_event_with_an_empty_source_id_is_accepted(name):
    data = f"Event-Id: e\r\nSource-Id: \r\nSyntax: ztreamy-command\r\nBody-Length: {len(name)}\r\n\r\n{name}"
    assert read_single_event(data.encode()).command == name


def test_empty_input_has_no_events():
    assert read(b"") == ([], None)


@pytest.mark.parametrize(
    ("data", "why"),
    [
        ("Source-Id: s\r\nSyntax: a/b\r\n\r\n", "Event-Id: is missing"),
        ("Event-Id: e\r\nSyntax: a/b\r\n\r\n", "Source-Id: is missing"),
        ("Event-Id: e\r\nSource-Id: s\r\n\r\n", "Syntax: is missing"),
        ("event-id: e\r\nSource-Id: s\r\nSyntax: a/b\r\n\r\n", "case-sensitive, and there is 'event-id'"),
        ("Event-Id: \r\nSource-Id: s\r\nSyntax: a/b\r\n\r\n", "Event-Id: must not be empty"),
        ("Event-Id: e\r\nSource-Id: \r\nSyntax: a/b\r\n\r\n", "Source-Id: must not be empty"),
        ("Event-Id: e\r\nSource-Id: s\r\nSyntax: turtle\r\n\r\n", "Syntax: must be a media type"),
        (
            "Event-Id: e\r\nSource-Id: s\r\nSyntax: ztreamy-command\r\nBody-Length: 15\r\n\r\nSet-Compression",
            "one of the commands",
        ),
        ("Event-Id: e\r\nSource-Id: s\r\nSyntax: ztreamy-command\r\n\r\n", "one of the commands"),
        (f"{HEAD}event-type: T\r\n\r\n", "must be written Event-Type"),
        (f"{HEAD}body-length: 3\r\n\r\n", "must be written Body-Length"),
        (f"{HEAD}Body: x\r\n\r\n", "Body: can't be an extension"),
        (f"{HEAD}BODY: x\r\n\r\n", "must be written Body"),
        (f"{HEAD}Event-Id: e\r\n\r\n", "Event-Id: must appear only once"),
        (f"{HEAD}Body-Length: 0\r\nBody-Length: 0\r\n\r\n", "Body-Length: must appear only once"),
        (f"{HEAD}Event-Type\r\n\r\n", "Event-Type: must be followed by a colon"),
        (f"{HEAD}X-Foo\r\n\r\n", "has no colon"),
        (f"{HEAD}: x\r\n\r\n", "'' is not a valid"),
        (f"{HEAD}X Foo: x\r\n\r\n", "'X Foo' is not a valid"),
        (f"{HEAD}Event-Type : x\r\n\r\n", "'Event-Type ' is not a valid"),
        (f"{HEAD} folded: x\r\n\r\n", "' folded' is not a valid"),
        (f"{HEAD}X: a\rb\r\n\r\n", "X: must not contain '\\r'"),
        (f"{HEAD}X: a\r\r\n\r\n", "X: must not contain '\\r'"),
        (f"{HEAD}X: a\0b\r\n\r\n", "X: must not contain '\\x00'"),
        (f"{HEAD}X: a\u2028b\r\n\r\n", "X: must not contain '\\u2028'"),
        (f"{HEAD}Body-Length: \r\n\r\n", "must be a number of bytes"),
        (f"{HEAD}Body-Length: -1\r\n\r\n", "must be a number of bytes"),
        (f"{HEAD}Body-Length: +1\r\n\r\n", "must be a number of bytes"),
        (f"{HEAD}Body-Length: 1.0\r\n\r\n", "must be a number of bytes"),
        (f"{HEAD}Body-Length: 0x1\r\n\r\n", "must be a number of bytes"),
        (f"{HEAD}Body-Length: 1_0\r\n\r\n", "must be a number of bytes"),
        (f"{HEAD}Body-Length: ٣\r\n\r\n", "must be a number of bytes"),
        (f"{HEAD}Body-Length: {'9' * 19}\r\n\r\n", "must be a number of bytes"),
        (f"{HEAD}Body-Length: {'9' * 18}\r\n\r\n", "16777216"),
        (f"{HEAD}Body-Length: 3\r\n\r\nab", "1 bytes of 3 are missing"),
        (HEAD, "empty line"),
        ("Event-Id", "empty line"),
        ("\r\n", "an empty line"),
        ("\n", "an empty line"),
        (f"\r\n{HEAD}\r\n", "an empty line"),
    ],
)
def test_invalid_event_is_rejected_with_its_number_and_offset(data, why):
    items, error = read_invalid(data.encode())
    assert not items
    assert why in error
    assert error.startswith("event 1 at byte 0, ")
    items, behind = read_invalid(FIRST + data.encode())
    assert [item.event_id for item in items] == ["e1"]
    assert behind == error.replace("event 1 at byte 0", f"event 2 at byte {len(FIRST)}")


def test_headers_must_be_utf8_but_body_may_be_binary():
    assert "byte 50 is not UTF-8" in read_invalid(HEAD.encode() + b"X: \xff\r\n\r\n")[1]
    assert "is not UTF-8" in read_invalid(HEAD.encode() + b"X: \xed\xa0\x80\r\n\r\n")[1]  # a surrogate
    assert read_single_event(HEAD.encode() + b"Body-Length: 3\r\n\r\n\xed\xa0\x80").body == b"\xed\xa0\x80"


@pytest.mark.parametrize("between", [b"\r\n", b"\n", b"\r\n\r\n"])
def test_empty_line_between_or_after_events_is_rejected(between):
    """It would break Ztreamy's clients."""
    items, error = read_invalid(FIRST + between + FIRST)
    assert len(items) == 1
    assert "an empty line" in error
    assert len(read_invalid(FIRST + between)[0]) == 1


def test_trailing_bytes_are_rejected_at_end_of_input():
    for rest in (b" ", b"\r", b"E", b"\0"):
        reader = EventReader()
        assert len(reader.feed(FIRST + rest)) == 1
        with pytest.raises(ItemError, match="empty line"):
            reader.finish()


def test_reader_keeps_raising_after_an_error():
    reader = EventReader()
    with pytest.raises(ItemError) as first:
        reader.feed(b"\r\n")
    for again in (lambda: reader.feed(FIRST), lambda: reader.feed(b""), reader.finish, reader.finish):
        with pytest.raises(ItemError) as caught:
            again()
        assert str(caught.value) == str(first.value) == str(reader.error)


def test_valid_events_before_an_invalid_one_are_returned_before_the_error_is_raised():
    reader = EventReader()
    assert reader.error is None
    assert len(reader.feed(FIRST + FIRST + b"\r\n")) == 2
    assert "event 3" in str(reader.error)
    with pytest.raises(ItemError, match="event 3"):
        reader.finish()


def test_event_with_too_long_or_too_many_headers_is_rejected():
    fits = HEAD + "X: " + "x" * (LIMITS.max_header_bytes - len(HEAD) - 7) + "\r\n\r\n"
    assert len(fits) == LIMITS.max_header_bytes
    assert read(fits.encode(), LIMITS)[1] is None
    assert "longer than 100 bytes" in read_invalid(fits.replace("X: ", "X: x").encode(), LIMITS)[1]
    with pytest.raises(ItemError, match="longer than 100 bytes"):
        EventReader(LIMITS).feed(b"x" * 100)
    many = "A: 1\r\nB: 2\r\n"
    assert read(f"{HEAD}{many}\r\n".encode(), LIMITS)[1] is None
    assert "more than 5" in read_invalid(f"{HEAD}{many}C: 3\r\n\r\n".encode(), LIMITS)[1]


def test_oversized_body_is_rejected_by_its_declared_length():
    items, error = read(f"{HEAD}Body-Length: 20\r\n\r\n{'x' * 20}".encode(), LIMITS)
    assert [item.body for item in items] == [b"x" * 20]
    assert error is None
    with pytest.raises(ItemError, match=r"Body-Length: 21 bytes.* 20"):
        EventReader(LIMITS).feed(f"{HEAD}Body-Length: 21\r\n\r\n".encode())


def test_large_body_fed_in_many_chunks_is_buffered_in_at_most_twice_its_size():
    reader = EventReader()
    body = bytes(range(256)) * 4096
    reader.feed(f"{HEAD}Body-Length: {len(body)}\r\n\r\n".encode())
    items = []
    for place in range(0, len(body), 64):
        items += reader.feed(body[place : place + 64])
        assert sys.getsizeof(reader._partial_body) <= 2 * len(body)
    assert [item.body for item in items] == [body]
    assert reader.finish() == []


def test_event_headers_fed_byte_by_byte_are_scanned_in_linear_time(monkeypatch):
    pattern = Mock(wraps=event_reader._END_OF_HEADERS_PATTERN)
    monkeypatch.setattr(event_reader, "_END_OF_HEADERS_PATTERN", pattern)
    limits = EventSizeLimits(max_header_bytes=2000)
    reader = EventReader(limits)
    for place in range(limits.max_header_bytes - 1):
        reader.feed(b"a\n"[place % 2 :][:1])
    with pytest.raises(ItemError, match="longer than 2000 bytes"):
        reader.feed(b"a")
    scanned_bytes = sum(len(data[start:end]) for (data, start, end), _ in pattern.search.call_args_list)
    assert limits.max_header_bytes <= scanned_bytes <= 3 * limits.max_header_bytes


def test_parsing_event_headers_returns_their_fields_and_the_header_and_body_lengths():
    head = parse_event_headers(f"{HEAD}Body-Length: 7\r\n\r\n".encode(), PUBLISHED_EVENT_SIZE_LIMITS)
    assert head.event_constructor_kwargs == {"event_id": "e", "source_id": "s", "syntax": "text/plain"}
    assert (head.headers_length, head.body_length) == (len(HEAD) + 18, 7)
    assert set(EVENT_FIELD_BY_HEADER_NAME.values()) > set(head.event_constructor_kwargs)


def test_invalid_events_of_known_length_are_skipped_and_reported_to_the_on_invalid_callback():
    unfit = [
        b"Event-Id: x\r\nSource-Id: s\r\nSyntax: turtle\r\nBody-Length: 2\r\n\r\n\r\n",
        b"event-id: x\r\nSource-Id: s\r\nSyntax: a/b\r\nBody-Length: 2\r\n\r\nab",
        b"Event-Id: x\r\nSource-Id: s\r\nSyntax: ztreamy-command\r\nBody-Length: 15\r\n\r\nSet-Compression",
    ]
    data = FIRST + b"".join(each + FIRST for each in unfit)
    for parts in ([data], single_bytes(data)):
        reported = []
        reader = EventReader(on_invalid=reported.append)
        assert [item.event_id for part in parts for item in reader.feed(part)] == ["e1"] * 4
        assert reader.finish() == []
        assert [error.location for error in reported] == [
            f"event 2 at byte {len(FIRST)}, Syntax",
            f"event 4 at byte {2 * len(FIRST) + len(unfit[0])}, Event-Id",
            f"event 6 at byte {3 * len(FIRST) + len(unfit[0] + unfit[1])}, body",
        ]
    reader = EventReader(on_invalid=reported.append)
    with pytest.raises(ItemError, match="once"):
        reader.feed(b"Syntax: a/b\r\n" + FIRST)
    assert len(reported) == 3


@given(streams)
def test_events_round_trip_through_native_format(items):
    assert read(b"".join(map(encode_event, items))) == (items, None)


@given(st.data(), streams)
def test_parsed_events_are_independent_of_chunking(data, items):
    wire = b"".join(map(encode_event, items))
    assert feed_chunks(data.draw(random_chunks(wire))) == (items, None)


@given(st.data(), nearly_items)
def test_parse_error_is_independent_of_chunking(data, wire):
    assert feed_chunks(data.draw(random_chunks(wire)), LIMITS) == read(wire, LIMITS)
