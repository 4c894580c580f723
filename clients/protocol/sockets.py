"""WebSockets with our settings and our errors: one blocking, one for asyncio, each of four methods.

The blocking one over TLS is the other one, on a loop of its own: one thread reads while another writes, and OpenSSL
connections are not made for that (a handshake hangs about once in two hundred times).
"""

from __future__ import annotations

import asyncio
import logging
from typing import Any

from websockets.asyncio.client import ClientConnection as AsyncConnection
from websockets.asyncio.client import connect as connect_async
from websockets.exceptions import ConnectionClosed, WebSocketException
from websockets.sync.client import ClientConnection, connect

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.settings import ClientSettings

from .loop_thread import LOOP

# The library logs what travels, and tokens do; our own lines (`connection.py`) are without them.
_without_frames = logging.getLogger("triplewire.clients.sockets")
_without_frames.setLevel(logging.INFO)


class TlsSocket:
    """A blocking WebSocket for wss URLs: it hands each call over to an `AsyncSocket` on the shared loop."""

    def __init__(self, inner: AsyncSocket) -> None:
        self._inner = inner

    def send(self, text: str) -> None:
        """As in `BlockingSocket`."""
        LOOP.run(self._inner.send(text))

    def receive(self, within_s: float | None) -> str | bytes | None:
        """As in `BlockingSocket`."""
        return LOOP.run(self._inner.receive(within_s))

    def close(self) -> None:
        """As in `BlockingSocket`."""
        LOOP.run(self._inner.close())


class BlockingSocket:
    """A blocking WebSocket for ws URLs; `close` may be called by any thread at any time."""

    def __init__(self, connection: ClientConnection) -> None:
        self._connection = connection

    @classmethod
    def open(cls, url: str, settings: ClientSettings) -> BlockingSocket | TlsSocket:
        """Connect, by either scheme.

        Raises:
            ConnectionLost: nobody is there, or it is not a WebSocket.
        """
        if url.startswith("wss:"):
            return TlsSocket(LOOP.run(AsyncSocket.open(url, settings)))
        try:
            # Entered as `with` does, which websockets asks for; `close` is the way out.
            return cls(connect(url, **_options(url, settings)).__enter__())
        except (OSError, WebSocketException, EOFError) as error:
            raise _unreachable(url, error) from error

    def send(self, text: str) -> None:
        """Send one text message; raises ConnectionLost."""
        try:
            self._connection.send(text)
        except ConnectionClosed as error:
            raise _broken(error) from error

    def receive(self, within_s: float | None) -> str | bytes | None:
        """The next message, or None after `within_s` seconds; raises ConnectionLost."""
        try:
            return self._connection.recv(within_s)
        except TimeoutError:
            return None
        except ConnectionClosed as error:
            raise _broken(error) from error

    def close(self) -> None:
        """Say goodbye and close; a `receive` that waits ends with ConnectionLost."""
        self._connection.close()


class AsyncSocket:
    """One open WebSocket under asyncio."""

    def __init__(self, connection: AsyncConnection) -> None:
        self._connection = connection

    @classmethod
    async def open(cls, url: str, settings: ClientSettings) -> AsyncSocket:
        """Connect.

        Raises:
            ConnectionLost: nobody is there, or it is not a WebSocket.
        """
        try:
            return cls(await connect_async(url, **_options(url, settings)))
        except (OSError, WebSocketException, EOFError) as error:
            raise _unreachable(url, error) from error

    async def send(self, text: str) -> None:
        """Send one text message; raises ConnectionLost."""
        try:
            await self._connection.send(text)
        except ConnectionClosed as error:
            raise _broken(error) from error

    async def receive(self, within_s: float | None) -> str | bytes | None:
        """The next message, or None after `within_s` seconds; raises ConnectionLost."""
        try:
            async with asyncio.timeout(within_s):
                return await self._connection.recv()
        except TimeoutError:
            return None
        except ConnectionClosed as error:
            raise _broken(error) from error

    async def close(self) -> None:
        """Say goodbye and close; a `receive` that waits ends with ConnectionLost."""
        await self._connection.close()


def _options(url: str, settings: ClientSettings) -> dict[str, Any]:
    return {
        "ssl": client_context(settings.ca_file, verify=settings.verify) if url.startswith("wss:") else None,
        "open_timeout": settings.timeout_s,
        "close_timeout": min(settings.timeout_s, 10.0),
        "ping_interval": settings.ping_interval_s,
        "ping_timeout": settings.ping_timeout_s,
        "max_size": settings.max_message_bytes,
        "logger": _without_frames,
    }


def _unreachable(url: str, error: Exception) -> ConnectionLost:
    return ConnectionLost(f"can't connect to {url}: {error or type(error).__name__}")


def _broken(error: ConnectionClosed) -> ConnectionLost:
    close = error.rcvd or error.sent
    reason = f"{close.code} {close.reason}".strip() if close is not None else "no goodbye"
    return ConnectionLost(f"the connection was closed ({reason})")
