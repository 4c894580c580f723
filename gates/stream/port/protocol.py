"""An HTTP/1.1 connection on the stream port, which parses requests and responds to them in order.

When the client starts to consume a stream, the transport is handed over to an `HttpConsumer`, and the
connection object and its parser are freed. Connections have no timers: the server's periodic sweep enforces their
`abort_deadline`.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from typing import Any, Protocol, cast

import httptools

from triplewire.broker.config import StreamGateConfig
from triplewire.broker.errors import BrokerError, MalformedRequest, RequestTooLarge
from triplewire.gates.http.upgrades import DROPPED_UPGRADE_MESSAGE
from triplewire.gates.stream.accounts import StreamQuotaReservation
from triplewire.gates.stream.requests import StreamingBody, StreamRequest
from triplewire.gates.stream.responses import CONTINUE_RESPONSE, build_error_response, half_close

MAX_REQUEST_HEAD_BYTES = 64 * 1024
# Reading pauses when more requests than this wait for a response.
_MAX_PIPELINED_REQUESTS = 8


class RequestHandler(Protocol):
    """Interface of the server that a connection passes its requests to."""

    config: StreamGateConfig

    def monotonic_time_s(self) -> float:
        """Return the monotonic time in seconds that deadlines refer to."""

    def register_connection(self, connection: StreamPortConnection) -> None:
        """Register a new connection, or raise a `BrokerError` to refuse it."""

    def unregister_connection(self, connection: StreamPortConnection) -> None:
        """Unregister a connection that has closed or has become a consumer."""

    async def serve_request(
        self, connection: StreamPortConnection, request: StreamRequest, body: StreamingBody
    ) -> None:
        """Respond to one request."""


class PendingResponse(Protocol):
    """A response that waits for events, as in a long poll."""

    def on_disconnect(self) -> None:
        """Stop waiting, because the client has disconnected."""


class StreamPortConnection(asyncio.Protocol):
    """A client's HTTP/1.1 connection to the stream server. It parses requests and passes them to `server` in order.

    The server aborts the connection once `abort_deadline` has passed.
    """

    def __init__(self, server: RequestHandler) -> None:
        self._server = server
        self._parser: Any = httptools.HttpRequestParser(self)
        self._url = b""
        self._headers: dict[str, str] = {}
        self._request_head_byte_count = 0
        self._is_parsing_request_head = False
        self._incoming_request_body: StreamingBody | None = None  # of the request being received
        self._queued_requests: deque[tuple[StreamRequest, StreamingBody]] = deque()
        self._current_request: tuple[StreamRequest, StreamingBody] | None = None
        self._request_handler_task: asyncio.Task[None] | None = None
        self._is_upgrading_to_websocket = False  # to WebSocket; no request may follow
        self._is_discarding_input = False
        self._pending_error: BrokerError | None = None  # sent after the responses to earlier requests
        self.pending_response: PendingResponse | None = None  # notified on disconnect
        self.client_address: str | None = None  # of the client
        self.quota_reservation: StreamQuotaReservation | None = None  # in the quota of the client's address
        self.is_disconnected = False
        self.abort_deadline = math.inf
        self.transport: asyncio.Transport = cast("asyncio.Transport", None)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register with the server. If a limit is exceeded, send an error response and close."""
        self.transport = cast("asyncio.Transport", transport)
        try:
            self._server.register_connection(self)
        except BrokerError as error:
            self._stop_parsing_and_send_error(error)
        else:
            self.abort_deadline = self._server.monotonic_time_s() + self._server.config.header_timeout_s

    def connection_lost(self, exc: Exception | None) -> None:
        """Unregister the connection, cancel a waiting long poll, and drop the queued requests.

        Events that were received completely are still published.
        """
        self.is_disconnected = True
        self._server.unregister_connection(self)
        if self.pending_response is not None:
            self.pending_response.on_disconnect()
        for body in (self._incoming_request_body, *(body for _, body in self._queued_requests)):
            if body is not None:
                body.end(disconnected=True)
        self._queued_requests.clear()

    def data_received(self, data: bytes) -> None:
        """Feed bytes from the client to the HTTP parser."""
        if self._is_discarding_input:
            return
        if self._is_upgrading_to_websocket:
            self.abort()  # The client must wait for the handshake response (RFC 6455, 4.1).
            return
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._handle_upgrade(data[upgrade.args[0] :])
        except httptools.HttpParserCallbackError as error:
            cause = error.__context__
            self._stop_parsing_and_send_error(
                cause if isinstance(cause, BrokerError) else MalformedRequest("the request cannot be parsed")
            )
        except httptools.HttpParserError as error:
            self._stop_parsing_and_send_error(MalformedRequest(f"this is not an HTTP request: {error}"))
        else:
            if self._is_parsing_request_head:
                self._enforce_request_head_limit(len(data))

    def on_message_begin(self) -> None:
        """Reset the parser state at the start of a request."""
        self._url = b""
        self._headers = {}
        self._request_head_byte_count = 0
        self._is_parsing_request_head = True
        if self._current_request is None:
            self.abort_deadline = self._server.monotonic_time_s() + self._server.config.header_timeout_s

    def on_url(self, url: bytes) -> None:
        """Collect a fragment of the request target."""
        self._url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        """Collect a header. Repeated headers are joined with commas (RFC 9110, 5.3)."""
        key = name.decode("latin-1").lower()
        text = value.decode("latin-1")
        previous = self._headers.get(key)
        self._headers[key] = text if previous is None else f"{previous}, {text}"

    def on_headers_complete(self) -> None:
        """Queue the request whose head was just parsed.

        Its body is then read only as fast as its handler consumes it.
        """
        if self._parser.should_upgrade():
            return
        self._is_parsing_request_head = False
        request = self._build_request()
        length = request.headers.get("content-length", "")
        continuous = request.path.endswith("/publish-cont")
        if length.isdigit() and int(length) > self._server.config.body_bytes and not continuous:
            raise RequestTooLarge(f"the body is over {self._server.config.body_bytes} bytes (stream.body_bytes)")
        self._incoming_request_body = StreamingBody(self.transport)
        self._queued_requests.append((request, self._incoming_request_body))
        expects_continue = request.headers.get("expect", "").lower() == "100-continue"
        if expects_continue and request.http_version != "1.0" and self._current_request is None:  # RFC 9110, 15.2
            self.transport.write(CONTINUE_RESPONSE)
        body_timeout_s = math.inf if continuous else self._server.config.body_timeout_s
        self.abort_deadline = self._server.monotonic_time_s() + body_timeout_s
        self._serve_next_request()

    def on_body(self, data: bytes) -> None:
        """Pass a chunk of the body to the request's handler."""
        if self._incoming_request_body is not None:
            self._incoming_request_body.add_chunk(data)

    def on_message_complete(self) -> None:
        """Mark the body as complete, and pause reading if too many requests are queued."""
        if self._parser.should_upgrade():
            return
        if self._incoming_request_body is not None:
            self._incoming_request_body.end()
            self._incoming_request_body = None
        self.abort_deadline = math.inf
        if len(self._queued_requests) > _MAX_PIPELINED_REQUESTS:
            self.transport.pause_reading()

    def send_response(self, data: bytes) -> None:
        """Send the complete response to the current request, and start on the next request."""
        assert self._current_request is not None
        request, body = self._current_request
        self._current_request = self.pending_response = None
        if self.is_disconnected:
            return
        self.transport.write(data)
        if not body.is_complete:
            self._half_close()  # The rest of the body is not needed.
        elif not request.keep_alive:
            self.transport.close()
        else:
            if not (self._queued_requests or self._is_parsing_request_head or self._incoming_request_body):
                self.abort_deadline = self._server.monotonic_time_s() + self._server.config.keep_alive_s
            self._serve_next_request()

    @property
    def can_keep_alive(self) -> bool:
        """Whether the connection can stay open after the response to the current request."""
        return (
            self._current_request is not None
            and self._current_request[0].keep_alive
            and self._current_request[1].is_complete
        )

    def detach_transport(self) -> asyncio.Transport:
        """Unregister this connection and return its transport, for a consumer to take over."""
        self._server.unregister_connection(self)
        self._current_request = self._parser = self._request_handler_task = None
        self._is_discarding_input = True
        return self.transport

    def abort(self) -> None:
        """Abort the connection immediately."""
        self.transport.abort()

    def _build_request(self) -> StreamRequest:
        parser, headers = self._parser, self._headers
        try:
            url = httptools.parse_url(self._url)
        except httptools.HttpParserInvalidURLError as error:
            raise MalformedRequest("the request's target is not a URL") from error
        if "sec-websocket-key" in headers and not self._is_upgrading_to_websocket and parser.get_method() == b"GET":
            raise MalformedRequest(DROPPED_UPGRADE_MESSAGE)
        # RFC 9112, 3.2 requires Host in HTTP/1.1, but devices that write their requests by hand omit it.
        return StreamRequest(
            method=parser.get_method().decode("latin-1"),
            path=(url.path or b"/").decode("latin-1"),
            query=(url.query or b"").decode("latin-1"),
            headers=headers,
            http_version=parser.get_http_version(),
            keep_alive=parser.should_keep_alive() and not self._is_upgrading_to_websocket,
            is_websocket=self._is_upgrading_to_websocket,
        )

    def _serve_next_request(self) -> None:
        if self._pending_error is not None and not (self._current_request or self._queued_requests):
            self.transport.write(build_error_response(self._pending_error, keep_alive=False))
            self._half_close()
        elif self._current_request is None and self._queued_requests:
            self._current_request = request, body = self._queued_requests.popleft()
            if len(self._queued_requests) == _MAX_PIPELINED_REQUESTS:
                self.transport.resume_reading()
            self._request_handler_task = asyncio.get_running_loop().create_task(
                self._server.serve_request(self, request, body)
            )

    def _handle_upgrade(self, trailing_data: bytes) -> None:
        requested_protocol = self._headers.get("upgrade", "").lower()
        if self._parser.get_method() == b"GET" and requested_protocol == "websocket":
            self._upgrade_to_websocket(trailing_data)
        else:
            self._reparse_without_upgrade_header(trailing_data)

    def _upgrade_to_websocket(self, trailing_data: bytes) -> None:
        """Queue a WebSocket handshake like any other request. If it is refused, the connection closes afterwards."""
        self._is_parsing_request_head = False
        self._is_upgrading_to_websocket = True
        if trailing_data:
            self._stop_parsing_and_send_error(
                MalformedRequest("a WebSocket client must wait for the handshake response before sending data")
            )
            return
        try:
            request = self._build_request()
        except MalformedRequest as error:
            self._stop_parsing_and_send_error(error)
            return
        body = StreamingBody(self.transport)
        body.end()
        self._queued_requests.append((request, body))
        self.abort_deadline = math.inf
        self._serve_next_request()

    def _reparse_without_upgrade_header(self, trailing_data: bytes) -> None:
        """Treat a request for an unsupported upgrade, such as Java's h2c, as an ordinary request (RFC 9110, 7.8).

        A parser that has seen the Upgrade header would skip the body, so a new parser reads the head again
        without it.
        """
        method = self._parser.get_method()
        if method == b"CONNECT":
            self._stop_parsing_and_send_error(MalformedRequest("CONNECT is not supported: this server is not a proxy"))
            return
        head = [b"%b %b HTTP/%b" % (method, self._url, self._parser.get_http_version().encode())]
        head += [f"{name}: {value}".encode("latin-1") for name, value in self._headers.items() if name != "upgrade"]
        self._parser = httptools.HttpRequestParser(self)
        self.data_received(b"\r\n".join(head) + b"\r\n\r\n" + trailing_data)

    def _enforce_request_head_limit(self, size: int) -> None:
        self._request_head_byte_count += size
        if self._request_head_byte_count > MAX_REQUEST_HEAD_BYTES:
            self._stop_parsing_and_send_error(RequestTooLarge(f"the headers are over {MAX_REQUEST_HEAD_BYTES} bytes"))

    def _stop_parsing_and_send_error(self, error: BrokerError) -> None:
        """Stop parsing, and send `error` after the responses to the earlier requests."""
        self._is_discarding_input = True
        self._pending_error = error
        if self._incoming_request_body is not None:
            self._incoming_request_body.end(disconnected=True)
        self._serve_next_request()

    def _half_close(self) -> None:
        """Close the sending side, and discard any further input."""
        self._is_discarding_input = True
        self._pending_error = None
        self.abort_deadline = self._server.monotonic_time_s() + self._server.config.header_timeout_s
        if self._incoming_request_body is not None:
            self._incoming_request_body.end(disconnected=True)
        self._queued_requests.clear()
        self.transport.resume_reading()
        half_close(self.transport)
