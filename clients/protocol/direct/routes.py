"""Decides which requests need no proxy and no streaming, and prepares them as httpx would. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

import httpx

from triplewire.broker.outbound.proxies import ProxyFailure, find_proxy
from triplewire.clients.protocol.flows import HttpRequestAction

MAX_DIRECT_BODY_BYTES = 256 * 1024  # the time limit of a direct request covers its whole body, and not each chunk
MAX_IDLE_S = 5.0  # A router may have forgotten an older connection. httpx has the same limit.
MIN_TIMEOUT_S = 1e-6  # 0 would make a socket non-blocking, and aiohttp takes it for no limit


class Origin(NamedTuple):
    """The server of a URL."""

    scheme: str
    host: str
    port: int | None


class DirectRequest(NamedTuple):
    """The address and the final headers of a request. `url` and `target`, which is its path and query, are encoded."""

    origin: Origin
    url: str
    target: str
    headers: Mapping[str, str]


class DirectRoutes:
    """The choice of the fast path for the requests of one client. Any thread may use it.

    Args:
        cookies: The client's cookies, with which a load balancer may keep it at one broker.
    """

    def __init__(self, cookies: httpx.Cookies) -> None:
        self._cookies = cookies
        self._find_route = lru_cache(maxsize=64)(_find_route)

    def is_direct(self, url: str) -> bool:
        """Return whether small requests for a URL take the fast path."""
        return self._find_route(url) is not None

    def prepare(self, call: HttpRequestAction) -> DirectRequest | None:
        """Return how to send a request, or None if it needs the general path."""
        if not call.is_query_or_update or call.is_response_streamed or len(call.body) > MAX_DIRECT_BODY_BYTES:
            return None
        if (route := self._find_route(call.url)) is None:
            return None
        origin, url, target = route
        if call.query_params:
            merged_url = httpx.URL(url).copy_merge_params(call.query_params)
            url = str(merged_url)
            target = merged_url.raw_path.decode()
        headers = {"accept-encoding": "gzip, deflate", "user-agent": "triplewire", **call.headers}
        if not all(value.isascii() and value.isprintable() for value in headers.values()):
            return None  # the general path reports the invalid header
        if self._cookies:
            request = httpx.Request(call.method, url, cookies=self._cookies)
            if cookie := request.headers.get("cookie"):
                headers["cookie"] = cookie
        return DirectRequest(origin, url, target, headers)

    def store_cookies(self, url: str, set_cookie_headers: list[str]) -> None:
        """Keep the cookies of a response for later requests."""
        headers = [("set-cookie", value) for value in set_cookie_headers if value.isascii()]
        self._cookies.extract_cookies(httpx.Response(200, headers=headers, request=httpx.Request("GET", url)))


def merge_headers(lines: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the headers of a response by their names in lowercase, with repeated ones joined."""
    headers: dict[str, str] = {}
    for name, value in lines:
        key = name.lower()
        headers[key] = f"{headers[key]}, {value}" if key in headers else value
    return headers


def _find_route(text: str) -> tuple[Origin, str, str] | None:
    try:
        url = httpx.URL(text)
        if url.scheme not in {"http", "https"} or not url.host or url.userinfo:
            return None
        if find_proxy(f"{url.scheme}://{url.netloc.decode()}") is not None:
            return None
    except (httpx.InvalidURL, ProxyFailure):
        return None  # the general path reports the error
    return Origin(url.scheme, url.raw_host.decode(), url.port), str(url), url.raw_path.decode()
