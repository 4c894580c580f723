"""The two drivers that run the flows of `flows.py` over httpx: one blocking, and one for asyncio."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from typing import TypeVar

import httpx

from triplewire.broker.errors import BrokerMisbehaved, ClientError, ConnectionLost
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.settings import ClientSettings

from .authorization import BearerToken, FetchToken
from .flows import ConnectionDropped, Flow, HttpCall, HttpReply, Wait

T = TypeVar("T")


class HttpDriver:
    """A blocking driver that performs the steps of HTTP flows, with pooled connections. `sleep` is for tests."""

    def __init__(
        self,
        settings: ClientSettings,
        *,
        transport: httpx.BaseTransport | None = None,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        self._http = httpx.Client(
            timeout=settings.timeout_s,
            transport=transport,
            verify=client_context(settings.ca_file, verify=settings.verify),
        )
        self._sleep = sleep

    def run(self, flow: Flow[T]) -> T:
        """Perform the steps of a flow, and return its result.

        Raises:
            ClientError: The flow failed.
        """
        try:
            step = next(flow)
            while True:
                try:
                    result = self._perform_step(step)
                except ClientError as error:
                    step = flow.throw(error)
                else:
                    step = flow.send(result)
        except StopIteration as stop:
            value: T = stop.value
            return value

    def iter_body(self, reply: HttpReply) -> Generator[bytes]:
        """Yield the body of a streamed response in chunks. Exhausting or closing the generator closes the response."""
        response: httpx.Response = reply.stream
        try:
            yield from response.iter_bytes()
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, str(response.url)) from error
        finally:
            response.close()

    def close(self) -> None:
        """Close every pooled connection."""
        self._http.close()

    def _perform_step(self, step: HttpCall | Wait | FetchToken) -> HttpReply | BearerToken | None:
        if isinstance(step, Wait):
            self._sleep(step.seconds)
            return None
        if isinstance(step, FetchToken):
            return step.source.token(step.refused)
        try:
            response = self._http.send(build_httpx_request(self._http, step), stream=True)
            if step.streamed and response.is_success:
                return convert_httpx_response(response, streamed=True)
            try:
                return convert_httpx_response(response, response.read())
            finally:
                response.close()
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, step.url) from error


class AsyncHttpDriver:
    """An asyncio driver that performs the steps of HTTP flows, with pooled connections. `sleep` is for tests."""

    def __init__(
        self,
        settings: ClientSettings,
        *,
        transport: httpx.AsyncBaseTransport | None = None,
        sleep: Callable[[float], Awaitable[object]] = asyncio.sleep,
    ) -> None:
        self._http = httpx.AsyncClient(
            timeout=settings.timeout_s,
            transport=transport,
            verify=client_context(settings.ca_file, verify=settings.verify),
        )
        self._sleep = sleep

    async def run(self, flow: Flow[T]) -> T:
        """Perform the steps of a flow, and return its result.

        Raises:
            ClientError: The flow failed.
        """
        try:
            step = next(flow)
            while True:
                try:
                    result = await self._perform_step(step)
                except ClientError as error:
                    step = flow.throw(error)
                else:
                    step = flow.send(result)
        except StopIteration as stop:
            value: T = stop.value
            return value

    async def iter_body(self, reply: HttpReply) -> AsyncGenerator[bytes]:
        """Yield the body of a streamed response in chunks. Exhausting or closing the generator closes the response."""
        response: httpx.Response = reply.stream
        try:
            async for chunk in response.aiter_bytes():
                yield chunk
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, str(response.url)) from error
        finally:
            await response.aclose()

    async def close(self) -> None:
        """Close every pooled connection."""
        await self._http.aclose()

    async def _perform_step(self, step: HttpCall | Wait | FetchToken) -> HttpReply | BearerToken | None:
        if isinstance(step, Wait):
            await self._sleep(step.seconds)
            return None
        if isinstance(step, FetchToken):
            return await step.source.token_async(step.refused)
        try:
            response = await self._http.send(build_httpx_request(self._http, step), stream=True)
            if step.streamed and response.is_success:
                return convert_httpx_response(response, streamed=True)
            try:
                return convert_httpx_response(response, await response.aread())
            finally:
                await response.aclose()
        except httpx.HTTPError as error:
            raise translate_httpx_error(error, step.url) from error


def build_httpx_request(http: httpx.Client | httpx.AsyncClient, call: HttpCall) -> httpx.Request:
    """Build the httpx request for a flow's `HttpCall`."""
    # Merge the parameters, because an endpoint may have a query string, which httpx would replace even with empty
    # `params`.
    url = httpx.URL(call.url)
    return http.build_request(
        call.method,
        url.copy_merge_params(call.params) if call.params else url,
        headers=dict(call.headers),
        content=call.body or None,
        timeout=http.timeout if call.response_timeout_s is None else call.response_timeout_s,
    )


def convert_httpx_response(
    response: httpx.Response, body: bytes = b"", *, streamed: bool = False
) -> HttpReply:
    """Convert an httpx response to an `HttpReply`. If `streamed`, the reply keeps the response for reading its body."""
    headers = {name.lower(): value for name, value in response.headers.items()}
    return HttpReply(response.status_code, headers, body, stream=response if streamed else None)


def translate_httpx_error(error: httpx.HTTPError, url: str) -> ClientError:
    """Translate an httpx exception to the corresponding `ClientError`."""
    if isinstance(error, httpx.ConnectError | httpx.ConnectTimeout):
        return ConnectionLost(f"can't reach {url}: {error or 'no connection in time'}")
    if isinstance(error, httpx.TimeoutException):
        return ConnectionLost(f"no response from {url} in time")
    if isinstance(error, httpx.NetworkError | httpx.RemoteProtocolError):
        return ConnectionDropped(f"the connection to {url} broke: {error or type(error).__name__}")
    return BrokerMisbehaved(f"{url} did not speak HTTP: {error or type(error).__name__}")
