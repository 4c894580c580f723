"""`GenericClient`: a client for any query or update of an application profile, given by name or as SPARQL."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from datetime import date, time, timedelta
from enum import Enum
from os import PathLike
from typing import Any, Generic, Protocol, SupportsFloat, TypeAlias, TypeVar

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import Notification, QuadCounts, Query, Term
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.flows import QueryResults
from triplewire.jsap.profile import Profile

from .application import JsapRequestBuilder
from .async_subscriber import AsyncSubscriber
from .callbacks import CALLBACK_NAMES, Callbacks
from .live_query import LiveQuery, SubscriptionStatus
from .settings import ClientSettings
from .solutions import Solution
from .sparql import AsyncSparqlClient, SparqlClient
from .subscriber import Subscriber

SparqlClientT = TypeVar("SparqlClientT", SparqlClient, AsyncSparqlClient)
SubscriberT = TypeVar("SubscriberT", Subscriber, AsyncSubscriber)
ResultT_co = TypeVar("ResultT_co", covariant=True)

# All that can be bound to a variable. It includes no function, so a misspelled callback does not pass as a value.
_Value: TypeAlias = Term | Collection[object] | SupportsFloat | date | time | timedelta | Enum | None


class _SubscribeMethod(Protocol[ResultT_co]):
    """The type of `subscribe`. It repeats `CallbackOptions`, because mypy allows no other keywords beside `Unpack`."""

    def __call__(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        alias: str | None = None,
        *,
        on_first_results: Callable[[list[Solution]], object] = ...,
        on_notification: Callable[[Notification], object] = ...,
        on_added: Callable[[list[Solution]], object] = ...,
        on_removed: Callable[[list[Solution]], object] = ...,
        on_reordered: Callable[[None], object] = ...,
        on_status_changed: Callable[[SubscriptionStatus], object] = ...,
        on_error: Callable[[Exception], object] = ...,
        on_unsubscribe: Callable[[str | None], object] = ...,
        on_disconnect: Callable[[ConnectionLost], object] = ...,
        on_reconnect: Callable[[None], object] = ...,
        **bindings: _Value,
    ) -> ResultT_co: ...


def _with_typed_callbacks(method: Callable[..., ResultT_co]) -> _SubscribeMethod[ResultT_co]:
    """Return `method` unchanged, with the signature that type checkers should see."""
    return method


class _GenericClientBase(Generic[SparqlClientT, SubscriberT]):
    """The parts of `GenericClient` and `AsyncGenericClient` that do no I/O."""

    _sparql_client_class: type[SparqlClientT]
    _subscriber_class: type[SubscriberT]

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
    ) -> None:
        self._request_builder = JsapRequestBuilder(profile)
        self._client_options = self._request_builder.resolve_client_options(settings, authorization, identity)
        self._sparql_client: SparqlClientT = self._sparql_client_class(**self._client_options)
        self._subscribers_by_url: dict[str, SubscriberT] = {}  # by URL

    def _resolve_subscribe_arguments(
        self, query: str, values: Mapping[str, object] | None, keywords: dict[str, Any]
    ) -> tuple[SubscriberT, Query, Callbacks]:
        """Turn the arguments of `subscribe` into the subscriber, the query with its values, and the callbacks."""
        callbacks = {name: value for name, value in keywords.items() if name in CALLBACK_NAMES}
        bindings = {name: value for name, value in keywords.items() if name not in CALLBACK_NAMES}
        request = self._request_builder.build_subscription(query, {**(values or {}), **bindings})
        if request.url not in self._subscribers_by_url:
            # `setdefault` is atomic, so threads agree on one subscriber. The other one never connects.
            self._subscribers_by_url.setdefault(
                request.url, self._subscriber_class(request.url, **self._client_options)
            )
        return self._subscribers_by_url[request.url], request.operation, Callbacks(**callbacks)


class GenericClient(_GenericClientBase[SparqlClient, Subscriber], Closing):
    """A blocking client for any query or update of an application profile.

    Threads can share a client. Subscriptions at the same URL share a WebSocket.

    Args:
        profile: The application profile, or the path of its JSAP file.
        settings: Timeouts, limits and TLS options. The default takes `reconnect` and `trustall` from the profile.
        authorization: `ClientCredentials`, or a function that returns a bearer token without blocking.
        identity: The identity to get tokens for, if `authorization` is not given.

    Raises:
        ProfileError: The profile is invalid.
    """

    _sparql_client_class = SparqlClient
    _subscriber_class = Subscriber

    def query(self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> QueryResults:
        """Run a query.

        Args:
            query: The name of a query in the profile, or SPARQL text.
            values: Values for the query's variables.
            **bindings: More values, which override those in `values`.

        Returns:
            `Bindings` for SELECT and ASK, or a list of triples for CONSTRUCT and DESCRIBE.

        Raises:
            ProfileError: The name is unknown, or a value is missing or invalid.
            BrokerRefused: The broker refused the query.
            ConnectionLost: The broker is unreachable, or did not respond in time.
        """
        request = self._request_builder.build_query(query, {**(values or {}), **bindings})
        return self._sparql_client.query(request.operation, request.http_method, endpoint=request.url)

    def update(
        self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> QuadCounts | None:
        """Send an update, given by name or as SPARQL. It is retried, returns and raises like `Producer.update`."""
        request = self._request_builder.build_update(update, {**(values or {}), **bindings})
        return self._sparql_client.update(request.operation, request.http_method, endpoint=request.url, retry=True)

    @_with_typed_callbacks
    def subscribe(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        alias: str | None = None,
        **named: Any,
    ) -> LiveQuery:
        """Subscribe to a query, and wait until `on_first_results` has been called.

        Args:
            query: The name of a query in the profile, or SPARQL text.
            values: Values for the query's variables.
            alias: A name for the subscription, which its notifications carry.
            **named: Callbacks, named like the methods of `Callbacks`, and more values.

        Returns:
            The subscription, to be passed to `unsubscribe`.

        Raises:
            ProfileError: The name is unknown, or a value is missing or invalid.
            BrokerRefused: The broker refused the subscription.
            ConnectionLost: The broker is unreachable, or sent no initial results in time.
        """
        subscriber, bound_query, callbacks = self._resolve_subscribe_arguments(query, values, named)
        return subscriber.follow(bound_query, alias, callbacks)

    def unsubscribe(self, live: LiveQuery) -> None:
        """End a subscription.

        Raises:
            ConnectionLost: The broker did not confirm in time.
        """
        for subscriber in self._subscribers_by_url.copy().values():
            subscriber.unsubscribe(live)  # a subscriber ignores the subscriptions of others

    def close(self) -> None:
        """Close all connections."""
        for subscriber in self._subscribers_by_url.copy().values():
            subscriber.close()
        self._sparql_client.close()


class AsyncGenericClient(_GenericClientBase[AsyncSparqlClient, AsyncSubscriber], AsyncClosing):
    """The asyncio version of `GenericClient`. Callbacks may be coroutine functions."""

    _sparql_client_class = AsyncSparqlClient
    _subscriber_class = AsyncSubscriber

    async def query(
        self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> QueryResults:
        """Run a query, given by name or as SPARQL. See `GenericClient.query`."""
        request = self._request_builder.build_query(query, {**(values or {}), **bindings})
        return await self._sparql_client.query(request.operation, request.http_method, endpoint=request.url)

    async def update(
        self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> QuadCounts | None:
        """Send an update, given by name or as SPARQL. See `GenericClient.update`."""
        request = self._request_builder.build_update(update, {**(values or {}), **bindings})
        return await self._sparql_client.update(
            request.operation, request.http_method, endpoint=request.url, retry=True
        )

    @_with_typed_callbacks
    async def subscribe(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        alias: str | None = None,
        **named: Any,
    ) -> LiveQuery:
        """Subscribe to a query, and wait for the initial results. See `GenericClient.subscribe`."""
        subscriber, bound_query, callbacks = self._resolve_subscribe_arguments(query, values, named)
        return await subscriber.follow(bound_query, alias, callbacks)

    async def unsubscribe(self, live: LiveQuery) -> None:
        """End a subscription, and wait for the broker's confirmation."""
        for subscriber in self._subscribers_by_url.copy().values():
            await subscriber.unsubscribe(live)  # a subscriber ignores the subscriptions of others

    async def close(self) -> None:
        """Close all connections."""
        for subscriber in self._subscribers_by_url.copy().values():
            await subscriber.close()
        await self._sparql_client.close()
