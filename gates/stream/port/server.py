"""The server of the stream port: it authorizes requests, routes them, and manages consumers.

It serves any `Feed`, whether a stream of this process or a worker's copy, and runs entirely on the event loop.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable, Mapping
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
from triplewire.broker.security.authority import Authenticator, authenticate
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.broker.wire.positions import parse_position
from triplewire.gates.event_source import EVENT_STREAM_MEDIA_TYPE, encode_retry_delay, should_event_source_retry
from triplewire.gates.http.request import ClientDisconnected
from triplewire.gates.origins import OriginPolicy
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import LocalQuotaAccounts, QuotaAccounts, StreamQuotaReservation
from triplewire.gates.stream.entry import StreamEntryBatch
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.filters import FILTER_PARAMETER_NAMES
from triplewire.gates.stream.filters.views import FilteredFeed
from triplewire.gates.stream.requests import (
    ALLOWED_METHODS_BY_ENDPOINT,
    ReplayParameters,
    RequestTarget,
    StreamingBody,
    StreamRequest,
)
from triplewire.gates.stream.responses import (
    add_exposed_headers,
    build_error_response,
    build_preflight_response,
    build_response,
)

from .connections import ConnectionRegistry, bind_sockets
from .consumer_registry import ConsumerRegistry, ConsumerTokenExpiryMonitor
from .delivery_mode import DeliveryMode, build_response_head, choose_delivery_mode
from .notices import (
    build_duplicate_notices,
    build_history_notices,
    build_position_notices,
    encode_opening_event,
)
from .polls import build_poll_response, find_position_after_poll
from .protocol import StreamPortConnection
from .publishing import PublishHandler, RequestBodyQuotaMeter
from .resuming import add_time_away, decide_resumption, find_start_position, wait_for_relayed_event

# Returns the filtered view of a feed for a URL's filter parameters.
FilteredFeedLookup: TypeAlias = Callable[[Feed, tuple[tuple[str, str], ...]], Feed]
# Returns the body and media type of the list of streams, given Host, scheme, Accept and the client's access.
RenderStreamListCallback: TypeAlias = Callable[[str, str, str, Access], tuple[bytes, str]]

log = logging.getLogger("triplewire.gates.stream")

LISTEN_BACKLOG = 4096
_TIMEOUT_CHECK_INTERVAL_S = 1.0
_SHUTDOWN_GRACE_S = 2.0  # for consumers to read the end of their response
_READ_ENDPOINTS = frozenset({"stream", "compressed", "priority", "long-polling"})
# Applies unless the poll sets its own limit. The next poll returns the remaining events.
_MAX_EVENTS_PER_POLL = 2048
_PUBLISH_PATH_SUFFIXES = ("/publish", "/publish-cont")


class StreamServer:
    """HTTP server for publishing and consuming streams. `feeds` is read on every request, so it may change."""

    def __init__(
        self,
        feeds: Mapping[str, Feed],
        authenticator: Authenticator,
        limits: LimitsConfig,
        config: StreamGateConfig,
        *,
        get_filtered_feed: FilteredFeedLookup | None = None,
        render_stream_list: RenderStreamListCallback | None = None,
        accounts: QuotaAccounts | None = None,
        origin_policy: OriginPolicy | None = None,
    ) -> None:
        """Create the server. Without `accounts`, it enforces the quotas of `limits` for this port alone."""
        self.config = config
        self._feeds = feeds
        self._authenticator = authenticator
        self._origin_policy = origin_policy
        self._get_filtered_feed = get_filtered_feed
        self._render_stream_list = render_stream_list
        self._quota_accounts = accounts or LocalQuotaAccounts(Quotas(limits), limits)
        self._publish_handler = PublishHandler(config, limits)
        self._connections = ConnectionRegistry(limits, self._quota_accounts)
        self._listening_servers: list[asyncio.Server] = []
        self._timeout_check_timer: asyncio.TimerHandle | None = None
        self._token_expiry_monitor = ConsumerTokenExpiryMonitor(authenticator)
        self._consumers = ConsumerRegistry(config, self._token_expiry_monitor)
        self._remove_rights_change_listener: Callable[[], None] | None = None
        self._token_revalidation_task: asyncio.Task[None] | None = None
        self._is_closing = False

    @property
    def consumer_count(self) -> int:
        """The number of connected consumers."""
        return self._consumers.consumer_count

    @property
    def rejected_client_count(self) -> int:
        """The number of connections and consumers that were rejected because of a limit."""
        return self._connections.rejected_connection_count + self._consumers.rejected_consumer_count

    @property
    def slow_consumer_skip_count(self) -> int:
        """The number of times that a batch of events was not written to a consumer because it read too slowly."""
        return self._consumers.slow_consumer_skip_count

    @property
    def active_format_count(self) -> int:
        """The number of combinations of stream and wire format that have consumers."""
        return self._consumers.active_format_count

    async def start(
        self, *, sockets: list[socket.socket] | None = None, tls: ssl.SSLContext | None = None
    ) -> list[int]:
        """Listen on `sockets`, by default on the configured address, and return the port numbers.

        Raises:
            OSError: An address cannot be bound.
        """
        loop = asyncio.get_running_loop()
        if sockets is None:
            sockets = bind_sockets(self.config.host, self.config.port)
        for listener in sockets:
            server = await loop.create_server(
                lambda: StreamPortConnection(self), sock=listener, backlog=LISTEN_BACKLOG, ssl=tls
            )
            self._listening_servers.append(server)
        if self._timeout_check_timer is None:  # `start` may be called again with more sockets.
            self._timeout_check_timer = loop.call_later(_TIMEOUT_CHECK_INTERVAL_S, self._enforce_timeouts)
            self._remove_rights_change_listener = self._authenticator.add_permission_change_listener(
                self._on_access_rights_changed
            )
        return [listener.getsockname()[1] for listener in sockets]

    def refuse_new_clients(self) -> None:
        """Respond to new requests with 503. A 404 would make Ztreamy's clients give up permanently."""
        self._is_closing = True
        self._publish_handler.refuse_events()

    async def close(self) -> None:
        """Stop listening and end all responses.

        Clients can reconnect later and resume after the last event they saw.
        """
        self._is_closing = True
        for listener in self._listening_servers:
            listener.close()
        if self._timeout_check_timer is not None:
            self._timeout_check_timer.cancel()
        if self._remove_rights_change_listener is not None:
            self._remove_rights_change_listener()
        if self._token_revalidation_task is not None:
            self._token_revalidation_task.cancel()
        self._consumers.end_all_responses()
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _SHUTDOWN_GRACE_S
        while self.consumer_count and loop.time() < deadline:  # noqa: ASYNC110 - bounded, and only at shutdown
            await asyncio.sleep(0.01)
        self._consumers.abort_all_connections()
        self._connections.abort_all()
        await asyncio.sleep(0)

    @staticmethod
    def monotonic_time_s() -> float:
        """Return the event loop's monotonic time in seconds."""
        return asyncio.get_running_loop().time()

    def register_connection(self, connection: StreamPortConnection) -> None:
        """Register a new connection.

        Raises:
            Overloaded: There are too many connections.
        """
        self._connections.add(connection)

    def unregister_connection(self, connection: StreamPortConnection) -> None:
        """Unregister a connection that has closed or has become a consumer."""
        self._connections.remove(connection)

    async def serve_request(
        self, connection: StreamPortConnection, request: StreamRequest, body: StreamingBody
    ) -> None:
        """Send the response or error response to one request, or start streaming events over its connection."""
        try:
            self._check_origin(connection, request)
            response = await self._route_request(connection, request, body)
        except ClientDisconnected:
            connection.abort()
            return
        except BrokerError as error:
            response = self._build_error_response(connection, request, error)
        except Exception:
            log.exception("%s %s failed", request.method, request.path)
            response = self._build_error_response(
                connection, request, EngineError("internal error; see the broker's log for details")
            )
        if response is not None:
            connection.send_response(response)

    def _check_origin(self, connection: StreamPortConnection, request: StreamRequest) -> None:
        if self._origin_policy is None:
            return
        local_address = connection.transport.get_extra_info("sockname")
        if error := self._origin_policy.find_refusal(request.headers, local_address):
            raise error

    def _build_error_response(
        self, connection: StreamPortConnection, request: StreamRequest, error: BrokerError
    ) -> bytes:
        log.info(
            "%s %s %d %s",
            request.method,
            request.path,
            error.status,
            error.description,
            extra=FAILED_REQUEST_LOG_EXTRA,
        )
        metrics.count_error_response("stream", error.status)
        if should_event_source_retry(error, request.method, request.headers):
            headers = [("Cache-Control", "no-store")]
            return build_response(
                200, encode_retry_delay(), EVENT_STREAM_MEDIA_TYPE, headers, keep_alive=connection.can_keep_alive
            )
        response = build_error_response(
            error,
            keep_alive=connection.can_keep_alive,
            head_only=request.method == "HEAD",
            publishing=request.path.endswith(_PUBLISH_PATH_SUFFIXES),
        )
        if request.is_websocket and request.headers.get("sec-websocket-version") != "13":
            return add_exposed_headers(response, [("Sec-WebSocket-Version", "13")])  # RFC 6455, 4.4
        return response

    async def _route_request(
        self, connection: StreamPortConnection, request: StreamRequest, body: StreamingBody
    ) -> bytes | None:
        """Authorize a request, pass it to its endpoint's handler, and return the encoded response.

        Return None if the response is streamed, or is a long poll that has to wait.
        """
        # Only the request shows whether the client is an EventSource, so its connection is not refused earlier.
        if self._is_closing:
            raise ShuttingDown("the broker is shutting down")
        if connection.quota_reservation is not None:
            await connection.quota_reservation.wait_acquired()
        await self._charge_request_to_quota("", connection.client_address)
        if request.path in {"/streams", "/streams/"} and self._render_stream_list is not None:
            return await self._list_streams(self._render_stream_list, connection, request)
        target = request.parse_stream_and_endpoint()
        allowed_methods = ALLOWED_METHODS_BY_ENDPOINT[target.endpoint]
        if request.method == "OPTIONS":
            return build_preflight_response(allowed_methods, keep_alive=connection.can_keep_alive)
        if request.method not in allowed_methods:
            raise MethodNotAllowed(f"{request.method} is not allowed for this path", allowed_methods=allowed_methods)
        access = await self._authenticate(request)
        request.check_parameters(FILTER_PARAMETER_NAMES)
        if target.endpoint in _READ_ENDPOINTS:
            return await self._handle_stream_read_request(connection, request, access)
        feed = self._feed_for_publishing(access, target)
        meter = RequestBodyQuotaMeter(self._quota_accounts, access.client_id, connection, body)
        try:
            if target.endpoint == "publish":
                dropped_count = await self._publish_handler.publish(feed, request, body, access.client_id)
            else:
                dropped_count = await self._publish_handler.publish_continuously(
                    feed, request, body, access.client_id, meter.charge_and_throttle
                )
        finally:
            meter.charge_remaining_bytes()
        notices = build_duplicate_notices(dropped_count)
        return add_exposed_headers(build_response(200, keep_alive=connection.can_keep_alive), notices)

    async def _authenticate(self, request: StreamRequest) -> Access:
        access = await authenticate(self._authenticator, request.bearer_token())
        await self._charge_request_to_quota(access.client_id, None)
        return access

    async def _charge_request_to_quota(self, client: str, address: str | None) -> None:
        """Count one request against the quotas, or raise `TooManyRequests`."""
        pending = self._quota_accounts.charge_request(client, address)
        if pending is not None:
            await pending

    def _check_may_consume(self, access: Access, stream_name: str) -> None:
        if not access.rights.may_consume(stream_name):
            raise Forbidden(f"the token does not allow reading {stream_name}")
        feed = self._feeds.get(stream_name)
        if feed is not None and not access.rights.may_consume(stream_name, feed.source_graphs):
            raise Forbidden(
                f"{stream_name} carries data of graphs that this client may not read, and its permissions do not list "
                "the stream under `follow`"
            )

    def _feed_for_reading(self, request: StreamRequest, access: Access) -> Feed:
        """Return the feed that a request reads, with the request's filter applied."""
        feed = self._find_feed(request.parse_stream_and_endpoint())
        self._check_may_consume(access, feed.name)  # another stream may have got the name while the request waited
        filter_parameters = request.filter_parameters()
        if feed.is_cut_off_from_relays:
            raise Overloaded(f"the other relays of the stream {feed.name:.100} are unreachable")
        return (
            self._get_filtered_feed(feed, filter_parameters)
            if filter_parameters and self._get_filtered_feed is not None
            else feed
        )

    def _feed_for_publishing(self, access: Access, target: RequestTarget) -> Feed:
        access.require_scope(Scope.PUBLISH)
        if not access.rights.may_publish(target.stream_name):
            raise Forbidden(f"the token does not allow publishing to {target.stream_name}")
        return self._find_feed(target)

    def _find_feed(self, target: RequestTarget) -> Feed:
        if self._is_closing:
            raise ShuttingDown("the broker is shutting down")
        feed = self._feeds.get(target.stream_name)
        if feed is None or feed.closed:
            raise NotFound(f"there is no stream {target.stream_name:.100}")
        return feed

    async def _handle_stream_read_request(
        self, connection: StreamPortConnection, request: StreamRequest, access: Access
    ) -> bytes | None:
        target = request.parse_stream_and_endpoint()
        access.require_scope(Scope.SUBSCRIBE)
        self._check_may_consume(access, target.stream_name)
        if target.endpoint == "long-polling" and not request.is_websocket:
            feed, requested = await self._prepare_feed(request, access, is_poll=True)
            return self._handle_long_poll(connection, request, feed, requested)
        mode = choose_delivery_mode(request)
        if request.method == "HEAD":
            feed = self._feed_for_reading(request, access)
            replay, has_gap = decide_resumption(feed, request.replay_parameters())
            notices = build_history_notices(feed, has_gap=has_gap)
            return add_exposed_headers(build_response_head(mode, feed, replay), notices)
        client = access.client_id
        address = connection.client_address
        if not self._quota_accounts.has_limits_for(client, address):
            await self._start_consumer(connection, request, access, mode)
            return None
        quota_slot = StreamQuotaReservation(self._quota_accounts, ("subscriptions", client, address))
        try:
            await quota_slot.wait_acquired()
            await self._start_consumer(connection, request, access, mode, quota_slot)
        except BaseException:
            quota_slot.release()
            raise
        return None

    async def _prepare_feed(
        self, request: StreamRequest, access: Access, *, is_poll: bool
    ) -> tuple[Feed, ReplayParameters]:
        """Return the feed that a request reads, and the past events that it asks for.

        This first filters the past events that cannot be sent bit by bit, and may wait for other relays.
        The caller must use the feed at once, because a filtered view without consumers can be evicted.
        """
        stream = self._find_feed(request.parse_stream_and_endpoint())
        requested, received_at = request.replay_parameters(), stream.history.clock()
        if stream.config.overlay and not stream.is_cut_off_from_relays:
            await wait_for_relayed_event(stream, requested)
        feed = self._feed_for_reading(request, access)
        if request.wants_initial_results and _needs_initial_results(feed, requested):
            results = await feed.read_initial_results()
            if self._feed_for_reading(request, access) is not feed:
                raise Overloaded(f"the stream {feed.name:.100} has just been replaced")
            return feed, ReplayParameters(None, None, initial_results=results)
        if isinstance(feed, FilteredFeed):
            replay, _ = decide_resumption(feed, add_time_away(requested, stream.history.clock() - received_at))
            if is_poll or replay.max_past_events is not None:
                await feed.complete_replay(replay)
        return feed, add_time_away(requested, stream.history.clock() - received_at)

    async def _start_consumer(
        self,
        connection: StreamPortConnection,
        request: StreamRequest,
        access: Access,
        mode: DeliveryMode,
        *quota_slots: StreamQuotaReservation,
    ) -> None:
        feed, requested = await self._prepare_feed(request, access, is_poll=False)
        replay, has_gap = decide_resumption(feed, requested)
        target = request.parse_stream_and_endpoint()
        if connection.is_disconnected:
            raise ClientDisconnected
        self._consumers.check_consumer_limit()
        unbatched = target.endpoint == "priority"
        notices = build_history_notices(feed, has_gap=has_gap)
        position = ""
        # A consumer that loses its connection before the initial results must not resume after them.
        if replay.initial_results is None and (has_gap or replay.last_seen_event_id is None):
            position = find_start_position(feed, replay, unbatched=unbatched)
        notices += build_position_notices(position)
        preamble = add_exposed_headers(build_response_head(mode, feed, replay), notices)
        preamble += encode_opening_event(feed, request, mode.response_encoding, position, has_gap=has_gap)
        mode = mode._replace(response_head=preamble)
        consumer = self._consumers.add_consumer(
            connection, feed, mode, replay, unbatched=unbatched, quota_slots=quota_slots
        )
        self._token_expiry_monitor.track_consumer(
            consumer, request.bearer_token(), access, feed.name, feed.source_graphs
        )

    def _handle_long_poll(
        self, connection: StreamPortConnection, request: StreamRequest, feed: Feed, requested: ReplayParameters
    ) -> bytes | None:
        replay, has_gap = decide_resumption(feed, requested)
        batch = feed.history.select_events_to_replay(
            replay.last_seen_event_id,
            replay.max_past_events,
            overlap_s=replay.replay_before_last_seen_s or 0.0,
            away_s=replay.last_seen_max_age_s,
            max_events=_MAX_EVENTS_PER_POLL if replay.max_past_events is None else None,
        )
        if replay.initial_results is not None:
            batch = StreamEntryBatch(feed.name, (replay.initial_results,))
        notices = build_history_notices(feed, has_gap=has_gap)
        seen_number = 0 if replay.last_seen_event_id is None else feed.history.last_event_number
        # Ztreamy's clients would repeat the same ID at once, but a client that has sent a position takes the next one.
        is_gap_urgent = has_gap and (request.wants_gap_event or parse_position(requested.last_seen_event_id or ""))
        json, gzip = request.accepts_json, request.accepts_gzip
        if len(batch) or is_gap_urgent or request.is_non_blocking_poll or request.method == "HEAD" or self._is_closing:
            feed.adjust_consumer_count(1)  # Keep the stream subscribed: the client will poll again soon.
            feed.adjust_consumer_count(-1)
            response = build_poll_response(
                batch,
                json=json,
                gzip=gzip,
                keep_alive=connection.can_keep_alive,
                head_only=request.method == "HEAD",
                position=find_position_after_poll(feed, batch, seen_number),
            )
            return add_exposed_headers(response, notices)
        if connection.is_disconnected:
            raise ClientDisconnected
        self._consumers.add_long_poll(
            connection, feed, self.monotonic_time_s(), json=json, gzip=gzip, notices=notices, seen_number=seen_number
        )
        return None

    async def _list_streams(
        self, directory: RenderStreamListCallback, connection: StreamPortConnection, request: StreamRequest
    ) -> bytes:
        if request.method not in {"GET", "HEAD"}:
            raise MethodNotAllowed("the list of streams is read-only", allowed_methods=("GET", "HEAD"))
        scheme = "http" if connection.transport.get_extra_info("sslcontext") is None else "https"
        access = await self._authenticate(request)
        access.require_scope(Scope.SUBSCRIBE)
        host = request.headers.get("host", "")
        accept = request.headers.get("accept", "")
        body, media_type = directory(host, scheme, accept, access)
        headers = [("Cache-Control", "no-cache")]
        head_only = request.method == "HEAD"
        return build_response(
            200, body, media_type, headers, vary=("Accept",), keep_alive=connection.can_keep_alive, head_only=head_only
        )

    def _on_access_rights_changed(self) -> None:
        self._consumers.expire_long_polls(self.monotonic_time_s())  # the clients poll again, with their new rights
        if len(self._token_expiry_monitor):
            self._token_revalidation_task = asyncio.get_running_loop().create_task(
                self._token_expiry_monitor.revalidate_tokens()
            )

    def _enforce_timeouts(self) -> None:
        """Enforce connection deadlines, token expiry and long-poll timeouts, and schedule the next check.

        Also end the responses for streams whose other relays are unreachable.
        """
        now = self.monotonic_time_s()
        self._timeout_check_timer = asyncio.get_running_loop().call_later(
            _TIMEOUT_CHECK_INTERVAL_S, self._enforce_timeouts
        )
        self._connections.abort_connections_past_deadline(now)
        self._token_expiry_monitor.disconnect_expired_consumers()
        self._consumers.expire_long_polls(now - self.config.poll_s)
        if any(feed.is_cut_off_from_relays for feed in self._feeds.values()):
            self._consumers.end_responses_of_cut_off_streams()


def _needs_initial_results(feed: Feed, requested: ReplayParameters) -> bool:
    """Check whether a consumer is new, or may have missed events."""
    return requested.last_seen_event_id is None or decide_resumption(feed, requested).has_gap
