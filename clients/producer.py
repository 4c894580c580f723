"""`Producer`: a client that sends one update of an application profile, with new values each time."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from os import PathLike
from typing import Generic, TypeVar

from triplewire.broker.errors import ProfileError
from triplewire.broker.model import QuadCounts, Update
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.jsap.profile import Profile

from .application import JsapRequestBuilder, OperationWithEndpoint
from .settings import ClientSettings
from .sparql import AsyncSparqlClient, SparqlClient

SparqlClientT = TypeVar("SparqlClientT", SparqlClient, AsyncSparqlClient)


class _ProducerBase(Generic[SparqlClientT]):
    """The constructor that `Producer` and `AsyncProducer` share."""

    _sparql_client_class: type[SparqlClientT]

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        update_id: str,
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
        by_name: bool = False,
    ) -> None:
        self._request_builder = JsapRequestBuilder(profile)
        self._update_id = update_id
        self._by_name = by_name
        options = self._request_builder.resolve_client_options(settings, authorization, identity)
        self._sparql_client: SparqlClientT = self._sparql_client_class(**options)

    def _build_update(self, values: Mapping[str, object]) -> OperationWithEndpoint[Update]:
        builder = self._request_builder
        return (builder.build_call if self._by_name else builder.build_update)(self._update_id, values)

    def _build_bulk_update(self, rows: Iterable[Mapping[str, object]]) -> OperationWithEndpoint[Update]:
        if self._by_name:
            raise ProfileError(self._update_id, "the broker runs a named update for one row at a time; call update")
        return self._request_builder.build_bulk_update(self._update_id, rows)


class Producer(_ProducerBase[SparqlClient], Closing):
    """A blocking client that sends one update of an application profile. Threads can share a producer.

    Args:
        profile: The application profile, or the path of its JSAP file.
        update_id: The name of the update in the profile.
        settings: Timeouts, limits and TLS options. The default takes `reconnect` and `trustall` from the profile.
        authorization: `ClientCredentials`, or a function that returns a bearer token.
        identity: The identity to get tokens for, if `authorization` is not given.
        by_name: Whether to send only the name and the values, so that the right `run` is enough. The broker must
            hold an update of that name. `update_many` is then unavailable.

    Raises:
        ProfileError: The profile is invalid.
    """

    _sparql_client_class = SparqlClient

    def update(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> QuadCounts | None:
        """Send the update, and wait until the broker has applied it.

        The update outlasts a lost connection or a restart of the broker, and is applied only once.

        Args:
            values: Values for the update's forced bindings.
            **bindings: More values, which override those in `values`.

        Returns:
            The numbers of added and removed quads, or None if the server does not tell them.

        Raises:
            ProfileError: A value is missing or invalid.
            BrokerRefused: The broker refused the update.
            ConnectionLost: The broker was unavailable for `timeout_s`, or a response was lost and the server would not
                recognize a retry.
        """
        request = self._build_update({**(values or {}), **bindings})
        return self._sparql_client.update(request.operation, request.http_method, endpoint=request.url, retry=True)

    def update_many(self, rows: Iterable[Mapping[str, object]]) -> QuadCounts | None:
        """Apply the update once for each row of values, atomically and in one request. Raises like `update`."""
        request = self._build_bulk_update(rows)
        return self._sparql_client.update(request.operation, request.http_method, endpoint=request.url, retry=True)

    def close(self) -> None:
        """Close the HTTP connections."""
        self._sparql_client.close()


class AsyncProducer(_ProducerBase[AsyncSparqlClient], AsyncClosing):
    """An asyncio client that sends one SPARQL update of an application profile. See `Producer`."""

    _sparql_client_class = AsyncSparqlClient

    async def update(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> QuadCounts | None:
        """Send the update, and wait until the broker has applied it. See `Producer.update`."""
        request = self._build_update({**(values or {}), **bindings})
        return await self._sparql_client.update(
            request.operation, request.http_method, endpoint=request.url, retry=True
        )

    async def update_many(self, rows: Iterable[Mapping[str, object]]) -> QuadCounts | None:
        """Apply the update once for each row of values, atomically and in one request."""
        request = self._build_bulk_update(rows)
        return await self._sparql_client.update(
            request.operation, request.http_method, endpoint=request.url, retry=True
        )

    async def close(self) -> None:
        """Close the HTTP connections."""
        await self._sparql_client.close()
