"""`triplewire tracker`: arranges the nodes that serve streams; a small program of its own, without a store."""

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
    """A tracker that answers: its base `url`, and how its certificate and permissions are read again."""

    url: str
    reread: Callable[[], None]


@contextlib.asynccontextmanager
async def running(config: Config, *, clock: Callable[[], float] = time.monotonic) -> AsyncIterator[Running]:
    """A tracker that answers until the block ends.

    Raises:
        ConfigError: the key, the certificate, the registry's URL or something of security can't be used.
        OSError: the port can't be opened.
    """
    settings = config.tracker
    tls = Certificate(config.tls) if config.tls.certificate else None
    judged = judging(config.security)
    registry = Registry(settings, config.paths)
    access = TrackerAccess(judged.authority, registry)
    key = TrackerKey.open(Path(settings.data) if settings.data else None)
    quotas = Quotas(config.limits, clock)

    def reread() -> None:
        if tls is not None:
            tls.reread()
        judged.reread()

    async with registry.followed():
        # The time in which nodes only tell what they have begins now, when they can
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
                yield Running(url, reread)
            finally:
                tracker.close()


def announcement(config: Config, url: str) -> list[str]:
    """Where it is, where its key is, then `ready`."""
    data = config.tracker.data
    kept = (
        f"in {data}"
        if data
        else "in memory only: after a restart nodes have to learn a new one (--data DIR keeps it)"
    )
    lines = [f"tracker    {url}/", f"key        {kept}"]
    if config.tracker.registry:
        lines.append(f"registry   {config.tracker.registry}")
    return [*lines, "ready"]


def run(config: Config) -> None:
    """Configure logging, raise the limit of open files, and serve.

    Raises:
        ConfigError: a setting can't be followed.
        OSError: the port can't be opened.
    """
    programs.prepare(config.log)
    programs.run(running(config), lambda tracker: announcement(config, tracker.url))
