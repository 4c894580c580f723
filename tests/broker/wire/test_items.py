"""Tests for validating events and encoding them in Ztreamy's native format."""

from __future__ import annotations

from dataclasses import FrozenInstanceError, replace

import pytest
from hypothesis import given
from support.item_strategies import items

from triplewire.broker.errors import ProtocolError
from triplewire.broker.wire.items import (
    COMMAND_EVENT_SYNTAX,
    EVENT_FIELD_BY_HEADER_NAME,
    HEARTBEAT_COMMAND,
    STREAM_COMMAND_NAMES,
    ZTREAMY_TEST_EVENT_SYNTAX,
    Item,
    ItemError,
    create_command_event,
    encode_event,
    encode_event_headers,
)

FULL = Item(
    "e2",
    "src-1",
    "text/turtle",
    b"<a> <b> <c> .",
    application_id="app",
    aggregator_ids=("f2bf3339", "next"),
    event_type="T",
    timestamp="2026-01-01T00:00:00.000+00:00",
    headers=(("X-Foo", "bar:baz"), ("X-Bar", "")),
)
FULL_WIRE = (
    b"Event-Id: e2\r\n"
    b"Source-Id: src-1\r\n"
    b"Syntax: text/turtle\r\n"
    b"Application-Id: app\r\n"
    b"Aggregator-Ids: f2bf3339,next\r\n"
    b"Event-Type: T\r\n"
    b"Timestamp: 2026-01-01T00:00:00.000+00:00\r\n"
    b"X-Foo: bar:baz\r\n"
    b"X-Bar: \r\n"
    b"Body-Length: 13\r\n"
    b"\r\n"
    b"<a> <b> <c> ."
)
# Characters that would start a header, end the head or break a line in some parser, and surrogates.
FORBIDDEN_CHARACTERS = [
    "\r",
    "\n",
    "\r\n",
    "\0",
    "\x0b",
    "\x0c",
    "\x1c",
    "\x1e",
    "\x7f",
    "\x85",
    "\u2028",
    "\u2029",
    "\ud800",
    "\udfff",
]
FIELDS = ["event_id", "source_id", "syntax", "application_id", "event_type", "timestamp"]


def item(**fields):
    """Create a minimal event with the given fields."""
    return Item(**({"event_id": "e", "source_id": "s", "syntax": "text/plain"} | fields))


def test_event_headers_are_encoded_in_a_fixed_order_with_body_length_last():
    assert encode_event(FULL) == FULL_WIRE
    assert encode_event_headers(FULL) == FULL_WIRE[:-13]


def test_absent_optional_headers_are_not_encoded():
    assert encode_event(item()) == b"Event-Id: e\r\nSource-Id: s\r\nSyntax: text/plain\r\nBody-Length: 0\r\n\r\n"


def test_heartbeat_is_encoded_as_a_ztreamy_test_connection_command():
    keep_alive = create_command_event(HEARTBEAT_COMMAND, "id", timestamp="now")
    assert encode_event(keep_alive) == (
        b"Event-Id: id\r\nSource-Id: \r\nSyntax: ztreamy-command\r\nTimestamp: now\r\nBody-Length: 15\r\n\r\n"
        b"Test-Connection"
    )
    assert keep_alive.command == HEARTBEAT_COMMAND


def test_body_length_counts_bytes_and_body_is_unchanged():
    text = "<a> <b> 'é😀\r\n\r\n' .".encode()
    wire = encode_event(item(body=text, event_type="Årsta"))
    assert f"Body-Length: {len(text)}\r\n\r\n".encode() + text in wire
    assert "Event-Type: Årsta\r\n".encode() in wire
    assert encode_event(item(body=b"\xff\0")).endswith(b"Body-Length: 2\r\n\r\n\xff\0")


def test_encoding_is_cached_per_event():
    one = item(body=b"x" * 100)
    assert encode_event(one) is encode_event(one)
    relayed = replace(one, aggregator_ids=("here",))
    assert b"Aggregator-Ids: here\r\n" in encode_event(relayed)
    assert b"Aggregator-Ids" not in encode_event(one)


def test_events_are_immutable_and_compare_by_value():
    one, other = item(), item()
    encode_event(one)
    assert one == other
    assert hash(one) == hash(other)
    with pytest.raises(FrozenInstanceError):
        one.event_id = "x"
    assert "secret" not in repr(item(body=b"secret"))


@pytest.mark.parametrize("name", sorted(STREAM_COMMAND_NAMES))
def test_event_has_a_command_name_only_if_its_syntax_is_ztreamy_command(name):
    assert create_command_event(name, "id", "src").command == name
    assert FULL.command is None
    assert item(syntax=ZTREAMY_TEST_EVENT_SYNTAX, body=name.encode()).command is None


@pytest.mark.parametrize("name", ["Set-Compression", "test-connection", "Test-Connection\r\n", "Test-Connection ", ""])
def test_creating_an_event_for_an_unknown_ztreamy_command_is_rejected(name):
    """It would break every Ztreamy client."""
    with pytest.raises(ItemError, match="commands"):
        create_command_event(name, "id")


@pytest.mark.parametrize("field", FIELDS)
@pytest.mark.parametrize("unfit", FORBIDDEN_CHARACTERS, ids=ascii)
def test_event_header_value_with_a_line_break_or_control_character_is_rejected(field, unfit):
    for value in (f"{unfit}X-Evil: 1", f"a{unfit}X-Evil: 1", f"a{unfit}"):
        with pytest.raises(ItemError):
            item(**{field: value})


@pytest.mark.parametrize("unfit", [*FORBIDDEN_CHARACTERS, " ", ":", "\t"], ids=ascii)
def test_custom_header_with_characters_that_could_inject_another_header_is_rejected(unfit):
    with pytest.raises(ItemError, match="header name"):
        item(headers=((f"X{unfit}Y", "a"),))
    if unfit in FORBIDDEN_CHARACTERS:
        with pytest.raises(ItemError, match="X-Y: must not contain"):
            item(headers=(("X-Y", f"a{unfit}b"),))
        with pytest.raises(ItemError, match="Aggregator-Ids: must not contain"):
            item(aggregator_ids=("a", f"b{unfit}"))


@pytest.mark.parametrize(
    "value",
    [
        "a\tb",
        "a  b",
        "x | y",
        "| a |",
        "|",
        "a\xa0b",
        "é",
        "\ue000",
        "\u0378",
        "😀",
        ":",
        ",",
        "%0D%0A",
        "\\r\\n",
    ],
)
def test_event_header_values_with_inner_whitespace_punctuation_or_unicode_are_accepted(value):
    event = item(event_id=value, event_type=value, headers=(("X", value),))
    assert f"Event-Type: {value}\r\n".encode() in encode_event(event)


@pytest.mark.parametrize("value", [" a", "a ", "\ta", "a\t", " ", "a |  "])
def test_event_header_value_with_leading_or_trailing_whitespace_is_rejected(value):
    """Parsers strip it, so the event would change in transit."""
    with pytest.raises(ItemError, match="whitespace"):
        item(event_type=value)
    with pytest.raises(ItemError, match="whitespace"):
        item(headers=(("X", value),))
    with pytest.raises(ItemError, match="whitespace"):
        item(aggregator_ids=(value,))


@pytest.mark.parametrize("name", [*EVENT_FIELD_BY_HEADER_NAME, "Body"])
def test_custom_header_named_like_a_standard_header_is_rejected_in_any_letter_case(name):
    with pytest.raises(ItemError, match="can't be an extension"):
        item(headers=((name, "a"),))
    for variant in (name.lower(), name.upper(), name.swapcase()):
        with pytest.raises(ItemError, match=f"must be written {name}$"):
            item(headers=((variant, "a"),))


def test_repeated_extension_header_is_rejected():
    with pytest.raises(ItemError, match=r"X-A: .*once"):
        item(headers=(("X-A", "1"), ("X-A", "2")))
    assert item(headers=(("X-A", "1"), ("x-a", "2"))).headers == (("X-A", "1"), ("x-a", "2"))
    assert item(headers=(("Aggregator-Id", "1"),)).headers  # Only the plural is a standard header.


@pytest.mark.parametrize("ids", [("",), ("a", ""), ("a,b",), (",",)])
def test_empty_aggregator_id_or_one_with_comma_is_rejected(ids):
    with pytest.raises(ItemError, match="no comma"):
        item(aggregator_ids=ids)


def test_empty_event_id_is_rejected_and_empty_source_id_is_allowed_only_for_commands():
    with pytest.raises(ItemError, match=r"^Event-Id: must not be empty"):
        item(event_id="")
    for syntax in ("text/plain", ZTREAMY_TEST_EVENT_SYNTAX):
        with pytest.raises(ItemError, match=r"^Source-Id: must not be empty"):
            item(source_id="", syntax=syntax)
    assert item(source_id="", syntax=COMMAND_EVENT_SYNTAX, body=b"Test-Connection").source_id == ""


@pytest.mark.parametrize(
    "syntax",
    [
        "text/turtle",
        "application/ld+json",
        "application/vnd.a.b-c+xml",
        "text/plain;charset=utf-8",
        "text/plain ; charset=utf-8; x=y",
        'text/plain; x="a;b\\"c"',
        "TEXT/N3",
        ZTREAMY_TEST_EVENT_SYNTAX,
    ],
)
def test_valid_media_type_is_accepted_in_the_event_syntax_header(syntax):
    assert item(syntax=syntax).syntax == syntax


@pytest.mark.parametrize(
    "syntax",
    [
        "",
        "turtle",
        "text/",
        "/turtle",
        "text//turtle",
        "text/turtle/x",
        "te xt/turtle",
        "text /turtle",
        "text/turtle;",
        "text/turtle; charset",
        "text/turtle; charset=",
        'text/turtle; x="',
        "text/turtle, text/n3",
        "text/türtle",
        "*/*",
        "Ztreamy-Command",
        "ztreamy-command; x=y",
        "ztreamy-tests",
        "text/turtle\n",
    ],
)
def test_malformed_media_type_in_the_event_syntax_header_is_rejected(syntax):
    with pytest.raises(ItemError, match=r"^Syntax: "):
        item(syntax=syntax)


def test_pathological_media_types_are_rejected_without_regex_backtracking_blowup():
    for evil in ("a/a" + ";a=a" * 4000 + ";", "a/a" + " " * 16000, 'a/a;a="' + "\\\\" * 8000, "a" * 16000):
        with pytest.raises(ItemError):
            item(syntax=evil)


def test_invalid_event_error_names_the_faulty_header_and_stays_short():
    with pytest.raises(ProtocolError) as caught:
        item(event_type="x" * 10_000 + "\n")
    error = caught.value
    assert isinstance(error, ItemError)
    assert error.location == "Event-Type"
    assert str(error) == f"Event-Type: {error.problem}"
    assert len(str(error)) < 200
    assert str(error.with_location("item 3")) == f"item 3, Event-Type: {error.problem}"


@given(items())
def test_no_valid_event_can_end_its_head_early(item):
    head, _, body = encode_event(item).partition(b"\r\n\r\n")
    assert body == item.body
    lines = head.decode().splitlines()
    assert len(lines) == len(item.lines()) + 1
    assert lines[-1] == f"Body-Length: {len(item.body)}"
