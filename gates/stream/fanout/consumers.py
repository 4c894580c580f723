"""Consumer connections, and sets of consumers that receive the same bytes.

There can be tens of thousands of consumers, so each is only a few words of memory besides its transport: no task,
timer, buffer or parser. A batch is one bytes object that is written to every socket. If a socket does not accept all of
it, its transport buffers the rest and calls `pause_writing`. The consumer then counts as slow until that buffer is
empty: it is written to through its transport, and its buffer size is checked before each batch.
"""

from __future__ import annotations

import asyncio
import logging
import os
from typing import Protocol, Self

from websockets.frames import DATA_OPCODES, CloseCode, Frame
from websockets.protocol import Protocol as WebSocketProtocol
from websockets.protocol import Side, State

from triplewire.gates.stream.responses import TERMINATING_HTTP_CHUNK, half_close

MAX_CLIENT_MESSAGE_BYTES = 1024  # from a WebSocket consumer
# More input than this per period is treated as an attack, because every few bytes can be a frame to parse.
_MAX_CLIENT_BYTES_PER_PERIOD = 16 * 1024
_CLIENT_INPUT_LIMIT_PERIOD_S = 60.0
_WEBSOCKET_CLOSE_TIMEOUT_S = 5.0  # for the client's close frame
_SILENCED_LOGGER = logging.getLogger("triplewire.gates.stream.websocket")
_SILENCED_LOGGER.setLevel(logging.CRITICAL)  # A client's protocol violation is not a server error.
_REASON_BY_CLOSE_CODE = {
    CloseCode.GOING_AWAY: "the stream has ended; reconnect with last-seen",
    CloseCode.POLICY_VIOLATION: "the token is no longer valid for this stream",
    CloseCode.TRY_AGAIN_LATER: "the events were not read fast enough (stream.unread)",
}


class ConsumerEventWriter(Protocol):
    """Interface of the object that writes a stream's events to a consumer's connection."""

    @property
    def uses_chunked_encoding(self) -> bool:
        """Whether responses use chunked transfer encoding."""

    @property
    def max_write_buffer_bytes(self) -> int:
        """Maximum size of a consumer's write buffer."""

    def send_missed_events(self, consumer: HttpConsumer) -> None:
        """Send a lagging consumer the events that it has not received."""

    def remove_consumer(self, consumer: HttpConsumer) -> None:
        """Remove a consumer that has disconnected."""

    def end_consumer_response(self, consumer: HttpConsumer, code: CloseCode) -> None:
        """End the response of one consumer."""

    def stop_writing_to_consumer(self, consumer: HttpConsumer) -> None:
        """Stop writing events to a consumer."""


class HttpConsumer(asyncio.Protocol):
    """Connection of a client that reads a stream as an endless HTTP response.

    A consumer is either live, in an `broadcast_set`, or catching up. While it catches up, `last_sent_event_number` is
    the number of the last event that it was sent.
    """

    __slots__ = (
        "broadcast_set",
        "event_writer",
        "is_writing_paused",
        "last_sent_event_number",
        "socket_descriptor",
        "transport",
    )

    def __init__(
        self, transport: asyncio.Transport, event_writer: ConsumerEventWriter, last_sent_event_number: int
    ) -> None:
        self.transport = transport
        self.socket_descriptor = _socket_descriptor(transport)
        self.event_writer = event_writer
        self.last_sent_event_number = last_sent_event_number
        self.broadcast_set: ConsumerBroadcastSet | None = None
        self.is_writing_paused = transport.get_write_buffer_size() > 0

    def pause_writing(self) -> None:
        """Mark the consumer as slow, because its transport has buffered data."""
        self.is_writing_paused = True
        if self.broadcast_set is not None:
            self.broadcast_set.reclassify_as_fast_or_slow(self)

    def resume_writing(self) -> None:
        """Resume sending events now that the write buffer is empty, starting with any that the consumer has missed."""
        self.is_writing_paused = False
        if self.broadcast_set is not None:
            self.broadcast_set.reclassify_as_fast_or_slow(self)
        else:
            self.event_writer.send_missed_events(self)

    def connection_lost(self, exc: Exception | None) -> None:
        """Remove the consumer as soon as it disconnects, even if nothing is being sent."""
        self.event_writer.remove_consumer(self)

    def data_received(self, data: bytes) -> None:
        """Discard any further input from the client."""

    def end_for_invalid_token(self) -> None:
        """End the response because the token is no longer valid. The client can reconnect with `last-seen`."""
        self.event_writer.end_consumer_response(self, CloseCode.POLICY_VIOLATION)

    def close_gracefully(self, code: CloseCode) -> None:
        """Terminate the response body properly and close the connection."""
        if self.event_writer.uses_chunked_encoding:
            self.transport.write(TERMINATING_HTTP_CHUNK)
        self.transport.close()

    def disconnect_for_slow_reading(self) -> None:
        """Abort the connection because the client reads too slowly."""
        self.transport.abort()


class ConsumerBroadcastSet:
    """Set of consumers that receive the same bytes.

    If a transport's buffer is empty, the audience bypasses it and writes directly to the socket. That saves a
    third of the broker's own cost, which matters with tens of thousands of consumers. The event loop calls
    `connection_lost` before it closes a socket, so a descriptor in this set never belongs to another connection.
    """

    __slots__ = ("fast_consumers_by_descriptor", "slow_consumers", "tls_consumers")

    def __init__(self) -> None:
        self.fast_consumers_by_descriptor: dict[int, HttpConsumer] = {}
        # These consumers must be written to through the transport.
        self.tls_consumers: dict[HttpConsumer, asyncio.Transport] = {}
        self.slow_consumers: dict[HttpConsumer, asyncio.Transport] = {}

    def __len__(self) -> int:
        return len(self.fast_consumers_by_descriptor) + len(self.tls_consumers) + len(self.slow_consumers)

    def list_consumers(self) -> list[HttpConsumer]:
        """Return all consumers in the set."""
        return [*self.fast_consumers_by_descriptor.values(), *self.tls_consumers, *self.slow_consumers]

    def add(self, consumer: HttpConsumer) -> None:
        """Add a consumer, which then receives the data of every later call to `write`."""
        consumer.broadcast_set = self
        if consumer.is_writing_paused:
            self.slow_consumers[consumer] = consumer.transport
        elif consumer.socket_descriptor >= 0:
            self.fast_consumers_by_descriptor[consumer.socket_descriptor] = consumer
        else:
            self.tls_consumers[consumer] = consumer.transport

    def remove(self, consumer: HttpConsumer) -> None:
        """Remove a consumer from the set."""
        consumer.broadcast_set = None
        if self.fast_consumers_by_descriptor.get(consumer.socket_descriptor) is consumer:
            del self.fast_consumers_by_descriptor[consumer.socket_descriptor]
        self.tls_consumers.pop(consumer, None)
        self.slow_consumers.pop(consumer, None)

    def move_consumers_from(self, other: Self) -> None:
        """Move all consumers of `other` into this set."""
        for consumer in other.list_consumers():
            consumer.broadcast_set = self
        for destination, source in (
            (self.tls_consumers, other.tls_consumers),
            (self.slow_consumers, other.slow_consumers),
        ):
            destination.update(source)
            source.clear()
        self.fast_consumers_by_descriptor.update(other.fast_consumers_by_descriptor)
        other.fast_consumers_by_descriptor.clear()

    def reclassify_as_fast_or_slow(self, consumer: HttpConsumer) -> None:
        """Mark a consumer as slow if its transport has paused writing, and as fast again once it has resumed."""
        self.remove(consumer)
        self.add(consumer)

    def write(self, data: bytes, max_unread_bytes: int) -> list[HttpConsumer]:
        """Write `data` to all consumers. Skip and return those with more than `max_unread_bytes` buffered."""
        # A write can move a consumer to the slow ones, and it must not get the data twice.
        slow = tuple(self.slow_consumers.items())
        for transport in tuple(self.tls_consumers.values()):
            transport.write(data)
        for descriptor, size in self._write_to_sockets(data):
            _complete_partial_write(self.fast_consumers_by_descriptor[descriptor].transport, data, size)
        lagging = []
        for consumer, transport in slow:
            if transport.get_write_buffer_size() > max_unread_bytes:
                lagging.append(consumer)
            else:
                transport.write(data)
        return lagging

    def _write_to_sockets(self, data: bytes) -> list[tuple[int, int]]:
        """Write directly to the sockets. Return (descriptor, bytes written, or -1 on error) for incomplete writes."""
        write = os.write
        data_size = len(data)
        incomplete_writes = []
        for descriptor in self.fast_consumers_by_descriptor:
            try:
                size = write(descriptor, data)
            except BlockingIOError:
                size = 0
            except OSError:
                size = -1
            if size != data_size:
                incomplete_writes.append((descriptor, size))
        return incomplete_writes


def _complete_partial_write(transport: asyncio.Transport, data: bytes, size: int) -> None:
    if size < 0:
        transport.abort()
    else:
        transport.write(data[size:])


def _socket_descriptor(transport: asyncio.Transport) -> int:
    """Return the descriptor of a transport's socket, or -1 if it cannot be written to directly, as with TLS."""
    sock = transport.get_extra_info("socket")
    if sock is None or transport.get_extra_info("ssl_object") is not None:
        return -1
    return int(sock.fileno())


class WebSocketConsumer(HttpConsumer):
    """Connection of a client that reads a stream over WebSocket.

    Outgoing frames are shared with the other consumers. The client may send only pings and a close frame. The
    websockets parser for them is created on demand, so until then the consumer is as cheap as an HTTP consumer.

    The close code is 1001 if the stream or broker ends, 1008 if the token ends, and 1013 if the client is too
    slow. The consumer stays in its audience until either side sends a close frame.
    """

    __slots__ = ("_bytes_received_in_period", "_rate_limit_period_started_at", "_websocket_protocol")

    def __init__(self, transport: asyncio.Transport, output: ConsumerEventWriter, position: int) -> None:
        super().__init__(transport, output, position)
        self._websocket_protocol: WebSocketProtocol | None = None
        self._bytes_received_in_period = 0
        self._rate_limit_period_started_at = 0.0

    def data_received(self, data: bytes) -> None:
        """Answer the client's pings and close frames. Fail the connection if it sends data frames or too many bytes."""
        protocol = self._get_websocket_protocol()
        if self._exceeds_input_limit(len(data)):
            if protocol.state is State.OPEN:
                protocol.fail(CloseCode.POLICY_VIOLATION, "the consumer sent too much data")
        else:
            protocol.receive_data(data)
        for event in protocol.events_received():
            if isinstance(event, Frame) and event.opcode in DATA_OPCODES and protocol.state is State.OPEN:
                protocol.fail(
                    CloseCode.UNSUPPORTED_DATA,
                    "this connection is read-only; publish by POST to /NAME/publish",
                )
        self._send_pending_frames(protocol)

    def close_gracefully(self, code: CloseCode) -> None:
        """Send a close frame with `code`. The connection is aborted if the client does not respond in time."""
        protocol = self._get_websocket_protocol()
        if protocol.state is State.OPEN:
            protocol.send_close(code, _REASON_BY_CLOSE_CODE.get(code, ""))
        self._send_pending_frames(protocol)

    def disconnect_for_slow_reading(self) -> None:
        """Close the connection with code 1013 because the client reads too slowly."""
        self.event_writer.end_consumer_response(self, CloseCode.TRY_AGAIN_LATER)

    def _get_websocket_protocol(self) -> WebSocketProtocol:
        if self._websocket_protocol is None:
            self._websocket_protocol = WebSocketProtocol(
                Side.SERVER, state=State.OPEN, max_size=MAX_CLIENT_MESSAGE_BYTES, logger=_SILENCED_LOGGER
            )
        return self._websocket_protocol

    def _exceeds_input_limit(self, size: int) -> bool:
        now = asyncio.get_running_loop().time()
        if now - self._rate_limit_period_started_at > _CLIENT_INPUT_LIMIT_PERIOD_S:
            self._rate_limit_period_started_at = now
            self._bytes_received_in_period = 0
        self._bytes_received_in_period += size
        return self._bytes_received_in_period > _MAX_CLIENT_BYTES_PER_PERIOD

    def _send_pending_frames(self, protocol: WebSocketProtocol) -> None:
        writes = protocol.data_to_send()
        if not writes:
            return
        if protocol.state is State.OPEN:
            # These are pongs. Drop them if the client does not read, so that they cannot pile up.
            if self.transport.get_write_buffer_size() <= self.event_writer.max_write_buffer_bytes:
                self.transport.write(b"".join(writes))
            return
        self.event_writer.stop_writing_to_consumer(self)  # No data may follow a close frame.
        self.transport.write(b"".join(writes))
        if b"" in writes:  # websockets' signal for EOF
            half_close(self.transport)
        asyncio.get_running_loop().call_later(_WEBSOCKET_CLOSE_TIMEOUT_S, self.transport.abort)
