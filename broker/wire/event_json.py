"""Ztreamy's JSON format for events: one object, an array of objects, or one object per line.

::

{"Event-Id":"e2","Source-Id":"src-1","Syntax":"text/turtle","Aggregator-Ids":["a","b"],"X-Foo":"bar:baz","Body":"<a>
        <b> <c> ."}

Headers are strings, except that Aggregator-Ids is a list. There is no Body-Length. If Syntax is `application/json`,
`Body` is the JSON value itself; otherwise it is the body decoded as UTF-8. Invalid bytes become U+FFFD, so
consumers of binary bodies must use the native format.

Ztreamy converts RDF bodies to expanded JSON-LD and changes their Syntax to `application/ld+json`. Triplewire does not:
a consumer that parses RDF also reads Turtle, other consumers want the publisher's text, and an event keeps the same
Syntax in every format.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final, NoReturn

from .event_bodies import JSON_MEDIA_TYPE, encode_event_json, parse_event_json
from .event_reader import IncrementalEventReader
from .items import (
    EVENT_FIELD_BY_HEADER_NAME,
    HEADER_WHITESPACE,
    MANDATORY_HEADERS,
    PUBLISHED_EVENT_SIZE_LIMITS,
    EventSizeLimits,
    Item,
    ItemError,
    describe_missing_header,
    encode_event_headers,
    format_header_name_for_error,
    split_aggregator_ids_header,
)
from .media import bare_media_type

_COMPACT_JSON_SEPARATORS: Final = (",", ":")
# Headers whose JSON value is a plain string. Body-Length does not appear in JSON.
_EVENT_FIELD_BY_STRING_HEADER: Final = {
    name: field for name, field in EVENT_FIELD_BY_HEADER_NAME.items() if name not in {"Aggregator-Ids", "Body-Length"}
}


def encode_event_as_json(event: Item) -> bytes:
    """Encode an event as a single-line ASCII JSON object."""
    headers: dict[str, Any] = dict(event.lines())
    if event.aggregator_ids:
        headers["Aggregator-Ids"] = event.aggregator_ids
    head = json.dumps(headers, separators=_COMPACT_JSON_SEPARATORS)
    return f'{head[:-1]},"Body":{_encode_body(event)}}}'.encode()


def encode_events_as_json_array(events: Iterable[Item]) -> bytes:
    """Encode events as a JSON array, the format of a long-poll response."""
    return b"[" + b",".join([encode_event_as_json(event) for event in events]) + b"]"


def encode_events_as_json_lines(events: Iterable[Item]) -> bytes:
    """Encode events as one JSON object per line. Each line ends with CRLF, at which consumers split."""
    return b"".join([encode_event_as_json(event) + b"\r\n" for event in events])


def decode_json_events(data: bytes, limits: EventSizeLimits = PUBLISHED_EVENT_SIZE_LIMITS) -> list[Item]:
    """Decode the events in a JSON object or an array of objects.

    Raises:
        ItemError: The data is not JSON or is nested too deeply, or an event is invalid or exceeds a limit.
    """
    document = parse_event_json(data, "body")
    if not isinstance(document, list):
        return [_decode_event(document, limits)]
    events = []
    for number, value in enumerate(document, 1):
        try:
            events.append(_decode_event(value, limits))
        except ItemError as error:
            raise error.with_location(f"event {number}") from error
    return events


class JsonLinesReader(IncrementalEventReader):
    """Incremental parser for events in line-delimited JSON. Empty lines are skipped, and a bare LF also ends a line."""

    def __init__(
        self,
        limits: EventSizeLimits = PUBLISHED_EVENT_SIZE_LIMITS,
        on_invalid: Callable[[ItemError], None] | None = None,
    ) -> None:
        super().__init__(limits, on_invalid)
        self._max_line_bytes = limits.max_header_bytes + limits.max_body_bytes
        self._partial_line = bytearray()

    def finish(self) -> list[Item]:
        """Signal the end of the input, and return the event on an unterminated last line, if any.

        Raises:
            ItemError: The last line or an earlier line is not a valid event.
        """
        return self.feed(b"\n")

    def _clear_buffers(self) -> None:
        self._partial_line = bytearray()

    def _describe_error_location(self) -> str:
        return f"line {self.current_event_number}"

    def _parse_chunk(self, data: bytes, events: list[Item]) -> None:
        *lines, partial_line = data.split(b"\n")
        for line in lines:
            self._parse_line(line, events)
        self._buffer_partial_line(partial_line)

    def _parse_line(self, line: bytes, events: list[Item]) -> None:
        if self._partial_line:
            self._buffer_partial_line(line)
            line = bytes(self._partial_line)
            self._partial_line = bytearray()
        elif len(line) > self._max_line_bytes:
            self._raise_line_too_long()
        if line.strip():
            try:
                events.append(_decode_event(parse_event_json(line, "object"), self._limits))
            except ItemError as error:
                self._handle_invalid_event(error)
        self.current_event_number += 1

    def _buffer_partial_line(self, part: bytes) -> None:
        if len(self._partial_line) + len(part) > self._max_line_bytes:
            self._raise_line_too_long()
        self._partial_line += part

    def _raise_line_too_long(self) -> NoReturn:
        raise ItemError(f"longer than {self._max_line_bytes} bytes", "object")


def _encode_body(event: Item) -> str:
    """Encode an event's body as a JSON value if it is declared as JSON and valid, and otherwise as a JSON string."""
    if bare_media_type(event.syntax) == JSON_MEDIA_TYPE:
        with suppress(ItemError):
            return encode_event_json(parse_event_json(event.body, "body"), "body")
    return json.dumps(event.body.decode("utf-8", "replace"))


def _decode_event(document: Any, limits: EventSizeLimits) -> Item:
    """Build an event from an untrusted JSON object."""
    if not isinstance(document, dict):
        raise ItemError(f"must be a JSON object; it is {document!a:.60}", "object")
    headers = {name: value for name, value in document.items() if value is not None or name == "Body"}
    for name in (*MANDATORY_HEADERS, "Body"):
        if name not in headers:
            raise ItemError(describe_missing_header(name, headers), name)
    body_value = headers.pop("Body")
    aggregators = _decode_aggregator_ids_header(headers.pop("Aggregator-Ids", []))
    values = {name: _decode_header_value(name, value) for name, value in headers.items()}
    fields = {field: values.pop(name) for name, field in _EVENT_FIELD_BY_STRING_HEADER.items() if name in values}
    event = Item(
        body=_decode_body(fields["syntax"], body_value),
        aggregator_ids=aggregators,
        headers=tuple(values.items()),
        **fields,
    )
    _check_event_size_limits(event, limits)
    return event


def _decode_header_value(name: str, value: Any) -> str:
    if not isinstance(value, str):
        raise ItemError(f"must be a string; it is {value!a:.60}", format_header_name_for_error(name))
    return value.strip(HEADER_WHITESPACE)


def _decode_aggregator_ids_header(value: Any) -> tuple[str, ...]:
    if isinstance(value, str):
        return split_aggregator_ids_header(value.strip(HEADER_WHITESPACE))
    if not isinstance(value, list) or not all(isinstance(aggregator_id, str) for aggregator_id in value):
        raise ItemError("must be a list of strings", "Aggregator-Ids")
    return tuple(aggregator_id for aggregator_id in value if aggregator_id)


def _decode_body(syntax: str, value: Any) -> bytes:
    media_type = bare_media_type(syntax)
    if isinstance(value, str) and media_type != JSON_MEDIA_TYPE:
        try:
            return value.encode()
        except UnicodeEncodeError as error:
            raise ItemError("a lone surrogate cannot be encoded as UTF-8", "Body") from error
    if media_type != JSON_MEDIA_TYPE and not media_type.endswith("+json"):
        raise ItemError(f"must be a string if Syntax is {syntax!a:.60}", "Body")
    return encode_event_json(value, "Body").encode()


def _check_event_size_limits(event: Item, limits: EventSizeLimits) -> None:
    """Raise `ItemError` if an event received as JSON has too many headers, or too large a head or body.

    The limits are those of Ztreamy's native format, so that the event can be forwarded in that format.
    """
    if len(event.lines()) >= limits.max_header_count:  # Body-Length adds one header.
        raise ItemError(f"more than {limits.max_header_count}", "headers")
    if len(encode_event_headers(event)) > limits.max_header_bytes:
        raise ItemError(f"longer than {limits.max_header_bytes} bytes", "headers")
    if len(event.body) > limits.max_body_bytes:
        raise ItemError(f"{len(event.body)} bytes; the limit is {limits.max_body_bytes}", "Body")
