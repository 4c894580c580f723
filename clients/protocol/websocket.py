"""A WebSocket that takes `ClientSettings`, raises `ConnectionLost`, and notices when its connection falls silent.

The pings of the library websockets cannot notice that soon. Their time limit must allow for a pong that waits behind a
large message, or behind messages that a slow callback leaves unread. So this module counts any received byte as a sign
of life, and only the time that the client spends waiting for a message.
"""

from __future__ import annotations

import asyncio
import logging
import time
from contextlib import suppress
from functools import partial
from typing import Any, Protocol

import httpx
from websockets.asyncio.client import ClientConnection
from websockets.exceptions import ConnectionClosed, InvalidStatus, WebSocketException

from triplewire.broker.errors import BrokerRefused, ConnectionLost, format_reason
from triplewire.broker.outbound.http import create_async_http_client
from triplewire.broker.outbound.websocket import open_websocket
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.settings import ClientSettings

from .failures import classify_failure
from .flows import ConnectionSilent, HttpReply, parse_error_response
from .interruptible_sleep import InterruptibleSleep

# At debug level, websockets logs every frame, including tokens. `session_runner.py` logs the messages without them.
_websockets_logger = logging.getLogger("triplewire.clients.sockets")
_websockets_logger.setLevel(logging.INFO)


class LoginRefused(ConnectionLost):
    """The server has refused the handshake because of the client's login, so another attempt would not help."""

    def __init__(self, url: str, refusal: BrokerRefused) -> None:
        super().__init__(f"can't connect to {url}: {refusal}")
        self.refusal = refusal


class MessageSocket(Protocol):
    """An open connection on which a subscriber exchanges messages with a broker."""

    async def send(self, text: str) -> None:
        """Send one text message, or raise `ConnectionLost`."""

    async def receive(self, timeout_s: float | None) -> str | bytes | None:
        """Return the next message, or None after `timeout_s` seconds. Raise `ConnectionLost` if the connection ends."""

    async def close(self) -> None:
        """Close the connection."""


class _TimedConnection(ClientConnection):
    """A connection that records when its last bytes arrived."""

    received_at = 0.0

    def data_received(self, data: bytes) -> None:
        self.received_at = time.monotonic()
        super().data_received(data)


class ClientWebSocket:
    """An open asyncio WebSocket whose methods raise `ConnectionLost`."""

    def __init__(self, connection: _TimedConnection, settings: ClientSettings) -> None:
        self._connection = connection
        self._check_after_s = settings.check_after_s
        self._waiting_since: float | None = None  # None while the caller handles a message
        self._is_silent = False
        self._idle_delay = InterruptibleSleep()
        # Without a new connection to continue on, a slow broker is better than none.
        self._watchdog = asyncio.create_task(self._abort_when_silent()) if settings.reconnect else None

    @classmethod
    async def open(cls, url: str, settings: ClientSettings) -> ClientWebSocket:
        """Open a WebSocket.

        Raises:
            ConnectionLost: The server is unreachable, or does not accept WebSockets at this URL.
            LoginRefused: The server does not admit the client.
        """
        get_tls_context = partial(client_context, settings.ca_file, verify=settings.verify)
        try:
            connection = await open_websocket(url, get_tls_context, **_connect_options(settings))
        except (OSError, WebSocketException, EOFError) as error:
            if isinstance(error, InvalidStatus) and (refusal := await _find_login_refusal(url, error, settings)):
                raise LoginRefused(url, refusal) from error
            reason = format_reason(error) + (_quote_response(error) if isinstance(error, InvalidStatus) else "")
            raise ConnectionLost(f"can't connect to {url}: {reason}") from error.with_traceback(None)
        assert isinstance(connection, _TimedConnection)
        return cls(connection, settings)

    async def send(self, text: str) -> None:
        """Send one text message, or raise `ConnectionLost`."""
        try:
            await self._connection.send(text)
        except ConnectionClosed as error:
            raise _translate_closed_error(error) from error

    async def receive(self, timeout_s: float | None) -> str | bytes | None:
        """Return the next message, or None after `timeout_s` seconds. Raise `ConnectionLost` if the connection ends."""
        if self._waiting_since is None:
            self._waiting_since = time.monotonic()
        try:
            if timeout_s is None:  # the usual case, in which even an unused time limit would be a notable cost
                message = await self._connection.recv()
            else:
                async with asyncio.timeout(timeout_s):
                    message = await self._connection.recv()
        except TimeoutError:
            return None
        except ConnectionClosed as error:
            if self._is_silent:
                raise ConnectionSilent(
                    f"the broker has not answered a ping within {self._check_after_s:g} s"
                ) from error
            raise _translate_closed_error(error) from error
        self._waiting_since = None
        return message

    def check(self) -> None:
        """Ping the broker now, because a response is late."""
        self._idle_delay.interrupt()

    async def close(self) -> None:
        """Perform the closing handshake. A pending `receive` raises `ConnectionLost`."""
        if self._watchdog is not None:
            self._watchdog.cancel()
        await self._connection.close()

    @property
    def _silent_since(self) -> float:
        if self._waiting_since is None:
            return time.monotonic()
        return max(self._waiting_since, self._connection.received_at)

    async def _abort_when_silent(self) -> None:
        while not self._is_silent:
            silent_since = self._silent_since
            is_checked = await self._idle_delay.sleep(silent_since + 2 * self._check_after_s - time.monotonic())
            if not is_checked and self._silent_since > silent_since:
                continue
            pinged_at = time.monotonic()
            with suppress(TimeoutError, ConnectionClosed):
                async with asyncio.timeout(self._check_after_s):  # even sending can block
                    await self._connection.ping()
                    await asyncio.sleep(self._check_after_s)
            if self._connection.close_code is not None:
                return
            self._is_silent = self._silent_since < pinged_at
        self._connection.transport.abort()


def _connect_options(settings: ClientSettings) -> dict[str, Any]:
    return {
        "open_timeout": settings.timeout_s,
        "close_timeout": min(settings.timeout_s, 10.0),
        "ping_interval": settings.ping_interval_s,
        "ping_timeout": settings.ping_timeout_s,
        "max_size": settings.max_message_bytes,
        "logger": _websockets_logger,
        "create_connection": _TimedConnection,
    }


def _quote_response(error: InvalidStatus) -> str:
    """Return the server's own explanation for a failed handshake after a colon, unless it is a web page or absent."""
    body = bytes(error.response.body).strip()
    if not body or body.startswith(b"<"):
        return ""
    description = parse_error_response(HttpReply(error.response.status_code, body=body)).description
    return ": " + " ".join("".join(char if char.isprintable() else " " for char in description).split())


async def _find_login_refusal(url: str, error: InvalidStatus, settings: ClientSettings) -> BrokerRefused | None:
    """Return the reason for a failed handshake if it is the client's login. A proxy's error page may pass."""
    reply = HttpReply(error.response.status_code, body=bytes(error.response.body))
    if reply.status == 403 and not reply.body:  # some ASGI servers cannot give a handshake any other response
        http = create_async_http_client(timeout=settings.timeout_s, ca_file=settings.ca_file, verify=settings.verify)
        with suppress(httpx.HTTPError):
            async with http:
                response = await http.get(url.replace("ws", "http", 1))
            reply = HttpReply(response.status_code, body=response.content)
    refusal = parse_error_response(reply)
    if refusal.code == "not_admitted":
        return None if classify_failure(refusal).is_temporary else refusal
    # The broker's own demand for a token does not concern a handshake.
    return refusal if refusal.status == 401 and refusal.code != "invalid_request" else None


def _translate_closed_error(error: ConnectionClosed) -> ConnectionLost:
    close_frame = error.rcvd or error.sent
    reason = f"{close_frame.code} {close_frame.reason}".strip() if close_frame is not None else "no close frame"
    return ConnectionLost(f"the connection was closed ({reason})")
