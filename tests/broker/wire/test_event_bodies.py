"""Tests for rejecting the event bodies that would break Ztreamy's Python client."""

from __future__ import annotations

import pytest
from hypothesis import given
from support.item_strategies import items

from triplewire.broker.wire.event_bodies import parse_json_body, validate_event_body
from triplewire.broker.wire.items import ZTREAMY_TEST_EVENT_SYNTAX, Item, ItemError, encode_event


def event_with_body(syntax, body):
    """Create an event with the given syntax and body."""
    return Item("e", "s", syntax, body)


def error_location(event):
    """Return the location of the error in an event's body, or "" if the body is valid."""
    try:
        validate_event_body(event)
    except ItemError as error:
        return error.location
    return ""


@pytest.mark.parametrize(
    ("syntax", "body"),
    [
        ("text/n3", b""),
        ("text/n3", b"<a> <b> <c> ."),
        ("text/n3", "@prefix : <http://ex/> . :a :b 'é', 1.5, [ :c ( :d ) ] .".encode()),
        ("text/n3", b"{ <a> <b> <c> } => { <a> <c> <b> } ."),
        ("Text/N3; charset=utf-8", b"<a> <b> <c> ."),
        ("application/json", b' {"a": [1, 1.5, null]}\r\n\r\n'),
        ("application/json", b'"\\ud800"'),
        ("application/ld+json", b'{"@context": "http://ex/context", "@id": "a"}'),
        ("text/turtle", b"<a"),
        ("application/xml", b"<a"),
        ("application/vnd.x+json", b"{"),
        ("text/plain", b"\xff"),
        (ZTREAMY_TEST_EVENT_SYNTAX, b"{"),
        ("ztreamy-command", b"Test-Connection"),
    ],
)
def test_event_body_is_accepted_unchanged_if_valid_or_of_a_media_type_that_is_not_checked(syntax, body):
    """Turtle is unchecked, because Ztreamy's client does not parse it."""
    value = event_with_body(syntax, body)
    wire = encode_event(value)
    validate_event_body(value)
    assert encode_event(value) is wire
    assert wire.endswith(b"\r\n\r\n" + body)


@pytest.mark.parametrize(
    ("syntax", "body", "why"),
    [
        ("text/n3", b"<a> <b>", "body: is not valid RDF in N3 syntax: "),
        ("text/n3", b"a:b <b> <c> .", "body: is not valid RDF in N3 syntax: "),
        ("text/n3", b"{ <a> <b> ?x } => { <a> <c> ?x } .", "body: is not valid RDF in N3 syntax: variables"),
        ("text/n3", b"<a> <b> '\xff' .", "body: is not valid RDF in N3 syntax: "),
        ("TEXT/N3 ;x=y", b"<a", "body: is not valid RDF in N3 syntax: "),
        ("application/json", b"", "body: is not JSON"),
        ("application/json; charset=utf-8", b"{", "body: is not JSON"),
        ("application/json", b"[NaN]", "body: is not JSON"),
        ("application/json", b"1e999", "body: is not JSON"),
        ("application/json", b"\xff", "body: byte 0 is not UTF-8"),
        ("application/json", b"[" * 101 + b"]" * 101, "body: the JSON is nested too deeply"),
        ("application/json", b"9" * 5000, "body: is not JSON"),
        ("application/ld+json", b"{", "body: is not JSON"),
    ],
)
def test_malformed_n3_or_json_event_body_is_rejected(syntax, body, why):
    with pytest.raises(ItemError, match=why) as caught:
        validate_event_body(event_with_body(syntax, body))
    assert len(str(caught.value).encode()) < 400


@pytest.mark.slow
@pytest.mark.parametrize("nested", [b"[<p> %b]", b"{%b}", b"(%b)", b"{%b <b> <c>}"])
def test_validating_a_deeply_nested_n3_body_does_not_crash(nested):
    before, after = (part * 100_000 for part in nested.split(b"%b"))
    assert error_location(event_with_body("text/n3", b"<a> <b> " + before + b"<c>" + after + b" .")) in {
        "",
        "body",
    }


def test_json_body_is_parsed_to_its_value():
    assert parse_json_body(b'{"a": [1, "\xc3\xa9"]} \r\n') == {"a": [1, "é"]}


@given(items())
def test_arbitrary_body_passes_or_raises_item_error(event):
    if event.syntax in {"text/n3", "application/json", "application/ld+json"}:
        assert error_location(event) in {"", "body"}
    else:
        assert error_location(event) == ""
