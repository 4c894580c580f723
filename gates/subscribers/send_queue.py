"""The bounded send queue of a subscriber, which preserves the core's order and isolates slow clients.

The scheduler adds messages without waiting, and one task sends them in batches. While that task is idle and has a
`BatchWriter`, it is not woken: a callback in the next iteration of the event loop writes all messages that have arrived
by then, which costs much less. The callback wakes the task for anything that needs waiting, such as a full write buffer
or a large delta. The scheduler may also `flush` the queue, to send a few messages even before the callback runs.

A queue degrades in two steps if its client reads too slowly:

1. Above limits.send_queue_messages or limits.send_queue_bytes, it *coalesces*: the new changes of each subscription are
   merged into one notification, in which added and removed rows cancel out.
2. Above limits.send_queue_coalesced_bytes, or if one send exceeds limits.send_s, it gives up, and the connection is
   closed.

If a notification does not fit into memory (`encoding.py`), an error takes its place and ends its subscription.

The core numbers the notifications. After coalescing or resuming, the queue renumbers them when they are sent, so that
the numbers of a subscription still rise by one on the wire.

After the connection is lost, the queue can remain for a while so that the client can resume. It collects the
changes of resumable subscriptions (`missed_changes.py`), combines them with the recently sent ones that the client may
have missed, and hands them over to the queue of the new connection.

If the client asks for it, the queue also divides its messages into steps (`steps.py`).
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection
from typing import NamedTuple, Protocol, TypeAlias

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import NotEnoughMemory, SubscriptionEvaluationFailed
from triplewire.broker.model import BindingsDelta, Failure, Notification, SubscriberMessage
from triplewire.broker.telemetry import metrics
from triplewire.broker.wire.results import encode_added_and_removed_rows
from triplewire.broker.wire.subscribe import (
    BrokerMessage,
    StepMessage,
    TokenRenewedMessage,
    encode_broker_message_bytes,
)

from .delivery_state import ESTIMATED_ROW_BYTES, CoalescedNotification, SubscriptionDeliveryState
from .encoding import MAX_ROWS_ENCODED_ON_EVENT_LOOP, is_ready_to_send, prepare_to_send
from .missed_changes import MissedChanges, count_changed_rows
from .steps import StepTracker

log = logging.getLogger("triplewire.gates.subscribers")

# Large enough to make a write worth its cost, and small enough not to delay other subscribers.
MAX_BATCH_BYTES = 64 * 1024

# Messages, each with its encoded text in UTF-8.
MessageBatch: TypeAlias = "list[tuple[BrokerMessage, bytes]]"
_MAX_BYTES_PER_RESUME_ROW = 1000


class SlowSubscriber(Exception):
    """The subscriber does not read its notifications fast enough, so its connection must be closed."""


class ResumedOnAnotherConnection(Exception):
    """The client has resumed on another connection, so this connection must be closed."""


class BatchWriter(Protocol):
    """A connection to which a batch of messages can be written without waiting."""

    @property
    def is_writable(self) -> bool:
        """Whether the connection is open and its write buffer has room."""

    def write(self, batch: MessageBatch) -> None:
        """Send the messages, or add them to the write buffer."""

    async def drain(self) -> None:
        """Wait until the write buffer has room."""


class SendBacklog(NamedTuple):
    """How far a subscriber is behind: its unsent messages, and how long the current write has been blocked."""

    unsent_message_count: int
    current_write_duration_s: float
    is_coalescing_notifications: bool


class BoundedSendQueue:
    """The messages that wait to be sent to one subscriber, bounded by the `limits.send_queue_*` settings."""

    def __init__(self, limits: LimitsConfig) -> None:
        self._limits = limits
        self._queue: deque[tuple[BrokerMessage | CoalescedNotification, SubscriptionDeliveryState | None, int]] = (
            deque()
        )
        self._queued_bytes = 0  # includes the batch that is being sent
        # By spuid; only for coalesced or resumable subscriptions.
        self._delivery_states_by_subscription: dict[str, SubscriptionDeliveryState] = {}
        # The owner of each delta kept for resuming, oldest first.
        self._retained_delta_eviction_order: deque[SubscriptionDeliveryState] = deque()
        self._row_count_retained_for_resume = 0
        # From `token_expires_at` on, by `wall_clock`, nothing is sent until `on_token_expiry` has been called and has
        # moved that time forward.
        self.wall_clock: Callable[[], float] = time.time
        self.token_expires_at = math.inf
        self.on_token_expiry: Callable[[], None] = lambda: None
        self.on_subscription_failed: Callable[[], None] | None = None
        # Has the core end one subscription with an error. If this is None, such an error ends the whole queue.
        self.fail_subscription: Callable[[Failure], Awaitable[None]] | None = None
        self._sender_wakeup_event = asyncio.Event()
        # Set while `run_send_loop` waits for messages, so that others may write in its place.
        self._idle_writer: BatchWriter | None = None
        self._call_soon: Callable[[Callable[[], None]], object]  # of the event loop; set by `run_send_loop`
        self._is_write_scheduled = False
        self._is_flush_allowed = False  # once for each scheduled write
        self._undrained_bytes = 0  # of a batch that has filled the write buffer while `run_send_loop` was idle
        self._send_timeout: asyncio.Timeout | None = None
        self._send_started_at = 0.0  # in monotonic time
        self._is_coalescing_notifications = False
        self._has_overflowed = False
        self._is_connection_lost = False
        self._is_closed_to_new_messages = False
        self._steps: StepTracker | None = None

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def backlog(self) -> SendBacklog:
        """The number of unsent messages, how long the current write has taken, and whether changes are being merged."""
        stalled_s = 0.0 if self._send_timeout is None else time.monotonic() - self._send_started_at
        return SendBacklog(len(self._queue), stalled_s, self._is_coalescing_notifications)

    def put(self, message: SubscriberMessage) -> None:
        """Queue a message. If the queue overflows, drop the message and make `run_send_loop` raise SlowSubscriber."""
        if self._is_connection_lost:
            self._put_while_disconnected(message)
        elif not self._is_closed_to_new_messages and not self._has_overflowed:
            if isinstance(message, Notification):
                self._put_notification(message)
            else:
                self._remove_subscription(message.spuid)
                self._append_entry(message, None, ESTIMATED_ROW_BYTES)
                if self.on_subscription_failed is not None and isinstance(message, Failure) and message.spuid:
                    self.on_subscription_failed()
            if self._idle_writer is None:
                self._sender_wakeup_event.set()
            elif not self._is_write_scheduled:
                self._is_write_scheduled = self._is_flush_allowed = True
                self._call_soon(self._run_scheduled_write)

    def start_resumable(self, notification: Notification) -> None:
        """Queue the first notification of a resumable subscription: its initial results, or the missed changes."""
        if self._is_connection_lost or self._is_closed_to_new_messages or self._has_overflowed:
            return
        state = self._delivery_states_by_subscription[notification.spuid] = SubscriptionDeliveryState(
            notification, is_resumable=True
        )
        self._append_entry(notification, state, _estimate_notification_bytes(notification))
        self._sender_wakeup_event.set()

    def put_status_message(self, message: Failure | TokenRenewedMessage) -> None:
        """Queue an error or token renewal message for the client, without ending any subscription.

        A failure passed to `put`, in contrast, ends the subscription that it names.
        """
        if not self._is_connection_lost and not self._is_closed_to_new_messages and not self._has_overflowed:
            self._append_entry(message, None, ESTIMATED_ROW_BYTES)
            self._sender_wakeup_event.set()

    def finish(self) -> None:
        """Stop accepting messages. `run_send_loop` returns when the queued messages have been sent."""
        self._is_closed_to_new_messages = True
        self._sender_wakeup_event.set()

    def flush(self) -> None:
        """Write one batch of queued messages now, without waiting for the next iteration of the event loop.

        This does nothing unless `run_send_loop` is idle and the connection is writable. After one flush, further
        messages wait for that iteration, and are sent together. So do all messages of a connection with steps,
        because more messages of the same update may follow.
        """
        if self._is_flush_allowed and self._steps is None:
            self._is_flush_allowed = False
            self._write_batch_if_idle()

    async def run_send_loop(
        self, send: Callable[[MessageBatch], Awaitable[None] | None], writer: BatchWriter | None = None
    ) -> None:
        """Send messages as they arrive, until `finish` is called.

        Args:
            send: Sends a batch. If it returns an awaitable, that is awaited before the next batch.
            writer: The connection behind `send`, to which messages are written directly while this loop is idle.
                Without it, every message wakes the loop, and `flush` does nothing.

        Raises:
            SlowSubscriber: The client does not read fast enough.
            ResumedOnAnotherConnection: The client is now served on another connection.
        """
        self._call_soon = asyncio.get_running_loop().call_soon
        while True:
            while self._queue:
                await self._send_next_batch(send)
            self._is_coalescing_notifications = False
            if self._is_connection_lost:
                raise ResumedOnAnotherConnection
            if self._has_overflowed:
                metrics.SLOW_SUBSCRIBERS_DISCONNECTED.inc()
                raise SlowSubscriber(
                    f"more than {self._limits.send_queue_coalesced_bytes} "
                    "bytes were not read (limits.send_queue_coalesced_bytes)"
                )
            if self._is_closed_to_new_messages:
                return
            # Nothing awaits between the check of the queue and this line, so no wake-up is lost.
            self._sender_wakeup_event.clear()
            self._idle_writer = writer
            try:
                await self._sender_wakeup_event.wait()
            finally:
                self._idle_writer = None
            # A callback may have filled the write buffer while this loop was idle.
            if writer is not None and self._undrained_bytes and not self._is_connection_lost:
                await self._wait_for_send(writer.drain())
                self._release_sent_bytes(self._undrained_bytes)
                self._undrained_bytes = 0

    # Steps

    @property
    def has_steps(self) -> bool:
        """Whether the client has asked for steps."""
        return self._steps is not None

    def enable_steps(self) -> None:
        """Divide the messages into steps from now on, and confirm that to the client with a first step."""
        if self._steps is None:
            self._steps = StepTracker()
            self._begin_step(self._steps)
            self._sender_wakeup_event.set()

    def confirm_sync(self, sync_id: int) -> None:
        """Confirm a sync request, in a step that includes all messages so far."""
        if self._steps is not None:
            self._steps.sync_id = sync_id
            self._request_step()

    def report_behind(self, spuids: frozenset[str]) -> None:
        """Tell the client in the next step which of its subscriptions wait for a background evaluation."""
        if self._steps is not None:
            self._steps.behind_spuids = spuids
            self._request_step()

    def report_lag(self, *, is_lagging: bool) -> None:
        """Tell the client in the next step whether the broker lags behind its leader, if that has changed."""
        if self._steps is not None and self._steps.is_lagging != is_lagging:
            self._steps.is_lagging = is_lagging
            self._request_step()

    def _request_step(self) -> None:
        """Make sure that another step begins, even if no further message is queued."""
        if self._steps is not None and not self._steps.is_requested:
            self._steps.is_requested = True
            if not self._is_connection_lost and not self._has_overflowed:
                self._queue.append((StepMessage(), None, 0))
                self._sender_wakeup_event.set()

    def _begin_step(self, steps: StepTracker) -> None:
        """Make the queued messages one step."""
        # A later change must not merge into a notification of this step, ahead of its update's other notifications.
        if self._is_coalescing_notifications:
            for _, state, _ in self._queue:
                if state is not None:
                    state.coalescing_notification = None
        self._queue.append((steps.begin_step(), None, 0))

    # Resuming after a lost connection

    @property
    def resumable_subscription_ids(self) -> frozenset[str]:
        """The IDs of the subscriptions that the client could resume."""
        # The client does not know a subscription whose initial results were never sent.
        return frozenset(
            state.subscription_id
            for state in self._delivery_states_by_subscription.values()
            if state.is_resumable and state.last_sent_sequence_number >= 0
        )

    def mark_lost(self) -> frozenset[str]:
        """Mark the connection as lost, stop `run_send_loop`, and keep only the changes that a resuming client needs.

        Returns the IDs of the subscriptions that can be resumed.
        """
        if not self._is_connection_lost and not self._has_overflowed:
            self._is_connection_lost = True
            unsent = self._queue
            self._queue = deque()
            self._queued_bytes = 0
            resumable_spuids = self.resumable_subscription_ids
            self._delivery_states_by_subscription = {
                spuid: self._delivery_states_by_subscription[spuid] for spuid in resumable_spuids
            }
            for entry, state, _ in unsent:
                if (
                    state is not None
                    and state.subscription_id in resumable_spuids
                    and isinstance(entry, Notification | CoalescedNotification)
                ):
                    self._record_missed_delta(
                        state, entry.delta if isinstance(entry, Notification) else entry.combined_delta()
                    )
        self._sender_wakeup_event.set()
        # The old connection may be blocked in a send, which would hold it until limits.send_s.
        if self._send_timeout is not None and not self._send_timeout.expired():
            self._send_timeout.reschedule(asyncio.get_running_loop().time())
        return self.resumable_subscription_ids

    def can_replay_from(self, spuid: str, sequence: int) -> bool:
        """Return whether all changes of a subscription after notification `sequence` are still available."""
        state = self._delivery_states_by_subscription.get(spuid)
        return state is not None and state.is_resumable and state.can_replay_after_sequence(sequence)

    def pop_missed_changes(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Remove a subscription that a client resumes, and return its result changes after notification `sequence`.

        Return None if they are no longer available.
        """
        change = (
            self._delivery_states_by_subscription[spuid].combine_deltas_after_sequence(sequence)
            if self.can_replay_from(spuid, sequence)
            else None
        )
        self._remove_subscription(spuid)
        return change

    def _put_while_disconnected(self, message: SubscriberMessage) -> None:
        if not isinstance(message, Notification):
            self._remove_subscription(message.spuid)
        elif (state := self._delivery_states_by_subscription.get(message.spuid)) is not None:
            self._record_missed_delta(state, message.delta, is_current=True)

    def _record_missed_delta(
        self, state: SubscriptionDeliveryState, delta: BindingsDelta, *, is_current: bool = False
    ) -> None:
        """Keep a change for resuming. If it `is_current`, the query's other subscribers receive it now too."""
        if delta.vars != state.vars:  # a remote endpoint may change the variables
            self._remove_subscription(state.subscription_id)
            return
        if not state.is_resumable or self._has_overflowed:
            return
        changes = state.missed_changes = state.missed_changes or MissedChanges(state.vars)
        previous_row_count = changes.max_row_count
        if is_current:
            changes.add(delta)
        else:
            changes.add_own(delta)
        self._queued_bytes += ESTIMATED_ROW_BYTES * (changes.max_row_count - previous_row_count)
        if self._queued_bytes > self._limits.send_queue_coalesced_bytes:
            self._recount_missed_changes()

    def _recount_missed_changes(self) -> None:
        """Replace the upper bound of the missed changes by their net size, and give up if that exceeds the limit."""
        states = self._delivery_states_by_subscription.values()
        all_changes = [state.missed_changes for state in states if state.missed_changes is not None]
        self._queued_bytes = ESTIMATED_ROW_BYTES * sum(changes.count_rows() for changes in all_changes)
        if self._queued_bytes > self._limits.send_queue_coalesced_bytes:
            self._discard_all_on_overflow()
            return
        for changes in all_changes:
            changes.stop_sharing()  # otherwise each further change could need another recount

    # Queueing and coalescing

    def _put_notification(self, notification: Notification) -> None:
        limits = self._limits
        size = _estimate_notification_bytes(notification)
        is_full = len(self._queue) >= limits.send_queue_messages
        if not self._is_coalescing_notifications and (
            is_full or (self._queued_bytes + size > limits.send_queue_bytes and self._has_waiting_messages())
        ):
            self._is_coalescing_notifications = True
            metrics.SLOW_SUBSCRIBERS_COALESCED.inc()
        # Initial results are the response to a request, so they are never coalesced.
        if self._is_coalescing_notifications and notification.sequence:
            self._coalesce_notification(notification)
        else:
            self._append_entry(
                notification,
                self._delivery_states_by_subscription.get(notification.spuid)
                if self._delivery_states_by_subscription
                else None,
                size,
            )

    def _append_entry(
        self,
        entry: BrokerMessage | CoalescedNotification,
        state: SubscriptionDeliveryState | None,
        size: int,
    ) -> None:
        # A single message larger than the bound must be able to pass through an empty queue.
        if self._queued_bytes + size > self._limits.send_queue_coalesced_bytes and self._has_waiting_messages():
            self._discard_all_on_overflow()
        else:
            self._queue.append((entry, state, size))
            self._queued_bytes += size

    def _has_waiting_messages(self) -> bool:
        return any(not isinstance(entry, StepMessage) for entry, _, _ in self._queue)

    def _coalesce_notification(self, notification: Notification) -> None:
        state = self._delivery_states_by_subscription.get(notification.spuid)
        if state is None:
            state = self._delivery_states_by_subscription[notification.spuid] = SubscriptionDeliveryState(
                notification, is_resumable=False
            )
        pending = state.coalescing_notification
        if pending is None or pending.vars != notification.delta.vars:
            state.coalescing_notification = pending = CoalescedNotification(notification)
            self._append_entry(pending, state, pending.estimated_bytes)
            return
        previous_size = pending.estimated_bytes
        pending.merge_delta(notification.delta)
        self._queued_bytes += pending.estimated_bytes - previous_size
        if self._queued_bytes > self._limits.send_queue_coalesced_bytes:
            self._discard_all_on_overflow()

    def _remove_subscription(self, spuid: str | None) -> None:
        """Discard the state of a subscription that has ended or moved to another queue."""
        state = self._delivery_states_by_subscription.pop(spuid, None) if spuid is not None else None
        if state is not None:
            state.is_resumable = False
            self._row_count_retained_for_resume -= sum(map(_count_rows_for_resume, state.sent_deltas))
            state.sent_deltas.clear()
            if state.missed_changes is not None:
                self._queued_bytes -= ESTIMATED_ROW_BYTES * state.missed_changes.max_row_count
                state.missed_changes.discard()

    def _remove_queued_notifications(
        self, spuids: Collection[str | None]
    ) -> list[tuple[str, Notification | CoalescedNotification]]:
        """Remove the queued notifications for the subscription IDs in `spuids`, and return each with its ID."""
        entries = self._queue
        self._queue = deque()
        removed: list[tuple[str, Notification | CoalescedNotification]] = []
        for entry, state, size in entries:
            spuid = _get_notification_subscription_id(entry, state)
            if spuid is None or spuid not in spuids:
                self._queue.append((entry, state, size))
                continue
            assert isinstance(entry, Notification | CoalescedNotification)
            removed.append((spuid, entry))
            self._queued_bytes -= entry.estimated_bytes if isinstance(entry, CoalescedNotification) else size
            if state is not None:
                state.coalescing_notification = None
            elif (
                isinstance(entry, Notification)
                and (later_state := self._delivery_states_by_subscription.get(spuid)) is not None
            ):
                later_state.rewind_sequence_number(entry)
        return removed

    def _discard_all_on_overflow(self) -> None:
        """Discard all messages and accept no more, so that `run_send_loop` raises SlowSubscriber."""
        self._has_overflowed = True
        self._queue.clear()
        for state in self._delivery_states_by_subscription.values():
            if state.missed_changes is not None:
                state.missed_changes.discard()
        self._delivery_states_by_subscription.clear()
        self._retained_delta_eviction_order.clear()

    # Sending

    def _run_scheduled_write(self) -> None:
        """Write the queued messages in place of the idle `run_send_loop`, and wake it if there is more to do."""
        self._is_write_scheduled = self._is_flush_allowed = False
        try:
            self._write_batch_if_idle()
        except Exception:
            log.exception("cannot send a message to a subscriber")
        if self._queue or self._is_coalescing_notifications or self._has_overflowed:
            self._sender_wakeup_event.set()

    def _write_batch_if_idle(self) -> None:
        writer = self._idle_writer
        if writer is None or not self._queue or not writer.is_writable:
            return
        try:
            batch, size = self._pop_batch()
            if batch:
                writer.write(batch)
        except Exception:
            self._discard_all_on_overflow()  # a message is lost, so the client must be disconnected
            raise
        if writer.is_writable:
            self._queued_bytes -= size
        else:  # `run_send_loop` enforces limits.send_s, even if no further message follows
            self._undrained_bytes = size
            self._idle_writer = None
            self._sender_wakeup_event.set()

    async def _send_next_batch(self, send: Callable[[MessageBatch], Awaitable[None] | None]) -> None:
        batch, size = self._pop_batch()
        if not batch and self._queue:
            await self._prepare_next_notification()
        drain = send(batch) if batch else None
        if drain is not None:
            await self._wait_for_send(drain)
        self._release_sent_bytes(size)
        if self._queue:
            await asyncio.sleep(0)  # let other subscribers send

    async def _prepare_next_notification(self) -> None:
        """Encode the large notification at which a batch has ended, or end its subscription if it does not fit."""
        entry, state, _ = self._queue[0]
        delta = self._peek_delta()
        assert delta is not None
        try:
            await prepare_to_send(delta)
        except NotEnoughMemory as error:
            assert isinstance(entry, Notification | CoalescedNotification)
            alias = entry.alias if isinstance(entry, Notification) else entry.subscription_alias
            spuid = _get_notification_subscription_id(entry, state)
            failure = Failure(SubscriptionEvaluationFailed.code, error.status, error.description, alias, spuid)
        else:
            return
        log.warning("subscription %s has ended: %s", spuid, failure.description)
        if self.fail_subscription is None:
            self.finish()
        else:
            await self.fail_subscription(failure)
        # No notification can follow now. The error moves ahead, so that no step ends without the rows or the error.
        self._remove_queued_notifications({spuid})
        self._remove_subscription(spuid)
        if not self._is_connection_lost and not self._has_overflowed:
            size = sum(size for message, _, size in self._queue if message is failure)
            self._queue = deque([(failure, None, size), *(each for each in self._queue if each[0] is not failure)])

    async def _wait_for_send(self, drain: Awaitable[None]) -> None:
        """Wait for a blocked send, but for no longer than limits.send_s, and only until the connection is lost."""
        self._send_started_at = time.monotonic()
        try:
            async with asyncio.timeout(self._limits.send_s) as self._send_timeout:
                await drain
        except TimeoutError as error:
            if self._is_connection_lost:
                raise ResumedOnAnotherConnection from error
            metrics.SLOW_SUBSCRIBERS_DISCONNECTED.inc()
            raise SlowSubscriber(f"sending a message took more than {self._limits.send_s} s (limits.send_s)") from error
        finally:
            self._send_timeout = None

    def _release_sent_bytes(self, size: int) -> None:
        if not self._is_connection_lost:  # `mark_lost` has started a new count
            self._queued_bytes -= size

    def _pop_batch(self) -> tuple[MessageBatch, int]:
        """Remove and encode the next messages to send.

        Return them and the bytes they counted against the queue's limit.

        The batch ends before a notification that is too large to send without preparation.
        """
        batch: MessageBatch = []
        encoded_bytes = released_bytes = 0
        while self._queue and encoded_bytes < MAX_BATCH_BYTES:
            if self.token_expires_at <= self.wall_clock():
                self.on_token_expiry()
                continue
            if self._steps is not None and self._steps.marker is None:
                self._begin_step(self._steps)
            delta = self._peek_delta()
            if delta is not None and not is_ready_to_send(delta):
                break  # a popped message must not wait for the encoding, because its token could expire
            message, size = self._pop_message()
            released_bytes += size
            if message is None:
                continue
            data = encode_broker_message_bytes(message)
            batch.append((message, data))
            encoded_bytes += len(data)
        return batch, released_bytes

    def _peek_delta(self) -> BindingsDelta | None:
        """Return the next message's changed rows, or None if it has none, or only a few that may still be merged."""
        entry, state, _ = self._queue[0]
        if isinstance(entry, CoalescedNotification):
            if entry.estimated_bytes <= ESTIMATED_ROW_BYTES * MAX_ROWS_ENCODED_ON_EVENT_LOOP:
                return None
            # Later changes start another notification, because a thread is about to read this one.
            if state is not None and state.coalescing_notification is entry:
                state.coalescing_notification = None
            return entry.compute_and_cache_delta()
        return entry.delta if isinstance(entry, Notification) else None

    def _pop_message(self) -> tuple[BrokerMessage | None, int]:
        """Remove the next message, and return it with the bytes it counted against the queue's limit.

        A notification gets its sequence number here. The message is None if its merged changes cancelled out.
        """
        entry, state, size = self._queue.popleft()
        if self._steps is not None and isinstance(entry, StepMessage):
            return self._steps.end_step(entry), size
        if isinstance(entry, CoalescedNotification):
            assert state is not None
            if state.coalescing_notification is entry:
                state.coalescing_notification = None
            size = entry.estimated_bytes
            change = entry.combined_delta()
            if not change and state.has_sent_first_notification:  # the changes cancelled out
                return None, size
            entry = Notification(
                state.subscription_id, entry.subscription_alias, state.last_sent_sequence_number + 1, change
            )
        if state is not None and isinstance(entry, Notification):
            entry = state.assign_next_sequence_number(entry)
            if state.is_resumable and entry.sequence:
                self._retain_sent_delta_for_resume(state, entry.delta)
        return entry, size

    def _retain_sent_delta_for_resume(self, state: SubscriptionDeliveryState, delta: BindingsDelta) -> None:
        state.sent_deltas.append(delta)
        self._retained_delta_eviction_order.append(state)
        self._row_count_retained_for_resume += _count_rows_for_resume(delta)
        while (
            len(self._retained_delta_eviction_order) > self._limits.resume_messages
            or self._row_count_retained_for_resume > self._limits.resume_rows
        ):
            oldest = self._retained_delta_eviction_order.popleft()
            if oldest.sent_deltas:  # empty if the subscription has ended
                self._row_count_retained_for_resume -= _count_rows_for_resume(oldest.sent_deltas.popleft())


def _get_notification_subscription_id(
    entry: BrokerMessage | CoalescedNotification,
    state: SubscriptionDeliveryState | None,
) -> str | None:
    """Return the subscription ID of a queued notification, or None if `entry` is another kind of message."""
    if isinstance(entry, Notification):
        return entry.spuid
    return state.subscription_id if isinstance(entry, CoalescedNotification) and state is not None else None


def _count_rows_for_resume(delta: BindingsDelta) -> int:
    """Return how much a sent delta counts against limits.resume_rows. Long rows count as several."""
    return max(count_changed_rows(delta), len(encode_added_and_removed_rows(delta)) // _MAX_BYTES_PER_RESUME_ROW)


def _estimate_notification_bytes(notification: Notification) -> int:
    encoded = notification.delta.encoded
    return len(encoded[0]) if encoded else ESTIMATED_ROW_BYTES * (1 + count_changed_rows(notification.delta))
