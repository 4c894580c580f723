"""Everything that an application does with its broker, for asyncio."""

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
from triplewire.clients.application import Addressed, Application, as_one
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.changes import Change, ChangeQueue
from triplewire.clients.client_credentials import tokens_for
from triplewire.clients.protocol.addresses import Addresses, Failover
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing
from triplewire.clients.protocol.exchange import AsyncHttpDriver
from triplewire.clients.protocol.flows import Answer, SparqlFlows
from triplewire.clients.rows import Row, rows_of
from triplewire.clients.settings import ClientSettings, create_backoff
from triplewire.jsap.profile import Profile

from .outbox import Outbox
from .sender import Sender


class Batch:
    """Takes updates in, and sends none: `Connection.batch` does, all of them as one request."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._updates: list[Addressed[Update]] = []

    def add(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """One more update, by its name or as SPARQL, with values for its variables.

        Raises:
            ProfileError: a value is missing or wrong; or it goes elsewhere than the others.
        """
        to = self._application.update(update, {**(values or {}), **bindings})
        if self._updates and _place(to) != _place(self._updates[0]):
            raise ProfileError(
                "", f"{update!r:.100} has another URL or other graphs than the updates before it"
            )
        self._updates.append(to)

    def whole(self) -> Addressed[Update] | None:
        """All of them as one, in order; None where there is none."""
        return as_one(self._updates) if self._updates else None


def _place(to: Addressed[Update]) -> tuple[object, ...]:
    return to.url, to.operation.using_graphs, to.operation.using_named_graphs


class ConnectionOptions(TypedDict, total=False):
    """What `connect` can be told, by keyword."""

    outbox: str | PathLike[str] | None
    settings: ClientSettings | None
    authorization: Authorization | None
    identity: str | None
    on_disconnect: Callable[[ConnectionLost], object]
    on_reconnect: Callable[[None], object]
    on_refused: Callable[[Update, ClientError], object]


class AsyncConnection(AsyncClosing):
    """`Connection` for asyncio; `async with connect(...)` gives one."""

    def __init__(  # noqa: PLR0913 - all but the first are keywords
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
        """See `connect`; raises ProfileError, and ClientError where the outbox can't be used."""
        self._pid = os.getpid()
        self._failover = Failover("")
        if isinstance(broker, str) and broker.startswith(("http://", "https://")):
            self._failover = Failover(broker)
            broker = self._failover.urls[0]
            authorization = tokens_for(broker, identity, authorization, settings)
            identity, broker = None, profile_at(broker)
        self._application = Application(broker)
        self._settings = self._application.settings(settings)
        self._authorization = self._application.authorization(authorization, identity, self._settings)
        self._flows = SparqlFlows(self._settings, self._authorization)
        self._driver = AsyncHttpDriver(self._settings)
        self._sender = Sender(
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
        self._followed: set[ChangeQueue] = set()

    @property
    def profile(self) -> Profile:
        """The application's profile."""
        return self._application.profile

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the process that opened the connection."""
        return os.getpid() != self._pid

    def check_process(self) -> None:
        """Raise ClientError in a forked child, which must not use the sockets and the outbox of its parent."""
        if self.is_inherited:
            raise ClientError(
                f"this connection belongs to process {self._pid} and can't be used after a fork; call connect() in "
                "the child process, with an outbox file of its own if it needs one"
            )

    async def query(
        self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> list[Row]:
        """See `Connection.query`."""
        self.check_process()
        to = self._application.query(query, {**(values or {}), **bindings})
        return rows_of(await self._asked(to))

    def follow(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        *,
        key: str | Iterable[str] = (),
        **bindings: object,
    ) -> AsyncGenerator[Change]:
        """See `Connection.follow`."""
        self.check_process()
        to = self._application.subscription(query, {**(values or {}), **bindings})
        return self._changes(to, (key,) if isinstance(key, str) else tuple(key))

    async def update(
        self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> None:
        """See `Connection.update`."""
        self.check_process()
        await self._sender.send(self._application.update(update, {**(values or {}), **bindings}))

    def send(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """See `Connection.send`."""
        self.check_process()
        self._sender.put(self._application.update(update, {**(values or {}), **bindings}))

    @asynccontextmanager
    async def batch(self) -> AsyncIterator[Batch]:
        """See `Connection.batch`."""
        batch = self.new_batch()
        yield batch
        await self.carry_out(batch)

    def new_batch(self) -> Batch:
        """An empty batch, for `carry_out`."""
        return Batch(self._application)

    async def carry_out(self, batch: Batch) -> None:
        """Make the updates of a batch as one."""
        self.check_process()
        if (whole := batch.whole()) is not None:
            await self._sender.send(whole)

    async def sent(self) -> None:
        """See `Connection.sent`."""
        self.check_process()
        await self._sender.sent()

    async def close(self) -> None:
        """See `Connection.close`."""
        if self.is_inherited:
            return
        for waiting in self._followed:
            waiting.end()
        for subscriber in self._subscribers.values():
            await subscriber.close()
        await self._sender.close()
        await self._driver.close()

    async def __aenter__(self) -> Self:
        self.check_process()
        self._sender.start()  # what an earlier run has left in the file
        return self

    def _open_outbox(self, path: str | PathLike[str] | None) -> Outbox:
        outbox = Outbox(path, self._settings.outbox_bytes)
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
            urls.add(self._application.update("INSERT DATA {}", {}).url)
        return urls

    def _find_query_url(self) -> str:
        """Return the URL for queries that are given as SPARQL, or an empty string if the profile has none."""
        try:
            return self._application.query("ASK {}", {}).url
        except ProfileError:
            return ""

    async def _asked(self, to: Addressed[Query]) -> Answer:
        """A broker that is away is waited for, as long as for an answer."""
        until = time.monotonic() + self._settings.timeout_s
        backoff = create_backoff(self._settings)
        while True:
            try:
                url = self._failover.there(to.url)
                return await self._driver.run(self._flows.query(url, to.operation, to.method))
            except ConnectionLost:
                self._failover.go_on()
                pause = backoff.next_s()
                if time.monotonic() + pause >= until:
                    raise
            await asyncio.sleep(pause)

    async def _changes(self, to: Addressed[Query], key: tuple[str, ...]) -> AsyncGenerator[Change]:
        if to.url not in self._subscribers:
            self._subscribers[to.url] = AsyncSubscriber(
                self._failover.everywhere(to.url),
                settings=self._settings,
                authorization=self._authorization,
                patient=True,
                on_disconnect=self._on_disconnect,
                on_reconnect=self._on_reconnect,
            )
        subscriber, waiting = self._subscribers[to.url], ChangeQueue(key)
        self._followed.add(waiting)
        live = None
        try:
            live = await subscriber.follow(to.operation, None, waiting)
            while (change := await waiting.next()) is not None:
                yield change
                self.check_process()
        except ConnectionLost:
            if not waiting.is_over:  # closed by the program itself
                raise
        finally:
            self._followed.discard(waiting)
            if live is not None and not self.is_inherited:
                with suppress(ConnectionLost):
                    await subscriber.unsubscribe(live, wait=False)


def profile_at(url: str) -> Profile:
    """A profile without names, for a broker that is known by its URL; raises ValueError where it is none."""
    at = Addresses.of(url)
    query, update, subscribe = map(urlsplit, (at.query, at.update, at.subscribe))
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
