"""A node's links: one WebSocket for each pair of nodes, however many streams they share.

One node dials, and the other admits it if it shows a tracker's ticket for the pair. `LinkManager` runs the
listening port and the dialing tasks. Its `LinkHandler`, the node, decides which links are wanted and processes their
messages.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any, Final, Protocol, TypeAlias

from websockets.asyncio.server import Server, ServerConnection, serve
from websockets.exceptions import InvalidHandshake, InvalidURI
from websockets.http11 import Request, Response
from websockets.typing import Subprotocol

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import BrokerError, NotFound, Overloaded, TooManyRequests, Unauthorized
from triplewire.broker.model import Failure
from triplewire.broker.outbound.websocket import open_websocket
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.tls import client_context
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.broker.wire.subscribe import encode_failure
from triplewire.gates.origins import OriginPolicy, read_handshake_headers
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.protocol.messages import DEFAULT_LINK_FRAME_LIMITS
from triplewire.gates.relay.protocol.statuses import NeighborContact

from .link import SEND_QUEUE_DRAIN_TIMEOUT_S, IncomingLinkConnection, OutgoingLinkConnection, RelayLink

log = logging.getLogger("triplewire.gates.relay")

LINK_WEBSOCKET_PATH: Final = "/links"
WEBSOCKET_SUBPROTOCOL: Final = Subprotocol("triplewire-links.1")
NODE_ID_HEADER: Final = "Triplewire-Node"
CLOSE_GOING_AWAY: Final = 1001
CLOSE_DUPLICATE_LINK: Final = 4000  # in the range for applications
_WILDCARD_HOSTS: Final = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 - only compared, never bound
_CLOSE_TIMEOUT_S: Final = 1.0
_FIRST_REDIAL_DELAY_S: Final = 0.1
_MIN_UPTIME_FOR_BACKOFF_RESET_S: Final = 1.0
# Connections that have not shown a ticket yet, or that request a page.
_MAX_UNAUTHENTICATED_CONNECTIONS: Final = 100
_WEBSOCKETS_LOGGER = logging.getLogger("triplewire.gates.relay.protocol")
# A broken handshake from an unknown client is not worth an error.
_WEBSOCKETS_LOGGER.setLevel(logging.CRITICAL)

# Maps a path to the handler of its GET requests. A handler takes the Authorization header, and returns a media type
# and a body or raises BrokerError.
HttpGetHandlersByPath: TypeAlias = "Mapping[str, Callable[[str | None], Awaitable[tuple[str, bytes]]]]"


class LinkHandler(Protocol):
    """Callbacks that decide which peers a relay links with, and handle the messages on those links."""

    async def authorize_incoming_link(self, peer: str, ticket: str) -> None:
        """Raise Unauthorized unless `ticket` permits an incoming link from `peer`."""

    def get_peer_url_and_ticket(self, peer: str) -> NeighborContact | None:
        """Return the URL and ticket for dialing `peer`, or None if this node should not dial it."""

    def on_link_opened(self, link: RelayLink) -> None:
        """Start using a link to another node that has just opened."""

    def on_link_closed(self, link: RelayLink) -> None:
        """Stop using a link that has closed, or that a newer link to the same node has replaced."""

    def on_dial_failed(self, peer: str) -> None:
        """Handle a failed attempt to dial `peer`, which is retried as long as the link is wanted."""

    def on_frame(self, link: RelayLink, frame: bytes) -> None:
        """Decode and dispatch the messages in a WebSocket frame from a peer. Raise ProtocolError to close the link."""


class LinkManager:
    """Accepts, dials and tracks the links of one node. Its port also serves `pages`, such as `/health`."""

    def __init__(
        self,
        node_id: str,
        config: RelayConfig,
        link_handler: LinkHandler,
        counters: RelayNodeCounters,
        *,
        server_tls: ssl.SSLContext | None = None,
        client_tls: ssl.SSLContext | None = None,
        pages: HttpGetHandlersByPath | None = None,
        origin_policy: OriginPolicy | None = None,
        create_link: Callable[..., RelayLink] = RelayLink,
    ) -> None:
        """Prepare the links of `node_id`.

        `server_tls` secures the listening port, and `client_tls` verifies dialed peers.
        """
        self._node_id = node_id
        self._config = config
        self._link_handler = link_handler
        self._counters = counters
        self._server_tls = server_tls
        self._client_tls = client_tls
        self._http_handlers_by_path = pages or {}
        self._origin_policy = origin_policy
        self._create_link = create_link
        self._links_by_peer: dict[str, RelayLink] = {}
        self._dial_tasks: dict[str, asyncio.Task[None]] = {}
        self._server: Server | None = None
        self._unauthenticated_connections: dict[IncomingLinkConnection, None] = {}
        self._is_closed = False

    def __iter__(self) -> Iterator[RelayLink]:
        """Iterate over a snapshot of the open links."""
        return iter(tuple(self._links_by_peer.values()))

    def __len__(self) -> int:
        return len(self._links_by_peer)

    def get(self, peer: str) -> RelayLink | None:
        """Return the link to `peer`, or None if there is none."""
        return self._links_by_peer.get(peer)

    @property
    def port(self) -> int:
        """Number of the listening port."""
        assert self._server is not None
        return int(next(iter(self._server.sockets)).getsockname()[1])

    @property
    def url(self) -> str:
        """URL of the listening port. A wildcard address is replaced by this machine's host name."""
        host = self._config.host
        if host in _WILDCARD_HOSTS:
            host = socket.gethostname()
        url_host = f"[{host}]" if ":" in host else host
        return f"{'ws' if self._server_tls is None else 'wss'}://{url_host}:{self.port}{LINK_WEBSOCKET_PATH}"

    async def listen(self) -> None:
        """Open the listening port.

        Raises:
            OSError: The port cannot be opened.
        """
        self._server = await serve(
            self._accept_link,
            self._config.host,
            self._config.port,
            ssl=self._server_tls,
            ssl_handshake_timeout=self._config.dial_s if self._server_tls is not None else None,
            subprotocols=[WEBSOCKET_SUBPROTOCOL],
            compression=None,
            max_size=DEFAULT_LINK_FRAME_LIMITS.max_frame_bytes,
            open_timeout=self._config.dial_s,
            close_timeout=_CLOSE_TIMEOUT_S,
            ping_interval=None,  # Each link sends its own pings.
            process_request=self._process_request,
            server_header="Triplewire",
            create_connection=self._create_connection,  # type: ignore[arg-type]  # A factory works as well as a class.
            logger=_WEBSOCKETS_LOGGER,
        )

    def _create_connection(self, *arguments: Any, **options: Any) -> IncomingLinkConnection:
        connection = IncomingLinkConnection(*arguments, **options)
        connection.unauthenticated_connections = self._unauthenticated_connections
        connection.max_unauthenticated_connections = _MAX_UNAUTHENTICATED_CONNECTIONS
        return connection

    async def _process_request(self, connection: ServerConnection, request: Request) -> Response | None:
        try:
            return await self._route_request(connection, request)
        except BrokerError as error:
            body = encode_failure(Failure(error.code, error.status, error.description))
            response = _build_http_response(connection, error.status, body, "application/json")
            if isinstance(error, Unauthorized):
                self._counters.links_refused += 1
                log.info(
                    "refused a link from %s: %.200s",
                    connection.remote_address,
                    error.description,
                    extra=FAILED_REQUEST_LOG_EXTRA,
                )
                response.headers["WWW-Authenticate"] = error.www_authenticate_challenge
            elif isinstance(error, Overloaded):
                response.headers["Retry-After"] = str(error.retry_after_s)
            return response

    async def _route_request(self, connection: ServerConnection, request: Request) -> Response | None:
        policy = self._origin_policy
        if policy and (error := policy.find_refusal(read_handshake_headers(request), connection.local_address)):
            raise error
        path = request.path.partition("?")[0]
        if path in self._http_handlers_by_path:
            media_type, body = await self._http_handlers_by_path[path](request.headers.get("Authorization"))
            return _build_http_response(connection, HTTPStatus.OK, body.decode(), media_type)
        if path != LINK_WEBSOCKET_PATH:
            raise NotFound(f"there is nothing at {path:.100}")
        if "websocket" not in request.headers.get("Upgrade", "").lower():
            response = connection.respond(HTTPStatus.UPGRADE_REQUIRED, "Links are WebSockets.\n")
            response.headers["Upgrade"] = "websocket"
            return response
        if len(self._links_by_peer) >= self._config.links:
            raise TooManyRequests("this node has reached its limit of links")
        peer = request.headers.get(NODE_ID_HEADER, "")
        scheme, _, ticket = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not ticket or not peer:
            raise Unauthorized(f"a link needs a tracker's ticket (Authorization: Bearer) and {NODE_ID_HEADER}")
        await self._link_handler.authorize_incoming_link(peer, ticket.strip())
        return None

    async def _accept_link(self, connection: ServerConnection) -> None:
        assert isinstance(connection, IncomingLinkConnection)
        assert connection.request is not None
        if connection.subprotocol != WEBSOCKET_SUBPROTOCOL:
            await connection.close(1002, f"the subprotocol must be {WEBSOCKET_SUBPROTOCOL}")
            return
        self._unauthenticated_connections.pop(connection, None)
        await self._serve_link(connection.request.headers[NODE_ID_HEADER], connection)

    def dial(self, peer: str) -> None:
        """Dial `peer`, and keep redialing for as long as the handler wants the link."""
        current_task = self._dial_tasks.get(peer)
        if (current_task is None or current_task.done()) and not self._is_closed:
            task = asyncio.create_task(self._run_dial_loop(peer))
            self._dial_tasks[peer] = task
            task.add_done_callback(partial(self._remove_dial_task, peer))

    def _remove_dial_task(self, peer: str, task: asyncio.Task[None]) -> None:
        if self._dial_tasks.get(peer) is task:  # A newer task may already have replaced it.
            del self._dial_tasks[peer]

    async def _run_dial_loop(self, peer: str) -> None:
        backoff = Backoff(_FIRST_REDIAL_DELAY_S, self._config.dial_s, jitter=False)
        while not self._is_closed and peer not in self._links_by_peer:
            target = self._link_handler.get_peer_url_and_ticket(peer)
            if target is None:
                return
            try:
                connection = await self._connect(target)
            except Exception as error:
                if not isinstance(error, OSError | InvalidHandshake | InvalidURI | ValueError):
                    # The attempt is retried like any other failure.
                    log.exception("unexpected error while dialing %s", peer)
                self._counters.dials_failed += 1
                log.info(
                    "cannot reach %s at %s: %.200s",
                    peer,
                    target.links_at,
                    error,
                    extra=FAILED_REQUEST_LOG_EXTRA,
                )
                self._link_handler.on_dial_failed(peer)
                await asyncio.sleep(backoff.next_delay_s())
            else:
                connected_at = connection.loop.time()
                await self._serve_link(peer, connection)
                # Redial at once if the link was stable.
                was_stable = connection.loop.time() - connected_at > _MIN_UPTIME_FOR_BACKOFF_RESET_S
                if was_stable:
                    backoff.reset()
                await asyncio.sleep(0 if was_stable else backoff.next_delay_s())

    async def _connect(self, target: NeighborContact) -> OutgoingLinkConnection:
        connection = await open_websocket(
            target.links_at,
            lambda: self._client_tls or client_context(None),
            headers={"Authorization": f"Bearer {target.ticket}", NODE_ID_HEADER: self._node_id},
            subprotocols=[WEBSOCKET_SUBPROTOCOL],
            compression=None,
            max_size=DEFAULT_LINK_FRAME_LIMITS.max_frame_bytes,
            open_timeout=self._config.dial_s,
            close_timeout=_CLOSE_TIMEOUT_S,
            ping_interval=None,
            user_agent_header="Triplewire",
            create_connection=OutgoingLinkConnection,
            logger=_WEBSOCKETS_LOGGER,
        )
        assert isinstance(connection, OutgoingLinkConnection)
        return connection

    async def _serve_link(self, peer: str, connection: OutgoingLinkConnection | IncomingLinkConnection) -> None:
        link = self._create_link(peer, connection, self._config, self._counters, self._link_handler.on_frame)
        existing = self._links_by_peer.get(peer)
        # If both nodes dialed at the same time, both keep the link that the node with the smaller ID dialed.
        if self._is_closed or (
            existing is not None
            and self._is_dialed_by_smaller_node_id(existing)
            and not self._is_dialed_by_smaller_node_id(link)
        ):
            await connection.close(CLOSE_DUPLICATE_LINK, "the two nodes are already linked")
            return
        if existing is not None:
            self._remove_link(existing)
            existing.start_closing(CLOSE_DUPLICATE_LINK, "the two nodes are already linked")
        self._links_by_peer[peer] = link
        self._counters.links_opened += 1
        log.info("link to %s opened (%s)", peer, "outgoing" if link.is_outgoing else "incoming")
        try:
            link.run_or_close_on_error(partial(self._link_handler.on_link_opened, link))
            await link.run()
        finally:
            if connection.close_code not in {1000, CLOSE_GOING_AWAY, CLOSE_DUPLICATE_LINK}:
                self._counters.links_lost += 1
            log.info("link to %s closed with code %s", peer, connection.close_code)
            if self._links_by_peer.get(peer) is link:
                self._remove_link(link)

    def _is_dialed_by_smaller_node_id(self, link: RelayLink) -> bool:
        return link.is_outgoing == (self._node_id < link.peer_id)

    def _remove_link(self, link: RelayLink) -> None:
        del self._links_by_peer[link.peer_id]
        self._link_handler.on_link_closed(link)

    async def close(self) -> None:
        """Close all links gracefully, stop dialing, and close the listening port."""
        self._is_closed = True
        for link in self:
            link.start_closing(CLOSE_GOING_AWAY, "")
        for peer, task in self._dial_tasks.items():
            open_link = self._links_by_peer.get(peer)
            if open_link is None or not open_link.is_outgoing:  # The task is only waiting to redial.
                task.cancel()
        tasks = list(self._dial_tasks.values())
        if self._server is not None:
            self._server.close(close_connections=False)  # Links close after draining their send queues.
            for connection in tuple(self._unauthenticated_connections):
                connection.transport.abort()
        running_tasks = [task for task in tasks if not task.done()]
        if running_tasks:
            _, overdue_tasks = await asyncio.wait(
                running_tasks, timeout=SEND_QUEUE_DRAIN_TIMEOUT_S + 2 * _CLOSE_TIMEOUT_S
            )
            for task in overdue_tasks:
                task.cancel()
            await asyncio.gather(*overdue_tasks, return_exceptions=True)
        if self._server is not None:
            await self._server.wait_closed()


def _build_http_response(connection: ServerConnection, status: int, body: str, media_type: str) -> Response:
    response = connection.respond(HTTPStatus(status), body)
    del response.headers["Content-Type"]
    response.headers["Content-Type"] = media_type
    return response
