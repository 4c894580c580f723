"""Stream consumers: the blocking `StreamConsumer`, and `AsyncStreamConsumer` for asyncio."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Generator, Iterable
from os import PathLike
from random import SystemRandom
from typing import Any

import httpx

from triplewire.broker.errors import ClientError
from triplewire.broker.wire.items import Item
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing

from .driver import AsyncConsumerHttpDriver, ConsumerHttpDriver
from .following import ConsumerHooks, ConsumerSession, Gap
from .last_seen import LastSeen, LastSeenPositionFile
from .settings import StreamSettings
from .urls import consume_url


class _BaseStreamConsumer:
    """Constructor and state shared by the blocking and the asyncio consumer."""

    def __init__(
        self,
        url: str,
        *others: str,
        settings: StreamSettings | None = None,
        authorization: Authorization | None = None,
        last_seen: str | LastSeen | None = None,
        state: str | PathLike[str] | None = None,
        compressed: bool = True,
        filters: Iterable[Callable[[Item], bool]] = (),
        on_gap: Callable[[Gap], object] | None = None,
        on_disconnect: Callable[[ClientError | None], object] | None = None,
        on_reconnect: Callable[[], object] | None = None,
        commands: bool = False,
        transport: httpx.BaseTransport | httpx.AsyncBaseTransport | None = None,
    ) -> None:
        self._settings = settings or StreamSettings()
        self._transport: Any = transport  # for tests; blocking or async, to match the driver
        endpoint = "compressed" if compressed else "stream"
        self._session = ConsumerSession(
            [consume_url(stream_url, endpoint) for stream_url in (url, *others)],
            self._settings,
            hooks=ConsumerHooks(tuple(filters), on_gap, on_disconnect, on_reconnect, commands),
            rng=SystemRandom(),
            authorization=authorization,
            last_seen=last_seen,
            state=LastSeenPositionFile(state) if state is not None else None,
            compressed=compressed,
        )
        self._create_http_driver()

    def _create_http_driver(self) -> None:
        raise NotImplementedError

    @property
    def last_seen(self) -> str | None:
        """The ID of the last event that the application has finished with, after which the consumer would resume."""
        return self._session.last_seen

    @property
    def position(self) -> LastSeen | None:
        """The place at which the consumer would resume. Unlike an ID, it lets a server detect every gap."""
        return self._session.position

    @property
    def is_connected(self) -> bool:
        """Whether a server is sending the stream. The consumer connects, and notices a loss, only while it iterates."""
        return self._session.is_connected

    @property
    def connection_error(self) -> ClientError | None:
        """The reason why the last connection or attempt to connect failed, or None while connected.

        It is also None before the first attempt has ended, and after a server has ended its response properly.
        """
        return self._session.connection_error

    def done(self) -> None:
        """Mark the most recent event as processed, so that it is not delivered again after a restart.

        Requesting the next event does this implicitly. Call `done` if the program may stop or crash before then.
        """
        self._session.mark_processed_and_save_position()


class StreamConsumer(_BaseStreamConsumer, Closing):
    """Iterator over the events of a stream, which yields each event once and in order, even across reconnects.

    ::

        with StreamConsumer("http://localhost:8001/events", state="events.seen") as consumer:
            for event in consumer:
                print(event.body)

    A lost or idle connection is reopened after a growing delay.

    Args:
        url: URL of the stream, optionally ending in `/compressed`, `/stream` or `/priority`. A tracker's URL,
            such as `http://tracker:8003/consume/events`, redirects to a relay, and to another relay if that
            one fails or refuses.
        *others: URLs to try if `url` does not respond.
        settings: Timeouts and limits.
        authorization: Token, or source of tokens.
        last_seen: ID of the event to resume after, or an earlier consumer's `position`,
            if there is no `state` file yet.
        state: File that stores the ID of the last processed event.
        compressed: Whether to request a compressed stream.
        filters: Predicates that an event must all satisfy.
        on_gap: Called when events may be missing.
        on_disconnect: Called with the error, if any, when a connection has ended and will be reopened.
        on_reconnect: Called when a connection has been reopened.
        commands: Whether to also yield `Event-Source-Started`, `Event-Source-Finished` and the events for gaps.
        transport: httpx transport, for tests.

    Raises:
        BrokerRefused: While iterating: a 4xx response. Among relays that a tracker chose, two must refuse.
        BrokerMisbehaved: While iterating: the response is not a stream of events. Likewise after two such relays.
        ConnectionLost: While iterating: the first connection cannot be opened.
    """

    def _create_http_driver(self) -> None:
        self._driver = ConsumerHttpDriver(self._settings, self._transport)

    def __iter__(self) -> Generator[Item]:
        for batch in self.batches():
            for event in batch:
                self._session.mark_event_delivered(event)
                yield event
                self._session.mark_delivered_events_processed()

    def batches(self) -> Generator[tuple[Item, ...]]:
        """Yield the events in batches as they arrive. Requesting a batch marks the previous batch as processed."""
        return self._driver.iter_event_batches(self._session.iter_actions())

    def close(self) -> None:
        """Stop the iteration and close the connection. May be called from any thread."""
        self._driver.close()


class AsyncStreamConsumer(_BaseStreamConsumer, AsyncClosing):
    """The asyncio version of `StreamConsumer`, for `async with` and `async for`. It takes the same arguments."""

    def _create_http_driver(self) -> None:
        self._driver = AsyncConsumerHttpDriver(self._settings, self._transport)

    async def __aiter__(self) -> AsyncGenerator[Item]:
        async for batch in self.batches():
            for event in batch:
                self._session.mark_event_delivered(event)
                yield event
                self._session.mark_delivered_events_processed()

    def batches(self) -> AsyncGenerator[tuple[Item, ...]]:
        """Yield the events in batches as they arrive. Requesting a batch marks the previous batch as processed."""
        return self._driver.iter_event_batches(self._session.iter_actions())

    async def close(self) -> None:
        """Stop the iteration, even if it runs in another task, and close the connection."""
        await self._driver.close()
