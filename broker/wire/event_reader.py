"""Incremental parser for Ztreamy's native event format (docs/reference/streams.md).

Lines end with CRLF; a bare LF is tolerated. There is no separator between events or after the last one. An empty line
at the start of an event is rejected, because it would break Ztreamy's own clients.

Each event costs one search for the empty line and one slice for the body. Between two chunks the parser buffers only
an incomplete head or an incomplete body, so its limits bound its memory.
"""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from .items import (
    EVENT_FIELD_BY_HEADER_NAME,
    HEADER_WHITESPACE,
    MANDATORY_HEADERS,
    PUBLISHED_EVENT_SIZE_LIMITS,
    EventSizeLimits,
    Item,
    ItemError,
    describe_missing_header,
    split_aggregator_ids_header,
)

_END_OF_HEADERS_PATTERN: Final = re.compile(rb"\n\r?\n")
_BODY_LENGTH_PATTERN: Final = re.compile(r"[0-9]{1,18}", re.ASCII)


@dataclass(frozen=True, slots=True)
class ParsedEventHeaders:
    """The parsed headers of an event: constructor arguments for `Item`, and the lengths of head and body in bytes."""

    event_constructor_kwargs: dict[str, Any]
    headers_length: int
    body_length: int

    def build_event(self, body: bytes) -> Item:
        """Build the event from these headers and its body.

        Raises:
            ItemError: A mandatory header is missing, or the event is otherwise invalid.
        """
        try:
            return Item(body=body, **self.event_constructor_kwargs)
        except TypeError:
            for name in MANDATORY_HEADERS:
                if EVENT_FIELD_BY_HEADER_NAME[name] not in self.event_constructor_kwargs:
                    others = [other for other, _ in self.event_constructor_kwargs.get("headers", ())]
                    raise ItemError(describe_missing_header(name, others), name) from None
            raise


class IncrementalEventReader(ABC):
    """Base class for parsers that read events from arbitrary chunks of bytes.

    Events before an error are still returned. The error is raised by the next call, or by the same call if it
    has no events to return. The caller therefore gets the same events and the same error however the input was split.
    The attribute `error` is set immediately. An error is final: every later call raises it again.

    With `on_invalid`, an event that is correctly delimited but invalid is reported to that callback and
    skipped. Consumers need this: the event would arrive again after every reconnect, and block a relay forever.
    """

    def __init__(
        self,
        limits: EventSizeLimits = PUBLISHED_EVENT_SIZE_LIMITS,
        on_invalid: Callable[[ItemError], None] | None = None,
    ) -> None:
        self._limits = limits
        self._on_invalid = on_invalid
        self.current_event_number = 1  # of the event or line being parsed
        self.error: ItemError | None = None

    def feed(self, data: bytes) -> list[Item]:
        """Parse a chunk of bytes, and return the events that it completes.

        Raises:
            ItemError: The input is not a valid event, or exceeds a limit.
        """
        self._raise_if_failed()
        events: list[Item] = []
        try:
            self._parse_chunk(data, events)
        except ItemError as error:
            self._record_error(error)
        if not events:
            self._raise_if_failed()
        return events

    @abstractmethod
    def finish(self) -> list[Item]:
        """Signal the end of the input, and return any buffered event that needed only the end to be complete.

        Raises:
            ItemError: The last event is incomplete, or an earlier one was rejected.
        """

    @abstractmethod
    def _parse_chunk(self, data: bytes, events: list[Item]) -> None:
        """Parse `data`, append each event that it completes to `events`, and buffer the incomplete rest."""

    @abstractmethod
    def _clear_buffers(self) -> None:
        """Discard all buffered input."""

    @abstractmethod
    def _describe_error_location(self) -> str:
        """Describe the position of the current event for an error message."""

    def _raise_if_failed(self) -> None:
        if self.error is not None:
            raise ItemError(self.error.problem, self.error.location)

    def _record_error(self, error: ItemError) -> None:
        self.error = error.with_location(self._describe_error_location())
        self._clear_buffers()

    def _handle_invalid_event(self, error: ItemError) -> None:
        if self._on_invalid is None:
            raise error
        self._on_invalid(error.with_location(self._describe_error_location()))


class EventReader(IncrementalEventReader):
    """Incremental parser for events in Ztreamy's native format: header lines, an empty line, and a body."""

    def __init__(
        self,
        limits: EventSizeLimits = PUBLISHED_EVENT_SIZE_LIMITS,
        on_invalid: Callable[[ItemError], None] | None = None,
    ) -> None:
        super().__init__(limits, on_invalid)
        self._partial_header_bytes = b""
        self._current_event_headers: ParsedEventHeaders | None = None
        self._partial_body = bytearray()  # belongs to `_current_event_headers`
        self._consumed_bytes = 0  # total size of the completed events

    def finish(self) -> list[Item]:
        """Signal the end of the input, and verify that it did not end within an event. The result is always empty.

        Raises:
            ItemError: The last event is incomplete, or an earlier one was rejected.
        """
        self._raise_if_failed()
        if self._current_event_headers is not None:
            missing_bytes = self._current_event_headers.body_length - len(self._partial_body)
            self._record_error(
                ItemError(f"{missing_bytes} bytes of {self._current_event_headers.body_length} are missing", "body")
            )
        elif self._partial_header_bytes:
            self._record_error(ItemError("must be followed by an empty line", "headers"))
        self._raise_if_failed()
        return []

    def _clear_buffers(self) -> None:
        self._partial_header_bytes = b""
        self._current_event_headers = None
        self._partial_body = bytearray()

    def _describe_error_location(self) -> str:
        return f"event {self.current_event_number} at byte {self._consumed_bytes}"

    def _parse_chunk(self, data: bytes, events: list[Item]) -> None:
        position = 0
        # These bytes are not searched again, or a head that arrives in tiny chunks would take quadratic time.
        searched_bytes = 0
        if self._current_event_headers is not None:
            position = self._append_to_partial_body(data, self._current_event_headers, events)
        elif self._partial_header_bytes:
            searched_bytes = max(len(self._partial_header_bytes) - 2, 0)
            data = self._partial_header_bytes + data
            self._partial_header_bytes = b""
        while position < len(data):
            end = self._find_end_of_headers(data, position, searched_bytes)
            searched_bytes = 0
            if end is None:
                self._partial_header_bytes = data[position:]
                return
            head = parse_event_headers(data[position:end], self._limits)
            position = end + head.body_length
            if position > len(data):
                self._current_event_headers = head
                self._partial_body = bytearray(data[end:])
                return
            self._complete_event(head, data[end:position], events)

    def _append_to_partial_body(self, data: bytes, head: ParsedEventHeaders, events: list[Item]) -> int:
        """Add `data` to the current event's body, and return the offset in `data` where the next event starts."""
        missing_bytes = head.body_length - len(self._partial_body)
        self._partial_body += data[:missing_bytes]
        if len(data) >= missing_bytes:
            body = bytes(self._partial_body)
            self._current_event_headers = None
            self._partial_body = bytearray()
            self._complete_event(head, body, events)
        return missing_bytes

    def _complete_event(self, head: ParsedEventHeaders, body: bytes, events: list[Item]) -> None:
        try:
            events.append(head.build_event(body))
        except ItemError as error:
            self._handle_invalid_event(error)
        self._consumed_bytes += head.headers_length + head.body_length
        self.current_event_number += 1

    def _find_end_of_headers(self, data: bytes, start: int, searched_bytes: int) -> int | None:
        """Return the offset at which the body starts, or None if the head is incomplete.

        The search skips the first `searched_bytes` bytes of the head.
        """
        if data.startswith((b"\n", b"\r\n"), start):
            raise ItemError("an empty line where an event must begin", "headers")
        max_head_bytes = self._limits.max_header_bytes
        match = _END_OF_HEADERS_PATTERN.search(data, start + searched_bytes, start + max_head_bytes)
        if match is not None:
            return match.end()
        if len(data) - start >= max_head_bytes:
            raise ItemError(f"longer than {max_head_bytes} bytes", "headers")
        return None


def parse_event_headers(block: bytes, limits: EventSizeLimits) -> ParsedEventHeaders:
    """Parse the headers of an event. `block` ends with the empty line.

    Raises:
        ItemError: A line is not a header, a standard header is repeated, or a limit is exceeded.
    """
    try:
        text = block.decode()
    except UnicodeDecodeError as error:
        raise ItemError(f"byte {error.start} is not UTF-8", "headers") from error
    lines = text.replace("\r\n", "\n").split("\n")
    del lines[-2:]  # the empty line, and the empty string after it
    if len(lines) > limits.max_header_count:
        raise ItemError(f"more than {limits.max_header_count}", "headers")
    fields: dict[str, Any] = {}
    extensions: dict[str, str] = {}
    for line in lines:
        name, colon, value = line.partition(":")
        field = EVENT_FIELD_BY_HEADER_NAME.get(name)
        if field is None:
            if not colon:
                raise ItemError(f"the line {line[:60]!a} has no colon", "headers")
            extensions[name] = value.strip(HEADER_WHITESPACE)  # If it is repeated, the last value wins.
        elif not colon or field in fields:
            raise ItemError("must appear only once" if colon else "must be followed by a colon", name)
        else:
            fields[field] = value.strip(HEADER_WHITESPACE)
    return _build_event_headers(fields, extensions, len(block), limits)


def _build_event_headers(
    fields: dict[str, Any], extensions: dict[str, str], length: int, limits: EventSizeLimits
) -> ParsedEventHeaders:
    body_length = _parse_body_length(fields.pop("body_length", "0"), limits)
    if "aggregator_ids" in fields:
        fields["aggregator_ids"] = split_aggregator_ids_header(fields["aggregator_ids"])
    if extensions:
        fields["headers"] = tuple(extensions.items())
    return ParsedEventHeaders(fields, length, body_length)


def _parse_body_length(value: str, limits: EventSizeLimits) -> int:
    if _BODY_LENGTH_PATTERN.fullmatch(value) is None:
        raise ItemError(f"must be a number of bytes; it is {value[:60]!a}", "Body-Length")
    length = int(value)
    if length > limits.max_body_bytes:
        raise ItemError(f"{length} bytes; the limit is {limits.max_body_bytes}", "Body-Length")
    return length
