"""The WebSocket server for subscribers, built on the websockets library.

Clients connect to the WebSocket port, or upgrade a connection to the HTTP port. After the upgrade there is no
difference: both have the same limits, pings and handler.

The undocumented attributes of websockets that this module uses are listed in
`tests/gates/websocket/test_websockets_internals.py`.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Any

from websockets.asyncio.server import Server, ServerConnection, serve
from websockets.exceptions import ConnectionClosed
from websockets.extensions.permessage_deflate import ServerPerMessageDeflateFactory
from websockets.http11 import Request, Response
from websockets.protocol import State
from websockets.server import ServerProtocol

from triplewire.broker.config import LimitsConfig, PathsConfig, WebSocketConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import SubscriberId
from triplewire.broker.security.authority import AllowAllAuthority, Authority
from triplewire.gates.quotas import Quotas
from triplewire.gates.subscribers.connections import SubscriberConnection, SubscriberConnections
from triplewire.gates.subscribers.send_queue import MessageBatch, ResumedOnAnotherConnection, SlowSubscriber
from triplewire.gates.tls import ServerCertificate

from .session import WebSocketSession

log = logging.getLogger("triplewire.gates.websocket")

# Close codes in the range for applications (RFC 6455, 7.4.2). After either, the client may reconnect.
CLOSE_CODE_SLOW_SUBSCRIBER = 4008
CLOSE_CODE_BY_ADMINISTRATOR = 4009
CLOSE_CODE_UNAUTHENTICATED = 1008  # policy violation (RFC 6455, 7.4.1)
# How long a message waits for the previous message of its connection to be handled.
_MAX_PREVIOUS_MESSAGE_WAIT_S = 1.0
# The codes of a client that closes on purpose: normal closure, going away, or no code (RFC 6455, 7.4.1).
_NORMAL_CLOSE_CODES = frozenset({1000, 1001, 1005})
# Scripts in browsers can neither send nor see ping frames, so they check the connection with a message. The message
# is an unsubscribe request because every broker of this protocol answers one, if only with an error.
_PING_MESSAGE = re.compile(
    r'\s*\{\s*"unsubscribe"\s*:\s*\{\s*"spuid"\s*:\s*"urn:triplewire:ping"\s*\}\s*\}\s*'
)
_PONG_MESSAGE = '{"unsubscribed":{"spuid":"urn:triplewire:ping"}}'
_UPGRADE_REQUIRED_TEXT = (
    "This port speaks WebSocket: subscribe at ws://<host>:<this port>/subscribe.\n"
    "SPARQL over HTTP, and a page with more information, are on the HTTP port.\n"
)
_UPGRADE_REQUIRED_RESPONSE = (
    "HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\nConnection: close\r\nContent-Type: text/plain\r\n"
    f"Content-Length: {len(_UPGRADE_REQUIRED_TEXT)}\r\n\r\n{_UPGRADE_REQUIRED_TEXT}"
).encode()
_protocol_log = logging.getLogger("triplewire.gates.websocket.protocol")
_protocol_log.setLevel(logging.CRITICAL)  # a client's invalid handshake is not an error of the server


async def listen(
    handler: Callable[[ServerConnection], Awaitable[None]],
    config: WebSocketConfig,
    max_bytes: int,
    tls: ServerCertificate | None = None,
) -> Server:
    """Open the WebSocket port, or the secure WebSocket port if `tls` is given, and pass each connection to `handler`.

    Raises:
        OSError: The port cannot be opened.
    """
    listener_options: dict[str, Any] = {"host": config.host, "port": config.port}
    if tls is not None:
        listener_options = {"host": tls.config.host, "port": tls.config.wss_port}
        listener_options |= {"ssl": tls.context, "ssl_handshake_timeout": tls.config.handshake_s}
    return await serve(
        handler,
        compression=None,
        extensions=_build_compression_extensions(config),
        max_size=max_bytes,
        open_timeout=config.open_timeout_s,
        process_request=_require_upgrade,
        server_header="Triplewire",
        create_connection=_WebSocketPortConnection,
        logger=_protocol_log,
        backlog=1024,
        **_build_connection_options(config),
        **listener_options,
    )


def create_upgraded_connection(server: Server, config: WebSocketConfig, max_bytes: int) -> ServerConnection:
    """Create the WebSocket connection for an upgrade on the HTTP port. The caller then feeds it the handshake request."""
    protocol = ServerProtocol(
        extensions=_build_compression_extensions(config), max_size=max_bytes, logger=_protocol_log
    )
    return ServerConnection(protocol, server, **_build_connection_options(config))


class _WebSocketPortConnection(ServerConnection):
    """A connection that responds 426 to methods other than GET, which websockets would drop without a response."""

    _is_get_request: bool | None = None

    def data_received(self, data: bytes) -> None:
        """Pass the bytes on to the websockets library if the request is a GET, and otherwise respond 426."""
        if self._is_get_request is None:
            self._is_get_request = b"GET ".startswith(data[:4])
            if not self._is_get_request:
                self.transport.write(_UPGRADE_REQUIRED_RESPONSE)
                # Closing with an unread body could reset the connection before the client reads the response.
                if self.transport.can_write_eof():
                    self.transport.write_eof()
                else:
                    self.transport.close()
        if self._is_get_request:
            super().data_received(data)


def _build_connection_options(config: WebSocketConfig) -> dict[str, Any]:
    return {
        "ping_interval": config.ping_interval_s or None,
        "ping_timeout": config.ping_timeout_s or None,
        "close_timeout": config.close_timeout_s,
    }


def _build_compression_extensions(config: WebSocketConfig) -> list[ServerPerMessageDeflateFactory] | None:
    # Use windows of 4 KiB, because the default of 32 KiB would be most of a subscriber's memory.
    settings = {"memLevel": 5}
    factory = ServerPerMessageDeflateFactory(
        server_max_window_bits=12, client_max_window_bits=12, compress_settings=settings
    )
    return [factory] if config.compression else None


def _require_upgrade(connection: ServerConnection, request: Request) -> Response | None:
    """Return a 426 response if the request does not ask for a WebSocket."""
    if "websocket" in request.headers.get("Upgrade", "").lower():
        return None
    response = connection.respond(HTTPStatus.UPGRADE_REQUIRED, _UPGRADE_REQUIRED_TEXT)
    response.headers["Upgrade"] = "websocket"
    return response


class WebSocketGate:
    """The handler of all WebSocket connections.

    Args:
        scheduler: Executes subscribe and unsubscribe requests.
        paths: The settings that contain the subscribe path.
        limits: The limits on messages and send queues.
        authority: Validates tokens.
        quotas: The limits for each client and address.
        renew_s: How long a subscription waits for a new token after its token has expired.
        authentication_timeout_s: How long a client may stay connected without a valid token. 0 means no limit.
        connections: The registry in which open connections are listed for administrators.
    """

    def __init__(  # noqa: PLR0913, PLR0917 - one argument for each dependency
        self,
        scheduler: Scheduler,
        paths: PathsConfig,
        limits: LimitsConfig,
        authority: Authority,
        quotas: Quotas,
        renew_s: float,
        authentication_timeout_s: float = 0.0,
        connections: SubscriberConnections | None = None,
    ) -> None:
        self._authentication_timeout_s = authentication_timeout_s
        self._quotas = quotas
        self._scheduler = scheduler
        self._limits = limits
        self._token_authority = authority
        self._token_renewal_grace_s = renew_s
        self._subscribe_path = paths.subscribe
        self._connections = connections or SubscriberConnections()

    async def serve_connection(self, connection: ServerConnection) -> None:
        """Serve one connection until it closes."""
        try:
            session = WebSocketSession(
                self._scheduler,
                self._limits,
                self._token_authority,
                self._quotas,
                self._token_renewal_grace_s,
                address=_get_client_address(connection),
                path_error=self._describe_wrong_url_path(connection),
            )
        except BrokerError as error:
            await connection.close(1013, error.description)  # 1013: try again later
            return
        log.info("subscriber %d opened from %s", session.subscriber_id, connection.remote_address)
        tasks = {asyncio.create_task(self._send_queued_messages(session, connection))}
        if self._authentication_timeout_s and not isinstance(self._token_authority, AllowAllAuthority):
            tasks.add(asyncio.create_task(self._close_if_unauthenticated(session, connection)))

        def disconnect() -> None:
            tasks.add(
                asyncio.create_task(
                    _close_or_abort(connection, CLOSE_CODE_BY_ADMINISTRATOR, "an administrator ended it")
                )
            )

        registry_entry = SubscriberConnection(
            session.subscriber_id,
            "websocket",
            _get_client_address(connection),
            session.send_queue,
            lambda: session.client_id,
            disconnect,
        )
        self._connections.add(registry_entry)
        try:
            async for message in connection:
                if isinstance(message, str) and _PING_MESSAGE.fullmatch(message):
                    # Not through the send queue: its order does not matter.
                    await connection.send(_PONG_MESSAGE)
                    await asyncio.sleep(0)  # a burst of pings must not hold up other connections
                    continue
                receive_task = asyncio.create_task(session.handle_client_message(message))
                await self._wait_until_message_handled(receive_task, connection)
                if receive_task.done():
                    receive_task.result()
                else:
                    tasks.add(receive_task)
                    receive_task.add_done_callback(tasks.discard)
        except ConnectionClosed:
            pass
        except Exception:
            log.exception("failed to handle a message of subscriber %d", session.subscriber_id)
            raise  # the library closes with 1011
        finally:
            self._connections.remove(session.subscriber_id)
            session.close(lost=not _was_closed_normally(connection))
            for task in tuple(tasks):
                task.cancel()
            log.info("subscriber %d closed with %s", session.subscriber_id, connection.close_code)

    async def _wait_until_message_handled(
        self, receive_task: asyncio.Task[None], connection: ServerConnection
    ) -> None:
        """Wait up to a second for a client's message to be handled, so that its messages normally run in order.

        After that, the next message starts while this one is still running.

        A slow subscribe must not block later messages or the close frame. If it is slow because the scheduler's
        queue is crowded, however, keep waiting, because the next message would only fill the queue further.
        """
        await asyncio.wait((receive_task,), timeout=_MAX_PREVIOUS_MESSAGE_WAIT_S)
        while (
            not receive_task.done()
            and self._scheduler.is_write_queue_half_full
            and connection.state is State.OPEN
        ):
            await asyncio.wait((receive_task,), timeout=_MAX_PREVIOUS_MESSAGE_WAIT_S)

    def _describe_wrong_url_path(self, connection: ServerConnection) -> str | None:
        """Return an error description if the client connected to a path other than the subscribe path."""
        path = connection.request.path.partition("?")[0] if connection.request else ""
        if path.removeprefix("/secure").rstrip("/") == self._subscribe_path:
            return None
        return f"subscriptions are at {self._subscribe_path}, not at {path:.100}"

    async def _close_if_unauthenticated(
        self, session: WebSocketSession, connection: ServerConnection
    ) -> None:
        await asyncio.sleep(self._authentication_timeout_s)
        if not session.is_authenticated:
            await connection.close(CLOSE_CODE_UNAUTHENTICATED, "no token was sent (security.stranger_s)")

    async def _send_queued_messages(self, session: WebSocketSession, connection: ServerConnection) -> None:
        socket = _WebSocketWriter(connection, session.subscriber_id)
        try:
            await session.send_queue.run_send_loop(socket.send, socket)
        except ConnectionClosed:
            pass
        except SlowSubscriber as error:
            log.warning("subscriber %d is slow and is closed: %s", session.subscriber_id, error)
            await _close_or_abort(
                connection, CLOSE_CODE_SLOW_SUBSCRIBER, "the notifications were not read fast enough"
            )
        except ResumedOnAnotherConnection:
            log.info("subscriber %d resumed on another connection", session.subscriber_id)
            connection.transport.abort()
        except Exception:
            log.exception("failed to send to subscriber %d", session.subscriber_id)
            connection.transport.abort()  # the client must notice that it missed a message


class _WebSocketWriter:
    """A writer that sends a batch of messages over a WebSocket connection in one system call.

    `ServerConnection.send` is a coroutine, so a send queue could not use it to flush without waiting.
    """

    __slots__ = ("_connection", "_subscriber_id")

    def __init__(self, connection: ServerConnection, subscriber: SubscriberId) -> None:
        self._connection = connection
        self._subscriber_id = subscriber

    @property
    def is_writable(self) -> bool:
        """Whether the connection is open and its write buffer has room."""
        return self._connection.protocol.state is State.OPEN and not self._connection.paused

    def write(self, batch: MessageBatch) -> None:
        """Write the messages as text frames, without waiting."""
        if log.isEnabledFor(logging.DEBUG):
            for _, text in batch:
                log.debug("> %d %.75s", self._subscriber_id, text.decode())
        protocol = self._connection.protocol
        for _, text in batch:
            protocol.send_text(text)
        self._connection.transport.write(b"".join(protocol.data_to_send()))

    def send(self, batch: MessageBatch) -> Awaitable[None] | None:
        """Write the messages. Return None if more can be written at once, or else an awaitable to wait for first.

        The awaitable finishes when the buffer has drained, or raises ConnectionClosed.
        """
        if self._connection.protocol.state is State.OPEN:
            self.write(batch)
        return None if self.is_writable else self._drain()

    async def _drain(self) -> None:
        async with self._connection.send_context():
            pass


def _get_client_address(connection: ServerConnection) -> str | None:
    peer = connection.remote_address
    return peer[0] if peer else None


def _was_closed_normally(connection: ServerConnection) -> bool:
    close_frame = connection.protocol.close_rcvd
    return close_frame is not None and close_frame.code in _NORMAL_CLOSE_CODES


async def _close_or_abort(connection: ServerConnection, code: int, reason: str) -> None:
    """Try the closing handshake for a second, then abort, to free the buffers of a client that does not read."""
    try:
        async with asyncio.timeout(1):
            await connection.close(code, reason)
    except TimeoutError:
        pass
    finally:
        connection.transport.abort()
