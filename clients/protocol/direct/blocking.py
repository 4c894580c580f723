"""Direct requests of the blocking driver, with the standard library's `http.client`."""

from __future__ import annotations

import os
import socket
import time
import weakref
from collections import defaultdict, deque
from contextlib import suppress
from http import client  # noqa: TID251 - `routes.py` has ruled out proxies, and the certificates are ours
from io import BufferedReader
from typing import TypeAlias, cast

import httpx

from triplewire.broker.runtime.tls import client_context
from triplewire.clients.protocol.flows import ConnectionSilent, HttpReply, HttpRequestAction
from triplewire.clients.protocol.network_errors import NetworkFailure, build_network_error
from triplewire.clients.settings import ClientSettings

from .interrupter import RequestInterrupter
from .routes import MAX_IDLE_S, MIN_TIMEOUT_S, DirectRequest, DirectRoutes, Origin, merge_headers

_MAX_IDLE_CONNECTIONS = 100

_Pool: TypeAlias = deque[tuple[client.HTTPConnection, float]]  # each with the time at which it became idle


class _HeadReader:
    """The lines of a response's head, each of which must be complete."""

    def __init__(self, file: BufferedReader) -> None:
        self._file = file

    def readline(self, limit: int) -> bytes:
        line = self._file.readline(limit)
        if not line.endswith(b"\n"):
            raise client.RemoteDisconnected("the server has not sent a complete response")
        return line

    def close(self) -> None:
        """Leave the file open for its response to close."""


class _Response(client.HTTPResponse):
    """A response that notices a truncated head, which `http.client` would take for a response without a body."""

    def begin(self) -> None:
        file = self.fp
        self.fp = cast("BufferedReader", _HeadReader(file))
        try:
            super().begin()
            while self.status < 200:  # `http.client` skips only 100 Continue, and no other interim response
                self.headers = None  # type: ignore[assignment]
                super().begin()
        finally:
            self.fp = file


class DirectTransport:
    """The pooled connections of a blocking driver. Threads can share them, and a forked child opens its own."""

    def __init__(self, settings: ClientSettings, routes: DirectRoutes) -> None:
        self._settings = settings
        self._routes = routes
        self._pools: defaultdict[tuple[Origin, int], _Pool] = defaultdict(deque)
        self._close_pools = weakref.finalize(self, _close_pools, self._pools)

    def send(
        self, call: HttpRequestAction, request: DirectRequest, interrupter: RequestInterrupter | None
    ) -> HttpReply:
        """Send a request once, and return its complete response. Raise `ClientError` if there is none."""
        timeout_s = self._settings.timeout_s if call.response_timeout_s is None else call.response_timeout_s
        timeout_s = max(timeout_s, MIN_TIMEOUT_S)
        pool = self._pools[request.origin, os.getpid()]
        connection = _take_open_connection(pool) or self._connect(request.origin, call.url, timeout_s)
        try:
            connection.sock.settimeout(timeout_s)
            response, body = _exchange(connection, call, request, interrupter or RequestInterrupter())
        except BaseException:
            connection.close()
            raise
        if response.will_close or len(pool) >= _MAX_IDLE_CONNECTIONS or not self._close_pools.alive:
            connection.close()
        else:
            pool.append((connection, time.monotonic()))
        headers = merge_headers(response.headers.raw_items())
        if "set-cookie" in headers:
            self._routes.store_cookies(request.url, response.headers.get_all("set-cookie", []))
        if encoding := headers.get("content-encoding"):
            try:
                body = httpx.Response(200, headers={b"content-encoding": encoding.encode()}, content=body).content
            except httpx.DecodingError as error:
                raise build_network_error(NetworkFailure.INVALID, call.url, error) from error
        return HttpReply(response.status, headers, body)

    def close(self) -> None:
        """Close the idle connections. The others close when their requests end."""
        self._close_pools()

    def _connect(self, origin: Origin, url: str, timeout_s: float) -> client.HTTPConnection:
        connection: client.HTTPConnection
        try:
            if origin.scheme == "https":
                context = client_context(self._settings.ca_file, verify=self._settings.verify)
                connection = client.HTTPSConnection(origin.host, origin.port or 443, timeout=timeout_s, context=context)
            else:
                connection = client.HTTPConnection(origin.host, origin.port or 80, timeout=timeout_s)
            connection.connect()
        except (OSError, OverflowError, UnicodeError, client.InvalidURL) as error:
            raise build_network_error(NetworkFailure.NOT_CONNECTED, url, error) from error
        connection.response_class = _Response
        return connection


def _exchange(
    connection: client.HTTPConnection, call: HttpRequestAction, request: DirectRequest, interrupter: RequestInterrupter
) -> tuple[client.HTTPResponse, bytes]:
    """Send a request on an open connection, and return the response with its body."""
    # The socket is attached before `before_body` tests for a cancellation, so that one of the two sees it.
    interrupter.attach(connection.sock)
    if call.before_body is not None:
        call.before_body()
    try:
        with suppress(ConnectionError):  # A server may refuse the request, and close, before it has read the body.
            connection.request(call.method, request.target, call.body or None, request.headers)
        with connection.getresponse() as response:
            body = response.read()
    except (OSError, ValueError, client.HTTPException) as error:
        _raise_if_interrupted(interrupter)
        failure = NetworkFailure.TIMED_OUT if isinstance(error, TimeoutError) else NetworkFailure.DROPPED
        raise build_network_error(failure, call.url, error) from error
    _raise_if_interrupted(interrupter)  # the body may only seem complete
    return response, body


def _raise_if_interrupted(interrupter: RequestInterrupter) -> None:
    if interrupter.detach():
        raise ConnectionSilent("the connection to the broker has fallen silent")


def _take_open_connection(pool: _Pool) -> client.HTTPConnection | None:
    """Return the idle connection that was used last, unless it has expired or its server has closed it."""
    with suppress(IndexError):  # A test of the length would race with other threads.
        while True:
            connection, idle_since = pool.pop()
            if time.monotonic() - idle_since < MAX_IDLE_S and _is_silent(connection.sock):
                return connection
            connection.close()
    return None


def _is_silent(connection: socket.socket) -> bool:
    connection.setblocking(False)
    try:
        socket.socket.recv(connection, 1, socket.MSG_PEEK)  # `SSLSocket.recv` refuses flags
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _close_pools(pools: dict[tuple[Origin, int], _Pool]) -> None:
    for pool in list(pools.values()):
        with suppress(IndexError):
            while True:
                pool.pop()[0].close()
