"""`Aggregator`: a client that derives updates from the notifications of one query."""

from __future__ import annotations

from collections.abc import Mapping
from os import PathLike
from typing import Unpack

from triplewire.broker.model import QuadCounts
from triplewire.clients.protocol.authorization import Authorization
from triplewire.jsap.profile import Profile

from .callbacks import CallbackOptions
from .consumer import AsyncConsumer, Consumer
from .producer import AsyncProducer, Producer
from .settings import ClientSettings


class Aggregator(Consumer):
    """A client that subscribes to one query of an application profile and can also send one of its updates.

    It is a `Consumer` with an `update` method, which its callbacks may call too.

    Args:
        profile: The application profile, or the path of its JSAP file.
        query_id: The name of the query to subscribe to.
        update_id: The name of the update to send.
        settings: Timeouts, limits and TLS options.
        authorization: `ClientCredentials`, or a function that returns a bearer token without blocking.
        identity: The identity to get tokens for, if `authorization` is not given.
        by_name: Whether to run the update by its name, as for `Producer`.
        alias: A name for the subscription. The default is `query_id`.
        **callbacks: Functions named like the methods of `Callbacks`.

    Raises:
        ProfileError: The profile is invalid.
    """

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        query_id: str,
        update_id: str,
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
        by_name: bool = False,
        alias: str | None = None,
        **callbacks: Unpack[CallbackOptions],
    ) -> None:
        super().__init__(
            profile,
            query_id,
            settings=settings,
            authorization=authorization,
            identity=identity,
            alias=alias,
            **callbacks,
        )
        self._update_producer = Producer(
            self._request_builder.profile, update_id, by_name=by_name, **self._client_options
        )

    def update(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> QuadCounts | None:
        """Send the aggregator's SPARQL update, with the given values for its variables. See `Producer.update`."""
        return self._update_producer.update(values, **bindings)

    def close(self) -> None:
        """Close the WebSocket and the HTTP connections."""
        super().close()
        self._update_producer.close()


class AsyncAggregator(AsyncConsumer):
    """The asyncio version of `Aggregator`."""

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        query_id: str,
        update_id: str,
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
        by_name: bool = False,
        alias: str | None = None,
        **callbacks: Unpack[CallbackOptions],
    ) -> None:
        super().__init__(
            profile,
            query_id,
            settings=settings,
            authorization=authorization,
            identity=identity,
            alias=alias,
            **callbacks,
        )
        self._update_producer = AsyncProducer(
            self._request_builder.profile, update_id, by_name=by_name, **self._client_options
        )

    async def update(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> QuadCounts | None:
        """Send the aggregator's SPARQL update, with the given values for its variables. See `Producer.update`."""
        return await self._update_producer.update(values, **bindings)

    async def close(self) -> None:
        """Close the WebSocket and the HTTP connections."""
        await super().close()
        await self._update_producer.close()
