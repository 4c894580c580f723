"""The registry of subscribers' connections, through which administrators inspect and disconnect them."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from triplewire.broker.model import SubscriberId

from .send_queue import BoundedSendQueue

_STALLED_WRITE_THRESHOLD_S = 1.0  # a write that takes longer is waiting for the client to read


@dataclass(slots=True)
class SubscriberConnection:
    """The open connection of one subscriber."""

    subscriber_id: SubscriberId
    transport_name: str  # "websocket" or "events"
    address: str | None
    send_queue: BoundedSendQueue
    get_client_id: Callable[[], str]  # returns the client ID in the most recent token
    disconnect: Callable[[], None]
    connected_at: float = field(default_factory=time.time)


class SubscriberConnections:
    """The open connections of all subscribers. Use this only on the event loop."""

    def __init__(self) -> None:
        self._connections_by_subscriber_id: dict[SubscriberId, SubscriberConnection] = {}

    def add(self, connection: SubscriberConnection) -> None:
        """Register a connection that has opened."""
        self._connections_by_subscriber_id[connection.subscriber_id] = connection

    def remove(self, subscriber: SubscriberId) -> None:
        """Unregister the closed connection of a subscriber."""
        del self._connections_by_subscriber_id[subscriber]

    def describe_slowest(self, limit: int, count_subscriptions: Callable[[SubscriberId], int]) -> list[dict[str, Any]]:
        """Describe up to `limit` connections as JSON objects: blocked ones first, then by unsent messages."""
        backlogs = [
            (connection.send_queue.backlog, connection) for connection in self._connections_by_subscriber_id.values()
        ]
        backlogs.sort(
            key=lambda pair: (
                pair[0].current_write_duration_s < _STALLED_WRITE_THRESHOLD_S,
                -pair[0].unsent_message_count,
                pair[1].subscriber_id,
            )
        )
        return [
            {
                "id": connection.subscriber_id,
                "kind": connection.transport_name,
                "client": connection.get_client_id(),
                "address": connection.address,
                "since": connection.connected_at,
                "subscriptions": count_subscriptions(connection.subscriber_id),
                "waiting": backlog.unsent_message_count,
                "stalled_s": round(backlog.current_write_duration_s, 1),
                "coalesced": backlog.is_coalescing_notifications,
            }
            for backlog, connection in backlogs[:limit]
        ]

    def disconnect(self, subscriber: SubscriberId) -> bool:
        """Disconnect a subscriber. Return False if it is not connected."""
        connection = self._connections_by_subscriber_id.get(subscriber)
        if connection is not None:
            connection.disconnect()
        return connection is not None
