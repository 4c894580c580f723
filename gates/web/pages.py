"""Makes the FastAPI part of the HTTP port: the page, health, metrics, operations and the OpenAPI description.

The page is in page/, plain modules that are served as they are; index.html is its frame.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from html import escape
from importlib.metadata import version
from importlib.resources import files
from typing import TYPE_CHECKING, Any

from fastapi import APIRouter, FastAPI, Request
from fastapi.responses import JSONResponse, Response
from starlette.exceptions import HTTPException

from triplewire.broker.config import PathsConfig
from triplewire.broker.model import SubscriberId
from triplewire.broker.rights import Access, Scope
from triplewire.gates.http.router import ACCESS

from .assets import CLIENT, assets, client
from .frame import policy_of, serve_file, serve_page
from .openapi import serve_description
from .watch import Watch

if TYPE_CHECKING:
    from .metrics import Metrics

# What may stand in the policy: the name is a Host header's at times; IPv6 addresses can't (CSP Level 3, 2.3.1).
_ORIGIN = re.compile(r"(https?://[A-Za-z0-9](?:[A-Za-z0-9.-]{0,251}[A-Za-z0-9])?(?::[0-9]{1,5})?)(?:/.*)?")
_LATER = "/vendor/land.js"  # fetched with the first map
_CODES = {404: "not_found", 405: "method_not_allowed"}
_CONNECTIONS_TOLD = 500


def application(  # noqa: PLR0913 - all that it shows
    paths: PathsConfig,
    health: Callable[[], dict[str, Any]],
    metrics: Metrics,
    *,
    units: Callable[[], list[dict[str, Any]]],
    streams: Callable[[str | None, str], str],
    routers: Iterable[APIRouter] = (),
) -> FastAPI:
    """The application; `health` tells the broker's state, its `status` is `ok`, `degraded` or `stuck`.

    `units` are the queries that stand, and how each is followed.  `streams` tells where the stream port is, for one who
    calls this machine by that name and scheme.  `routers` serve more paths.  The front of the HTTP port has asked for the
    scope admin, but for the open paths and those of authorization.
    """
    # The interactive documentation of FastAPI loads from a content network: not for a broker in a cellar.
    app = FastAPI(title="Triplewire", version=version("triplewire"), docs_url=None, redoc_url=None)
    _serve_page(app, paths, streams)

    @app.api_route("/health", methods=["GET", "HEAD"])
    async def state(request: Request) -> JSONResponse:
        """Whether the broker is well: 503 where it answers nothing; administrators are told what it holds."""
        found = health()
        access: Access | None = request.scope.get(ACCESS)
        told = found if access is not None and Scope.ADMIN in access.scopes else {"status": found["status"]}
        return JSONResponse(told, 503 if found["status"] == "stuck" else 200)

    @app.api_route("/subscriptions", methods=["GET", "HEAD"])
    async def active() -> JSONResponse:
        """The queries of the active subscriptions, and how the results of each are kept up to date."""
        told = [
            {"query": unit["query"], "evaluation": unit["followed"], "queries": unit["cases"]}
            for unit in units()
        ]
        return JSONResponse({"subscriptions": told})

    @app.api_route("/units", methods=["GET", "HEAD"])
    async def standing() -> JSONResponse:
        """The same by its older names."""
        return JSONResponse({"units": units()})

    @app.api_route("/metrics", methods=["GET", "HEAD"])
    async def figures(request: Request) -> Response:
        """The broker's figures for Prometheus."""
        body, content_type = metrics.page(request.headers.get("accept", ""))
        return Response(body, headers={"Content-Type": content_type})

    for router in routers:
        app.include_router(router)

    serve_description(app, paths)

    @app.exception_handler(HTTPException)
    async def refused(request: Request, error: HTTPException) -> JSONResponse:
        """SEPA's flat error object, as everywhere."""
        description = f"{request.method} {request.url.path}: {error.detail}"
        if error.status_code == 404:
            description += f"; there are {paths.query}, {paths.update}, {paths.sparql}, {paths.graph_store}"
            description += f", {paths.subscribe}, /explain, /health, /subscriptions, /metrics and /"
        body = {
            "error": _CODES.get(error.status_code, "bad_request"),
            "status_code": error.status_code,
            "error_description": description,
        }
        return JSONResponse(body, error.status_code, headers=error.headers)

    return app


def operation_routes(watch: Watch, held: Callable[[SubscriberId], int]) -> APIRouter:
    """What operators ask first, with the scope admin: /alerts, /errors, /connections; `held` counts subscriptions."""
    router = APIRouter()

    @router.get("/alerts")
    async def wrong() -> JSONResponse:
        """The alert rules that are firing, or will be if it goes on."""
        return JSONResponse({"alerts": watch.alerts()})

    @router.get("/errors")
    async def failed() -> JSONResponse:
        """The latest errors and refused requests, the newest first."""
        return JSONResponse({"errors": watch.errors.told()})

    @router.get("/connections")
    async def there() -> JSONResponse:
        """The connections that can hold subscriptions, those with most unread first."""
        return JSONResponse({"connections": watch.connections.told(_CONNECTIONS_TOLD, held)})

    @router.delete("/connections/{number}", status_code=204)
    async def end(number: int) -> Response:
        """Disconnect one; its client may come back."""
        if not watch.connections.end(number):
            raise HTTPException(404, "there is no such connection any more")
        return Response(status_code=204)

    return router


def _serve_page(app: FastAPI, paths: PathsConfig, streams: Callable[[str | None, str], str]) -> None:
    def policy(request: Request) -> str:
        return _policy(streams(request.url.hostname, request.url.scheme))

    serve_page(app.router, _page(paths), assets(), policy)
    serve_file(app.router, CLIENT, client())


def _page(paths: PathsConfig) -> str:
    page = files(__package__).joinpath("index.html").read_text(encoding="utf-8")
    told = {
        "QUERY": paths.query,
        "UPDATE": paths.update,
        "SUBSCRIBE": paths.subscribe,
        "TOKEN": paths.token,
        "GRAPHS": paths.graph_store,
        "PAGE": _relative(assets().base),
    }
    for name, path in told.items():
        page = page.replace(f"__{name}__", escape(path))
    # Else a browser learns of each module only from the one that imports it, one round trip after the other
    modules = [path for path in assets().by_path if path.endswith(".js") and not path.endswith(_LATER)]
    links = (f'<link rel="modulepreload" href="{escape(_relative(path))}">\n' for path in modules)
    return page.replace("<!-- modules -->\n", "".join(links))


def _policy(streams: str) -> str:
    """The page talks to its own broker, whose streams have an origin of their own."""
    origin = _ORIGIN.fullmatch(streams)
    return policy_of("" if origin is None else origin[1])


def _relative(path: str) -> str:
    """A proxy may have the page below a path."""
    return path.removeprefix("/")
