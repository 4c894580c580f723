"""Handling of /publish, whose events are accepted atomically, and of /publish-cont, whose body may never end.

If the store or a derived stream has fallen behind, a request waits instead of failing. Its body is not read meanwhile,
which slows the publisher down.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import TypeAlias

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import (
    MalformedRequest,
    Overloaded,
    RequestError,
    RequestTooLarge,
    ShuttingDown,
    TooManyRequests,
    UnsupportedMediaType,
)
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.event_bodies import validate_event_body
from triplewire.broker.wire.event_json import JsonLinesReader, decode_json_events
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import PUBLISHED_EVENT_SIZE_LIMITS, EventSizeLimits, Item, ItemError
from triplewire.gates.http.decompression import BodyDecompressor
from triplewire.gates.stream.accounts import QuotaAccounts
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.parsed_event import is_rdf_event
from triplewire.gates.stream.requests import StreamingBody, StreamRequest
from triplewire.gates.stream.sources.event_triples import parse_event_triples, run_parser
from triplewire.gates.stream.stream import BacklogFull

from .protocol import StreamPortConnection

BytesReceivedCallback: TypeAlias = Callable[[int], Awaitable[None]]

# As in Ztreamy, other types such as `text/plain` get 400. The unambiguous name from Ztreamy 0.1 is also accepted.
_ZTREAMY_MEDIA_TYPES = frozenset(
    {"application/ztreamy-event", "application/x-ztreamy-event", "application/ztreamy-stream"}
)
_JSON_MEDIA_TYPE = "application/json"
_JSON_LINES_MEDIA_TYPES = frozenset({"application/x-ldjson", "application/x-ndjson"})
# Bytes that are processed between two yields to the event loop, and between two quota checks.
_PARSE_CHUNK_BYTES = _BYTES_PER_QUOTA_CHECK = 64 * 1024
_EVENTS_PARSED_BETWEEN_YIELDS = 256
# Less than the timeout of our clients, so that a store that is stuck gets them an explanation.
MAX_BACKLOG_WAIT_S = 20.0
_FIRST_BACKLOG_RETRY_S = 0.002
_MAX_BACKLOG_RETRY_S = 0.1


class JsonDocumentReader:
    """Reader for events in a single JSON document. It buffers the input and parses it in `finish`."""

    def __init__(self, limits: EventSizeLimits) -> None:
        self._limits = limits
        self._buffered_document = bytearray()
        self.error: ItemError | None = None

    def feed(self, data: bytes) -> list[Item]:
        """Buffer a chunk of the document and return no events."""
        self._buffered_document += data
        return []

    def finish(self) -> list[Item]:
        """Parse the buffered document and return its events. An empty body has none.

        Raises:
            ItemError: The document is not JSON, or an event is invalid.
        """
        return (
            decode_json_events(bytes(self._buffered_document), self._limits) if self._buffered_document.strip() else []
        )


class PublishBodyMemoryBudget:
    """Limit on the total size of the publish request bodies in memory. A reservation always succeeds if none exists."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self.reserved_bytes = 0

    def reserve(self, size: int) -> None:
        """Count `size` more bytes of a request body against the memory limit.

        Raises:
            Overloaded: The total would exceed the limit.
        """
        if self.reserved_bytes and self.reserved_bytes + size > self._max_bytes:
            raise Overloaded(f"the publish requests in progress are over {self._max_bytes} bytes (limits.bodies_bytes)")
        self.reserved_bytes += size


class PublishHandler:
    """Handler that parses the bodies of /publish and /publish-cont, and publishes their events."""

    def __init__(self, config: StreamGateConfig, limits: LimitsConfig) -> None:
        self._config = config
        self._max_rdf_depth = limits.nesting
        self._is_closing = False
        self._limits = EventSizeLimits(
            max_body_bytes=min(config.item_bytes, PUBLISHED_EVENT_SIZE_LIMITS.max_body_bytes)
        )
        self._body_memory_budget = PublishBodyMemoryBudget(limits.bodies_bytes)

    def refuse_events(self) -> None:
        """End the requests in progress at their next events, so that the streams can finish their backlogs."""
        self._is_closing = True

    async def publish(self, feed: Feed, request: StreamRequest, body: StreamingBody, publisher: str) -> int:
        """Publish all events of a request, or none, and return how many were dropped as duplicates.

        Raises:
            BrokerError: The request is invalid or too large, or the stream rejected it.
            ClientDisconnected: The client disconnected before the body was complete.
        """
        reader = self._create_event_parser(request, continuous=False)
        events: list[Item] = []
        reserved_bytes = 0
        try:
            async for data in self._iter_decoded_body(request, body):
                if reserved_bytes + len(data) > self._config.body_bytes:
                    raise RequestTooLarge(f"the body is over {self._config.body_bytes} bytes (stream.body_bytes)")
                self._body_memory_budget.reserve(len(data))
                reserved_bytes += len(data)
                events += reader.feed(data)
            events += reader.finish()
            _, body_error = await self._find_invalid_event(feed, events)
            if body_error is not None:
                raise body_error
            return await self._publish_after_backlog(feed, events, publisher)
        except ItemError as error:
            raise MalformedRequest(str(error)) from error
        finally:
            self._body_memory_budget.reserved_bytes -= reserved_bytes

    async def publish_continuously(
        self,
        feed: Feed,
        request: StreamRequest,
        body: StreamingBody,
        publisher: str,
        on_bytes_received: BytesReceivedCallback,
    ) -> int:
        """Publish events as they arrive, until the body ends or contains an invalid event.

        Return how many events were dropped as duplicates.

        `on_bytes_received` is awaited periodically with the number of new bytes, and can throttle the client.

        Raises:
            BrokerError: An event is invalid or was rejected. Earlier events were published.
            ClientDisconnected: The client disconnected. Its complete events were published.
        """
        reader = self._create_event_parser(request, continuous=True)
        reported_bytes = dropped_count = 0
        try:
            async for data in self._iter_decoded_body(request, body):
                dropped_count += await self._publish_until_invalid_event(feed, reader.feed(data), publisher)
                if reader.error is not None:
                    raise reader.error
                if body.received_bytes - reported_bytes >= _BYTES_PER_QUOTA_CHECK:
                    size = body.received_bytes - reported_bytes
                    reported_bytes = body.received_bytes
                    await on_bytes_received(size)
            return dropped_count + await self._publish_until_invalid_event(feed, reader.finish(), publisher)
        except ItemError as error:
            raise MalformedRequest(str(error)) from error

    async def _publish_until_invalid_event(self, feed: Feed, events: list[Item], publisher: str) -> int:
        """Publish events and return the number of duplicates. Stop at an invalid body, and raise its error."""
        valid_count, body_error = await self._find_invalid_event(feed, events)
        dropped_count = await self._publish_after_backlog(feed, events[:valid_count], publisher)
        if body_error is not None:
            raise body_error
        return dropped_count

    async def _find_invalid_event(self, feed: Feed, events: list[Item]) -> tuple[int, MalformedRequest | None]:
        """Return the number of events before the first that has an invalid body, and that event's error, if any."""
        graph = feed.config.store_graph
        for index, event in enumerate(events):
            try:
                validate_event_body(event)
                if graph and is_rdf_event(event):
                    await run_parser(partial(parse_event_triples, event, graph, self._max_rdf_depth), event)
                    if (index + 1) % _EVENTS_PARSED_BETWEEN_YIELDS == 0:
                        await asyncio.sleep(0)
            except ItemError as error:
                return index, MalformedRequest(str(error))
            except RequestError as error:
                return index, MalformedRequest(f"the event {event.event_id:.100} cannot be stored: {error.description}")
        return len(events), None

    async def _publish_after_backlog(self, feed: Feed, events: list[Item], publisher: str) -> int:
        """Publish events as soon as the stream has room for them, and return the number of duplicates.

        Raises:
            BrokerError: The stream rejected the events, or had no room for `MAX_BACKLOG_WAIT_S`.
        """
        if not events:
            return 0
        deadline = time.monotonic() + MAX_BACKLOG_WAIT_S
        backoff = Backoff(_FIRST_BACKLOG_RETRY_S, _MAX_BACKLOG_RETRY_S, jitter=False)
        while not self._is_closing:
            try:
                return (await feed.publish(events, publisher)).dropped_event_count
            except BacklogFull:
                if time.monotonic() >= deadline:
                    raise
            await asyncio.sleep(backoff.next_delay_s())
        raise ShuttingDown("the broker is shutting down")

    def _create_event_parser(
        self, request: StreamRequest, *, continuous: bool
    ) -> EventReader | JsonLinesReader | JsonDocumentReader:
        media_type = request.media_type
        if media_type in _ZTREAMY_MEDIA_TYPES:
            return EventReader(self._limits)
        if media_type in _JSON_LINES_MEDIA_TYPES:
            return JsonLinesReader(self._limits)
        if media_type == _JSON_MEDIA_TYPE and not continuous:
            return JsonDocumentReader(self._limits)
        problem = f"{media_type:.100} is not supported" if media_type else "the Content-Type is missing"
        json_type = "application/x-ldjson" if continuous else _JSON_MEDIA_TYPE
        native_type = "application/ztreamy-stream" if continuous else "application/ztreamy-event"
        # Ztreamy responds with 400 instead of 415, and its clients expect that.
        raise MalformedRequest(f"{problem}: use {native_type} or {json_type}", code=UnsupportedMediaType.code)

    @staticmethod
    async def _iter_decoded_body(request: StreamRequest, body: StreamingBody) -> AsyncIterator[bytes]:
        """Yield the decompressed body in small chunks, letting other tasks run between them."""
        coding = request.headers.get("content-encoding", "identity").strip().lower()
        inflater = None if coding in {"", "identity"} else BodyDecompressor(coding)
        async for data in body.iter_chunks():
            if inflater is None:
                for start in range(0, len(data), _PARSE_CHUNK_BYTES):
                    if start:
                        await asyncio.sleep(0)
                    yield data[start : start + _PARSE_CHUNK_BYTES]
            else:
                for chunk in inflater.decompress(data):
                    yield chunk
                    await asyncio.sleep(0)
        if inflater is not None:
            inflater.check_not_truncated()


class RequestBodyQuotaMeter:
    """Meter that charges the bytes of a request body to the publisher's quota.

    It does so when the request ends, and periodically during a continuous upload.
    """

    def __init__(
        self, quota_accounts: QuotaAccounts, client: str, connection: StreamPortConnection, body: StreamingBody
    ) -> None:
        self._quota_accounts = quota_accounts
        self._client = client
        self._connection = connection
        self._body = body
        self._charged_bytes = 0

    async def charge_and_throttle(self, size: int) -> None:
        """Charge `size` bytes and one request, and wait while the publisher is over its quota.

        Reading pauses instead of failing, because an error in the middle of the body would lose the events in
        transit.
        """
        client = self._client
        address = self._connection.client_address
        if not self._quota_accounts.has_limits_for(client, address):
            return
        self._charged_bytes += size
        self._quota_accounts.charge_received_bytes(client, address, size)
        while not self._connection.is_disconnected:
            try:
                pending = self._quota_accounts.charge_request(client, address)
                if pending is not None:
                    await pending
            except TooManyRequests as error:
                await asyncio.sleep(error.retry_after_s)
            else:
                return

    def charge_remaining_bytes(self) -> None:
        """Charge the bytes that have not been charged yet. Called when the request ends for any reason."""
        if self._body.received_bytes > self._charged_bytes:
            self._quota_accounts.charge_received_bytes(
                self._client, self._connection.client_address, self._body.received_bytes - self._charged_bytes
            )
