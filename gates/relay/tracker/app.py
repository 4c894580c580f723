"""The tracker's FastAPI application.

::

    PUT    /nodes/{node}                          send a status, and receive the instructions
    DELETE /nodes/{node}?instance=                deregister a node
    GET    /nodes/{node}/instructions?instance=   the instructions as server-sent events, whenever they change
    GET    /nodes/{node}/origin?stream=&chain=    a ticket for a link to the node that publishes a chain
    GET    /consume/{stream}/{way}[?region=&avoid=..]   307 to the stream port of the best node
    GET    /streams   /topology[/{stream}]   /latency?stream=[&from=[&to=]]
    GET    /keys   /health   /metrics

`TrackerState` makes the decisions. This module adds the clock, authentication and I/O. Errors use SEPA's flat
JSON format, as in the broker.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable
from importlib.metadata import version
from typing import Any, Final

from fastapi import APIRouter, FastAPI, Request, Response
from starlette.exceptions import HTTPException
from starlette.middleware.cors import CORSMiddleware
from starlette.requests import ClientDisconnect

from triplewire.broker.config import Config
from triplewire.broker.errors import BrokerError, EngineError, Unauthorized
from triplewire.gates.oauth.responses import build_error_response, log_and_build_error_response
from triplewire.gates.quotas import Quotas
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey

from .access import TrackerAccessControl
from .estimates import LatencyEstimates
from .instruction_streams import NodeInstructionStreams
from .metrics import TrackerMetrics
from .registry import StreamRegistry
from .request_guard import TrackerRequestGuard, build_json_response
from .routes import NODE_ID_HEADER, OverlayRoutes, build_node_router
from .state import TrackerState

log = logging.getLogger("triplewire.gates.relay")

_BUSY_PERIODIC_WORK_INTERVAL_S: Final = 0.05
_IDLE_PERIODIC_WORK_INTERVAL_S: Final = 0.25
_SSE_KEEP_ALIVE_INTERVAL_S: Final = 15.0
_ERROR_CODES_BY_STATUS: Final = {404: "not_found", 405: "method_not_allowed"}


class TrackerApp:
    """Serves a tracker's state as the ASGI application `app`, and runs its timers. `clock` is monotonic, in seconds."""

    def __init__(
        self,
        config: Config,
        tracker_state: TrackerState,
        *,
        signing_key: TrackerSigningKey,
        access_control: TrackerAccessControl,
        registry: StreamRegistry,
        quotas: Quotas,
        routers: Iterable[APIRouter] = (),
        clock: Callable[[], float] = time.monotonic,
        report_health: Callable[[], dict[str, Any]] = lambda: {"status": "ok"},
    ) -> None:
        self._report_health = report_health
        self._config = config.tracker
        self._tracker_state = tracker_state
        self._signing_key = signing_key
        self._access_control = access_control
        self._registry = registry
        self._clock = clock
        self._error_counts: Counter[str] = Counter()  # by error code, of which there are a few dozen
        self._periodic_work_wakeup_event = asyncio.Event()
        self._latency_estimates = LatencyEstimates(tracker_state.overlay_manager, config.tracker, clock)
        self._instruction_sse_streams = NodeInstructionStreams(
            tracker_state, clock, keep_alive_interval_s=_SSE_KEEP_ALIVE_INTERVAL_S, send_timeout_s=config.limits.send_s
        )
        self._guard = TrackerRequestGuard(config, tracker_state, access_control, quotas, clock)
        self._metrics = TrackerMetrics(self.collect_metrics)
        self.app = self._build_app(routers)

    def collect_metrics(self) -> dict[str, Any]:
        """Return the tracker's gauges and counters, for `/health` and `/metrics`."""
        return {
            **self._report_health(),
            "epoch": self._tracker_state.epoch,
            **self._tracker_state.collect_metrics(),
            "listeners": len(self._instruction_sse_streams),
            "refused": dict(self._error_counts),
        }

    @contextlib.asynccontextmanager
    async def run_background_tasks(self) -> AsyncIterator[None]:
        """Run the tracker's background tasks until the block ends."""
        tasks = [
            asyncio.create_task(self._run_periodic_work_loop()),
            asyncio.create_task(self._run_latency_refresh_loop()),
        ]
        unsubscribers = [
            self._access_control.add_permission_change_listener(self._reauthorize_nodes),
            self._registry.add_change_listener(self._reauthorize_nodes),
        ]
        try:
            yield
        finally:
            for unsubscribe in unsubscribers:
                unsubscribe()
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    def close(self) -> None:
        """End the event streams of instructions, so that the nodes fail over or await this tracker's return."""
        self._instruction_sse_streams.close()

    async def _run_periodic_work_loop(self) -> None:
        """Remove dead nodes, and push the instructions that are due."""
        while True:
            try:
                now = self._clock()
                removed_nodes = self._tracker_state.run_periodic_work(now)
                self._instruction_sse_streams.wake_streams_of_nodes(
                    [*removed_nodes, *self._tracker_state.pop_nodes_due_for_instructions(now)]
                )
            except Exception:  # A failure must not end the loop.
                log.exception("periodic work of the tracker failed")
            if self._tracker_state.has_pending_work:
                await asyncio.sleep(_BUSY_PERIODIC_WORK_INTERVAL_S)
                continue
            self._periodic_work_wakeup_event.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_IDLE_PERIODIC_WORK_INTERVAL_S):
                    await self._periodic_work_wakeup_event.wait()

    async def _run_latency_refresh_loop(self) -> None:
        while True:
            await asyncio.sleep(self._config.estimate_interval_s)
            try:
                await self._latency_estimates.refresh()
            except Exception:  # A stream may have ended meanwhile. The next round tries again.
                log.exception("failed to estimate the delays")

    def _reauthorize_nodes(self) -> None:
        """Recheck which streams each node may join and publish in, because the permissions or the registry changed."""
        self._tracker_state.reauthorize_nodes(self._clock())
        self._periodic_work_wakeup_event.set()

    def _build_app(self, routers: Iterable[APIRouter]) -> FastAPI:
        # FastAPI's interactive documentation loads from a CDN, which a tracker may not be able to reach.
        app = FastAPI(title="Triplewire tracker", version=version("triplewire"), docs_url=None, redoc_url=None)
        tracker_state = self._tracker_state
        guard = self._guard
        clock = self._clock
        node_router = build_node_router(
            tracker_state, guard, self._instruction_sse_streams, self._periodic_work_wakeup_event.set, clock
        )
        overlay_routes = OverlayRoutes(
            self._config,
            tracker_state,
            guard=guard,
            access_control=self._access_control,
            registry=self._registry,
            latency_estimates=self._latency_estimates,
            clock=clock,
        )
        for router in (node_router, overlay_routes.build_router(), *routers):
            app.include_router(router)
        for path, endpoint in (
            ("/keys", self._serve_keys),
            ("/health", self._serve_health),
            ("/metrics", self._serve_metrics),
        ):
            app.add_api_route(path, endpoint, methods=["GET"], tags=["tracker"])
            app.add_api_route(path, endpoint, methods=["HEAD"], include_in_schema=False)
        # Browsers never send the Authorization header on their own, so it is safe to allow every origin.
        app.add_middleware(
            CORSMiddleware,
            allow_origins=["*"],
            allow_methods=["GET", "HEAD"],
            allow_headers=["Authorization"],
            expose_headers=["Location", NODE_ID_HEADER, "Retry-After", "WWW-Authenticate"],
        )
        self._add_error_handlers(app)
        return app

    def _add_error_handlers(self, app: FastAPI) -> None:
        @app.exception_handler(BrokerError)
        async def handle_broker_error(request: Request, error: BrokerError) -> Response:
            self._error_counts[error.code] += 1
            return _strip_5xx_body_for_consumers(request, log_and_build_error_response(log, request, error))

        @app.exception_handler(HTTPException)
        async def handle_http_exception(request: Request, error: HTTPException) -> Response:
            broker_error = BrokerError(f"{request.method} {request.url.path}: {error.detail}")
            broker_error.status = error.status_code
            broker_error.code = _ERROR_CODES_BY_STATUS.get(error.status_code, "bad_request")
            self._error_counts[broker_error.code] += 1
            response = build_error_response(broker_error)
            response.headers.update(error.headers or {})
            return response

        @app.exception_handler(ClientDisconnect)
        async def handle_disconnect(request: Request, error: ClientDisconnect) -> Response:  # noqa: ARG001 - FastAPI passes both arguments
            return Response(status_code=400)  # The client is gone, so this is never sent.

        @app.exception_handler(Exception)
        async def handle_unexpected_error(request: Request, error: Exception) -> Response:
            log.error("%s %s failed", request.method, request.url.path, exc_info=error)
            self._error_counts["internal_error"] += 1
            return _strip_5xx_body_for_consumers(request, build_error_response(EngineError("internal error")))

    async def _serve_keys(self) -> Response:
        """Return the tracker's public signing keys as a JWK Set."""
        return build_json_response(self._signing_key.export_jwks())

    async def _serve_health(self, request: Request) -> Response:
        """Report the tracker's status. Administrators also get its state."""
        try:
            access = await self._guard.authenticate(request)
        except Unauthorized:
            if "authorization" in request.headers:
                raise
            return build_json_response({"status": self._report_health()["status"]})
        if not self._access_control.is_admin(access):
            return build_json_response({"status": self._report_health()["status"]})
        return build_json_response({**self.collect_metrics(), "registry": self._registry.health()})

    async def _serve_metrics(self, request: Request) -> Response:
        """Return the tracker's Prometheus metrics. This needs the `admin` scope."""
        self._access_control.check_is_admin(await self._guard.authenticate(request))
        body, content_type = self._metrics.render_metrics_page(request.headers.get("accept", ""))
        return Response(body, headers={"Content-Type": content_type})


def _strip_5xx_body_for_consumers(request: Request, response: Response) -> Response:
    """Remove the body of a 5xx response to a consumer, because Ztreamy's clients would parse it as events."""
    if response.status_code < 500 or not request.url.path.startswith("/consume/"):
        return response
    return Response(
        status_code=response.status_code,
        headers={name: value for name, value in response.headers.items() if name in {"retry-after", "cache-control"}},
    )
