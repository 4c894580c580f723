"""The HTTP fast path: serving short SPARQL requests without ASGI.

An ASGI call needs a scope, a task and several turns of the event loop, and at least doubles the processor time of a
short query or update. The fast path serves such a request inside `data_received`. A client cannot tell the
difference: `tests/gates/http/test_fast_path.py` compares its responses with those of the general path in
`connection.py`.

Theory of operation
-------------------

A request's *head* is its request line and headers. Clients send the same head again and again with different
bodies, so everything that follows from the head is computed once. The application *prepares* a handler for it,
which then only has to check the token and the quotas and execute the body (see `prepared.py`). A request takes one
of three routes:

1. Cached head. The received bytes are exactly one request, and its head is in the cache, byte for byte. Only the value
   of its Idempotency-Key may differ, which is passed to the handler. The HTTP parser does not run.
2. New head. The parser runs, but the ASGI call is held back. If the complete body is short and arrived with the
   head, the application prepares a handler, which is called and cached.
3. Fallback. Anything else goes to the ASGI application: a head for which there is no handler, a body that is long
   or arrives in parts, or a request behind an unfinished response. A handler may also *decline* a request, for
   example a query that is more than a lookup. It has then changed nothing, except that it may have counted the
   request against the rate limits, which the ASGI application must not do again.

Three details keep the first route common and cheap:

- Clients such as httpx write the head and the body separately. The head of a short POST is therefore held for up to
  20 ms, and then processed together with its body.
- If requests from different connections alternate, their responses are *deferred* to the end of the event loop's
  iteration. Every write wakes a client, and leaves the processor's caches cold for the next request.
- An update that needs the core thread gets a *pending* response. Until that response is written, further input is
  buffered and reading pauses, which keeps the responses in order. Only a cached head can get a pending response,
  because on the second route the parser may already have read the next request.
"""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypeAlias

from .connection import ConnectionLimits, HttpConnection
from .prepared import FastPathApplication, FastPathRefusal, FastPathRequestHandler, PendingHttpResponse
from .response import EncodedResponse

_MAX_BODY_BYTES = 16 * 1024
_MAX_CACHED_REQUEST_HEADS = 1024
_MAX_CACHED_HEAD_BYTES = 2048
_MAX_BODY_WAIT_S = 0.02
_END_OF_HEADERS = b"\r\n\r\n"
_HANDLER_CACHE_MISS = None, 0
# The complete head of a POST with a Content-Length from 1 to 9999 and without an Expect header.
_SHORT_POST_HEADERS_PATTERN = re.compile(
    rb"POST (?=(?:[^\r]++\r\n)+?content-length: *+[1-9][0-9]{0,3}\r\n)(?>(?!expect:)[^\r]++\r\n)++\r\n",
    re.IGNORECASE,
)
# A header line that is valid whatever its value is, and that the parser would read in the same way.
_PLAIN_KEY_HEADER_PATTERN = re.compile(rb'\r\n(?i:idempotency-key): ([\w.:~"-]{1,255})(?=\r\n[^ \t]|\Z)')

# A request's head, or its parts before and after the line with its idempotency key.
_CacheKey: TypeAlias = bytes | tuple[bytes, bytes]


def _split_off_idempotency_key(head: bytes) -> tuple[_CacheKey, str | None]:
    """Return what a head shares with those of its client's other requests, and the value of its Idempotency-Key."""
    match = _PLAIN_KEY_HEADER_PATTERN.search(head)
    if match is None:
        return head, None
    return (head[: match.start()], head[match.end() :]), match[1].decode()


@dataclass(slots=True)
class HttpFastPathState:
    """The cache of request handlers that all connections of one server share, to serve requests without ASGI.

    Attributes:
        asgi_application: Prepares the handlers.
        handlers_by_request_head: The handler and the body length for each recently seen head.
        last_connection_id: The `id` of the connection that most recently sent a cached head.
    """

    asgi_application: FastPathApplication
    handlers_by_request_head: dict[_CacheKey, tuple[FastPathRequestHandler, int]] = field(default_factory=dict)
    last_connection_id: int = 0


class FastPathConnection(HttpConnection):
    """An HTTP connection that serves short requests directly, and passes all others to the ASGI application.

    Give uvicorn `partial(FastPathConnection, fast_path, limits)` as its `http` setting.
    """

    def __init__(self, shared_state: HttpFastPathState, limits: ConnectionLimits, **uvicorn_arguments: Any) -> None:
        super().__init__(limits, **uvicorn_arguments)
        self._shared_state = shared_state
        # An unparsed head that waits for its body, and the timer that ends the wait.
        self._headers_awaiting_body: tuple[bytes, asyncio.TimerHandle] | None = None
        # The bytes that are being parsed, if they start with a new request.
        self._raw_request_being_parsed = b""
        # The body of the current request. None unless its ASGI call is being held back.
        self._body_chunks: list[bytes] | None = None
        # Set if a cached handler declined the current request, so that the handler is not called twice.
        self._cached_handler_refusal: FastPathRefusal | None = None
        self._deferred_response: EncodedResponse | None = None
        # Input that arrived while a response is pending. None unless a response is pending.
        self._input_buffered_until_response: bytes | None = None

    def data_received(self, data: bytes) -> None:
        """Serve a request without parsing it if its exact headers have a cached handler, or else parse the bytes."""
        if self._has_sent_rejection:
            return
        if self._deferred_response is not None:
            self._write_deferred_response()
        if self._input_buffered_until_response is not None:
            self._input_buffered_until_response += data
            self._pause_reading()
            return
        starts_request = not (self._is_reading_headers or self._is_reading_body)
        if self._headers_awaiting_body is not None:
            data = self._pop_headers_awaiting_body() + data
        elif starts_request and data.endswith(_END_OF_HEADERS) and self._try_to_wait_for_post_body(data):
            return
        if not starts_request or not self._try_serve_with_cached_handler(data):
            self._feed_http_parser(data, starts_request=starts_request)

    # Waiting for the body of a short POST

    def _try_to_wait_for_post_body(self, data: bytes) -> bool:
        """Buffer `data` briefly if it is the headers of a short POST whose body is yet to come. Return True if so."""
        if len(data) > _MAX_CACHED_HEAD_BYTES or not _SHORT_POST_HEADERS_PATTERN.fullmatch(data):
            return False
        self._cancel_keep_alive_timer()
        self._headers_awaiting_body = (
            data,
            self.loop.call_later(_MAX_BODY_WAIT_S, self._parse_headers_without_body),
        )
        return True

    def _pop_headers_awaiting_body(self) -> bytes:
        if self._headers_awaiting_body is None:
            return b""
        (head, timer) = self._headers_awaiting_body
        self._headers_awaiting_body = None
        timer.cancel()
        return head

    def _parse_headers_without_body(self) -> None:
        """Stop waiting for the body of a POST, and parse its request line and headers alone."""
        if head := self._pop_headers_awaiting_body():
            self._feed_http_parser(head, starts_request=True)

    # Route 1: a cached head

    def _try_serve_with_cached_handler(self, data: bytes) -> bool:
        """Serve `data` if it is one request whose request line and headers have a cached handler.

        Return whether the request was served.
        """
        fast_path = self._shared_state
        head, _, body = data.partition(_END_OF_HEADERS)
        handler, body_length = fast_path.handlers_by_request_head.get(head, _HANDLER_CACHE_MISS)
        key_header = None
        if handler is None and len(head) <= _MAX_CACHED_HEAD_BYTES:
            cache_key, key_header = _split_off_idempotency_key(head)
            handler, body_length = fast_path.handlers_by_request_head.get(cache_key, _HANDLER_CACHE_MISS)
        if handler is None or len(body) != body_length or self._is_still_responding():
            return False
        is_only_client = fast_path.last_connection_id == id(self)
        fast_path.last_connection_id = id(self)
        response = handler(body, self._client_address, True, key_header)
        if isinstance(response, FastPathRefusal):
            self._cached_handler_refusal = response
            return False
        if self._header_timeout_timer is not None:
            self._cancel_header_timer()
        if isinstance(response, PendingHttpResponse):
            self._input_buffered_until_response = b""
            response.future.add_done_callback(partial(self._write_awaited_response, response))
        elif is_only_client:
            self._write_response(response)
        else:
            self._deferred_response = response
            self.loop.call_soon(self._write_deferred_response)
        return True

    def _write_deferred_response(self) -> None:
        response = self._deferred_response
        self._deferred_response = None
        if response is not None and not self.transport.is_closing():
            self._write_response(response)

    def _write_awaited_response(self, pending: PendingHttpResponse[EncodedResponse], _future: object) -> None:
        """Write a response that has become ready, then process the input that arrived in the meantime."""
        buffered_input = self._input_buffered_until_response
        self._input_buffered_until_response = None
        response = pending.get_response()
        if self.transport.is_closing():
            return
        if self._is_shutting_down:
            self._write_response(response._replace(header_lines=response.header_lines + b"connection: close\r\n"))
            self.transport.close()
            return
        self._write_response(response)
        if buffered_input:
            self._resume_reading()
            self.data_received(buffered_input)

    # Route 2: a new head

    def _feed_http_parser(self, data: bytes, *, starts_request: bool) -> None:
        self._raw_request_being_parsed = data if starts_request else b""
        try:
            super().data_received(data)
        finally:
            self._raw_request_being_parsed = b""  # an idle connection retains no input

    def _dispatch_request(self) -> None:
        """Delay calling the ASGI application until it is known whether the body arrived together with the headers.

        If it did, the request may be served without ASGI.
        """
        if self._is_reading_body and not self._is_still_responding() and not self._expects_100_continue():
            self._body_chunks = []
        else:
            self._start_asgi_application()

    def on_body(self, body: bytes) -> None:
        """Collect a chunk of the request body, or pass it to the application if that is already running."""
        if self._body_chunks is None:
            super().on_body(body)
        else:
            self._body_chunks.append(body)

    def on_message_complete(self) -> None:
        """Serve the fully received request without ASGI if possible, and otherwise leave it to the ASGI application."""
        if self._body_chunks is not None:
            response = self._cached_handler_refusal or self._create_and_call_request_handler(
                b"".join(self._body_chunks)
            )
            self._cached_handler_refusal = None
            if not isinstance(response, FastPathRefusal):
                self._body_chunks = None
                self._is_reading_body = False
                self._write_response(response)
                return
            self._fall_back_to_asgi(is_counted=response is FastPathRefusal.COUNTED_AGAINST_RATE_LIMIT)
        super().on_message_complete()

    def _create_and_call_request_handler(self, body: bytes) -> EncodedResponse | FastPathRefusal:
        """Create and cache a handler for the request line and headers just parsed, and call it with `body`."""
        scope = self._build_fast_path_asgi_scope() if len(body) <= _MAX_BODY_BYTES else None
        handler = None if scope is None else self._shared_state.asgi_application.create_fast_path_handler(scope)
        if handler is None:
            return FastPathRefusal.NOT_COUNTED_AGAINST_RATE_LIMIT
        self._cache_handler_for_request_head(handler, len(body))
        response = handler(body, self._client_address, False, None)
        assert not isinstance(response, PendingHttpResponse), "the parser may have read the next request"
        return response

    def _cache_handler_for_request_head(self, handler: FastPathRequestHandler, body_length: int) -> None:
        """Cache `handler` under the raw request line and headers of the current request.

        This happens only if the request has a body, and arrived alone and in one piece.
        """
        head, _, body = self._raw_request_being_parsed.partition(_END_OF_HEADERS)
        if not body_length or len(body) != body_length or len(head) > _MAX_CACHED_HEAD_BYTES:
            return
        cached_heads = self._shared_state.handlers_by_request_head
        if len(cached_heads) >= _MAX_CACHED_REQUEST_HEADS:
            cached_heads.clear()
        cache_key, _ = _split_off_idempotency_key(head)
        cached_heads[cache_key] = handler, body_length

    # Route 3: the fallback

    def _on_partial_body(self) -> None:
        """Pass the request to the ASGI application, because its body did not arrive together with its headers."""
        if self._body_chunks is not None:
            self._fall_back_to_asgi()
        super()._on_partial_body()

    def _fall_back_to_asgi(self, *, is_counted: bool = False) -> None:
        """Pass a request that cannot be served directly to the ASGI application, with the body received so far."""
        chunks = self._body_chunks
        self._body_chunks = None
        self._start_asgi_application(is_counted=is_counted)
        for chunk in chunks or ():
            super().on_body(chunk)

    # Closing: a response that is due is written first

    def eof_received(self) -> bool:  # type: ignore[override]
        """Write any response that is ready but unsent, because the client has closed its side of the connection."""
        self._write_deferred_response()
        return super().eof_received()

    def _owes_response(self) -> bool:
        return self._input_buffered_until_response is not None or super()._owes_response()

    def connection_lost(self, exc: Exception | None) -> None:
        """Discard the request headers that were still waiting for their body when the connection closed."""
        self._pop_headers_awaiting_body()
        super().connection_lost(exc)

    def _close_if_idle(self) -> None:
        self._write_deferred_response()
        # If a response is pending, writing it starts the next timer.
        if self._input_buffered_until_response is None:
            super()._close_if_idle()

    def _close_after_response(self) -> None:
        self._write_deferred_response()
        self._parse_headers_without_body()
        if self._input_buffered_until_response is None:
            super()._close_after_response()
