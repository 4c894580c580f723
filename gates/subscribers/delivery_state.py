"""A subscription's state in a send queue: its sequence numbers, unsent changes, and changes kept for resuming."""

from __future__ import annotations

from collections import deque
from itertools import islice

from triplewire.broker.model import BindingsDelta, Notification
from triplewire.broker.model.coalescing import CoalescedDelta

from .missed_changes import MissedChanges, count_changed_rows

# The approximate memory size of a row, also used for the envelope of a message.
ESTIMATED_ROW_BYTES = 200


class CoalescedNotification:
    """Several changes of one subscription's results, merged to be sent as one notification.

    As long as there is only one delta, it is not copied, and stays shared with the other subscribers.
    """

    __slots__ = ("_accumulated_delta", "subscription_alias")

    def __init__(self, notification: Notification) -> None:
        self.subscription_alias = notification.alias
        self._accumulated_delta: BindingsDelta | CoalescedDelta = notification.delta

    @property
    def vars(self) -> tuple[str, ...]:
        """The names of the query variables in the changed result rows."""
        return self._accumulated_delta.vars

    @property
    def estimated_bytes(self) -> int:
        """The approximate memory size of the merged changes in bytes."""
        change = self._accumulated_delta
        return ESTIMATED_ROW_BYTES * (
            1 + (len(change) if isinstance(change, CoalescedDelta) else count_changed_rows(change))
        )

    def merge_delta(self, delta: BindingsDelta) -> None:
        """Merge a later change of the results into this notification. It must have the same query variables."""
        if not isinstance(self._accumulated_delta, CoalescedDelta):
            first_delta = self._accumulated_delta
            self._accumulated_delta = CoalescedDelta(delta.vars)
            self._accumulated_delta.add(first_delta)
        self._accumulated_delta.add(delta)

    def compute_and_cache_delta(self) -> BindingsDelta:
        """Return the net rows added and removed by the merged changes, and reuse that object until the next merge."""
        self._accumulated_delta = self.combined_delta()
        return self._accumulated_delta

    def combined_delta(self) -> BindingsDelta:
        """Return the net rows added and removed by all the merged changes."""
        change = self._accumulated_delta
        return change.net_delta() if isinstance(change, CoalescedDelta) else change


class SubscriptionDeliveryState:
    """A send queue's record of one subscription: its last sequence number, and its unsent and recently sent changes.

    Attributes:
        last_sent_sequence_number: The sequence number of the last notification that was sent.
        sent_deltas: The most recently sent deltas, ending with that of `last_sent_sequence_number`.
        coalescing_notification: The queued change into which further deltas are being merged.
        missed_changes: The changes that occurred while the client was disconnected, or None if there were none.
        has_sent_first_notification: False while the client waits for the response to its subscribe request, which must
            be sent even if it is empty.
    """

    __slots__ = (
        "coalescing_notification",
        "has_sent_first_notification",
        "is_resumable",
        "last_sent_sequence_number",
        "missed_changes",
        "sent_deltas",
        "subscription_id",
        "vars",
    )

    def __init__(self, next_notification: Notification, *, is_resumable: bool) -> None:
        """Create the state so that `next_notification` is the next to be sent."""
        self.subscription_id = next_notification.spuid
        self.last_sent_sequence_number = next_notification.sequence - 1
        self.vars = next_notification.delta.vars
        self.is_resumable = is_resumable
        self.has_sent_first_notification = next_notification.sequence > 0 and not is_resumable
        self.coalescing_notification: CoalescedNotification | None = None
        self.sent_deltas: deque[BindingsDelta] = deque()
        self.missed_changes: MissedChanges | None = None

    def assign_next_sequence_number(self, notification: Notification) -> Notification:
        """Count a notification as sent, and return it renumbered to directly follow the previously sent one."""
        self.last_sent_sequence_number += 1
        self.has_sent_first_notification = True
        if notification.sequence == self.last_sent_sequence_number:
            return notification
        return Notification(notification.spuid, notification.alias, self.last_sent_sequence_number, notification.delta)

    def rewind_sequence_number(self, notification: Notification) -> None:
        """Lower the last sent sequence number to just before `notification`, which has not been sent yet.

        This is needed for a notification that was queued before this state was created.
        """
        if notification.sequence <= self.last_sent_sequence_number:
            self.last_sent_sequence_number = notification.sequence - 1
            self.has_sent_first_notification = notification.sequence > 0

    def can_replay_after_sequence(self, sequence: int) -> bool:
        """Return whether all changes after the notification with this sequence number are still available."""
        return self.last_sent_sequence_number - len(self.sent_deltas) <= sequence <= self.last_sent_sequence_number

    def combine_deltas_after_sequence(self, sequence: int) -> BindingsDelta:
        """Merge all changes of the results after the notification numbered `sequence` into one, for a resuming client.

        `can_replay_after_sequence(sequence)` must be true.
        """
        start = len(self.sent_deltas) - (self.last_sent_sequence_number - sequence)
        missed_changes = self.missed_changes or MissedChanges(self.vars)
        return missed_changes.combine(list(islice(self.sent_deltas, start, None)))
