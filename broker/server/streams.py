"""The streams of a broker and all that serves them, put together as the settings have it."""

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
    """Serves a broker's streams; made on the running event loop.  `writes` takes what is to be stored."""

    PATH: Final = PATH  # of the directory, which looks for itself at who asks

    def __init__(
        self,
        config: Config,
        scheduler: Scheduler,
        writes: Writes,
        authority: Authority,
        quotas: Quotas | None = None,
    ) -> None:
        """`quotas`: those of all ports together; without any, those of the settings for the stream port alone."""
        self._config = config
        self._authority = authority
        self._hub = Hub(config, scheduler, writes)
        self._port = StreamPort(config, self._hub.feeds, authority, quotas or Quotas(config.limits))
        self._hub.when_changed(self._port.refresh)
        self._overlay: OverlayNode | None = None

    @contextlib.asynccontextmanager
    async def served(self, tls: Certificate | None) -> AsyncIterator[StreamPlaces]:
        """The streams, and their ports, until the block ends; where those are.

        Raises:
            ConfigError: a stream's query, filter or URL can't be used, or what is told to trackers.
            StoreError: what a stream keeps can't be read.
            OSError: a port can't be opened.
            EngineError: a worker ended as it began.
        """
        if self._config.relay.trackers:
            self._overlay = OverlayNode(self._config, tls, self._authority, self._state)
        try:
            self._hub.open(self._overlay.node if self._overlay is not None else None)
            async with self._port.served(tls) as (plain, secure):
                links = "" if self._overlay is None else await self._overlay.begin(self._port.reached)
                yield StreamPlaces(plain, secure, links)
        finally:
            await self._end()

    async def close(self) -> None:
        """End all streams: what waits leaves, and what is to be stored is stored."""
        self._port.refuse()
        await self._end()

    async def _end(self) -> None:
        if self._overlay is not None:
            # Nobody is sent here any more before those who are here have to look for another.
            await self._hub.leave()
            await self._overlay.node.close()
        await self._hub.close()

    def routes(self) -> APIRouter:
        """What is on the HTTP port: the directory, and streams made and ended by administrators."""
        from triplewire.gates.stream.administration import StreamAdministration  # noqa: PLC0415 - it brings FastAPI along

        return StreamAdministration(self._hub, self._port.directory, self._port.origin).router()

    def origin(self, hostname: str | None, scheme: str) -> str:
        """Where the stream port is; see `StreamPort`."""
        return self._port.origin(hostname, scheme)

    def health(self) -> dict[str, Any]:
        """What happens to streams, and who follows; of workers, as of a second ago."""
        return self._hub.health() | self._port.health()

    def trouble(self) -> str:
        """The first stream that is not as it should be, and why; empty where all are."""
        return self._hub.trouble()

    def _state(self) -> dict[str, Any]:
        """For the port of links; the HTTP port tells of the broker as well."""
        relaying = self.relaying()
        is_well = not (self.trouble() or (relaying and relaying["tracker_trouble"]))
        return {"status": "ok" if is_well else "degraded", "streams": self.health(), "relay": relaying}

    def relaying(self) -> dict[str, Any] | None:
        """What happens between this process and the others that have its streams; None where there are no others."""
        return self._overlay.node.health() if self._overlay is not None else None
