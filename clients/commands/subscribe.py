"""The command `triplewire subscribe`, which prints a query's results and their changes."""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import IO
from urllib.parse import urlsplit

import click

from triplewire.broker.model import Notification, Query, Row
from triplewire.broker.wire.subscribe import encode_broker_message
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.callbacks import (
    Callbacks,
    CallbackWithArgument,
    InitialResultsReceived,
    ResultsChanged,
    SubscriptionEnded,
    SubscriptionEvent,
    SubscriptionFailed,
)
from triplewire.clients.prefixes import TermFormatter
from triplewire.clients.protocol.addresses import to_websocket_url

from .broker_lists import SeveralUrls, find_responding_broker, split_urls
from .common import (
    CredentialAndTlsOptions,
    broker_options,
    is_terminal,
    query_dataset_options,
    report_disconnect,
    run_until_signal,
)
from .graph_options import GraphResolver
from .help import SectionedCommand, format_examples
from .operations import ProfileEntry, SparqlText, operation_options, override_query_dataset
from .sparql_client import CommandClient
from .waiting_subscriber import WaitingSubscriber

_GREEN = "\x1b[32m"
_RED = "\x1b[31m"
_RESET_COLOR = "\x1b[0m"


class NotificationPrinter(Callbacks):
    """The callbacks of `triplewire subscribe`. With `term_formatter`, rows are printed in color and IRIs are shortened.

    `stopped` is set after `notifications_until_exit` notifications or after a failure, which is then stored in `error`.
    """

    def __init__(
        self,
        output_stream: IO[str],
        term_formatter: TermFormatter | None = None,
        *,
        as_json: bool = False,
        notifications_until_exit: int | None = None,
    ) -> None:
        super().__init__()
        self._output_stream = output_stream
        self._term_formatter = term_formatter
        self._as_json = as_json
        self._notifications_until_exit = notifications_until_exit
        self._printed_header_variables: tuple[str, ...] | None = None
        self.stopped = asyncio.Event()
        self.error: Exception | None = None

    def select_callbacks(self, event: SubscriptionEvent) -> Iterator[CallbackWithArgument]:
        """Yield the callback for a subscription event. Every kind of event goes to the same printing method."""
        yield self._print_event_unless_stopped, event

    def _print_event_unless_stopped(self, event: SubscriptionEvent) -> None:
        if self.stopped.is_set():
            return
        try:
            self._print_event(event)
        except OSError as error:  # The reader has closed the pipe.
            self._stop_with_error(error)

    def _print_event(self, event: SubscriptionEvent) -> None:
        match event:
            case InitialResultsReceived(_, notification):
                self._print_notification(notification)
            case ResultsChanged(_, notification):
                self._print_notification(notification)
                if self._notifications_until_exit is not None:
                    self._notifications_until_exit -= 1
            case SubscriptionFailed(_, error):
                self._stop_with_error(error)
            case SubscriptionEnded():
                return
        if self._notifications_until_exit == 0:
            self.stopped.set()

    def _stop_with_error(self, error: Exception) -> None:
        self.error = error
        self.stopped.set()

    def _print_notification(self, notification: Notification) -> None:
        if self._as_json:
            self._write_lines([encode_broker_message(notification)])
            return
        delta = notification.delta
        if delta.vars != self._printed_header_variables:
            self._printed_header_variables = delta.vars
            self._write_lines(["\t".join(["#", *(f"?{name}" for name in delta.vars)])])
        # Removed rows come first, so that a changed value reads as old, then new.
        self._write_lines(self._format_rows("-", _RED, delta.removed))
        self._write_lines(self._format_rows("+", _GREEN, delta.added))

    def _format_rows(self, sign: str, color: str, rows: Counter[Row]) -> Iterator[str]:
        for row in rows.elements():
            if self._term_formatter is None:
                yield "\t".join([sign, *("" if term is None else str(term) for term in row)])
            else:
                cells = ("" if term is None else self._term_formatter.format(term) for term in row)
                yield color + "\t".join([sign, *cells]) + _RESET_COLOR

    def _write_lines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self._output_stream.write(line + "\n")
        self._output_stream.flush()


def _to_http_url(url: str) -> str:
    """Convert a WebSocket URL to the HTTP URL of the same host and port, from which tokens are requested."""
    if not url.startswith("ws"):
        return url
    parts = urlsplit(url)
    return f"{'https' if parts.scheme == 'wss' else 'http'}://{parts.netloc}"


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("triplewire subscribe 'SELECT ?room ?t { ?room <http://example.org/temperature> ?t }'"),
)
@broker_options(
    "The broker, or the WebSocket URL to subscribe at.", check_url=to_websocket_url, several_urls=SeveralUrls.KEEP
)
@operation_options("query")
@click.option("--alias", metavar="NAME", help="Name the subscription in the broker's log.")
@click.option("--json", "as_json", is_flag=True, help="Print each notification as one line of JSON.")
@click.option(
    "--count",
    type=click.IntRange(0),
    metavar="N",
    help="End after N notifications; the initial results do not count.",
)
@query_dataset_options
def subscribe(
    *,
    url: str,
    access: CredentialAndTlsOptions,
    source: SparqlText | ProfileEntry,
    alias: str | None,
    as_json: bool,
    count: int | None,
    default_graphs: tuple[str, ...],
    named_graphs: tuple[str, ...],
) -> None:
    """Subscribe to a query: print its results, then each row that is added (+) or removed (-).

    The first line names the variables. Tabs separate the columns, and terms are written as in SPARQL. After a lost
    connection the command reconnects, and prints only what changed meanwhile.

    Ctrl+C or SIGTERM unsubscribes and exits with 0.
    """
    request = source.build_subscription(url)
    http_urls = [_to_http_url(each) for each in split_urls(url)]
    options = source.resolve_client_options(",".join(http_urls), access)
    query = request.operation
    if default_graphs or named_graphs:
        http_url = http_urls[0] if len(http_urls) == 1 else find_responding_broker(http_urls, options["settings"])
        with CommandClient(source.locate_queries(http_url), access.timeout_s, **options) as client:
            query = override_query_dataset(query, default_graphs, named_graphs, GraphResolver(client))
    subscriber_class = WaitingSubscriber if access.timeout_s is None else AsyncSubscriber
    subscriber = subscriber_class(
        request.url,
        **options,
        on_disconnect=report_disconnect,
        on_reconnect=_report_reconnect,
    )
    prefixes = TermFormatter.from_query(query.sparql) if is_terminal() and not as_json else None
    run_until_signal(
        _print_until_stopped(
            subscriber,
            query,
            alias,
            NotificationPrinter(sys.stdout, prefixes, as_json=as_json, notifications_until_exit=count),
        )
    )


async def _print_until_stopped(
    subscriber: AsyncSubscriber, query: Query, alias: str | None, printer: NotificationPrinter
) -> None:
    main = asyncio.current_task()
    assert main is not None
    async with subscriber:
        live = await subscriber.follow(query, alias, printer)
        try:
            await printer.stopped.wait()
        finally:
            main.uncancel()
            await subscriber.unsubscribe(live)
    if printer.error is not None:
        raise printer.error


def _report_reconnect(_: None) -> None:
    print("triplewire: connected again", file=sys.stderr)
