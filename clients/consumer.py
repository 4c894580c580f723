"""`Consumer`: a client that subscribes to one query of an application profile."""

from __future__ import annotations

from collections.abc import Mapping
from os import PathLike
from typing import Generic, TypeVar, Unpack

from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.jsap.profile import Profile

from .application import JsapRequestBuilder
from .async_subscriber import AsyncSubscriber
from .callbacks import CallbackOptions, Callbacks
from .live_query import LiveQuery
from .settings import ClientSettings
from .subscriber import Subscriber

SubscriberT = TypeVar("SubscriberT")


class _ConsumerBase(Callbacks, Generic[SubscriberT]):
    """The constructor that `Consumer` and `AsyncConsumer` share."""

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        query_id: str,
        *,
        alias: str | None = None,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
        **callbacks: Unpack[CallbackOptions],
    ) -> None:
        super().__init__(**callbacks)
        self._request_builder = JsapRequestBuilder(profile)
        self._query_id = query_id
        self._alias = alias
        self._client_options = self._request_builder.resolve_client_options(settings, authorization, identity)
        self._settings = self._client_options["settings"]  # for subclasses
        self._subscriber: SubscriberT | None = None
        self.live: LiveQuery | None = None


class Consumer(_ConsumerBase[Subscriber], Closing):
    """A blocking client that subscribes to one query of an application profile.

    A consumer has its own WebSocket and callback thread. Pass callbacks as keyword arguments
    (`on_added=print`), or override the methods of `Callbacks` in a subclass.

    Args:
        profile: The application profile, or the path of its JSAP file.
        query_id: The name of the query in the profile.
        alias: A name for the subscription. The default is `query_id`.
        settings: Timeouts, limits and TLS options. The default takes `reconnect` and `trustall` from the profile.
        authorization: `ClientCredentials`, or a function that returns a bearer token without blocking.
        identity: The identity to get tokens for, if `authorization` is not given.
        **callbacks: Functions named like the methods of `Callbacks`.

    Raises:
        ProfileError: The profile is invalid.
    """

    def subscribe(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> LiveQuery:
        """Subscribe to the query, and wait until `on_first_results` has been called.

        This ends the consumer's previous subscription, if there is one.

        Args:
            values: Values for the query's forced bindings.
            **bindings: More values, which override those in `values`.

        Returns:
            The subscription, which is also available as `live`.

        Raises:
            ProfileError: A value is missing or invalid.
            BrokerRefused: The broker refused the subscription.
            ConnectionLost: The broker is unreachable, or sent no initial results in time.
        """
        request = self._request_builder.build_subscription(self._query_id, {**(values or {}), **bindings})
        self.unsubscribe()
        if self._subscriber is None:
            self._subscriber = Subscriber(request.url, **self._client_options)
        self.live = self._subscriber.follow(request.operation, self._alias or self._query_id, self)
        return self.live

    def unsubscribe(self) -> None:
        """End the subscription, if there is one.

        Raises:
            ConnectionLost: The broker did not confirm in time.
        """
        live = self.live
        self.live = None
        if live is not None and self._subscriber is not None:
            self._subscriber.unsubscribe(live)

    def close(self) -> None:
        """Close the WebSocket."""
        if self._subscriber is not None:
            self._subscriber.close()


class AsyncConsumer(_ConsumerBase[AsyncSubscriber], AsyncClosing):
    """The asyncio version of `Consumer`. Callbacks may be coroutine functions."""

    async def subscribe(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> LiveQuery:
        """Subscribe to the query, and wait for the initial results. See `Consumer.subscribe`."""
        request = self._request_builder.build_subscription(self._query_id, {**(values or {}), **bindings})
        await self.unsubscribe()
        if self._subscriber is None:
            self._subscriber = AsyncSubscriber(request.url, **self._client_options)
        self.live = await self._subscriber.follow(request.operation, self._alias or self._query_id, self)
        return self.live

    async def unsubscribe(self) -> None:
        """End the subscription, if there is one, and wait for the broker's confirmation."""
        live = self.live
        self.live = None
        if live is not None and self._subscriber is not None:
            await self._subscriber.unsubscribe(live)

    async def close(self) -> None:
        """Close the WebSocket."""
        if self._subscriber is not None:
            await self._subscriber.close()
