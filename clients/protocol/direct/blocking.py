"""Direct requests of the blocking driver, with urllib3."""

from __future__ import annotations

import os
import time
from contextvars import ContextVar
from dataclasses import dataclass
from functools import lru_cache
from http.client import HTTPResponse, RemoteDisconnected  # noqa: TID251 - urllib3 builds on it
from io import BufferedReader
from typing import Any, cast

from urllib3 import HTTPConnectionPool, HTTPSConnectionPool, Retry, Timeout, exceptions
from urllib3.connection import HTTPConnection, HTTPSConnection

from triplewire.broker.errors import ClientError
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.protocol.flows import ConnectionSilent, HttpReply, HttpRequestAction
from triplewire.clients.protocol.network_errors import NetworkFailure, build_network_error
from triplewire.clients.settings import ClientSettings

from .interrupter import RequestInterrupter
from .routes import MAX_IDLE_S, MIN_TIMEOUT_S, DirectRequest, DirectRoutes, Origin

_MAX_IDLE_CONNECTIONS = 100
_NO_RETRIES = Retry(total=False, redirect=False)


@dataclass(slots=True)
class _Exchange:
    """A request in progress. A pool passes no arguments of ours to its connections, so they read `_exchange`."""

    call: HttpRequestAction
    interrupter: RequestInterrupter | None
    is_connected: bool = False


_exchange: ContextVar[_Exchange] = ContextVar("exchange")


class _HeadReader:
    """The lines of a response's head, each of which must be complete."""

    def __init__(self, file: BufferedReader) -> None:
        self._file = file

    def readline(self, limit: int) -> bytes:
        line = self._file.readline(limit)
        if not line.endswith(b"\n"):
            raise RemoteDisconnected("the server has not sent a complete response")
        return line

    def close(self) -> None:
        """Leave the file open for its response to close."""


class _Response(HTTPResponse):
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


class _Connection(HTTPConnection):
    """A connection that expires when idle, and tells the current exchange when its request is about to leave."""

    response_class = _Response
    _used_at = 0.0

    @property
    def is_connected(self) -> bool:
        return time.monotonic() - self._used_at < MAX_IDLE_S and super().is_connected

    def request(self, *arguments: Any, **options: Any) -> None:
        if self.sock is None:
            self.connect()
        assert self.sock is not None
        self._used_at = time.monotonic()
        exchange = _exchange.get()
        exchange.is_connected = True
        # The socket is attached before `before_body` tests for a cancellation, so that one of the two sees it.
        if exchange.interrupter is not None:
            exchange.interrupter.attach(self.sock)
        if exchange.call.before_body is not None:
            exchange.call.before_body()
        super().request(*arguments, **options)


class _TlsConnection(_Connection, HTTPSConnection):
    def connect(self) -> None:
        super().connect()
        self.is_verified = True  # otherwise urllib3 warns about each request of a client that has chosen `verify=False`


class DirectTransport:
    """The pooled connections of a blocking driver. Threads can share them, and a forked child opens its own."""

    def __init__(self, settings: ClientSettings, routes: DirectRoutes) -> None:
        self._settings = settings
        self._routes = routes
        self._pools: dict[tuple[Origin, int], HTTPConnectionPool] = {}

    def send(
        self, call: HttpRequestAction, request: DirectRequest, interrupter: RequestInterrupter | None
    ) -> HttpReply:
        """Send a request, and return its complete response. Raise `ClientError` if there is none."""
        exchange = _Exchange(call, interrupter)
        timeout_s = self._settings.timeout_s if call.response_timeout_s is None else call.response_timeout_s
        token = _exchange.set(exchange)
        try:
            response = self._get_or_create_pool(request.origin).urlopen(
                call.method,
                request.target,
                call.body or None,
                request.headers,
                retries=_NO_RETRIES,
                redirect=False,
                assert_same_host=False,
                timeout=_build_timeout(timeout_s),
            )
        except exceptions.HTTPError as error:
            _raise_if_interrupted(interrupter)
            raise _translate_error(error, exchange) from error
        finally:
            _exchange.reset(token)
        _raise_if_interrupted(interrupter)  # the body may only seem complete
        headers = {name.lower(): value for name, value in response.headers.itermerged()}
        if "set-cookie" in headers:
            self._routes.store_cookies(request.url, response.headers.getlist("set-cookie"))
        return HttpReply(response.status, headers, response.data)

    def close(self) -> None:
        """Close the idle connections. The others close when their requests end."""
        for pool in list(self._pools.values()):
            pool.close()

    def _get_or_create_pool(self, origin: Origin) -> HTTPConnectionPool:
        key = origin, os.getpid()
        # If two threads create a pool at once, `setdefault` gives both the same one.
        return self._pools.get(key) or self._pools.setdefault(key, self._create_pool(origin))

    def _create_pool(self, origin: Origin) -> HTTPConnectionPool:
        pool: HTTPConnectionPool
        if origin.scheme == "https":
            context = client_context(self._settings.ca_file, verify=self._settings.verify)
            pool = HTTPSConnectionPool(
                origin.host, origin.port or 443, maxsize=_MAX_IDLE_CONNECTIONS, ssl_context=context
            )
            pool.ConnectionCls = _TlsConnection
        else:
            pool = HTTPConnectionPool(origin.host, origin.port or 80, maxsize=_MAX_IDLE_CONNECTIONS)
            pool.ConnectionCls = _Connection
        return pool


@lru_cache(maxsize=16)
def _build_timeout(seconds: float) -> Timeout:
    seconds = max(seconds, MIN_TIMEOUT_S)
    return Timeout(connect=seconds, read=seconds)


def _raise_if_interrupted(interrupter: RequestInterrupter | None) -> None:
    if interrupter is not None and interrupter.detach():
        raise ConnectionSilent("the connection to the broker has fallen silent")


def _translate_error(error: exceptions.HTTPError, exchange: _Exchange) -> ClientError:
    # urllib3 wraps the error of the socket, whose own message is clearer.
    reason = next((each for each in (error.__cause__, *error.args) if isinstance(each, Exception)), error)
    if not exchange.is_connected:
        failure = NetworkFailure.NOT_CONNECTED
    elif isinstance(reason, TimeoutError | exceptions.TimeoutError):
        failure = NetworkFailure.TIMED_OUT
    elif isinstance(error, exceptions.DecodeError):
        failure = NetworkFailure.INVALID
    else:
        failure = NetworkFailure.DROPPED
    return build_network_error(failure, exchange.call.url, reason)
