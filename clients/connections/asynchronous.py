"""`AsyncConnection`: an application's queries, subscriptions and updates, for asyncio."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from os import PathLike
from typing import Self, TypedDict
from urllib.parse import urlsplit

from triplewire.broker.errors import ClientError, ConnectionLost, ProfileError
from triplewire.broker.model import Query, Update
from triplewire.clients.application import AddressedOperation, ProfileResolver, combine_updates
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.changes import Change, ChangeQueue
from triplewire.clients.client_credentials import resolve_authorization
from triplewire.clients.protocol.addresses import EndpointUrls, Failover
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing
from triplewire.clients.protocol.flows import QueryResults, SparqlFlows
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver
from triplewire.clients.rows import Row, results_to_rows
from triplewire.clients.settings import ClientSettings, create_backoff
from triplewire.jsap.profile import Profile

from .outbox import UpdateOutbox
from .sender import OutboxSender


class Batch:
    """A group of updates that `Connection.batch` sends as one atomic request."""

    def __init__(self, application: ProfileResolver) -> None:
        self._application = application
        self._updates: list[AddressedOperation[Update]] = []

    def add(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Add an update to the batch.

        Args:
            update: The name of an update in the profile, or SPARQL text.
            values: Values for the update's variables.
            **bindings: More values, which override those in `values`.

        Raises:
            ProfileError: A value is missing or invalid, or the update has another URL or other graphs than the rest.
        """
        request = self._application.build_update(update, {**(values or {}), **bindings})
        if self._updates and _update_target(request) != _update_target(self._updates[0]):
            raise ProfileError(
                "", f"{update!r:.100} has another URL or other graphs than the updates before it"
            )
        self._updates.append(request)

    def whole(self) -> AddressedOperation[Update] | None:
        """Return the updates combined into one, in order, or None if the batch is empty."""
        return combine_updates(self._updates) if self._updates else None


def _update_target(request: AddressedOperation[Update]) -> tuple[object, ...]:
    return request.url, request.operation.using_graphs, request.operation.using_named_graphs


class ConnectionOptions(TypedDict, total=False):
    """The keyword arguments of `connect`."""

    outbox: str | PathLike[str] | None
    settings: ClientSettings | None
    authorization: Authorization | None
    identity: str | None
    on_disconnect: Callable[[ConnectionLost], object]
    on_reconnect: Callable[[None], object]
    on_refused: Callable[[Update, ClientError], object]


class AsyncConnection(AsyncClosing):
    """The asyncio version of `Connection`, as returned by `async with connect(...)`.

    The arguments and the exceptions are those of `connect`.
    """

    def __init__(  # noqa: PLR0913 - all but the first are keyword-only
        self,
        broker: Profile | str | PathLike[str] = "http://localhost:8000",
        *,
        outbox: str | PathLike[str] | None = None,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
        on_disconnect: Callable[[ConnectionLost], object] = lambda _: None,
        on_reconnect: Callable[[None], object] = lambda _: None,
        on_refused: Callable[[Update, ClientError], object] | None = None,
    ) -> None:
        self._owner_pid = os.getpid()
        self._failover = Failover("")
        if isinstance(broker, str) and broker.startswith(("http://", "https://")):
            self._failover = Failover(broker)
            broker = self._failover.urls[0]
            authorization = resolve_authorization(broker, identity, authorization, settings)
            identity, broker = None, create_profile_for_url(broker)
        self._application = ProfileResolver(broker)
        self._settings = self._application.resolve_settings(settings)
        self._authorization = self._application.resolve_authorization(authorization, identity, self._settings)
        self._flows = SparqlFlows(self._settings, self._authorization)
        self._driver = AsyncHttpDriver(self._settings)
        self._sender = OutboxSender(
            self._open_outbox(outbox),
            self._driver,
            self._flows,
            self._settings,
            on_refused,
            self._failover,
            self._find_query_url,
        )
        self._on_disconnect, self._on_reconnect = on_disconnect, on_reconnect
        self._subscribers: dict[str, AsyncSubscriber] = {}
        self._change_queues: set[ChangeQueue] = set()

    @property
    def profile(self) -> Profile:
        """The application's profile."""
        return self._application.profile

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the process that opened the connection."""
        return os.getpid() != self._owner_pid

    def check_process(self) -> None:
        """Raise ClientError in a forked child, which must not use the sockets and the outbox of its parent."""
        if self.is_inherited:
            raise ClientError(
                f"this connection belongs to process {self._owner_pid} and can't be used after a fork; call connect() in "
                "the child process, with an outbox file of its own if it needs one"
            )

    async def query(
        self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> list[Row]:
        """Run a query, and return its rows with Python values. See `Connection.query`."""
        self.check_process()
        request = self._application.build_query(query, {**(values or {}), **bindings})
        return results_to_rows(await self._query_with_retries(request))

    def follow(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        *,
        key: str | Iterable[str] = (),
        **bindings: object,
    ) -> AsyncGenerator[Change]:
        """Subscribe to a query, and yield each change of its results. See `Connection.follow`."""
        self.check_process()
        request = self._application.build_subscription(query, {**(values or {}), **bindings})
        return self._iter_changes(request, (key,) if isinstance(key, str) else tuple(key))

    async def update(
        self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> None:
        """Send an update, and wait until the broker has applied it. See `Connection.update`."""
        self.check_process()
        await self._sender.send(self._application.build_update(update, {**(values or {}), **bindings}))

    def send(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Add an update to the outbox without waiting for the broker. See `Connection.send`."""
        self.check_process()
        self._sender.put(self._application.build_update(update, {**(values or {}), **bindings}))

    @asynccontextmanager
    async def batch(self) -> AsyncIterator[Batch]:
        """Collect updates, and apply them atomically at the end of the block. See `Connection.batch`."""
        batch = self.new_batch()
        yield batch
        await self.carry_out(batch)

    def new_batch(self) -> Batch:
        """Return an empty batch, to be passed to `carry_out`."""
        return Batch(self._application)

    async def carry_out(self, batch: Batch) -> None:
        """Send the updates of a batch as one request, and wait until the broker has applied them."""
        self.check_process()
        if (combined := batch.whole()) is not None:
            await self._sender.send(combined)

    async def sent(self) -> None:
        """Wait until the outbox is empty."""
        self.check_process()
        await self._sender.wait_until_empty()

    async def close(self) -> None:
        """Close all connections. See `Connection.close`."""
        if self.is_inherited:
            return
        for change_queue in self._change_queues:
            change_queue.end()
        for subscriber in self._subscribers.values():
            await subscriber.close()
        await self._sender.close()
        await self._driver.close()

    async def __aenter__(self) -> Self:
        self.check_process()
        self._sender.start()  # send the updates that an earlier run left in the outbox file
        return self

    def _open_outbox(self, path: str | PathLike[str] | None) -> UpdateOutbox:
        outbox = UpdateOutbox(path, self._settings.outbox_bytes)
        try:
            if len(outbox):
                outbox.readdress(self._find_update_urls())
        except ClientError:
            outbox.close()
            raise
        return outbox

    def _find_update_urls(self) -> set[str]:
        """Return the URLs of the profile's named updates, and the URL for updates that are given as SPARQL."""
        urls = set(map(self.profile.update_url, self.profile.updates))
        with suppress(ProfileError):  # each named update may have its own, without a default
            urls.add(self._application.build_update("INSERT DATA {}", {}).url)
        return urls

    def _find_query_url(self) -> str:
        """Return the URL for queries that are given as SPARQL, or an empty string if the profile has none."""
        try:
            return self._application.build_query("ASK {}", {}).url
        except ProfileError:
            return ""

    async def _query_with_retries(self, request: AddressedOperation[Query]) -> QueryResults:
        """Run a query. While the broker is unreachable, retry for up to `timeout_s`."""
        deadline = time.monotonic() + self._settings.timeout_s
        backoff = create_backoff(self._settings)
        while True:
            try:
                url = self._failover.at_current_broker(request.url)
                return await self._driver.run(self._flows.query(url, request.operation, request.method))
            except ConnectionLost:
                self._failover.rotate()
                delay_s = backoff.next_s()
                if time.monotonic() + delay_s >= deadline:
                    raise
            await asyncio.sleep(delay_s)

    async def _iter_changes(
        self, request: AddressedOperation[Query], key: tuple[str, ...]
    ) -> AsyncGenerator[Change]:
        if request.url not in self._subscribers:
            self._subscribers[request.url] = AsyncSubscriber(
                self._failover.at_all_brokers(request.url),
                settings=self._settings,
                authorization=self._authorization,
                patient=True,
                on_disconnect=self._on_disconnect,
                on_reconnect=self._on_reconnect,
            )
        subscriber, change_queue = self._subscribers[request.url], ChangeQueue(key)
        self._change_queues.add(change_queue)
        subscription = None
        try:
            subscription = await subscriber.follow(request.operation, None, change_queue)
            while (change := await change_queue.next_change()) is not None:
                yield change
                self.check_process()
        except ConnectionLost:
            if not change_queue.is_ended:  # otherwise the program itself closed the connection
                raise
        finally:
            self._change_queues.discard(change_queue)
            if subscription is not None and not self.is_inherited:
                with suppress(ConnectionLost):
                    await subscriber.unsubscribe(subscription, wait=False)


def create_profile_for_url(url: str) -> Profile:
    """Return a profile without named operations for the broker at a URL. Raise `ValueError` if the URL is invalid."""
    addresses = EndpointUrls.from_url(url)
    query, update, subscribe = map(urlsplit, (addresses.query, addresses.update, addresses.subscribe))
    port = query.port or (443 if query.scheme == "https" else 80)
    return Profile.of(
        {
            "host": query.hostname,
            "sparql11protocol": {
                "protocol": query.scheme,
                "port": port,
                "query": {"path": query.path, "method": "POST"},
                "update": {"path": update.path, "method": "POST"},
            },
            "sparql11seprotocol": {
                "protocol": subscribe.scheme,
                "availableProtocols": {subscribe.scheme: {"port": port, "path": subscribe.path}},
            },
        }
    )
