"""The bounded send queue of a subscriber, which preserves the core's order and isolates slow clients.

The scheduler adds messages without waiting, and one task sends them in batches. The scheduler may also `flush` the
queue, to send a few messages without waiting for that task to run.

A queue degrades in two steps if its client reads too slowly:

1. Above limits.outbox_messages or limits.outbox_bytes, it *coalesces*: the new changes of each subscription are
   merged into one notification, in which added and removed rows cancel out.
2. Above limits.outbox_composed_bytes, or if one send exceeds limits.send_s, it gives up, and the connection is
   closed.

The core numbers the notifications. After coalescing or resuming, the queue renumbers them when they are sent, so that
the numbers of a subscription still rise by one on the wire.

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
from triplewire.broker.model import BindingsDelta, Failure, Notification, SubscriberMessage
from triplewire.broker.telemetry import metrics
from triplewire.broker.wire.results import encode_delta
from triplewire.broker.wire.subscribe import RenewedMessage, encode_broker_message_bytes

from .delivery_state import ESTIMATED_ROW_BYTES, CoalescedChange, DeliveryState, count_rows

# Large enough to make a write worth its cost, and small enough not to delay other subscribers.
MAX_BATCH_BYTES = 64 * 1024

# Messages, each with its encoded text in UTF-8.
MessageBatch: TypeAlias = "list[tuple[SubscriberMessage | RenewedMessage, bytes]]"
# Encoding takes about 3 microseconds per row. Larger deltas are encoded in a thread.
MAX_INLINE_ENCODED_ROWS = 1000

_encoding_tasks: dict[int, asyncio.Task[bytes]] = {}


class SlowSubscriber(Exception):
    """The subscriber does not read its notifications fast enough, so its connection must be closed."""


class ResumedElsewhere(Exception):
    """The client has resumed on another connection, so this connection must be closed."""


class BatchWriter(Protocol):
    """A connection to which a batch of messages can be written without waiting."""

    @property
    def is_writable(self) -> bool:
        """Whether the connection is open and its write buffer has room."""

    def write(self, batch: MessageBatch) -> None:
        """Send the messages, or add them to the write buffer."""


class SendBacklog(NamedTuple):
    """The state of a subscriber's unsent messages. `stalled_s` is the duration of the current write."""

    messages: int
    stalled_s: float
    coalesced: bool


class BoundedSendQueue:
    """The messages that wait to be sent to one subscriber, bounded by the `limits.outbox_*` settings."""

    def __init__(self, limits: LimitsConfig) -> None:
        self._limits = limits
        self._queue: deque[
            tuple[SubscriberMessage | RenewedMessage | CoalescedChange, DeliveryState | None, int]
        ] = deque()
        self._queued_bytes = 0  # includes the batch that is being sent
        self._states: dict[str, DeliveryState] = {}  # by spuid; only for coalesced or resumable subscriptions
        # The owner of each delta kept for resuming, oldest first.
        self._replay_order: deque[DeliveryState] = deque()
        self._replay_rows = 0
        # From `expires_at` on, by the clock `now`, nothing is sent until `on_expiry` has been called and has moved
        # it forward.
        self.now: Callable[[], float] = time.time
        self.expires_at = math.inf
        self.on_expiry: Callable[[], None] = lambda: None
        self._wakeup = asyncio.Event()
        self._idle_writer: BatchWriter | None = (
            None  # set while `run` waits for messages, until the next flush
        )
        self._send_timeout: asyncio.Timeout | None = None
        self._send_started_at = 0.0  # in monotonic time
        self._is_coalescing = False
        self._has_overflowed = False
        self._is_lost = False
        self._is_finished = False

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def backlog(self) -> SendBacklog:
        """The current number of unsent messages, and whether the client is stalling."""
        stalled_s = 0.0 if self._send_timeout is None else time.monotonic() - self._send_started_at
        return SendBacklog(len(self._queue), stalled_s, self._is_coalescing)

    def put(self, message: SubscriberMessage) -> None:
        """Queue a message. If the queue overflows, drop the message and make `run` raise SlowSubscriber."""
        if self._is_lost:
            self._put_while_lost(message)
        elif not self._is_finished and not self._has_overflowed:
            if isinstance(message, Notification):
                self._put_notification(message)
            else:
                self._remove_subscription(message.spuid)
                self._append_entry(message, None, ESTIMATED_ROW_BYTES)
            self._wakeup.set()

    def start_resumable(self, notification: Notification) -> None:
        """Queue the first notification of a resumable subscription: its initial results, or the changes that it missed."""
        if self._is_lost or self._is_finished or self._has_overflowed:
            return
        state = self._states[notification.spuid] = DeliveryState(notification, resumable=True)
        self._append_entry(notification, state, _estimate_size(notification))
        self._wakeup.set()

    def put_notice(self, message: Failure | RenewedMessage) -> None:
        """Queue a message that, unlike a failure passed to `put`, does not end the subscription that it names."""
        if not self._is_lost and not self._is_finished and not self._has_overflowed:
            self._append_entry(message, None, ESTIMATED_ROW_BYTES)
            self._wakeup.set()

    def finish(self) -> None:
        """Stop accepting messages. `run` returns when the queued messages have been sent."""
        self._is_finished = True
        self._wakeup.set()

    def flush(self) -> None:
        """Write the queued messages now, if `run` is idle. Messages added before `run` wakes up are then sent together."""
        writer = self._idle_writer
        if writer is None or not self._queue or not writer.is_writable:
            return
        self._idle_writer = None
        try:
            batch, size = self._pop_batch()
            if batch:
                writer.write(batch)
        except Exception:
            self._overflow()  # a message is lost, so the client must be disconnected
            raise
        self._queued_bytes -= size

    async def run(
        self, send: Callable[[MessageBatch], Awaitable[None] | None], writer: BatchWriter | None = None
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
                await self._send_next_batch(send)
            self._is_coalescing = False
            if self._is_lost:
                raise ResumedElsewhere
            if self._has_overflowed:
                metrics.SLOW_SUBSCRIBERS_CLOSED.inc()
                raise SlowSubscriber(
                    f"more than {self._limits.outbox_composed_bytes} bytes were not read "
                    "(limits.outbox_composed_bytes)"
                )
            if self._is_finished:
                return
            self._wakeup.clear()
            self._idle_writer = writer
            try:
                await self._wakeup.wait()
            finally:
                self._idle_writer = None

    # Resuming after a lost connection

    @property
    def resumable_spuids(self) -> frozenset[str]:
        """The IDs of the subscriptions that the client could resume."""
        # The client does not know a subscription whose initial results were never sent.
        return frozenset(
            state.spuid for state in self._states.values() if state.is_resumable and state.sequence >= 0
        )

    def mark_lost(self) -> frozenset[str]:
        """Mark the connection as lost, stop `run`, and keep only the changes that a resuming client needs.

        Returns the IDs of the subscriptions that can be resumed.
        """
        if not self._is_lost and not self._has_overflowed:
            self._is_lost = True
            unsent, self._queue = self._queue, deque()
            self._queued_bytes = 0
            resumable_spuids = self.resumable_spuids
            self._states = {spuid: self._states[spuid] for spuid in resumable_spuids}
            for entry, state, _ in unsent:
                if (
                    state is not None
                    and state.spuid in resumable_spuids
                    and isinstance(entry, Notification | CoalescedChange)
                ):
                    self._record_missed_delta(
                        state, entry.delta if isinstance(entry, Notification) else entry.delta()
                    )
        self._wakeup.set()
        if self._send_timeout is not None and not self._send_timeout.expired():
            self._send_timeout.reschedule(asyncio.get_running_loop().time())
        return self.resumable_spuids

    def can_replay_from(self, spuid: str, sequence: int) -> bool:
        """Return whether all changes of a subscription after notification `sequence` are still available."""
        state = self._states.get(spuid)
        return state is not None and state.is_resumable and state.can_replay_from(sequence)

    def pop_missed_changes(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Remove a subscription, and return its changes after notification `sequence`, or None if they are not available."""
        change = (
            self._states[spuid].combine_changes_after(sequence)
            if self.can_replay_from(spuid, sequence)
            else None
        )
        self._remove_subscription(spuid)
        return change

    def _put_while_lost(self, message: SubscriberMessage) -> None:
        if not isinstance(message, Notification):
            self._remove_subscription(message.spuid)
        elif (state := self._states.get(message.spuid)) is not None:
            self._record_missed_delta(state, message.delta)

    def _record_missed_delta(self, state: DeliveryState, delta: BindingsDelta) -> None:
        if delta.vars != state.vars:  # a remote endpoint may change the variables
            self._remove_subscription(state.spuid)
            return
        self._queued_bytes += ESTIMATED_ROW_BYTES * state.record_missed(delta)
        if self._queued_bytes > self._limits.outbox_composed_bytes:
            self._overflow()

    # Queueing and coalescing

    def _put_notification(self, notification: Notification) -> None:
        limits = self._limits
        size = _estimate_size(notification)
        is_full = len(self._queue) >= limits.outbox_messages
        if not self._is_coalescing and (
            is_full or (self._queue and self._queued_bytes + size > limits.outbox_bytes)
        ):
            self._is_coalescing = True
            metrics.SLOW_SUBSCRIBERS_COALESCED.inc()
        # Initial results are the response to a request, so they are never coalesced.
        if self._is_coalescing and notification.sequence:
            self._coalesce(notification)
        else:
            self._append_entry(
                notification, self._states.get(notification.spuid) if self._states else None, size
            )

    def _append_entry(
        self,
        entry: SubscriberMessage | RenewedMessage | CoalescedChange,
        state: DeliveryState | None,
        size: int,
    ) -> None:
        # A single message larger than the bound must be able to pass through an empty queue.
        if self._queue and self._queued_bytes + size > self._limits.outbox_composed_bytes:
            self._overflow()
        else:
            self._queue.append((entry, state, size))
            self._queued_bytes += size

    def _coalesce(self, notification: Notification) -> None:
        state = self._states.get(notification.spuid)
        if state is None:
            state = self._states[notification.spuid] = DeliveryState(notification, resumable=False)
        pending = state.pending
        if pending is None or pending.vars != notification.delta.vars:
            state.pending = pending = CoalescedChange(notification)
            self._append_entry(pending, state, pending.size)
            return
        previous_size = pending.size
        pending.add(notification.delta)
        self._queued_bytes += pending.size - previous_size
        if self._queued_bytes > self._limits.outbox_composed_bytes:
            self._overflow()

    def _remove_subscription(self, spuid: str | None) -> None:
        """Discard the state of a subscription that has ended or moved to another queue."""
        state = self._states.pop(spuid, None) if spuid is not None else None
        if state is not None:
            state.is_resumable = False
            self._replay_rows -= sum(map(count_rows, state.sent_deltas))
            state.sent_deltas.clear()

    def _overflow(self) -> None:
        """Discard all messages and accept no more, so that `run` raises SlowSubscriber."""
        self._has_overflowed = True
        self._queue.clear()
        self._states.clear()
        self._replay_order.clear()

    # Sending

    async def _send_next_batch(self, send: Callable[[MessageBatch], Awaitable[None] | None]) -> None:
        batch, size = self._pop_batch()
        if not batch and self._queue and (large_delta := self._peek_large_delta()) is not None:
            await encode_in_background(large_delta)
        drain = send(batch) if batch else None
        if drain is not None:
            self._send_started_at = time.monotonic()
            try:
                async with asyncio.timeout(self._limits.send_s) as self._send_timeout:
                    await drain
            except TimeoutError as error:
                if self._is_lost:
                    raise ResumedElsewhere from error
                metrics.SLOW_SUBSCRIBERS_CLOSED.inc()
                raise SlowSubscriber(f"a message took more than {self._limits.send_s} s") from error
            finally:
                self._send_timeout = None
        if not self._is_lost:
            self._queued_bytes -= size
        if self._queue:
            await asyncio.sleep(0)  # let other subscribers send

    def _pop_batch(self) -> tuple[MessageBatch, int]:
        """Remove and encode the next messages, stopping before a large delta. Return them and their accounted size."""
        batch: MessageBatch = []
        encoded_bytes = released_bytes = 0
        while self._queue and encoded_bytes < MAX_BATCH_BYTES:
            if self.expires_at <= self.now():
                self.on_expiry()
                continue
            if self._peek_large_delta() is not None:
                break  # a popped message must not wait for the encoding, because its token could expire
            message, size = self._pop_message()
            released_bytes += size
            if message is None:
                continue
            data = encode_broker_message_bytes(message)
            batch.append((message, data))
            encoded_bytes += len(data)
        return batch, released_bytes

    def _peek_large_delta(self) -> BindingsDelta | None:
        """Return the delta of the next message if it must first be encoded in a thread."""
        entry, state, _ = self._queue[0]
        if isinstance(entry, CoalescedChange):
            if entry.size <= ESTIMATED_ROW_BYTES * MAX_INLINE_ENCODED_ROWS:
                return None
            if state is not None and state.pending is entry:
                state.pending = None
            delta = entry.seal()
        elif isinstance(entry, Notification):
            delta = entry.delta
        else:
            return None
        return delta if needs_background_encoding(delta) else None

    def _pop_message(self) -> tuple[SubscriberMessage | RenewedMessage | None, int]:
        """Remove the next message and number it. Return it, or None if its changes cancelled out, and its accounted size."""
        entry, state, size = self._queue.popleft()
        if isinstance(entry, CoalescedChange):
            assert state is not None
            if state.pending is entry:
                state.pending = None
            size, change = entry.size, entry.delta()
            if not change and state.has_sent_first:  # the changes cancelled out
                return None, size
            entry = Notification(state.spuid, entry.alias, state.sequence + 1, change)
        if state is not None and isinstance(entry, Notification):
            entry = state.assign_sequence(entry)
            if state.is_resumable and entry.sequence:
                self._retain_for_replay(state, entry.delta)
        return entry, size

    def _retain_for_replay(self, state: DeliveryState, delta: BindingsDelta) -> None:
        state.sent_deltas.append(delta)
        self._replay_order.append(state)
        self._replay_rows += count_rows(delta)
        while (
            len(self._replay_order) > self._limits.resume_messages
            or self._replay_rows > self._limits.resume_rows
        ):
            oldest = self._replay_order.popleft()
            if oldest.sent_deltas:  # empty if the subscription has ended
                self._replay_rows -= count_rows(oldest.sent_deltas.popleft())


def _estimate_size(notification: Notification) -> int:
    encoded = notification.delta.encoded
    return len(encoded[0]) if encoded else ESTIMATED_ROW_BYTES * (1 + count_rows(notification.delta))


def needs_background_encoding(delta: BindingsDelta) -> bool:
    """Return whether a delta is not encoded yet and is too large to encode on the event loop."""
    return count_rows(delta) > MAX_INLINE_ENCODED_ROWS and not delta.encoded


async def encode_in_background(delta: BindingsDelta) -> None:
    """Encode a large delta in a thread, once for all its subscribers."""
    task = _encoding_tasks.get(id(delta))
    if task is None:
        task = asyncio.create_task(asyncio.to_thread(encode_delta, delta))
        _encoding_tasks[id(delta)] = task
        task.add_done_callback(lambda _: _encoding_tasks.pop(id(delta)))
    await asyncio.shield(task)
