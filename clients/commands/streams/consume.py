"""The command `triplewire consume`, which prints the events of a stream."""

from __future__ import annotations

import sys
from dataclasses import replace
from urllib.parse import urlencode, urlsplit, urlunsplit

import click

from triplewire.broker.wire.event_json import encode_events_as_json_lines
from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients.commands.common import is_terminal, report_disconnect, run_until_signal
from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.prefixes import escape_control_characters
from triplewire.clients.streams.consumer import AsyncStreamConsumer
from triplewire.clients.streams.filters import build_filters
from triplewire.clients.streams.urls import consume_url

from .common import (
    StreamAccessOptions,
    checkpoint_file_option,
    stream_access_options,
    validate_stream_url,
    warn_about_missed_events,
)


def _parse_filters(_: click.Context, __: click.Parameter, given: tuple[str, ...]) -> list[tuple[str, str]]:
    pairs = [(name, value) for name, _, value in (text.partition("=") for text in given)]
    try:
        build_filters(pairs)
    except ValueError as error:
        raise click.BadParameter(str(error)) from error
    return pairs


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("triplewire consume http://localhost:8001/events --filter event-type=alarm"),
)
@stream_access_options
@click.option("--last-seen", metavar="ID", help="Start after the event with this ID.")
@checkpoint_file_option
@click.option(
    "--filter",
    "filters",
    metavar="NAME=VALUE",
    multiple=True,
    callback=_parse_filters,
    help=(
        "Print only events that match: source, application, event-type, vocabulary (beginning of an IRI), "
        "triple (as `* <http://p> ?v`) or ask (SPARQL)."
    ),
)
@click.option("--filter-here", is_flag=True, help="Filter in this process, for servers that cannot filter.")
@click.option(
    "--format",
    "form",
    type=click.Choice(["items", "ldjson", "bodies"]),
    default="items",
    show_default=True,
    help="What to print of each event.",
)
@click.option("--count", type=click.IntRange(1), metavar="N", help="Exit after N events.")
@click.option("--region", default="", metavar="NAME", help="Your region: a tracker chooses a relay near it.")
@click.argument("stream_url", callback=validate_stream_url)
@click.argument("others", metavar="[OTHER_URL]...", nargs=-1, callback=validate_stream_url)
def consume(
    stream_url: str,
    others: tuple[str, ...],
    *,
    access: StreamAccessOptions,
    last_seen: str | None,
    state: str | None,
    filters: list[tuple[str, str]],
    filter_here: bool,
    form: str,
    count: int | None,
    region: str,
) -> None:
    """Print the events of a stream as they arrive, until Ctrl+C or SIGTERM.

    STREAM_URL is the URL of a stream, or of a tracker (/consume/NAME), which redirects to a relay. After a
    lost connection the command reconnects, to another relay or OTHER_URL if necessary, and continues after the last
    event. Filters with different names must all match; of several with the same name, one must match.
    """
    urls = [stream_url, *others]
    if filters and not filter_here:
        urls = [_add_query_parameters(url, filters) for url in urls]
    consumer = AsyncStreamConsumer(
        *urls,
        settings=replace(access.settings, region=region),
        authorization=access.authorization,
        last_seen=last_seen,
        state=state,
        filters=build_filters(filters),
        on_gap=warn_about_missed_events,
        on_disconnect=report_disconnect,
    )
    run_until_signal(_print_events(consumer, form, count))


def _add_query_parameters(url: str, parameters: list[tuple[str, str]]) -> str:
    parts = urlsplit(consume_url(url))
    query = "&".join(filter(None, (parts.query, urlencode(parameters))))
    return urlunsplit((parts.scheme, parts.netloc, parts.path, query, ""))


async def _print_events(consumer: AsyncStreamConsumer, form: str, count: int | None) -> None:
    remaining = count
    to_terminal = is_terminal()
    async with consumer:
        async for event in consumer:
            _write_output(_encode_event(event, form), to_terminal=to_terminal)
            remaining = None if remaining is None else remaining - 1
            if remaining == 0:
                consumer.done()
                return


def _encode_event(event: Item, form: str) -> bytes:
    match form:
        case "items":
            return encode_event(event)
        case "ldjson":
            return encode_events_as_json_lines([event])
        case _:
            return event.body + b"\n"


def _write_output(data: bytes, *, to_terminal: bool) -> None:
    if to_terminal:
        # Escape control characters, so that a publisher cannot control the terminal.
        lines = data.decode(errors="replace").replace("\r\n", "\n").split("\n")
        text = "\n".join(map(escape_control_characters, lines))
        print(text.rstrip("\n"), end="\n\n", flush=True)
        return
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
