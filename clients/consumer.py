"""A consumer follows one query of a profile: override its methods, or give it functions by keyword."""

from __future__ import annotations

from collections.abc import Mapping
from os import PathLike
from typing import Any, Generic, TypeVar

from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.jsap.profile import Profile

from .application import Application
from .async_subscriber import AsyncSubscriber
from .callbacks import Callbacks
from .live_query import LiveQuery
from .settings import ClientSettings
from .subscriber import Subscriber

S = TypeVar("S")  # the kind of subscriber


class _ConsumerBase(Callbacks, Generic[S]):
    """What both consumers are made from."""

    def __init__(  # noqa: PLR0913 - nearly all are keywords
        self,
        profile: Profile | str | PathLike[str],
        query_id: str,
        *,
        alias: str | None = None,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
        **callbacks: Any,
    ) -> None:
        super().__init__(**callbacks)
        self._application = Application(profile)
        self._query_id = query_id
        self._alias = alias
        self._client_options = self._application.client_options(settings, authorization, identity)
        self._settings = self._client_options["settings"]  # for subclasses
        self._subscriber: S | None = None
        self.live: LiveQuery | None = None


class Consumer(_ConsumerBase[Subscriber], Closing):
    """Subscribes to a query of an application profile.  Blocking, with a WebSocket and a thread of its own.

    Callbacks are keywords (`on_added=print`), or methods of a subclass.  Another `subscribe`, with other values, ends the
    previous subscription.
    """

    def subscribe(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> LiveQuery:
        """Subscribe with these values for the forced bindings; returns when `on_first_results` has been called.

        Raises:
            ProfileError: a value is missing or wrong.
            BrokerRefused: the broker's own error.
            ConnectionLost: it can't be reached, or sent no initial results in time.
        """
        to = self._application.subscription(self._query_id, {**(values or {}), **bindings})
        self.unsubscribe()
        if self._subscriber is None:
            self._subscriber = Subscriber(to.url, **self._client_options)
        self.live = self._subscriber.follow(to.operation, self._alias or self._query_id, self)
        return self.live

    def unsubscribe(self) -> None:
        """End the subscription; raises ConnectionLost if the broker does not confirm it."""
        live, self.live = self.live, None
        if live is not None and self._subscriber is not None:
            self._subscriber.unsubscribe(live)

    def close(self) -> None:
        """Close the connection."""
        if self._subscriber is not None:
            self._subscriber.close()


class AsyncConsumer(_ConsumerBase[AsyncSubscriber], AsyncClosing):
    """`Consumer` for asyncio; the callbacks may be coroutine functions."""

    async def subscribe(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> LiveQuery:
        """As `Consumer.subscribe`."""
        to = self._application.subscription(self._query_id, {**(values or {}), **bindings})
        await self.unsubscribe()
        if self._subscriber is None:
            self._subscriber = AsyncSubscriber(to.url, **self._client_options)
        self.live = await self._subscriber.follow(to.operation, self._alias or self._query_id, self)
        return self.live

    async def unsubscribe(self) -> None:
        """As `Consumer.unsubscribe`."""
        live, self.live = self.live, None
        if live is not None and self._subscriber is not None:
            await self._subscriber.unsubscribe(live)

    async def close(self) -> None:
        """As `Consumer.close`."""
        if self._subscriber is not None:
            await self._subscriber.close()
