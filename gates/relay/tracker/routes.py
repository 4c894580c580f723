"""A tracker's routes: what nodes ask of it, where consumers are sent, and what it shows of streams and their overlays.

Its page draws each stream's overlay; the modules for that are in page/, and some are those of the broker's page.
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

NODE: Final = "Triplewire-Node"  # the node that a consumer is sent to, which it may want to avoid later
WAYS: Final = ("stream", "compressed", "priority", "long-polling")
_MOST_AVOIDED: Final = 32
_SHOWN_S: Final = 1.0  # a picture of an overlay is as old as this at most
# Who is sent on more often at one address is not thought to be so many consumers: it could fill all nodes but its own
_CONSUMERS_S: Final = 5.0
_CONSUMERS: Final = 100  # at once
# What is as on the broker's page: colors, tables, themes, the token.
_SHARED = (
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
    tracking: Tracking,
    callers: Callers,
    listeners: Listeners,
    changed: Callable[[], None],
    clock: Callable[[], float],
) -> APIRouter:
    """The paths below /nodes; `changed` is called where others may have to be told something."""
    router = APIRouter(prefix="/nodes", tags=["nodes"])

    @router.put("/{node}")
    async def status(node: str, request: Request) -> Response:
        """A node's status; what it shall have is the answer."""
        said, who = await callers.status(request, node)
        before = tracking.counted.proofs
        instructions = tracking.status(said, who, clock())
        callers.proved(request, node, who, tracking.counted.proofs - before)
        changed()
        return answer(instructions.encode())

    @router.delete("/{node}", status_code=204)
    async def goodbye(node: str, request: Request) -> Response:
        """A node is gone, as this process: what that is called, nobody else knows."""
        await callers.asker(request, node)
        try:
            tracking.nodes.alive(node, parameter(request, "instance"))
        except NotFound:
            return Response(status_code=204)  # it was gone already
        tracking.remove(node, clock())
        listeners.wake([node])
        changed()
        return Response(status_code=204)

    @router.get("/{node}/instructions")
    async def instructions(node: str, request: Request) -> Response:
        """What a node shall have, as server-sent events: now, and whenever that changes."""
        await callers.asker(request, node)
        return listeners.open(node, parameter(request, "instance"))

    @router.get("/{node}/origin")
    async def origin(node: str, request: Request) -> Response:
        """The node that a chain is of, with a ticket for one link with it."""
        await callers.asker(request, node)
        found = tracking.origin(node, parameter(request, "stream"), parameter(request, "chain"))
        return answer(found.document())

    return router


class OverlayRoutes:
    """The paths that tell of streams: where to follow one, its overlay, its delays; `clock` gives seconds."""

    def __init__(  # noqa: PLR0913, PLR0917 - the parts of a tracker
        self,
        config: TrackerConfig,
        tracking: Tracking,
        callers: Callers,
        access: TrackerAccess,
        registry: Registry,
        estimates: Estimates,
        clock: Callable[[], float],
    ) -> None:
        self._config = config
        self._tracking = tracking
        self._callers = callers
        self._access = access
        self._registry = registry
        self._estimates = estimates
        self._clock = clock
        self._consumers = RateLimits(1 / _CONSUMERS_S, _CONSUMERS)
        self._shown: OrderedDict[str, tuple[float, bytes]] = OrderedDict()  # the newest last

    def router(self) -> APIRouter:
        """What FastAPI serves."""
        router = APIRouter()
        for path, serve, tag in (
            ("/consume/{stream}/{way}", self.consume, "streams"),
            ("/streams", self.streams, "streams"),
            ("/topology", self.topologies, "overlays"),
            ("/topology/{stream}", self.topology, "overlays"),
            ("/latency", self.latency, "overlays"),
            ("/streams/{stream}", self.stream, "streams"),
        ):
            router.add_api_route(path, serve, methods=["GET"], tags=[tag])
            router.add_api_route(path, serve, methods=["HEAD"], include_in_schema=False)
        return router

    async def consume(self, request: Request) -> Response:
        """Where a consumer goes (307): to the best node that serves the stream, near `region`, none of `avoid`.

        `avoid` names nodes, by their ids or by what a Location began with; there may be several.  Whatever means "not now"
        is a 503: after a 4xx, consumers never come back (facts 1.9).
        """
        stream, how = request.path_params["stream"], request.path_params["way"]
        try:
            who = await self._callers.reader(request, stream)
        except TooManyRequests as error:
            raise Overloaded(error.description, code=error.code) from error
        if how not in WAYS:
            raise NotFound(f"{how!r:.80} is no way to follow a stream; there are {', '.join(WAYS)}")
        query = request.query_params.multi_items()
        avoid = [value for name, value in query if name == "avoid"]
        if len(avoid) > _MOST_AVOIDED:
            raise MalformedRequest(f"avoid: at most {_MOST_AVOIDED} nodes can be avoided")
        asker = (who.issuer, who.client, site(request))
        counts = request.method != "HEAD" and self._consumers.may(asker, self._clock())
        region = request.query_params.get("region", "")
        found = self._tracking.redirects.best(stream, region, avoid, counts=counts)
        if found is None:
            raise Overloaded(f"no node serves the stream {stream!r:.200} just now", code="no_node")
        node, at = found
        kept = urlencode([(name, value) for name, value in query if name not in {"avoid", "region"}])
        location = f"{at}/{quote(stream)}/{how}" + (f"?{kept}" if kept else "")
        headers = {"Location": location, NODE: node, "Cache-Control": "no-store"}
        return Response(status_code=307, headers=headers)

    async def streams(self, request: Request) -> Response:
        """The streams that have nodes, and how many."""
        who = await self._callers.anybody(request)
        visible = self._access.visible(self._tracking.overlays.names(), who)
        return answer({"streams": [{"stream": stream, **self._summary(stream)} for stream in visible]})

    async def stream(self, request: Request) -> Response:
        """Which trackers keep a stream, in the order to ask them; none where the registry leaves that open.

        503 until the registry has been read for the first time.
        """
        # Any tracker tells it, so a node that knows one of them learns the others
        name, registry = str(request.path_params["stream"]), self._registry
        await self._callers.reader(request, name)
        if not registry.known:  # who goes by another tracker than the stream's is in an overlay of its own
            raise Overloaded("the registry has not been read yet")
        found = registry.of(name)
        return answer(
            {
                "stream": name,
                "registered": found is not None,
                "title": found.title if found is not None else "",
                "trackers": [*registry.trackers(name)],
                "degree": registry.degree(name),
            }
        )

    async def topologies(self, request: Request) -> Response:
        """All overlays."""
        who = await self._callers.anybody(request)
        visible = self._access.visible(self._tracking.overlays.names(), who)
        nodes = sum(self._summary(stream)["nodes"] for stream in visible)
        if nodes > self._config.nodes:
            raise RequestTooLarge(
                f"the streams have {nodes} nodes together: ask for one, as /topology/{{stream}}"
            )
        parts: list[bytes] = []
        for stream in visible:
            with contextlib.suppress(NotFound):  # it ended meanwhile
                parts.append(json.dumps(stream).encode() + b":" + self._picture(stream))
            await asyncio.sleep(0)  # nodes have to be heard between
        return answer(b'{"epoch":"%b","streams":{%b}}' % (self._tracking.epoch.encode(), b",".join(parts)))

    async def topology(self, request: Request) -> Response:
        """The overlay of one stream: its nodes, and the delays of their links in ms."""
        stream = request.path_params["stream"]
        await self._callers.reader(request, stream)
        return answer(self._picture(stream))

    async def latency(self, request: Request) -> Response:
        """How long items take: figures of all pairs, or from one node, or from one to another with the way."""
        stream = parameter(request, "stream")
        await self._callers.reader(request, stream)
        source, target = request.query_params.get("from"), request.query_params.get("to")
        if source is None:
            if target is not None:
                raise MalformedRequest("to: it needs from")
            figures = await self._estimates.figures(stream)
            overlay = self._tracking.overlays.get(stream)
            collecting = overlay is not None and overlay.collecting is not None
            return answer({"stream": stream, "collecting": collecting, **asdict(figures)})
        routes = await self._estimates.routes(stream, source)
        if routes is None:
            raise NotFound(f"there is no node {source!r:.80} in the stream {stream!r:.200}")
        said: dict[str, Any] = {"stream": stream, "from": source}
        if target is None:
            said["delay_ms"] = {node: round(route.delay_ms, 3) for node, route in routes.items()}
        elif target in routes:
            said |= {"to": target, "delay_ms": round(routes[target].delay_ms, 3), "path": way(routes, target)}
        else:
            raise NotFound(
                f"no item comes from {source!r:.80} to {target!r:.80} in the stream {stream!r:.200}"
            )
        return answer(said)

    def _summary(self, stream: str) -> dict[str, Any]:
        return self._tracking.overlays.there(stream).summary()

    def _picture(self, stream: str) -> bytes:
        now = self._clock()
        while self._shown and now - next(iter(self._shown.values()))[0] >= _SHOWN_S:
            self._shown.popitem(last=False)
        if stream not in self._shown:
            picture = json.dumps(self._tracking.topology(stream), separators=(",", ":")).encode()
            self._shown[stream] = (now, picture)
        return self._shown[stream][1]


@cache
def overlay_assets() -> Assets:
    """The page's files."""
    return borrowed(_SHARED, __package__, "page")


def page_routes() -> APIRouter:
    """The page at / and its files, open to everybody: what they ask for is not."""
    html = files(__package__).joinpath("overlay.html").read_text(encoding="utf-8")
    router = APIRouter(include_in_schema=False)
    serve_page(
        router, html.replace("__PAGE__", overlay_assets().base), overlay_assets(), lambda _: policy_of()
    )
    return router
