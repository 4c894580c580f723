"""The HTTP port's front: a path leads to its gate by one look-up, everything else to the FastAPI application.

FastAPI's routing costs about as much as an update itself; the SPARQL paths go past it.

Before anything else of a request is looked at, its token is.  Each gate has a scope that its clients need; of the rest,
what is not named as open needs the scope admin, also what is not there: without a token, nobody learns what is.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, MutableMapping
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from triplewire.broker.config import HttpConfig, LimitsConfig
from triplewire.broker.errors import BrokerError, Unauthorized
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.authority import Authority, access_of
from triplewire.broker.telemetry.tracing import COURSE
from triplewire.gates.quotas import Quotas

from .asgi import COUNTED, AsgiApplication, AsgiScope, Receive, Send
from .prepared import Answering, Operation, PreparedHead
from .refusals import reply_to
from .request import ClientGone, HttpRequest
from .response import NO_SNIFFING, HttpResponse, cors, preflight

if TYPE_CHECKING:
    from triplewire.broker.telemetry.trace_export import Tracer

ACCESS = "triplewire.access"  # where the FastAPI application finds the sender's `Access`
_SECURE = "/secure"
_REST_METHODS = ("GET", "HEAD", "POST", "DELETE", "OPTIONS")


def authorized(asgi_scope: Mapping[str, Any], needed: Scope) -> Access:
    """For routes of the FastAPI application: the sender's `Access`.  Raises Unauthorized or Forbidden."""
    access = asgi_scope.get(ACCESS)
    if not isinstance(access, Access):
        raise Unauthorized(
            "no token: send Authorization: Bearer",
            code="invalid_request",
            challenge='Bearer realm="triplewire"',
        )
    access.need(needed)
    return access


class Gate(Protocol):
    """What serves a path."""

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Answer; a BrokerError raised before the response has started is sent in SEPA's form."""


class QuickGate(Gate, Protocol):
    """One that can answer some requests without waiting for anybody."""

    def prepared(self, request: HttpRequest) -> Operation | None:
        """What answers requests with this head, whoever sends them; None where that takes `serve`.

        Raises:
            BrokerError: something is wrong with the head.
        """


class TracedGate:
    """Traces the writes of a gate: the trace of the request's headers goes on (W3C Trace Context)."""

    def __init__(self, gate: Gate, tracing: Tracer) -> None:
        self._gate = gate
        self._tracing = tracing

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """See `Gate`."""
        course = self._tracing.begin(request.header("traceparent"), request.header("tracestate"))
        if course is None:
            await self._gate.serve(request, response)
            return
        before = COURSE.set(course)
        failure: tuple[str, int] | None = None
        try:
            await self._gate.serve(request, response)
        except BrokerError as error:
            failure = error.code, error.status
            raise
        except ClientGone:
            raise
        except Exception as error:
            failure = type(error).__name__, 500
            raise
        finally:
            COURSE.reset(before)
            self._tracing.end(course, failure)


class Deferred:
    """An ASGI application that is made at its first request: what few requests need must not hold up the start.

    It is made on a thread, so that nobody waits who does not ask for it.
    """

    def __init__(self, make: Callable[[], AsgiApplication]) -> None:
        self._make = make
        self._made: asyncio.Future[AsgiApplication] | None = None

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """One request; those that come while it is being made wait for the same, and what failed is tried again."""
        if self._made is None or (self._made.done() and self._made.exception() is not None):
            self._made = asyncio.ensure_future(asyncio.to_thread(self._make))
        # Whoever hangs up must not end it for the others
        application = await asyncio.shield(self._made)
        await application(scope, receive, send)


class _Route(NamedTuple):
    gate: Gate
    methods: tuple[str, ...]
    scope: Scope | None
    prepared: Callable[[HttpRequest], Operation | None] | None  # see `QuickGate`


class Router:
    """The ASGI application of the HTTP port."""

    def __init__(  # noqa: PLR0913, PLR0917 - all that it depends on
        self,
        http: HttpConfig,
        limits: LimitsConfig,
        authority: Authority,
        rest: Any,
        open_paths: frozenset[str] = frozenset(),
        quotas: Quotas | None = None,
    ) -> None:
        """`rest` serves what no gate does: to everybody at the `open_paths`, elsewhere to administrators."""
        self._quotas = quotas or Quotas(limits)
        self._http = http
        self._limits = limits
        self._authority = authority
        self._rest = rest
        self._open = open_paths
        self._gates: dict[str, _Route] = {}
        self._below: list[tuple[str, _Route]] = []

    def add(
        self, path: str, gate: Gate, methods: tuple[str, ...], scope: Scope | None, *, below: bool = False
    ) -> None:
        """Serve `path`, with `below` all paths below it too; also under /secure.

        Clients need the `scope`; with None a good token, and the gate asks for the scope itself.
        """
        route = self._gates[path] = _Route(gate, methods, scope, getattr(gate, "prepared", None))
        if below:
            self._below.append((f"{path}/", route))

    def prepared(self, scope: AsgiScope) -> Answering | None:
        """See `Quick`."""
        route = self._gates.get(scope["path"])
        if route is None or route.prepared is None:
            return None
        request = HttpRequest(scope, _nothing_more, _nothing_more, self._http, self._limits)
        try:
            operation = route.prepared(request) if request.header("content-encoding") is None else None
            if operation is None:
                return None
            return PreparedHead(request, operation, route.scope, self._authority, self._quotas).answer
        except BrokerError:
            return None

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """One request."""
        route = self._find(str(scope["path"]))
        request = HttpRequest(scope, receive, send, self._http, self._limits, quotas=self._quotas)
        request.is_counted = scope.pop(COUNTED, False)
        try:
            if not request.is_counted:
                self._quotas.request("", request.address)
        except BrokerError as error:
            await _refuse(request, HttpResponse(request), error)
        else:
            await self._serve(request, route)
        finally:
            self._quotas.received(request.access.client, request.address, request.received_body_bytes)

    async def _serve(self, request: HttpRequest, route: _Route | None) -> None:
        if request.method == "OPTIONS":
            await preflight(request, route.methods if route else _REST_METHODS)
        elif route is None:
            await self._serve_rest(request)
        elif await self._admitted(request, route.scope):
            await _serve(route.gate, request)

    def _find(self, path: str) -> _Route | None:
        found = self._gates.get(path)
        if found is not None:
            return found
        path = path.removeprefix(_SECURE)
        found = self._gates.get(path.rstrip("/"))
        if found is not None:
            return found
        return next((route for start, route in self._below if path.startswith(start)), None)

    async def _serve_rest(self, request: HttpRequest) -> None:
        if request.path.removeprefix(_SECURE) in self._open:
            access = await self._recognized(request)
        elif await self._admitted(request, Scope.ADMIN):
            access = request.access
        else:
            return
        if access is not None:
            request.scope[ACCESS] = access
        if below := request.scope.get("root_path"):
            request.scope["path"] = below + request.path  # as ASGI has it
        await self._rest(request.scope, request.receive, _with_cors(request))

    async def _recognized(self, request: HttpRequest) -> Access | None:
        """What the sender may do, where that matters little: None without a good token."""
        try:
            return await self._access(request)
        except BrokerError:
            return None

    async def _admitted(self, request: HttpRequest, scope: Scope | None) -> bool:
        """Find out what the sender may do; False where that is not this, and it has been told so."""
        try:
            request.access = await self._access(request)
            if not request.is_counted:
                self._quotas.request(request.access.client, None)
            if scope is not None:
                request.access.need(scope)
        except Exception as error:  # noqa: BLE001 - it is told, and logged
            await _refuse(request, HttpResponse(request), error)
        else:
            return True
        return False

    async def _access(self, request: HttpRequest) -> Access:
        return await access_of(self._authority, request.token())


def _with_cors(request: HttpRequest) -> Send:
    fields = [
        (name.lower().encode(), value.encode("latin-1", "replace"))
        for name, value in (NO_SNIFFING, *cors(request.header("origin")))
    ]

    async def send(event: MutableMapping[str, Any]) -> None:
        if event["type"] == "http.response.start":
            event["headers"] = [*event["headers"], *fields]
        await request.send(event)

    return send


async def _serve(gate: Gate, request: HttpRequest) -> None:
    response = HttpResponse(request)
    try:
        await gate.serve(request, response)
    except ClientGone:
        return
    except asyncio.CancelledError:
        # The broker ends and this client keeps it waiting; uvicorn would log our end as its error
        request.abort()
        await request.gone()
    except Exception as error:  # noqa: BLE001 - it is told, and logged
        await _refuse(request, response, error)


async def _nothing_more(*_: object) -> Any:
    raise AssertionError("the request is whole, and its answer is returned")


async def _refuse(request: HttpRequest, response: HttpResponse, error: Exception) -> None:
    reply = reply_to(error, request, request.access.client or request.address)
    if response.started:
        request.abort()
    else:
        await response.send(*reply)
