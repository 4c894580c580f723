"""The creation of every httpx client, so that all choose proxies and trust certificates in the same way.

A client's transport has a connection pool for each route, which it creates for the route's first request. So an
unusable proxy variable fails only the requests that need it, and plain HTTP never loads the certificate authorities.
"""

from __future__ import annotations

import ssl
import threading
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Generic, TypeAlias, TypeVar

import httpx

from triplewire.broker.runtime.tls import client_context

from .proxies import Proxy, ProxyFailure, find_proxy

# For annotations: the linter bans httpx's own names in other modules.
HttpClient: TypeAlias = httpx.Client
AsyncHttpClient: TypeAlias = httpx.AsyncClient
_Pool = TypeVar("_Pool")

_DEFAULT_TIMEOUT_S = 5.0
_DEFAULT_LIMITS = httpx.Limits(max_connections=100, max_keepalive_connections=20)
_LOGIN_REFUSAL = "407 Proxy Authentication Required"


def create_http_client(
    *,
    timeout: httpx.Timeout | float | None = _DEFAULT_TIMEOUT_S,
    ca_file: str | None = None,
    verify: bool | ssl.SSLContext = True,
    auth: httpx.Auth | None = None,
    headers: Mapping[str, str] | None = None,
    limits: httpx.Limits = _DEFAULT_LIMITS,
    transport: httpx.BaseTransport | None = None,
) -> httpx.Client:
    """Create a blocking client that follows no redirects. An unusable proxy makes a request raise `ConnectError`.

    Args:
        timeout: Time limit for each network step.
        ca_file: PEM file of the only certificate authorities to trust, as for `client_context`.
        verify: False to accept any certificate, or a TLS context to use instead of `ca_file`.
        auth: Authentication of each request.
        headers: Headers of each request.
        limits: Size of each connection pool.
        transport: Replacement for the network.

    Raises:
        ClientError: `ca_file` cannot be used.
    """
    transport = transport or _RoutingTransport(_Routes(httpx.HTTPTransport, ca_file, verify, limits))
    return httpx.Client(timeout=timeout, auth=auth, headers=headers, transport=transport, trust_env=False)


def create_http_transport(*, ca_file: str | None, verify: bool) -> httpx.BaseTransport:
    """Create the transport that `create_http_client` would use, for a caller that wraps it."""
    return _RoutingTransport(_Routes(httpx.HTTPTransport, ca_file, verify, _DEFAULT_LIMITS))


def create_async_http_client(
    *,
    timeout: httpx.Timeout | float | None = _DEFAULT_TIMEOUT_S,
    ca_file: str | None = None,
    verify: bool | ssl.SSLContext = True,
    auth: httpx.Auth | None = None,
    headers: Mapping[str, str] | None = None,
    limits: httpx.Limits = _DEFAULT_LIMITS,
    transport: httpx.AsyncBaseTransport | None = None,
) -> httpx.AsyncClient:
    """Create a client for asyncio. The arguments and errors are those of `create_http_client`."""
    transport = transport or _AsyncRoutingTransport(_Routes(httpx.AsyncHTTPTransport, ca_file, verify, limits))
    return httpx.AsyncClient(timeout=timeout, auth=auth, headers=headers, transport=transport, trust_env=False)


class _Routes(Generic[_Pool]):
    """The connection pools of one client, by proxy and by whether the server uses TLS. Any thread may use them."""

    def __init__(
        self, pool_class: Callable[..., _Pool], ca_file: str | None, verify: bool | ssl.SSLContext, limits: httpx.Limits
    ) -> None:
        self._pool_class = pool_class
        self._verify = client_context(ca_file, verify=verify) if ca_file and isinstance(verify, bool) else verify
        self._limits = limits
        self._pools: dict[tuple[Proxy | None, bool], _Pool] = {}
        self._lock = threading.Lock()
        self._find_proxy = lru_cache(maxsize=64)(find_proxy)  # It reads the whole environment.

    def choose(self, url: httpx.URL) -> tuple[Proxy | None, _Pool]:
        """Return the proxy and the pool for a URL. Raise `httpx.ConnectError` if the proxy is unusable."""
        try:
            proxy = self._find_proxy(f"{url.scheme}://{url.netloc.decode()}")
        except ProxyFailure as error:
            raise httpx.ConnectError(str(error)) from error
        route = proxy, url.scheme == "https"
        with self._lock:
            if route not in self._pools:
                self._pools[route] = self._create_pool(*route)
            return proxy, self._pools[route]

    def list_pools(self) -> list[_Pool]:
        with self._lock:
            return list(self._pools.values())

    def _create_pool(self, proxy: Proxy | None, uses_tls: bool) -> _Pool:
        if isinstance(self._verify, ssl.SSLContext):
            context = self._verify
        elif uses_tls:
            context = client_context(None, verify=self._verify)
        else:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # httpx requires a context even for plain HTTP
        if proxy is None:
            return self._pool_class(verify=context, limits=self._limits)
        try:
            httpx_proxy = httpx.Proxy(
                f"{proxy.scheme}://{proxy.address}",
                auth=proxy.login,
                ssl_context=client_context(None) if proxy.scheme == "https" else None,
            )
            return self._pool_class(verify=context, limits=self._limits, proxy=httpx_proxy)
        except ImportError as error:
            raise httpx.ConnectError(proxy.describe_failure("SOCKS needs the Python package socksio")) from error
        except (httpx.InvalidURL, ValueError) as error:
            raise httpx.ConnectError(proxy.describe_failure(error)) from error


class _RoutingTransport(httpx.BaseTransport):
    def __init__(self, routes: _Routes[httpx.HTTPTransport]) -> None:
        self._routes = routes

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        proxy, pool = self._routes.choose(request.url)
        if proxy is None:
            return pool.handle_request(request)
        try:
            response = pool.handle_request(request)
        except httpx.TransportError as error:
            raise _name_proxy_in_error(proxy, error) from error
        if response.status_code == httpx.codes.PROXY_AUTHENTICATION_REQUIRED:
            response.close()
            raise httpx.ConnectError(proxy.describe_failure(_LOGIN_REFUSAL))
        return response

    def close(self) -> None:
        for pool in self._routes.list_pools():
            pool.close()


class _AsyncRoutingTransport(httpx.AsyncBaseTransport):
    def __init__(self, routes: _Routes[httpx.AsyncHTTPTransport]) -> None:
        self._routes = routes

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        proxy, pool = self._routes.choose(request.url)
        try:
            response = await pool.handle_async_request(request)
        except ssl.SSLError as error:  # httpx lets it pass after the handshake, where TLS 1.3 refuses a certificate
            raise httpx.NetworkError(str(error)) from error
        except httpx.TransportError as error:
            if proxy is None:
                raise
            raise _name_proxy_in_error(proxy, error) from error
        if proxy is not None and response.status_code == httpx.codes.PROXY_AUTHENTICATION_REQUIRED:
            await response.aclose()
            raise httpx.ConnectError(proxy.describe_failure(_LOGIN_REFUSAL))
        return response

    async def aclose(self) -> None:
        for pool in self._routes.list_pools():
            await pool.aclose()


def _name_proxy_in_error(proxy: Proxy, error: httpx.TransportError) -> httpx.TransportError:
    # If the proxy refuses a tunnel, the server has received nothing, which callers conclude from `ConnectError`.
    error_class = httpx.ConnectError if isinstance(error, httpx.ProxyError) else type(error)
    return error_class(proxy.describe_failure(error))
