"""Stream publishers: the blocking `StreamPublisher`, and `AsyncStreamPublisher` for asyncio.

The server responds when it has accepted the events, before consumers receive them. It accepts all events of a POST or
none, and drops the recent events that it already has, so a POST whose response was lost can be repeated.
`continuous.py` sends many small events without waiting for each response.
"""

from __future__ import annotations

import gzip
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

import httpx

from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.wire.depth import check_json_limits
from triplewire.broker.wire.event_json import encode_events_as_json_array
from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.flows import HttpFlow, HttpRequestAction, HttpRequestFlows
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver, HttpDriver

from .settings import StreamSettings
from .urls import publish_url

EVENT_MEDIA_TYPE = "application/ztreamy-event"
_DUPLICATES_HEADER = "triplewire-duplicates"
_ACCEPT_HEADER = "application/json, */*;q=0.1"


class PublishRequestFlows(HttpRequestFlows):
    """Factory of generators that yield the HTTP requests for publishing events, and do no I/O themselves.

    `sends_json` selects JSON, and `uses_gzip` gzip.
    """

    def __init__(
        self,
        settings: StreamSettings,
        authorization: Authorization | None,
        *,
        sends_json: bool,
        uses_gzip: bool,
    ) -> None:
        super().__init__(settings, authorization)
        self._max_events_per_post = settings.post_items
        self._max_bytes_per_post = settings.post_bytes
        self._sends_json = sends_json
        self._uses_gzip = uses_gzip

    def publish(self, url: str, events: Iterable[Item]) -> HttpFlow[int]:
        """Publish events in one or more POST requests, and return how many the server dropped as duplicates.

        Raises:
            BrokerRefused: A request was rejected, and no later request was sent.
            ConnectionLost: A request may or may not have been accepted.
        """
        duplicate_count = 0
        for batch in split_into_batches(events, self._max_events_per_post, self._max_bytes_per_post):
            for body in _encode_json_bodies(batch) if self._sends_json else [b"".join(map(encode_event, batch))]:
                reply = yield from self.request_or_raise(self._build_request(url, body), _ACCEPT_HEADER)
                with suppress(ValueError):
                    duplicate_count += int(reply.headers.get(_DUPLICATES_HEADER, "0"))
        return duplicate_count

    def _build_request(self, url: str, body: bytes) -> HttpRequestAction:
        headers = {"content-type": "application/json" if self._sends_json else EVENT_MEDIA_TYPE}
        if self._uses_gzip:
            body = gzip.compress(body, 6, mtime=0)
            headers["content-encoding"] = "gzip"
        return HttpRequestAction("POST", url, (), headers, body, is_safe_to_retry=True)


def _encode_json_bodies(events: Sequence[Item]) -> list[bytes]:
    """Encode events as one JSON array, or as several if a server would refuse to parse so many tokens at once."""
    body = encode_events_as_json_array(events)
    if len(events) > 1:
        try:
            check_json_limits(body.decode())
        except QueryTooComplex:
            middle = len(events) // 2
            return _encode_json_bodies(events[:middle]) + _encode_json_bodies(events[middle:])
    return [body]


def split_into_batches(events: Iterable[Item], max_events: int, max_bytes: int) -> Iterator[list[Item]]:
    """Split events, in order, into batches of at most `max_events` and `max_bytes`. A larger event is its own batch."""
    batch: list[Item] = []
    size = 0
    for event in events:
        length = len(encode_event(event))
        if batch and (len(batch) >= max_events or size + length > max_bytes):
            yield batch
            batch = []
            size = 0
        batch.append(event)
        size += length
    if batch:
        yield batch


class StreamPublisher(Closing):
    """Blocking publisher of events to a stream. It reuses connections, and threads may share it.

    Args:
        url: URL of the stream, such as `http://localhost:8001/events`.
        settings: Timeouts and limits.
        authorization: Token, or source of tokens.
        as_json: Whether to send JSON instead of the native format.
        compressed: Whether to compress requests with gzip.
        transport: httpx transport, for tests.
    """

    def __init__(
        self,
        url: str,
        *,
        settings: StreamSettings | None = None,
        authorization: Authorization | None = None,
        as_json: bool = False,
        compressed: bool = False,
        transport: httpx.BaseTransport | None = None,
    ) -> None:
        settings = settings or StreamSettings()
        self._url = publish_url(url)
        self._publish_request_flows = PublishRequestFlows(
            settings, authorization, sends_json=as_json, uses_gzip=compressed
        )
        self._driver = HttpDriver(settings, transport=transport)

    def publish(self, *items: Item) -> int:
        """Publish events in order, and return when the server has accepted them.

        The events of one POST (`post_items`, `post_bytes`) are accepted atomically.

        Returns:
            The number of events that the server dropped because it already had their IDs.

        Raises:
            BrokerRefused: The server rejected a request. Earlier requests were accepted.
            ConnectionLost: The server is unreachable or did not respond, and may have accepted the events.
                Publishing them again is harmless while the server remembers their IDs.
        """
        return self._driver.run_flow(self._publish_request_flows.publish(self._url, items))

    def close(self) -> None:
        """Close the connections."""
        self._driver.close()


class AsyncStreamPublisher(AsyncClosing):
    """The asyncio version of `StreamPublisher`. It takes the same arguments."""

    def __init__(
        self,
        url: str,
        *,
        settings: StreamSettings | None = None,
        authorization: Authorization | None = None,
        as_json: bool = False,
        compressed: bool = False,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        settings = settings or StreamSettings()
        self._url = publish_url(url)
        self._publish_request_flows = PublishRequestFlows(
            settings, authorization, sends_json=as_json, uses_gzip=compressed
        )
        self._driver = AsyncHttpDriver(settings, transport=transport)

    async def publish(self, *items: Item) -> int:
        """Publish events in order, and return when the server has accepted them. See `StreamPublisher.publish`."""
        return await self._driver.run_flow(self._publish_request_flows.publish(self._url, items))

    async def close(self) -> None:
        """Close the connections."""
        await self._driver.close()
