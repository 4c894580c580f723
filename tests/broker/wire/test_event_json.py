"""Tests for encoding and decoding events as JSON and as line-delimited JSON."""

from __future__ import annotations

import json
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.item_strategies import bodies, items, random_chunks, syntaxes

from triplewire.broker.wire.event_json import (
    JsonLinesReader,
    decode_json_events,
    encode_event_as_json,
    encode_events_as_json_array,
    encode_events_as_json_lines,
)
from triplewire.broker.wire.items import (
    COMMAND_EVENT_SYNTAX,
    EVENT_FIELD_BY_HEADER_NAME,
    PUBLISHED_EVENT_SIZE_LIMITS,
    EventSizeLimits,
    Item,
    ItemError,
    encode_event_headers,
)

ITEM = Item(
    "e2",
    "src-1",
    "text/turtle",
    "<a> <b> 'é\r\n'.".encode(),
    application_id="app",
    aggregator_ids=("f2bf3339", "next"),
    event_type="T",
    timestamp="2026-01-01T00:00:00.000+00:00",
    headers=(("X-Foo", "bar:baz"),),
)
GOLDEN = (
    b'{"Event-Id":"e2","Source-Id":"src-1","Syntax":"text/turtle","Application-Id":"app",'
    b'"Aggregator-Ids":["f2bf3339","next"],"Event-Type":"T","Timestamp":"2026-01-01T00:00:00.000+00:00",'
    b'"X-Foo":"bar:baz","Body":"<a> <b> \'\\u00e9\\r\\n\'."}'
)
SMALL = {"Event-Id": "e", "Source-Id": "s", "Syntax": "text/plain", "Body": ""}
LIMITS = EventSizeLimits(max_header_bytes=90, max_header_count=5, max_body_bytes=20)
# Bodies that survive a round trip through JSON: text, and JSON as Python writes it.
text_bodies = st.text(max_size=20, alphabet=st.characters(exclude_categories=["Cs"])).map(str.encode)
json_bodies = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(), st.floats(allow_nan=False, allow_infinity=False), st.text()),
    lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(st.text(max_size=3), inner, max_size=3)),
).map(lambda document: json.dumps(document, separators=(",", ":")).encode())
same_in_json = st.one_of(
    items(syntax=syntaxes.filter(lambda syntax: syntax != "application/json"), body=text_bodies),
    items(syntax=st.just("application/json"), body=json_bodies),
)


def small_object(**members):
    """Return a minimal event object with extra fields. `_` in a name becomes `-`, and `...` removes a field."""
    named = {name.replace("_", "-"): value for name, value in members.items()}
    return {name: value for name, value in (SMALL | named).items() if value is not ...}


def decode_one(document):
    """Decode a JSON object into its single event."""
    (item,) = decode_json_events(json.dumps(document).encode())
    return item


def feed_chunks(parts, limits=PUBLISHED_EVENT_SIZE_LIMITS):
    """Feed chunks to a line reader, and return the events and the final error message, if any."""
    reader, items = JsonLinesReader(limits), []
    try:
        for part in parts:
            items += reader.feed(part)
        items += reader.finish()
    except ItemError as error:
        return items, str(error)
    return items, None


def read_lines(data, limits=PUBLISHED_EVENT_SIZE_LIMITS):
    """Parse lines both whole and byte by byte, check that the results agree, and return them."""
    whole = feed_chunks([data], limits)
    assert feed_chunks([data[place : place + 1] for place in range(len(data))], limits) == whole
    return whole


def test_event_is_encoded_as_a_single_line_ascii_json_object():
    assert encode_event_as_json(ITEM) == GOLDEN
    assert decode_json_events(GOLDEN) == [ITEM]


def test_events_encode_as_array_and_as_crlf_lines():
    assert encode_events_as_json_array([ITEM, ITEM]) == b"[" + GOLDEN + b"," + GOLDEN + b"]"
    assert encode_events_as_json_array([]) == b"[]"
    assert encode_events_as_json_lines([ITEM, ITEM]) == GOLDEN + b"\r\n" + GOLDEN + b"\r\n"
    assert encode_events_as_json_lines([]) == b""
    assert decode_json_events(encode_events_as_json_array([ITEM, ITEM])) == [ITEM, ITEM]
    assert decode_json_events(b"[]") == []


@pytest.mark.parametrize(
    ("syntax", "body", "expected"),
    [
        ("application/json", b'{"a": 1}', '{"a":1}'),
        ("application/json; charset=utf-8", b"[1.5, null]\r\n\r\n", "[1.5,null]"),
        ("Application/JSON", b'"x"', '"x"'),
        ("application/json", b"", '""'),
        ("application/json", b"{", '"{"'),
        ("application/json", b"NaN", '"NaN"'),
        ("application/json", b"1e999", '"1e999"'),
        ("application/json", b"[" * 5000 + b"]" * 5000, json.dumps("[" * 5000 + "]" * 5000)),
        ("application/json", b"9" * 5000, json.dumps("9" * 5000)),
        ("application/json", b"\xff", '"\\ufffd"'),
        ("application/ld+json", b'{"@id": "a"}', '"{\\"@id\\": \\"a\\"}"'),
        ("text/n3", b"<a> <b> <c> .", '"<a> <b> <c> ."'),
        ("text/plain", b"1", '"1"'),
        ("image/png", b"\x89PNG\xff", '"\\ufffdPNG\\ufffd"'),
    ],
)
def test_body_is_embedded_as_json_only_for_valid_application_json(syntax, body, expected):
    value = encode_event_as_json(Item("e", "s", syntax, body))
    assert value.endswith(f',"Body":{expected}}}'.encode())
    assert json.loads(value)["Syntax"] == syntax


@pytest.mark.parametrize(
    ("syntax", "json_value", "body"),
    [
        ("text/turtle", "<a> <b> 'é'.", "<a> <b> 'é'.".encode()),
        ("text/plain", "\r\n\0", b"\r\n\0"),
        ("application/json", {"a": [1, "é"]}, b'{"a":[1,"\\u00e9"]}'),
        ("application/json", "{}", b'"{}"'),
        ("application/json", None, b"null"),
        ("application/json", "\ud800", b'"\\ud800"'),
        ("application/ld+json", [{"@id": "a"}], b'[{"@id":"a"}]'),
        ("application/ld+json", '{"@id": "a"}', b'{"@id": "a"}'),
        ("application/vnd.x+json", 1, b"1"),
        (COMMAND_EVENT_SYNTAX, "Test-Connection", b"Test-Connection"),
    ],
)
def test_body_field_decodes_from_string_or_json_value(syntax, json_value, body):
    assert decode_one(small_object(Syntax=syntax, Body=json_value)).body == body


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ({"Event_Type": " T\t"}, {"event_type": "T"}),
        ({"Event_Type": None, "Application_Id": None, "X": None}, {}),
        ({"Timestamp": "yesterday"}, {"timestamp": "yesterday"}),
        ({"Aggregator_Ids": []}, {}),
        ({"Aggregator_Ids": None}, {}),
        ({"Aggregator_Ids": ["a", "", "b"]}, {"aggregator_ids": ("a", "b")}),
        ({"Aggregator_Ids": "a,b"}, {"aggregator_ids": ("a", "b")}),
        ({"X": "1", "@context": "2"}, {"headers": (("X", "1"), ("@context", "2"))}),
    ],
)
def test_decoder_trims_whitespace_ignores_null_fields_and_splits_comma_separated_ids(members, expected):
    assert decode_one(small_object(**members)) == Item("e", "s", "text/plain", **expected)


@pytest.mark.parametrize(
    ("document", "why"),
    [
        (small_object(Event_Id=...), "Event-Id: is missing"),
        (small_object(Source_Id=None), "Source-Id: is missing"),
        (small_object(Syntax=...), "Syntax: is missing"),
        (small_object(Body=...), "Body: is missing"),
        (small_object(Body=..., body="x"), "Body: is missing: names are case-sensitive, and there is 'body'"),
        (small_object(Event_Id=1), "Event-Id: must be a string; it is 1"),
        (small_object(X=["a"]), "X: must be a string"),
        (small_object(Aggregator_Ids=[1]), "Aggregator-Ids: must be a list of strings"),
        (small_object(Aggregator_Ids={"a": "b"}), "Aggregator-Ids: must be a list of strings"),
        (small_object(Aggregator_Ids=["a,b"]), "Aggregator-Ids: each ID must be non-empty and contain no comma"),
        (small_object(Body_Length="0"), "Body-Length: can't be an extension"),
        (small_object(event_id="e"), "event-id: must be written Event-Id"),
        (small_object(Body=1), "Body: must be a string if Syntax is 'text/plain'"),
        (small_object(Body=None), "Body: must be a string"),
        (small_object(Body="\ud800"), "Body: a lone surrogate"),
        (small_object(Syntax="application/json", Body=float("nan")), "Body: is not JSON"),
        (small_object(Syntax=COMMAND_EVENT_SYNTAX, Body="Set-Compression"), "one of the commands"),
        (small_object(Event_Id="e\r\nX-Evil: 1"), "Event-Id: must not contain '\\r'"),
        (small_object(X="a\nb"), "X: must not contain '\\n'"),
        (small_object(X="\ud800"), "X: must not contain '\\ud800'"),
        (small_object(**{"X: 1\r\nY": "a"}), "header name"),
        (small_object(**{"\ud800": "a"}), "header name"),
        (small_object(Aggregator_Ids=["a", "b\r\nX: 1"]), "Aggregator-Ids: must not contain '\\r'"),
        (1, "must be a JSON object"),
        ("x", "must be a JSON object"),
        (None, "must be a JSON object"),
    ],
)
def test_invalid_json_event_is_rejected_with_its_array_index_or_line_number(document, why):
    with pytest.raises(ItemError) as alone:
        decode_one(document)
    assert why in str(alone.value)
    with pytest.raises(ItemError) as second:
        decode_json_events(json.dumps([SMALL, document]).encode())
    assert str(second.value) == f"event 2, {alone.value}"
    items, error = read_lines(json.dumps(SMALL).encode() + b"\r\n" + json.dumps(document).encode() + b"\r\n")
    assert len(items) == 1
    assert error == f"line 2, {alone.value}"


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "is not JSON"),
        (b"{", "is not JSON"),
        (b"{}{}", "is not JSON"),
        (b"\xff", "byte 0 is not UTF-8"),
        (b"\xef\xbb\xbf{}", "is not JSON"),
        (b"[" * 5000, "nested too deeply"),
        (b"[" + b"[]," * 60_000 + b"[]]", "more than 50000"),
        (b"[[]]", "event 1, object: must be a JSON object"),
    ],
)
def test_malformed_or_too_complex_json_is_rejected(data, why):
    with pytest.raises(ItemError, match=why):
        decode_json_events(data)


def test_json_event_over_the_header_size_header_count_or_body_size_limit_is_rejected():
    item = Item("e", "s", "text/plain", b"x" * 20)
    length = len(encode_event_headers(item))
    fits = EventSizeLimits(max_header_bytes=length, max_header_count=4, max_body_bytes=20)
    assert decode_json_events(encode_event_as_json(item), fits) == [item]
    for limits, why in (
        (EventSizeLimits(length - 1, 4, 20), f"headers: longer than {length - 1} bytes"),
        (EventSizeLimits(length, 3, 20), "headers: more than 3"),
        (EventSizeLimits(length, 4, 19), "Body: 20 bytes.* 19"),
    ):
        with pytest.raises(ItemError, match=why):
            decode_json_events(encode_event_as_json(item), limits)


def test_reader_accepts_lf_empty_lines_and_unterminated_last_line():
    line = json.dumps(SMALL).encode()
    expected = [decode_one(SMALL)] * 3
    assert read_lines(line + b"\n\r\n\n" + line + b"\r\n \r\n" + line) == (expected, None)
    assert read_lines(line + b"\r\n" + line + b"\r\n" + line + b"\r\n") == (expected, None)
    assert read_lines(b"") == ([], None)


def test_truncated_last_line_is_an_error():
    line = json.dumps(SMALL).encode()
    items, error = read_lines(line + b"\r\n" + line[:-1])
    assert len(items) == 1
    assert error.startswith("line 2, object: is not JSON")


def test_overlong_line_is_rejected_before_it_ends():
    most = LIMITS.max_header_bytes + LIMITS.max_body_bytes
    with pytest.raises(ItemError, match=f"line 1, object: longer than {most} bytes"):
        JsonLinesReader(LIMITS).feed(b" " * (most + 1))
    assert read_lines(b" " * most + b"\n", LIMITS) == ([], None)
    assert read_lines(b"\n" + b" " * (most + 1) + b"\n", LIMITS)[1] == f"line 2, object: longer than {most} bytes"


def test_long_line_fed_in_many_chunks_is_buffered_in_at_most_twice_its_size():
    item = Item("e", "s", "text/plain", b"x" * 1_000_000)
    line = encode_events_as_json_lines([item])
    reader, items = JsonLinesReader(), []
    for place in range(0, len(line), 64):
        items += reader.feed(line[place : place + 64])
        assert sys.getsizeof(reader._partial_line) <= 2 * len(line)
    assert items == [item]
    assert reader.finish() == []


def test_line_reader_keeps_raising_after_an_error():
    reader = JsonLinesReader()
    assert len(reader.feed(json.dumps(SMALL).encode() + b"\n{\n")) == 1
    assert "line 2" in str(reader.error)
    for again in (lambda: reader.feed(GOLDEN), lambda: reader.feed(b""), reader.finish, reader.finish):
        with pytest.raises(ItemError, match="line 2, object: is not JSON"):
            again()


def test_invalid_lines_are_skipped_and_reported_if_an_on_invalid_callback_is_given():
    reported = []
    reader = JsonLinesReader(LIMITS, on_invalid=reported.append)
    line = json.dumps(SMALL).encode() + b"\r\n"
    assert len(reader.feed(line + b"{\r\n" + line + b"[]\r\n" + line)) == 3
    assert [error.location for error in reported] == ["line 2, object", "line 4, object"]
    with pytest.raises(ItemError, match="line 6, object: longer than"):
        reader.feed(b" " * 111)


@given(st.lists(same_in_json, max_size=3))
def test_events_round_trip_through_json(events):
    assert decode_json_events(encode_events_as_json_array(events)) == events
    assert read_lines(encode_events_as_json_lines(events)) == (events, None)


@given(items(body=bodies))
def test_any_event_encodes_as_one_json_line_with_its_headers(item):
    line = encode_event_as_json(item)
    assert b"\n" not in line
    assert b"\r" not in line
    value = json.loads(line)
    assert list(value)[-1] == "Body"
    assert "Body-Length" not in value
    (again,) = decode_json_events(line)
    assert {name: getattr(again, name) for name in EVENT_FIELD_BY_HEADER_NAME.values() if name != "body_length"} == {
        name: getattr(item, name) for name in EVENT_FIELD_BY_HEADER_NAME.values() if name != "body_length"
    }
    assert again.headers == item.headers


@given(st.data(), st.lists(same_in_json, max_size=3))
def test_line_reader_result_is_independent_of_chunking(data, events):
    lines = encode_events_as_json_lines(events)
    assert feed_chunks(data.draw(random_chunks(lines))) == (events, None)
    spoilt = data.draw(st.sampled_from([b"{\r\n", b"x", b" " * 111 + b"\n", b"[]\n", b""]))
    parts = data.draw(random_chunks(lines + spoilt + lines))
    assert feed_chunks(parts, LIMITS) == feed_chunks([lines + spoilt + lines], LIMITS)
