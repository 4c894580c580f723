"""The writers that turn a subscriber's messages into server-sent events.

`EventWriter` works under any ASGI server, but needs a task, a lock and a timer for each batch. On the broker's own
port, an idle send queue uses a `DirectEventWriter` instead, for as long as the client keeps up. Both write only whole
events, and the send queue never uses both at once.
"""

from __future__ import annotations

import asyncio
from itertools import starmap

from triplewire.broker.model import Failure, Notification
from triplewire.broker.wire.subscribe import BrokerMessage, json_to_utf8
from triplewire.gates.http.connection import ChunkWriter
from triplewire.gates.http.response import HttpResponse
from triplewire.gates.subscribers.leases import SubscriptionTokenGuard
from triplewire.gates.subscribers.send_queue import BoundedSendQueue, MessageBatch


class EventWriter:
    """A writer that sends events and heartbeats as ASGI events of a response that has started."""

    __slots__ = ("_has_failed", "_leases", "_lock", "_response", "_send_queue")

    def __init__(
        self, response: HttpResponse, send_queue: BoundedSendQueue, leases: SubscriptionTokenGuard | None
    ) -> None:
        self._response = response
        self._send_queue = send_queue
        self._leases = leases
        self._lock = asyncio.Lock()
        self._has_failed = False

    def encode(self, batch: MessageBatch) -> bytes:
        """Return the events of a batch that is about to be sent. A failure makes it the end of the stream."""
        if isinstance(batch[-1][0], Failure):
            self._has_failed = True
            self._send_queue.finish()  # the only subscription has ended, or is waiting for a new token
        return b"".join(starmap(_encode_event, batch))

    def limit_wait(self) -> asyncio.Timeout:
        """Return a timeout at the token's expiry, after which no waiting results may reach a slow client."""
        if self._has_failed or self._leases is None:
            return asyncio.timeout(None)
        return asyncio.timeout(self._leases.seconds_until_token_expiry)

    async def send(self, batch: MessageBatch) -> None:
        """Send a batch as soon as the connection has room. Raise TimeoutError if the token expires first."""
        events = self.encode(batch)
        async with self.limit_wait(), self._lock:
            await self._response.send_chunk(events)

    async def send_heartbeat(self) -> None:
        """Send a comment as soon as the connection has room."""
        async with self._lock:
            await self._response.send_chunk(b": still here\n\n")


class DirectEventWriter:
    """A `BatchWriter` that writes the events of an `EventWriter` straight to the connection."""

    __slots__ = ("_chunks", "_events")

    def __init__(self, events: EventWriter, chunks: ChunkWriter) -> None:
        self._events = events
        self._chunks = chunks

    @property
    def is_writable(self) -> bool:
        """Whether the connection is open and its write buffer has room."""
        return self._chunks.is_writable

    def write(self, batch: MessageBatch) -> None:
        """Send a batch, or add it to the write buffer."""
        self._chunks.write(self._events.encode(batch))

    async def drain(self) -> None:
        """Wait until the write buffer has room. Raise TimeoutError if the token expires first."""
        async with self._events.limit_wait():
            await self._chunks.drain()


def _encode_event(message: BrokerMessage, text: bytes) -> bytes:
    if isinstance(message, Notification):
        return b"id: %b#%d\ndata: %b\n\n" % (json_to_utf8(message.spuid), message.sequence, text)
    event_type = b"error" if isinstance(message, Failure) else b"message"
    return b"event: %b\ndata: %b\n\n" % (event_type, text)
