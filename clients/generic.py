"""A generic client asks, changes and follows anything in a profile, by id or as SPARQL texts."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from os import PathLike
from typing import Any

from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.exchange import AsyncHttpDriver, HttpDriver
from triplewire.clients.protocol.flows import Answer, SparqlFlows
from triplewire.jsap.profile import Profile

from .application import Application
from .async_subscriber import AsyncSubscriber
from .callbacks import Callbacks, split
from .live_query import LiveQuery
from .settings import ClientSettings
from .subscriber import Subscriber


class GenericClient(Closing):
    """Uses any query or update of an application profile.

    Threads can share a client, and subscriptions at one URL share a WebSocket.
    """

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
    ) -> None:
        self._application = Application(profile)
        self._settings = self._application.settings(settings)
        self._authorization = self._application.authorization(authorization, identity, self._settings)
        self._flows = SparqlFlows(self._settings, self._authorization)
        self._driver = HttpDriver(self._settings)
        self._lock = threading.Lock()
        self._subscribers: dict[str, Subscriber] = {}

    def query(self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> Answer:
        """The results of a query, by its name or as SPARQL; raises ProfileError, BrokerRefused, ConnectionLost."""
        to = self._application.query(query, {**(values or {}), **bindings})
        return self._driver.run(self._flows.query(to.url, to.operation, to.method))

    def update(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Make an update, by its name or as SPARQL; raises ProfileError, BrokerRefused, ConnectionLost."""
        to = self._application.update(update, {**(values or {}), **bindings})
        self._driver.run(self._flows.update(to.url, to.operation, to.method))

    def subscribe(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        alias: str | None = None,
        **named: Any,
    ) -> LiveQuery:
        """Subscribe to a query, by its name or as SPARQL; keywords are callbacks, and values of its variables.

        Returns when `on_first_results` has been called; raises ProfileError, BrokerRefused, ConnectionLost.
        """
        callbacks, bindings = split(named)
        to = self._application.subscription(query, {**(values or {}), **bindings})
        subscriber = self._subscriber(to.url)
        return subscriber.follow(to.operation, alias, Callbacks(**callbacks))

    def unsubscribe(self, live: LiveQuery) -> None:
        """End a subscription; raises ConnectionLost if the broker does not confirm it."""
        for subscriber in self._all():
            subscriber.unsubscribe(live)  # whose it is not lets it be

    def close(self) -> None:
        """Close all connections."""
        for subscriber in self._all():
            subscriber.close()
        self._driver.close()

    def _all(self) -> tuple[Subscriber, ...]:
        with self._lock:
            return tuple(self._subscribers.values())

    def _subscriber(self, url: str) -> Subscriber:
        with self._lock:
            if url not in self._subscribers:
                self._subscribers[url] = Subscriber(
                    url, settings=self._settings, authorization=self._authorization
                )
            return self._subscribers[url]


class AsyncGenericClient(AsyncClosing):
    """`GenericClient` for asyncio; the callbacks may be coroutine functions."""

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
    ) -> None:
        self._application = Application(profile)
        self._settings = self._application.settings(settings)
        self._authorization = self._application.authorization(authorization, identity, self._settings)
        self._flows = SparqlFlows(self._settings, self._authorization)
        self._driver = AsyncHttpDriver(self._settings)
        self._subscribers: dict[str, AsyncSubscriber] = {}

    async def query(
        self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> Answer:
        """As `GenericClient.query`."""
        to = self._application.query(query, {**(values or {}), **bindings})
        return await self._driver.run(self._flows.query(to.url, to.operation, to.method))

    async def update(
        self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> None:
        """As `GenericClient.update`."""
        to = self._application.update(update, {**(values or {}), **bindings})
        await self._driver.run(self._flows.update(to.url, to.operation, to.method))

    async def subscribe(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        alias: str | None = None,
        **named: Any,
    ) -> LiveQuery:
        """As `GenericClient.subscribe`."""
        callbacks, bindings = split(named)
        to = self._application.subscription(query, {**(values or {}), **bindings})
        subscriber = self._subscriber(to.url)
        return await subscriber.follow(to.operation, alias, Callbacks(**callbacks))

    async def unsubscribe(self, live: LiveQuery) -> None:
        """As `GenericClient.unsubscribe`."""
        for subscriber in tuple(self._subscribers.values()):
            await subscriber.unsubscribe(live)  # whose it is not lets it be

    async def close(self) -> None:
        """As `GenericClient.close`."""
        for subscriber in tuple(self._subscribers.values()):
            await subscriber.close()
        await self._driver.close()

    def _subscriber(self, url: str) -> AsyncSubscriber:
        if url not in self._subscribers:
            self._subscribers[url] = AsyncSubscriber(
                url, settings=self._settings, authorization=self._authorization
            )
        return self._subscribers[url]
