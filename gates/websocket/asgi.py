"""WebSocket connections that an ASGI server has accepted. That server does the pings and the compression."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any

from websockets.exceptions import ConnectionClosed
from websockets.frames import CloseCode

from triplewire.gates.http.asgi import ABORT_CONNECTION_EXTENSION, AsgiScope, Receive, Send, get_extension
from triplewire.gates.http.request import RequestHead
from triplewire.gates.subscribers.send_queue import MessageBatch

from .session import WebSocketSession


class AsgiWebSocket:
    """A `SubscriberSocket` over ASGI events. Its scope needs the extension that aborts a connection."""

    def __init__(self, scope: AsgiScope, receive: Receive, send: Send, max_message_bytes: int) -> None:
        self.path: str = scope["path"]
        self.remote_address = scope.get("client")
        self.close_code: int | None = None
        self.was_closed_normally = False
        self._scope = scope
        self._receive = receive
        self._send = send
        self._max_message_bytes = max_message_bytes

    @property
    def headers(self) -> dict[str, str]:
        """The headers of the handshake, by their names in lowercase."""
        return RequestHead(self._scope).headers

    @property
    def is_open(self) -> bool:
        """Whether neither side is known to have closed the connection."""
        return self.close_code is None

    async def accept(self) -> bool:
        """Complete the opening handshake. Return False if the client has already left."""
        with contextlib.suppress(ConnectionClosed):
            if (await self._receive())["type"] == "websocket.connect":
                await self._send_event({"type": "websocket.accept"})
                return True
        return False

    async def __aiter__(self) -> AsyncIterator[str | bytes]:
        while (event := await self._receive())["type"] == "websocket.receive":
            text = event.get("text")
            data = event["bytes"] if text is None else text.encode(errors="replace")
            if len(data) > self._max_message_bytes:
                await self.close(CloseCode.MESSAGE_TOO_BIG, "the message is over limits.message_bytes")
                return
            yield data if text is None else text
        self.close_code = event.get("code", CloseCode.NO_STATUS_RCVD)
        # 1005 does not count, because servers also report it for a lost connection.
        self.was_closed_normally = self.close_code in {CloseCode.NORMAL_CLOSURE, CloseCode.GOING_AWAY}

    async def send(self, text: str) -> None:
        """Send a text message, or raise `ConnectionClosed`."""
        await self._send_event({"type": "websocket.send", "text": text})

    async def run_send_loop(self, session: WebSocketSession) -> None:
        """Send the session's queued messages until its queue ends."""
        await session.send_queue.run_send_loop(self._send_batch)

    async def close(self, code: int, reason: str) -> None:
        """Start the closing handshake, unless the connection is closed."""
        with contextlib.suppress(ConnectionClosed):
            await self._send_event({"type": "websocket.close", "code": int(code), "reason": reason})
            self.close_code = code

    def abort(self) -> None:
        """End the ASGI call, which makes the server drop the connection."""
        get_extension(self._scope, ABORT_CONNECTION_EXTENSION)()

    async def _send_batch(self, batch: MessageBatch) -> None:
        for _, text in batch:
            await self.send(text.decode())

    async def _send_event(self, event: dict[str, Any]) -> None:
        if not self.is_open:
            raise ConnectionClosed(None, None)
        try:
            await self._send(event)
        except (OSError, RuntimeError) as error:  # ASGI specifies OSError, but uvicorn raises either
            raise ConnectionClosed(None, None) from error
