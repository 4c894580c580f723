"""Low-level SPARQL 1.1 Secure Event Protocol client that sends exactly what a test specifies."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from functools import partial
from socket import SHUT_RDWR
from typing import Any, Self

from websockets.asyncio.client import connect as connect_async
from websockets.sync.client import connect

from triplewire.clients.protocol.loop_thread import EventLoopThread

from .waiting import TIMEOUT_S

FENCE = "sepa://subscription/there-is-none"


_LOOP = EventLoopThread()


class TlsWebSocket:
    """Blocking wrapper for the asyncio WebSocket client; the threaded one would use TLS on two threads."""

    def __init__(self, url: str, **options: Any) -> None:
        self._opening = partial(connect_async, url, **options)

    def __enter__(self) -> Self:
        async def opened() -> Any:
            return await self._opening()

        self._inner = _LOOP.run(opened())
        return self

    def __exit__(self, *_: object) -> None:
        _LOOP.run(self._inner.close())

    def cut(self) -> None:
        async def aborted() -> None:
            self._inner.transport.abort()

        _LOOP.run(aborted())

    def send(self, message: str | bytes) -> None:
        _LOOP.run(self._inner.send(message))

    def recv(self, timeout_s: float) -> str | bytes:
        async def received() -> str | bytes:
            async with asyncio.timeout(timeout_s):
                return await self._inner.recv()

        return _LOOP.run(received())


class Subscriber:
    """Test client with one WebSocket connection to the broker."""

    def __init__(self, url: str, **options: Any) -> None:
        # Newer websockets releases provide the connection only through the context manager.
        connects = TlsWebSocket if "ssl" in options else connect
        # The keep-alive thread would use the global `random`, which Hypothesis forbids while it draws an example.
        defaults = {"open_timeout": 30, "ping_interval": None}
        self._context = connects(url, max_size=None, proxy=None, **defaults | options)
        self.socket = self._context.__enter__()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection with a closing handshake."""
        self._context.__exit__(None, None, None)

    def cut(self) -> None:
        """Abort the connection without a closing handshake."""
        if isinstance(self.socket, TlsWebSocket):
            self.socket.cut()
        else:
            # Closing the socket would not end the connection while the client's thread is blocked in `recv`.
            self.socket.socket.shutdown(SHUT_RDWR)
            self.close()

    def say(self, message: Any) -> None:
        """Send a message as JSON. Strings and bytes are sent unchanged."""
        self.socket.send(message if isinstance(message, str | bytes) else json.dumps(message))

    def hear(self, timeout_s: float = TIMEOUT_S) -> dict[str, Any]:
        """Receive the next message."""
        return json.loads(self.socket.recv(timeout_s))

    def exchange(self, message: Any) -> dict[str, Any]:
        """Send a message, and return the next message received."""
        self.say(message)
        return self.hear()

    def subscribe(self, sparql: str, **members: Any) -> dict[str, Any]:
        """Subscribe to a query, assert success, and return the notification with the initial results."""
        heard = self.exchange({"subscribe": {"sparql": sparql} | members})

        assert "notification" in heard, heard
        return heard["notification"]

    def notification(self) -> dict[str, Any]:
        """Receive the next message, and assert that it is a notification."""
        heard = self.hear()

        assert "notification" in heard, heard
        return heard["notification"]

    def all_so_far(self) -> list[dict[str, Any]]:
        """Return all pending messages, by sending one more request and reading up to its reply."""
        self.say({"unsubscribe": {"spuid": FENCE}})
        heard = []
        while (message := self.hear()).get("error") != "sid_not_found":
            heard.append(message)
        return heard


def values(results: dict[str, Any]) -> list[dict[str, str]]:
    """Return the rows of `addedResults` or `removedResults`, with each term reduced to its value."""
    return [{name: term["value"] for name, term in row.items()} for row in results["results"]["bindings"]]


def bag(results: dict[str, Any]) -> Counter[str]:
    """Return result rows as a multiset of their JSON texts."""
    return Counter(json.dumps(row, sort_keys=True) for row in results["results"]["bindings"])


class AccumulatedResults:
    """Query results accumulated from notifications, whose sequence numbers must have no gaps."""

    def __init__(self) -> None:
        self.rows: Counter[str] = Counter()
        self.sequence = -1

    def hear(self, notification: dict[str, Any]) -> None:
        """Apply the next notification to the results."""
        self.sequence += 1
        assert notification["sequence"] == self.sequence
        for row, count in bag(notification["removedResults"]).items():
            left = self.rows.pop(row, 0) - count
            assert left >= 0, row
            if left:
                self.rows[row] = left
        self.rows.update(bag(notification["addedResults"]))


def fold(notifications: list[dict[str, Any]]) -> Counter[str]:
    """Return the query results that a sequence of notifications adds up to."""
    folded = AccumulatedResults()
    for notification in notifications:
        folded.hear(notification)
    return folded.rows
