"""Publishing: the moment at which notifications become the rows and statuses that a program sees. No I/O.

The broker ends the notifications of whole updates with a step. They wait here until then, and are applied together
before any callback runs. So all subscriptions with the status `LIVE` show the same state of the dataset. A broker that
has sent no step on this connection has none, and each of its notifications is published at once.

After a lost connection, unpublished notifications are dropped, and the session resumes from the published ones. The
steps of the new connection are then *held* until all subscriptions are restored, or until the runner stops waiting.

After an update, the session sends a sync request, and the program waits for the step that confirms it. If the program
stops waiting earlier, all subscriptions are `BEHIND` until that step.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from triplewire.broker.model import Notification, SubscriptionResumePoint
from triplewire.broker.wire.subscribe import StepMessage, SyncMessage
from triplewire.clients.callbacks import InitialResultsReceived, ResultsChanged, SortKeysChanged, SubscriptionEvent
from triplewire.clients.live_query import LiveQuery, SubscriptionStatus
from triplewire.clients.row_order import remove_keys


class StepPublisher:
    """The unpublished notifications of one session, and the only writer of its subscriptions' rows and statuses.

    Args:
        subscriptions: A view of the session's current subscriptions.

    Attributes:
        has_steps: Whether the broker has sent a step on this connection, and so knows sync and cancel requests.
        last_sync: The latest sync request.
        published_sync_id: The ID of the last sync request whose step has been published.
    """

    def __init__(self, subscriptions: Collection[LiveQuery]) -> None:
        self._subscriptions = subscriptions
        self.has_steps = False
        self.last_sync = SyncMessage(0)
        self.published_sync_id = self._received_sync_id = self._overdue_sync_id = 0
        # An entry without a notification says that a paused subscription continues.
        self._open_step: list[tuple[LiveQuery, Notification | None]] = []
        self._ended_steps: list[tuple[LiveQuery, Notification | None]] = []
        self._unrestored: set[LiveQuery] = set()
        self._behind_spuids: frozenset[str] = frozenset()
        self._are_statuses_outdated = False
        self._status_changes: list[tuple[LiveQuery, SubscriptionStatus]] = []

    @property
    def is_holding(self) -> bool:
        """Whether whole steps wait for other subscriptions to be restored."""
        return bool(self._ended_steps)

    def receive(self, subscription: LiveQuery, notification: Notification | None) -> list[SubscriptionEvent]:
        """Add a notification to the open step, or with None, the end of a pause. Return the events that are due."""
        self._unrestored.discard(subscription)
        if not self.has_steps:
            return self._apply(subscription, notification)
        self._open_step.append((subscription, notification))
        return []

    def end_step(self, step: StepMessage) -> list[SubscriptionEvent]:
        """Publish the open step unless it must be held, and return the events."""
        self.has_steps = True
        self._ended_steps += self._open_step
        self._open_step = []
        if step.behind_spuids is not None:
            self._behind_spuids = step.behind_spuids
            self._are_statuses_outdated = True
        if step.sync_id is not None:
            self._received_sync_id = step.sync_id
            self._are_statuses_outdated |= self.published_sync_id < self._overdue_sync_id
        return [] if self._unrestored else self.publish()

    def publish(self) -> list[SubscriptionEvent]:
        """Apply the steps that have ended, without waiting for further subscriptions, and return the events."""
        entries = self._ended_steps
        self._ended_steps = []
        self._unrestored.clear()
        self.published_sync_id = self._received_sync_id
        events = [event for entry in entries for event in self._apply(*entry)]
        if self._are_statuses_outdated:
            self._update_statuses()
        return events

    def mark_sync_overdue(self, sync_id: int) -> None:
        """Show that the rows may lack an update, until the step that confirms this sync request."""
        self._overdue_sync_id = max(self._overdue_sync_id, sync_id)
        self._update_statuses()

    def handle_disconnected(self) -> None:
        """Drop what the lost connection has left unpublished."""
        self.has_steps = False
        self._open_step = []
        self._ended_steps = []
        self._behind_spuids = frozenset()
        self._received_sync_id = self.published_sync_id
        self._unrestored = {subscription for subscription in self._subscriptions if subscription.has_initial_results}
        for subscription in self._subscriptions:
            self.mark_offline(subscription)

    def mark_offline(self, subscription: LiveQuery) -> None:
        """Show that a subscription's rows, if it has any, are not being kept current."""
        if subscription.has_initial_results:
            self.set_status(subscription, SubscriptionStatus.OFFLINE)

    def discard(self, subscription: LiveQuery) -> None:
        """Drop the unpublished notifications of a subscription that ends or starts over, and do not wait for it."""
        self._unrestored.discard(subscription)
        for entries in (self._open_step, self._ended_steps):
            entries[:] = [entry for entry in entries if entry[0] is not subscription]

    def set_status(self, subscription: LiveQuery, status: SubscriptionStatus) -> None:
        """Give a subscription a status, and record it for the callbacks if it is new."""
        if subscription.status is not status:
            subscription.status = status
            self._status_changes.append((subscription, status))

    def pop_status_changes(self) -> Iterable[tuple[LiveQuery, SubscriptionStatus]]:
        """Remove and return the changes of status since the last call, in order."""
        changes = self._status_changes
        self._status_changes = []
        return changes

    def _apply(self, subscription: LiveQuery, notification: Notification | None) -> list[SubscriptionEvent]:
        events = [] if notification is None else _apply_notification(subscription, notification)
        if subscription.has_initial_results:
            subscription.error = None
            self._mark_online(subscription)
        return events

    def _update_statuses(self) -> None:
        self._are_statuses_outdated = False
        for subscription in self._subscriptions:
            if subscription.status in {SubscriptionStatus.LIVE, SubscriptionStatus.BEHIND}:
                self._mark_online(subscription)

    def _mark_online(self, subscription: LiveQuery) -> None:
        lacks_update = self.has_steps and self.published_sync_id < self._overdue_sync_id
        is_behind = lacks_update or subscription.spuid in self._behind_spuids
        self.set_status(subscription, SubscriptionStatus.BEHIND if is_behind else SubscriptionStatus.LIVE)


def _apply_notification(subscription: LiveQuery, message: Notification) -> list[SubscriptionEvent]:
    subscription.sequence = message.sequence
    subscription.published_point = SubscriptionResumePoint(message.spuid, message.sequence)
    results = subscription.results
    is_first = not subscription.has_initial_results
    # A later sequence 0 means new initial results: the broker could not resume the subscription.
    delta = (results.apply_delta if is_first or message.sequence else results.replace_all_rows)(message.delta)
    notification = replace(message, alias=subscription.alias, delta=remove_keys(delta))
    if is_first:
        subscription.has_initial_results = True
        return [InitialResultsReceived(subscription, notification, delta)]
    if notification.delta:
        return [ResultsChanged(subscription, notification, delta)]
    return [SortKeysChanged(subscription, delta, results.has_order_changed)] if delta else []
