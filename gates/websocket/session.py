"""One client's session of the Secure Event Protocol, independent of the transport.

Messages are started in the order of their arrival; a slow one holds up the next for about a second. On a connection
with steps, the next message does not wait for a subscribe's results, because it may be the one that cancels them. All
output except the reply to a ping goes through the send queue, so the client receives everything in the order in which
the core produced it.

If security is enabled, each message carries its own token and is executed for that token's client. A message
without one gets the token of the handshake. If that has none either, the message is an anonymous caller's. Cancel and
sync requests need no token.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    BrokerError,
    HistoryNotLive,
    Overloaded,
    RequestError,
    ShuttingDown,
    SubscribeCancelled,
)
from triplewire.broker.model import Failure, Query, SubscribeRequest, SubscriberId, UnsubscribeRequest
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.authority import Authority, authenticate
from triplewire.broker.sparql.sort_columns import MAX_SHORT_QUERY_CHARS, SortColumnRewriter
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.broker.wire.subscribe import (
    AuthorizedMessage,
    CancelMessage,
    ClientMessage,
    InvalidClientMessageError,
    RenewTokenMessage,
    SubscribeMessage,
    SyncMessage,
    TokenRenewedMessage,
    UnsubscribeMessage,
    decode_client_message,
)
from triplewire.gates.anonymous import refuse_anonymous_remote_access
from triplewire.gates.quotas import ConnectionQuotaUsage, Quotas
from triplewire.gates.subscribers.leases import create_send_queue

from .debounce import SubscribeDebouncer
from .handshake_token import HandshakeToken
from .sync import ReplicationBarrier, SyncResponder

log = logging.getLogger("triplewire.gates.websocket")

_MAX_LOGGED_QUERY_CHARS = 75  # characters of a query in the log

_UNSUBSCRIBE_RETRY_DELAY_S = 0.25
# Further subscribe requests of a connection with steps wait for each other, so that they cannot fill the write queue.
_MAX_CONCURRENT_SUBSCRIBES = 16


class _CancellableSubscribe(NamedTuple):
    request: SubscribeRequest
    requested_at: float
    cancellation: asyncio.Event


class WebSocketSession:
    """The state of one WebSocket client, which executes its messages.

    The session registers with the scheduler when created, and unregisters when closed.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        limits: LimitsConfig,
        authority: Authority,
        quotas: Quotas,
        renew_s: float,
        *,
        address: str | None = None,
        admits_anonymous: bool = False,
        path_error: str | None = None,
        handshake_token: HandshakeToken | None = None,
        sort_columns: SortColumnRewriter | None = None,
        barrier: ReplicationBarrier | None = None,
    ) -> None:
        """Register the subscriber with the scheduler.

        Args:
            scheduler: Executes subscribe and unsubscribe requests.
            limits: The limits on the send queue.
            authority: Validates tokens.
            quotas: The limits for each client and address.
            renew_s: How long a subscription waits for a new token after its token has expired.
            address: The client's IP address.
            admits_anonymous: Whether a message without a token gets the rights of anonymous callers, if there are any.
            path_error: If given, every message is answered with a `wrong_path` error that has this description.
            handshake_token: Authenticates the messages that have no token.
            sort_columns: Rewrites the queries for which the client wants sort keys.
            barrier: Delays sync requests and reports lag, if this broker replicates another.

        Raises:
            BrokerError: There are too many connections, or the broker is shutting down.
        """
        self._scheduler = scheduler
        self._limits = limits
        self._authority = authority
        self._address = address
        self._admits_anonymous = admits_anonymous
        self._path_error = path_error
        self._handshake_token = handshake_token
        self._sort_columns = sort_columns or SortColumnRewriter()
        self._debouncer = SubscribeDebouncer()
        self._running_subscribes: dict[asyncio.Task[None], _CancellableSubscribe] = {}
        self._unsubscriber = BackgroundUnsubscriber(scheduler)
        self._quota_usage = ConnectionQuotaUsage(quotas, address)
        self.is_authenticated = False  # whether the client has sent a valid token, or needs none
        self.client_id = ""  # the client ID in the most recent token
        self.send_queue, self._token_expiry_guard = create_send_queue(
            authority, limits, renew_s, self._unsubscriber.queue_unsubscribes
        )
        self.send_queue.fail_subscription = self._unsubscriber.fail_subscription
        self._sync_responder = SyncResponder(barrier, self.send_queue.confirm_sync)
        self._barrier = barrier
        self._reports_lag = False
        self._unauthenticated_sync: SyncMessage | None = None
        if self._token_expiry_guard is not None:
            self._token_expiry_guard.on_subscription_end = self._quota_usage.release_subscription
        else:
            self.send_queue.on_subscription_failed = partial(self._quota_usage.release_subscription, "")
        try:
            self.subscriber_id = self._unsubscriber.subscriber_id = scheduler.add_subscriber(
                self._token_expiry_guard or self.send_queue
            )
        except BrokerError:
            self._quota_usage.close()
            raise

    async def handle_client_message(self, message: str | bytes) -> None:
        """Execute a client's message. If it fails, queue an error in reply."""
        if self._path_error is not None:
            self._send_error("wrong_path", 404, self._path_error, _extract_subscription_alias(message))
            return
        if isinstance(message, bytes):
            self._send_error("JsonParseException", 400, "messages must be text frames; this one is binary", None)
            return
        try:
            request = decode_client_message(message)
        except InvalidClientMessageError as error:
            self._send_error(error.code, 400, str(error), error.alias)
            return
        log.debug("< %d %s", self.subscriber_id, _format_request_for_log(request))
        if isinstance(request, CancelMessage):
            self._cancel_subscribe(request.alias)
        elif isinstance(request, SyncMessage):
            self._sync(request)
        else:
            try:
                await self._execute_request(request, len(message))
            except BrokerError as error:
                self._send_refusal(error, request.alias)

    def close(self, *, lost: bool = False) -> None:
        """End the session and its subscriptions. If the connection was `lost`, the client may still resume them."""
        self._scheduler.remove_subscriber(self.subscriber_id, lost=lost)
        self._unsubscriber.close()
        self._sync_responder.close()
        if self._barrier is not None:
            self._barrier.lag_monitor.remove(self.send_queue)
        for task in self._running_subscribes:
            task.cancel()
        self._quota_usage.close()
        if self._token_expiry_guard is not None:
            self._token_expiry_guard.close()
        self.send_queue.finish()

    async def _execute_request(self, request: AuthorizedMessage, size: int) -> None:
        if isinstance(request, SubscribeMessage) and request.wants_steps:
            self.send_queue.enable_steps()
            self._reports_lag |= request.wants_lag and self._barrier is not None
        access = await self._authenticate(request)
        self.is_authenticated |= not access.is_anonymous
        self.client_id = access.client_id
        self._quota_usage.count_message(access.client_id, size)
        self.is_authenticated = True  # an anonymous caller may keep its connection only within the quotas
        access.require_scope(Scope.SUBSCRIBE)
        self._start_lag_reports()
        match request:
            case SubscribeMessage():
                await self._subscribe(request, access)
            case UnsubscribeMessage():
                await self._unsubscribe(request, access)
            case RenewTokenMessage():
                self.send_queue.put_status_message(
                    TokenRenewedMessage(_seconds_until_token_expiry(access), request.alias)
                )
                if self._token_expiry_guard is not None:
                    self._token_expiry_guard.renew_client_token(access, is_explicit=True)

    async def _authenticate(self, request: AuthorizedMessage) -> Access:
        if not request.authorization and self._handshake_token is not None:
            return await self._handshake_token.authenticate()
        if request.authorization is None and self._admits_anonymous and not isinstance(request, RenewTokenMessage):
            access = self._authority.get_anonymous_access(self._address)
            if access is not None and Scope.SUBSCRIBE in access.scopes:
                return access
        return await authenticate(self._authority, request.authorization)

    async def _subscribe(self, request: SubscribeMessage, access: Access) -> None:
        query = request.query
        await refuse_anonymous_remote_access(query.sparql, access, self._scheduler.sparql_config)
        warning = await self._scheduler.mistake_checker.check(query.sparql, update=False)
        if access.rights.readable_graphs is not None:
            query = replace(query, readable_graphs=access.rights.readable_graphs)
        if request.wants_order:
            query = await self._add_sort_columns(query)
        on_start = None
        if self._token_expiry_guard is not None:
            self._token_expiry_guard.end_expired_duplicate_subscription(access, request.alias, request.query)
            self._token_expiry_guard.renew_client_token(access)
            on_start = partial(self._token_expiry_guard.track_subscription, access, request.alias, request.query)
        resumable = request.is_resumable and self._limits.resume_s > 0
        subscribe = SubscribeRequest(
            query,
            subscriber=self.subscriber_id,
            alias=request.alias,
            resumable=resumable,
            resume_point=request.resume_point,
            client_id=access.client_id,
            on_start=on_start,
            warning=warning,
        )
        self._quota_usage.acquire_subscription(access.client_id)
        if self.send_queue.has_steps:
            await self._start_cancellable_subscribe(subscribe)
        else:
            await self._run_subscribe(subscribe)

    async def _add_sort_columns(self, query: Query) -> Query:
        if len(query.sparql) <= MAX_SHORT_QUERY_CHARS:
            return self._sort_columns.rewrite(query)
        return await asyncio.to_thread(self._sort_columns.rewrite, query)

    async def _start_cancellable_subscribe(self, request: SubscribeRequest) -> None:
        cancellation = asyncio.Event()
        request = replace(request, reports_lag=True, is_abandoned=cancellation.is_set)
        subscribe = _CancellableSubscribe(request, time.monotonic(), cancellation)
        task = asyncio.create_task(self._debounce_and_run(subscribe))
        self._running_subscribes[task] = subscribe
        task.add_done_callback(self._running_subscribes.pop)
        if len(self._running_subscribes) >= _MAX_CONCURRENT_SUBSCRIBES or self._scheduler.is_write_queue_half_full:
            await task

    async def _debounce_and_run(self, subscribe: _CancellableSubscribe) -> None:
        if delay_s := self._debouncer.choose_delay_s(subscribe.request.query, subscribe.requested_at):
            with suppress(TimeoutError):
                async with asyncio.timeout(delay_s):
                    await subscribe.cancellation.wait()
        await self._run_subscribe(subscribe.request)

    async def _run_subscribe(self, request: SubscribeRequest) -> None:
        """Wait until the response to a subscribe request is in the send queue."""
        try:
            await self._scheduler.submit(request)
        except BrokerError as error:
            original_sparql = request.query.original_sparql
            if original_sparql and error.status == RequestError.status:
                # An error must describe the client's own text, and asking for keys must not get a query refused.
                query = replace(request.query, sparql=original_sparql, original_sparql="")
                await self._run_subscribe(replace(request, query=query))
                return
            self._quota_usage.release_subscription(request.client_id)
            self._send_refusal(error, request.alias)

    def _cancel_subscribe(self, alias: str) -> None:
        for request, requested_at, cancellation in self._running_subscribes.values():
            if request.alias == alias and not cancellation.is_set():
                cancellation.set()
                self._debouncer.record_cancellation(request.query, requested_at, time.monotonic())
                self._scheduler.drop_cancelled_subscribes()

    def _sync(self, request: SyncMessage) -> None:
        self.send_queue.enable_steps()
        if self.is_authenticated:
            self._unauthenticated_sync = None
            self._sync_responder.receive(request)
        elif self._reports_lag:  # a confirmation would vouch for the subscriptions that follow the next token
            self._unauthenticated_sync = request
        else:  # the client has no subscriptions, and may not cause requests to the leader
            self.send_queue.confirm_sync(request.sync_id)

    def _start_lag_reports(self) -> None:
        """Compare this broker with its leader for a client that has asked, now that the client is authenticated."""
        if self._reports_lag and self._barrier is not None:
            self._barrier.lag_monitor.add(self.send_queue)
        if self._unauthenticated_sync is not None:
            self._sync_responder.receive(self._unauthenticated_sync)
            self._unauthenticated_sync = None

    async def _unsubscribe(self, request: UnsubscribeMessage, access: Access) -> None:
        if self._token_expiry_guard is not None:
            self._token_expiry_guard.renew_client_token(access)
            self._token_expiry_guard.check_subscription_owner(request.spuid, access)
        await self._scheduler.submit(UnsubscribeRequest(request.spuid, self.subscriber_id))
        # With a guard, the leases release the quota when the subscription ends.
        if self._token_expiry_guard is None:
            self._quota_usage.release_subscription(access.client_id)

    def _send_refusal(self, error: BrokerError, alias: str | None) -> None:
        # These errors are not logged or counted as failures. HistoryNotLive is expected, because a dashboard tries to
        # subscribe to each of its queries, and falls back to polling for those that read a history.
        if isinstance(error, SubscribeCancelled | HistoryNotLive):
            self.send_queue.put(Failure(error.code, error.status, error.description, alias))
            return
        # SEPA's engine sends 500 here for too_many_requests. Its Java client retries 404 and 408 as timeouts.
        status = 500 if isinstance(error, Overloaded) else error.status
        self._send_error(error.code, status, error.description, alias)

    def _send_error(self, code: str, status: int, description: str, alias: str | None) -> None:
        log.info(
            "request of subscriber %d failed: %s: %.200s",
            self.subscriber_id,
            code,
            description,
            extra=FAILED_REQUEST_LOG_EXTRA,
        )
        metrics.count_error_response("websocket", status)
        self.send_queue.put(Failure(code, status, description, alias))


class BackgroundUnsubscriber:
    """A task that ends subscriptions without the client asking, for example after its token has expired.

    It retries while the scheduler is overloaded.
    """

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._queued_subscription_ids: deque[str] = deque()
        self._task: asyncio.Task[None] | None = None
        self.subscriber_id: SubscriberId = 0

    def queue_unsubscribes(self, spuids: Iterable[str]) -> None:
        """Queue the subscriptions with these IDs for unsubscribing."""
        self._queued_subscription_ids.extend(spuids)
        if self._queued_subscription_ids and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._unsubscribe_queued())

    def close(self) -> None:
        """Stop unsubscribing, because closing the connection ends all its subscriptions."""
        self._queued_subscription_ids.clear()
        if self._task is not None:
            self._task.cancel()

    async def fail_subscription(self, failure: Failure) -> None:
        """End the subscription that `failure` names, and wait until the core has done so."""
        assert failure.spuid is not None
        await self._unsubscribe(UnsubscribeRequest(failure.spuid, self.subscriber_id, failure))

    async def _unsubscribe_queued(self) -> None:
        while self._queued_subscription_ids:
            await self._unsubscribe(UnsubscribeRequest(self._queued_subscription_ids.popleft(), self.subscriber_id))

    async def _unsubscribe(self, request: UnsubscribeRequest) -> None:
        while True:
            try:
                await self._scheduler.submit(request)
            except ShuttingDown:
                self._queued_subscription_ids.clear()
            except Overloaded:
                await asyncio.sleep(_UNSUBSCRIBE_RETRY_DELAY_S)
                continue
            except BrokerError as error:  # the core has already ended the subscription
                log.debug("= %d %s", self.subscriber_id, error.description)
            return


def _format_request_for_log(request: ClientMessage) -> str:
    """Describe a client's message for the log, without its token."""
    match request:
        case SubscribeMessage():
            return f"subscribe {request.alias!r:.40} {request.query.sparql[:_MAX_LOGGED_QUERY_CHARS]!r}"
        case UnsubscribeMessage():
            return f"unsubscribe {request.spuid!r:.75}"
        case RenewTokenMessage():
            return "renew"
        case CancelMessage():
            return f"cancel {request.alias!r:.40}"
        case SyncMessage():
            return "sync"


def _seconds_until_token_expiry(access: Access) -> int | None:
    return None if access.expires_at == math.inf else max(0, int(access.expires_at - time.time()))


def _extract_subscription_alias(message: str | bytes) -> str | None:
    """Return the client's own name (alias) for the subscription in a message, to include in an error reply."""
    try:
        request = decode_client_message(message) if isinstance(message, str) else None
    except InvalidClientMessageError as error:
        return error.alias
    return None if request is None or isinstance(request, SyncMessage) else request.alias
