"""The state of one subscription in a send queue: its sequence numbers, unsent changes, and changes kept for resuming."""

from __future__ import annotations

from collections import deque

from triplewire.broker.coalescing import CoalescedDelta
from triplewire.broker.model import BindingsDelta, Notification

# The approximate memory size of a row, also used for the envelope of a message.
ESTIMATED_ROW_BYTES = 200


def count_rows(delta: BindingsDelta) -> int:
    """Return the number of distinct rows that a delta adds or removes."""
    return len(delta.added) + len(delta.removed)


class CoalescedChange:
    """Deltas that will be sent as one notification.

    As long as there is only one delta, it is not copied, and stays shared with the other subscribers.
    """

    __slots__ = ("_change", "alias")

    def __init__(self, notification: Notification) -> None:
        self.alias = notification.alias
        self._change: BindingsDelta | CoalescedDelta = notification.delta

    @property
    def vars(self) -> tuple[str, ...]:
        """The variables of the rows."""
        return self._change.vars

    @property
    def size(self) -> int:
        """The approximate memory size in bytes."""
        change = self._change
        return ESTIMATED_ROW_BYTES * (
            1 + (len(change) if isinstance(change, CoalescedDelta) else count_rows(change))
        )

    def add(self, delta: BindingsDelta) -> None:
        """Merge in another delta that has the same variables."""
        if not isinstance(self._change, CoalescedDelta):
            first_delta, self._change = self._change, CoalescedDelta(delta.vars)
            self._change.add(first_delta)
        self._change.add(delta)

    def seal(self) -> BindingsDelta:
        """Return the combined delta, which remains the same object until another delta is added."""
        self._change = self.delta()
        return self._change

    def delta(self) -> BindingsDelta:
        """Return the combined delta."""
        change = self._change
        return change.delta() if isinstance(change, CoalescedDelta) else change


class DeliveryState:
    """The delivery state of one subscription in a send queue.

    Attributes:
        sequence: The sequence number of the last notification that was sent.
        sent_deltas: The most recently sent deltas, ending with that of `sequence`.
        pending: The queued change into which further deltas are being merged.
        missed_changes: The changes that occurred while the client was disconnected.
        has_sent_first: False while the client waits for the response to its subscribe request, which must be
            sent even if it is empty.
    """

    __slots__ = (
        "has_sent_first",
        "is_resumable",
        "missed_changes",
        "pending",
        "sent_deltas",
        "sequence",
        "spuid",
        "vars",
    )

    def __init__(self, next_notification: Notification, *, resumable: bool) -> None:
        """Create the state so that `next_notification` is the next to be sent."""
        self.spuid = next_notification.spuid
        self.sequence = next_notification.sequence - 1
        self.vars = next_notification.delta.vars
        self.is_resumable = resumable
        self.has_sent_first = next_notification.sequence > 0 and not resumable
        self.pending: CoalescedChange | None = None
        self.sent_deltas: deque[BindingsDelta] = deque()
        self.missed_changes: CoalescedDelta | None = None

    def assign_sequence(self, notification: Notification) -> Notification:
        """Return the notification with its sequence number on the wire, which is one more than the previous number."""
        self.sequence += 1
        self.has_sent_first = True
        if notification.sequence == self.sequence:
            return notification
        return Notification(notification.spuid, notification.alias, self.sequence, notification.delta)

    def rewind_to(self, notification: Notification) -> None:
        """Move the sequence number back for an unsent notification that was queued before this state was created."""
        if notification.sequence <= self.sequence:
            self.sequence = notification.sequence - 1
            self.has_sent_first = notification.sequence > 0

    def record_missed(self, delta: BindingsDelta) -> int:
        """Record a delta that occurred while the client was disconnected. Return the change in the number of stored rows."""
        if self.missed_changes is None:
            self.missed_changes = CoalescedDelta(self.vars)
        previous_rows = len(self.missed_changes)
        self.missed_changes.add(delta)
        return len(self.missed_changes) - previous_rows

    def can_replay_from(self, sequence: int) -> bool:
        """Return whether all changes after the notification with this sequence number are still available."""
        return self.sequence - len(self.sent_deltas) <= sequence <= self.sequence

    def combine_changes_after(self, sequence: int) -> BindingsDelta:
        """Return all changes after `sequence` as one delta. `can_replay_from(sequence)` must be true."""
        composition = CoalescedDelta(self.vars)
        for index in range(len(self.sent_deltas) - (self.sequence - sequence), len(self.sent_deltas)):
            composition.add(self.sent_deltas[index])
        if self.missed_changes is not None:
            composition.add(self.missed_changes.delta())
        return composition.delta()
