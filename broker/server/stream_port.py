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
from triplewire.gates.stream.accounts import LocalQuotaAccounts
from triplewire.gates.stream.directory import StreamDirectory
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.workers.workers import StreamWorkerPool
from triplewire.gates.tls import ServerCertificate

from .ports import open_stream_ports

_WILDCARD_HOSTS = frozenset({"0.0.0.0", "[::]", ""})  # noqa: S104 - nothing is bound here


class StreamPort:
    """The port that serves `feeds`, a mapping that may change over time. Create it on the event loop."""

    def __init__(
        self, config: Config, feeds: Mapping[str, Feed], authority: Authority, quotas: Quotas
    ) -> None:
        self._config = config
        self.directory = StreamDirectory(feeds, trackers=config.relay.trackers)
        self._selections = FilteredFeedCache(config.stream, config.limits)
        self._plain_address = self._tls_address = ""
        limits, settings = config.limits, config.stream
        self._server = StreamServer(
            feeds,
            authority,
            limits,
            settings,
            select=self._selections.get_feed,
            prepare=self._selections.prepare,
            directory=self._render_directory,
            accounts=LocalQuotaAccounts(quotas, limits),
        )
        self._workers: StreamWorkerPool | None = None
        if settings.workers:
            log = config.log
            self._workers = StreamWorkerPool(
                feeds, authority, limits, settings, log.level, quotas, log.format, config.relay.trackers
            )

    @contextlib.asynccontextmanager
    async def serve(self, tls: ServerCertificate | None) -> AsyncIterator[tuple[str, str]]:
        """Open the port, and its TLS port if `tls` is given, and yield their addresses.

        Raises:
            OSError: A port cannot be opened.
            EngineError: A worker process exited during its start.
        """
        async with open_stream_ports(self._config, self._server, self._workers, tls) as addresses:
            self._plain_address, self._tls_address = addresses
            yield addresses

    def refresh_feeds(self) -> None:
        """Inform the worker processes that feeds were added or removed."""
        if self._workers is not None:
            self._workers.sync_streams()

    def stop_accepting(self) -> None:
        """Reject all further clients."""
        self._server.refuse_clients()
        if self._workers is not None:
            self._workers.refuse_clients()

    @property
    def public_url(self) -> str:
        """The best known URL of this port for other machines, with TLS if it is available.

        If the port listens on all addresses, the URL contains this machine's host name.
        """
        return self.get_origin(socket.gethostname(), "https" if self._tls_address else "http")

    def get_origin(self, hostname: str | None, scheme: str) -> str:
        """Return the origin of the stream port, such as `http://localhost:8001`, for a client that used `hostname`.

        A client that used `https` gets the TLS port, because browsers block plain requests from secure pages.
        """
        if self._config.stream.url:
            return self._config.stream.url.rstrip("/")
        uses_tls = scheme == "https" and self._tls_address != ""
        host, _, port = (self._tls_address if uses_tls else self._plain_address).rpartition(":")
        if host in _WILDCARD_HOSTS and hostname:
            host = f"[{hostname}]" if ":" in hostname else hostname
        return f"{'https' if uses_tls else 'http'}://{host}:{port}"

    def health(self) -> dict[str, Any]:
        """Return the counters of consumers, for /health. Those from worker processes may be a second old."""
        workers = self._workers
        servers = [server for server in (self._server, workers) if server is not None]
        return {
            "consumers": sum(server.consumer_count for server in servers),
            "shed": sum(server.rejected_count for server in servers),
            "skipped": sum(server.skipped_count for server in servers),
            "lanes": sum(server.output_count for server in servers),
            "selections": len(self._selections),
            "workers": len(workers.pids) if workers is not None else 0,
            "replaced": workers.replaced_count if workers is not None else 0,
        }

    def _render_directory(self, host: str, scheme: str, accept: str, access: Access) -> tuple[bytes, str]:
        """Return the body and media type of the stream directory."""
        return self.directory.render(self.get_origin(urlsplit(f"//{host}").hostname, scheme), accept, access)
