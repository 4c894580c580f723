"""Assembly of a broker's streams, their port and their overlay node from the settings."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any, Final

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.security.authority import Authority
from triplewire.gates.quotas import Quotas
from triplewire.gates.sparql.update import WriteExecutor
from triplewire.gates.stream.directory import DIRECTORY_PATH
from triplewire.gates.stream.hub import StreamHub
from triplewire.gates.tls import ServerCertificate

from .overlay_node import OverlayNode, StreamAddresses
from .stream_port import StreamPort

if TYPE_CHECKING:
    from fastapi import APIRouter


class BrokerStreams:
    """The streams of a broker and the components that serve them. Create it on the event loop."""

    DIRECTORY_PATH: Final = DIRECTORY_PATH  # the directory checks the client's rights itself

    def __init__(
        self,
        config: Config,
        scheduler: Scheduler,
        writes: WriteExecutor,
        authority: Authority,
        quotas: Quotas | None = None,
    ) -> None:
        """Create the streams. `writes` applies the events that are to be stored.

        `quotas` are shared with the other ports. By default, the stream port has its own.
        """
        self._config = config
        self._authority = authority
        self._hub = StreamHub(config, scheduler, writes)
        self._port = StreamPort(config, self._hub.feeds, authority, quotas or Quotas(config.limits))
        self._hub.add_change_listener(self._port.refresh_feeds)
        self._overlay: OverlayNode | None = None

    @contextlib.asynccontextmanager
    async def serve(self, tls: ServerCertificate | None) -> AsyncIterator[StreamAddresses]:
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
            async with self._port.serve(tls) as (plain_address, tls_address):
                links_url = "" if self._overlay is None else await self._overlay.start(self._port.public_url)
                yield StreamAddresses(plain_address, tls_address, links_url)
        finally:
            await self._close_streams()

    async def close(self) -> None:
        """Close all streams, after sending and storing their pending events."""
        self._port.stop_accepting()
        await self._close_streams()

    async def _close_streams(self) -> None:
        if self._overlay is not None:
            # Leave the overlay first, so that no new consumers are sent here while the current ones move away.
            await self._hub.leave_overlays()
            await self._overlay.node.close()
        await self._hub.close()

    def create_routes(self) -> APIRouter:
        """Create the routes on the HTTP port: the stream directory, and the administration of streams."""
        from triplewire.gates.stream.administration import StreamAdministration  # noqa: PLC0415 - avoids loading FastAPI at the start

        return StreamAdministration(self._hub, self._port.directory, self._port.get_origin).router()

    def get_origin(self, hostname: str | None, scheme: str) -> str:
        """Return the origin of the stream port for a client that used `hostname` and `scheme`."""
        return self._port.get_origin(hostname, scheme)

    def health(self) -> dict[str, Any]:
        """Return the counters of streams and consumers, for /health. Those from worker processes may be a second old."""
        return self._hub.health() | self._port.health()

    def describe_problem(self) -> str:
        """Describe the first stream that has a problem, or return "" if none has."""
        return self._hub.first_error()

    def _get_link_port_health(self) -> dict[str, Any]:
        """Return the health for the link port, which, unlike that of the HTTP port, covers only streams and relaying."""
        relay_health = self.relay_health()
        is_healthy = not (self.describe_problem() or (relay_health and relay_health["tracker_trouble"]))
        return {"status": "ok" if is_healthy else "degraded", "streams": self.health(), "relay": relay_health}

    def relay_health(self) -> dict[str, Any] | None:
        """Return the state of this process's overlay node, or None if it is not part of an overlay."""
        return self._overlay.node.health() if self._overlay is not None else None
