"""Enforcement of the origin policy for ASGI requests and on the fast path."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Any

from triplewire.broker.errors import BrokerError, Forbidden
from triplewire.broker.runtime.loopback import is_loopback
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.gates.origins import OriginPolicy

from .asgi import AsgiApplication, AsgiScope, Receive, Send
from .prepared import FastPathRefusal, FastPathRequestHandler
from .request import RequestHead
from .response import JSON_CONTENT_TYPE, add_common_headers, build_error_reply, encode_asgi_headers

log = logging.getLogger("triplewire.gates.http")


class OriginCheckMiddleware:
    """ASGI middleware that refuses requests from web pages that are not allowed. It must be the outermost layer."""

    def __init__(self, application: Any, policy: OriginPolicy) -> None:
        self._application = application
        self._policy = policy

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Respond with 403 if the policy refuses the request, and otherwise call the application."""
        error = self._policy.find_refusal(RequestHead(scope).headers, scope.get("server"), _get_web_path(scope))
        if error is None:
            await self._application(scope, receive, send)
        else:
            await refuse_request(scope, send, error)

    def create_fast_path_handler(self, scope: AsgiScope) -> FastPathRequestHandler | None:
        """Return the application's handler for a request head, or None if the head is not allowed.

        A handler serves only identical heads, so the headers are checked once and not for each request.
        """
        headers = RequestHead(scope).headers
        if self._policy.find_refusal(headers, None, _get_web_path(scope)) is not None:
            return None
        handler: FastPathRequestHandler | None = self._application.create_fast_path_handler(scope)
        if handler is None or self._policy.allows_host(headers, is_on_loopback=True):
            return handler
        # All connections share the handler, and only those from other machines may use this host name.
        return lambda body, address, *arguments: (
            FastPathRefusal.NOT_COUNTED_AGAINST_RATE_LIMIT
            if address is None or is_loopback(address)
            else handler(body, address, *arguments)
        )


class CookieCheckMiddleware:
    """ASGI middleware that refuses the requests in which a foreign web page would use the browser's login.

    A host application may admit a user by a cookie, which the browser also attaches to the WebSockets and form posts
    of other pages. CORS does not apply to those, and the host's CORS middleware can replace the broker's headers. So
    only the request's origin can tell whether the user meant to send it.

    Args:
        application: The application to protect.
        policy: The pages that may use the login.
        checks_http_logins: Whether a login with Basic or a similar scheme is refused like a cookie. For a WebSocket it
            always is. For HTTP, the page may have set the header itself.
    """

    def __init__(self, application: AsgiApplication, policy: OriginPolicy, *, checks_http_logins: bool) -> None:
        self._application = application
        self._policy = policy
        self._checks_http_logins = checks_http_logins

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Respond with 403 if a foreign page uses the browser's login, and otherwise call the application."""
        headers = RequestHead(scope).headers
        error = self._policy.find_login_refusal(headers, _get_web_path(scope))
        if error is not None and self._has_browser_login(scope, headers):
            await refuse_request(scope, send, error)
        else:
            await self._application(scope, receive, send)

    def _has_browser_login(self, scope: AsgiScope, headers: dict[str, str]) -> bool:
        scheme = headers.get("authorization", "").partition(" ")[0].lower()
        checks_scheme = self._checks_http_logins or scope["type"] == "websocket"
        return "cookie" in headers or (checks_scheme and scheme not in {"", "bearer"})


class ProxyLoginCheckMiddleware:
    """ASGI middleware that refuses the HTTP requests in which a foreign web page would use a login proxy's token.

    Such a proxy turns a cookie into a bearer token, also for the form posts and images of other pages. A page that sets
    the token itself sends no cookie to another origin, because the broker's CORS headers do not allow credentials.

    Args:
        application: The application to protect.
        policy: The pages that may use the login.
    """

    def __init__(self, application: Any, policy: OriginPolicy) -> None:
        self._application = application
        self._policy = policy

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Respond with 403 if a foreign page uses the proxy's token, and otherwise call the application."""
        error = self._find_refusal(scope) if scope["type"] == "http" else None
        if error is None:
            await self._application(scope, receive, send)
        else:
            await refuse_request(scope, send, error)

    def create_fast_path_handler(self, scope: AsgiScope) -> FastPathRequestHandler | None:
        """Return the application's handler for a request head, or None if the head is refused."""
        if self._find_refusal(scope) is not None:
            return None
        handler: FastPathRequestHandler | None = self._application.create_fast_path_handler(scope)
        return handler

    def _find_refusal(self, scope: AsgiScope) -> Forbidden | None:
        headers = RequestHead(scope).headers
        if "cookie" not in headers or not headers.get("authorization", "").lower().startswith("bearer"):
            return None
        return self._policy.find_login_refusal(headers, _get_web_path(scope))


def _get_web_path(scope: AsgiScope) -> str:
    """Return a request's path without the mount point of a host application."""
    path: str = scope["path"]
    return path.removeprefix(scope.get("root_path", "").rstrip("/"))


def report_refusal(protocol: str, error: BrokerError) -> None:
    """Log and count a request that was refused before it reached a gate."""
    log.info("refused a request: %d %s", error.status, error.description, extra=FAILED_REQUEST_LOG_EXTRA)
    metrics.count_error_response(protocol, error.status)


async def refuse_request(
    scope: AsgiScope, send: Send, error: BrokerError, extra_headers: Iterable[tuple[str, str]] = ()
) -> None:
    """Respond to an HTTP request or a WebSocket handshake with an error, without CORS headers."""
    report_refusal(scope["type"], error)
    event_type = "http.response"
    if scope["type"] == "websocket":
        event_type = "websocket.http.response"
        if event_type not in (scope.get("extensions") or {}):
            await send({"type": "websocket.close"})  # the server responds with a plain 403
            return
    body = build_error_reply(error).body
    headers = encode_asgi_headers(add_common_headers((("Content-Type", JSON_CONTENT_TYPE), *extra_headers), None))
    if scope["type"] == "http":  # for a handshake, some servers would add a second length
        headers.append((b"content-length", b"%d" % len(body)))
    await send({"type": f"{event_type}.start", "status": error.status, "headers": headers})
    await send({"type": f"{event_type}.body", "body": body})
