"""Assembly of a broker's streams, their port and their overlay node from the settings."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any, Final

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.security.authority import Authority
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.directory import PATH
from triplewire.gates.stream.hub import Hub
from triplewire.gates.stream.sources.store_sink import Writes
from triplewire.gates.tls import Certificate

from .overlay_node import OverlayNode, StreamPlaces
from .stream_port import StreamPort

if TYPE_CHECKING:
    from fastapi import APIRouter


class Streams:
    """The streams of a broker and the components that serve them. Create it on the event loop."""

    PATH: Final = PATH  # the directory checks the client's rights itself

    def __init__(
        self,
        config: Config,
        scheduler: Scheduler,
        writes: Writes,
        authority: Authority,
        quotas: Quotas | None = None,
    ) -> None:
        """Create the streams. `writes` applies the events that are to be stored.

        `quotas` are shared with the other ports. By default, the stream port has its own.
        """
        self._config = config
        self._authority = authority
        self._hub = Hub(config, scheduler, writes)
        self._port = StreamPort(config, self._hub.feeds, authority, quotas or Quotas(config.limits))
        self._hub.when_changed(self._port.refresh)
        self._overlay: OverlayNode | None = None

    @contextlib.asynccontextmanager
    async def served(self, tls: Certificate | None) -> AsyncIterator[StreamPlaces]:
        """Open the streams and their ports, and yield the addresses of the ports.

        Raises:
            ConfigError: A stream's query, filter or URL, or a setting for the trackers, is invalid.
            StoreError: The history of a stream cannot be read.
            OSError: A port cannot be opened.
            EngineError: A worker process exited during its start.
        """
        if self._config.relay.trackers:
            self._overlay = OverlayNode(self._config, tls, self._authority, self._get_link_port_health)
        try:
            self._hub.open(self._overlay.node if self._overlay is not None else None)
            async with self._port.served(tls) as (plain_address, tls_address):
                links_url = "" if self._overlay is None else await self._overlay.begin(self._port.reached)
                yield StreamPlaces(plain_address, tls_address, links_url)
        finally:
            await self._end()

    async def close(self) -> None:
        """Close all streams, after sending and storing their pending events."""
        self._port.refuse()
        await self._end()

    async def _end(self) -> None:
        if self._overlay is not None:
            # Leave the overlay first, so that no new consumers are sent here while the current ones move away.
            await self._hub.leave()
            await self._overlay.node.close()
        await self._hub.close()

    def routes(self) -> APIRouter:
        """Create the routes on the HTTP port: the stream directory, and the administration of streams."""
        from triplewire.gates.stream.administration import StreamAdministration  # noqa: PLC0415 - avoids loading FastAPI at the start

        return StreamAdministration(self._hub, self._port.directory, self._port.origin).router()

    def origin(self, hostname: str | None, scheme: str) -> str:
        """Return the origin of the stream port for a client that used `hostname` and `scheme`."""
        return self._port.origin(hostname, scheme)

    def health(self) -> dict[str, Any]:
        """Return the counters of streams and consumers, for /health. Those from worker processes may be a second old."""
        return self._hub.health() | self._port.health()

    def trouble(self) -> str:
        """Describe the first stream that has a problem, or return "" if none has."""
        return self._hub.trouble()

    def _get_link_port_health(self) -> dict[str, Any]:
        """Return the health for the link port, which, unlike that of the HTTP port, covers only streams and relaying."""
        relay_health = self.relaying()
        is_healthy = not (self.trouble() or (relay_health and relay_health["tracker_trouble"]))
        return {"status": "ok" if is_healthy else "degraded", "streams": self.health(), "relay": relay_health}

    def relaying(self) -> dict[str, Any] | None:
        """Return the state of this process's overlay node, or None if it is not part of an overlay."""
        return self._overlay.node.health() if self._overlay is not None else None
