"""The two drivers that run the flows of `flows.py`: one blocking, and one for asyncio.

They send requests with httpx, unless the fast path in `direct/` can take them.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from functools import lru_cache
from http.cookiejar import CookieJar
from typing import TYPE_CHECKING, TypeVar

import httpx

from triplewire.broker.errors import ClientError
from triplewire.broker.outbound.http import AsyncHttpClient, HttpClient, create_async_http_client, create_http_client
from triplewire.clients.settings import ClientSettings

from .authorization import BearerToken, FetchTokenAction
from .direct.interrupter import RequestInterrupter
from .direct.routes import DirectRoutes
from .flows import HttpFlow, HttpReply, HttpRequestAction, SleepAction
from .network_errors import NetworkFailure, build_network_error

if TYPE_CHECKING:
    from .direct.asynchronous import AsyncDirectTransport
    from .direct.blocking import DirectTransport

T = TypeVar("T")

_parse_url = lru_cache(maxsize=64)(httpx.URL)  # clients repeat a few URLs, and parsing one is slow


class HttpDriver:
    """A blocking HTTP client that performs the I/O which a flow (a generator without I/O) asks for.

    Connections are pooled. A `transport` gets all requests. Drivers can share `cookies`. `sleep` is for tests.
    """

    def __init__(
        self,
        settings: ClientSettings,
        *,
        transport: httpx.BaseTransport | None = None,
        cookies: CookieJar | None = None,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        self._httpx_client = create_http_client(
            timeout=settings.timeout_s,
            transport=transport,
            ca_file=settings.ca_file,
            verify=settings.verify,
        )
        if cookies is not None:
            self._httpx_client.cookies = cookies
        self._settings = settings
        self._routes = DirectRoutes(self._httpx_client.cookies) if transport is None else None
        self._direct_transport: DirectTransport | None = None
        self._sleep = sleep

    def is_direct(self, url: str) -> bool:
        """Return whether small requests for a URL take the fast path, where they can be interrupted."""
        return self._routes is not None and self._routes.is_direct(url)

    def run_flow(self, flow: HttpFlow[T], interrupter: RequestInterrupter | None = None) -> T:
        """Perform each request, sleep or token fetch that a generator yields, and return the generator's result.

        With `interrupter`, another thread can end a direct request.

        Raises:
            ClientError: The flow failed.
        """
        try:
            action = next(flow)
            while True:
                try:
                    result = self._perform_io_action(action, interrupter)
                except (ClientError, KeyboardInterrupt) as error:  # the flow may add a note to an interruption
                    action = flow.throw(error)
                else:
                    action = flow.send(result)
        except StopIteration as stop:
            value: T = stop.value
            return value

    def iter_response_body(self, reply: HttpReply) -> Generator[bytes]:
        """Yield the body of a streamed response in chunks. Exhausting or closing the generator closes the response."""
        response: httpx.Response = reply.streamed_response
        try:
            yield from response.iter_bytes()
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, str(response.url)) from error
        finally:
            response.close()

    def close(self) -> None:
        """Close every pooled connection."""
        self._routes = None  # so that httpx refuses further requests
        self._httpx_client.close()
        if self._direct_transport is not None:
            self._direct_transport.close()

    def _perform_io_action(
        self, action: HttpRequestAction | SleepAction | FetchTokenAction, interrupter: RequestInterrupter | None
    ) -> HttpReply | BearerToken | None:
        if isinstance(action, SleepAction):
            self._sleep(action.seconds)
            return None
        if isinstance(action, FetchTokenAction):
            return action.token_source.token(action.refused_token)
        if (routes := self._routes) is not None and (request := routes.prepare(action)) is not None:
            if self._direct_transport is None:
                from .direct.blocking import DirectTransport

                transport = DirectTransport(self._settings, routes)
                self._direct_transport = self._direct_transport or transport  # another thread may have been faster
            return self._direct_transport.send(action, request, interrupter)
        try:
            response = self._httpx_client.send(build_httpx_request(self._httpx_client, action), stream=True)
            if action.is_response_streamed and response.is_success:
                return convert_httpx_response(response, streamed=True)
            try:
                return convert_httpx_response(response, response.read())
            finally:
                response.close()
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, action.url) from error


class AsyncHttpDriver:
    """An asyncio HTTP client that performs the I/O which a flow (a generator without I/O) asks for.

    The arguments are those of `HttpDriver`.
    """

    def __init__(
        self,
        settings: ClientSettings,
        *,
        transport: httpx.AsyncBaseTransport | None = None,
        cookies: CookieJar | None = None,
        sleep: Callable[[float], Awaitable[object]] = asyncio.sleep,
    ) -> None:
        self._httpx_client = create_async_http_client(
            timeout=settings.timeout_s,
            transport=transport,
            ca_file=settings.ca_file,
            verify=settings.verify,
        )
        if cookies is not None:
            self._httpx_client.cookies = cookies
        self._settings = settings
        self._routes = DirectRoutes(self._httpx_client.cookies) if transport is None else None
        self._direct_transport: AsyncDirectTransport | None = None
        self._sleep = sleep

    async def run_flow(
        self, flow: HttpFlow[T], watch: Callable[[Awaitable[HttpReply]], Awaitable[HttpReply]] | None = None
    ) -> T:
        """Perform each request, sleep or token fetch that a generator yields, and return the generator's result.

        `watch` awaits each response, and may raise instead.

        Raises:
            ClientError: The flow failed.
        """
        try:
            action = next(flow)
            while True:
                try:
                    result = await self._perform_io_action(action, watch)
                except ClientError as error:
                    action = flow.throw(error)
                else:
                    action = flow.send(result)
        except StopIteration as stop:
            value: T = stop.value
            return value

    async def iter_response_body(self, reply: HttpReply) -> AsyncGenerator[bytes]:
        """Yield the body of a streamed response in chunks. Exhausting or closing the generator closes the response."""
        response: httpx.Response = reply.streamed_response
        try:
            async for chunk in response.aiter_bytes():
                yield chunk
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, str(response.url)) from error
        finally:
            await response.aclose()

    async def close(self) -> None:
        """Close every pooled connection."""
        self._routes = None  # so that httpx refuses further requests
        await self._httpx_client.aclose()
        if self._direct_transport is not None and self._direct_transport.loop is asyncio.get_running_loop():
            await self._direct_transport.close()

    async def _perform_io_action(
        self,
        action: HttpRequestAction | SleepAction | FetchTokenAction,
        watch: Callable[[Awaitable[HttpReply]], Awaitable[HttpReply]] | None,
    ) -> HttpReply | BearerToken | None:
        if isinstance(action, SleepAction):
            await self._sleep(action.seconds)
            return None
        if isinstance(action, FetchTokenAction):
            return await action.token_source.token_async(action.refused_token)
        response = self._send(action)
        return await (response if watch is None else watch(response))

    async def _send(self, action: HttpRequestAction) -> HttpReply:
        if self._routes is not None and (request := self._routes.prepare(action)) is not None:
            if self._direct_transport is None or self._direct_transport.loop is not asyncio.get_running_loop():
                from .direct.asynchronous import AsyncDirectTransport

                self._direct_transport = AsyncDirectTransport(self._settings, self._routes)
            return await self._direct_transport.send(action, request)
        try:
            response = await self._httpx_client.send(build_httpx_request(self._httpx_client, action), stream=True)
            if action.is_response_streamed and response.is_success:
                return convert_httpx_response(response, streamed=True)
            try:
                return convert_httpx_response(response, await response.aread())
            finally:
                await response.aclose()
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, action.url) from error


def build_httpx_request(http: HttpClient | AsyncHttpClient, call: HttpRequestAction) -> httpx.Request:
    """Build an `httpx.Request` from the method, URL, headers, body and timeout in `call`."""
    # Merge the parameters, because an endpoint may have a query string, which httpx would replace even with empty
    # `params`.
    url = _parse_url(call.url)
    headers = dict(call.headers)
    content: bytes | AsyncGenerator[bytes] | None = call.body or None
    if call.before_body is not None:
        headers["content-length"] = str(len(call.body))
        content = _yield_body_after(call.before_body, call.body)
    return http.build_request(
        call.method,
        url.copy_merge_params(call.query_params) if call.query_params else url,
        headers=headers,
        content=content,
        timeout=http.timeout if call.response_timeout_s is None else call.response_timeout_s,
    )


async def _yield_body_after(callback: Callable[[], None], body: bytes) -> AsyncGenerator[bytes]:
    callback()
    yield body


def convert_httpx_response(response: httpx.Response, body: bytes = b"", *, streamed: bool = False) -> HttpReply:
    """Convert an httpx response to an `HttpReply`. If `streamed`, the reply keeps the response for reading its body."""
    headers = {name.lower(): value for name, value in response.headers.items()}
    return HttpReply(response.status_code, headers, body, streamed_response=response if streamed else None)


def translate_httpx_error(error: httpx.HTTPError, url: str) -> ClientError:
    """Translate an httpx exception to the corresponding `ClientError`."""
    if isinstance(error, httpx.ConnectError | httpx.ConnectTimeout):
        failure = NetworkFailure.NOT_CONNECTED
    elif isinstance(error, httpx.TimeoutException):
        failure = NetworkFailure.TIMED_OUT
    elif isinstance(error, httpx.NetworkError | httpx.RemoteProtocolError):
        failure = NetworkFailure.DROPPED
    else:
        failure = NetworkFailure.INVALID
    return build_network_error(failure, url, error)
