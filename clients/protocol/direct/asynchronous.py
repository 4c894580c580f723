"""Direct requests of the asyncio driver, with aiohttp."""

from __future__ import annotations

import asyncio
import ssl
import weakref
from functools import cached_property, lru_cache, partial

import aiohttp
from aiohttp.abc import AbstractStreamWriter
from aiohttp.http_exceptions import ContentEncodingError
from yarl import URL

from triplewire.broker.errors import ClientError
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.protocol.flows import HttpReply, HttpRequestAction
from triplewire.clients.protocol.network_errors import NetworkFailure, build_network_error
from triplewire.clients.settings import ClientSettings

from .routes import MAX_IDLE_S, MIN_TIMEOUT_S, DirectRequest, DirectRoutes, merge_headers

_MAX_HEADER_BYTES = 64 * 1024  # as in the other libraries; a header can have several warnings
_MAX_BUFFERED_BODY_BYTES = 16 * 1024  # writing such a body never waits

_parse_encoded_url = lru_cache(maxsize=64)(partial(URL, encoded=True))


class _Body(aiohttp.BytesPayload):
    """The body of a request, which calls `before_body`, and has the time limit that aiohttp lacks for writing.

    Attributes:
        error: The exception of `before_body`, which aiohttp would turn into an error of the connection.
    """

    def __init__(self, call: HttpRequestAction, timeout_s: float) -> None:
        super().__init__(call.body)
        self._call = call
        self._timeout_s = timeout_s
        self.error: Exception | None = None

    async def write_with_length(self, writer: AbstractStreamWriter, content_length: int | None) -> None:
        try:
            if self._call.before_body is not None:
                self._call.before_body()
        except Exception as error:
            self.error = error
            raise
        if len(self._call.body) <= _MAX_BUFFERED_BODY_BYTES:
            await writer.write(self._call.body)
            return
        async with asyncio.timeout(self._timeout_s):
            await writer.write(self._call.body)


class _Connector(aiohttp.TCPConnector):
    def __del__(self, _warnings: object = None) -> None:
        """Log no error about a client that was not closed. Its sockets close when they are collected."""


class AsyncDirectTransport:
    """The pooled connections of an asyncio driver, which belong to the running event loop."""

    def __init__(self, settings: ClientSettings, routes: DirectRoutes) -> None:
        self._settings = settings
        self._routes = routes
        self.loop = asyncio.get_running_loop()
        connector = _Connector(keepalive_timeout=MAX_IDLE_S, use_dns_cache=False, resolver=aiohttp.ThreadedResolver())
        self._session = aiohttp.ClientSession(
            connector=connector,
            cookie_jar=aiohttp.DummyCookieJar(),
            max_line_size=_MAX_HEADER_BYTES,
            max_field_size=_MAX_HEADER_BYTES,
        )
        self._session._retry_connection = False  # noqa: SLF001 - or it would repeat a GET after a broken connection
        weakref.finalize(self, self._session.detach)  # see `_Connector`

    async def send(self, call: HttpRequestAction, request: DirectRequest) -> HttpReply:
        """Send a request, and return its complete response. Raise `ClientError` if there is none."""
        timeout_s = self._settings.timeout_s if call.response_timeout_s is None else call.response_timeout_s
        body = _Body(call, timeout_s) if call.body else None
        try:
            async with self._session.request(
                call.method,
                _parse_encoded_url(request.url),
                headers=request.headers,
                data=body,
                allow_redirects=False,
                timeout=_build_timeout(timeout_s),
                ssl=self._tls_context if request.origin.scheme == "https" else True,
            ) as response:
                content = await response.read()
        except (aiohttp.ClientError, aiohttp.http.HttpProcessingError, OSError) as error:
            if body is not None and body.error is not None:
                raise body.error from None
            raise _translate_error(error, call.url) from error
        headers = merge_headers(response.headers.items())
        if "set-cookie" in headers:
            self._routes.store_cookies(request.url, response.headers.getall("set-cookie"))
        return HttpReply(response.status, headers, content)

    async def close(self) -> None:
        """Close every connection."""
        await self._session.close()

    @cached_property
    def _tls_context(self) -> ssl.SSLContext:
        return client_context(self._settings.ca_file, verify=self._settings.verify)


@lru_cache(maxsize=16)
def _build_timeout(seconds: float) -> aiohttp.ClientTimeout:
    seconds = max(seconds, MIN_TIMEOUT_S)
    return aiohttp.ClientTimeout(connect=seconds, sock_read=seconds, ceil_threshold=float("inf"))


def _translate_error(error: Exception, url: str) -> ClientError:
    if isinstance(error, aiohttp.ClientConnectorError):
        return build_network_error(NetworkFailure.NOT_CONNECTED, url, error.__cause__ or error)
    if isinstance(error, aiohttp.ConnectionTimeoutError):
        return build_network_error(NetworkFailure.NOT_CONNECTED, url, TimeoutError())
    if isinstance(error, aiohttp.InvalidURL):
        return build_network_error(NetworkFailure.NOT_CONNECTED, url, error)
    if isinstance(error, TimeoutError):
        return build_network_error(NetworkFailure.TIMED_OUT, url, error)
    is_undecodable = isinstance(error.__cause__, ContentEncodingError)
    return build_network_error(NetworkFailure.INVALID if is_undecodable else NetworkFailure.DROPPED, url, error)
