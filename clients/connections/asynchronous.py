"""`AsyncConnection`: an application's queries, subscriptions and updates, for asyncio."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from functools import partial
from http.cookiejar import CookieJar
from os import PathLike
from pathlib import Path
from typing import Any, Self, TypedDict, TypeVar, Unpack
from urllib.parse import urlsplit

from triplewire.broker.errors import ClientError, ConnectionLost, ProfileError
from triplewire.broker.model import QuadCounts, Query, Update
from triplewire.clients.application import JsapRequestBuilder, OperationWithEndpoint, combine_updates
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.changes import Change, SubscriptionChangeQueue
from triplewire.clients.client_credentials import resolve_authorization
from triplewire.clients.history_editor import AsyncHistoryEditor
from triplewire.clients.live_query import LiveQuery
from triplewire.clients.protocol.addresses import BrokerFailover, EndpointUrls
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.broker_warnings import WarningLog
from triplewire.clients.protocol.closing import AsyncClosing
from triplewire.clients.protocol.failures import classify_failure
from triplewire.clients.protocol.flows import HttpFlow, QueryResults, SparqlRequestFlows
from triplewire.clients.protocol.histories import History, PointOptions, list_histories, locate_history, read_points
from triplewire.clients.protocol.history_edits import HistoryEditFlows
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver
from triplewire.clients.protocol.identity import Identity, fetch_identity
from triplewire.clients.protocol.in_process import InProcessTransport
from triplewire.clients.protocol.retried_reads import read_with_retries
from triplewire.clients.protocol.websocket import MessageSocket
from triplewire.clients.rows import Row, results_to_rows
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import expect_boolean
from triplewire.jsap.profile import Profile

from .live_queries import AsyncLiveBlock, LiveQueries
from .liveness import LivenessMonitor
from .outbox import UpdateOutbox
from .sender import UpdateOutboxSender

T = TypeVar("T")

_TIMEOUT_VARIABLE = re.compile(r"[?$]timeout_s\b")


class Batch:
    """A group of updates that `Connection.batch` sends as one atomic request.

    Attributes:
        counts: Once the batch is applied, what `Connection.update` would return for it.
    """

    def __init__(self, application: JsapRequestBuilder) -> None:
        self._request_builder = application
        self._updates: list[OperationWithEndpoint[Update]] = []
        self.counts: QuadCounts | None = None

    def add(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Add an update to the batch.

        Args:
            update: The name of an update in the profile, or SPARQL text.
            values: Values for the update's variables.
            **bindings: More values, which override those in `values`.

        Raises:
            ProfileError: A value is missing or invalid, or the update has another URL or other graphs than the rest.
        """
        request = self._request_builder.build_update(update, {**(values or {}), **bindings})
        if self._updates and _get_update_url_and_graphs(request) != _get_update_url_and_graphs(self._updates[0]):
            raise ProfileError("", f"{update!r:.100} must use the same URL and graphs as the earlier updates")
        self._updates.append(request)

    def whole(self) -> OperationWithEndpoint[Update] | None:
        """Return the batch's updates joined into one request, in order, or None if the batch is empty."""
        return combine_updates(self._updates) if self._updates else None


def _get_update_url_and_graphs(request: OperationWithEndpoint[Update]) -> tuple[object, ...]:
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
    in_process: InProcessTransport | None


class _ConnectionSubscriber(AsyncSubscriber):
    """A subscriber that shares a connection's log of warnings, and its transport to a broker in the same process."""

    def __init__(self, transport: InProcessTransport | None, warning_log: WarningLog, url: str, **options: Any) -> None:
        super().__init__(url, **options)
        self._protocol_session.warning_log = warning_log
        self._transport = transport

    async def _open_websocket(self) -> MessageSocket:
        if self._transport is None:
            return await super()._open_websocket()
        if self._transport.is_broker_stopped:  # it will not return, so end the subscriptions
            error = ClientError("the broker has stopped")
            await self._session_runner.deliver_events_to_callbacks(self._protocol_session.fail_all_subscriptions(error))
        return await self._transport.open_websocket(self.url)


class AsyncConnection(AsyncClosing):
    """The asyncio version of `Connection`, as returned by `async with connect(...)`.

    The arguments and the exceptions are those of `connect`.
    """

    def __init__(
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
        in_process: InProcessTransport | None = None,
    ) -> None:
        self._owner_pid = os.getpid()
        self._failover = BrokerFailover("")
        if isinstance(broker, str) and broker.startswith(("http://", "https://")):
            self._failover = BrokerFailover(broker)
            authorization = resolve_authorization(broker, identity, authorization, settings)
            identity = None
            broker = create_profile_for_url(self._failover.urls[0])
        self._request_builder = JsapRequestBuilder(broker)
        self._settings = self._request_builder.resolve_settings(settings)
        self._authorization = self._request_builder.resolve_authorization(authorization, identity, self._settings)
        self._flows = SparqlRequestFlows(self._settings, self._authorization, fails_over=True)
        self._cookies = CookieJar()
        self._driver = AsyncHttpDriver(self._settings, transport=in_process, cookies=self._cookies)
        self._create_subscriber = partial(_ConnectionSubscriber, in_process, self._flows.warning_log)
        self._subscribers_by_url: dict[str, AsyncSubscriber] = {}
        self._liveness = LivenessMonitor(self._settings.check_after_s, self._subscribers_by_url.values())
        self._update_sender = UpdateOutboxSender(
            outbox=self._open_update_outbox(outbox),
            driver=self._driver,
            flows=self._flows,
            settings=self._settings,
            on_refused=on_refused,
            failover=self._failover,
            find_query_url=self._find_query_url,
            liveness=self._liveness,
        )
        self._on_disconnect = on_disconnect
        self._on_reconnect = on_reconnect
        self._subscription_change_queues: set[SubscriptionChangeQueue] = set()
        self._live_queries = LiveQueries(lambda: self._is_inherited)

    @property
    def profile(self) -> Profile:
        """The application profile (JSAP), which holds the broker's URLs and the named queries and updates."""
        return self._request_builder.profile

    @property
    def unsaved_count(self) -> int:
        """The number of updates in the outbox, which the broker has neither confirmed nor refused."""
        return self._update_sender.unsaved_count

    @property
    def _is_inherited(self) -> bool:
        """Whether this process is a forked child of the process that opened the connection."""
        return os.getpid() != self._owner_pid

    def _check_process(self) -> None:
        """Raise ClientError in a forked child, which must not use the sockets and the outbox of its parent."""
        if self._is_inherited:
            raise ClientError(
                f"this connection belongs to process {self._owner_pid} and can't be used after a fork; "
                "call connect() in "
                "the child process, with an outbox file of its own if it needs one"
            )

    async def query(self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> list[Row]:
        """Run a query, and return its rows with Python values. See `Connection.query`."""
        return results_to_rows(await self._fetch_results(query, {**(values or {}), **bindings}))

    async def ask(self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> bool:
        """Run an ASK query, and return its answer. See `Connection.ask`."""
        return expect_boolean(await self._fetch_results(query, {**(values or {}), **bindings}))

    async def _fetch_results(self, query: str, values: Mapping[str, object]) -> QueryResults:
        self._check_process()
        return await self._run_read(self._create_query_flow(self._request_builder.build_query(query, values)))

    def _create_query_flow(self, request: OperationWithEndpoint[Query]) -> HttpFlow[QueryResults]:
        create_flow = partial(self._flows.query, query=request.operation, method=request.http_method)
        return read_with_retries(self._settings, self._failover, request.url, create_flow)

    async def whoami(self) -> Identity:
        """Return the client's own name and IRI. See `Connection.whoami`."""
        self._check_process()
        return await self._read_with_retries(self._require_query_url(), partial(fetch_identity, self._flows))

    async def histories(self) -> list[History]:
        """Return the histories that the broker records. See `Connection.histories`."""
        self._check_process()
        return await self._read_with_retries(self._require_query_url(), partial(list_histories, self._flows))

    async def points(self, name: str, **options: Unpack[PointOptions]) -> list[Row]:
        """Read points of a history. See `Connection.points`."""
        self._check_process()
        create_flow = partial(read_points, self._flows, name=name, options=options)
        return results_to_rows(await self._read_with_retries(self._require_query_url(), create_flow))

    def edit_history(self, name: str) -> AsyncHistoryEditor:
        """Return an editor of the history `name`. See `Connection.edit_history`."""
        return AsyncHistoryEditor(lambda create_flow: self.run_history_edit(name, create_flow))

    async def run_history_edit(self, name: str, create_flow: Callable[[HistoryEditFlows], HttpFlow[T]]) -> T:
        """Run one request of an editor. It is not repeated, but a failure moves the connection to the next broker."""
        self._check_process()
        url = locate_history(self._failover.url_at_current_broker(self._require_query_url()), name)
        flows = SparqlRequestFlows(self._settings, self._authorization)
        try:
            return await self._driver.run_flow(create_flow(HistoryEditFlows(flows, url)))
        except ClientError as error:
            if classify_failure(error).is_unreachable:
                self._failover.switch_to_next_broker()
            raise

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
        return self._iter_subscription_changes(*self._prepare_follow(query, {**(values or {}), **bindings}, key))

    def _prepare_follow(
        self, query: str, values: Mapping[str, object], key: str | Iterable[str]
    ) -> tuple[OperationWithEndpoint[Query], SubscriptionChangeQueue]:
        self._check_process()
        if not isinstance(key, Iterable):
            raise TypeError(f"key names the variables that identify a row; to bind ?key, pass {{'key': {key!r}}}")
        request = self._request_builder.build_subscription(query, values)
        return request, SubscriptionChangeQueue((key,) if isinstance(key, str) else tuple(key))

    def live(self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> AsyncLiveBlock:
        """Keep the results of a query current during an `async with` block or `async for`. See `Connection.live`."""
        return AsyncLiveBlock(partial(self._use_live_query, query, {**(values or {}), **bindings}))

    async def update(
        self,
        update: str,
        values: Mapping[str, object] | None = None,
        /,
        *,
        timeout_s: float | None = None,
        **bindings: object,
    ) -> QuadCounts | None:
        """Send an update, and wait until the broker has applied it. See `Connection.update`.

        If the call is cancelled before the update has left, the update is never applied.
        """
        self._check_process()
        if timeout_s is not None and self._has_timeout_variable(update):
            bindings["timeout_s"] = timeout_s
            timeout_s = None
        request = self._request_builder.build_update(update, {**(values or {}), **bindings})
        return await self._apply_update(request, timeout_s)

    def send(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Queue an update to be sent in the background, without waiting for the broker. See `Connection.send`."""
        self._check_process()
        self._update_sender.enqueue_update(self._request_builder.build_update(update, {**(values or {}), **bindings}))

    async def run(
        self,
        name: str,
        values: Mapping[str, object] | None = None,
        /,
        *,
        wait: bool = True,
        timeout_s: float | None = None,
        **bindings: object,
    ) -> QuadCounts | None:
        """Run a named update of the broker. See `Connection.run`."""
        self._check_process()
        request = self._request_builder.build_call(name, {**(values or {}), **bindings})
        if wait:
            return await self._apply_update(request, timeout_s)
        self._update_sender.enqueue_update(request)
        return None

    @asynccontextmanager
    async def batch(self) -> AsyncIterator[Batch]:
        """Collect updates, and apply them atomically at the end of the block. See `Connection.batch`."""
        batch = Batch(self._request_builder)
        yield batch
        self._check_process()
        if (combined := batch.whole()) is not None:
            batch.counts = await self._apply_update(combined)

    async def flush(self) -> None:
        """Wait until no queued update is left to send to the broker."""
        self._check_process()
        await self._update_sender.wait_until_empty()

    async def close(self) -> None:
        """End the subscriptions, and close the connections to the broker. See `Connection.close`."""
        if self._is_inherited:
            return
        for change_queue in self._subscription_change_queues:
            change_queue.mark_ended()
        for subscriber in self._subscribers_by_url.values():
            await subscriber.close()
        try:
            await self._update_sender.close()
        finally:
            await self._driver.close()

    async def __aenter__(self) -> Self:
        self._check_process()
        self._update_sender.start()  # send the updates that an earlier run left in the outbox file
        return self

    def _open_update_outbox(self, path: str | PathLike[str] | None) -> UpdateOutbox:
        outbox = UpdateOutbox(path, self._settings.outbox_bytes)
        try:
            if len(outbox):
                outbox.rewrite_queued_update_urls(self._find_update_urls())
        except ClientError:
            outbox.close()
            raise
        return outbox

    def _find_update_urls(self) -> set[str]:
        """Return all URLs that this connection can send updates to: those of named updates, and the default one."""
        urls = set(map(self.profile.update_url, self.profile.updates))
        with suppress(ProfileError):  # each named update may have its own, without a default
            urls.add(self._request_builder.build_update("INSERT DATA {}", {}).url)
        return urls

    def _find_query_url(self) -> str:
        """Return the default URL of the query endpoint, or an empty string if the application profile has none."""
        try:
            return self._require_query_url()
        except ProfileError:
            return ""

    def _require_query_url(self) -> str:
        return self._request_builder.build_query("ASK {}", {}).url

    def _has_timeout_variable(self, update: str) -> bool:
        entry = self.profile.updates.get(update)
        return _TIMEOUT_VARIABLE.search(update if entry is None else entry.sparql) is not None

    async def _read_with_retries(self, url: str, create_flow: Callable[[str], HttpFlow[T]]) -> T:
        return await self._run_read(read_with_retries(self._settings, self._failover, url, create_flow))

    async def _run_read(self, flow: HttpFlow[T]) -> T:
        return await self._driver.run_flow(flow, self._liveness.watch_read)

    async def _apply_update(
        self, update: OperationWithEndpoint[Update], timeout_s: float | None = None
    ) -> QuadCounts | None:
        deadline = None if timeout_s is None else asyncio.get_running_loop().time() + timeout_s
        receipt = await self._update_sender.send_update_and_wait(update, deadline)
        if receipt.position is not None:
            await self._live_queries.wait_for_update(receipt.position, deadline)
        return receipt.counts

    def _use_live_query(self, query: str, values: Mapping[str, object]) -> AbstractAsyncContextManager[LiveQuery]:
        self._check_process()
        request = self._request_builder.build_subscription(query, values)
        return self._live_queries.use(self._get_or_create_subscriber(request.url), request.operation)

    def _handle_disconnect(self, error: ConnectionLost) -> object:
        self._liveness.handle_disconnect(error)
        return self._on_disconnect(error)

    def _handle_reconnect(self, _: None) -> object:
        self._liveness.retry_delay.interrupt()
        return self._on_reconnect(None)

    def _get_or_create_subscriber(self, url: str) -> AsyncSubscriber:
        if url not in self._subscribers_by_url:
            self._subscribers_by_url[url] = self._create_subscriber(
                self._failover.urls_at_all_brokers(url),
                settings=self._settings,
                authorization=self._authorization,
                patient=True,
                on_disconnect=self._handle_disconnect,
                on_reconnect=self._handle_reconnect,
            )
        return self._subscribers_by_url[url]

    async def _iter_subscription_changes(
        self, request: OperationWithEndpoint[Query], change_queue: SubscriptionChangeQueue
    ) -> AsyncGenerator[Change]:
        subscriber = self._get_or_create_subscriber(request.url)
        subscription = None
        try:
            subscription = await self._subscribe(subscriber, request.operation, change_queue)
            while (change := await change_queue.next_change()) is not None:
                yield change
                self._check_process()
        finally:
            await self._unsubscribe(subscriber, subscription, change_queue)

    async def _hold_subscription(
        self, request: OperationWithEndpoint[Query], change_queue: SubscriptionChangeQueue
    ) -> AsyncGenerator[SubscriptionChangeQueue]:
        """Yield a queue once, for another thread to read. The queue is subscribed until the generator is closed."""
        subscriber = self._get_or_create_subscriber(request.url)
        subscription = None
        try:
            subscription = await self._subscribe(subscriber, request.operation, change_queue)
            yield change_queue
        finally:
            await self._unsubscribe(subscriber, subscription, change_queue)

    async def _subscribe(
        self, subscriber: AsyncSubscriber, query: Query, change_queue: SubscriptionChangeQueue
    ) -> LiveQuery | None:
        self._subscription_change_queues.add(change_queue)
        try:
            return await subscriber.follow(query, None, change_queue)
        except ConnectionLost:
            if not change_queue.is_ended:  # otherwise the program itself closed the connection
                raise
            return None

    async def _unsubscribe(
        self, subscriber: AsyncSubscriber, subscription: LiveQuery | None, change_queue: SubscriptionChangeQueue
    ) -> None:
        self._subscription_change_queues.discard(change_queue)
        if subscription is not None and not self._is_inherited:
            with suppress(ConnectionLost):
                await subscriber.unsubscribe(subscription, wait=False)


def create_profile_for_url(url: str) -> Profile:
    """Return an application profile that holds only the endpoints of the broker at `url`.

    Raise `ValueError` if the URL is invalid.
    """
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


def load_profile_for_local_broker(path: str | Path, port: int) -> Profile:
    """Load an application profile, with a broker on this machine in place of the one that the file names."""
    local_endpoints = {
        "host": "127.0.0.1",
        "sparql11protocol": {
            "protocol": "http",
            "host": "127.0.0.1",
            "port": port,
            "query": {"path": "/query"},
            "update": {"path": "/update"},
        },
        "sparql11seprotocol": {
            "protocol": "ws",
            "host": "127.0.0.1",
            "availableProtocols": {"ws": {"port": port, "path": "/subscribe"}},
        },
    }
    original = Profile.load(path)
    # An operation can have its own endpoint, which must be replaced too.
    entries = {
        "queries": dict.fromkeys(original.queries, local_endpoints),
        "updates": dict.fromkeys(original.updates, local_endpoints),
    }
    return Profile.load(path, overrides={**local_endpoints, **entries, "oauth.enable": False})
