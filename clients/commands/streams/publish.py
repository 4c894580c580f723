"""`triplewire publish`: items into a stream."""

from __future__ import annotations

import socket
import sys
from functools import partial
from typing import IO, Any

import click

from triplewire.broker.wire.item_reader import ItemReader
from triplewire.broker.wire.items import PUBLISHED, Item, ItemError
from triplewire.clients.commands.help import example
from triplewire.clients.streams.new_items import new_item
from triplewire.clients.streams.publisher import StreamPublisher

from .common import StreamAccess, checked_stream, stream_options

_PIECE = 256 * 1024


@click.command(
    epilog=example("echo 21.5 | triplewire publish http://localhost:8001/events --syntax text/plain")
)
@stream_options
@click.option("--json", "as_json", is_flag=True, help="Send JSON instead of the plain event format.")
@click.option("--compressed", is_flag=True, help="Compress with gzip.")
@click.option("--syntax", metavar="TYPE", help="Make one event of FILE, whose body has this media type.")
@click.option("--source", metavar="ID", help="With --syntax: the Source-Id.  [this host's name]")
@click.option("--type", "event_type", metavar="TYPE", help="With --syntax: the Event-Type.")
@click.option("--application", metavar="ID", help="With --syntax: the Application-Id.")
@click.option("--lines", is_flag=True, help="With --syntax: make an event of each line, as it comes.")
@click.argument("stream_url", callback=checked_stream)
@click.argument("file", type=click.File("rb"), default="-")
def publish(
    stream_url: str,
    file: IO[bytes],
    *,
    access: StreamAccess,
    as_json: bool,
    compressed: bool,
    **given: Any,
) -> None:
    """Publish events to a stream, from FILE or standard input, as they come.

    FILE holds events in the stream format: a head of lines, an empty line, a body.  With --syntax it holds a body alone,
    and the event gets a new ID and the present time.
    """
    source = _source(**given)
    count = 0
    with StreamPublisher(
        stream_url,
        settings=access.settings,
        authorization=access.authorization,
        as_json=as_json,
        compressed=compressed,
    ) as publisher:
        try:
            # What has come, however little: a pipe may be slow.
            while data := file.read1(_PIECE):  # type: ignore[attr-defined]  # click opens it buffered
                count += _published(publisher, source.feed(data))
            count += _published(publisher, source.finish())
        except ItemError as error:
            raise click.ClickException(
                f"{file.name}: {error}; published before that: {_counted(count)}"
            ) from error
    print(f"{_counted(count)} published", file=sys.stderr)


def _counted(count: int) -> str:
    return f"{count} event{'' if count == 1 else 's'}"


def _published(publisher: StreamPublisher, items: list[Item]) -> int:
    if items:
        publisher.publish(*items)
    return len(items)


def _source(
    syntax: str | None, source: str | None, event_type: str | None, application: str | None, *, lines: bool
) -> ItemReader | Whole | Lines:
    if syntax is None:
        if source is not None or event_type is not None or application is not None or lines:
            raise click.UsageError("--source, --type, --application and --lines need --syntax")
        return ItemReader()
    kind = Lines if lines else Whole
    try:
        return kind(source or socket.gethostname(), syntax, application_id=application, event_type=event_type)
    except ItemError as error:
        raise click.UsageError(str(error)) from error


class _Bodies:
    """Makes items of bodies, which all get the same headers but for the id and the time.

    As an `ItemReader`, it takes bytes as they come, and raises ItemError where they make no item.
    """

    def __init__(
        self, source_id: str, syntax: str, *, application_id: str | None = None, event_type: str | None = None
    ) -> None:
        """Raises ItemError: there can be no item with these."""
        self._item = partial(
            new_item, source_id, syntax, application_id=application_id, event_type=event_type
        )
        self._item(b"")
        self._rest = bytearray()

    def _keep(self, data: bytes) -> None:
        self._rest += data
        if len(self._rest) > PUBLISHED.body_bytes:
            raise ItemError(f"longer than {PUBLISHED.body_bytes} bytes", "body")


class Whole(_Bodies):
    """All is one body."""

    def feed(self, data: bytes) -> list[Item]:
        """The items that end in these bytes."""
        self._keep(data)
        return []

    def finish(self) -> list[Item]:
        """Those that end with the last byte."""
        return [self._item(bytes(self._rest))]


class Lines(_Bodies):
    """Each line that is not empty is a body, without its end (LF or CRLF)."""

    def feed(self, data: bytes) -> list[Item]:
        """The items that end in these bytes."""
        whole, newline, rest = data.rpartition(b"\n")
        if not newline:
            self._keep(data)
            return []
        lines = bytes(self._rest + whole).split(b"\n")
        self._rest.clear()
        self._keep(rest)
        return self._items(lines)

    def finish(self) -> list[Item]:
        """Those that end with the last byte."""
        return self._items([bytes(self._rest)])

    def _items(self, lines: list[bytes]) -> list[Item]:
        return [self._item(body) for line in lines if (body := line.removesuffix(b"\r"))]
