"""The two drivers that run the flows of `flows.py` over httpx: one blocking, and one for asyncio."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from functools import lru_cache
from typing import TypeVar

import httpx

from triplewire.broker.errors import BrokerMisbehaved, ClientError, format_reason
from triplewire.broker.outbound.http import AsyncHttpClient, HttpClient, create_async_http_client, create_http_client
from triplewire.clients.settings import ClientSettings

from .authorization import BearerToken, FetchTokenAction
from .flows import (
    ConnectFailed,
    ConnectionDropped,
    HttpFlow,
    HttpReply,
    HttpRequestAction,
    ResponseTimedOut,
    SleepAction,
)

T = TypeVar("T")

_parse_url = lru_cache(maxsize=64)(httpx.URL)  # clients repeat a few URLs, and parsing one is slow


class HttpDriver:
    """A blocking HTTP client that performs the I/O which a flow (a generator without I/O) asks for.

    Connections are pooled. `sleep` is for tests.
    """

    def __init__(
        self,
        settings: ClientSettings,
        *,
        transport: httpx.BaseTransport | None = None,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        self._httpx_client = create_http_client(
            timeout=settings.timeout_s,
            transport=transport,
            ca_file=settings.ca_file,
            verify=settings.verify,
        )
        self._sleep = sleep

    def run_flow(self, flow: HttpFlow[T]) -> T:
        """Perform each request, sleep or token fetch that a generator yields, and return the generator's result.

        Raises:
            ClientError: The flow failed.
        """
        try:
            action = next(flow)
            while True:
                try:
                    result = self._perform_io_action(action)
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
        self._httpx_client.close()

    def _perform_io_action(
        self, action: HttpRequestAction | SleepAction | FetchTokenAction
    ) -> HttpReply | BearerToken | None:
        if isinstance(action, SleepAction):
            self._sleep(action.seconds)
            return None
        if isinstance(action, FetchTokenAction):
            return action.token_source.token(action.refused_token)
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

    Connections are pooled. `sleep` is for tests.
    """

    def __init__(
        self,
        settings: ClientSettings,
        *,
        transport: httpx.AsyncBaseTransport | None = None,
        sleep: Callable[[float], Awaitable[object]] = asyncio.sleep,
    ) -> None:
        self._httpx_client = create_async_http_client(
            timeout=settings.timeout_s,
            transport=transport,
            ca_file=settings.ca_file,
            verify=settings.verify,
        )
        self._sleep = sleep

    async def run_flow(self, flow: HttpFlow[T]) -> T:
        """Perform each request, sleep or token fetch that a generator yields, and return the generator's result.

        Raises:
            ClientError: The flow failed.
        """
        try:
            action = next(flow)
            while True:
                try:
                    result = await self._perform_io_action(action)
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
        await self._httpx_client.aclose()

    async def _perform_io_action(
        self, action: HttpRequestAction | SleepAction | FetchTokenAction
    ) -> HttpReply | BearerToken | None:
        if isinstance(action, SleepAction):
            await self._sleep(action.seconds)
            return None
        if isinstance(action, FetchTokenAction):
            return await action.token_source.token_async(action.refused_token)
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
        return ConnectFailed(f"can't reach {url}: {format_reason(error)}")
    if isinstance(error, httpx.TimeoutException):
        return ResponseTimedOut(f"no response from {url} in time")
    if isinstance(error, httpx.NetworkError | httpx.RemoteProtocolError):
        return ConnectionDropped(f"the connection to {url} broke: {format_reason(error)}")
    return BrokerMisbehaved(f"{url} did not speak HTTP: {format_reason(error)}")
