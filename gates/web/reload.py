"""The route behind `triplewire reload`. The request carries no settings: the broker reads its own files.

With authentication, the caller is an administrator or has the owner's key. Without it, the caller must be a program on
the broker's machine. A loopback address does not prove that, because a reverse proxy and a browser have one too. So the
client also names the port of its own end of the connection, which a web page does not know and a proxy changes.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from fastapi import APIRouter, Request
from fastapi.responses import JSONResponse, Response

from triplewire.broker.errors import BrokerError, Conflict, Forbidden
from triplewire.broker.rights import Scope
from triplewire.broker.runtime.loopback import is_loopback
from triplewire.broker.wire.reload import CLIENT_PORT_HEADER, RELOAD_URL_PATH
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.router import require_token_scope

_BROWSER_AND_PROXY_HEADERS = ("origin", "sec-fetch-site", "forwarded", "via", "x-forwarded-for", "x-real-ip")


class ReloadFunction(Protocol):
    """A function that reloads the settings, and returns its report."""

    async def __call__(self, *, is_dry_run: bool, is_confirmed: bool) -> dict[str, Any]:
        """Reload the settings. After a refusal, the report's `result` is `refused`, and `errors` has the reasons."""


def create_reload_routes(reload: ReloadFunction, is_owner: Callable[[Request], bool] | None) -> APIRouter:
    """Create the route, which checks its callers itself. `is_owner` is None if the broker has no authentication."""
    router = APIRouter()

    @router.post(f"/secure{RELOAD_URL_PATH}", include_in_schema=False)
    @router.post(RELOAD_URL_PATH)
    async def reload_settings(request: Request) -> Response:
        """Read the settings again, and report what has changed. `dry_run=true` only reports; `yes=true` may delete."""
        try:
            if is_owner is None:
                _require_local_program(request)
            elif not is_owner(request):
                require_token_scope(request.scope, Scope.ADMIN)
            UrlParameters.from_scope(request.scope).refuse_unknown("dry_run", "yes")
            parameters = request.query_params
            report = await reload(
                is_dry_run=parameters.get("dry_run", "false") != "false", is_confirmed=parameters.get("yes") == "true"
            )
        except BrokerError as error:
            return _build_error_response(error)
        if report["errors"]:
            return _build_error_response(Conflict("; ".join(report["errors"])), report)
        return JSONResponse(report)

    return router


def _require_local_program(request: Request) -> None:
    host, port = request.scope.get("client") or ("", 0)
    own_host, _ = request.scope.get("server") or (None, 0)
    if (
        not (is_loopback(host) or host == own_host)
        or request.headers.get(CLIENT_PORT_HEADER) != str(port)
        or any(name in request.headers for name in _BROWSER_AND_PROXY_HEADERS)
    ):
        raise Forbidden(
            "this broker has no authentication, so only `triplewire reload` on its own machine may reload it, and not"
            " through a proxy; alternatively, send it SIGHUP"
        )


def _build_error_response(error: BrokerError, report: dict[str, Any] | None = None) -> Response:
    body = {"error": error.code, "status_code": error.status, "error_description": error.description}
    headers = {"WWW-Authenticate": 'Bearer realm="triplewire"'} if error.status == 401 else None
    return JSONResponse(body | (report or {}), error.status, headers)
