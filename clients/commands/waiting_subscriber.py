"""The subscriber of `triplewire subscribe`, which waits for a busy broker as `waiting.py` describes."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any, Self, TypeVar

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import Query
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.callbacks import Callbacks
from triplewire.clients.live_query import LiveQuery

from . import waiting

T = TypeVar("T")


class WaitingSubscriber(AsyncSubscriber):
    """A subscriber that waits for the handshake and the initial results for as long as the broker is reachable."""

    async def __aenter__(self) -> Self:
        wait = waiting.BrokerWait(self.url)
        while True:
            try:
                return await self._watch(self.open(), wait)
            except ConnectionLost as error:
                if not (isinstance(error.__cause__, TimeoutError) and wait.is_reachable):
                    raise

    async def follow(self, query: Query, alias: str | None, callbacks: Callbacks) -> LiveQuery:
        """Subscribe to a query on the open connection, and wait for the initial results."""
        self._wait_forever = True
        try:
            return await self._watch(super().follow(query, alias, callbacks), waiting.BrokerWait(self.url))
        finally:
            self._wait_forever = False  # unsubscribing must not delay the exit

    async def _watch(self, work: Coroutine[Any, Any, T], wait: waiting.BrokerWait) -> T:
        task = asyncio.create_task(work)
        try:
            while not (await asyncio.wait({task}, timeout=waiting.CHECK_INTERVAL_S))[0]:
                wait.record_check(is_reachable=await asyncio.to_thread(waiting.accepts_connections, self.url))
            return task.result()
        finally:
            task.cancel()
            await asyncio.wait({task})
