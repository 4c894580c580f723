"""The bounded send queue of a subscriber, which preserves the core's order and isolates slow clients.

The scheduler adds messages without waiting, and one task sends them in batches. The scheduler may also `flush` the
queue, to send a few messages without waiting for that task to run.

A queue degrades in two steps if its client reads too slowly:

1. Above limits.outbox_messages or limits.outbox_bytes, it *coalesces*: the new changes of each subscription are
   merged into one notification, in which added and removed rows cancel out.
2. Above limits.outbox_composed_bytes, or if one send exceeds limits.send_s, it gives up, and the connection is
   closed.

Notifications get their sequence numbers when they are sent, so that the numbers of a subscription rise by one on
the wire even after coalescing.

After the connection is lost, the queue can remain for a while so that the client can resume. It collects the
changes of resumable subscriptions, combines them with the recently sent ones that the client may have missed, and
hands them over to the queue of the new connection.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable
from typing import NamedTuple, Protocol, TypeAlias

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import BindingsDelta, Failure, Message, Notification
from triplewire.broker.telemetry import metrics
from triplewire.broker.wire.results import encode_delta
from triplewire.broker.wire.subscribe import Renewed, broker_bytes

from .buffer import ROW_BYTES, Line, Pending, rows_of

# Large enough to make a write worth its cost, and small enough not to delay other subscribers.
BATCH_BYTES = 64 * 1024

# Messages, each with its encoded text in UTF-8.
Batch: TypeAlias = "list[tuple[Message | Renewed, bytes]]"
# Encoding takes about 3 microseconds per row. Larger deltas are encoded in a thread.
ROWS_ENCODED_HERE = 1000

_encoding: dict[int, asyncio.Task[bytes]] = {}


class SlowSubscriber(Exception):
    """The subscriber does not read its notifications fast enough, so its connection must be closed."""


class TakenOver(Exception):
    """The client has resumed on another connection, so this connection must be closed."""


class Socket(Protocol):
    """A connection to which a batch of messages can be written without waiting."""

    @property
    def is_writable(self) -> bool:
        """Whether the connection is open and its write buffer has room."""

    def write(self, batch: Batch) -> None:
        """Send the messages, or add them to the write buffer."""


class SendBacklog(NamedTuple):
    """The state of a subscriber's unsent messages. `stalled_s` is the duration of the current write."""

    messages: int
    stalled_s: float
    coalesced: bool


class Outbox:
    """The messages that wait to be sent to one subscriber, bounded by the `limits.outbox_*` settings."""

    def __init__(self, limits: LimitsConfig) -> None:
        self._limits = limits
        self._queue: deque[tuple[Message | Renewed | Pending, Line | None, int]] = deque()
        self._bytes = 0  # includes the batch that is being sent
        self._lines: dict[str, Line] = {}  # by spuid; only for coalesced or resumable subscriptions
        self._replay_order: deque[Line] = deque()  # the owner of each delta kept for resuming, oldest first
        self._logged_rows = 0
        # From `expires_at` on, by the clock `now`, nothing is sent until `on_expiry` has been called and has moved
        # it forward.
        self.now: Callable[[], float] = time.time
        self.until = math.inf
        self.expire: Callable[[], None] = lambda: None
        self._arrived = asyncio.Event()
        self._idle: Socket | None = None  # set while `run` waits for messages, until the next flush
        self._send_timeout: asyncio.Timeout | None = None
        self._send_started_at = 0.0  # in monotonic time
        self._composing = False
        self._slow = False
        self._lost = False
        self._closed = False

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def backlog(self) -> SendBacklog:
        """The current number of unsent messages, and whether the client is stalling."""
        stalled_s = 0.0 if self._send_timeout is None else time.monotonic() - self._send_started_at
        return SendBacklog(len(self._queue), stalled_s, self._composing)

    def put(self, message: Message) -> None:
        """Queue a message. If the queue overflows, drop the message and make `run` raise SlowSubscriber."""
        if self._lost:
            self._put_while_lost(message)
        elif not self._closed and not self._slow:
            if isinstance(message, Notification):
                self._put_notification(message)
            else:
                self._end(message.spuid)
                self._append(message, None, ROW_BYTES)
            self._arrived.set()

    def begin(self, notification: Notification) -> None:
        """Queue the first notification of a resumable subscription: its initial results, or the changes that it missed."""
        if self._lost or self._closed or self._slow:
            return
        state = self._lines[notification.spuid] = Line(notification, resumable=True)
        self._append(notification, state, _size(notification))
        self._arrived.set()

    def tell(self, message: Failure | Renewed) -> None:
        """Queue a message that, unlike a failure passed to `put`, does not end the subscription that it names."""
        if not self._lost and not self._closed and not self._slow:
            self._append(message, None, ROW_BYTES)
            self._arrived.set()

    def finish(self) -> None:
        """Stop accepting messages. `run` returns when the queued messages have been sent."""
        self._closed = True
        self._arrived.set()

    def flush(self) -> None:
        """Write the queued messages now, if `run` is idle. Messages added before `run` wakes up are then sent together."""
        writer = self._idle
        if writer is None or not self._queue or not writer.is_writable:
            return
        self._idle = None
        try:
            batch, size = self._pop_batch()
            if batch:
                writer.write(batch)
        except Exception:
            self._give_up()  # a message is lost, so the client must be disconnected
            raise
        self._bytes -= size

    async def run(
        self, send: Callable[[Batch], Awaitable[None] | None], writer: Socket | None = None
    ) -> None:
        """Send messages as they arrive, until `finish` is called.

        Args:
            send: Sends a batch. If it returns an awaitable, that is awaited before the next batch.
            writer: The connection behind `send`, to which `flush` writes. Without it, `flush` does nothing.

        Raises:
            SlowSubscriber: The client does not read fast enough.
            ResumedElsewhere: The client is now served on another connection.
        """
        while True:
            while self._queue:
                await self._send(send)
            self._composing = False
            if self._lost:
                raise TakenOver
            if self._slow:
                metrics.CLOSED.inc()
                raise SlowSubscriber(
                    f"more than {self._limits.outbox_composed_bytes} bytes were not read "
                    "(limits.outbox_composed_bytes)"
                )
            if self._closed:
                return
            self._arrived.clear()
            self._idle = writer
            try:
                await self._arrived.wait()
            finally:
                self._idle = None

    # Resuming after a lost connection

    @property
    def resumable(self) -> frozenset[str]:
        """The IDs of the subscriptions that the client could resume."""
        # The client does not know a subscription whose initial results were never sent.
        return frozenset(
            state.spuid for state in self._lines.values() if state.resumable and state.sequence >= 0
        )

    def lose(self) -> frozenset[str]:
        """Mark the connection as lost, stop `run`, and keep only the changes that a resuming client needs.

        Returns the IDs of the subscriptions that can be resumed.
        """
        if not self._lost and not self._slow:
            self._lost = True
            unsent, self._queue = self._queue, deque()
            self._bytes = 0
            resumable_spuids = self.resumable
            self._lines = {spuid: self._lines[spuid] for spuid in resumable_spuids}
            for entry, state, _ in unsent:
                if (
                    state is not None
                    and state.spuid in resumable_spuids
                    and isinstance(entry, Notification | Pending)
                ):
                    self._missed(state, entry.delta if isinstance(entry, Notification) else entry.delta())
        self._arrived.set()
        if self._send_timeout is not None and not self._send_timeout.expired():
            self._send_timeout.reschedule(asyncio.get_running_loop().time())
        return self.resumable

    def reaches(self, spuid: str, sequence: int) -> bool:
        """Return whether all changes of a subscription after notification `sequence` are still available."""
        state = self._lines.get(spuid)
        return state is not None and state.resumable and state.reaches(sequence)

    def hand_over(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Remove a subscription, and return its changes after notification `sequence`, or None if they are not available."""
        change = self._lines[spuid].after(sequence) if self.reaches(spuid, sequence) else None
        self._end(spuid)
        return change

    def _put_while_lost(self, message: Message) -> None:
        if not isinstance(message, Notification):
            self._end(message.spuid)
        elif (state := self._lines.get(message.spuid)) is not None:
            self._missed(state, message.delta)

    def _missed(self, state: Line, delta: BindingsDelta) -> None:
        if delta.vars != state.vars:  # a remote endpoint may change the variables
            self._end(state.spuid)
            return
        self._bytes += ROW_BYTES * state.miss(delta)
        if self._bytes > self._limits.outbox_composed_bytes:
            self._give_up()

    # Queueing and coalescing

    def _put_notification(self, notification: Notification) -> None:
        limits = self._limits
        size = _size(notification)
        is_full = len(self._queue) >= limits.outbox_messages
        if not self._composing and (is_full or (self._queue and self._bytes + size > limits.outbox_bytes)):
            self._composing = True
            metrics.COMPOSED.inc()
        # Initial results are the response to a request, so they are never coalesced.
        if self._composing and notification.sequence:
            self._coalesce(notification)
        else:
            self._append(notification, self._lines.get(notification.spuid) if self._lines else None, size)

    def _append(self, entry: Message | Renewed | Pending, state: Line | None, size: int) -> None:
        # A single message larger than the bound must be able to pass through an empty queue.
        if self._queue and self._bytes + size > self._limits.outbox_composed_bytes:
            self._give_up()
        else:
            self._queue.append((entry, state, size))
            self._bytes += size

    def _coalesce(self, notification: Notification) -> None:
        state = self._lines.get(notification.spuid)
        if state is None:
            state = self._lines[notification.spuid] = Line(notification, resumable=False)
        pending = state.pending
        if pending is None or pending.vars != notification.delta.vars:
            state.pending = pending = Pending(notification)
            self._append(pending, state, pending.size)
            return
        previous_size = pending.size
        pending.add(notification.delta)
        self._bytes += pending.size - previous_size
        if self._bytes > self._limits.outbox_composed_bytes:
            self._give_up()

    def _end(self, spuid: str | None) -> None:
        """Discard the state of a subscription that has ended or moved to another queue."""
        state = self._lines.pop(spuid, None) if spuid is not None else None
        if state is not None:
            state.resumable = False
            self._logged_rows -= sum(map(rows_of, state.log))
            state.log.clear()

    def _give_up(self) -> None:
        """Discard all messages and accept no more, so that `run` raises SlowSubscriber."""
        self._slow = True
        self._queue.clear()
        self._lines.clear()
        self._replay_order.clear()

    # Sending

    async def _send(self, send: Callable[[Batch], Awaitable[None] | None]) -> None:
        batch, size = self._pop_batch()
        if not batch and self._queue and (large_delta := self._peek_large_delta()) is not None:
            await encoded(large_delta)
        drain = send(batch) if batch else None
        if drain is not None:
            self._send_started_at = time.monotonic()
            try:
                async with asyncio.timeout(self._limits.send_s) as self._send_timeout:
                    await drain
            except TimeoutError as error:
                if self._lost:
                    raise TakenOver from error
                metrics.CLOSED.inc()
                raise SlowSubscriber(f"a message took more than {self._limits.send_s} s") from error
            finally:
                self._send_timeout = None
        if not self._lost:
            self._bytes -= size
        if self._queue:
            await asyncio.sleep(0)  # let other subscribers send

    def _pop_batch(self) -> tuple[Batch, int]:
        """Remove and encode the next messages, stopping before a large delta. Return them and their accounted size."""
        batch: Batch = []
        encoded_bytes = released_bytes = 0
        while self._queue and encoded_bytes < BATCH_BYTES:
            if self.until <= self.now():
                self.expire()
                continue
            if self._peek_large_delta() is not None:
                break  # a popped message must not wait for the encoding, because its token could expire
            message, size = self._pop_message()
            released_bytes += size
            if message is None:
                continue
            data = broker_bytes(message)
            batch.append((message, data))
            encoded_bytes += len(data)
        return batch, released_bytes

    def _peek_large_delta(self) -> BindingsDelta | None:
        """Return the delta of the next message if it must first be encoded in a thread."""
        entry, state, _ = self._queue[0]
        if isinstance(entry, Pending):
            if entry.size <= ROW_BYTES * ROWS_ENCODED_HERE:
                return None
            if state is not None and state.pending is entry:
                state.pending = None
            delta = entry.seal()
        elif isinstance(entry, Notification):
            delta = entry.delta
        else:
            return None
        return delta if is_large(delta) else None

    def _pop_message(self) -> tuple[Message | Renewed | None, int]:
        """Remove the next message and number it. Return it, or None if its changes cancelled out, and its accounted size."""
        entry, state, size = self._queue.popleft()
        if isinstance(entry, Pending):
            assert state is not None
            if state.pending is entry:
                state.pending = None
            size, change = entry.size, entry.delta()
            if not change and state.begun:  # the changes cancelled out
                return None, size
            entry = Notification(state.spuid, entry.alias, state.sequence + 1, change)
        if state is not None and isinstance(entry, Notification):
            entry = state.numbered(entry)
            if state.resumable and entry.sequence:
                self._retain_for_replay(state, entry.delta)
        return entry, size

    def _retain_for_replay(self, state: Line, delta: BindingsDelta) -> None:
        state.log.append(delta)
        self._replay_order.append(state)
        self._logged_rows += rows_of(delta)
        while (
            len(self._replay_order) > self._limits.resume_messages
            or self._logged_rows > self._limits.resume_rows
        ):
            oldest = self._replay_order.popleft()
            if oldest.log:  # empty if the subscription has ended
                self._logged_rows -= rows_of(oldest.log.popleft())


def _size(notification: Notification) -> int:
    encoded = notification.delta.encoded
    return len(encoded[0]) if encoded else ROW_BYTES * (1 + rows_of(notification.delta))


def is_large(delta: BindingsDelta) -> bool:
    """Return whether a delta is not encoded yet and is too large to encode on the event loop."""
    return rows_of(delta) > ROWS_ENCODED_HERE and not delta.encoded


async def encoded(delta: BindingsDelta) -> None:
    """Encode a large delta in a thread, once for all its subscribers."""
    task = _encoding.get(id(delta))
    if task is None:
        task = asyncio.create_task(asyncio.to_thread(encode_delta, delta))
        _encoding[id(delta)] = task
        task.add_done_callback(lambda _: _encoding.pop(id(delta)))
    await asyncio.shield(task)
