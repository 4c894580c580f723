"""Lost connections, whose send queues are retained for a while so that clients can resume their subscriptions.

The core keeps notifying a lost connection, and its send queue coalesces the changes. A client that reconnects
presents the
spuid and the last sequence number that it received, and gets everything that it missed as one delta.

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
from triplewire.broker.model import BindingsDelta, Message, Notification, SubscriberId


class SendQueue(Protocol):
    """The queue of messages for one subscriber's connection, which a gate provides. No method blocks."""

    def put(self, message: Message) -> None:
        """Queue a message after all earlier ones."""

    def begin(self, response: Notification) -> None:
        """Queue the response that starts or resumes a resumable subscription."""

    def flush(self) -> None:
        """Send the queued messages now if that needs no waiting. Otherwise they are sent later."""

    def finish(self) -> None:
        """Signal that the broker will queue no more messages."""

    def lose(self) -> frozenset[str]:
        """Stop sending, retain only what a resuming client needs, and return the spuids that can be resumed."""

    def reaches(self, spuid: str, sequence: int) -> bool:
        """Check whether the queue has all changes of a subscription after this sequence number."""

    def hand_over(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Remove a subscription, and return its changes after `sequence` as one delta, or None if they are unknown."""


@dataclass(slots=True)
class _LostConnection:
    inbox: SendQueue
    until: float


class LostConnections:
    """Registry of the lost connections, oldest first, and of the connection that owns each resumable subscription."""

    def __init__(
        self,
        limits: LimitsConfig,
        loop: asyncio.AbstractEventLoop,
        on_expired: Callable[[SubscriberId], object],
    ) -> None:
        """Create the registry. `on_expired` is called for each lost connection that can no longer be resumed."""
        self._limits = limits
        self._loop = loop
        self._end = on_expired
        self._lost: dict[SubscriberId, _LostConnection] = {}
        self._owners: dict[str, tuple[SubscriberId, str]] = {}
        self._owned: dict[SubscriberId, set[str]] = {}
        self._asked: Counter[SubscriberId] = Counter()
        self._expiry_timer: asyncio.TimerHandle | None = None
        self.subscriptions = 0  # the subscriptions of all lost connections

    def __len__(self) -> int:
        """Return the number of lost connections that can still be resumed."""
        return len(self._lost)

    def own(self, spuid: str, subscriber: SubscriberId, client: str = "") -> None:
        """Record that an open connection of `client` owns a resumable subscription."""
        self._owners[spuid] = subscriber, client
        self._owned.setdefault(subscriber, set()).add(spuid)

    def owner(self, spuid: str, client: str = "") -> SubscriberId | None:
        """Return the open or lost connection that owns a resumable subscription, or None unless it is this client's."""
        subscriber, owning_client = self._owners.get(spuid, (None, client))
        return subscriber if owning_client == client else None

    def ended(self, spuid: str) -> None:
        """Forget a subscription that has ended or is moving to another connection."""
        if spuid not in self._owners:
            return
        subscriber, _ = self._owners.pop(spuid)
        spuids = self._owned[subscriber]
        spuids.discard(spuid)
        if subscriber in self._lost:
            self.subscriptions -= 1
        if not spuids:
            del self._owned[subscriber]
            self._lost.pop(subscriber, None)

    def forget(self, subscriber: SubscriberId) -> None:
        """Forget a connection and all of its subscriptions."""
        for spuid in tuple(self._owned.get(subscriber, ())):
            self.ended(spuid)

    def wait_for(self, subscriber: SubscriberId, send_queue: SendQueue, spuids: frozenset[str]) -> None:
        """Retain a lost connection's send queue, so that its client can resume `spuids`, which must not be empty."""
        for spuid in self._owned[subscriber] - spuids:
            self.ended(spuid)
        self._lost[subscriber] = _LostConnection(send_queue, self._loop.time() + self._limits.resume_s)
        self.subscriptions += len(spuids)
        for oldest in tuple(self._lost):
            if self.subscriptions <= self._limits.resumable:
                break
            if oldest not in self._asked:
                self._give_up(oldest)
        self._start_expiry_timer()

    def inbox(self, subscriber: SubscriberId) -> SendQueue | None:
        """Return the send queue of a lost connection, or None if it is not retained."""
        connection = self._lost.get(subscriber)
        return connection.inbox if connection is not None else None

    def hold(self, subscriber: SubscriberId) -> None:
        """Keep a lost connection from expiring while its client's resume request waits in the write queue."""
        self._asked[subscriber] += 1

    def release(self, subscriber: SubscriberId) -> None:
        """Undo one call of `pin`."""
        self._asked[subscriber] -= 1
        if not self._asked[subscriber]:
            del self._asked[subscriber]

    def hand_over(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Forget a subscription, and return its changes after `sequence` as one delta, or None if they are unknown."""
        send_queue = self.inbox(self._owners.get(spuid, (0, ""))[0])
        missed_delta = send_queue.hand_over(spuid, sequence) if send_queue is not None else None
        self.ended(spuid)
        return missed_delta

    def close(self) -> None:
        """Drop all lost connections and stop the expiry timer."""
        if self._expiry_timer is not None:
            self._expiry_timer.cancel()
        self._lost.clear()

    def _give_up(self, subscriber: SubscriberId) -> None:
        self.forget(subscriber)
        self._end(subscriber)

    def _start_expiry_timer(self) -> None:
        if self._expiry_timer is None and self._lost:
            self._expiry_timer = self._loop.call_at(next(iter(self._lost.values())).until, self._expire)

    def _expire(self) -> None:
        self._expiry_timer = None
        now = self._loop.time()
        for subscriber, connection in tuple(self._lost.items()):
            if connection.until > now:
                break
            if subscriber in self._asked:
                del self._lost[subscriber]  # insert it again as the newest
                self._lost[subscriber] = _LostConnection(connection.inbox, now + self._limits.resume_s)
            else:
                self._give_up(subscriber)
        self._start_expiry_timer()
