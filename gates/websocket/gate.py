"""The handler of subscribers' WebSocket connections, from the broker's own ports or from an ASGI server."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import AsyncIterator, Awaitable
from typing import Any, Protocol

from websockets.asyncio.server import ServerConnection
from websockets.exceptions import ConnectionClosed

from triplewire.broker.config import LimitsConfig, PathsConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError
from triplewire.broker.security.authority import AllowAllAuthority, Authority
from triplewire.broker.sparql.sort_columns import SortColumnRewriter
from triplewire.gates.http.asgi import AsgiScope, Receive, Send, choose_authority
from triplewire.gates.http.forwarded import TrustedProxies
from triplewire.gates.http.logins import SECURE_URL_PATH_PREFIX
from triplewire.gates.origins import OriginPolicy
from triplewire.gates.quotas import Quotas
from triplewire.gates.subscribers.connections import SubscriberConnection, SubscriberConnections
from triplewire.gates.subscribers.send_queue import ResumedOnAnotherConnection, SlowSubscriber

from .asgi import AsgiWebSocket
from .handshake_token import HandshakeToken
from .server import ServerSocket
from .session import WebSocketSession
from .sync import ReplicationBarrier

log = logging.getLogger("triplewire.gates.websocket")

# Close codes in the range for applications (RFC 6455, 7.4.2). After each, the client may reconnect.
CLOSE_CODE_SLOW_SUBSCRIBER = 4008
CLOSE_CODE_BY_ADMINISTRATOR = 4009
CLOSE_CODE_HANDSHAKE_TOKEN_ENDED = 4010
CLOSE_CODE_UNAUTHENTICATED = 1008  # policy violation (RFC 6455, 7.4.1)
# How long a message waits for the previous message of its connection to be handled.
_MAX_PREVIOUS_MESSAGE_WAIT_S = 1.0
# Scripts in browsers can neither send nor see ping frames, so they check the connection with a message. The message
# is an unsubscribe request because every broker of this protocol answers one, if only with an error.
_PING_MESSAGE = re.compile(r'\s*\{\s*"unsubscribe"\s*:\s*\{\s*"spuid"\s*:\s*"urn:triplewire:ping"\s*\}\s*\}\s*')
_PONG_MESSAGE = '{"unsubscribed":{"spuid":"urn:triplewire:ping"}}'


class SubscriberSocket(Protocol):
    """An accepted WebSocket connection. Iterating over it yields the client's messages."""

    @property
    def path(self) -> str:
        """The requested path, without the query string."""

    @property
    def headers(self) -> dict[str, str]:
        """The headers of the handshake, by their names in lowercase."""

    @property
    def remote_address(self) -> Any:
        """The client's socket address."""

    @property
    def is_open(self) -> bool:
        """Whether neither side has started to close the connection."""

    @property
    def close_code(self) -> int | None:
        """The close code, once the connection is closed."""

    @property
    def was_closed_normally(self) -> bool:
        """Whether the client closed the connection on purpose."""

    async def send(self, text: str) -> None:
        """Send a text message, or raise `ConnectionClosed`."""

    def run_send_loop(self, session: WebSocketSession) -> Awaitable[None]:
        """Send the session's queued messages until its queue ends."""

    async def close(self, code: int, reason: str) -> None:
        """Close the connection with a handshake."""

    def abort(self) -> None:
        """Drop the connection without a handshake."""

    def __aiter__(self) -> AsyncIterator[str | bytes]: ...


class WebSocketGate:
    """The handler of all WebSocket connections.

    Args:
        scheduler: Executes subscribe and unsubscribe requests.
        paths: The settings that contain the subscribe path.
        limits: The limits on messages and send queues.
        authority: Validates tokens.
        quotas: The limits for each client and address.
        renewal_grace_s: How long a subscription waits for a new token after its token has expired.
        authentication_timeout_s: How long a client may stay connected without a valid token. 0 means no limit.
        connections: The registry in which open connections are listed for administrators.
        cookie_policy: The pages that may use a token in the handshake. Without a policy, such a token is ignored.
        sort_columns: Rewrites the queries for which a client wants sort keys.
        barrier: Delays sync requests, if this broker replicates another.
        trusted_proxies: The proxies that may name the client's address in a handshake.
    """

    def __init__(  # noqa: PLR0917 - one argument for each dependency
        self,
        scheduler: Scheduler,
        paths: PathsConfig,
        limits: LimitsConfig,
        authority: Authority,
        quotas: Quotas,
        renewal_grace_s: float,
        authentication_timeout_s: float = 0.0,
        connections: SubscriberConnections | None = None,
        cookie_policy: OriginPolicy | None = None,
        sort_columns: SortColumnRewriter | None = None,
        barrier: ReplicationBarrier | None = None,
        trusted_proxies: TrustedProxies | None = None,
    ) -> None:
        self._trusted_proxies = trusted_proxies or TrustedProxies()
        self._sort_columns = sort_columns
        self._barrier = barrier
        self._cookie_policy = cookie_policy
        self._authentication_timeout_s = authentication_timeout_s
        self._quotas = quotas
        self._scheduler = scheduler
        self._limits = limits
        self._authority = authority
        self._renewal_grace_s = renewal_grace_s
        self._subscribe_path = paths.subscribe
        self._connections = connections or SubscriberConnections()

    async def serve_connection(self, connection: ServerConnection) -> None:
        """Serve a connection to one of the broker's own ports until it closes."""
        await self._serve(ServerSocket(connection), self._authority)

    async def serve_asgi(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Accept a connection from an ASGI server, and serve it until it closes."""
        connection = AsgiWebSocket(scope, receive, send, self._limits.message_bytes)
        if await connection.accept():
            await self._serve(connection, choose_authority(scope, self._authority))

    async def _serve(self, connection: SubscriberSocket, authority: Authority) -> None:
        headers = connection.headers
        handshake_token = self._read_handshake_token(headers, authority)
        peer = connection.remote_address
        address = self._trusted_proxies.find_client_address(peer[0], headers) if peer else None
        try:
            session = WebSocketSession(
                self._scheduler,
                self._limits,
                authority,
                self._quotas,
                self._renewal_grace_s,
                address=address,
                admits_anonymous=not (
                    "authorization" in headers or connection.path.startswith(f"{SECURE_URL_PATH_PREFIX}/")
                ),
                path_error=self._describe_wrong_url_path(connection),
                handshake_token=handshake_token,
                sort_columns=self._sort_columns,
                barrier=self._barrier,
            )
        except BrokerError as error:
            await connection.close(1013, error.description)  # 1013: try again later
            return
        log.info("subscriber %d opened from %s", session.subscriber_id, connection.remote_address)
        tasks = self._start_background_tasks(session, connection, authority, handshake_token)

        def disconnect() -> None:
            tasks.add(
                asyncio.create_task(
                    _close_or_abort(connection, CLOSE_CODE_BY_ADMINISTRATOR, "an administrator closed the connection")
                )
            )

        registry_entry = SubscriberConnection(
            session.subscriber_id,
            transport_name="websocket",
            address=address,
            send_queue=session.send_queue,
            get_client_id=lambda: session.client_id,
            disconnect=disconnect,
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
            session.close(lost=not connection.was_closed_normally)
            for task in tuple(tasks):
                task.cancel()
            log.info("subscriber %d closed with %s", session.subscriber_id, connection.close_code)

    def _start_background_tasks(
        self,
        session: WebSocketSession,
        connection: SubscriberSocket,
        authority: Authority,
        handshake_token: HandshakeToken | None,
    ) -> set[asyncio.Task[None]]:
        """Start the tasks that send a connection's messages, and that close it if it has no valid token."""
        tasks = {asyncio.create_task(self._send_queued_messages(session, connection))}
        if self._authentication_timeout_s and not isinstance(authority, AllowAllAuthority):
            tasks.add(asyncio.create_task(self._close_if_unauthenticated(session, connection)))
        if handshake_token is not None:
            tasks.add(asyncio.create_task(_close_when_token_ends(handshake_token, connection)))
        return tasks

    def _read_handshake_token(self, headers: dict[str, str], authority: Authority) -> HandshakeToken | None:
        if self._cookie_policy is None or isinstance(authority, AllowAllAuthority):
            return None
        return HandshakeToken(headers, authority, self._cookie_policy) if "authorization" in headers else None

    async def _wait_until_message_handled(self, receive_task: asyncio.Task[None], connection: SubscriberSocket) -> None:
        """Wait up to a second for a client's message to be handled, so that its messages normally run in order.

        After that, the next message starts while this one is still running.

        A slow subscribe must not block later messages or the close frame. If it is slow because the scheduler's
        queue is crowded, however, keep waiting, because the next message would only fill the queue further.
        """
        await asyncio.wait((receive_task,), timeout=_MAX_PREVIOUS_MESSAGE_WAIT_S)
        while not receive_task.done() and self._scheduler.is_write_queue_half_full and connection.is_open:
            await asyncio.wait((receive_task,), timeout=_MAX_PREVIOUS_MESSAGE_WAIT_S)

    def _describe_wrong_url_path(self, connection: SubscriberSocket) -> str | None:
        """Return an error description if the client connected to a path other than the subscribe path."""
        path = connection.path
        if path.removeprefix(SECURE_URL_PATH_PREFIX).rstrip("/") == self._subscribe_path:
            return None
        return f"subscriptions are at {self._subscribe_path}, not at {path:.100}"

    async def _close_if_unauthenticated(self, session: WebSocketSession, connection: SubscriberSocket) -> None:
        await asyncio.sleep(self._authentication_timeout_s)
        if not session.is_authenticated:
            await connection.close(CLOSE_CODE_UNAUTHENTICATED, "no token was sent (security.unauthenticated_timeout_s)")

    async def _send_queued_messages(self, session: WebSocketSession, connection: SubscriberSocket) -> None:
        try:
            await connection.run_send_loop(session)
        except ConnectionClosed:
            pass
        except SlowSubscriber as error:
            log.warning("subscriber %d is slow and is closed: %s", session.subscriber_id, error)
            await _close_or_abort(connection, CLOSE_CODE_SLOW_SUBSCRIBER, "the notifications were not read fast enough")
        except ResumedOnAnotherConnection:
            log.info("subscriber %d resumed on another connection", session.subscriber_id)
            connection.abort()
        except Exception:
            log.exception("failed to send to subscriber %d", session.subscriber_id)
            connection.abort()  # the client must notice that it missed a message


async def _close_when_token_ends(token: HandshakeToken, connection: SubscriberSocket) -> None:
    await token.wait_until_ended()
    await _close_or_abort(connection, CLOSE_CODE_HANDSHAKE_TOKEN_ENDED, "the token of the handshake has ended")


async def _close_or_abort(connection: SubscriberSocket, code: int, reason: str) -> None:
    """Try the closing handshake for a second, then abort, to free the buffers of a client that does not read."""
    try:
        async with asyncio.timeout(1):
            await connection.close(code, reason)
    except TimeoutError:
        pass
    finally:
        connection.abort()
