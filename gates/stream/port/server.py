"""The server of the stream port: it authorizes requests, routes them, and manages consumers.

It serves any `Feed`, whether a stream of this process or a worker's copy, and runs entirely on the event loop.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping
from typing import TypeAlias

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import (
    BrokerError,
    EngineError,
    Forbidden,
    MethodNotAllowed,
    NotFound,
    Overloaded,
    ShuttingDown,
)
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.authority import Judge, access_of
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.logs import FAILURE
from triplewire.gates.http.request import ClientGone
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import Accounts, Hold, OwnAccounts
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.responses import failure, preflight, whole

from .connections import Connections, listening
from .delivery_mode import DeliveryMode, head_of, opening, way_of
from .polls import polled
from .protocol import Connection
from .publishing import ByteAccount, Publishing
from .readers import Readers, TokenExpiry
from .requests import ACCESSES, Body, StreamRequest, Target

# Returns the filtered view of a feed for a URL's filter parameters.
FeedSelector: TypeAlias = Callable[[Feed, tuple[tuple[str, str], ...]], Feed]
# Prepares that view, so that the selector returns without blocking.
Prepare: TypeAlias = Callable[[Feed, tuple[tuple[str, str], ...]], Awaitable[None]]
# Returns the body and media type of the list of streams, given Host, scheme, Accept and the client's access.
Directory: TypeAlias = Callable[[str, str, str, Access], tuple[bytes, str]]

log = logging.getLogger("triplewire.gates.stream")

BACKLOG = 4096
_SWEEP_INTERVAL_S = 1.0
_GRACE_S = 2.0  # for consumers to read the end of their response
_READ_ENDPOINTS = frozenset({"stream", "compressed", "priority", "long-polling"})
# Applies unless the poll sets its own limit. The next poll returns the remaining events.
_POLLED = 2048
_PUBLISH_PATH_SUFFIXES = ("/publish", "/publish-cont")


class StreamServer:
    """HTTP server for publishing and consuming streams. `feeds` is read on every request, so it may change."""

    def __init__(  # noqa: PLR0913 - its dependencies
        self,
        feeds: Mapping[str, Feed],
        authority: Judge,
        limits: LimitsConfig,
        config: StreamGateConfig,
        *,
        select: FeedSelector | None = None,
        prepare: Prepare | None = None,
        directory: Directory | None = None,
        accounts: Accounts | None = None,
    ) -> None:
        """Create the server. Without `accounts`, it enforces the quotas of `limits` for this port alone."""
        self.config = config
        self._feeds = feeds
        self._authority = authority
        self._select = select
        self._prepare_feed = prepare
        self._directory = directory
        self._accounts = accounts or OwnAccounts(Quotas(limits), limits)
        self._publish_handler = Publishing(config, limits.bodies_bytes)
        self._connections = Connections(limits, self._accounts)
        self._listeners: list[asyncio.Server] = []
        self._sweep_timer: asyncio.TimerHandle | None = None
        self._token_expiry = TokenExpiry(authority)
        self._readers = Readers(config, self._token_expiry)
        self._remove_access_listener: Callable[[], None] | None = None
        self._revalidation_task: asyncio.Task[None] | None = None
        self._closing = False

    @property
    def consumers(self) -> int:
        """The number of connected consumers."""
        return self._readers.consumers

    @property
    def shed(self) -> int:
        """The number of connections and consumers that were rejected because of a limit."""
        return self._connections.shed + self._readers.shed

    @property
    def skipped(self) -> int:
        """The number of times that a consumer was skipped because it read too slowly."""
        return self._readers.skipped_in_all

    @property
    def lanes(self) -> int:
        """The number of combinations of stream and wire format that have consumers."""
        return self._readers.lanes

    async def start(
        self, *, sockets: list[socket.socket] | None = None, tls: ssl.SSLContext | None = None
    ) -> list[int]:
        """Listen on `sockets`, by default on the configured address, and return the port numbers.

        Raises:
            OSError: An address cannot be bound.
        """
        loop = asyncio.get_running_loop()
        if sockets is None:
            sockets = listening(self.config.host, self.config.port)
        for listener in sockets:
            server = await loop.create_server(
                lambda: Connection(self), sock=listener, backlog=BACKLOG, ssl=tls
            )
            self._listeners.append(server)
        if self._sweep_timer is None:  # `start` may be called again with more sockets.
            self._sweep_timer = loop.call_later(_SWEEP_INTERVAL_S, self._sweep)
            self._remove_access_listener = self._authority.listen(self._on_access_changed)
        return [listener.getsockname()[1] for listener in sockets]

    def refuse(self) -> None:
        """Respond to new requests with 503. A 404 would make Ztreamy's clients give up permanently."""
        self._closing = True

    async def close(self) -> None:
        """Stop listening and end all responses. Clients can reconnect with `last-seen`."""
        self._closing = True
        for listener in self._listeners:
            listener.close()
        if self._sweep_timer is not None:
            self._sweep_timer.cancel()
        if self._remove_access_listener is not None:
            self._remove_access_listener()
        if self._revalidation_task is not None:
            self._revalidation_task.cancel()
        self._readers.end()
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _GRACE_S
        while self.consumers and loop.time() < deadline:  # noqa: ASYNC110 - bounded, and only at shutdown
            await asyncio.sleep(0.01)
        self._readers.cut()
        self._connections.cut()
        await asyncio.sleep(0)

    @staticmethod
    def now() -> float:
        """Return the event loop's monotonic time in seconds."""
        return asyncio.get_running_loop().time()

    def opened(self, connection: Connection) -> None:
        """Register a new connection.

        Raises:
            Overloaded: There are too many connections, or the broker is shutting down.
        """
        self._connections.add(connection)
        if self._closing:
            raise ShuttingDown("the broker is shutting down")

    def closed(self, connection: Connection) -> None:
        """Unregister a connection that has closed or has become a consumer."""
        self._connections.remove(connection)

    async def serve(self, connection: Connection, request: StreamRequest, body: Body) -> None:
        """Handle one request, by sending a response or by turning the connection into a consumer."""
        try:
            response = await self._route_request(connection, request, body)
        except ClientGone:
            connection.cut()
            return
        except BrokerError as error:
            response = self._failed(connection, request, error)
        except Exception:
            log.exception("%s %s failed", request.method, request.path)
            response = self._failed(connection, request, EngineError("internal error; the log has more"))
        if response is not None:
            connection.answer(response)

    def _failed(self, connection: Connection, request: StreamRequest, error: BrokerError) -> bytes:
        log.info("%s %s %d %s", request.method, request.path, error.status, error.description, extra=FAILURE)
        metrics.refused("stream", error.status)
        return failure(
            error,
            keep_alive=connection.may_stay,
            head_only=request.method == "HEAD",
            publishing=request.path.endswith(_PUBLISH_PATH_SUFFIXES),
        )

    async def _route_request(
        self, connection: Connection, request: StreamRequest, body: Body
    ) -> bytes | None:
        """Handle a request and return its response, or None if the response is streamed or has to wait."""
        if connection.place is not None:
            await connection.place.sure()
        await self._charge_request("", connection.address)
        if request.path in {"/streams", "/streams/"} and self._directory is not None:
            return await self._list_streams(self._directory, connection, request)
        target = request.target()
        allowed_methods = ACCESSES[target.access]
        if request.method == "OPTIONS":
            return preflight(allowed_methods, keep_alive=connection.may_stay)
        if request.method not in allowed_methods:
            raise MethodNotAllowed(f"{request.method} is not allowed for this path", allow=allowed_methods)
        access = await self._authenticate(request)
        if target.access in _READ_ENDPOINTS:
            return await self._handle_read(connection, request, access)
        feed = self._feed_for_publishing(access, target)
        meter = ByteAccount(self._accounts, access.client, connection, body)
        try:
            if target.access == "publish":
                await self._publish_handler.publish(feed, request, body, access.client)
            else:
                await self._publish_handler.publish_on(feed, request, body, access.client, meter.came)
        finally:
            meter.settle()
        return whole(200, keep_alive=connection.may_stay)

    async def _authenticate(self, request: StreamRequest) -> Access:
        access = await access_of(self._authority, request.token())
        await self._charge_request(access.client, None)
        return access

    async def _charge_request(self, client: str, address: str | None) -> None:
        """Count one request against the quotas, or raise `TooManyRequests`."""
        pending = self._accounts.request(client, address)
        if pending is not None:
            await pending

    def _feed_for_reading(self, request: StreamRequest) -> Feed:
        """Return the feed that a request reads, with the request's filter applied."""
        feed, filter_parameters = self._feed(request.target()), request.conditions()
        if feed.absent:
            raise Overloaded(f"the other relays of the stream {feed.name:.100} are unreachable")
        return (
            self._select(feed, filter_parameters) if filter_parameters and self._select is not None else feed
        )

    def _feed_for_publishing(self, access: Access, target: Target) -> Feed:
        access.need(Scope.PUBLISH)
        if not access.rights.may_publish(target.stream):
            raise Forbidden(f"the token does not allow publishing to {target.stream}")
        return self._feed(target)

    def _feed(self, target: Target) -> Feed:
        if self._closing:
            raise ShuttingDown("the broker is shutting down")
        feed = self._feeds.get(target.stream)
        if feed is None or feed.closed:
            raise NotFound(f"there is no stream {target.stream:.100}")
        return feed

    async def _handle_read(
        self, connection: Connection, request: StreamRequest, access: Access
    ) -> bytes | None:
        target = request.target()
        access.need(Scope.SUBSCRIBE)
        if not access.rights.may_follow(target.stream):
            raise Forbidden(f"the token does not allow reading {target.stream}")
        filter_parameters = request.conditions()
        if filter_parameters and self._prepare_feed is not None:
            await self._prepare_feed(self._feed(target), filter_parameters)
        if target.access == "long-polling" and not request.websocket:
            return self._handle_long_poll(connection, request, self._feed_for_reading(request))
        mode = way_of(request)
        if request.method == "HEAD":
            return head_of(mode, self._feed_for_reading(request), request.past())
        client, address = access.client, connection.address
        if not self._accounts.counts(client, address):
            self._follow(connection, request, access, mode)
            return None
        quota_slot = Hold(self._accounts, ("subscriptions", client, address))
        try:
            await quota_slot.sure()
            self._follow(connection, request, access, mode, quota_slot)
        except BaseException:
            quota_slot.give()
            raise
        return None

    def _follow(
        self,
        connection: Connection,
        request: StreamRequest,
        access: Access,
        mode: DeliveryMode,
        *quota_slots: Hold,
    ) -> None:
        feed, replay, target = self._feed_for_reading(request), request.past(), request.target()
        if connection.lost:
            raise ClientGone
        self._readers.check()
        unbatched = target.access == "priority"
        mode = mode._replace(head=opening(mode, feed, replay, now=unbatched))
        consumer = self._readers.follow(connection, feed, mode, replay, now=unbatched, places=quota_slots)
        self._token_expiry.hold(consumer, request.token(), access, target.stream)

    def _handle_long_poll(self, connection: Connection, request: StreamRequest, feed: Feed) -> bytes | None:
        replay = request.past()
        batch = feed.history.replay(
            replay.last_seen,
            replay.limit,
            overlap_s=replay.overlap_s or 0.0,
            away_s=replay.away_s,
            most=_POLLED if replay.limit is None else None,
        )
        json, gzip = request.takes_json, request.takes_gzip
        if len(batch) or request.non_blocking or request.method == "HEAD" or self._closing:
            feed.followed(1)  # Keep the stream subscribed: the client will poll again soon.
            feed.followed(-1)
            return polled(
                batch,
                json=json,
                gzip=gzip,
                keep_alive=connection.may_stay,
                head_only=request.method == "HEAD",
                position="" if len(batch) else feed.history.sign_id(feed.sent),
            )
        if connection.lost:
            raise ClientGone
        self._readers.wait(connection, feed, self.now(), json=json, gzip=gzip)
        return None

    async def _list_streams(
        self, directory: Directory, connection: Connection, request: StreamRequest
    ) -> bytes:
        if request.method not in {"GET", "HEAD"}:
            raise MethodNotAllowed("the list of streams is read-only", allow=("GET", "HEAD"))
        scheme = "http" if connection.transport.get_extra_info("sslcontext") is None else "https"
        access = await self._authenticate(request)
        access.need(Scope.SUBSCRIBE)
        host, accept = request.headers.get("host", ""), request.headers.get("accept", "")
        body, media_type = directory(host, scheme, accept, access)
        headers = [("Vary", "Accept"), ("Cache-Control", "no-cache")]
        head_only = request.method == "HEAD"
        return whole(200, body, media_type, headers, keep_alive=connection.may_stay, head_only=head_only)

    def _on_access_changed(self) -> None:
        if len(self._token_expiry):
            self._revalidation_task = asyncio.get_running_loop().create_task(self._token_expiry.judge_again())

    def _sweep(self) -> None:
        """Enforce connection deadlines, token expiry and poll timeouts, and end the consumers of isolated streams."""
        now = self.now()
        self._sweep_timer = asyncio.get_running_loop().call_later(_SWEEP_INTERVAL_S, self._sweep)
        self._connections.expire(now)
        self._token_expiry.expire()
        self._readers.expire(now - self.config.poll_s)
        self._readers.end_absent()
