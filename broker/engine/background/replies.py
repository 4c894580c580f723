"""The responses and messages from background evaluation that wait to be sent to subscribers."""

from __future__ import annotations

from collections.abc import Iterable

from triplewire.broker.errors import BrokerError, ShuttingDown
from triplewire.broker.model import (
    BindingsDelta,
    CoreOutputMessage,
    Failure,
    FollowUp,
    Notification,
    OffloadedWork,
    SubscribeRequest,
    SubscriberId,
    Subscription,
)


class Replies:
    """The unanswered subscribe requests, and the output since the last call of `take_follow_up`.

    Attributes:
        pending_requests: By spuid, the requests of the subscriptions that have received no results yet.
    """

    def __init__(self) -> None:
        self.pending_requests: dict[str, SubscribeRequest] = {}
        self._responses: list[tuple[SubscribeRequest, Notification | BrokerError]] = []
        self._messages: list[tuple[SubscriberId, CoreOutputMessage]] = []

    @property
    def has_output(self) -> bool:
        """Whether any response or message waits to be delivered."""
        return bool(self._responses or self._messages)

    def take_follow_up(self, tasks: tuple[OffloadedWork, ...]) -> FollowUp:
        """Return the buffered responses and messages together with `tasks`, and clear the buffers."""
        follow_up = FollowUp(tuple(self._messages), tuple(self._responses), tasks)
        self._messages.clear()
        self._responses.clear()
        return follow_up

    def is_pending(self, subscription: Subscription) -> bool:
        """Check whether the request of a subscription is unanswered."""
        return subscription.spuid in self.pending_requests

    def refuse(self, request: SubscribeRequest, error: BrokerError) -> None:
        """Fail a request that has not become a subscription."""
        self._responses.append((request, error))

    def respond(self, spuid: str, response: Notification | BrokerError) -> None:
        """Complete a pending request with its initial results or an error."""
        self._responses.append((self.pending_requests.pop(spuid), response))

    def send_initial_results(self, subscription: Subscription, results: BindingsDelta) -> None:
        """Complete the pending request of a subscription."""
        spuid = subscription.spuid
        self.respond(spuid, Notification(spuid, subscription.alias, subscription.last_sequence_number, results))

    def send_change(self, subscriptions: Iterable[Subscription], change: BindingsDelta) -> None:
        """Send a change, unless it is empty, to subscriptions that already have their initial results."""
        if not change:
            return
        for subscription in subscriptions:
            subscription.last_sequence_number += 1
            sequence = subscription.last_sequence_number
            notification = Notification(subscription.spuid, subscription.alias, sequence, change)
            self._messages.append((subscription.subscriber, notification))

    def send_failure(self, subscription: Subscription, error: BrokerError) -> None:
        """Tell a subscriber why its subscription ends."""
        if self.is_pending(subscription):
            self.respond(subscription.spuid, error)
        # At shutdown an established subscription gets no error, so that its client reconnects and subscribes again.
        elif not isinstance(error, ShuttingDown):
            self._messages.append((subscription.subscriber, Failure.for_subscription(subscription, error)))
