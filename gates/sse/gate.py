"""Subscriptions over server-sent events, for clients such as `curl -N` and a browser's EventSource.

The data of each event is a notification in the same format as over WebSocket, and its ID is `<spuid>#<sequence>`. A
failure before the initial results is an HTTP error, and a later failure is an event of type `error`. Comments keep
an idle connection open.

A client that reconnects with the ID of its last event, as EventSource does automatically, receives everything it
missed as one event. If that is no longer possible, it receives the initial results again.

When the token expires, the stream ends with an `error` event. The client can resume with a new token.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
from functools import partial

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import MethodNotAllowed, NotAcceptable
from triplewire.broker.model import (
    Query,
    SubscribeRequest,
    SubscriptionResumePoint,
)
from triplewire.broker.rights import Scope
from triplewire.broker.security.authority import Authority
from triplewire.broker.wire.media import accepts_media_type, names_media_type
from triplewire.gates.anonymous import refuse_anonymous_remote_access
from triplewire.gates.event_source import EVENT_STREAM_MEDIA_TYPE
from triplewire.gates.http.asgi import CHUNK_WRITER_EXTENSION, choose_authority, get_extension
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse
from triplewire.gates.http.upgrades import DROPPED_UPGRADE_MESSAGE
from triplewire.gates.sparql.query import read_query
from triplewire.gates.subscribers.connections import SubscriberConnection, SubscriberConnections
from triplewire.gates.subscribers.leases import SubscriptionTokenGuard, create_send_queue
from triplewire.gates.subscribers.send_queue import (
    BoundedSendQueue,
    ResumedOnAnotherConnection,
    SlowSubscriber,
)

from .writer import DirectEventWriter, EventWriter

log = logging.getLogger("triplewire.gates.sse")

METHODS = ("GET", "POST", "OPTIONS")
_NO_BUFFERING_HEADERS = (
    ("Cache-Control", "no-store"),
    ("X-Accel-Buffering", "no"),  # nginx would otherwise buffer the events
)


class ServerSentEventsGate:
    """The HTTP handler that subscribes a client to a query and streams the notifications as server-sent events."""

    def __init__(
        self,
        scheduler: Scheduler,
        limits: LimitsConfig,
        authority: Authority,
        heartbeat_interval_s: float,
        connections: SubscriberConnections | None = None,
    ) -> None:
        self._connections = connections or SubscriberConnections()
        self._authority = authority
        self._scheduler = scheduler
        self._limits = limits
        self._heartbeat_interval_s = heartbeat_interval_s

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Subscribe to the request's query, and send events until the client disconnects.

        Raises:
            BrokerError: The request failed before the response started.
        """
        if request.method not in METHODS:
            raise MethodNotAllowed(f"{request.method} is not allowed for a subscription", allowed_methods=METHODS)
        if request.header("sec-websocket-key") is not None:
            raise NotAcceptable(DROPPED_UPGRADE_MESSAGE)
        accept = request.header("accept") or ""
        # A bare request for the path most likely comes from a person.
        is_bare = request.method == "GET" and not request.scope["query_string"]
        is_accepted = names_media_type if is_bare else accepts_media_type
        if not is_accepted(accept, EVENT_STREAM_MEDIA_TYPE):
            raise NotAcceptable("subscribe here with a WebSocket, or with Accept: text/event-stream and ?query=...")
        request.client_access.require_scope(Scope.SUBSCRIBE)
        query = await read_query(request, other_parameters=("alias", "last-event-id"))
        with request.reserve_client_quota("subscriptions"), _reserve_anonymous_socket(request):
            await refuse_anonymous_remote_access(query.sparql, request.client_access, self._scheduler.sparql_config)
            await self._run_subscription(query, request, response)

    async def _run_subscription(self, query: Query, request: HttpRequest, response: HttpResponse) -> None:
        access = request.client_access
        warning = await self._scheduler.mistake_checker.check(query.sparql, update=False)
        authority = choose_authority(request.scope, self._authority)
        # The client cannot send a new token on this connection, so the stream ends as soon as a renewal is due.
        send_queue, leases = create_send_queue(authority, self._limits, math.inf)
        subscriber = self._scheduler.add_subscriber(leases or send_queue)
        try:
            alias = request.url_parameters().get_single("alias")
            resumable = self._limits.resume_s > 0
            resume = _parse_last_event_id(request)
            subscribe = SubscribeRequest(
                query,
                subscriber,
                alias=alias,
                resumable=resumable,
                resume_point=resume,
                client_id=access.client_id,
                on_start=None if leases is None else partial(leases.track_subscription, access, alias, query),
                warning=warning,
            )
            if not await self._await_initial_results(subscribe, request):
                return
            log.info("subscriber %d opened", subscriber)
            await response.start_streaming(200, f"{EVENT_STREAM_MEDIA_TYPE}; charset=utf-8", _NO_BUFFERING_HEADERS)
            registry_entry = SubscriberConnection(
                subscriber_id=subscriber,
                transport_name="events",
                address=request.client_address,
                send_queue=send_queue,
                get_client_id=lambda: access.client_id,
                disconnect=request.abort,
            )
            self._connections.add(registry_entry)
            try:
                await self._stream_events(request, response, send_queue, leases)
            finally:
                self._connections.remove(subscriber)
        finally:
            # HTTP has no closing handshake, so any client that disconnects may resume.
            self._scheduler.remove_subscriber(subscriber, lost=True)
            if leases is not None:
                leases.close()
            log.info("subscriber %d closed", subscriber)

    async def _await_initial_results(self, subscribe: SubscribeRequest, request: HttpRequest) -> bool:
        """Submit the subscribe request and wait for its initial results.

        Return False if the client disconnects first.
        """
        subscribe_task = asyncio.ensure_future(self._scheduler.submit(subscribe))
        disconnect_task = asyncio.create_task(request.wait_for_disconnect())
        try:
            await asyncio.wait((subscribe_task, disconnect_task), return_when=asyncio.FIRST_COMPLETED)
        finally:
            disconnect_task.cancel()
            if not subscribe_task.done():
                subscribe_task.cancel()
        if subscribe_task.cancelled() or subscribe_task.cancelling():
            return False
        subscribe_task.result()
        return True

    async def _stream_events(
        self,
        request: HttpRequest,
        response: HttpResponse,
        send_queue: BoundedSendQueue,
        leases: SubscriptionTokenGuard | None,
    ) -> None:
        writer = EventWriter(response, send_queue, leases)
        create_chunk_writer = get_extension(request.scope, CHUNK_WRITER_EXTENSION)
        direct_writer = None if create_chunk_writer is None else DirectEventWriter(writer, create_chunk_writer())
        tasks = [
            asyncio.create_task(send_queue.run_send_loop(writer.send, direct_writer)),
            asyncio.create_task(self._send_heartbeats(writer)),
            asyncio.create_task(request.wait_for_disconnect()),
        ]
        try:
            done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
        for task in done:
            error = task.exception()
            if isinstance(error, SlowSubscriber | TimeoutError):
                log.warning("closing a slow subscriber: %s", error)
                request.abort()
            elif isinstance(error, ResumedOnAnotherConnection):
                request.abort()
            elif error is not None:
                raise error
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(*pending)
        if tasks[0] in done and tasks[0].exception() is None:
            await response.end_streaming()  # the subscription has ended, or the broker is shutting down

    async def _send_heartbeats(self, writer: EventWriter) -> None:
        while True:
            await asyncio.sleep(self._heartbeat_interval_s)
            async with asyncio.timeout(self._limits.send_s):
                await writer.send_heartbeat()


def _reserve_anonymous_socket(request: HttpRequest) -> contextlib.AbstractContextManager[object]:
    """Count an anonymous caller's connection like a WebSocket. The port has already counted it for its address."""
    if request.quotas is None or not request.client_access.is_anonymous:
        return contextlib.nullcontext()
    return request.quotas.hold_resource("sockets", request.client_access.client_id, None)


def _parse_last_event_id(request: HttpRequest) -> SubscriptionResumePoint | None:
    """Return the subscription ID and sequence number in Last-Event-ID, or None if it is absent or invalid."""
    event_id = request.header("last-event-id") or request.url_parameters().get_single("last-event-id") or ""
    spuid, separator, sequence = event_id.rpartition("#")
    if not separator or not (sequence.isascii() and sequence.isdigit()):
        return None
    return SubscriptionResumePoint(spuid, int(sequence)) if len(sequence) < 20 else None
