"""Assembly of a broker's streams, their port and their overlay node from the settings."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.model import Query
from triplewire.broker.model.lifecycle import Status
from triplewire.broker.rights import GraphSet
from triplewire.broker.runtime.deletion_clock import DeletionClock
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.security.authority import Authority
from triplewire.gates.origins import OriginPolicy
from triplewire.gates.quotas import Quotas
from triplewire.gates.sparql.update import WriteExecutor
from triplewire.gates.stream.directory import STREAM_LIST_URL_PATH
from triplewire.gates.stream.hub import StreamHub
from triplewire.gates.tls import ServerCertificate
from triplewire.spu.analysis.analysis import analyze_query

from .copy_checks import describe_self_reading_copy
from .overlay_node import MonitoredRelayNode, StreamPortAddresses
from .stream_port import EventStreamPort

if TYPE_CHECKING:
    from fastapi import APIRouter


def list_query_graphs(config: Config, query: Query) -> GraphSet:
    """Return the graphs that a stream's query reads, or None if those can be any graphs."""
    if config.store.query_endpoint:  # engines differ in which graphs a query sees
        return None
    sparql = config.sparql
    analysis = analyze_query(query, sparql.base_iri, sparql.prefixes, union_default_graph=sparql.union_default_graph)
    return analysis.list_graphs()


class BrokerEventStreams:
    """The streams of a broker and the components that serve them. Create it on the event loop."""

    STREAM_LISTING_URL_PATH: Final = STREAM_LIST_URL_PATH  # the directory checks the client's rights itself

    def __init__(
        self,
        config: Config,
        scheduler: Scheduler,
        writes: WriteExecutor,
        authority: Authority,
        quotas: Quotas | None = None,
        *,
        origin_policy: OriginPolicy | None = None,
        deletion_clock: DeletionClock | None = None,
        supervisor: Supervisor | None = None,
        get_prefixes: Callable[[], Mapping[str, str]] | None = None,
    ) -> None:
        """Set up the event streams and their port. `writes` applies the updates that save events in the RDF store.

        `quotas` are shared with the other ports. By default, the stream port has its own.
        """
        self._config = config
        self._authority = authority
        self._hub = StreamHub(
            config,
            scheduler,
            writes,
            partial(list_query_graphs, config),
            deletion_clock,
            supervisor=supervisor,
            describe_settings_problem=partial(describe_self_reading_copy, config),
            get_prefixes=get_prefixes,
        )
        self._stream_port_server = EventStreamPort(
            config,
            self._hub.feeds_by_stream_name,
            authority,
            quotas or Quotas(config.limits),
            origin_policy,
        )
        self._hub.add_change_listener(self._stream_port_server.sync_stream_list_to_workers)
        self._overlay_node: MonitoredRelayNode | None = None

    @contextlib.asynccontextmanager
    async def serve(
        self, tls: ServerCertificate | None, *, open_port: bool = True
    ) -> AsyncIterator[StreamPortAddresses]:
        """Open the streams and their ports, and yield the addresses of the ports.

        Without `open_port`, the streams run but have no port.

        Raises:
            ConfigError: A stream's query, filter or URL, or a setting for the trackers, is invalid.
            StoreError: The history of a stream cannot be read.
            OSError: A port cannot be opened.
            EngineError: A worker process exited during its start.
        """
        if self._config.relay.trackers:
            self._overlay_node = MonitoredRelayNode(self._config, tls, self._authority, self._get_health_for_relay_port)
        try:
            self._hub.open_configured_streams(self._overlay_node.relay_node if self._overlay_node is not None else None)
            if not open_port:
                yield StreamPortAddresses("", "", "")
                return
            async with self._stream_port_server.serve(tls) as (plain_address, tls_address):
                links_url = (
                    ""
                    if self._overlay_node is None
                    else await self._overlay_node.start(self._stream_port_server.public_url)
                )
                yield StreamPortAddresses(plain_address, tls_address, links_url)
        finally:
            await self._close_streams()

    async def wait_until_subscribed(self) -> None:
        """Wait until the streams of subscriptions have their initial results."""
        await self._hub.wait_until_subscribed()

    async def end_updates(self) -> None:
        """Take no more events from publishers and other servers, and wait until the accepted ones are stored."""
        self._stream_port_server.stop_accepting()
        await self._hub.finish_storing()

    async def close(self) -> None:
        """Close all streams, after sending and storing their pending events. Call `end_updates` first."""
        await self._hub.finish_subscriptions()
        await self._close_streams()

    async def _close_streams(self) -> None:
        if self._overlay_node is not None:
            # Leave the overlay first, so that no new consumers are sent here while the current ones move away.
            await self._hub.disconnect_from_relays()
            await self._overlay_node.relay_node.close()
        await self._hub.close()

    def create_routes(self) -> APIRouter:
        """Create the FastAPI routes for listing and administering streams on the HTTP port."""
        from triplewire.gates.stream.administration import StreamAdministration

        return StreamAdministration(
            self._hub,
            self._stream_port_server.stream_directory,
            self._stream_port_server.get_url_origin,
            self._config.http.body_timeout_s,
        ).build_router()

    def get_stream_port_url_origin(self, hostname: str | None, scheme: str) -> str:
        """Return the origin of the stream port for a client that used `hostname` and `scheme`."""
        return self._stream_port_server.get_url_origin(hostname, scheme)

    def status(self) -> Status:
        """Return the counters and problems of the streams, their port and the overlay node."""
        status = Status({"streams": self._hub.health() | self._stream_port_server.health()})
        stream_problems = self._hub.list_problems()
        if self._overlay_node is not None:
            node = self._overlay_node.relay_node
            status.report["relay"] = node.health()
            status.problems["trackers"] = join_problems(node.list_tracker_problems())
            stream_problems += node.list_stream_problems()
        status.problems["streams"] = join_problems(stream_problems)
        return status

    def _get_health_for_relay_port(self) -> dict[str, Any]:
        status = self.status()
        return {"status": "degraded" if any(status.problems.values()) else "ok", **status.report}
