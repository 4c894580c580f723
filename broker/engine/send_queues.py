"""The send queues of all subscribers: the last step of the general path, where the core's messages reach the gates."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from triplewire.broker.errors import TooManyRequests
from triplewire.broker.model import (
    CoreOutputMessage,
    Notification,
    SubscribeRequest,
    SubscriberId,
    SubscriptionResumed,
    SubscriptionsBehind,
)
from triplewire.broker.telemetry.tracing import Trace

from .resumable import LostConnectionRegistry, SendQueue

log = logging.getLogger("triplewire.broker.scheduler")

# Up to this many notifications of one update are sent before its response. More would delay the response, and are
# cheaper to send together with those of the next updates.
_MAX_MESSAGES_FOR_IMMEDIATE_FLUSH = 8


class SendQueueRegistry:
    """Registry of the outgoing message queue of each connected subscriber, used on the event loop.

    An exception from one send queue is logged, and affects neither the other subscribers nor the publisher.
    """

    def __init__(self, max_connections: int, lost_connections: LostConnectionRegistry) -> None:
        self._max_connections = max_connections
        self.lost_connections = lost_connections
        self._queues_by_subscriber: dict[SubscriberId, SendQueue] = {}
        self._last_subscriber_id = 0

    def __len__(self) -> int:
        return len(self._queues_by_subscriber)

    def add(self, send_queue: SendQueue) -> SubscriberId:
        """Register a send queue under a new subscriber ID, or raise TooManyRequests if `limits.sockets` is reached."""
        if len(self._queues_by_subscriber) >= self._max_connections:
            raise TooManyRequests(
                f"the broker already has {len(self._queues_by_subscriber)} connections (limits.sockets)"
            )
        self._last_subscriber_id += 1
        self._queues_by_subscriber[self._last_subscriber_id] = send_queue
        return self._last_subscriber_id

    def remove(self, subscriber: SubscriberId) -> SendQueue | None:
        """Unregister a subscriber and return its send queue, or None if it was not registered."""
        return self._queues_by_subscriber.pop(subscriber, None)

    def enqueue_messages(self, messages: Sequence[tuple[SubscriberId, CoreOutputMessage]], trace: Trace | None) -> None:
        """Queue the messages that one request produced, and send them immediately if they are few."""
        if trace is not None:
            trace.restart_span_timer()
        for subscriber, message in messages:
            self.enqueue_message(subscriber, message)
            if trace is not None:
                _trace_message(trace, message)
        if len(messages) <= _MAX_MESSAGES_FOR_IMMEDIATE_FLUSH:
            for subscriber, _ in messages:
                self._flush_subscriber_queue(subscriber)

    def enqueue_message(self, subscriber: SubscriberId, message: CoreOutputMessage) -> None:
        """Queue a message for an open or lost connection. Drop the message if the subscriber has left."""
        send_queue = self._queues_by_subscriber.get(subscriber)
        if send_queue is None:
            send_queue = self.lost_connections.get_send_queue(subscriber)
        if send_queue is None:
            return
        try:
            if isinstance(message, Notification):
                send_queue.put(message)
            elif isinstance(message, SubscriptionsBehind):
                send_queue.report_behind(message.spuids)
            elif not isinstance(message, SubscriptionResumed):
                send_queue.put(message)
                if message.spuid is not None:
                    self.lost_connections.remove_subscription(message.spuid)
        except Exception:
            log.exception("cannot queue a message for subscriber %d", subscriber)

    def enqueue_subscribe_response(self, request: SubscribeRequest, response: CoreOutputMessage) -> bool:
        """Queue the initial results of a subscription, or the changes that a resumed subscription missed.

        Returns:
            False if the missed changes are no longer known, so that the subscription must start again.
        """
        if isinstance(response, SubscriptionResumed):
            missed_delta = self.lost_connections.pop_missed_result_changes(response.spuid, response.sequence)
            if missed_delta is None:
                return False
            response = Notification(response.spuid, response.alias, response.sequence + 1, missed_delta)
        elif request.resume_point is not None:
            self.lost_connections.remove_subscription(request.resume_point.spuid)
        if isinstance(response, Notification):
            self._start_subscription(request, response)
        else:
            self.enqueue_message(request.subscriber, response)
        return True

    def _start_subscription(self, request: SubscribeRequest, response: Notification) -> None:
        send_queue = self._queues_by_subscriber.get(request.subscriber)
        if send_queue is None:
            return
        if not response.sequence:
            response.warning = request.warning
        try:
            if request.resumable:
                send_queue.start_resumable(response)
                self.lost_connections.set_subscription_owner(response.spuid, request.subscriber, request.client_id)
            else:
                send_queue.put(response)
            if request.on_start is not None:
                request.on_start(response.spuid)
        except Exception:
            log.exception("cannot queue a message for subscriber %d", request.subscriber)

    def _flush_subscriber_queue(self, subscriber: SubscriberId) -> None:
        send_queue = self._queues_by_subscriber.get(subscriber)
        try:
            if send_queue is not None:
                send_queue.flush()
        except Exception:
            log.exception("cannot send a message to subscriber %d", subscriber)

    def close(self) -> None:
        """Drop the lost connections, and tell each open send queue that no more messages will come."""
        self.lost_connections.close()
        for send_queue in list(self._queues_by_subscriber.values()):
            send_queue.finish()


def _trace_message(trace: Trace, message: CoreOutputMessage) -> None:
    """Record a span for a message that was just queued, or dropped because its connection has closed."""
    if isinstance(message, Notification):
        row_counts = {"added": message.delta.added.total(), "removed": message.delta.removed.total()}
        trace.end_span("notification", spuid=message.spuid, sequence=message.sequence, **row_counts)
    else:
        trace.end_span("message", kind=type(message).__name__)
