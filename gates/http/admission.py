"""The function by which a host application decides who may use a mounted broker (`create_app(authorize=...)`).

`AdmissionMiddleware` calls the function once for each HTTP request and each WebSocket handshake. If the function
returns a `Grant`, the middleware puts an authority into the ASGI scope that answers every token, or none, with the
granted access. The gates use that authority in place of the broker's, so rights, quotas, idempotency keys and the
ownership of subscriptions work as they do for a client with a token.
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from functools import lru_cache
from typing import TypeAlias

from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException, WebSocketException
from starlette.requests import HTTPConnection

from triplewire.broker.errors import BrokerError, EngineError, Forbidden
from triplewire.broker.model.derived_graphs import SourceSelections, extend_rights
from triplewire.broker.rights import (
    GRANTED_USER_PREFIX,
    Access,
    GraphSet,
    Rights,
    Scope,
    describe_graph_pattern,
    parse_graph_name,
)
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.security.callers import format_granted_user_iri

from .asgi import GRANTED_AUTHORITY_SCOPE_KEY, AsgiApplication, AsgiScope, Receive, Send
from .origin_check import refuse_request

log = logging.getLogger("triplewire.gates.http")

_MAX_USER_BYTES = 255
_REFUSAL_CODE = "not_admitted"


class Grant:
    """The name and the rights of a user whom the host application admits. What is not listed is denied.

    Graphs are named by their IRIs, by `"default"` for the default graph, by `"self"` for the user's own graph, or by
    `"*"` for all graphs.

    Args:
        user: A name that is unique to the user. Each name has its own quotas, idempotency keys and subscriptions.
        read: The graphs that the user may query and subscribe to.
        append: The graphs to which the user may add triples.
        write: The graphs that the user may change in any way. This does not include reading.
        run: The named updates that the user may run without any other right, or `"*"` for all of them.
        admin: Whether the user may use the paths for administrators, which reveal all data.

    Raises:
        ValueError: The name of the user or of a graph is invalid.
    """

    def __init__(
        self,
        user: str,
        *,
        read: str | Iterable[str] = (),
        append: str | Iterable[str] = (),
        write: str | Iterable[str] = (),
        run: str | Iterable[str] = (),
        admin: bool = False,
    ) -> None:
        if not (isinstance(user, str) and user.isprintable() and 0 < len(user.encode()) <= _MAX_USER_BYTES):
            raise ValueError(f"user must be a printable string of 1 to {_MAX_USER_BYTES} bytes, not {user!r:.100}")
        readable = _parse_graphs(read, "read")
        writable = _parse_graphs(write, "write")
        appendable = _parse_graphs(append, "append")
        appendable = None if appendable is None or writable is None else appendable | writable
        scopes = {Scope.ADMIN} if admin else set()
        if readable != frozenset():
            scopes |= {Scope.QUERY, Scope.SUBSCRIBE}
        if appendable != frozenset():
            scopes.add(Scope.UPDATE)
        # A stream can carry the results of a query over any graph.
        listed_streams = None if readable is None else frozenset[str]()
        update_names = frozenset({run} if isinstance(run, str) else run)
        runnable = None if "*" in update_names else update_names
        rights = Rights(readable, appendable, writable, frozenset(), listed_streams, runnable_updates=runnable)
        if rights.has_own_graph:
            rights = rights.resolve_own_graph(format_granted_user_iri(user))
        self.access = Access(f"{GRANTED_USER_PREFIX}{user}", frozenset(scopes), rights)


def _parse_graphs(graphs: str | Iterable[str], argument: str) -> GraphSet:
    names = {graphs} if isinstance(graphs, str) else set(graphs)
    if "*" in names:
        return None
    try:
        parsed_names = frozenset(map(parse_graph_name, names))
    except ValueError as error:
        raise ValueError(f"{argument}: {error}") from None
    for name in parsed_names:
        if warning := describe_graph_pattern(name):
            _warn_once(f"Grant, {argument}: {warning}")
    return parsed_names


@lru_cache(maxsize=1024)
def _warn_once(warning: str) -> None:
    """Log a warning only the first time, because an application creates a `Grant` for each request."""
    log.warning("%s", warning)


AuthorizeFunction: TypeAlias = Callable[[HTTPConnection], Grant | bool | Awaitable[Grant | bool | None] | None]


class _GrantedAuthority(AllowAllAuthority):
    """The authority of one admitted request or connection, which ignores tokens."""

    def __init__(self, grant: Grant, source_graphs: SourceSelections) -> None:
        self._access = replace(grant.access, rights=extend_rights(grant.access.rights, source_graphs))

    def get_cached_token_access(self, token: str) -> Access | None:
        return self._access

    async def verify_token(self, token: str | None) -> Access:
        return self._access


class AdmissionMiddleware:
    """ASGI middleware that passes on only the requests and WebSocket connections that `authorize` admits."""

    def __init__(
        self, application: AsgiApplication, authorize: AuthorizeFunction, source_graphs: SourceSelections
    ) -> None:
        self._source_graphs = source_graphs
        self._application = application
        self._authorize = authorize

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Call the application if the client is admitted, and otherwise respond with an error."""
        connection = HTTPConnection(scope)
        try:
            # A browser sends no credentials with a preflight, and the response has no data.
            verdict = _is_preflight(connection) or await self._call_authorize(connection)
        except HTTPException as refusal:
            error = BrokerError(str(refusal.detail), code=_REFUSAL_CODE)
            error.status = refusal.status_code
            await refuse_request(scope, send, error, (refusal.headers or {}).items())
        except WebSocketException as refusal:
            await refuse_request(scope, send, Forbidden(refusal.reason, code=_REFUSAL_CODE))
        except Exception:
            log.exception("the authorize function failed for %s", scope["path"])
            await refuse_request(scope, send, EngineError("the application failed to check the request; see its log"))
        else:
            if isinstance(verdict, Grant):
                scope = {**scope, GRANTED_AUTHORITY_SCOPE_KEY: _GrantedAuthority(verdict, self._source_graphs)}
            if verdict:
                await self._application(scope, receive, send)
            else:
                await refuse_request(scope, send, Forbidden("log in to the application first", code=_REFUSAL_CODE))

    async def _call_authorize(self, connection: HTTPConnection) -> Grant | bool | None:
        verdict: object
        if inspect.iscoroutinefunction(self._authorize):
            verdict = self._authorize(connection)
        else:
            verdict = await run_in_threadpool(self._authorize, connection)
        if inspect.isawaitable(verdict):
            verdict = await verdict
        # Any other true value, such as a response that was meant to refuse the client, must not admit it.
        if verdict is None or isinstance(verdict, Grant | bool):
            return verdict
        raise TypeError(f"authorize must return a Grant, True, False or None, not {type(verdict).__name__}")


def _is_preflight(connection: HTTPConnection) -> bool:
    return connection.scope.get("method") == "OPTIONS" and "access-control-request-method" in connection.headers
