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

1. Cached head. The received bytes are exactly one request, and its head is in the cache, byte for byte. The HTTP
   parser does not run.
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
from typing import Any

from .connection import ConnectionLimits, HttpConnection
from .prepared import Declined, FastPathApplication, PendingResult, PreparedHandler
from .response import EncodedResponse

_MAX_BODY_BYTES = 16 * 1024
_MAX_CACHED_HEADS = 1024
_MAX_CACHED_HEAD_BYTES = 2048
_MAX_BODY_WAIT_S = 0.02
_END_OF_HEAD = b"\r\n\r\n"
_NOT_CACHED = None, 0
# The complete head of a POST with a Content-Length from 1 to 9999 and without an Expect header.
_HEAD_OF_SHORT_POST = re.compile(
    rb"POST (?=(?:[^\r]++\r\n)+?content-length: *+[1-9][0-9]{0,3}\r\n)(?:(?!expect:)[^\r]++\r\n)++\r\n",
    re.IGNORECASE,
)


@dataclass(slots=True)
class FastPath:
    """The state of the fast path that all connections of one server share.

    Attributes:
        application: Prepares the handlers.
        cached_heads: The handler and the body length for each recently seen head.
        last_connection_id: The `id` of the connection that most recently sent a cached head.
    """

    application: FastPathApplication
    cached_heads: dict[bytes, tuple[PreparedHandler, int]] = field(default_factory=dict)
    last_connection_id: int = 0


class FastPathConnection(HttpConnection):
    """An HTTP connection that serves short requests directly, and passes all others to the ASGI application.

    Give uvicorn `partial(FastPathConnection, fast_path, limits)` as its `http` setting.
    """

    def __init__(self, fast_path: FastPath, limits: ConnectionLimits, **uvicorn_arguments: Any) -> None:
        super().__init__(limits, **uvicorn_arguments)
        self._fast_path = fast_path
        # An unparsed head that waits for its body, and the timer that ends the wait.
        self._held_head: tuple[bytes, asyncio.TimerHandle] | None = None
        # The bytes that are being parsed, if they start with a new request.
        self._request_bytes = b""
        # The body of the current request. None unless its ASGI call is being held back.
        self._body_chunks: list[bytes] | None = None
        # Set if a cached handler declined the current request, so that the handler is not called twice.
        self._declined: Declined | None = None
        self._deferred_response: EncodedResponse | None = None
        # Input that arrived while a response is pending. None unless a response is pending.
        self._buffered_input: bytes | None = None
        self._is_shutting_down = False

    def data_received(self, data: bytes) -> None:
        """Serve a request with a cached head, or pass the bytes to the parser."""
        if self._is_rejected:
            return
        if self._deferred_response is not None:
            self._write_deferred_response()
        if self._buffered_input is not None:
            self._buffered_input += data
            self._pause_reading()
            return
        starts_request = not (self._is_reading_head or self._is_reading_body)
        if self._held_head is not None:
            data = self._pop_held_head() + data
        elif starts_request and data.endswith(_END_OF_HEAD) and self._try_to_hold_head(data):
            return
        if not starts_request or not self._try_cached_head(data):
            self._parse_input(data, starts_request=starts_request)

    # Waiting for the body of a short POST

    def _try_to_hold_head(self, data: bytes) -> bool:
        """Hold `data` back if it is the head of a short POST without the body. Return whether it was held."""
        if len(data) > _MAX_CACHED_HEAD_BYTES or not _HEAD_OF_SHORT_POST.fullmatch(data):
            return False
        self._cancel_keep_alive_timer()
        self._held_head = data, self.loop.call_later(_MAX_BODY_WAIT_S, self._parse_held_head)
        return True

    def _pop_held_head(self) -> bytes:
        if self._held_head is None:
            return b""
        (head, timer), self._held_head = self._held_head, None
        timer.cancel()
        return head

    def _parse_held_head(self) -> None:
        """Stop waiting for the body, and parse the head alone."""
        if head := self._pop_held_head():
            self._parse_input(head, starts_request=True)

    # Route 1: a cached head

    def _try_cached_head(self, data: bytes) -> bool:
        """Serve `data` if it is exactly one request with a cached head. Return whether it was served."""
        fast_path = self._fast_path
        head, _, body = data.partition(_END_OF_HEAD)
        handler, body_length = fast_path.cached_heads.get(head, _NOT_CACHED)
        if handler is None or len(body) != body_length or self._is_busy():
            return False
        is_only_client = fast_path.last_connection_id == id(self)
        fast_path.last_connection_id = id(self)
        response = handler(body, self._client_address, True)
        if isinstance(response, Declined):
            self._declined = response
            return False
        if self._header_timer is not None:
            self._cancel_header_timer()
        if isinstance(response, PendingResult):
            self._buffered_input = b""
            response.future.add_done_callback(partial(self._write_pending_response, response))
        elif is_only_client:
            self._write_response(response)
        else:
            self._deferred_response = response
            self.loop.call_soon(self._write_deferred_response)
        return True

    def _write_deferred_response(self) -> None:
        response, self._deferred_response = self._deferred_response, None
        if response is not None and not self.transport.is_closing():
            self._write_response(response)

    def _write_pending_response(self, pending: PendingResult[EncodedResponse], _future: object) -> None:
        """Write a response that has become ready, then process the input that arrived in the meantime."""
        buffered_input, self._buffered_input = self._buffered_input, None
        response = pending.get_result()
        if self.transport.is_closing():
            return
        if self._is_shutting_down:
            self._write_response(
                response._replace(header_lines=response.header_lines + b"connection: close\r\n")
            )
            self.transport.close()
            return
        self._write_response(response)
        if buffered_input:
            self._resume_reading()
            self.data_received(buffered_input)

    # Route 2: a new head

    def _parse_input(self, data: bytes, *, starts_request: bool) -> None:
        self._request_bytes = data if starts_request else b""
        try:
            super().data_received(data)
        finally:
            self._request_bytes = b""  # an idle connection retains no input

    def _dispatch_request(self) -> None:
        """Hold the ASGI call back until it is known whether the body arrived with the head."""
        if self._is_reading_body and not self._is_busy() and not self._expects_continue():
            self._body_chunks = []
        else:
            self._start_application()

    def on_body(self, body: bytes) -> None:
        """Collect a chunk of the request body, or pass it to the application if that is already running."""
        if self._body_chunks is None:
            super().on_body(body)
        else:
            self._body_chunks.append(body)

    def on_message_complete(self) -> None:
        """Serve the complete request directly if possible, and otherwise fall back to the application."""
        if self._body_chunks is not None:
            response = self._declined or self._call_new_handler(b"".join(self._body_chunks))
            self._declined = None
            if not isinstance(response, Declined):
                self._body_chunks, self._is_reading_body = None, False
                self._write_response(response)
                return
            self._fall_back(is_counted=response is Declined.COUNTED)
        super().on_message_complete()

    def _call_new_handler(self, body: bytes) -> EncodedResponse | Declined:
        """Prepare a handler for the head that was just parsed, cache it, and call it with `body`."""
        scope = self._get_simple_request_scope() if len(body) <= _MAX_BODY_BYTES else None
        handler = None if scope is None else self._fast_path.application.prepare(scope)
        if handler is None:
            return Declined.UNCOUNTED
        self._cache_head(handler, len(body))
        response = handler(body, self._client_address, False)
        assert not isinstance(response, PendingResult), "the parser may have read the next request"
        return response

    def _cache_head(self, handler: PreparedHandler, body_length: int) -> None:
        """Cache the head of the current request, if the request has a body and arrived alone and in one piece."""
        head, _, body = self._request_bytes.partition(_END_OF_HEAD)
        if not body_length or len(body) != body_length or len(head) > _MAX_CACHED_HEAD_BYTES:
            return
        cached_heads = self._fast_path.cached_heads
        if len(cached_heads) >= _MAX_CACHED_HEADS:
            cached_heads.clear()
        cached_heads[head] = handler, body_length

    # Route 3: the fallback

    def _on_partial_body(self) -> None:
        """Fall back to the application, because the body did not arrive with the head."""
        if self._body_chunks is not None:
            self._fall_back()
        super()._on_partial_body()

    def _fall_back(self, *, is_counted: bool = False) -> None:
        """Start the ASGI call that was held back, and give it the part of the body that has arrived."""
        chunks, self._body_chunks = self._body_chunks, None
        self._start_application(is_counted=is_counted)
        for chunk in chunks or ():
            super().on_body(chunk)

    # Closing: a response that is due is written first

    def eof_received(self) -> None:
        """Write the deferred response before the connection closes."""
        self._write_deferred_response()

    def connection_lost(self, exc: Exception | None) -> None:
        """Discard the held head of the closed connection."""
        self._pop_held_head()
        super().connection_lost(exc)

    def _close_if_idle(self) -> None:
        self._write_deferred_response()
        if self._buffered_input is None:  # otherwise, writing the pending response starts the next timer
            super()._close_if_idle()

    def _close_after_response(self) -> None:
        self._write_deferred_response()
        self._parse_held_head()
        if self._buffered_input is None:
            super()._close_after_response()
        self._is_shutting_down = True
