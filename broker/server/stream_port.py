"""Assembly of the stream port: its server, worker processes, filters and directory."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import AsyncIterator, Mapping
from typing import Any
from urllib.parse import urlsplit

from triplewire.broker.config import Config
from triplewire.broker.rights import Access
from triplewire.broker.security.authority import Authority
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import OwnAccounts
from triplewire.gates.stream.directory import Directory
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.selection import Selections
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.workers.workers import Workers
from triplewire.gates.tls import Certificate

from .ports import stream_ports

_WILDCARD_HOSTS = frozenset({"0.0.0.0", "[::]", ""})  # noqa: S104 - nothing is bound here


class StreamPort:
    """The port that serves `feeds`, a mapping that may change over time. Create it on the event loop."""

    def __init__(
        self, config: Config, feeds: Mapping[str, Feed], authority: Authority, quotas: Quotas
    ) -> None:
        self._config = config
        self.directory = Directory(feeds, trackers=config.relay.trackers)
        self._selections = Selections(config.stream, config.limits)
        self._at = self._at_tls = ""
        limits, settings = config.limits, config.stream
        self._server = StreamServer(
            feeds,
            authority,
            limits,
            settings,
            select=self._selections.of,
            prepare=self._selections.prepare,
            directory=self._render_directory,
            accounts=OwnAccounts(quotas, limits),
        )
        self._workers: Workers | None = None
        if settings.workers:
            log = config.log
            self._workers = Workers(
                feeds, authority, limits, settings, log.level, quotas, log.format, config.relay.trackers
            )

    @contextlib.asynccontextmanager
    async def served(self, tls: Certificate | None) -> AsyncIterator[tuple[str, str]]:
        """Open the port, and its TLS port if `tls` is given, and yield their addresses.

        Raises:
            OSError: A port cannot be opened.
            EngineError: A worker process exited during its start.
        """
        async with stream_ports(self._config, self._server, self._workers, tls) as addresses:
            self._at, self._at_tls = addresses
            yield addresses

    def refresh(self) -> None:
        """Inform the worker processes that feeds were added or removed."""
        if self._workers is not None:
            self._workers.refresh()

    def refuse(self) -> None:
        """Reject all further clients."""
        self._server.refuse()
        if self._workers is not None:
            self._workers.refuse()

    @property
    def reached(self) -> str:
        """The best known URL of this port for other machines, with TLS if it is available.

        If the port listens on all addresses, the URL contains this machine's host name.
        """
        return self.origin(socket.gethostname(), "https" if self._at_tls else "http")

    def origin(self, hostname: str | None, scheme: str) -> str:
        """Return the origin of the stream port, such as `http://localhost:8001`, for a client that used `hostname`.

        A client that used `https` gets the TLS port, because browsers block plain requests from secure pages.
        """
        if self._config.stream.url:
            return self._config.stream.url.rstrip("/")
        uses_tls = scheme == "https" and self._at_tls != ""
        host, _, port = (self._at_tls if uses_tls else self._at).rpartition(":")
        if host in _WILDCARD_HOSTS and hostname:
            host = f"[{hostname}]" if ":" in hostname else hostname
        return f"{'https' if uses_tls else 'http'}://{host}:{port}"

    def health(self) -> dict[str, Any]:
        """Return the counters of consumers, for /health. Those from worker processes may be a second old."""
        workers = self._workers
        servers = [server for server in (self._server, workers) if server is not None]
        return {
            "consumers": sum(server.consumers for server in servers),
            "shed": sum(server.shed for server in servers),
            "skipped": sum(server.skipped for server in servers),
            "lanes": sum(server.lanes for server in servers),
            "selections": len(self._selections),
            "workers": len(workers.pids) if workers is not None else 0,
            "replaced": workers.replaced if workers is not None else 0,
        }

    def _render_directory(self, host: str, scheme: str, accept: str, access: Access) -> tuple[bytes, str]:
        """Return the body and media type of the stream directory."""
        return self.directory.page(self.origin(urlsplit(f"//{host}").hostname, scheme), accept, access)
