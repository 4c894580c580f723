"""A WebSocket that takes `ClientSettings` and raises `ConnectionLost`."""

from __future__ import annotations

import asyncio
import logging
from typing import Any

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, WebSocketException

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.settings import ClientSettings

# The library logs what travels, and tokens do; our own lines (`connection.py`) are without them.
_without_frames = logging.getLogger("triplewire.clients.sockets")
_without_frames.setLevel(logging.INFO)


class AsyncSocket:
    """One open WebSocket under asyncio."""

    def __init__(self, connection: ClientConnection) -> None:
        self._connection = connection

    @classmethod
    async def open(cls, url: str, settings: ClientSettings) -> AsyncSocket:
        """Connect.

        Raises:
            ConnectionLost: nobody is there, or it is not a WebSocket.
        """
        try:
            return cls(await connect(url, **_options(url, settings)))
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
