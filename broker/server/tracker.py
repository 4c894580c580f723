"""`triplewire tracker`: a small server without a store that arranges relays into overlays."""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path

from triplewire.broker.config import Config
from triplewire.gates.quotas import Quotas
from triplewire.gates.relay.protocol.tickets import TrackerKey
from triplewire.gates.relay.tracker.access import TrackerAccess, judging
from triplewire.gates.relay.tracker.app import Tracker
from triplewire.gates.relay.tracker.registry import Registry
from triplewire.gates.relay.tracker.routes import page_routes
from triplewire.gates.relay.tracker.tracking import Tracking
from triplewire.gates.tls import Certificate

from . import programs
from .ports import tracker_port


@dataclass(frozen=True, slots=True)
class Running:
    """A tracker that is serving: its base URL, and the function that reloads its certificate and permissions."""

    url: str
    reread: Callable[[], None]


@contextlib.asynccontextmanager
async def running(config: Config, *, clock: Callable[[], float] = time.monotonic) -> AsyncIterator[Running]:
    """Run a tracker for the duration of the block.

    Raises:
        ConfigError: The key, the certificate, the registry's URL or a security setting is invalid.
        OSError: The port cannot be opened.
    """
    settings = config.tracker
    tls = Certificate(config.tls) if config.tls.certificate else None
    access_control = judging(config.security)
    registry = Registry(settings, config.paths)
    access = TrackerAccess(access_control.authority, registry)
    key = TrackerKey.open(Path(settings.data) if settings.data else None)
    quotas = Quotas(config.limits, clock)

    def reload() -> None:
        if tls is not None:
            tls.reread()
        access_control.reread()

    async with registry.followed():
        # The initial period, in which nodes only report their existing links, starts now that they can connect.
        tracking = Tracking(settings, key, now=clock(), judge=access, degree=registry.degree)
        tracker = Tracker(
            config,
            tracking,
            key=key,
            access=access,
            registry=registry,
            quotas=quotas,
            routers=(page_routes(),),
            clock=clock,
        )
        async with (
            tracker.running(),
            tracker_port(config, tracker.app, tls, quotas) as url,
        ):
            try:
                yield Running(url, reload)
            finally:
                tracker.close()


def announcement(config: Config, url: str) -> list[str]:
    """Return the lines to print at the start: the tracker's URL, the location of its key, then `ready`."""
    data_directory = config.tracker.data
    key_location = (
        f"in {data_directory}"
        if data_directory
        else "in memory only: after a restart nodes have to learn a new one (--data DIR keeps it)"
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
    programs.prepare(config.log)
    programs.run(running(config), lambda tracker: announcement(config, tracker.url))
