"""Continuous publishers, which stream events in a long chunked POST instead of waiting for a response to each.

`AsyncContinuousPublisher` runs on an event loop. `ContinuousPublisher` runs one on a background thread.

Events are collected for `buffering_s` and sent as one chunk. The response acknowledges all events of the POST, which
ends after `post_items`, `post_bytes` or `post_s`, or on `flush`. Until then the publisher retains the events. If no
response arrives, it sends them again with the same IDs, and the server drops those that it already has. So no
event is lost, and none is duplicated while the server remembers its ID. So a POST also ends after
`MAX_UNACKNOWLEDGED_EVENTS`, which is well below the number of IDs that any server remembers by default.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients.protocol.authorization import Authorization, as_token_source
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.failures import classify_status
from triplewire.clients.protocol.flows import (
    HttpReply,
    parse_error_response,
    retry_delay_s,
)
from triplewire.clients.protocol.loop_thread import EventLoopThread
from triplewire.clients.settings import create_reconnect_backoff

from .chunked_post import ChunkedPost, EarlyResponse
from .settings import StreamSettings
from .urls import publish_url

# Shared by all blocking publishers of the process.
_SHARED_EVENT_LOOP_THREAD = EventLoopThread()
MAX_UNACKNOWLEDGED_EVENTS = 1000
_STREAM_MEDIA_TYPE = "application/ztreamy-stream"


class UnacknowledgedEventBuffer:
    """The encoded events that a continuous publisher has accepted and the server has not yet acknowledged.

    An event is queued, moves into a POST, and is dropped when that POST succeeds. The counters count all
    events since the start. This class does no I/O.
    """

    def __init__(self, settings: StreamSettings) -> None:
        self._max_queued_events = settings.waiting_items
        self._max_events_per_post = min(settings.post_items, MAX_UNACKNOWLEDGED_EVENTS)
        self._max_bytes_per_post = settings.post_bytes
        self._queued_events: deque[bytes] = deque()
        self._posted_events: list[bytes] = []
        self._posted_bytes = 0
        self.published_event_count = 0
        self.acknowledged_event_count = 0
        self.flush_until_event_count = 0  # the `acknowledged_count` that a flush waits for

    @property
    def is_queue_full(self) -> bool:
        """Whether the number of events that wait for a POST has reached the setting `waiting_items`."""
        return len(self._queued_events) >= self._max_queued_events

    @property
    def is_fully_acknowledged(self) -> bool:
        """Whether all published events have been acknowledged."""
        return self.published_event_count == self.acknowledged_event_count

    @property
    def is_queue_empty(self) -> bool:
        """Whether no events are queued for a POST."""
        return not self._queued_events

    @property
    def is_current_post_full(self) -> bool:
        """Whether the current POST has reached its size limit and must end."""
        return len(self._posted_events) >= self._max_events_per_post or self._posted_bytes >= self._max_bytes_per_post

    @property
    def has_posted_all_events_to_flush(self) -> bool:
        """Whether a call to `flush` is waiting, and the current POST already contains all events that it waits for."""
        return (
            self.acknowledged_event_count
            < self.flush_until_event_count
            <= self.acknowledged_event_count + len(self._posted_events)
        )

    def enqueue(self, encoded_event: bytes) -> None:
        """Add an encoded event to the queue."""
        self._queued_events.append(encoded_event)
        self.published_event_count += 1

    def move_queued_events_to_post(self) -> bytes:
        """Move as many queued events as fit into the current POST, and return their bytes."""
        start = len(self._posted_events)
        while self._queued_events and not self.is_current_post_full:
            encoded_event = self._queued_events.popleft()
            self._posted_events.append(encoded_event)
            self._posted_bytes += len(encoded_event)
        return b"".join(self._posted_events[start:])

    def current_post_body(self) -> bytes:
        """Return the bytes of all events in the current POST, for sending them again."""
        return b"".join(self._posted_events)

    def acknowledge_post(self) -> None:
        """Drop the events of the current POST, which the server has accepted."""
        self.acknowledged_event_count += len(self._posted_events)
        self._posted_events.clear()
        self._posted_bytes = 0


class AsyncContinuousPublisher(AsyncClosing):
    """Publisher for asyncio that sends events to one stream in the background.

    Failed requests are retried indefinitely with growing delays, while up to `waiting_items` events are
    queued. A client error (4xx) stops the publisher, and every later call raises it.

    Args:
        url: URL of the stream.
        settings: Timeouts and limits.
        authorization: Token, or source of tokens.
    """

    def __init__(
        self, url: str, *, settings: StreamSettings | None = None, authorization: Authorization | None = None
    ) -> None:
        self._settings = settings or StreamSettings()
        self._url = publish_url(url, "publish-cont")
        self._token_source = as_token_source(authorization)
        self._backoff = create_reconnect_backoff(self._settings)
        self._send_buffer = UnacknowledgedEventBuffer(self._settings)
        self._sender_wakeup_event = asyncio.Event()  # set for new events and for a flush
        # Notified when the queue shrinks, events are acknowledged, or the sender fails.
        self._send_progress_condition = asyncio.Condition()
        self._sender_task: asyncio.Task[None] | None = None
        self._fatal_error: Exception | None = None
        self._last_connection_error: ConnectionLost | None = None
        self._token_rejected_by_server: str | None = None

    @property
    def unanswered(self) -> int:
        """The number of published events that the server has not acknowledged yet."""
        return self._send_buffer.published_event_count - self._send_buffer.acknowledged_event_count

    async def publish(self, *items: Item) -> None:
        """Queue events for sending in order. Wait while the queue is full.

        Raises:
            BrokerRefused: The server rejected a request. Events published since the last flush may be lost.
        """
        if self._sender_task is None:
            self._sender_task = asyncio.ensure_future(self._run_sender())
        for event in items:
            if self._send_buffer.is_queue_full:
                await self._wait_until(lambda: not self._send_buffer.is_queue_full)
            self._raise_if_failed()
            self._send_buffer.enqueue(encode_event(event))
            self._sender_wakeup_event.set()

    async def flush(self, timeout_s: float | None = None) -> None:
        """Wait until the server has acknowledged all events published so far.

        Raises:
            BrokerRefused: The server rejected a request.
            ConnectionLost: The timeout expired. The publisher keeps retrying.
        """
        flush_target = self._send_buffer.flush_until_event_count = self._send_buffer.published_event_count
        self._sender_wakeup_event.set()
        try:
            async with asyncio.timeout(timeout_s):
                await self._wait_until(lambda: self._send_buffer.acknowledged_event_count >= flush_target)
        except TimeoutError as error:
            cause = f": {self._last_connection_error}" if self._last_connection_error is not None else ""
            raise ConnectionLost(f"{self.unanswered} events were not acknowledged in time{cause}") from error
        self._raise_if_failed()

    async def close(self, timeout_s: float | None = None) -> None:
        """Wait until the server has acknowledged all events, and stop. Events still pending at `timeout_s` are dropped.

        By default, this waits for as long as the server acknowledges some events every `settings.timeout_s`.

        Raises:
            BrokerRefused: The server rejected a request.
            ConnectionLost: The timeout expired.
        """
        try:
            if timeout_s is None:
                await self._flush_while_progressing()
            else:
                await self.flush(timeout_s)
        finally:
            if self._sender_task is not None:
                self._sender_task.cancel()
                await asyncio.wait([self._sender_task])

    async def _flush_while_progressing(self) -> None:
        while True:
            acknowledged_count = self._send_buffer.acknowledged_event_count
            try:
                return await self.flush(self._settings.timeout_s)
            except ConnectionLost:
                if self._send_buffer.acknowledged_event_count == acknowledged_count:
                    raise

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        async with self._send_progress_condition:
            await self._send_progress_condition.wait_for(lambda: condition() or self._fatal_error is not None)

    async def _wake_publish_and_flush_waiters(self) -> None:
        async with self._send_progress_condition:
            self._send_progress_condition.notify_all()

    def _raise_if_failed(self) -> None:
        if self._fatal_error is not None:
            raise self._fatal_error

    async def _run_sender(self) -> None:
        try:
            while True:
                while self._send_buffer.is_fully_acknowledged:
                    await self._sender_wakeup_event.wait()
                    self._sender_wakeup_event.clear()
                await self._attempt_post()
        except Exception as error:  # noqa: BLE001 - any error is passed on to the callers
            self._fatal_error = error
            await self._wake_publish_and_flush_waiters()

    async def _attempt_post(self) -> None:
        """Send one POST with the unacknowledged and newly queued events, and back off if it fails."""
        try:
            reply = await self._send_post_request()
        except ConnectionLost as error:
            self._last_connection_error = error
            await asyncio.sleep(self._backoff.next_delay_s())
            return
        if reply is None:
            return
        if 200 <= reply.status < 300:
            self._send_buffer.acknowledge_post()
            self._backoff.reset()
            self._token_rejected_by_server = self._last_connection_error = None
            await self._wake_publish_and_flush_waiters()
            return
        self._last_connection_error = ConnectionLost(str(parse_error_response(reply)))
        await asyncio.sleep(retry_delay_s(reply, 0, self._settings) + self._backoff.next_delay_s())

    async def _send_post_request(self) -> HttpReply | None:
        """Send one POST and return its response, or None if it should be retried immediately with a new token.

        Raises:
            BrokerRefused: The failure is permanent.
            ConnectionLost: The failure may be temporary.
        """
        refused_token = self._token_rejected_by_server
        token = self._token_source.known(refused_token) or await self._token_source.token_async(refused_token)
        headers = {"Content-Type": _STREAM_MEDIA_TYPE, "Accept": "application/json, */*;q=0.1"}
        if token.text is not None:
            headers["Authorization"] = f"Bearer {token.text}"
        post = await ChunkedPost.open(self._url, headers, self._settings)
        try:
            with suppress(EarlyResponse):
                await self._send_body(post)
            reply = await post.finish(self._settings.timeout_s)
        finally:
            await post.close()
        if reply.status == 401 and token.text is not None and refused_token is None:
            self._token_rejected_by_server = token.text
            return None
        if not (200 <= reply.status < 300 or classify_status(reply.status).is_temporary):
            raise parse_error_response(reply)
        return reply

    async def _send_body(self, post: ChunkedPost) -> None:
        """Write events to a chunked POST: first those of a failed attempt, then new ones as they are published.

        Return when the POST reaches its size or time limit, or contains all events that a flush waits for.
        """
        loop = asyncio.get_running_loop()
        ends_at = loop.time() + self._settings.post_s
        data = self._send_buffer.current_post_body() + self._send_buffer.move_queued_events_to_post()
        while True:
            if data:
                await post.send(data)
                await self._wake_publish_and_flush_waiters()
            if self._send_buffer.is_current_post_full or self._send_buffer.has_posted_all_events_to_flush:
                return
            try:
                async with asyncio.timeout_at(ends_at):
                    await self._wait_for_events()
            except TimeoutError:
                return
            data = self._send_buffer.move_queued_events_to_post()

    async def _wait_for_events(self) -> None:
        """Wait until an event is queued, and then another `buffering_s` seconds so that more events share its chunk.

        The extra wait is skipped if a call to `flush` is waiting.
        """
        self._sender_wakeup_event.clear()
        while self._send_buffer.is_queue_empty and not self._send_buffer.has_posted_all_events_to_flush:
            await self._sender_wakeup_event.wait()
            self._sender_wakeup_event.clear()
        if self._send_buffer.flush_until_event_count <= self._send_buffer.acknowledged_event_count:
            await asyncio.sleep(self._settings.buffering_s)


class ContinuousPublisher(Closing):
    """The blocking version of `AsyncContinuousPublisher`, with the same arguments. Threads may share a publisher."""

    def __init__(
        self, url: str, *, settings: StreamSettings | None = None, authorization: Authorization | None = None
    ) -> None:
        self._async_publisher = AsyncContinuousPublisher(url, settings=settings, authorization=authorization)

    @property
    def unanswered(self) -> int:
        """The number of published events that the server has not acknowledged yet."""
        return self._async_publisher.unanswered

    def publish(self, *items: Item) -> None:
        """Queue events for sending in order, blocking while the queue is full.

        See `AsyncContinuousPublisher.publish`.
        """
        _SHARED_EVENT_LOOP_THREAD.run(self._async_publisher.publish(*items))

    def flush(self, timeout_s: float | None = None) -> None:
        """Block until the server has acknowledged all published events. See `AsyncContinuousPublisher.flush`."""
        _SHARED_EVENT_LOOP_THREAD.run(self._async_publisher.flush(timeout_s))

    def close(self, timeout_s: float | None = None) -> None:
        """Block until the server has acknowledged all events, and stop. See `AsyncContinuousPublisher.close`."""
        _SHARED_EVENT_LOOP_THREAD.run(self._async_publisher.close(timeout_s))
