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
from triplewire.broker.server.ports import open_stream_ports
from triplewire.gates.origins import OriginPolicy, create_origin_policy
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import LocalQuotaAccounts
from triplewire.gates.stream.directory import StreamListRenderer
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.workers.workers import StreamWorkerPool
from triplewire.gates.tls import ServerCertificate

_WILDCARD_HOSTS = frozenset({"0.0.0.0", "[::]", ""})  # noqa: S104 - nothing is bound here


class EventStreamPort:
    """The port on which clients read and publish event streams, with its server and optional worker processes.

    `feeds` maps the names of the streams to their events, and may change over time. Create this on the event loop.
    """

    def __init__(
        self,
        config: Config,
        feeds: Mapping[str, Feed],
        authority: Authority,
        quotas: Quotas,
        origin_policy: OriginPolicy | None = None,
    ) -> None:
        self._config = config
        origin_policy = origin_policy or create_origin_policy(config)
        self.stream_directory = StreamListRenderer(feeds, tracker_urls=config.relay.trackers)
        self._filtered_feed_cache = FilteredFeedCache(config.stream, config.limits)
        self._non_tls_address = self._tls_address = ""
        limits, settings = config.limits, config.stream
        self._server = StreamServer(
            feeds,
            authority,
            limits,
            settings,
            get_filtered_feed=self._filtered_feed_cache.get_feed,
            render_stream_list=self._render_stream_listing,
            accounts=LocalQuotaAccounts(quotas, limits),
            origin_policy=origin_policy,
        )
        self._worker_process_pool: StreamWorkerPool | None = None
        if settings.workers:
            log = config.log
            self._worker_process_pool = StreamWorkerPool(
                feeds,
                authority=authority,
                limits=limits,
                config=settings,
                level=log.level,
                quotas=quotas,
                log_format=log.format,
                trackers=config.relay.trackers,
                origin_policy=origin_policy,
            )

    @contextlib.asynccontextmanager
    async def serve(self, tls: ServerCertificate | None) -> AsyncIterator[tuple[str, str]]:
        """Open the port, and its TLS port if `tls` is given, and yield their addresses.

        Raises:
            OSError: A port cannot be opened.
            EngineError: A worker process exited during its start.
        """
        async with open_stream_ports(self._config, self._server, self._worker_process_pool, tls) as addresses:
            self._non_tls_address, self._tls_address = addresses
            yield addresses

    def sync_stream_list_to_workers(self) -> None:
        """Inform the worker processes that streams were added or removed."""
        if self._worker_process_pool is not None:
            self._worker_process_pool.sync_stream_list_to_workers()

    def stop_accepting(self) -> None:
        """Reject all further clients."""
        self._server.refuse_new_clients()
        if self._worker_process_pool is not None:
            self._worker_process_pool.refuse_new_clients()

    @property
    def public_url(self) -> str:
        """The best known URL of this port for other machines, with TLS if it is available.

        If the port listens on all addresses, the URL contains this machine's host name.
        """
        return self.get_url_origin(socket.gethostname(), "https" if self._tls_address else "http")

    def get_url_origin(self, hostname: str | None, scheme: str) -> str:
        """Return the origin of the stream port, such as `http://localhost:8001`, for a client that used `hostname`.

        A client that used `https` gets the TLS port, because browsers block plain requests from secure pages.
        The result is empty if the port is not open.
        """
        if self._config.stream.url:
            return self._config.stream.url.rstrip("/")
        if not self._non_tls_address:
            return ""
        uses_tls = scheme == "https" and self._tls_address != ""
        host, _, port = (self._tls_address if uses_tls else self._non_tls_address).rpartition(":")
        if host in _WILDCARD_HOSTS and hostname:
            host = f"[{hostname}]" if ":" in hostname else hostname
        return f"{'https' if uses_tls else 'http'}://{host}:{port}"

    def health(self) -> dict[str, Any]:
        """Return the numbers of connected, rejected and slow stream readers, and related counters, for /health.

        Those from worker processes may be a second old.
        """
        workers = self._worker_process_pool
        servers = [server for server in (self._server, workers) if server is not None]
        return {
            "consumers": sum(server.consumer_count for server in servers),
            "shed": sum(server.rejected_client_count for server in servers),
            "skipped": sum(server.slow_consumer_skip_count for server in servers),
            "lanes": sum(server.active_format_count for server in servers),
            "selections": len(self._filtered_feed_cache),
            "workers": len(workers.pids) if workers is not None else 0,
            "replaced": workers.replaced_worker_count if workers is not None else 0,
        }

    def _render_stream_listing(self, host: str, scheme: str, accept: str, access: Access) -> tuple[bytes, str]:
        """Return the body and media type of the response that lists the available streams."""
        return self.stream_directory.render(self.get_url_origin(urlsplit(f"//{host}").hostname, scheme), accept, access)
