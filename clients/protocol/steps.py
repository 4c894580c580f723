"""Publishing: the moment at which notifications become the rows and statuses that a program sees. No I/O.

The broker ends the notifications of whole updates with a step. They wait here until then, and are applied together
before any callback runs. So all subscriptions with the status `LIVE` show the same state of the dataset. A broker that
has sent no step on this connection has none, and each of its notifications is published at once.

After a lost connection, unpublished notifications are dropped, and the session resumes from the published ones. The
steps of the new connection are then *held* until all subscriptions are restored, or until the runner stops waiting.

After an update, the session sends a sync request, and the program waits for the step that confirms it. From the moment
that the program stops waiting, that request is *required*: on any connection that has not confirmed it, all
subscriptions are `BEHIND`. So are they while the broker says that it lags.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from triplewire.broker.model import Notification, SubscriptionResumePoint
from triplewire.broker.wire.subscribe import StepMessage, SyncMessage
from triplewire.clients.callbacks import InitialResultsReceived, ResultsChanged, SortKeysChanged, SubscriptionEvent
from triplewire.clients.live_query import LiveQuery, SubscriptionStatus
from triplewire.clients.row_order import remove_keys

_ONLINE_STATUSES = {SubscriptionStatus.LIVE, SubscriptionStatus.BEHIND}


class StepPublisher:
    """The unpublished notifications of one session, and the only writer of its subscriptions' rows and statuses.

    Args:
        subscriptions: A view of the session's current subscriptions.

    Attributes:
        has_steps: Whether the broker has sent a step on this connection, and so knows sync and cancel requests.
        last_sync: The latest sync request.
        published_sync_id: The ID of the last sync request whose step has been published on this connection.
    """

    def __init__(self, subscriptions: Collection[LiveQuery]) -> None:
        self._subscriptions = subscriptions
        self.has_steps = False
        self.last_sync = SyncMessage(0)
        self.published_sync_id = self._received_sync_id = self._required_sync_id = 0
        # An entry without a notification says that a paused subscription continues.
        self._open_step: list[tuple[LiveQuery, Notification | None]] = []
        self._ended_steps: list[tuple[LiveQuery, Notification | None]] = []
        self._unrestored: set[LiveQuery] = set()
        self._behind_spuids: frozenset[str] = frozenset()
        self._is_broker_lagging = False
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
            self.published_sync_id = self.last_sync.sync_id  # this broker cannot confirm anything
            return self._apply(subscription, notification)
        self._open_step.append((subscription, notification))
        return []

    def end_step(self, step: StepMessage) -> list[SubscriptionEvent]:
        """Publish the open step unless it must be held, and return the events."""
        if not self.has_steps:
            self.published_sync_id = 0
        self.has_steps = True
        self._ended_steps += self._open_step
        self._open_step = []
        if step.is_lagging is not None:
            self._is_broker_lagging = step.is_lagging
            self._are_statuses_outdated = True
        if step.behind_spuids is not None:
            for subscription in self._subscriptions:
                subscription.included_sync_id = self._get_included_sync_id(subscription)
            self._behind_spuids = step.behind_spuids
            self._are_statuses_outdated = True
        if step.sync_id is not None:
            self._received_sync_id = step.sync_id
        return [] if self._unrestored else self.publish()

    def publish(self) -> list[SubscriptionEvent]:
        """Apply the steps that have ended, without waiting for further subscriptions, and return the events."""
        entries = self._ended_steps
        self._ended_steps = []
        self._unrestored.clear()
        for subscription, notification in entries:
            if notification is not None:
                self._track_background_evaluation(subscription)
        self._are_statuses_outdated |= self.published_sync_id < self._required_sync_id <= self._received_sync_id
        self.published_sync_id = self._received_sync_id
        events = [event for entry in entries for event in self._apply(*entry)]
        if self._are_statuses_outdated:
            self._update_statuses()
        return events

    def require_sync(self, sync_id: int) -> None:
        """Show that the rows may lack an update, on each connection until it has confirmed this sync request."""
        self._required_sync_id = max(self._required_sync_id, sync_id)
        if self.published_sync_id < sync_id:
            self._update_statuses()

    def includes_required_updates(self, subscription: LiveQuery) -> bool:
        """Return whether a subscription's rows, current or not, include the updates of all required sync requests."""
        return self._get_included_sync_id(subscription) >= self._required_sync_id

    def handle_disconnected(self) -> None:
        """Drop what the lost connection has left unpublished."""
        for subscription in self._subscriptions:
            self.mark_offline(subscription)
        self.has_steps = False
        self._open_step = []
        self._ended_steps = []
        self._received_sync_id = 0
        self._unrestored = {subscription for subscription in self._subscriptions if subscription.has_initial_results}
        self._behind_spuids = frozenset()
        self._is_broker_lagging = False

    def mark_offline(self, subscription: LiveQuery) -> None:
        """Show that a subscription's rows, if it has any, are not being kept current."""
        if subscription.has_initial_results:
            subscription.included_sync_id = self._get_included_sync_id(subscription)
            subscription.evaluated_sync_id = 0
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
            subscription.included_sync_id = min(subscription.included_sync_id, self.published_sync_id)
            self._mark_online(subscription)
        return events

    def _get_included_sync_id(self, subscription: LiveQuery) -> int:
        if subscription.status not in _ONLINE_STATUSES or subscription.spuid in self._behind_spuids:
            return subscription.included_sync_id
        return self.published_sync_id if self.has_steps else self.last_sync.sync_id

    def _track_background_evaluation(self, subscription: LiveQuery) -> None:
        """Note which updates a notification includes, for a slow query that may never stop being behind.

        One evaluation of a query runs at a time. So it has begun after the query's previous notification.
        """
        if subscription.status is SubscriptionStatus.BEHIND:
            subscription.included_sync_id = max(subscription.included_sync_id, subscription.evaluated_sync_id)
            subscription.evaluated_sync_id = self.published_sync_id

    def _update_statuses(self) -> None:
        self._are_statuses_outdated = False
        for subscription in self._subscriptions:
            if subscription.status in _ONLINE_STATUSES:
                self._mark_online(subscription)

    def _mark_online(self, subscription: LiveQuery) -> None:
        lacks_update = self.has_steps and self.published_sync_id < self._required_sync_id
        is_behind = lacks_update or self._is_broker_lagging or subscription.spuid in self._behind_spuids
        self.set_status(subscription, SubscriptionStatus.BEHIND if is_behind else SubscriptionStatus.LIVE)


def _apply_notification(subscription: LiveQuery, message: Notification) -> list[SubscriptionEvent]:
    subscription.sequence = message.sequence
    subscription.published_point = SubscriptionResumePoint(message.spuid, message.sequence)
    results = subscription.results
    is_first = not subscription.has_initial_results
    # A later sequence 0 means new initial results: the broker could not resume the subscription.
    delta = (results.apply_delta if is_first or message.sequence else results.replace_all_rows)(message.delta)
    notification = Notification(
        message.spuid, subscription.alias, message.sequence, remove_keys(delta), message.warning
    )
    subscription.rows_version += bool(notification.delta or (delta and results.has_order_changed))
    if is_first:
        subscription.has_initial_results = True
        return [InitialResultsReceived(subscription, notification, delta)]
    if notification.delta:
        return [ResultsChanged(subscription, notification, delta)]
    return [SortKeysChanged(subscription, delta, results.has_order_changed)] if delta else []
