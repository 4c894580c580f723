"""A send queue that can withhold the notifications of subscriptions whose tokens have expired.

The changes of such a subscription are coalesced and withheld until a new token releases them or the subscription
ends. The client is told about the expiry when the first change is withheld, or earlier if the caller asks for that.
Withheld changes count against the same limits as queued messages.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import Failure, Notification, SubscriberMessage
from triplewire.broker.wire.subscribe import RenewedMessage

from .delivery_state import CoalescedChange, DeliveryState
from .send_queue import BoundedSendQueue


class WithheldChanges:
    """The withheld changes of one subscription, in order and coalesced where possible.

    `state` may be None while there are no changes.
    """

    __slots__ = ("changes", "state")

    def __init__(self, state: DeliveryState | None) -> None:
        self.state = state
        self.changes: list[CoalescedChange] = []

    @property
    def size(self) -> int:
        """The approximate memory size in bytes."""
        return sum(change.size for change in self.changes)

    def add(self, change: Notification | CoalescedChange) -> int:
        """Append a change, and return the resulting growth of `size`."""
        previous_size = self.size
        last = self.changes[-1] if self.changes else None
        delta = change.delta() if isinstance(change, CoalescedChange) else change.delta
        # Deltas with different variables cannot be merged. A remote endpoint may change the variables.
        if last is not None and last.vars == delta.vars:
            last.add(delta)
        else:
            self.changes.append(change if isinstance(change, CoalescedChange) else CoalescedChange(change))
        return self.size - previous_size


class WithholdingSendQueue(BoundedSendQueue):
    """A send queue that can withhold, release and drop the notifications of individual subscriptions."""

    def __init__(self, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._withheld: dict[str, WithheldChanges] = {}
        self._unsent_notices: dict[
            str, Failure
        ] = {}  # by spuid; the client does not yet know that these are withheld
        self.on_notice_sent: Callable[[str], None] = lambda _: None  # called with the spuid
        self._dropped_spuids: set[str] = set()  # ended here, but not yet in the core

    def put(self, message: SubscriberMessage) -> None:
        """Queue a message, unless its subscription is withheld or was dropped."""
        if self._dropped_spuids and message.spuid in self._dropped_spuids:
            if not isinstance(message, Notification):
                self._dropped_spuids.discard(message.spuid)
        elif isinstance(message, Notification) and message.spuid in self._withheld:
            self._withhold_change(message.spuid, message)
        else:
            super().put(message)

    def mark_lost(self) -> frozenset[str]:
        """Mark the connection as lost, and keep the withheld changes for resuming. Return the IDs that can be resumed."""
        withheld, self._withheld = self._withheld, {}
        self._unsent_notices.clear()
        for spuid in super().mark_lost() & withheld.keys():
            for change in withheld[spuid].changes:
                if (state := self._states.get(spuid)) is not None:
                    self._record_missed_delta(state, change.delta())
        return self.resumable_spuids

    def withhold(self, failures: Mapping[str, Failure]) -> None:
        """Withhold the queued and future notifications of subscriptions. `failures` maps each spuid to its expiry notice."""
        if self._is_lost or self._has_overflowed:
            return
        for spuid, failure in failures.items():
            if spuid not in self._withheld:
                self._withheld[spuid] = WithheldChanges(self._states.get(spuid))
                self._unsent_notices[spuid] = failure
        for spuid, entry in self._remove_queued_changes(failures):
            self._withhold_change(spuid, entry)

    def send_expiry_notices(self, spuids: Iterable[str]) -> None:
        """Queue the expiry notices of these subscriptions, unless they were already sent."""
        for spuid in spuids:
            failure = self._unsent_notices.pop(spuid, None)
            if failure is not None:
                self.on_notice_sent(spuid)
                self.put_notice(failure)

    def release(self, spuids: Collection[str]) -> None:
        """Queue the withheld changes of these subscriptions, and stop withholding."""
        for spuid in spuids:
            withheld = self._withheld.pop(spuid, None)
            self._unsent_notices.pop(spuid, None)
            if withheld is None or withheld.state is None:
                continue
            self._queued_bytes -= withheld.size
            for change in withheld.changes:
                self._append_entry(change, withheld.state, change.size)
                # Unless the queue is coalescing, later changes are queued separately after this one.
                withheld.state.pending = change if self._is_coalescing else None
        self._wakeup.set()

    def drop(self, failures: Mapping[str, Failure | None]) -> None:
        """End subscriptions immediately, and ignore the core's messages for them until it confirms their end.

        `failures` maps each spuid to the error for the client, or to None if no error is to be sent.
        """
        self._remove_queued_changes(failures)
        for spuid, failure in failures.items():
            self._remove_subscription(spuid)
            self._dropped_spuids.add(spuid)
            if failure is not None:
                self.put_notice(failure)

    def _withhold_change(self, spuid: str, change: Notification | CoalescedChange) -> None:
        withheld = self._withheld.get(spuid)
        if withheld is None:
            return  # the queue has overflowed
        if withheld.state is None:
            assert isinstance(change, Notification)  # a coalesced change always has a state
            withheld.state = self._states[spuid] = DeliveryState(change, resumable=False)
        self._queued_bytes += withheld.add(change)
        if self._queued_bytes > self._limits.outbox_composed_bytes:
            self._overflow()
            self._wakeup.set()
            return
        self.send_expiry_notices([spuid])

    def _remove_queued_changes(
        self, spuids: Collection[str]
    ) -> list[tuple[str, Notification | CoalescedChange]]:
        """Remove the queued notifications of these subscriptions, and return each with its spuid."""
        entries, self._queue = self._queue, deque()
        removed: list[tuple[str, Notification | CoalescedChange]] = []
        for entry, state, size in entries:
            spuid = _get_notification_spuid(entry, state)
            if spuid is None or spuid not in spuids:
                self._queue.append((entry, state, size))
                continue
            assert isinstance(entry, Notification | CoalescedChange)
            removed.append((spuid, entry))
            self._queued_bytes -= entry.size if isinstance(entry, CoalescedChange) else size
            if state is not None:
                state.pending = None
            elif isinstance(entry, Notification) and (later_state := self._states.get(spuid)) is not None:
                later_state.rewind_to(entry)
        return removed

    def _remove_subscription(self, spuid: str | None) -> None:
        withheld = self._withheld.pop(spuid, None) if spuid is not None else None
        if spuid is not None:
            self._unsent_notices.pop(spuid, None)
        if withheld is not None:
            self._queued_bytes -= withheld.size
        super()._remove_subscription(spuid)

    def _overflow(self) -> None:
        super()._overflow()
        self._withheld.clear()
        self._unsent_notices.clear()


def _get_notification_spuid(
    entry: SubscriberMessage | RenewedMessage | CoalescedChange, state: DeliveryState | None
) -> str | None:
    """Return the spuid of a queue entry, or None if the entry is not a notification."""
    if isinstance(entry, Notification):
        return entry.spuid
    return state.spuid if isinstance(entry, CoalescedChange) and state is not None else None
