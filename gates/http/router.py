"""Routing on the HTTP port: one dictionary lookup finds the gate for a path, and FastAPI serves all other paths.

The SPARQL paths bypass FastAPI because its routing costs about as much as an update.

The login is checked before anything else. Each route names the scope that its clients need, and whether it admits
callers without a token (`logins.py`). Every other path needs a token with the admin scope unless it is listed as open.
That includes paths that do not exist, so a client without a token cannot discover which ones do.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, MutableMapping
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from triplewire.broker.config import HttpConfig, LimitsConfig
from triplewire.broker.errors import BrokerError, Unauthorized
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.authority import Authority
from triplewire.broker.telemetry.tracing import CURRENT_TRACE
from triplewire.gates.event_source import EVENT_STREAM_MEDIA_TYPE, encode_retry_delay, should_event_source_retry
from triplewire.gates.quotas import Quotas

from .asgi import RATE_LIMIT_COUNTED_SCOPE_KEY, AsgiApplication, AsgiScope, Receive, Send
from .error_replies import log_and_build_error_reply
from .logins import SECURE_URL_PATH_PREFIX, Caller, HttpLogins
from .prepared import AuthorizingFastPathHandler, FastPathOperation, FastPathRequestHandler
from .request import ClientDisconnected, HttpRequest
from .response import HttpResponse, add_common_headers, choose_allowed_origin, encode_asgi_headers, respond_to_options

if TYPE_CHECKING:
    from triplewire.broker.telemetry.trace_export import Tracer

# The key of the client's `Access` in the ASGI scope, for FastAPI routes.
CLIENT_ACCESS_ASGI_KEY = "triplewire.access"
_FALLBACK_APP_HTTP_METHODS = ("GET", "HEAD", "POST", "DELETE", "OPTIONS")


def require_token_scope(asgi_scope: Mapping[str, Any], required_scope: Scope) -> Access:
    """Return the permissions of the client that calls a FastAPI route, after checking that it has `required_scope`.

    Raises:
        Unauthorized: The request has no valid token.
        Forbidden: The token lacks the scope.
    """
    access = asgi_scope.get(CLIENT_ACCESS_ASGI_KEY)
    if not isinstance(access, Access):
        raise Unauthorized(
            "no token: send Authorization: Bearer",
            code="invalid_request",
            www_authenticate_challenge='Bearer realm="triplewire"',
        )
    access.require_scope(required_scope)
    return access


class HttpPathHandler(Protocol):
    """The handler of the requests to one path.

    A gate that can serve requests on the fast path also has a method `create_fast_path_operation(request)`. That method
    returns the operation for all requests with the same head, or None if they need `serve`. It raises BrokerError
    for an invalid head.
    """

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a request. A BrokerError raised before the response starts is sent as an error in SEPA's format."""


class TracedGate:
    """A wrapper around a request handler that records a trace of each update (W3C Trace Context).

    It continues the trace in the request's headers.
    """

    def __init__(self, gate: HttpPathHandler, tracer: Tracer) -> None:
        self._gate = gate
        self._tracer = tracer

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a request with the wrapped handler, and record its trace and any failure."""
        trace = self._tracer.start_trace(request.header("traceparent"), request.header("tracestate"))
        if trace is None:
            await self._gate.serve(request, response)
            return
        context_token = CURRENT_TRACE.set(trace)
        failure: tuple[str, int] | None = None
        try:
            await self._gate.serve(request, response)
        except BrokerError as error:
            failure = error.code, error.status
            raise
        except ClientDisconnected:
            raise
        except Exception as error:
            failure = type(error).__name__, 500
            raise
        finally:
            CURRENT_TRACE.reset(context_token)
            self._tracer.end_trace(trace, failure)


class LazyApplication:
    """An ASGI application that is created at its first request, so that it does not delay the server's start.

    It is created in a thread, so requests to other paths do not wait for it.
    """

    def __init__(self, create_application: Callable[[], AsgiApplication]) -> None:
        self._create_application = create_application
        self._application_future: asyncio.Future[AsgiApplication] | None = None

    def discard(self) -> None:
        """Create the application again for the next request."""
        self._application_future = None

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Serve a request, creating the application first if it does not exist yet or its creation failed."""
        if self._application_future is None or (
            self._application_future.done() and self._application_future.exception() is not None
        ):
            self._application_future = asyncio.ensure_future(asyncio.to_thread(self._create_application))
        # A client that disconnects must not cancel the creation for other waiting clients.
        application = await asyncio.shield(self._application_future)
        await application(scope, receive, send)


class _Route(NamedTuple):
    handler: HttpPathHandler
    methods: tuple[str, ...]
    required_token_scope: Scope | None
    # None without a fast path.
    create_fast_path_operation: Callable[[HttpRequest], FastPathOperation | None] | None
    authenticate: Callable[[HttpRequest], Access | None] | None
    also_admits: Caller


class Router:
    """The ASGI application of the HTTP port, which authorizes each request and passes it to its path's handler.

    Args:
        http_config: The settings of the HTTP port.
        limits: The limits on requests.
        authority: Validates tokens.
        fallback_app: The ASGI application for paths without a gate. Only administrators may use it, except
            for `open_paths`.
        open_paths: The paths of `fallback_app` that need no token.
        quotas: The quotas shared with the other ports. By default, the router has its own.
        logins: Authenticates the requests. By default, it uses `authority` and accepts no passwords.
    """

    def __init__(  # noqa: PLR0917 - one argument for each dependency
        self,
        http_config: HttpConfig,
        limits: LimitsConfig,
        authority: Authority,
        fallback_app: Any,
        open_paths: frozenset[str] = frozenset(),
        quotas: Quotas | None = None,
        logins: HttpLogins | None = None,
    ) -> None:
        self._quotas = quotas or Quotas(limits)
        self._http_config = http_config
        self._limits = limits
        self._logins = logins or HttpLogins(authority)
        self._fallback_app = fallback_app
        self._open_paths = open_paths
        self._routes: dict[str, _Route] = {}
        self._prefix_routes: list[tuple[str, _Route]] = []

    def add_route(
        self,
        path: str,
        gate: HttpPathHandler,
        methods: tuple[str, ...],
        scope: Scope | None,
        *,
        with_subpaths: bool = False,
        authenticate: Callable[[HttpRequest], Access | None] | None = None,
        also_admits: Caller = Caller.NONE,
    ) -> None:
        """Register `gate` as the request handler for `path`, and for the same path under /secure.

        Args:
            path: The path to serve.
            gate: The handler of its requests.
            methods: The methods to list in the response to OPTIONS.
            scope: The scope that clients need. If None, any valid token is accepted, and the gate checks the scope.
            with_subpaths: Whether to route all paths below `path` too.
            authenticate: Checks a credential that is valid only for this path. If it returns None, the token counts.
            also_admits: The callers without a token that may use the path, if they have the scope.
        """
        create_operation = getattr(gate, "create_fast_path_operation", None)
        route = self._routes[path] = _Route(gate, methods, scope, create_operation, authenticate, also_admits)
        if with_subpaths:
            self._prefix_routes.append((f"{path}/", route))

    def create_fast_path_handler(self, scope: AsgiScope) -> FastPathRequestHandler | None:
        """Return a handler that serves requests with this URL and headers without ASGI, or None if none can."""
        route = self._find_route(scope["path"])
        if route is None or route.create_fast_path_operation is None:
            return None
        request = HttpRequest(
            scope,
            _fail_on_unexpected_asgi_call,
            _fail_on_unexpected_asgi_call,
            self._http_config,
            self._limits,
        )
        try:
            operation = (
                route.create_fast_path_operation(request) if request.header("content-encoding") is None else None
            )
            if operation is None:
                return None
            find_access = self._logins.prepare_lookup(request, route.also_admits)
            return AuthorizingFastPathHandler(
                request, operation, route.required_token_scope, find_access, self._quotas
            ).serve_request
        except BrokerError:
            return None

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Serve one request, and count it against the quotas."""
        route = self._find_route(str(scope["path"]))
        request = HttpRequest(scope, receive, send, self._http_config, self._limits, quotas=self._quotas)
        request.is_counted_against_rate_limit = scope.pop(RATE_LIMIT_COUNTED_SCOPE_KEY, False)
        try:
            if not request.is_counted_against_rate_limit:
                self._quotas.count_request("", request.client_address)
        except BrokerError as error:
            await _send_error(request, HttpResponse(request), error)
        else:
            await self._dispatch(request, route)
        finally:
            request.stop_watching_connection()
            self._quotas.count_received_bytes(
                request.client_access.client_id, request.client_address, request.received_body_bytes
            )

    async def _dispatch(self, request: HttpRequest, route: _Route | None) -> None:
        if request.method == "OPTIONS":
            await respond_to_options(request, route.methods if route else _FALLBACK_APP_HTTP_METHODS)
        elif route is None:
            await self._serve_with_fallback_app(request)
        elif await self._authorize(request, route.required_token_scope, route):
            await self._serve_and_report_errors(route, request)

    def _find_route(self, path: str) -> _Route | None:
        route = self._routes.get(path)
        if route is not None:
            return route
        path = path.removeprefix(SECURE_URL_PATH_PREFIX)
        route = self._routes.get(path.rstrip("/"))
        if route is not None:
            return route
        return next((route for prefix, route in self._prefix_routes if path.startswith(prefix)), None)

    async def _serve_with_fallback_app(self, request: HttpRequest) -> None:
        if request.path.removeprefix(SECURE_URL_PATH_PREFIX) in self._open_paths:
            access = await self._authenticate_optionally(request)
        elif await self._authorize(request, Scope.ADMIN):
            access = request.client_access
        else:
            return
        if access is not None:
            request.scope[CLIENT_ACCESS_ASGI_KEY] = access
        if root_path := request.scope.get("root_path"):
            request.scope["path"] = root_path + request.path  # in ASGI, the path includes the root path
        await self._fallback_app(request.scope, request.receive, _wrap_send_with_cors(request))

    async def _authenticate_optionally(self, request: HttpRequest) -> Access | None:
        """Return the client's identity and permissions, or None if the request has no valid token."""
        try:
            return await self._logins.authenticate(request)
        except BrokerError:
            return None

    async def _authorize(self, request: HttpRequest, scope: Scope | None, route: _Route | None = None) -> bool:
        """Authenticate the client and return True if it has `scope`. Otherwise send an error and return False.

        The client's permissions are stored in `request.client_access`.
        """
        admitted = route.also_admits if route else Caller.NONE
        try:
            access = route.authenticate(request) if route and route.authenticate else None
            request.client_access = access or await self._logins.authenticate(request, admitted)
            if not request.is_counted_against_rate_limit:
                self._quotas.count_request(request.client_access.client_id, None)
            if scope is not None:
                request.client_access.require_scope(scope)
        except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
            await _send_error(request, HttpResponse(request), self._logins.add_challenge(error, request, admitted))
        else:
            return True
        return False

    async def _serve_and_report_errors(self, route: _Route, request: HttpRequest) -> None:
        response = HttpResponse(request)
        try:
            await route.handler.serve(request, response)
        except ClientDisconnected:
            return
        except asyncio.CancelledError:
            # This client is delaying the shutdown. uvicorn would log the cancellation as an application error.
            request.abort()
            request.stop_watching_connection()  # a `receive` that began before the abort may never return
            await request.wait_for_disconnect()
        except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
            await _send_error(request, response, self._logins.add_challenge(error, request, route.also_admits))


def _wrap_send_with_cors(request: HttpRequest) -> Send:
    """Return an ASGI `send` function that adds the CORS and nosniff headers to the response."""
    allowed_origin = choose_allowed_origin(request)

    async def send(event: MutableMapping[str, Any]) -> None:
        if event["type"] == "http.response.start":
            headers = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in event["headers"]]
            event["headers"] = encode_asgi_headers(add_common_headers(headers, allowed_origin))
        await request.send(event)

    return send


async def _fail_on_unexpected_asgi_call(*_: object) -> Any:
    raise AssertionError("the fast path neither receives nor sends ASGI events")


async def _send_error(request: HttpRequest, response: HttpResponse, error: Exception) -> None:
    """Send the error response for `error`, or abort the connection if the response has already started."""
    reply = log_and_build_error_reply(error, request, request.client_access.client_id or request.client_address)
    if response.has_started:
        request.abort()
    elif isinstance(error, BrokerError) and should_event_source_retry(
        error, request.method, request.parsed_head.headers
    ):
        await response.send(200, EVENT_STREAM_MEDIA_TYPE, encode_retry_delay(), [("Cache-Control", "no-store")])
    else:
        await response.send(*reply)
