"""Lost connections, whose send queues are retained for a while so that clients can resume their subscriptions.

The core keeps notifying a lost connection, and its send queue coalesces the changes. A client that reconnects
presents the spuid and the last sequence number that it received, and gets everything that it missed as one delta.

Two limits apply: `limits.resume_s` for each connection, and `limits.resumable` for the subscriptions of all lost
connections together, of which the oldest are dropped first. This module runs on the event loop.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import BindingsDelta, Notification, SubscriberId, SubscriberMessage, Unsubscribed


class SendQueue(Protocol):
    """The queue of outgoing messages for one subscriber's connection. No method blocks.

    Each protocol front end (gate) provides an implementation.
    """

    def put(self, message: SubscriberMessage) -> None:
        """Queue a message after all earlier ones."""

    def start_resumable(self, response: Notification) -> None:
        """Queue the response that starts or resumes a resumable subscription."""

    def report_behind(self, spuids: frozenset[str]) -> None:
        """Tell a client that has asked for it which of its subscriptions now wait for a background evaluation."""

    def flush(self) -> None:
        """Send the queued messages now if that needs no waiting. Otherwise they are sent later."""

    def finish(self) -> None:
        """Signal that the broker will queue no more messages."""

    def mark_lost(self) -> frozenset[str]:
        """Stop sending to a broken connection, and return the IDs of the subscriptions that its client can resume.

        The queue retains the changes that the client needs for resuming.
        """

    def can_replay_from(self, spuid: str, sequence: int) -> bool:
        """Check whether the queue has all changes of a subscription after this sequence number."""

    def pop_missed_changes(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Remove a subscription, and return its changes after `sequence` as one delta, or None if they are unknown."""


@dataclass(slots=True)
class _LostConnection:
    send_queue: SendQueue
    resumable_until: float


class LostConnectionRegistry:
    """Registry of broken connections whose clients can still reconnect and resume their subscriptions.

    It keeps them oldest first, and also records which connection owns each resumable subscription.
    """

    def __init__(
        self,
        limits: LimitsConfig,
        loop: asyncio.AbstractEventLoop,
        on_expired: Callable[[SubscriberId], object],
    ) -> None:
        """Create the registry. `on_expired` is called for each lost connection that can no longer be resumed."""
        self._limits = limits
        self._loop = loop
        self._on_expired = on_expired
        self._lost_connections: dict[SubscriberId, _LostConnection] = {}
        self._owners_by_subscription_id: dict[str, tuple[SubscriberId, str]] = {}
        self._subscription_ids_by_subscriber: dict[SubscriberId, set[str]] = {}
        self._expiry_suspension_counts: Counter[SubscriberId] = Counter()
        self._expiry_timer: asyncio.TimerHandle | None = None
        self.subscription_count = 0  # the subscriptions of all lost connections

    def __len__(self) -> int:
        """Return the number of lost connections that can still be resumed."""
        return len(self._lost_connections)

    def set_subscription_owner(self, spuid: str, subscriber: SubscriberId, client: str = "") -> None:
        """Record that an open connection of `client` owns a resumable subscription."""
        self._owners_by_subscription_id[spuid] = subscriber, client
        self._subscription_ids_by_subscriber.setdefault(subscriber, set()).add(spuid)

    def find_subscription_owner(self, spuid: str, client: str = "") -> SubscriberId | None:
        """Return the open or lost connection that owns a resumable subscription of `client`, or None."""
        subscriber, owning_client = self._owners_by_subscription_id.get(spuid, (None, client))
        return subscriber if owning_client == client else None

    def remove_subscription(self, spuid: str) -> None:
        """Forget a subscription that has ended or is moving to another connection."""
        if spuid not in self._owners_by_subscription_id:
            return
        subscriber, _ = self._owners_by_subscription_id.pop(spuid)
        spuids = self._subscription_ids_by_subscriber[subscriber]
        spuids.discard(spuid)
        if subscriber in self._lost_connections:
            self.subscription_count -= 1
            # The queue shares the missed changes with other queues, and must release them.
            self._lost_connections[subscriber].send_queue.put(Unsubscribed(spuid))
        if not spuids:
            del self._subscription_ids_by_subscriber[subscriber]
            self._lost_connections.pop(subscriber, None)

    def remove_subscriber(self, subscriber: SubscriberId) -> None:
        """Forget a connection and all of its subscriptions."""
        for spuid in tuple(self._subscription_ids_by_subscriber.get(subscriber, ())):
            self.remove_subscription(spuid)

    def retain_for_resume(self, subscriber: SubscriberId, send_queue: SendQueue, spuids: frozenset[str]) -> None:
        """Retain a lost connection's send queue, so that its client can resume `spuids`, which must not be empty."""
        for spuid in self._subscription_ids_by_subscriber[subscriber] - spuids:
            self.remove_subscription(spuid)
        self._lost_connections[subscriber] = _LostConnection(send_queue, self._loop.time() + self._limits.resume_s)
        self.subscription_count += len(spuids)
        for oldest in tuple(self._lost_connections):
            if self.subscription_count <= self._limits.resumable:
                break
            if oldest not in self._expiry_suspension_counts:
                self._expire_connection(oldest)
        self._start_expiry_timer()

    def get_send_queue(self, subscriber: SubscriberId) -> SendQueue | None:
        """Return the send queue of a lost connection, or None if it is not retained."""
        connection = self._lost_connections.get(subscriber)
        return connection.send_queue if connection is not None else None

    def suspend_expiry(self, subscriber: SubscriberId) -> None:
        """Keep a lost connection from expiring while its client's resume request waits in the write queue."""
        self._expiry_suspension_counts[subscriber] += 1

    def resume_expiry(self, subscriber: SubscriberId) -> None:
        """Let a lost connection expire again, by undoing one call of `suspend_expiry`."""
        self._expiry_suspension_counts[subscriber] -= 1
        if not self._expiry_suspension_counts[subscriber]:
            del self._expiry_suspension_counts[subscriber]

    def pop_missed_result_changes(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Forget a subscription, and return its changes after `sequence` as one delta, or None if they are unknown."""
        send_queue = self.get_send_queue(self._owners_by_subscription_id.get(spuid, (0, ""))[0])
        missed_delta = send_queue.pop_missed_changes(spuid, sequence) if send_queue is not None else None
        self.remove_subscription(spuid)
        return missed_delta

    def close(self) -> None:
        """Drop all lost connections and stop the expiry timer."""
        if self._expiry_timer is not None:
            self._expiry_timer.cancel()
        self._lost_connections.clear()

    def _expire_connection(self, subscriber: SubscriberId) -> None:
        self.remove_subscriber(subscriber)
        self._on_expired(subscriber)

    def _start_expiry_timer(self) -> None:
        if self._expiry_timer is None and self._lost_connections:
            self._expiry_timer = self._loop.call_at(
                next(iter(self._lost_connections.values())).resumable_until, self._expire_due_connections
            )

    def _expire_due_connections(self) -> None:
        self._expiry_timer = None
        now = self._loop.time()
        for subscriber, connection in tuple(self._lost_connections.items()):
            if connection.resumable_until > now:
                break
            if subscriber in self._expiry_suspension_counts:
                del self._lost_connections[subscriber]  # insert it again as the newest
                self._lost_connections[subscriber] = _LostConnection(connection.send_queue, now + self._limits.resume_s)
            else:
                self._expire_connection(subscriber)
        self._start_expiry_timer()
