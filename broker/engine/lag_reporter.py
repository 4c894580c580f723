"""Telling the subscribers who ask for it which of their subscriptions wait for a background evaluation."""

from __future__ import annotations

from dataclasses import replace

from triplewire.broker.model import FollowUp, SubscriberId, SubscriptionsBehind

from .background import BackgroundQueryCoordinator


class LagReporter:
    """The source of `SubscriptionsBehind` messages. Only the core may use it.

    Attributes:
        subscribers: The subscribers who get these messages.
    """

    def __init__(self) -> None:
        self.subscribers: set[SubscriberId] = set()
        self._reported_spuids: dict[SubscriberId, set[str]] = {}
        self._evaluation_count: int | None = None

    def invalidate(self) -> None:
        """Note that an evaluation has ended, or that a subscription has moved to another connection."""
        self._evaluation_count = None

    def add_reports(self, follow_up: FollowUp | None, background: BackgroundQueryCoordinator) -> FollowUp | None:
        """Return a request's follow-up, with a message for each subscriber whose outdated subscriptions differ now."""
        # A subscription falls behind only with a new evaluation, so most writes need not list the subscriptions.
        if self._evaluation_count == background.pending_evaluation_count and follow_up is None:
            return None
        self._evaluation_count = background.pending_evaluation_count
        spuids: dict[SubscriberId, set[str]] = {}
        for subscription in background.list_outdated_subscriptions():
            if subscription.subscriber in self.subscribers:
                spuids.setdefault(subscription.subscriber, set()).add(subscription.spuid)
        reports = tuple(
            (subscriber, SubscriptionsBehind(frozenset(spuids.get(subscriber, ()))))
            for subscriber in spuids | self._reported_spuids
            if spuids.get(subscriber) != self._reported_spuids.get(subscriber)
        )
        self._reported_spuids = spuids
        if not reports:
            return follow_up
        follow_up = follow_up or FollowUp()
        return replace(follow_up, subscriber_messages=follow_up.subscriber_messages + reports)
