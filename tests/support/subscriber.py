"""A client of the SPARQL 1.1 Secure Event Protocol that says exactly what a test tells it to."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from functools import partial
from typing import Any, Self

from websockets.asyncio.client import connect as connect_async
from websockets.sync.client import connect

from triplewire.clients.protocol.loop_thread import LoopThread

FENCE = "sepa://subscription/there-is-none"


_LOOP = LoopThread()


class OverTls:
    """The library's asyncio client where the other one would read and write one TLS connection on two threads."""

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
    """One WebSocket connection."""

    def __init__(self, url: str, **options: Any) -> None:
        # Of the library's newer releases only the context gives the connection.
        connects = OverTls if "ssl" in options else connect
        # The keep-alive thread would use the global `random`, which Hypothesis forbids while it draws an example.
        defaults = {"open_timeout": 30, "ping_interval": None}
        self._context = connects(url, max_size=None, proxy=None, **defaults | options)
        self.socket = self._context.__enter__()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Say goodbye and hang up."""
        self._context.__exit__(None, None, None)

    def cut(self) -> None:
        """Be gone without a goodbye, over TLS."""
        self.socket.cut()

    def say(self, message: Any) -> None:
        """Send a message; texts and bytes as they are."""
        self.socket.send(message if isinstance(message, str | bytes) else json.dumps(message))

    def hear(self, timeout_s: float = 30) -> dict[str, Any]:
        """The next message."""
        return json.loads(self.socket.recv(timeout_s))

    def exchange(self, message: Any) -> dict[str, Any]:
        """Send a message and hear the next."""
        self.say(message)
        return self.hear()

    def subscribe(self, sparql: str, **members: Any) -> dict[str, Any]:
        """A subscribe that must succeed; the notification with the first results."""
        heard = self.exchange({"subscribe": {"sparql": sparql} | members})

        assert "notification" in heard, heard
        return heard["notification"]

    def notification(self) -> dict[str, Any]:
        """The next message, which must be a notification."""
        heard = self.hear()

        assert "notification" in heard, heard
        return heard["notification"]

    def all_so_far(self) -> list[dict[str, Any]]:
        """Everything that the broker has said up to now: what comes before the answer to one more message."""
        self.say({"unsubscribe": {"spuid": FENCE}})
        heard = []
        while (message := self.hear()).get("error") != "sid_not_found":
            heard.append(message)
        return heard


def values(results: dict[str, Any]) -> list[dict[str, str]]:
    """The rows of `addedResults` or `removedResults`; of each term its value."""
    return [{name: term["value"] for name, term in row.items()} for row in results["results"]["bindings"]]


def bag(results: dict[str, Any]) -> Counter[str]:
    """The rows as a bag of their JSON texts."""
    return Counter(json.dumps(row, sort_keys=True) for row in results["results"]["bindings"])


class Folded:
    """The answer that notifications add up to so far; their sequence must be whole."""

    def __init__(self) -> None:
        self.rows: Counter[str] = Counter()
        self.sequence = -1

    def hear(self, notification: dict[str, Any]) -> None:
        """The next one."""
        self.sequence += 1
        assert notification["sequence"] == self.sequence
        for row, count in bag(notification["removedResults"]).items():
            left = self.rows.pop(row, 0) - count
            assert left >= 0, row
            if left:
                self.rows[row] = left
        self.rows.update(bag(notification["addedResults"]))


def fold(notifications: list[dict[str, Any]]) -> Counter[str]:
    """The answer that they add up to."""
    folded = Folded()
    for notification in notifications:
        folded.hear(notification)
    return folded.rows
