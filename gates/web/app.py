"""The FastAPI application of the HTTP port: the web interface, health, metrics, operations and the OpenAPI description.

The web interface consists of index.html and the JavaScript modules in page/, which are served without a build step.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from html import escape
from importlib.metadata import version
from importlib.resources import files
from typing import Any

from fastapi import APIRouter, Depends, FastAPI, Request
from fastapi.responses import JSONResponse, Response
from starlette.exceptions import HTTPException

from triplewire.broker.config import MapConfig, PathsConfig
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import SubscriberId
from triplewire.broker.rights import Access, Rights, Scope
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.router import CLIENT_ACCESS_ASGI_KEY
from triplewire.gates.stream.requests import ALLOWED_METHODS_BY_ENDPOINT

from .alarm_rules import AlarmCounter
from .assets import JS_CLIENT_URL_PATH, load_javascript_client_asset, load_page_assets
from .metrics import BrokerMetrics
from .monitor import OperationsMonitor
from .openapi import install_openapi
from .static_routes import add_html_page_routes, add_static_file_route, build_security_policy

# Origins that may appear in the Content-Security-Policy. The host can come from a Host header, so it must be
# validated. A policy cannot contain IPv6 addresses (CSP Level 3, 2.3.1).
_CSP_SAFE_ORIGIN_PATTERN = re.compile(
    r"(https?://[A-Za-z0-9](?:[A-Za-z0-9.-]{0,251}[A-Za-z0-9])?(?::[0-9]{1,5})?)(?:/.*)?"
)
_MODULES_LOADED_ON_DEMAND = re.compile(r"/map/leaflet/|/vendor/(land|leaflet|n3)\.js")
_ERROR_CODES_BY_HTTP_STATUS = {404: "not_found", 405: "method_not_allowed"}
_MAX_LISTED_CONNECTIONS = 500


def create_application(
    paths: PathsConfig,
    health: Callable[[], dict[str, Any]],
    metrics: BrokerMetrics,
    *,
    units: Callable[[], list[dict[str, Any]]],
    streams: Callable[[str | None, str], str],
    count_alarms: AlarmCounter,
    routers: Iterable[APIRouter],
    validates: bool,
    has_alarms: bool,
    describes_dataset: bool,
    map_config: MapConfig,
    has_own_streams: bool,
    session_path: str,
) -> FastAPI:
    """Create the FastAPI application for the HTTP port.

    The routes do not check tokens. The HTTP router has already required the scope admin for all paths except
    the public ones and the OAuth endpoints.

    Args:
        paths: The configured paths of the SPARQL endpoints.
        health: Returns the broker's state, whose `status` is `ok`, `degraded` or `stuck`.
        metrics: The source of /metrics.
        units: Returns the subscribed queries with their evaluation strategies.
        streams: Returns the stream port's URL for the host name and scheme of a request.
        count_alarms: Returns the fields of each alarm rule in /health that depend on the client's rights.
        routers: Additional routes.
        validates: Whether validation is on. Only then does the web interface look for reports.
        has_alarms: Whether the settings have an alarm rule. Only then does the web interface have the tab Alarms.
        describes_dataset: Whether the settings describe the dataset. The page itself is public, so the web interface
            reads the texts from the service description, with the user's rights.
        map_config: The background of the maps in the web interface.
        has_own_streams: Whether the settings define streams. Otherwise the tab Streams is in a menu.
        session_path: The path below which the web interface starts sessions, if the broker has them.
    """
    # FastAPI's interactive documentation loads from a CDN, which a broker without internet access cannot use.
    app = FastAPI(title="Triplewire", version=version("triplewire"), docs_url=None, redoc_url=None)
    html = _render_index(
        paths,
        session_path,
        map_config,
        validates=validates,
        has_alarms=has_alarms,
        describes_dataset=describes_dataset,
        has_own_streams=has_own_streams,
    )
    _add_page_routes(app, streams, html, map_config.list_tile_origins())

    @app.api_route("/health", methods=["GET", "HEAD"])
    async def get_health(request: Request) -> JSONResponse:
        """Return the broker's status, with 503 if it is stuck. Administrators also get its counters."""
        access: Access | None = request.scope.get(CLIENT_ACCESS_ASGI_KEY)
        body = await _build_health_report(health(), access, count_alarms)
        return JSONResponse(body, 503 if body["status"] == "stuck" else 200)

    @app.api_route("/subscriptions", methods=["GET", "HEAD"], dependencies=[Depends(_refuse_parameters)])
    async def list_subscriptions() -> JSONResponse:
        """List the queries of the active subscriptions, and how the results of each are kept up to date."""
        subscriptions = [
            {"query": unit["query"], "evaluation": unit["followed"], "queries": unit["cases"]} for unit in units()
        ]
        return JSONResponse({"subscriptions": subscriptions})

    @app.api_route("/metrics", methods=["GET", "HEAD"])
    async def get_metrics(request: Request) -> Response:
        """Return the broker's Prometheus metrics."""
        body, content_type = metrics.render(request.headers.get("accept", ""))
        return Response(body, headers={"Content-Type": content_type})

    for router in routers:
        app.include_router(router)

    install_openapi(app, paths)

    @app.exception_handler(HTTPException)
    async def handle_http_error(request: Request, error: HTTPException) -> JSONResponse:
        """Convert a FastAPI error to SEPA's error object, which all other endpoints use too."""
        description = f"{request.method} {request.url.path}: {error.detail}"
        if error.status_code == 404:
            description += f"; {_explain_unknown_path(request, paths, streams)}"
        body = {
            "error": _ERROR_CODES_BY_HTTP_STATUS.get(error.status_code, "bad_request"),
            "status_code": error.status_code,
            "error_description": description,
        }
        return JSONResponse(body, error.status_code, headers=error.headers)

    return app


async def _refuse_parameters(request: Request) -> None:
    """Respond with 400 if the URL of a route without parameters has any."""
    try:
        UrlParameters.from_scope(request.scope).refuse_unknown()
    except MalformedRequest as error:
        raise HTTPException(400, error.description) from error


async def _build_health_report(
    state: dict[str, Any], access: Access | None, count_alarms: AlarmCounter
) -> dict[str, Any]:
    """Return what a client may see of the broker's state."""
    if access is None or Scope.ADMIN not in access.scopes:
        return {"status": state["status"]}
    if "alarms" in state:
        counts = await count_alarms(access.rights)
        for name, entry in state["alarms"]["of"].items():
            entry.update(counts.get(name, {}))
    return state


def _explain_unknown_path(request: Request, paths: PathsConfig, streams: Callable[[str | None, str], str]) -> str:
    """Return advice for a client that got status 404."""
    path = request.url.path.removeprefix(request.scope.get("root_path", ""))
    if path in {paths.register, paths.token, paths.revoke}:
        return "this broker has no authentication: connect without an identity (leave out --identity)"
    stream_name, _, endpoint = path.removeprefix("/").partition("/")
    if stream_name and endpoint in ALLOWED_METHODS_BY_ENDPOINT:
        url = streams(request.url.hostname, request.url.scheme)
        return f"this is the HTTP port, and streams are at {url}" if url else "the stream port is not open"
    return (
        f"the available paths are {paths.query}, {paths.update}, {paths.sparql}, {paths.graph_store},"
        f" {paths.subscribe}, /explain, /health, /subscriptions, /metrics and /"
    )


def create_monitoring_routes(
    monitor: OperationsMonitor,
    count_subscriptions: Callable[[SubscriberId], int],
) -> APIRouter:
    """Create the routes /alerts, /errors and /connections, which require the scope admin."""
    router = APIRouter(dependencies=[Depends(_refuse_parameters)])

    @router.get("/alerts")
    async def list_alerts() -> JSONResponse:
        """List the alerts that are firing or pending."""
        return JSONResponse({"alerts": monitor.list_alerts()})

    @router.get("/errors")
    async def list_errors() -> JSONResponse:
        """List the recent errors and rejected requests, newest first."""
        return JSONResponse({"errors": monitor.recent_errors.list_entries()})

    @router.get("/connections")
    async def list_connections() -> JSONResponse:
        """List the connections that can hold subscriptions, those with the most unread messages first."""
        return JSONResponse(
            {
                "connections": monitor.subscriber_connections.describe_slowest(
                    _MAX_LISTED_CONNECTIONS, count_subscriptions
                )
            }
        )

    @router.delete("/connections/{number}", status_code=204)
    async def close_connection(number: int) -> Response:
        """Close a connection. Its client may reconnect."""
        if not monitor.subscriber_connections.disconnect(number):
            raise HTTPException(404, "no such connection")
        return Response(status_code=204)

    return router


def create_trigger_routes(describe_triggers: Callable[[Rights], list[dict[str, Any]]]) -> APIRouter:
    """Create the route /triggers, which requires the scope admin."""
    router = APIRouter(dependencies=[Depends(_refuse_parameters)])

    @router.get("/triggers")
    async def list_triggers(request: Request) -> JSONResponse:
        """List the triggers with their updates. Clients that may read all graphs also get the latest runs."""
        access: Access = request.scope[CLIENT_ACCESS_ASGI_KEY]
        return JSONResponse({"triggers": describe_triggers(access.rights)})

    return router


def _add_page_routes(
    app: FastAPI, get_stream_url: Callable[[str | None, str], str], html: str, tile_origins: list[str]
) -> None:
    def policy(request: Request) -> str:
        return _build_page_security_policy(get_stream_url(request.url.hostname, request.url.scheme), tile_origins)

    add_html_page_routes(app.router, html, load_page_assets(), policy)
    add_static_file_route(app.router, JS_CLIENT_URL_PATH, load_javascript_client_asset())


def _render_index(
    paths: PathsConfig,
    session_path: str,
    map_config: MapConfig,
    *,
    validates: bool,
    has_alarms: bool,
    describes_dataset: bool,
    has_own_streams: bool,
) -> str:
    """Fill in the settings and the links to styles and modules in index.html."""
    page = files(__package__).joinpath("index.html").read_text(encoding="utf-8")
    placeholders = {
        "QUERY": paths.query,
        "UPDATE": paths.update,
        "SUBSCRIBE": paths.subscribe,
        "TOKEN": paths.token,
        "SESSION": session_path,
        "GRAPHS": paths.graph_store,
        "VALIDATION": "on" if validates else "off",
        "ALARMS": "on" if has_alarms else "off",
        "DATASET": "described" if describes_dataset else "",
        "STREAMS": "own" if has_own_streams else "default",
        "PAGE": _strip_leading_slash(load_page_assets().base_url_path),
        "MAP": _serialize_map_settings(map_config),
    }
    for name, value in placeholders.items():
        page = page.replace(f"__{name}__", escape(value))
    return page.replace("<!-- assets -->\n", "".join(_build_asset_links()))


def _serialize_map_settings(config: MapConfig) -> str:
    return json.dumps(
        {
            "tileUrl": config.tile_url,
            "darkTileUrl": config.dark_tile_url,
            "attribution": config.attribution,
            "attributionUrl": config.attribution_url,
            "maxZoom": config.max_zoom,
        }
    )


def _build_asset_links() -> Iterator[str]:
    """Yield a <link> for each style sheet and module.

    The shared styles in ui/ come first, so that views can override them.
    """
    for path in sorted(load_page_assets().assets_by_url_path, key=lambda path: "/ui/" not in path):
        href = escape(_strip_leading_slash(path))
        if path.endswith(".css"):
            yield f'<link rel="stylesheet" href="{href}">\n'
        elif path.endswith(".js") and not _MODULES_LOADED_ON_DEMAND.search(path):
            # Without preloading, a browser discovers each module only from its importer, one round trip after another.
            yield f'<link rel="modulepreload" href="{href}">\n'


def _build_page_security_policy(stream_url: str, tile_origins: Iterable[str] = ()) -> str:
    """Return the page's Content-Security-Policy, which also allows requests to the stream port, and map tiles."""
    origin = _CSP_SAFE_ORIGIN_PATTERN.fullmatch(stream_url)
    return build_security_policy("" if origin is None else origin[1], tile_origins)


def _strip_leading_slash(path: str) -> str:
    """Strip the leading slash, so that a link also works behind a reverse proxy with a path prefix."""
    return path.removeprefix("/")
