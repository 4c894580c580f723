"""The command `triplewire publish`, which publishes events to a stream."""

from __future__ import annotations

import socket
import sys
from functools import partial
from typing import IO, Any

import click

from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import PUBLISHED_EVENT_SIZE_LIMITS, Item, ItemError
from triplewire.clients.commands.common import format_count
from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.commands.waiting import WaitingTransport
from triplewire.clients.streams.new_items import new_item
from triplewire.clients.streams.publisher import StreamPublisher

from .common import StreamAccessOptions, stream_access_options, validate_stream_url

_READ_CHUNK_BYTES = 256 * 1024


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("echo 21.5 | triplewire publish http://localhost:8001/events --syntax text/plain"),
)
@stream_access_options
@click.option("--json", "as_json", is_flag=True, help="Send JSON instead of the plain event format.")
@click.option("--compressed", is_flag=True, help="Compress with gzip.")
@click.option("--syntax", metavar="TYPE", help="Make one event of FILE, whose body has this media type.")
@click.option("--source", metavar="ID", help="With --syntax: the Source-Id.  [this host's name]")
@click.option("--type", "event_type", metavar="TYPE", help="With --syntax: the Event-Type.")
@click.option("--application", metavar="ID", help="With --syntax: the Application-Id.")
@click.option("--lines", is_flag=True, help="With --syntax: make an event of each line, as it comes.")
@click.argument("stream_url", callback=validate_stream_url)
@click.argument("file", type=click.File("rb"), default="-")
def publish(
    stream_url: str,
    file: IO[bytes],
    *,
    access: StreamAccessOptions,
    as_json: bool,
    compressed: bool,
    **given: Any,
) -> None:
    """Publish events to a stream from FILE or standard input, as they arrive.

    FILE contains events in the stream format: header lines, an empty line, and a body. With --syntax it
    contains only a body, and the event gets a new ID and the current time.
    """
    reader = _create_event_reader(**given)
    count = 0
    with StreamPublisher(
        stream_url,
        settings=access.settings,
        authorization=access.authorization,
        as_json=as_json,
        compressed=compressed,
        transport=WaitingTransport(access.settings, access.credential_and_tls_options.timeout_s),
    ) as publisher:
        try:
            # read1 returns whatever is available, so that events from a slow pipe are not delayed.
            while data := file.read1(_READ_CHUNK_BYTES):  # type: ignore[attr-defined]  # click opens it buffered
                count += _publish_events(publisher, reader.feed(data))
            count += _publish_events(publisher, reader.finish())
        except ItemError as error:
            raise click.ClickException(
                f"{file.name}: {error}; published before the error: {format_count(count, 'event')}"
            ) from error
    print(f"{format_count(count, 'event')} published", file=sys.stderr)


def _publish_events(publisher: StreamPublisher, events: list[Item]) -> int:
    if events:
        publisher.publish(*events)
    return len(events)


def _create_event_reader(
    syntax: str | None, source: str | None, event_type: str | None, application: str | None, *, lines: bool
) -> EventReader | WholeInputEventReader | EventPerLineReader:
    if syntax is None:
        if source is not None or event_type is not None or application is not None or lines:
            raise click.UsageError("--source, --type, --application and --lines need --syntax")
        return EventReader()
    reader_class = EventPerLineReader if lines else WholeInputEventReader
    try:
        return reader_class(source or socket.gethostname(), syntax, application_id=application, event_type=event_type)
    except ItemError as error:
        raise click.UsageError(str(error)) from error


class _RawBodyEventReader:
    """Base class of readers that wrap raw bodies in events, which differ only in their ID and timestamp.

    Like `EventReader`, a reader is fed bytes as they arrive, and raises `ItemError` if they make no valid event.
    """

    def __init__(
        self, source_id: str, syntax: str, *, application_id: str | None = None, event_type: str | None = None
    ) -> None:
        """Raise `ItemError` if the given header values are invalid."""
        self._create_event = partial(new_item, source_id, syntax, application_id=application_id, event_type=event_type)
        self._create_event(b"")
        self._buffer = bytearray()

    def _append_to_buffer(self, data: bytes) -> None:
        self._buffer += data
        if len(self._buffer) > PUBLISHED_EVENT_SIZE_LIMITS.max_body_bytes:
            raise ItemError(f"longer than {PUBLISHED_EVENT_SIZE_LIMITS.max_body_bytes} bytes", "body")


class WholeInputEventReader(_RawBodyEventReader):
    """A reader that turns its entire input into the body of one event."""

    def feed(self, data: bytes) -> list[Item]:
        """Buffer `data`. No event is complete before the input ends."""
        self._append_to_buffer(data)
        return []

    def finish(self) -> list[Item]:
        """Return the event, at the end of the input."""
        return [self._create_event(bytes(self._buffer))]


class EventPerLineReader(_RawBodyEventReader):
    """A reader that turns each non-empty line, without its LF or CRLF, into the body of an event."""

    def feed(self, data: bytes) -> list[Item]:
        """Return the events for the lines that `data` completes."""
        complete_lines, newline, partial_line = data.rpartition(b"\n")
        if not newline:
            self._append_to_buffer(data)
            return []
        lines = bytes(self._buffer + complete_lines).split(b"\n")
        self._buffer.clear()
        self._append_to_buffer(partial_line)
        return self._events_from_lines(lines)

    def finish(self) -> list[Item]:
        """Return the event for an unterminated last line, if there is one."""
        return self._events_from_lines([bytes(self._buffer)])

    def _events_from_lines(self, lines: list[bytes]) -> list[Item]:
        return [self._create_event(body) for line in lines if (body := line.removesuffix(b"\r"))]
