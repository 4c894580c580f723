"""A tracker's HTTP routes: for nodes, for redirecting consumers, and for inspecting streams and their overlays.

The web page draws each stream's overlay. Its scripts are in page/, and it shares some with the broker's page.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
from collections.abc import Callable
from dataclasses import asdict
from functools import cache
from importlib.resources import files
from typing import Any, Final
from urllib.parse import quote, urlencode

from cachetools import TTLCache
from fastapi import APIRouter, Request, Response

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import MalformedRequest, NotFound, Overloaded, RequestTooLarge, TooManyRequests
from triplewire.broker.runtime.rate_limits import KeyedRateLimiter
from triplewire.gates.relay.overlays.paths import reconstruct_path
from triplewire.gates.stream.requests import MAX_REPLAY_OVERLAP_S
from triplewire.gates.web.assets import AssetBundle, bundle_with_shared_assets
from triplewire.gates.web.static_routes import add_html_page_routes, build_security_policy

from .access import TrackerAccessControl
from .estimates import LatencyEstimates
from .instruction_streams import NodeInstructionStreams
from .registry import StreamRegistry
from .request_guard import (
    TrackerRequestGuard,
    build_json_response,
    get_client_network,
    require_query_parameter,
)
from .state import TrackerState

# Names the redirect's target, so that the consumer can avoid it later.
NODE_ID_HEADER: Final = "Triplewire-Node"
STREAM_DELIVERY_MODES: Final = ("stream", "compressed", "priority", "long-polling")
_MAX_NODES_TO_AVOID_PER_REDIRECT: Final = 32
_TOPOLOGY_CACHE_TTL_S: Final = 1.0
# Redirects of one client beyond this rate do not count as load. Otherwise it could make all nodes but its own look
# full.
_REDIRECTS_COUNTED_AS_LOAD_PER_S: Final = 5.0
_REDIRECTS_COUNTED_AS_LOAD_BURST: Final = 100
# Files shared with the broker's page: colors, tables and themes.
_ASSETS_SHARED_WITH_BROKER_PAGE = (
    "icon.svg",
    "ui/announce.js",
    "ui/base.css",
    "ui/controls.css",
    "ui/dom.js",
    "ui/format.js",
    "ui/grid.js",
    "ui/tables.css",
    "ui/theme.js",
)


def build_node_router(
    tracker_state: TrackerState,
    guard: TrackerRequestGuard,
    instruction_streams: NodeInstructionStreams,
    on_change: Callable[[], None],
    clock: Callable[[], float],
) -> APIRouter:
    """Build the routes below `/nodes`. `on_change` is called when other nodes may need new instructions."""
    router = APIRouter(prefix="/nodes", tags=["nodes"])

    @router.put("/{node}")
    async def put_status(node: str, request: Request) -> Response:
        """Accept a node's status, and return its instructions."""
        node_status, access = await guard.authorize_and_parse_node_status(request, node)
        previous_proof_count = tracker_state.counters.proofs
        stream_instructions = tracker_state.handle_node_status(node_status, access, clock())
        guard.charge_rate_limit_for_key_proofs(
            request, node, access, tracker_state.counters.proofs - previous_proof_count
        )
        on_change()
        return build_json_response(stream_instructions.encode())

    @router.delete("/{node}", status_code=204)
    async def delete_node(node: str, request: Request) -> Response:
        """Deregister a node. The request must name the node's `instance`, which only the node itself knows."""
        await guard.authorize_node_request(request, node)
        try:
            tracker_state.nodes.require_node_instance(node, require_query_parameter(request, "instance"))
        except NotFound:
            return Response(status_code=204)  # The node is already gone.
        tracker_state.remove_node(node, clock())
        instruction_streams.wake_streams_of_nodes([node])
        on_change()
        return Response(status_code=204)

    @router.get("/{node}/instructions")
    async def stream_instructions(node: str, request: Request) -> Response:
        """Send a node's instructions as server-sent events, now and whenever they change."""
        await guard.authorize_node_request(request, node)
        return instruction_streams.open_stream_for_node(node, require_query_parameter(request, "instance"))

    @router.get("/{node}/origin")
    async def get_origin(node: str, request: Request) -> Response:
        """Return the node that publishes a chain, with a ticket for a link to it."""
        await guard.authorize_node_request(request, node)
        origin_node = tracker_state.find_publishing_node(
            node, require_query_parameter(request, "stream"), require_query_parameter(request, "chain")
        )
        return build_json_response(origin_node.to_json())

    return router


class OverlayRoutes:
    """The routes that redirect consumers, and that describe streams, overlays and delays. `clock` returns seconds."""

    def __init__(  # noqa: PLR0917 - one argument for each collaborator
        self,
        config: TrackerConfig,
        tracker_state: TrackerState,
        guard: TrackerRequestGuard,
        access_control: TrackerAccessControl,
        registry: StreamRegistry,
        latency_estimates: LatencyEstimates,
        clock: Callable[[], float],
    ) -> None:
        self._config = config
        self._tracker_state = tracker_state
        self._guard = guard
        self._access_control = access_control
        self._registry = registry
        self._latency_estimates = latency_estimates
        self._clock = clock
        self._redirect_load_rate_limiter = KeyedRateLimiter(
            1 / _REDIRECTS_COUNTED_AS_LOAD_PER_S, _REDIRECTS_COUNTED_AS_LOAD_BURST
        )
        self._topology_cache: TTLCache[str, bytes] = TTLCache(math.inf, _TOPOLOGY_CACHE_TTL_S, clock)

    def build_router(self) -> APIRouter:
        """Build the FastAPI router with these routes."""
        router = APIRouter()
        for path, endpoint, tag in (
            ("/consume/{stream}/{way}", self.redirect_consumer, "streams"),
            ("/streams", self.list_streams, "streams"),
            ("/topology", self.list_topologies, "overlays"),
            ("/topology/{stream}", self.get_topology, "overlays"),
            ("/latency", self.get_latency, "overlays"),
            ("/streams/{stream}", self.describe_stream, "streams"),
        ):
            router.add_api_route(path, endpoint, methods=["GET"], tags=[tag])
            router.add_api_route(path, endpoint, methods=["HEAD"], include_in_schema=False)
        return router

    async def redirect_consumer(self, request: Request) -> Response:
        """Redirect a consumer (307) to the best node for a stream: near `region`, and not listed in `avoid`.

        `avoid` can be repeated, and names a node by its ID or by the base URL of an earlier redirect. Every temporary
        failure is a 503, because Ztreamy's consumers never retry after a 4xx.
        """
        stream, mode = request.path_params["stream"], request.path_params["way"]
        try:
            access = await self._guard.authorize_stream_read(request, stream)
        except TooManyRequests as error:
            raise Overloaded(error.description, code=error.code) from error
        if mode not in STREAM_DELIVERY_MODES:
            raise NotFound(f"{mode!r:.80} is not a delivery mode; use one of {', '.join(STREAM_DELIVERY_MODES)}")
        query = request.query_params.multi_items()
        avoid = [value for name, value in query if name == "avoid"]
        if len(avoid) > _MAX_NODES_TO_AVOID_PER_REDIRECT:
            raise MalformedRequest(f"avoid: at most {_MAX_NODES_TO_AVOID_PER_REDIRECT} nodes can be avoided")
        client_key = (access.issuer, access.client_id, get_client_network(request))
        count_as_load = request.method != "HEAD" and self._redirect_load_rate_limiter.try_acquire(
            client_key, self._clock()
        )
        region = request.query_params.get("region", "")
        target = self._tracker_state.consumer_redirector.choose_node(
            stream, region, avoid, count_as_load=count_as_load, resumes_from=self._find_replay_start(request)
        )
        if target is None:
            raise Overloaded(f"no node serves the stream {stream!r:.200} just now", code="no_node")
        node, base_url = target
        forwarded_query = urlencode([(name, value) for name, value in query if name not in {"avoid", "region"}])
        location = f"{base_url}/{quote(stream)}/{mode}" + (f"?{forwarded_query}" if forwarded_query else "")
        headers = {"Location": location, NODE_ID_HEADER: node, "Cache-Control": "no-store"}
        return Response(status_code=307, headers=headers)

    def _find_replay_start(self, request: Request) -> float:
        """Return the time from which a consumer asks for past events, or infinity if it does not resume."""
        parameters = request.query_params
        if not parameters.get("last-seen"):
            return math.inf
        try:
            replay_s = float(parameters["away"]) + float(parameters.get("overlap", 0))
        except (KeyError, ValueError):  # The relay reports invalid values.
            replay_s = math.inf
        # A node that has been in the stream for the longest overlap suits every resuming consumer.
        return self._clock() - min(MAX_REPLAY_OVERLAP_S, replay_s)

    async def list_streams(self, request: Request) -> Response:
        """List the streams that have nodes, with their numbers of nodes, consumers and publishers."""
        access = await self._guard.authenticate(request)
        visible_streams = self._access_control.filter_visible_streams(
            self._tracker_state.overlay_manager.list_streams(), access
        )
        return build_json_response(
            {"streams": [{"stream": stream, **self._summarize_stream(stream)} for stream in visible_streams]}
        )

    async def describe_stream(self, request: Request) -> Response:
        """Return a stream's registry entry, with its trackers in order of preference.

        The response is 503 until the registry has been read for the first time.
        """
        # Every tracker serves this, so a node that knows one tracker can find the others.
        name = str(request.path_params["stream"])
        registry = self._registry
        await self._guard.authorize_stream_read(request, name)
        if not registry.is_loaded:
            # A node that guessed the wrong tracker would end up in a separate overlay.
            raise Overloaded("the registry has not been read yet")
        entry = registry.get_entry(name)
        return build_json_response(
            {
                "stream": name,
                "registered": entry is not None,
                "title": entry.title if entry is not None else "",
                "trackers": [*registry.get_tracker_urls(name)],
                "degree": registry.get_neighbors_per_node(name),
            }
        )

    async def list_topologies(self, request: Request) -> Response:
        """Return the relays and links of all streams that the client may see."""
        access = await self._guard.authenticate(request)
        visible_streams = self._access_control.filter_visible_streams(
            self._tracker_state.overlay_manager.list_streams(), access
        )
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
        return build_json_response(
            b'{"epoch":"%b","streams":{%b}}' % (self._tracker_state.epoch.encode(), b",".join(parts))
        )

    async def get_topology(self, request: Request) -> Response:
        """Return one stream's overlay: its nodes, and the delay of each link in ms."""
        stream = request.path_params["stream"]
        await self._guard.authorize_stream_read(request, stream)
        return build_json_response(self._get_topology_json(stream))

    async def get_latency(self, request: Request) -> Response:
        """Return estimated delivery delays: statistics for all pairs, those `from` a node, or its path `to` another."""
        stream = require_query_parameter(request, "stream")
        await self._guard.authorize_stream_read(request, stream)
        source = request.query_params.get("from")
        target = request.query_params.get("to")
        if source is None:
            if target is not None:
                raise MalformedRequest("the URL parameter 'to' requires the parameter 'from'")
            statistics = await self._latency_estimates.get_statistics(stream)
            overlay = self._tracker_state.overlay_manager.get_overlay(stream)
            collecting = overlay is not None and overlay.link_reporting_grace_period is not None
            return build_json_response({"stream": stream, "collecting": collecting, **asdict(statistics)})
        routes = await self._latency_estimates.get_shortest_routes(stream, source)
        if routes is None:
            raise NotFound(f"there is no node {source!r:.80} in the stream {stream!r:.200}")
        document: dict[str, Any] = {"stream": stream, "from": source}
        if target is None:
            document["delay_ms"] = {node: round(route.delay_ms, 3) for node, route in routes.items()}
        elif target in routes:
            document |= {
                "to": target,
                "delay_ms": round(routes[target].delay_ms, 3),
                "path": reconstruct_path(routes, target),
            }
        else:
            raise NotFound(f"there is no path from {source!r:.80} to {target!r:.80} in the stream {stream!r:.200}")
        return build_json_response(document)

    def _summarize_stream(self, stream: str) -> dict[str, Any]:
        return self._tracker_state.overlay_manager.get_overlay_or_raise(stream).summarize_member_counts()

    def _get_topology_json(self, stream: str) -> bytes:
        topology_json = self._topology_cache.get(stream)
        if topology_json is None:
            topology_json = json.dumps(self._tracker_state.describe_topology(stream), separators=(",", ":")).encode()
            self._topology_cache[stream] = topology_json
        return topology_json


@cache
def get_web_page_assets() -> AssetBundle:
    """Return the static files of the tracker's web page."""
    return bundle_with_shared_assets(_ASSETS_SHARED_WITH_BROKER_PAGE, __package__, "page")


def build_web_page_router() -> APIRouter:
    """Build the routes of the web page. They are public, but the data that the page requests is not."""
    html = files(__package__).joinpath("overlay.html").read_text(encoding="utf-8")
    router = APIRouter(include_in_schema=False)
    add_html_page_routes(
        router,
        html.replace("__PAGE__", get_web_page_assets().base_url_path),
        get_web_page_assets(),
        lambda _: build_security_policy(),
    )
    return router
