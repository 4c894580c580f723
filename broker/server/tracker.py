"""`triplewire tracker`: a small server without a store that arranges relays into overlays."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, replace
from pathlib import Path

from triplewire.broker.config import Config
from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.telemetry.health import HealthMonitor
from triplewire.broker.values.graph_names import (
    describe_undeclared_prefix,
    expand_graph_name,
    find_literal_meaning,
    has_undeclared_prefix,
)
from triplewire.gates.quotas import Quotas
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey
from triplewire.gates.relay.tracker.access import TrackerAccessControl, create_tracker_security
from triplewire.gates.relay.tracker.app import TrackerApp
from triplewire.gates.relay.tracker.registry import StreamRegistry
from triplewire.gates.relay.tracker.routes import build_web_page_router
from triplewire.gates.relay.tracker.state import TrackerState
from triplewire.gates.tls import ServerCertificate

from . import programs
from .access.credentials import ReloadableCredentials
from .ports import open_tracker_port

log = logging.getLogger("triplewire.broker.app")


@dataclass(frozen=True, slots=True)
class RunningTrackerServer:
    """A tracker that is serving: its base URL, and the function that reloads its certificate and permissions."""

    url: str
    reload: Callable[[], None]


@contextlib.asynccontextmanager
async def serve_tracker(
    config: Config, *, clock: Callable[[], float] = time.monotonic
) -> AsyncIterator[RunningTrackerServer]:
    """Run a tracker for the duration of the block.

    Raises:
        ConfigError: The key, the certificate, the registry's URL or a security setting is invalid.
        OSError: The port cannot be opened.
    """
    settings = _expand_registry_graph(config)
    tls = ServerCertificate(config.tls) if config.tls.certificate else None
    access_control = create_tracker_security(config.security, config.sparql.prefixes)
    registry = StreamRegistry(settings, config.paths)
    access = TrackerAccessControl(access_control.token_authority, registry)
    key = TrackerSigningKey.load_or_create(Path(settings.data) if settings.data else None)
    quotas = Quotas(config.limits, clock)
    credentials = ReloadableCredentials(tls, access_control.reload_permissions)
    monitor = HealthMonitor(lambda: {part: text for part, text in credentials.status().problems.items() if text})
    async with registry.keep_subscribed():
        # The initial period, in which nodes only report their existing links, starts now that they can connect.
        tracking = TrackerState(settings, key, now=clock(), policy=access, get_degree=registry.get_neighbors_per_node)
        tracker = TrackerApp(
            config,
            tracking,
            signing_key=key,
            access_control=access,
            registry=registry,
            quotas=quotas,
            routers=(build_web_page_router(),),
            clock=clock,
            report_health=lambda: monitor.report() | credentials.status().report,
        )
        async with (
            tracker.run_background_tasks(),
            open_tracker_port(config, tracker.app, tls, quotas) as url,
        ):
            try:
                yield RunningTrackerServer(url, credentials.reload)
            finally:
                tracker.close()


def format_startup_banner(config: Config, url: str) -> list[str]:
    """Return the lines to print at the start: the tracker's URL, the location of its key, then `ready`."""
    data_directory = config.tracker.data
    key_location = (
        f"in {data_directory}"
        if data_directory
        else "in memory only, and replaced at each restart (use --data DIR to persist it)"
    )
    lines = [f"tracker    {url}/", f"key        {key_location}"]
    if config.tracker.registry:
        lines.append(f"registry   {config.tracker.registry}")
    return [*lines, "ready"]


def run(config: Config) -> None:
    """Set up the process and run a tracker until it is stopped.

    Raises:
        ConfigError: A setting is invalid.
        OSError: The port cannot be opened.
    """
    programs.configure_server_process(config.log)
    programs.run(serve_tracker(config), lambda tracker: format_startup_banner(config, tracker.url))


def _expand_registry_graph(config: Config) -> TrackerConfig:
    """Return the tracker's settings with an IRI in `registry_graph`. A tracker cannot see which graphs exist."""
    name = config.tracker.registry_graph
    iri = expand_graph_name(name, config.sparql.prefixes)
    if find_literal_meaning(name, config.sparql.prefixes):
        log.warning(
            'tracker.registry_graph: %s means <%s>; write "<%s>" if the graph is really called that', name, iri, name
        )
    elif has_undeclared_prefix(name, config.sparql.prefixes):
        log.warning("tracker.registry_graph: %s", describe_undeclared_prefix(name))
    return replace(config.tracker, registry_graph=iri)
