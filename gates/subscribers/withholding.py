"""A send queue that can withhold the notifications of subscriptions whose tokens have expired.

The changes of such a subscription are coalesced and withheld until a new token releases them or the subscription
ends. The client is notified of the expiry when the first change is withheld, or earlier if the caller asks for that.
Withheld changes count against the same limits as queued messages. No step ends meanwhile, because it would lack them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import Failure, Notification, SubscriberMessage

from .delivery_state import CoalescedNotification, SubscriptionDeliveryState
from .send_queue import BoundedSendQueue
from .steps import StepTracker


class WithheldNotifications:
    """The result changes of one subscription that are held back until its expired token is renewed.

    They are kept in order, and merged where possible.

    `delivery_state` may be None while there are no changes.
    """

    __slots__ = ("coalesced_notifications", "delivery_state")

    def __init__(self, delivery_state: SubscriptionDeliveryState | None) -> None:
        self.delivery_state = delivery_state
        self.coalesced_notifications: list[CoalescedNotification] = []

    @property
    def estimated_bytes(self) -> int:
        """The approximate memory size of the held-back changes in bytes."""
        return sum(change.estimated_bytes for change in self.coalesced_notifications)

    def add(self, change: Notification | CoalescedNotification) -> int:
        """Hold back one more change of the results, and return by how much `estimated_bytes` grew."""
        previous_size = self.estimated_bytes
        last = self.coalesced_notifications[-1] if self.coalesced_notifications else None
        delta = change.combined_delta() if isinstance(change, CoalescedNotification) else change.delta
        # Deltas with different variables cannot be merged. A remote endpoint may change the variables.
        if last is not None and last.vars == delta.vars:
            last.merge_delta(delta)
        else:
            self.coalesced_notifications.append(
                change if isinstance(change, CoalescedNotification) else CoalescedNotification(change)
            )
        return self.estimated_bytes - previous_size


class WithholdingSendQueue(BoundedSendQueue):
    """A send queue that can hold back a subscription's notifications while its token is expired.

    The notifications are later either released or dropped.
    """

    def __init__(self, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._withheld_by_subscription_id: dict[str, WithheldNotifications] = {}
        # By spuid; the client does not yet know that these are withheld.
        self._unsent_token_expiry_notices: dict[str, Failure] = {}
        self.on_token_expiry_notice_sent: Callable[[str], None] = lambda _: None  # called with the spuid
        self._dropped_subscription_ids: set[str] = set()  # ended here, but not yet in the core

    def put(self, message: SubscriberMessage) -> None:
        """Queue a message, unless its subscription has an expired token (hold it back) or was ended here (drop it)."""
        if self._dropped_subscription_ids and message.spuid in self._dropped_subscription_ids:
            if not isinstance(message, Notification):
                self._dropped_subscription_ids.discard(message.spuid)
        elif isinstance(message, Notification) and message.spuid in self._withheld_by_subscription_id:
            self._withhold_notification(message.spuid, message)
        else:
            super().put(message)

    def mark_lost(self) -> frozenset[str]:
        """Mark the connection as lost, and return the IDs of the subscriptions that the client can resume.

        Changes that were held back because a token had expired are kept for resuming too.
        """
        withheld = self._withheld_by_subscription_id
        self._withheld_by_subscription_id = {}
        self._unsent_token_expiry_notices.clear()
        for spuid in super().mark_lost() & withheld.keys():
            for change in withheld[spuid].coalesced_notifications:
                if (state := self._delivery_states_by_subscription.get(spuid)) is not None:
                    self._record_missed_delta(state, change.combined_delta())
        return self.resumable_subscription_ids

    def withhold_notifications(self, failures: Mapping[str, Failure]) -> None:
        """Hold back the queued and future notifications of subscriptions whose token has expired.

        `failures` maps the ID of each such subscription to the error that tells its client about the expiry.
        """
        if self._is_connection_lost or self._has_overflowed:
            return
        if self._steps is not None:
            self._steps.marker = None
        for spuid, failure in failures.items():
            if spuid not in self._withheld_by_subscription_id:
                self._withheld_by_subscription_id[spuid] = WithheldNotifications(
                    self._delivery_states_by_subscription.get(spuid)
                )
                self._unsent_token_expiry_notices[spuid] = failure
        for spuid, entry in self._remove_queued_notifications(failures):
            self._withhold_notification(spuid, entry)

    def send_token_expiry_notices(self, spuids: Iterable[str]) -> None:
        """Queue a "token expired" error for each subscription ID in `spuids`, unless it was already sent."""
        for spuid in spuids:
            failure = self._unsent_token_expiry_notices.pop(spuid, None)
            if failure is not None:
                self.on_token_expiry_notice_sent(spuid)
                self.put_status_message(failure)

    def release_withheld_notifications(self, spuids: Collection[str]) -> None:
        """Resume delivery for the subscriptions in `spuids`, starting with the changes held since token expiry."""
        for spuid in spuids:
            withheld = self._withheld_by_subscription_id.pop(spuid, None)
            self._unsent_token_expiry_notices.pop(spuid, None)
            if withheld is None or withheld.delivery_state is None:
                continue
            self._queued_bytes -= withheld.estimated_bytes
            for change in withheld.coalesced_notifications:
                self._append_entry(change, withheld.delivery_state, change.estimated_bytes)
                # Unless the queue is coalescing, later changes are queued separately after this one.
                withheld.delivery_state.coalescing_notification = change if self._is_coalescing_notifications else None
        self._request_step()
        self._sender_wakeup_event.set()

    def drop_subscriptions(self, failures: Mapping[str, Failure | None]) -> None:
        """End subscriptions immediately, and ignore further messages for them until the engine confirms their end.

        `failures` maps each spuid to the error for the client, or to None if no error is to be sent.
        """
        self._remove_queued_notifications(failures)
        for spuid, failure in failures.items():
            self._remove_subscription(spuid)
            self._dropped_subscription_ids.add(spuid)
            if failure is not None:
                self.put_status_message(failure)
        self._request_step()

    def _begin_step(self, steps: StepTracker) -> None:
        if not self._withheld_by_subscription_id:
            super()._begin_step(steps)

    def _withhold_notification(self, spuid: str, change: Notification | CoalescedNotification) -> None:
        withheld = self._withheld_by_subscription_id.get(spuid)
        if withheld is None:
            return  # the queue has overflowed
        if withheld.delivery_state is None:
            assert isinstance(change, Notification)  # a coalesced change always has a state
            withheld.delivery_state = self._delivery_states_by_subscription[spuid] = SubscriptionDeliveryState(
                change, is_resumable=False
            )
        self._queued_bytes += withheld.add(change)
        if self._queued_bytes > self._limits.send_queue_coalesced_bytes:
            self._discard_all_on_overflow()
            self._sender_wakeup_event.set()
            return
        self.send_token_expiry_notices([spuid])

    def _remove_subscription(self, spuid: str | None) -> None:
        withheld = self._withheld_by_subscription_id.pop(spuid, None) if spuid is not None else None
        if spuid is not None:
            self._unsent_token_expiry_notices.pop(spuid, None)
        if withheld is not None:
            self._queued_bytes -= withheld.estimated_bytes
        super()._remove_subscription(spuid)

    def _discard_all_on_overflow(self) -> None:
        super()._discard_all_on_overflow()
        self._withheld_by_subscription_id.clear()
        self._unsent_token_expiry_notices.clear()
