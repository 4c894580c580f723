"""A transport that calls a broker's ASGI application directly, without sockets.

The client may run on another event loop than the broker, as the blocking clients do. Everything that touches the
application or its queues is therefore submitted to the broker's loop.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeAlias, TypeVar

import httpx

from triplewire.broker.errors import ClientError, ConnectionLost

_T = TypeVar("_T")
_Event: TypeAlias = dict[str, Any]
_Application: TypeAlias = Callable[[Any, Any, Any], Awaitable[None]]


class InProcessTransport(httpx.AsyncBaseTransport):
    """The HTTP requests and WebSockets of clients in the broker's own process. Create it on the broker's event loop."""

    def __init__(self, application: _Application) -> None:
        self._loop = asyncio.get_running_loop()
        self._loop_thread_id = threading.get_ident()
        self.is_broker_stopped = False
        self._application = application

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Serve a request, and return the complete response."""
        if self.is_broker_stopped:  # not `ConnectionLost`, after which the client would retry forever
            raise ClientError("the broker has stopped")
        try:
            async with asyncio.timeout(request.extensions.get("timeout", {}).get("read")):
                return await _submit(self._serve_request(request, await request.aread()), self._loop)
        except TimeoutError as error:
            raise httpx.ReadTimeout("the broker did not respond before the timeout") from error

    async def open_websocket(self, url: str) -> InProcessWebSocket:
        """Open a WebSocket to the path of `url`, or raise `ConnectionLost`."""
        if self.is_broker_stopped:
            raise ConnectionLost("the broker has stopped")

        async def create() -> InProcessWebSocket:
            return InProcessWebSocket(self._application, httpx.URL(url).path)

        return await _submit(create(), self._loop)

    def check_may_block(self) -> None:
        """Raise `ClientError` on the broker's event loop, where waiting for the broker would never end."""
        if threading.get_ident() == self._loop_thread_id:
            raise ClientError("a blocking connection would stop the broker's event loop: use `async with` here")

    async def _serve_request(self, request: httpx.Request, body: bytes) -> httpx.Response:
        headers = [(name.lower(), value) for name, value in request.headers.raw]
        scope = {
            "type": "http",
            "method": request.method,
            "path": request.url.path,
            "query_string": request.url.query,
            "headers": [header for header in headers if header[0] != b"accept-encoding"],
        }
        request_events: asyncio.Queue[_Event] = asyncio.Queue()
        request_events.put_nowait({"type": "http.request", "body": body})
        events: list[_Event] = []

        async def send(event: _Event) -> None:
            events.append(event)

        await self._application(scope, request_events.get, send)
        if not events[1:] or events[-1].get("more_body"):
            raise httpx.RemoteProtocolError("the broker did not complete its response")
        start, *chunks = events
        content = b"".join(chunk.get("body", b"") for chunk in chunks)
        return httpx.Response(start["status"], headers=start["headers"], content=content)


class InProcessWebSocket:
    """A `MessageSocket` to an ASGI application. Create it on the broker's event loop."""

    def __init__(self, application: _Application, path: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._to_broker: asyncio.Queue[_Event] = asyncio.Queue()
        self._to_broker.put_nowait({"type": "websocket.connect"})
        # With room for one message, a slow client makes the broker coalesce notifications, as over a network.
        self._to_client: asyncio.Queue[_Event] = asyncio.Queue(1)
        self._next_message: asyncio.Future[str | ConnectionLost] | None = None
        scope = {"type": "websocket", "path": path, "headers": []}
        self._call = asyncio.ensure_future(application(scope, self._to_broker.get, self._to_client.put))
        self._call.add_done_callback(self._wake_reader)

    async def send(self, text: str) -> None:
        """Send one text message, or raise `ConnectionLost`."""
        if self._call.done():
            raise ConnectionLost("the connection was closed")
        await _submit(self._to_broker.put({"type": "websocket.receive", "text": text}), self._loop)

    async def receive(self, timeout_s: float | None) -> str | None:
        """Return the next message, or None after `timeout_s` seconds. Raise `ConnectionLost` if the connection ends."""
        # The read continues after a timeout, because canceling it from another thread could lose a message.
        if self._next_message is None:
            self._next_message = _submit(self._read_message(), self._loop)
        await asyncio.wait({self._next_message}, timeout=timeout_s)
        if not self._next_message.done():
            return None
        message = self._next_message.result()
        self._next_message = None
        if isinstance(message, ConnectionLost):
            raise message
        return message

    async def close(self) -> None:
        """Close the connection, which ends its subscriptions."""
        if not self._call.done():
            await _submit(self._to_broker.put({"type": "websocket.disconnect", "code": 1000}), self._loop)

    async def _read_message(self) -> str | ConnectionLost:
        while not (self._call.done() and self._to_client.empty()):
            event = await self._to_client.get()
            if event["type"] == "websocket.send":
                return str(event["text"])
            if event["type"] == "websocket.close":
                return ConnectionLost(f"the connection was closed ({event['code']} {event['reason']})")
        return ConnectionLost("the connection was closed")

    def _wake_reader(self, _call: object) -> None:
        if self._to_client.empty():
            self._to_client.put_nowait({"type": "websocket.disconnect"})


def _submit(work: Coroutine[Any, Any, _T], loop: asyncio.AbstractEventLoop) -> asyncio.Future[_T]:
    """Run `work` on `loop`, and return a future of the current loop."""
    if not loop.is_running():
        work.close()
        raise ClientError("the broker has stopped")
    return asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))
