"""A node's links: one WebSocket for each pair of nodes, however many streams they share.

One node dials, and the other admits it if it shows a tracker's ticket for the pair. `LinkManager` runs the
listening port and the
dialing tasks. Its `LinkHandler`, the node, decides which links are wanted and processes their messages.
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

from websockets.asyncio.client import connect
from websockets.asyncio.server import Server, ServerConnection, serve
from websockets.exceptions import InvalidHandshake, InvalidURI
from websockets.http11 import Request, Response
from websockets.typing import Subprotocol

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import BrokerError, NotFound, Overloaded, TooManyRequests, Unauthorized
from triplewire.broker.model import Failure
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.telemetry.logs import FAILURE
from triplewire.broker.wire.subscribe import encode_failure
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.protocol.messages import LINK_LIMITS
from triplewire.gates.relay.protocol.statuses import Neighbour

from .link import GOODBYE_S, Dialled, LetIn, Link

log = logging.getLogger("triplewire.gates.relay")

PATH: Final = "/links"
SUBPROTOCOL: Final = Subprotocol("triplewire-links.1")
NODE: Final = "Triplewire-Node"
CLOSE_GOING_AWAY: Final = 1001
CLOSE_DUPLICATE_LINK: Final = 4000  # in the range for applications
_WILDCARD_HOSTS: Final = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 - only compared, never bound
_CLOSE_TIMEOUT_S: Final = 1.0
_AGAIN_S: Final = 0.1
_LIVED_S: Final = 1.0
_MAX_UNAUTHENTICATED: Final = 100  # connections that have not shown a ticket yet, or that request a page
_WEBSOCKETS_LOGGER = logging.getLogger("triplewire.gates.relay.protocol")
_WEBSOCKETS_LOGGER.setLevel(
    logging.CRITICAL
)  # A broken handshake from an unknown client is not worth an error.

# Maps a path to the handler of its GET requests. A handler takes the Authorization header, and returns a media type
# and a body or raises BrokerError.
Pages: TypeAlias = "Mapping[str, Callable[[str | None], Awaitable[tuple[str, bytes]]]]"


class LinkHandler(Protocol):
    """The owner of a node's links, which decides whom to link with and processes the messages."""

    async def admit(self, peer: str, ticket: str) -> None:
        """Raise Unauthorized unless `ticket` permits an incoming link from `peer`."""

    def wanted(self, peer: str) -> Neighbour | None:
        """Return the URL and ticket for dialing `peer`, or None if this node should not dial it."""

    def opened(self, link: Link) -> None:
        """Handle a new link."""

    def closed(self, link: Link) -> None:
        """Handle the end of a link."""

    def failed(self, peer: str) -> None:
        """Handle a failed attempt to dial `peer`, which is retried as long as the link is wanted."""

    def received(self, link: Link, frame: bytes) -> None:
        """Process a WebSocket message from a link. Raise ProtocolError to close the link."""


class Links:
    """Accepts, dials and tracks the links of one node. Its port also serves `pages`, such as `/health`."""

    def __init__(  # noqa: PLR0913 - one argument for each collaborator
        self,
        node: str,
        config: RelayConfig,
        handler: LinkHandler,
        counters: NodeCounts,
        *,
        tls: ssl.SSLContext | None = None,
        trust: ssl.SSLContext | None = None,
        pages: Pages | None = None,
        create_link: Callable[..., Link] = Link,
    ) -> None:
        """Prepare the links of `node`. `server_tls` secures the listening port, and `client_tls` verifies dialed peers."""
        self._node = node
        self._config = config
        self._handler = handler
        self._counters = counters
        self._server_tls = tls
        self._client_tls = trust
        self._pages = pages or {}
        self._create_link = create_link
        self._links: dict[str, Link] = {}
        self._dialling: dict[str, asyncio.Task[None]] = {}
        self._server: Server | None = None
        self._strangers: dict[LetIn, None] = {}
        self._closed = False

    def __iter__(self) -> Iterator[Link]:
        """Iterate over a snapshot of the open links."""
        return iter(tuple(self._links.values()))

    def __len__(self) -> int:
        return len(self._links)

    def get(self, peer: str) -> Link | None:
        """Return the link to `peer`, or None if there is none."""
        return self._links.get(peer)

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
        return f"{'ws' if self._server_tls is None else 'wss'}://{url_host}:{self.port}{PATH}"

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
            subprotocols=[SUBPROTOCOL],
            compression=None,
            max_size=LINK_LIMITS.frame_bytes,
            open_timeout=self._config.dial_s,
            close_timeout=_CLOSE_TIMEOUT_S,
            ping_interval=None,  # Each link sends its own pings.
            process_request=self._asked,
            server_header="Triplewire",
            create_connection=self._connection,  # type: ignore[arg-type]  # A factory works as well as a class.
            logger=_WEBSOCKETS_LOGGER,
        )

    def _connection(self, *arguments: Any, **options: Any) -> LetIn:
        connection = LetIn(*arguments, **options)
        connection.strangers = self._strangers
        connection.most = _MAX_UNAUTHENTICATED
        return connection

    async def _asked(self, connection: ServerConnection, request: Request) -> Response | None:
        try:
            return await self._answer(connection, request)
        except BrokerError as error:
            body = encode_failure(Failure(error.code, error.status, error.description))
            response = _build_response(connection, error.status, body, "application/json")
            if isinstance(error, Unauthorized):
                self._counters.links_refused += 1
                log.info(
                    "refused a link from %s: %.200s",
                    connection.remote_address,
                    error.description,
                    extra=FAILURE,
                )
                response.headers["WWW-Authenticate"] = error.challenge
            elif isinstance(error, Overloaded):
                response.headers["Retry-After"] = str(error.retry_after_s)
            return response

    async def _answer(self, connection: ServerConnection, request: Request) -> Response | None:
        path = request.path.partition("?")[0]
        if path in self._pages:
            media_type, body = await self._pages[path](request.headers.get("Authorization"))
            return _build_response(connection, HTTPStatus.OK, body.decode(), media_type)
        if path != PATH:
            raise NotFound(f"there is nothing at {path:.100}")
        if "websocket" not in request.headers.get("Upgrade", "").lower():
            response = connection.respond(HTTPStatus.UPGRADE_REQUIRED, "Links are WebSockets.\n")
            response.headers["Upgrade"] = "websocket"
            return response
        if len(self._links) >= self._config.links:
            raise TooManyRequests("there are too many links")
        peer = request.headers.get(NODE, "")
        scheme, _, ticket = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not ticket or not peer:
            raise Unauthorized(f"a link needs a tracker's ticket (Authorization: Bearer) and {NODE}")
        await self._handler.admit(peer, ticket.strip())
        return None

    async def _accept_link(self, connection: ServerConnection) -> None:
        assert isinstance(connection, LetIn)
        assert connection.request is not None
        if connection.subprotocol != SUBPROTOCOL:
            await connection.close(1002, f"the subprotocol is {SUBPROTOCOL}")
            return
        self._strangers.pop(connection, None)
        await self._serve(connection.request.headers[NODE], connection)

    def dial(self, peer: str) -> None:
        """Dial `peer`, and keep redialing for as long as the handler wants the link."""
        current_task = self._dialling.get(peer)
        if (current_task is None or current_task.done()) and not self._closed:
            task = asyncio.create_task(self._run_dial_loop(peer))
            self._dialling[peer] = task
            task.add_done_callback(partial(self._remove_dial_task, peer))

    def _remove_dial_task(self, peer: str, task: asyncio.Task[None]) -> None:
        if self._dialling.get(peer) is task:  # A newer task may already have replaced it.
            del self._dialling[peer]

    async def _run_dial_loop(self, peer: str) -> None:
        backoff = Backoff(_AGAIN_S, self._config.dial_s, jitter=False)
        while not self._closed and peer not in self._links:
            target = self._handler.wanted(peer)
            if target is None:
                return
            try:
                connection = await self._opened(target)
            except Exception as error:
                if not isinstance(error, OSError | InvalidHandshake | InvalidURI | ValueError):
                    log.exception(
                        "unexpected error while dialing %s", peer
                    )  # It is retried like any other failure.
                self._counters.dials_failed += 1
                log.info("cannot reach %s at %s: %.200s", peer, target.links_at, error, extra=FAILURE)
                self._handler.failed(peer)
                await asyncio.sleep(backoff.next_s())
            else:
                connected_at = connection.loop.time()
                await self._serve(peer, connection)
                # Redial at once if the link was stable.
                was_stable = connection.loop.time() - connected_at > _LIVED_S
                if was_stable:
                    backoff.reset()
                await asyncio.sleep(0 if was_stable else backoff.next_s())

    async def _opened(self, target: Neighbour) -> Dialled:
        connection = await connect(
            target.links_at,
            ssl=self._client_tls if target.links_at.startswith("wss:") else None,
            additional_headers={"Authorization": f"Bearer {target.ticket}", NODE: self._node},
            subprotocols=[SUBPROTOCOL],
            compression=None,
            max_size=LINK_LIMITS.frame_bytes,
            open_timeout=self._config.dial_s,
            close_timeout=_CLOSE_TIMEOUT_S,
            ping_interval=None,
            user_agent_header="Triplewire",
            create_connection=Dialled,
            logger=_WEBSOCKETS_LOGGER,
        )
        assert isinstance(connection, Dialled)
        return connection

    async def _serve(self, peer: str, connection: Dialled | LetIn) -> None:
        link = self._create_link(peer, connection, self._config, self._counters, self._handler.received)
        existing = self._links.get(peer)
        # If both nodes dialed at the same time, both keep the link that the node with the smaller ID dialed.
        if self._closed or (
            existing is not None
            and self._is_dialed_by_smaller_id(existing)
            and not self._is_dialed_by_smaller_id(link)
        ):
            await connection.close(CLOSE_DUPLICATE_LINK, "there is another link")
            return
        if existing is not None:
            self._remove_link(existing)
            existing.end(CLOSE_DUPLICATE_LINK, "there is another link")
        self._links[peer] = link
        self._counters.links_opened += 1
        log.info("link to %s opened (%s)", peer, "outgoing" if link.dialled else "incoming")
        try:
            link.handle(partial(self._handler.opened, link))
            await link.run()
        finally:
            if connection.close_code not in {1000, CLOSE_GOING_AWAY, CLOSE_DUPLICATE_LINK}:
                self._counters.links_lost += 1
            log.info("link to %s closed with code %s", peer, connection.close_code)
            if self._links.get(peer) is link:
                self._remove_link(link)

    def _is_dialed_by_smaller_id(self, link: Link) -> bool:
        return link.dialled == (self._node < link.peer)

    def _remove_link(self, link: Link) -> None:
        del self._links[link.peer]
        self._handler.closed(link)

    async def close(self) -> None:
        """Close all links gracefully, stop dialing, and close the listening port."""
        self._closed = True
        for link in self:
            link.end(CLOSE_GOING_AWAY, "")
        for peer, task in self._dialling.items():
            open_link = self._links.get(peer)
            if open_link is None or not open_link.dialled:  # The task is only waiting to redial.
                task.cancel()
        tasks = list(self._dialling.values())
        if self._server is not None:
            self._server.close(close_connections=False)  # Links close after draining their send queues.
            for connection in tuple(self._strangers):
                connection.transport.abort()
        running_tasks = [task for task in tasks if not task.done()]
        if running_tasks:
            _, overdue_tasks = await asyncio.wait(running_tasks, timeout=GOODBYE_S + 2 * _CLOSE_TIMEOUT_S)
            for task in overdue_tasks:
                task.cancel()
            await asyncio.gather(*overdue_tasks, return_exceptions=True)
        if self._server is not None:
            await self._server.wait_closed()


def _build_response(connection: ServerConnection, status: int, body: str, media_type: str) -> Response:
    response = connection.respond(HTTPStatus(status), body)
    del response.headers["Content-Type"]
    response.headers["Content-Type"] = media_type
    return response
