"""The HTTP/1.1 server: uvicorn, extended with limits for untrusted clients.

A request takes these steps, and the methods of `HttpConnection` are in the same order:

1. `connection_made` counts the connection against the limits, and starts the timer for the request's head (its request
   line and headers).
2. `data_received` feeds bytes to the httptools parser, which calls `on_message_begin`, `on_headers_complete`, `on_body`
   and `on_message_complete`.
3. When the head is complete, uvicorn runs the ASGI application in a task. The application finds the extensions that
   `asgi.py` describes in its scope.
4. `on_response_complete` releases the request body, and uvicorn starts the next pipelined request or the keep-alive
   timer.

uvicorn itself has no limit on the size of a head or on the time that it takes to arrive, cannot abort a response, and
sends chunks to HTTP/1.0 clients. Adding these takes attributes that uvicorn does not document. This is the only module
that uses them, and `tests/gates/http/test_uvicorn_internals.py` lists them.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias

import httptools
import uvicorn
from uvicorn.protocols.http.httptools_impl import STATUS_LINE, HttpToolsProtocol, RequestResponseCycle

from triplewire.broker.errors import TooManyRequests
from triplewire.broker.model import Failure
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.broker.wire.subscribe import encode_failure
from triplewire.gates.quotas import Quotas

from . import asgi
from .body_budget import RequestBodyMemoryBudget
from .request import ClientDisconnected
from .response import EncodedResponse

log = logging.getLogger("triplewire.gates.http")

MAX_REQUEST_HEAD_BYTES = 256 * 1024
_MAX_URL_BYTES = 0xFFFF  # the limit of httptools' URL parser
# Linger for 0 s: closing drops unsent data and resets the connection.
_SO_LINGER_RESET_ON_CLOSE = struct.pack("ii", 1, 0)
_HALF_CLOSE_CHECK_INTERVAL_S = 0.05
_HALF_CLOSED_HTTP_1_0_WAIT_S = 1.0

# Opens a listening socket whose connections are served by the given protocol factory.
ListenerOpener: TypeAlias = Callable[[Callable[[], asyncio.Protocol]], Awaitable[asyncio.Server]]


@dataclass(frozen=True, slots=True)
class ConnectionLimits:
    """Limits that all connections of one HTTP server share.

    Attributes:
        header_timeout_s: Maximum time for the head of a request to arrive.
        max_connections: Maximum number of open connections.
        body_memory_budget: Limit on the total size of the request bodies in memory.
        quotas: Limits on the connections from one address, if there are any.
    """

    header_timeout_s: float
    max_connections: int
    body_memory_budget: RequestBodyMemoryBudget
    quotas: Quotas | None = None


class _MissingHostError(Exception):
    """An HTTP/1.1 request has no Host header (RFC 9112, 3.2)."""


class HttpConnection(HttpToolsProtocol):
    """An HTTP connection that passes every request to the ASGI application.

    Give uvicorn `partial(HttpConnection, limits)` as its `http` setting.
    """

    def __init__(self, limits: ConnectionLimits, **uvicorn_arguments: Any) -> None:
        super().__init__(**uvicorn_arguments)
        self._limits = limits
        self._client_address: str | None = None
        self._header_timeout_timer: asyncio.TimerHandle | None = None
        self._received_header_bytes = 0
        self._reserved_body_bytes = 0
        self._last_fast_path_response_at = 0.0
        self._is_reading_headers = False
        self._is_reading_body = False
        self._holds_socket_quota = False
        self._has_sent_rejection = False
        self._is_connection_lost = False
        self._is_shutting_down = False
        self._is_half_closed = False
        self._keeps_alive_if_body_arrives = False
        # An error response that waits for the responses to earlier requests.
        self._queued_rejection: bytes | None = None

    # Opening and closing

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Accept the connection, or reject it if too many are open in total or from the client's address."""
        super().connection_made(transport)
        self._client_address = self.client[0] if self.client else None
        if len(self.connections) > self._limits.max_connections:
            self._reject_with_error_response(503, TooManyRequests.code, "too many connections (limits.sockets)")
            transport.close()
            return
        try:
            self._acquire_socket_quota()
        except TooManyRequests as error:
            self._reject_with_error_response(error.status, error.code, error.description)
            transport.close()
        else:
            self._start_header_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel the header timer of the closed connection, and release its share of body memory and socket quota."""
        self._is_connection_lost = True
        self._cancel_header_timer()
        self._release_body_bytes()
        self._release_socket_quota()
        super().connection_lost(exc)

    def eof_received(self) -> bool:  # type: ignore[override]
        """Return whether to keep the connection open for a response, now that the client has stopped sending.

        A client that stops in the middle of its request or of the response is taken to have left.
        """
        if not self._is_half_closed and self._owes_response() and self.transport.can_write_eof():
            self._is_half_closed = True
            self.loop.call_later(_HALF_CLOSE_CHECK_INTERVAL_S, self._probe_half_closed_client)
        return self._is_half_closed

    def _owes_response(self) -> bool:
        """Return whether the last request is complete, and its response has not started."""
        return self.cycle is not None and not (self.cycle.more_body or self.cycle.response_started)

    def _probe_half_closed_client(self) -> None:
        """Find out whether the client has left, in which case its query must be canceled.

        That looks like a half-close until something is written: a closed socket then resets the connection, and a
        waiting client skips an interim response (RFC 9110, 15.2). HTTP/1.0 has none, so its clients get a time limit.
        """
        if self._owes_response() and not self.pipeline and not self.transport.is_closing():
            if self.cycle is not None and self.cycle.scope["http_version"] == "1.0":
                self.loop.call_later(_HALF_CLOSED_HTTP_1_0_WAIT_S, self._reset_unless_responding)
            else:
                self.transport.write(STATUS_LINE[100] + b"\r\n")
        self._close_when_reset_or_answered()

    def _reset_unless_responding(self) -> None:
        if self._owes_response() and not self.transport.is_closing():
            self._reset_connection()

    def _close_when_reset_or_answered(self) -> None:
        """Poll a half-closed connection, because the event loop no longer reads from its socket."""
        if self.transport.is_closing():
            return
        if self.transport.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.transport.abort()
        elif self._owes_response() or self._is_still_responding():
            self.loop.call_later(_HALF_CLOSE_CHECK_INTERVAL_S, self._close_when_reset_or_answered)
        else:
            self.transport.close()

    def _acquire_socket_quota(self) -> None:
        if self._limits.quotas is not None:
            self._limits.quotas.acquire_resource("sockets", "", self._client_address)
            self._holds_socket_quota = True

    def _release_socket_quota(self) -> None:
        if self._limits.quotas is not None and self._holds_socket_quota:
            self._limits.quotas.release_resource("sockets", "", self._client_address)
        self._holds_socket_quota = False

    # Reading a request

    def data_received(self, data: bytes) -> None:
        """Parse bytes from the client, and reject the request if it is malformed."""
        if self._has_sent_rejection:
            return
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._handle_upgrade(data[upgrade.args[0] :])
        except httptools.HttpParserCallbackError as error:
            if isinstance(error.__context__, _MissingHostError):
                self._reject_with_error_response(400, "bad_request", "an HTTP/1.1 request needs a Host header")
            elif len(self.url) > _MAX_URL_BYTES:
                description = f"the URL is over {_MAX_URL_BYTES} bytes; send a long query by POST"
                self._reject_with_error_response(414, "too_large", description)
            else:
                self._reject_with_error_response(400, "bad_request", "the request's target is not a URL")
        except httptools.HttpParserError as error:
            self._reject_with_error_response(400, "bad_request", f"this is not an HTTP request: {error}")
        else:
            if self._is_reading_headers:
                self._limit_incomplete_headers(len(data))
            elif self._is_reading_body:
                self._on_partial_body()

    def on_message_begin(self) -> None:
        """Start a new request when its first byte is parsed."""
        super().on_message_begin()
        self._is_reading_headers = True

    def on_headers_complete(self) -> None:
        """Start serving the request once its request line and headers are parsed."""
        for name, _ in self.headers:
            if name == b"host":
                break
        else:
            if self.parser.get_http_version() == "1.1":
                raise _MissingHostError
        is_upgrade = self.parser.should_upgrade()
        if is_upgrade and not self._should_upgrade():
            return  # `_handle_upgrade` parses the request again
        self._is_reading_headers = False
        self._is_reading_body = not is_upgrade
        self._received_header_bytes = 0
        self._cancel_header_timer()
        self._dispatch_request()

    def on_body(self, body: bytes) -> None:
        """Pass a chunk of the request body to the application."""
        if self._keeps_alive_if_body_arrives:
            self._restore_keep_alive()
        super().on_body(body)

    def _restore_keep_alive(self) -> None:
        self._keeps_alive_if_body_arrives = False
        self.cycle.keep_alive = not (self.cycle.response_started or self._is_shutting_down)

    def on_message_complete(self) -> None:
        """Tell the application that the request body is complete."""
        if not self.parser.should_upgrade():
            self._is_reading_body = False
            if self._keeps_alive_if_body_arrives:
                self._restore_keep_alive()
            super().on_message_complete()

    def _limit_incomplete_headers(self, received_bytes: int) -> None:
        """Start the timeout for request headers that are still arriving, and reject them if they grow too large."""
        self._cancel_keep_alive_timer()
        self._start_header_timer()
        self._received_header_bytes += received_bytes
        if self._received_header_bytes > MAX_REQUEST_HEAD_BYTES:
            self._reject_with_error_response(431, "too_large", f"the headers are over {MAX_REQUEST_HEAD_BYTES} bytes")

    def _on_partial_body(self) -> None:
        """Limit how long the client may keep sending a body after the application has responded."""
        self._cancel_keep_alive_timer()
        if self.cycle.response_complete:
            self._start_header_timer()

    def _handle_upgrade(self, unparsed: bytes) -> None:
        """Switch to WebSocket, reject CONNECT, or ignore an upgrade to any other protocol."""
        method = self.parser.get_method()
        if self._should_upgrade():
            self._release_socket_quota()  # the WebSocket gate counts the connection from now on
            self.handle_websocket_upgrade()
        elif method == b"CONNECT":
            self._reject_with_error_response(400, "bad_request", "this is not a proxy")
        else:
            # RFC 9110, 7.8: a server may ignore an upgrade, and Java's client asks for h2c. A parser that has seen the
            # Upgrade header does not read the body, so a new parser gets the request without that header.
            head = [method, b" ", self.url, b" HTTP/", self.parser.get_http_version().encode(), b"\r\n"]
            for name, value in self.headers:
                head += [] if name == b"upgrade" else [name, b": ", value, b"\r\n"]
            self.parser = httptools.HttpRequestParser(self)
            self.data_received(b"".join([*head, b"\r\n", unparsed]))

    def _reject_with_error_response(self, status: int, code: str, description: str) -> None:
        """Send an error response and ignore all further input.

        The connection is only half closed, because closing it with unread input could reset it before the client has
        read the response. The header timer closes it later.
        """
        log.info(
            "rejected a request from %s: %d %s: %s",
            self.client,
            status,
            code,
            description,
            extra=FAILED_REQUEST_LOG_EXTRA,
        )
        self._has_sent_rejection = True
        body = encode_failure(Failure(code, status, description)).encode()
        head = "Content-Type: application/json\r\nConnection: close\r\n"
        head += f"Content-Length: {len(body)}\r\n" + ("Retry-After: 1\r\n" if status in {429, 503} else "")
        rejection = STATUS_LINE[status] + head.encode() + b"\r\n" + body
        # Responses keep the order of their requests (RFC 9112, 9.3.2).
        if self.pipeline or (self.cycle is not None and not (self.cycle.more_body or self.cycle.response_complete)):
            if self.cycle.more_body:
                self.pipeline.popleft()  # the rejected request itself, whose body is malformed
            self._cancel_header_timer()
            self._queued_rejection = rejection
        else:
            self._write_rejection(rejection)

    def _write_rejection(self, rejection: bytes) -> None:
        self.transport.write(rejection)
        self._start_header_timer()
        if self.transport.can_write_eof():
            self.transport.write_eof()
        else:
            self.transport.close()

    def _start_header_timer(self) -> None:
        if self._header_timeout_timer is None:
            self._header_timeout_timer = self.loop.call_later(self._limits.header_timeout_s, self.transport.abort)

    def _cancel_header_timer(self) -> None:
        if self._header_timeout_timer is not None:
            self._header_timeout_timer.cancel()
            self._header_timeout_timer = None

    def _cancel_keep_alive_timer(self) -> None:
        self._unset_keepalive_if_required()

    # Running the application

    def _dispatch_request(self) -> None:
        """Pass the request whose headers were just parsed to the ASGI application.

        `FastPathConnection` overrides this to serve short requests itself.
        """
        self._start_asgi_application()

    def _start_asgi_application(self, *, is_counted: bool = False) -> None:
        """Pass the current request to the ASGI application, with the extensions of `asgi.py` in its scope."""
        self._cancel_keep_alive_timer()
        if self.expect_100_continue and self.parser.get_http_version() == "1.0":
            self.expect_100_continue = False  # RFC 9110, 10.1.1
        if len(self.url) > _MAX_URL_BYTES:  # httptools 0.6 would cut off the URL silently
            raise httptools.HttpParserInvalidURLError("the URL is too long")
        super().on_headers_complete()
        if not self.parser.should_keep_alive():  # uvicorn 0.34 notices this only in its own `send`
            self.cycle.keep_alive = False
        if self.expect_100_continue and self._is_reading_body:
            # After an early response, it would be unknown whether the body or the next request follows.
            self._keeps_alive_if_body_arrives = self.cycle.keep_alive
            self.cycle.keep_alive = False
        extensions = {
            asgi.ABORT_CONNECTION_EXTENSION: self._reset_connection,
            asgi.RESERVE_BODY_BYTES_EXTENSION: self._reserve_body_bytes,
            asgi.BODY_DECODING_LOCK_EXTENSION: self._limits.body_memory_budget.body_decoding_lock,
            asgi.IS_BODY_COMPLETE_EXTENSION: partial(_is_body_complete, self.cycle),
            asgi.SEND_COMPLETE_RESPONSE_EXTENSION: partial(_send_complete_response, self.cycle),
            asgi.CHUNK_WRITER_EXTENSION: partial(ChunkWriter, self.cycle),
        }
        if self.scope["http_version"] == "1.0":
            extensions[asgi.DISABLE_CHUNKING_EXTENSION] = partial(_disable_chunking, self.cycle)
        scope: Any = self.scope
        scope["extensions"] = extensions
        scope[asgi.RATE_LIMIT_COUNTED_SCOPE_KEY] = is_counted

    def on_response_complete(self) -> None:
        """Stop counting the request body against the memory budget, now that the response has been sent."""
        self._release_body_bytes()
        if self._queued_rejection is not None and not self.pipeline and not self.transport.is_closing():
            self._write_rejection(self._queued_rejection)
        super().on_response_complete()

    def _reserve_body_bytes(self, size: int) -> None:
        if self._is_connection_lost:
            raise ClientDisconnected
        self._limits.body_memory_budget.reserve(size)
        self._reserved_body_bytes += size

    def _release_body_bytes(self) -> None:
        self._limits.body_memory_budget.reserved_bytes -= self._reserved_body_bytes
        self._reserved_body_bytes = 0

    def _reset_connection(self) -> None:
        """Abort with a TCP reset, because an HTTP/1.0 client takes a normal close for the end of the response."""
        client_socket = self.transport.get_extra_info("socket")
        if client_socket is not None:
            client_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _SO_LINGER_RESET_ON_CLOSE)
        self.transport.abort()

    # Responding without the application. With these methods, `FastPathConnection` needs none of uvicorn's state.

    def _is_still_responding(self) -> bool:
        """Return whether an earlier response is unfinished or the write buffer is full."""
        return self.flow.write_paused or (self.cycle is not None and not self.cycle.response_complete)

    def _expects_100_continue(self) -> bool:
        """Return whether the client waits for `100 Continue` before it sends the body of the current request."""
        return self.expect_100_continue

    def _build_fast_path_asgi_scope(self) -> asgi.AsgiScope | None:
        """Return the method, path, query string and headers of the current request as a partial ASGI scope.

        Returns None unless the request is HTTP/1.1 with keep-alive, and its path needs no decoding.
        """
        parser = self.parser
        path, _, query = self.url.partition(b"?")
        if b"%" in path or path[:1] != b"/":
            return None
        if not parser.should_keep_alive() or parser.get_http_version() != "1.1":
            return None
        method = parser.get_method().decode("ascii")
        return {
            "method": method,
            "path": path.decode("ascii"),
            "query_string": query,
            "headers": self.headers,
        }

    def _write_response(self, response: EncodedResponse) -> None:
        """Write a response directly to the transport.

        A running keep-alive timer is not restarted, which would cost a new timer for every request. Instead,
        `_close_if_idle` checks the time of the last response.
        """
        self.transport.write(_serialize_response(response, self.server_state.default_headers))
        self._last_fast_path_response_at = self.loop.time()
        if self.timeout_keep_alive_task is None:
            self._start_keep_alive_timer(self.timeout_keep_alive)

    def _pause_reading(self) -> None:
        self.flow.pause_reading()

    def _resume_reading(self) -> None:
        self.flow.resume_reading()

    def _start_keep_alive_timer(self, delay_s: float) -> None:
        self._cancel_keep_alive_timer()
        self.timeout_keep_alive_task = self.loop.call_later(delay_s, self.timeout_keep_alive_handler)

    def timeout_keep_alive_handler(self) -> None:
        """Close the idle connection when the keep-alive timer expires, or restart the timer after a recent response."""
        self.timeout_keep_alive_task = None
        self._close_if_idle()

    def _close_if_idle(self) -> None:
        remaining_s = self._last_fast_path_response_at + self.timeout_keep_alive - self.loop.time()
        if remaining_s > 0:
            self._start_keep_alive_timer(remaining_s)
        else:
            super().timeout_keep_alive_handler()

    def shutdown(self) -> None:
        """Close the connection gracefully, because the server is stopping."""
        self._is_shutting_down = True
        self._close_after_response()

    def _close_after_response(self) -> None:
        super().shutdown()


class ChunkWriter:
    """A writer for the body of a streamed response. Unlike ASGI's `send`, it can be called outside a task."""

    __slots__ = ("_flow", "_is_chunked", "_transport")

    def __init__(self, cycle: RequestResponseCycle) -> None:
        self._transport = cycle.transport
        self._flow = cycle.flow
        self._is_chunked = cycle.chunked_encoding

    @property
    def is_writable(self) -> bool:
        """Whether the connection is open and its write buffer has room."""
        return not (self._flow.write_paused or self._transport.is_closing())

    def write(self, data: bytes) -> None:
        """Send a part of the body, or add it to the write buffer. An empty part would end the body."""
        self._transport.write(b"%x\r\n%b\r\n" % (len(data), data) if self._is_chunked else data)

    async def drain(self) -> None:
        """Wait until the write buffer has room, or the connection is lost."""
        await self._flow.drain()


def _is_body_complete(cycle: RequestResponseCycle) -> bool:
    return not cycle.more_body


def _send_complete_response(cycle: RequestResponseCycle, response: EncodedResponse) -> bool:
    """Write a whole response in one call and tell uvicorn that it is complete. Return False if nothing was written."""
    if cycle.flow.write_paused or cycle.disconnected or cycle.response_started or cycle.access_log:
        return False
    close_header = [] if cycle.keep_alive else [(b"connection", b"close")]
    data = _serialize_response(response, [*cycle.default_headers, *close_header])
    cycle.response_started = cycle.response_complete = True
    cycle.waiting_for_100_continue = False
    cycle.transport.write(data)
    cycle.message_event.set()
    if not cycle.keep_alive:
        cycle.transport.close()
    cycle.on_response()
    return True


def _disable_chunking(cycle: RequestResponseCycle, size: int) -> None:
    """Make uvicorn send the next `size` bytes of the response body without chunked encoding."""
    cycle.chunked_encoding = False
    cycle.expected_content_length = size


def _serialize_response(response: EncodedResponse, server_headers: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return a response as the bytes to send: status line, `server_headers`, its own headers, and body."""
    server_lines = map(b"%s: %s\r\n".__mod__, server_headers)
    return b"".join((STATUS_LINE[response.status], *server_lines, response.header_lines, b"\r\n", response.body))


class HttpServer(uvicorn.Server):
    """A uvicorn server that leaves signals to its caller, and can listen on a second port for TLS.

    Args:
        config: uvicorn's settings.
        open_tls_listener: Opens the TLS port, if there is one. Both ports then share their limits and their shutdown.
    """

    def __init__(self, config: uvicorn.Config, open_tls_listener: ListenerOpener | None = None) -> None:
        super().__init__(config)
        self._open_tls_listener = open_tls_listener
        self._stop_requested = asyncio.Event()

    @contextlib.asynccontextmanager
    async def running(self, sockets: list[socket.socket]) -> AsyncIterator[None]:
        """Serve on `sockets` and the TLS port until the block ends, then shut down gracefully."""
        serve_task = asyncio.create_task(self.serve(sockets))
        try:
            while not self.started and not serve_task.done():  # noqa: ASYNC110 - uvicorn has no event for this
                await asyncio.sleep(0.005)
            yield
        finally:
            self.should_exit = True
            self._stop_requested.set()
            await serve_task

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Open the plain ports and the TLS port."""
        await super().startup(sockets)
        if self._open_tls_listener is not None:
            create_connection = partial(  # type: ignore[call-arg]  # the same arguments as in uvicorn's startup
                self.config.http_protocol_class,
                config=self.config,
                server_state=self.server_state,
                app_state=self.lifespan.state,
            )
            self.servers.append(await self._open_tls_listener(create_connection))

    async def main_loop(self) -> None:
        """Update the Date header every second until the server stops. uvicorn's own loop wakes ten times as often."""
        while not await self.on_tick(0):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._stop_requested.wait(), 1.0)

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Install no signal handlers, because the program has its own."""
        yield
