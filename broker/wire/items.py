"""Stream events (`Item`), and their encoding in Ztreamy's native format (docs/reference/streams.md).

::

    Event-Id: e2
    Source-Id: src-1                               may be empty only in commands
    Syntax: text/turtle                            or `ztreamy-command`, `ztreamy-test`
    Application-Id: app                            optional, like the next three
    Aggregator-Ids: f2bf3339-...,<next>            the streams that the event passed through
    Event-Type: T
    Timestamp: 2026-01-01T00:00:00.000+00:00       any text
    X-Foo: bar:baz                                 any number of extension headers
    Body-Length: 13                                in bytes

    <a> <b> <c> .                                  no terminator: the next event follows directly

Headers are written in this order, with CRLF line endings, and are accepted in any order.

A Ztreamy client that cannot parse an event silently stops receiving. The constructor therefore rejects
everything that could cause this: standard header names in the wrong case, repeated headers, control characters in
values (which would start a new header or end the head), and unknown commands.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from triplewire.broker.errors import ProtocolError

COMMAND_EVENT_SYNTAX: Final = "ztreamy-command"
ZTREAMY_TEST_EVENT_SYNTAX: Final = "ztreamy-test"
HEARTBEAT_COMMAND: Final = "Test-Connection"
SOURCE_STARTED_COMMAND: Final = "Event-Source-Started"
SOURCE_FINISHED_COMMAND: Final = "Event-Source-Finished"
STREAM_FINISHED_COMMAND: Final = "Stream-Finished"
# Any other command raises an exception in every Ztreamy client, even `Set-Compression` from the Ztreamy papers.
STREAM_COMMAND_NAMES: Final = frozenset(
    {HEARTBEAT_COMMAND, SOURCE_STARTED_COMMAND, SOURCE_FINISHED_COMMAND, STREAM_FINISHED_COMMAND}
)
_COMMAND_NAME_BY_EVENT_BODY: Final = {name.encode(): name for name in STREAM_COMMAND_NAMES}

# Header names are case-sensitive, but an extension header may not use one of these names in any case.
EVENT_FIELD_BY_HEADER_NAME: Final = {
    "Event-Id": "event_id",
    "Source-Id": "source_id",
    "Syntax": "syntax",
    "Application-Id": "application_id",
    "Aggregator-Ids": "aggregator_ids",
    "Event-Type": "event_type",
    "Timestamp": "timestamp",
    "Body-Length": "body_length",
}
MANDATORY_HEADERS: Final = ("Event-Id", "Source-Id", "Syntax")
_RESERVED_HEADERS: Final = {name.lower(): name for name in (*EVENT_FIELD_BY_HEADER_NAME, "Body")}
HEADER_WHITESPACE: Final = " \t"

# Control characters except tab (RFC 9110, 5.5), characters that some parsers treat as line breaks, and surrogates.
_FORBIDDEN_HEADER_CHARACTER: Final = re.compile("[\x00-\x08\x0a-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")
_HEADER_NAME_PATTERN: Final = re.compile(r"[^\s:\x00-\x20\x7f-\x9f\ud800-\udfff]+")
# RFC 6838, 4.2, and parameters as in RFC 9110, 5.6.6
_MEDIA_TYPE_NAME_PATTERN: Final = r"[A-Za-z0-9][A-Za-z0-9!#$&^_.+-]*+"
_MEDIA_PARAMETER_WORD_PATTERN: Final = r"[A-Za-z0-9!#$%&'*+.^_`|~-]++"
_QUOTED_STRING_PATTERN: Final = r'"[^"\\]*+(?>\\.[^"\\]*+)*+"'
_MEDIA_TYPE_PATTERN: Final = re.compile(
    (
        rf"{_MEDIA_TYPE_NAME_PATTERN}/{_MEDIA_TYPE_NAME_PATTERN}(?>[ \t]*+;[ \t]*+{_MEDIA_PARAMETER_WORD_PATTERN}=(?:"
        rf"{_MEDIA_PARAMETER_WORD_PATTERN}|{_QUOTED_STRING_PATTERN}))*+"
    ),
    re.ASCII,
)


class ItemError(ProtocolError):
    """Error for a stream event that is malformed or exceeds a size limit.

    Attributes:
        problem: Description of the error.
        location: The header or body that has the error, and the event's position if there are several events.
    """

    def __init__(self, problem: str, location: str) -> None:
        super().__init__(f"{location}: {problem}")
        self.problem = problem
        self.location = location

    def with_location(self, outer_location: str) -> ItemError:
        """Return a copy of this error with `outer_location` prepended to its location."""
        return ItemError(self.problem, f"{outer_location}, {self.location}")


@dataclass(frozen=True, slots=True)
class EventSizeLimits:
    """Size limits for one event: bytes of the head with its empty line, number of headers, and bytes of the body.

    In JSON, a line or document may be as long as head and body together.
    """

    max_header_bytes: int = 16_384
    max_header_count: int = 100
    max_body_bytes: int = 16 * 1024 * 1024


PUBLISHED_EVENT_SIZE_LIMITS: Final = EventSizeLimits()
# Consumers must accept more than publishers may send: each stream adds an ID to Aggregator-Ids, and JSON escapes
# one character as up to six.
CONSUMED_EVENT_SIZE_LIMITS: Final = EventSizeLimits(
    max_header_bytes=65_536, max_header_count=200, max_body_bytes=64 * 1024 * 1024
)


@dataclass(frozen=True, slots=True)
class Item:
    """An event of a stream: headers and a body, usually RDF.

    Header values must not start or end with whitespace, because parsers strip it.

    Args:
        event_id: Unique ID of the event. Streams drop events whose ID they already have.
        source_id: ID of the event's producer. May be empty only in commands.
        syntax: Media type of the body.
        body: Content of the event.
        application_id: ID of the application that the event belongs to.
        aggregator_ids: IDs of the streams that the event has passed through.
        event_type: Application-defined type of the event.
        timestamp: Time of the event, usually in RFC 3339 format.
        headers: Extension headers, as pairs of name and value.

    Raises:
        ItemError: A value is not allowed in the wire format.
    """

    event_id: str
    source_id: str
    syntax: str
    body: bytes = field(default=b"", repr=False)
    application_id: str | None = None
    aggregator_ids: tuple[str, ...] = ()
    event_type: str | None = None
    timestamp: str | None = None
    headers: tuple[tuple[str, str], ...] = ()
    _wire: bytes | None = field(default=None, init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        if not self._headers_pass_quick_check():
            for name, value in self.lines():
                _check_header_value(name, value)
        if self.headers:
            _check_extension_headers(self.headers)
        if self.aggregator_ids:
            _check_aggregator_ids_header(self.aggregator_ids)
        if not self.event_id:
            raise ItemError("must not be empty", "Event-Id")
        if not self.source_id or _MEDIA_TYPE_PATTERN.fullmatch(self.syntax) is None:
            self._check_command_or_test_event()

    def _headers_pass_quick_check(self) -> bool:
        """Return True if all header values are certainly valid: printable, and without leading or trailing spaces.

        A value that contains "|" can cause a false negative, but never a false positive.
        """
        text = "|".join(
            (
                "",
                self.event_id,
                self.source_id,
                self.syntax,
                self.application_id or "",
                self.event_type or "",
                self.timestamp or "",
                *self.aggregator_ids,
                *[value for _, value in self.headers],
                "",
            )
        )
        return text.isprintable() and "| " not in text and " |" not in text

    def _check_command_or_test_event(self) -> None:
        if self.syntax == COMMAND_EVENT_SYNTAX:
            if self.body not in _COMMAND_NAME_BY_EVENT_BODY:
                raise ItemError(
                    f"{self.body[:60]!r} is not one of the commands {', '.join(sorted(STREAM_COMMAND_NAMES))}",
                    "body",
                )
        elif not self.source_id:
            raise ItemError("must not be empty, except in commands", "Source-Id")
        elif self.syntax != ZTREAMY_TEST_EVENT_SYNTAX:
            raise ItemError(
                (
                    f"must be a media type, {COMMAND_EVENT_SYNTAX} or {ZTREAMY_TEST_EVENT_SYNTAX}; "
                    f"it is {_quote_truncated(self.syntax)}"
                ),
                "Syntax",
            )

    @property
    def command(self) -> str | None:
        """The control command that this event carries, such as `Test-Connection`, or None for other events."""
        return _COMMAND_NAME_BY_EVENT_BODY[self.body] if self.syntax == COMMAND_EVENT_SYNTAX else None

    def lines(self) -> list[tuple[str, str]]:
        """Return the event's headers as (name, value) pairs in wire order, without Body-Length."""
        lines = [("Event-Id", self.event_id), ("Source-Id", self.source_id), ("Syntax", self.syntax)]
        if self.application_id is not None:
            lines.append(("Application-Id", self.application_id))
        if self.aggregator_ids:
            lines.append(("Aggregator-Ids", ",".join(self.aggregator_ids)))
        if self.event_type is not None:
            lines.append(("Event-Type", self.event_type))
        if self.timestamp is not None:
            lines.append(("Timestamp", self.timestamp))
        lines.extend(self.headers)
        return lines


def encode_event(event: Item) -> bytes:
    """Encode an event in Ztreamy's native format: header lines, an empty line, and the body.

    The result is cached on the event, so all callers share one object.
    """
    encoded = event._wire  # noqa: SLF001 - the cache must live as long as the event
    if encoded is None:
        encoded = encode_event_headers(event) + event.body
        object.__setattr__(event, "_wire", encoded)
    return encoded


def encode_event_headers(event: Item) -> bytes:
    """Encode an event's headers, including the empty line that ends them."""
    lines = "".join([f"{name}: {value}\r\n" for name, value in event.lines()])
    return f"{lines}Body-Length: {len(event.body)}\r\n\r\n".encode()


def create_command_event(name: str, event_id: str, source_id: str = "", timestamp: str | None = None) -> Item:
    """Create an event that carries a control command instead of data, such as the heartbeat `Test-Connection`.

    Raises:
        ItemError: The command is unknown.
    """
    return Item(event_id, source_id, COMMAND_EVENT_SYNTAX, name.encode(), timestamp=timestamp)


def describe_missing_header(name: str, present_names: Iterable[str]) -> str:
    """Build the error text for a missing mandatory header, mentioning a header that differs only in case."""
    variant = next((other for other in present_names if other.lower() == name.lower()), None)
    if variant is None:
        return "is missing"
    return f"is missing: names are case-sensitive, and there is {_quote_truncated(variant)}"


def split_aggregator_ids_header(value: str) -> tuple[str, ...]:
    """Split an Aggregator-Ids header, which lists the streams that an event passed through, at its commas.

    Whitespace is not stripped. Empty IDs, which relays make of an empty header, are dropped.
    """
    return tuple(aggregator_id for aggregator_id in value.split(",") if aggregator_id)


def _check_header_value(name: str, value: str) -> None:
    match = _FORBIDDEN_HEADER_CHARACTER.search(value)
    if match is not None:
        raise ItemError(
            f"must not contain {match.group()!a}; it is {_quote_truncated(value)}",
            format_header_name_for_error(name),
        )
    if value.strip(HEADER_WHITESPACE) != value:
        raise ItemError(
            f"must not begin or end with whitespace; it is {_quote_truncated(value)}",
            format_header_name_for_error(name),
        )


def _check_extension_headers(headers: tuple[tuple[str, str], ...]) -> None:
    seen_names = set()
    for name, _ in headers:
        if _HEADER_NAME_PATTERN.fullmatch(name) is None:
            raise ItemError(f"{_quote_truncated(name)} is not a valid header name", "extensions")
        standard_name = _RESERVED_HEADERS.get(name.lower())
        if standard_name is not None:
            raise ItemError(
                "can't be an extension" if name == standard_name else f"must be written {standard_name}", name
            )
        if name in seen_names:
            raise ItemError("must appear only once", format_header_name_for_error(name))
        seen_names.add(name)


def _check_aggregator_ids_header(aggregator_ids: tuple[str, ...]) -> None:
    if "" in aggregator_ids or any("," in aggregator_id for aggregator_id in aggregator_ids):
        raise ItemError("each ID must be non-empty and contain no comma", "Aggregator-Ids")


def _quote_truncated(value: str) -> str:
    return ascii(value if len(value) <= 60 else f"{value[:60]}...")


def format_header_name_for_error(name: str) -> str:
    """Format an untrusted header name for an error message, escaping and truncating it if necessary."""
    return name if len(name) <= 60 and name.isprintable() else _quote_truncated(name)
