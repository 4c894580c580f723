"""The connections that can hold subscriptions: who they are, what waits for them, and an end for one that harms."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from triplewire.broker.model import SubscriberId

from .outbox import Outbox

_STALLED_S = 1.0  # a write that takes longer waits for the reader


@dataclass(slots=True)
class Connection:
    """One subscriber; `end` disconnects it."""

    subscriber: SubscriberId
    kind: str  # websocket, or events
    address: str | None
    outbox: Outbox
    client: Callable[[], str]  # as whom it came last
    end: Callable[[], None]
    since: float = field(default_factory=time.time)


class Connections:
    """Those that are open, by their subscriber's number; for the event loop."""

    def __init__(self) -> None:
        self._open: dict[SubscriberId, Connection] = {}

    def add(self, connection: Connection) -> None:
        """One that has opened."""
        self._open[connection.subscriber] = connection

    def remove(self, subscriber: SubscriberId) -> None:
        """It has closed."""
        del self._open[subscriber]

    def told(self, most: int, held: Callable[[SubscriberId], int]) -> list[dict[str, Any]]:
        """The `most` that have most waiting for them; `held` counts a subscriber's subscriptions."""
        backlogs = [(connection.outbox.backlog, connection) for connection in self._open.values()]
        backlogs.sort(key=lambda one: (one[0].stalled_s < _STALLED_S, -one[0].messages, one[1].subscriber))
        return [
            {
                "id": one.subscriber,
                "kind": one.kind,
                "client": one.client(),
                "address": one.address,
                "since": one.since,
                "subscriptions": held(one.subscriber),
                "waiting": backlog.messages,
                "stalled_s": round(backlog.stalled_s, 1),
                "coalesced": backlog.coalesced,
            }
            for backlog, one in backlogs[:most]
        ]

    def end(self, subscriber: SubscriberId) -> bool:
        """Disconnect one; False where there is none of this number."""
        connection = self._open.get(subscriber)
        if connection is not None:
            connection.end()
        return connection is not None
