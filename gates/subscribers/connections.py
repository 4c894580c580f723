"""The registry of subscribers' connections, through which administrators inspect and disconnect them."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from triplewire.broker.model import SubscriberId

from .outbox import Outbox

_STALLED_WRITE_S = 1.0  # a write that takes longer is waiting for the client to read


@dataclass(slots=True)
class Connection:
    """The open connection of one subscriber."""

    subscriber: SubscriberId
    kind: str  # "websocket" or "events"
    address: str | None
    outbox: Outbox
    client: Callable[[], str]  # returns the client ID in the most recent token
    end: Callable[[], None]
    since: float = field(default_factory=time.time)


class Connections:
    """The open connections of all subscribers. Use this only on the event loop."""

    def __init__(self) -> None:
        self._open: dict[SubscriberId, Connection] = {}

    def add(self, connection: Connection) -> None:
        """Register a connection that has opened."""
        self._open[connection.subscriber] = connection

    def remove(self, subscriber: SubscriberId) -> None:
        """Unregister the closed connection of a subscriber."""
        del self._open[subscriber]

    def told(self, limit: int, count_subscriptions: Callable[[SubscriberId], int]) -> list[dict[str, Any]]:
        """Describe up to `limit` connections as JSON objects: stalled ones first, then by the length of their backlog."""
        backlogs = [(connection.outbox.backlog, connection) for connection in self._open.values()]
        backlogs.sort(
            key=lambda pair: (pair[0].stalled_s < _STALLED_WRITE_S, -pair[0].messages, pair[1].subscriber)
        )
        return [
            {
                "id": connection.subscriber,
                "kind": connection.kind,
                "client": connection.client(),
                "address": connection.address,
                "since": connection.since,
                "subscriptions": count_subscriptions(connection.subscriber),
                "waiting": backlog.messages,
                "stalled_s": round(backlog.stalled_s, 1),
                "coalesced": backlog.coalesced,
            }
            for backlog, connection in backlogs[:limit]
        ]

    def end(self, subscriber: SubscriberId) -> bool:
        """Disconnect a subscriber. Return False if it is not connected."""
        connection = self._open.get(subscriber)
        if connection is not None:
            connection.end()
        return connection is not None
