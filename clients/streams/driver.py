"""Blocking and asyncio drivers that perform the I/O of a consumer's flow (`following.py`) with httpx.

Response bodies are read raw, because httpx does not limit the size of decompressed data.
"""

from __future__ import annotations

import asyncio
import re
import socket
import threading
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from contextlib import suppress
from typing import Any

import httpx

from triplewire.broker.errors import ClientError
from triplewire.broker.outbound.http import create_async_http_client, create_http_client
from triplewire.clients.protocol.authorization import BearerToken, FetchTokenAction
from triplewire.clients.protocol.flows import HttpReply, HttpRequestAction, SleepAction
from triplewire.clients.protocol.http_drivers import (
    build_httpx_request,
    convert_httpx_response,
    translate_httpx_error,
)

from .following import ConsumerActionGenerator, EventBatch, ReadResponseChunkAction
from .settings import StreamSettings

_MAX_ERROR_BODY_BYTES = 64 * 1024
# httpcore's trace events for a new socket. More sockets are tracked than a tracker and its relays need at one time.
_SOCKET_OPENED_TRACE_EVENTS = (".connect_tcp.complete", ".start_tls.complete")  # also those of a proxy
_MAX_TRACKED_SOCKETS = 16
# A server can announce its heartbeat interval in seconds. A busy server may be late, so the connection counts as
# lost only after several intervals.
_HEARTBEAT_INTERVAL_HEADER = "triplewire-sign-of-life"
_SECONDS_PATTERN = re.compile(r"[0-9]{1,9}(\.[0-9]{1,9})?")
_MAX_MISSED_HEARTBEATS = 3
_MIN_IDLE_TIMEOUT_S = 5.0


class ConsumerHttpDriver:
    """Blocking executor of the HTTP requests, reads and waits that a stream consumer's generator yields.

    It has one connection at a time. `transport` is for tests.
    """

    def __init__(self, settings: StreamSettings, transport: httpx.BaseTransport | None = None) -> None:
        self._settings = settings
        self._http_client = create_http_client(
            timeout=_build_timeout(settings),
            transport=transport,
            ca_file=settings.ca_file,
            verify=settings.verify,
        )
        self._stop_event = threading.Event()
        self._response: httpx.Response | None = None
        self._response_body_chunks: Iterator[bytes] = iter(())
        # Opened by httpcore, newest last.
        self._opened_httpcore_streams: deque[Any] = deque(maxlen=_MAX_TRACKED_SOCKETS)

    def iter_event_batches(self, flow: ConsumerActionGenerator) -> Generator[EventBatch]:
        """Perform the I/O that the generator `flow` requests, and yield the batches of events that it produces.

        This continues until the generator returns or `stop` is called. Its errors propagate.
        """
        try:
            action = next(flow)
            while not self._stop_event.is_set():
                if isinstance(action, tuple):
                    yield action
                    action = next(flow)
                    continue
                try:
                    result = self._perform_io_action(action)
                except ClientError as error:
                    if self._stop_event.is_set():
                        return
                    action = flow.throw(error)
                else:
                    action = flow.send(result)
        except StopIteration:
            return
        finally:
            flow.close()
            self._close_response()

    def stop(self) -> None:
        """Stop the iteration from any thread, interrupting a blocked read."""
        self._stop_event.set()
        for stream in tuple(self._opened_httpcore_streams):
            # shutdown() wakes a blocked reader; close() does not.
            connection = stream.get_extra_info("socket")
            if connection is not None:
                with suppress(OSError):  # already closed
                    connection.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Stop the iteration and close the connection."""
        self.stop()
        self._http_client.close()

    def _perform_io_action(
        self, action: HttpRequestAction | SleepAction | FetchTokenAction | ReadResponseChunkAction
    ) -> HttpReply | BearerToken | bytes | None:
        if isinstance(action, SleepAction):
            self._stop_event.wait(action.seconds)
            return None
        if isinstance(action, FetchTokenAction):
            return action.token_source.token(action.refused_token)
        try:
            return (
                self._open_response(action)
                if isinstance(action, HttpRequestAction)
                else next(self._response_body_chunks, b"")
            )
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, _get_io_action_url(action)) from error

    def _open_response(self, call: HttpRequestAction) -> HttpReply:
        self._close_response()
        request = build_httpx_request(self._http_client, call)
        request.extensions["trace"] = self._track_socket
        response = self._http_client.send(request, stream=True)
        _set_body_read_timeout(request, response, call, self._settings)
        self._response = response
        # An empty chunk would look like the end.
        self._response_body_chunks = (chunk for chunk in response.iter_raw() if chunk)
        body = b""
        error_body_limit = _ErrorResponseReadLimit(response, call, self._settings)
        while error_body_limit.should_read_more(body) and (data := next(self._response_body_chunks, b"")):
            body += data
        return convert_httpx_response(response, body, streamed=True)

    def _track_socket(self, event: str, info: dict[str, Any]) -> None:
        if event.endswith(_SOCKET_OPENED_TRACE_EVENTS):
            self._opened_httpcore_streams.append(info["return_value"])
            if self._stop_event.is_set():
                self.stop()

    def _close_response(self) -> None:
        response = self._response
        self._response = None
        if response is not None:
            response.close()


class AsyncConsumerHttpDriver:
    """Executor for asyncio of the HTTP requests, reads and waits that a stream consumer's generator yields.

    It has one connection at a time. `transport` is for tests.
    """

    def __init__(self, settings: StreamSettings, transport: httpx.AsyncBaseTransport | None = None) -> None:
        self._settings = settings
        self._http_client = create_async_http_client(
            timeout=_build_timeout(settings),
            transport=transport,
            ca_file=settings.ca_file,
            verify=settings.verify,
        )
        self._stop_event = asyncio.Event()
        self._response: httpx.Response | None = None
        self._response_body_chunks: AsyncIterator[bytes] | None = None

    async def iter_event_batches(self, flow: ConsumerActionGenerator) -> AsyncGenerator[EventBatch]:
        """Perform the I/O that the generator `flow` requests, and yield the batches of events that it produces.

        This continues until the generator returns or `close` is called. Its errors propagate.
        """
        try:
            action = next(flow)
            while not self._stop_event.is_set():
                if isinstance(action, tuple):
                    yield action
                    action = next(flow)
                    continue
                try:
                    result = await self._perform_io_action(action)
                except ClientError as error:
                    if self._stop_event.is_set():
                        return
                    action = flow.throw(error)
                else:
                    action = flow.send(result)
        except StopIteration:
            return
        finally:
            flow.close()
            await self._close_response()

    async def close(self) -> None:
        """Stop the iteration, even if it runs in another task, and close the connection."""
        self._stop_event.set()
        await self._close_response()
        await self._http_client.aclose()

    async def _perform_io_action(
        self, action: HttpRequestAction | SleepAction | FetchTokenAction | ReadResponseChunkAction
    ) -> HttpReply | BearerToken | bytes | None:
        if isinstance(action, SleepAction):
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stop_event.wait(), action.seconds)
            return None
        if isinstance(action, FetchTokenAction):
            return await action.token_source.token_async(action.refused_token)
        try:
            return (
                await self._open_response(action) if isinstance(action, HttpRequestAction) else await self._read_chunk()
            )
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, _get_io_action_url(action)) from error

    async def _open_response(self, call: HttpRequestAction) -> HttpReply:
        await self._close_response()
        request = build_httpx_request(self._http_client, call)
        response = await self._http_client.send(request, stream=True)
        _set_body_read_timeout(request, response, call, self._settings)
        self._response, self._response_body_chunks = response, response.aiter_raw()
        body = b""
        error_body_limit = _ErrorResponseReadLimit(response, call, self._settings)
        while error_body_limit.should_read_more(body) and (data := await self._read_chunk()):
            body += data
        return convert_httpx_response(response, body, streamed=True)

    async def _read_chunk(self) -> bytes:
        assert self._response_body_chunks is not None  # a Read comes after a Call
        async for chunk in self._response_body_chunks:
            if chunk:
                return chunk
        return b""

    async def _close_response(self) -> None:
        response = self._response
        self._response = None
        if response is not None:
            await response.aclose()


def _build_timeout(settings: StreamSettings) -> httpx.Timeout:
    # The read timeout also covers the response head, which some servers delay until they have an event.
    return httpx.Timeout(settings.timeout_s, read=settings.silence_s)


class _ErrorResponseReadLimit:
    """Size and time limit for reading the body of an error response, which might never end."""

    def __init__(self, response: httpx.Response, call: HttpRequestAction, settings: StreamSettings) -> None:
        self._is_error_response = not response.is_success
        self._deadline = time.monotonic() + _error_body_timeout_s(call, settings)

    def should_read_more(self, body: bytes) -> bool:
        """Return whether the response is an error, and the `body` read so far is within the size and time limits."""
        return self._is_error_response and len(body) < _MAX_ERROR_BODY_BYTES and time.monotonic() < self._deadline


def _error_body_timeout_s(call: HttpRequestAction, settings: StreamSettings) -> float:
    return settings.timeout_s if call.response_timeout_s is None else call.response_timeout_s


def _set_body_read_timeout(
    request: httpx.Request, response: httpx.Response, call: HttpRequestAction, settings: StreamSettings
) -> None:
    """Set the read timeout for the response body. httpcore takes it from the request when it reads the body."""
    if not response.is_success:
        request.extensions["timeout"]["read"] = _error_body_timeout_s(call, settings)
        return
    heartbeat_header = response.headers.get(_HEARTBEAT_INTERVAL_HEADER, "")
    idle_timeout_s = settings.silence_s
    if _SECONDS_PATTERN.fullmatch(heartbeat_header):
        idle_timeout_s = min(idle_timeout_s, max(_MAX_MISSED_HEARTBEATS * float(heartbeat_header), _MIN_IDLE_TIMEOUT_S))
    request.extensions["timeout"]["read"] = idle_timeout_s


def _get_io_action_url(action: HttpRequestAction | ReadResponseChunkAction) -> str:
    return action.url if isinstance(action, HttpRequestAction) else str(action.reply.streamed_response.url)
