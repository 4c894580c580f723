"""A tracker's HTTP routes: for nodes, for redirecting consumers, and for inspecting streams and their overlays.

The web page draws each stream's overlay. Its scripts are in page/, and it shares some with the broker's page.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import asdict
from functools import cache
from importlib.resources import files
from typing import Any, Final
from urllib.parse import quote, urlencode

from fastapi import APIRouter, Request, Response

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import MalformedRequest, NotFound, Overloaded, RequestTooLarge, TooManyRequests
from triplewire.gates.relay.overlays.paths import way
from triplewire.gates.relay.protocol.rate_limits import RateLimits
from triplewire.gates.web.assets import Assets, borrowed
from triplewire.gates.web.frame import policy_of, serve_page

from .access import TrackerAccess
from .callers import Callers, answer, parameter, site
from .estimates import Estimates
from .listeners import Listeners
from .registry import Registry
from .tracking import Tracking

NODE: Final = "Triplewire-Node"  # names the redirect's target, so that the consumer can avoid it later
WAYS: Final = ("stream", "compressed", "priority", "long-polling")
_MAX_AVOIDED_NODES: Final = 32
_TOPOLOGY_CACHE_S: Final = 1.0
# Redirects of one client beyond this rate do not count as load. Otherwise it could make all nodes but its own look
# full.
_COUNTED_REDIRECTS_PER_S: Final = 5.0
_COUNTED_REDIRECTS_BURST: Final = 100
# Files shared with the broker's page: colors, tables, themes, and the token dialog.
_SHARED_ASSETS = (
    "announce.js",
    "broker.js",
    "dom.js",
    "grid.js",
    "icon.svg",
    "session.js",
    "settings.js",
    "style.css",
    "tables.css",
    "theme.js",
)


def node_routes(
    tracker_state: Tracking,
    guard: Callers,
    instruction_streams: Listeners,
    on_change: Callable[[], None],
    clock: Callable[[], float],
) -> APIRouter:
    """Build the routes below `/nodes`. `on_change` is called when other nodes may need new instructions."""
    router = APIRouter(prefix="/nodes", tags=["nodes"])

    @router.put("/{node}")
    async def put_status(node: str, request: Request) -> Response:
        """Accept a node's status, and return its instructions."""
        node_status, access = await guard.status(request, node)
        previous_proof_count = tracker_state.counted.proofs
        stream_instructions = tracker_state.status(node_status, access, clock())
        guard.proved(request, node, access, tracker_state.counted.proofs - previous_proof_count)
        on_change()
        return answer(stream_instructions.encode())

    @router.delete("/{node}", status_code=204)
    async def delete_node(node: str, request: Request) -> Response:
        """Deregister a node. The request must name the node's `instance`, which only the node itself knows."""
        await guard.asker(request, node)
        try:
            tracker_state.nodes.alive(node, parameter(request, "instance"))
        except NotFound:
            return Response(status_code=204)  # The node is already gone.
        tracker_state.remove(node, clock())
        instruction_streams.wake([node])
        on_change()
        return Response(status_code=204)

    @router.get("/{node}/instructions")
    async def stream_instructions(node: str, request: Request) -> Response:
        """Send a node's instructions as server-sent events, now and whenever they change."""
        await guard.asker(request, node)
        return instruction_streams.open(node, parameter(request, "instance"))

    @router.get("/{node}/origin")
    async def get_origin(node: str, request: Request) -> Response:
        """Return the node that publishes a chain, with a ticket for a link to it."""
        await guard.asker(request, node)
        origin_node = tracker_state.origin(node, parameter(request, "stream"), parameter(request, "chain"))
        return answer(origin_node.document())

    return router


class OverlayRoutes:
    """The routes that redirect consumers, and that describe streams, overlays and delays. `clock` returns seconds."""

    def __init__(  # noqa: PLR0913, PLR0917 - one argument for each collaborator
        self,
        config: TrackerConfig,
        tracker_state: Tracking,
        guard: Callers,
        access: TrackerAccess,
        registry: Registry,
        estimates: Estimates,
        clock: Callable[[], float],
    ) -> None:
        self._config = config
        self._tracker_state = tracker_state
        self._guard = guard
        self._access = access
        self._registry = registry
        self._estimates = estimates
        self._clock = clock
        self._redirect_limiter = RateLimits(1 / _COUNTED_REDIRECTS_PER_S, _COUNTED_REDIRECTS_BURST)
        self._topology_cache: OrderedDict[str, tuple[float, bytes]] = OrderedDict()  # newest last

    def router(self) -> APIRouter:
        """Build the FastAPI router with these routes."""
        router = APIRouter()
        for path, endpoint, tag in (
            ("/consume/{stream}/{way}", self.consume, "streams"),
            ("/streams", self.streams, "streams"),
            ("/topology", self.topologies, "overlays"),
            ("/topology/{stream}", self.topology, "overlays"),
            ("/latency", self.latency, "overlays"),
            ("/streams/{stream}", self.stream, "streams"),
        ):
            router.add_api_route(path, endpoint, methods=["GET"], tags=[tag])
            router.add_api_route(path, endpoint, methods=["HEAD"], include_in_schema=False)
        return router

    async def consume(self, request: Request) -> Response:
        """Redirect a consumer (307) to the best node for a stream: near `region`, and not listed in `avoid`.

        `avoid` can be repeated, and names a node by its ID or by the base URL of an earlier redirect. Every
        temporary failure is a 503, because Ztreamy's
        consumers never retry after a 4xx.
        """
        stream, mode = request.path_params["stream"], request.path_params["way"]
        try:
            access = await self._guard.reader(request, stream)
        except TooManyRequests as error:
            raise Overloaded(error.description, code=error.code) from error
        if mode not in WAYS:
            raise NotFound(f"{mode!r:.80} is not a delivery mode; use one of {', '.join(WAYS)}")
        query = request.query_params.multi_items()
        avoid = [value for name, value in query if name == "avoid"]
        if len(avoid) > _MAX_AVOIDED_NODES:
            raise MalformedRequest(f"avoid: at most {_MAX_AVOIDED_NODES} nodes can be avoided")
        client_key = (access.issuer, access.client, site(request))
        count_as_load = request.method != "HEAD" and self._redirect_limiter.may(client_key, self._clock())
        region = request.query_params.get("region", "")
        target = self._tracker_state.redirects.best(stream, region, avoid, counts=count_as_load)
        if target is None:
            raise Overloaded(f"no node serves the stream {stream!r:.200} just now", code="no_node")
        node, base_url = target
        forwarded_query = urlencode(
            [(name, value) for name, value in query if name not in {"avoid", "region"}]
        )
        location = f"{base_url}/{quote(stream)}/{mode}" + (f"?{forwarded_query}" if forwarded_query else "")
        headers = {"Location": location, NODE: node, "Cache-Control": "no-store"}
        return Response(status_code=307, headers=headers)

    async def streams(self, request: Request) -> Response:
        """List the streams that have nodes, with their numbers of nodes, consumers and publishers."""
        access = await self._guard.anybody(request)
        visible_streams = self._access.visible(self._tracker_state.overlays.names(), access)
        return answer(
            {"streams": [{"stream": stream, **self._summarize_stream(stream)} for stream in visible_streams]}
        )

    async def stream(self, request: Request) -> Response:
        """Return a stream's registry entry, with its trackers in order of preference.

        The response is 503 until the registry has been read for the first time.
        """
        # Every tracker serves this, so a node that knows one tracker can find the others.
        name, registry = str(request.path_params["stream"]), self._registry
        await self._guard.reader(request, name)
        if not registry.known:  # A node that guessed the wrong tracker would end up in a separate overlay.
            raise Overloaded("the registry has not been read yet")
        entry = registry.of(name)
        return answer(
            {
                "stream": name,
                "registered": entry is not None,
                "title": entry.title if entry is not None else "",
                "trackers": [*registry.trackers(name)],
                "degree": registry.degree(name),
            }
        )

    async def topologies(self, request: Request) -> Response:
        """Return the overlays of all streams that the client may see."""
        access = await self._guard.anybody(request)
        visible_streams = self._access.visible(self._tracker_state.overlays.names(), access)
        node_count = sum(self._summarize_stream(stream)["nodes"] for stream in visible_streams)
        if node_count > self._config.nodes:
            raise RequestTooLarge(
                f"the streams have {node_count} nodes in total; request one stream at a time with /topology/{{stream}}"
            )
        parts: list[bytes] = []
        for stream in visible_streams:
            with contextlib.suppress(NotFound):  # The stream has ended meanwhile.
                parts.append(json.dumps(stream).encode() + b":" + self._get_topology_json(stream))
            await asyncio.sleep(0)  # Let heartbeats through in between.
        return answer(
            b'{"epoch":"%b","streams":{%b}}' % (self._tracker_state.epoch.encode(), b",".join(parts))
        )

    async def topology(self, request: Request) -> Response:
        """Return one stream's overlay: its nodes, and the delay of each link in ms."""
        stream = request.path_params["stream"]
        await self._guard.reader(request, stream)
        return answer(self._get_topology_json(stream))

    async def latency(self, request: Request) -> Response:
        """Return estimated delivery delays: statistics for all pairs, the delays `from` a node, or its path `to` another."""
        stream = parameter(request, "stream")
        await self._guard.reader(request, stream)
        source, target = request.query_params.get("from"), request.query_params.get("to")
        if source is None:
            if target is not None:
                raise MalformedRequest("the parameter to needs the parameter from")
            statistics = await self._estimates.figures(stream)
            overlay = self._tracker_state.overlays.get(stream)
            collecting = overlay is not None and overlay.collecting is not None
            return answer({"stream": stream, "collecting": collecting, **asdict(statistics)})
        routes = await self._estimates.routes(stream, source)
        if routes is None:
            raise NotFound(f"there is no node {source!r:.80} in the stream {stream!r:.200}")
        document: dict[str, Any] = {"stream": stream, "from": source}
        if target is None:
            document["delay_ms"] = {node: round(route.delay_ms, 3) for node, route in routes.items()}
        elif target in routes:
            document |= {
                "to": target,
                "delay_ms": round(routes[target].delay_ms, 3),
                "path": way(routes, target),
            }
        else:
            raise NotFound(
                f"there is no path from {source!r:.80} to {target!r:.80} in the stream {stream!r:.200}"
            )
        return answer(document)

    def _summarize_stream(self, stream: str) -> dict[str, Any]:
        return self._tracker_state.overlays.there(stream).summary()

    def _get_topology_json(self, stream: str) -> bytes:
        now = self._clock()
        while (
            self._topology_cache and now - next(iter(self._topology_cache.values()))[0] >= _TOPOLOGY_CACHE_S
        ):
            self._topology_cache.popitem(last=False)
        if stream not in self._topology_cache:
            topology_json = json.dumps(self._tracker_state.topology(stream), separators=(",", ":")).encode()
            self._topology_cache[stream] = (now, topology_json)
        return self._topology_cache[stream][1]


@cache
def overlay_assets() -> Assets:
    """Return the static files of the tracker's web page."""
    return borrowed(_SHARED_ASSETS, __package__, "page")


def page_routes() -> APIRouter:
    """Build the routes of the web page. They are public, but the data that the page requests is not."""
    html = files(__package__).joinpath("overlay.html").read_text(encoding="utf-8")
    router = APIRouter(include_in_schema=False)
    serve_page(
        router, html.replace("__PAGE__", overlay_assets().base), overlay_assets(), lambda _: policy_of()
    )
    return router
