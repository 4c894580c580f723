"""The command `triplewire mirror`, which republishes the events of one stream to another."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

import click

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost
from triplewire.broker.wire.gap_markers import MissedPeriodMarkers
from triplewire.clients.commands.common import report_disconnect, run_until_signal
from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.protocol.failures import classify_failure
from triplewire.clients.settings import create_reconnect_backoff
from triplewire.clients.streams.consumer import AsyncStreamConsumer
from triplewire.clients.streams.progress import is_history_gap_event, parse_event_timestamp
from triplewire.clients.streams.publisher import AsyncStreamPublisher
from triplewire.clients.streams.settings import StreamSettings
from triplewire.clients.streams.urls import consume_url

from .common import (
    StreamAccessOptions,
    checkpoint_file_option,
    stream_access_options,
    validate_stream_url,
    warn_about_missed_events,
)


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("triplewire mirror http://plant.example:8001/events http://localhost:8001/events"),
)
@stream_access_options
@checkpoint_file_option
@click.argument("from_url", callback=validate_stream_url)
@click.argument("to_url", callback=validate_stream_url)
def mirror(from_url: str, to_url: str, *, access: StreamAccessOptions, state: str | None) -> None:
    """Copy the events of one stream to another as they arrive, until Ctrl+C or SIGTERM.

    Events keep their IDs, so a repeated event is dropped as a duplicate, and none is lost when a connection
    breaks. The token is sent to both servers. The position in --state advances only after the target has accepted an
    event.
    """
    settings = access.settings
    consumer = AsyncStreamConsumer(
        consume_url(from_url, "priority"),
        settings=settings,
        authorization=access.authorization,
        state=state,
        compressed=False,
        commands=True,
        on_gap=warn_about_missed_events,
        on_disconnect=report_disconnect,
    )
    publisher = AsyncStreamPublisher(to_url, settings=settings, authorization=access.authorization)

    async def work() -> None:
        async with consumer, publisher:
            await copy_events(consumer, publisher, settings, report_disconnect)

    run_until_signal(work())


async def copy_events(
    consumer: AsyncStreamConsumer,
    publisher: AsyncStreamPublisher,
    settings: StreamSettings,
    on_lost: Callable[[ClientError], object],
) -> None:
    """Publish the consumer's events, batch by batch, until the consumer ends.

    If publishing fails temporarily, `on_lost` is called and the batch is retried. The next batch is read only
    after the target has accepted this one. A gap that the source reports becomes a gap marker in the target.

    Raises:
        BrokerRefused: One of the servers rejected a request with a 4xx status.
        ClientError: The consumer failed.
    """
    backoff = create_reconnect_backoff(settings)
    markers = MissedPeriodMarkers("mirror")
    last_published_at = 0.0
    async for events in consumer.batches():
        batch = [
            markers.create(last_published_at, time.time()) if is_history_gap_event(event) else event for event in events
        ]
        last_published_at = parse_event_timestamp(events[-1]) or last_published_at
        while True:
            try:
                await publisher.publish(*batch)
            except (ConnectionLost, BrokerRefused) as error:
                if not classify_failure(error).is_temporary:
                    raise
                on_lost(error)
                await asyncio.sleep(backoff.next_delay_s())
            else:
                backoff.reset()
                break
