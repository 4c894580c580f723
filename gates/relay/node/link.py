"""One link to another node: its WebSocket, its send queue, and its round-trip time.

Messages bypass the queues and tasks of the websockets library. An incoming message is handled as soon as it
is read, and everything queued for a link is sent with one write. So forwarding a batch wakes no task.

The send queue keeps its order and is limited to `relay.link_bytes`. If it overflows, the oldest batches are
dropped and counted, because the peer will request what it misses. Control messages are never dropped; if they alone
fill the queue, the link is aborted.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from websockets.asyncio.client import ClientConnection
from websockets.asyncio.connection import Connection
from websockets.asyncio.server import ServerConnection
from websockets.exceptions import ConnectionClosed
from websockets.frames import DATA_OPCODES, Frame, Opcode
from websockets.protocol import State

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import ProtocolError
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.protocol.messages import DEFAULT_LINK_FRAME_LIMITS, coalesce_messages

log = logging.getLogger("triplewire.gates.relay")

CLOSE_PROTOCOL_ERROR: Final = 1002  # RFC 6455, section 7.4.1
CLOSE_INTERNAL_ERROR: Final = 1011
SEND_QUEUE_DRAIN_TIMEOUT_S: Final = 5.0  # for the send queue when a link is closed
# Received before the link starts, including the handshake.
_MAX_BYTES_BEFORE_LINK_START: Final = 4 * DEFAULT_LINK_FRAME_LIMITS.max_coalesced_bytes
_MAX_WRITE_BUFFER_BYTES: Final = 2 * DEFAULT_LINK_FRAME_LIMITS.max_frame_bytes
_RTT_SAMPLE_COUNT: Final = 5  # The minimum of these is reported, because queueing delay is not distance.


class LinkConnection(Connection):
    """A WebSocket connection that passes each message straight to its link, without a queue."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.link: RelayLink | None = None
        self.frames_before_link_start: list[bytes] = []
        self._byte_count_before_link_start = 0
        self.last_received_at = self.loop.time()

    def data_received(self, data: bytes) -> None:
        """Parse incoming bytes, and record that the peer is alive.

        The connection is aborted if the peer sends too much before the link has started, or does not read what it is
        sent.
        """
        self.last_received_at = self.loop.time()
        if self.link is None:
            self._byte_count_before_link_start += len(data)
            if self._byte_count_before_link_start > _MAX_BYTES_BEFORE_LINK_START:
                self.transport.abort()
                return
        super().data_received(data)
        # Pongs bypass the link's send queue, so they need their own limit.
        if self.transport.get_write_buffer_size() > _MAX_WRITE_BUFFER_BYTES:
            self.transport.abort()

    def process_event(self, event: Any) -> None:
        """Pass a binary frame to the link. Text and fragmented messages are protocol errors."""
        if not isinstance(event, Frame) or event.opcode not in DATA_OPCODES:
            super().process_event(event)
        elif event.opcode is not Opcode.BINARY or not event.fin:
            self.close_with_error(CLOSE_PROTOCOL_ERROR, "each message must be a single binary frame")
        elif self.link is not None:
            self.link.handle_frame(bytes(event.data))
        elif self.protocol.state is State.CONNECTING:
            self.transport.abort()  # The handshake has not been accepted yet.
        else:
            self.frames_before_link_start.append(bytes(event.data))

    def resume_writing(self) -> None:
        """Flush the link's send queue, now that the peer is reading again."""
        super().resume_writing()
        if self.link is not None:
            self.link.flush()

    def close_with_error(self, code: int, reason: str) -> None:
        """Send a close frame without waiting for the peer's reply."""
        if self.protocol.state is State.OPEN:
            self.protocol.fail(code, reason)
            self.send_data()


class OutgoingLinkConnection(LinkConnection, ClientConnection):
    """The connection of a link that this node dialed."""


class IncomingLinkConnection(LinkConnection, ServerConnection):
    """A connection to the node's link port, which becomes a link once the peer has shown a ticket.

    `unauthenticated_connections` holds the port's connections that have not been admitted yet, oldest first. If there
    are more than `max_unauthenticated_connections`, the oldest is aborted.
    """

    unauthenticated_connections: dict[IncomingLinkConnection, None]
    max_unauthenticated_connections: int

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register the connection as unauthenticated, and abort the oldest one if there are too many."""
        super().connection_made(transport)
        self.unauthenticated_connections[self] = None
        if len(self.unauthenticated_connections) > self.max_unauthenticated_connections:
            oldest = next(iter(self.unauthenticated_connections))
            del self.unauthenticated_connections[oldest]
            oldest.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        """Remove the connection from the unauthenticated ones."""
        self.unauthenticated_connections.pop(self, None)
        super().connection_lost(exc)


class RelayLink:
    """A link to the node `peer_id`, with a bounded send queue.

    `on_frame` gets each message, and may raise ProtocolError.
    """

    def __init__(
        self,
        peer_id: str,
        connection: OutgoingLinkConnection | IncomingLinkConnection,
        config: RelayConfig,
        counters: RelayNodeCounters,
        on_frame: Callable[[RelayLink, bytes], None],
    ) -> None:
        self.peer_id = peer_id
        self.is_outgoing = isinstance(connection, OutgoingLinkConnection)
        self._connection = connection
        self._config = config
        self._counters = counters
        self._on_frame = on_frame
        self._send_queue: deque[tuple[bytes, bool]] = deque()  # each message, and whether it is a batch
        self.queued_bytes = 0
        self._is_flush_scheduled = False
        self._send_queue_drained_event = asyncio.Event()  # awaited while closing
        self._rtt_samples_s: deque[float] = deque(maxlen=_RTT_SAMPLE_COUNT)
        self._is_aborted = False
        self._close_task: asyncio.Task[None] | None = None

    @property
    def rtt_ms(self) -> float:
        """Round-trip time in ms, or 0 if it has not been measured yet."""
        return 1000 * min(self._rtt_samples_s, default=0.0)

    def send_control_message(self, message: bytes) -> None:
        """Queue a control message, which is never dropped."""
        self._counters.control_out += 1
        self._counters.control_out_bytes += len(message)
        self._enqueue(message, is_batch=False)

    def send_batch(self, message: bytes) -> None:
        """Queue a signed batch, which may be dropped if the peer reads too slowly."""
        self._counters.data_out += 1
        self._counters.data_out_bytes += len(message)
        self._enqueue(message, is_batch=True)

    def _enqueue(self, message: bytes, *, is_batch: bool) -> None:
        if self._is_aborted:
            return
        self._send_queue.append((message, is_batch))
        self.queued_bytes += len(message)
        if self.queued_bytes > self._config.link_bytes and len(self._send_queue) > 1:
            self._drop_oldest_batches()
        if not self._is_flush_scheduled and not self._connection.paused:
            self._is_flush_scheduled = True
            self._connection.loop.call_soon(self._run_scheduled_flush)

    def _drop_oldest_batches(self) -> None:
        """Drop the oldest event batches until the send queue is down to three quarters of its limit.

        Dropping several batches at once amortizes the scan.
        """
        target_bytes = self._config.link_bytes * 3 // 4
        remaining: deque[tuple[bytes, bool]] = deque()
        newest = self._send_queue.pop()
        for message, is_batch in self._send_queue:
            if is_batch and self.queued_bytes > target_bytes:
                self.queued_bytes -= len(message)
                self._counters.dropped += 1
            else:
                remaining.append((message, is_batch))
        remaining.append(newest)
        self._send_queue = remaining
        if self.queued_bytes > self._config.link_bytes and not newest[1]:
            log.warning("%s is not reading; aborting the link", self.peer_id)
            self.abort()

    def _run_scheduled_flush(self) -> None:
        self._is_flush_scheduled = False
        self.flush()

    def flush(self) -> None:
        """Write queued messages until the queue is empty or the socket's buffer is full."""
        connection = self._connection
        protocol = connection.protocol
        while self._send_queue and not connection.paused:
            if protocol.state is not State.OPEN:
                return
            for frame in coalesce_messages(self._pop_messages_for_frame()):
                protocol.send_binary(frame)
            connection.transport.write(b"".join(protocol.data_to_send()))
        if self._is_send_queue_empty:
            self._send_queue_drained_event.set()

    @property
    def _is_send_queue_empty(self) -> bool:
        return not self._send_queue

    def _pop_messages_for_frame(self) -> Iterator[bytes]:
        """Remove and yield about one frame's worth of messages from the send queue."""
        size = 0
        while self._send_queue and size < DEFAULT_LINK_FRAME_LIMITS.max_coalesced_bytes:
            message, _ = self._send_queue.popleft()
            self.queued_bytes -= len(message)
            size += len(message)
            yield message

    def handle_frame(self, frame: bytes) -> None:
        """Pass one WebSocket message from the peer to the `on_frame` callback. An error closes only this link."""
        self.run_or_close_on_error(partial(self._on_frame, self, frame))

    def run_or_close_on_error(self, action: Callable[[], None]) -> None:
        """Run `action` on behalf of the peer. If it raises, log the error and close this link."""
        try:
            action()
        except ProtocolError as error:
            log.warning("protocol error from %s: %s", self.peer_id, error)
            self._counters.misfit += 1
            self._connection.close_with_error(CLOSE_PROTOCOL_ERROR, str(error)[:100])
        except Exception:
            log.exception("failed to handle a message from %s", self.peer_id)
            self._connection.close_with_error(CLOSE_INTERNAL_ERROR, "")

    async def run(self) -> None:
        """Process incoming messages and measure the round-trip time until the connection closes."""
        connection = self._connection
        connection.link = self
        connection.last_received_at = connection.loop.time()  # The handshake may have taken long.
        early_frames = connection.frames_before_link_start
        connection.frames_before_link_start = []
        for frame in early_frames:
            self.handle_frame(frame)
        ping_task = asyncio.create_task(self._run_pings())
        try:
            await connection.wait_closed()
        finally:
            ping_task.cancel()
            await asyncio.gather(ping_task, return_exceptions=True)
            if self._close_task is not None:
                await asyncio.gather(self._close_task, return_exceptions=True)

    async def _run_pings(self) -> None:
        connection = self._connection
        try:
            while connection.loop.time() - connection.last_received_at < self._config.silent_s:
                try:
                    # Not the event loop's clock, which has only millisecond resolution with uvloop.
                    sent_at = time.perf_counter()
                    async with asyncio.timeout(self._config.ping_s):
                        pong = await connection.ping()
                    pong.add_done_callback(partial(self._record_round_trip, sent_at))  # type: ignore[attr-defined]
                except TimeoutError:
                    pass  # The peer has not yet read the data before the ping.
                slept_at = connection.loop.time()
                await asyncio.sleep(self._config.ping_s)
                oversleep_s = connection.loop.time() - slept_at - self._config.ping_s
                # Time during which this process was stalled does not count as the peer's silence.
                connection.last_received_at = min(
                    connection.last_received_at + max(0.0, oversleep_s), connection.loop.time()
                )
        except ConnectionClosed:
            return
        log.warning("%s was silent for %g s; aborting the link", self.peer_id, self._config.silent_s)
        connection.transport.abort()

    def _record_round_trip(self, sent_at: float, pong: asyncio.Future[float]) -> None:
        if not pong.cancelled() and pong.exception() is None:
            self._rtt_samples_s.append(time.perf_counter() - sent_at)

    def start_closing(self, code: int, reason: str) -> None:
        """Drain the send queue, within a timeout, and then send a close frame. `run` returns when that is done."""
        if self._close_task is None:
            self.flush()
            self._close_task = asyncio.create_task(self._drain_and_close(code, reason))

    async def _drain_and_close(self, code: int, reason: str) -> None:
        if not self._is_send_queue_empty:
            self._send_queue_drained_event.clear()
            closed = asyncio.ensure_future(self._connection.wait_closed())
            drained = asyncio.ensure_future(self._send_queue_drained_event.wait())
            await asyncio.wait(
                {closed, drained}, timeout=SEND_QUEUE_DRAIN_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED
            )
            closed.cancel()
            drained.cancel()
        await self._connection.close(code, reason)

    def abort(self) -> None:
        """Discard the send queue and drop the connection without a close frame."""
        self._is_aborted = True
        self._send_queue.clear()
        self.queued_bytes = 0
        self._connection.transport.abort()
