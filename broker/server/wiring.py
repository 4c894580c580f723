"""Assembly of a broker from its settings. This is the only module that knows all its parts."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from triplewire.broker.config import Config, TracingConfig
from triplewire.broker.engine.background import BackgroundEvaluation
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import Subscriptions
from triplewire.broker.engine.timetable import Timetable
from triplewire.broker.errors import ConfigError
from triplewire.broker.model import Query
from triplewire.broker.rights import Scope
from triplewire.broker.security.authority import Authority, OpenAuthority
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates import journal_feed
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.http import echo
from triplewire.gates.http.asgi import AsgiApplication
from triplewire.gates.http.router import Deferred, Gate, Router, TracedGate
from triplewire.gates.journal_feed import JournalGate
from triplewire.gates.quotas import Quotas
from triplewire.gates.sparql import endpoint, explain, graph_store, query, update
from triplewire.gates.sse import gate as sse
from triplewire.gates.web.assets import open_paths
from triplewire.gates.web.watch import Watch
from triplewire.spu.analysis.analysis import Analysis, analyse
from triplewire.spu.analysis.foreign import analyse_foreign

from .explaining import Explaining
from .status import Status
from .streams import Streams

if TYPE_CHECKING:
    from fastapi import APIRouter

    from triplewire.broker.remote_store.store import EndpointStore
    from triplewire.broker.replication.follower import Follower
    from triplewire.broker.replication.forwarder import Forwarder
    from triplewire.broker.replication.replica import Replica
    from triplewire.broker.replication.shared_writes import SharedWrites
    from triplewire.broker.telemetry.trace_export import Tracer


_MAX_LISTED_QUERIES = 100  # subscribed queries shown in the web interface
_MAX_ENDPOINT_OUTAGE_S = 600.0  # subscriptions survive a shorter outage of a remote endpoint


@dataclass(frozen=True, slots=True)
class Admission:
    """The security components of a broker. The defaults allow everything.

    Attributes:
        authority: Validates tokens.
        routes: The routes of the authorization server.
        open_paths: The paths that need no token.
        reload: Reloads the permissions file, and returns whether that succeeded.
    """

    authority: Authority = field(default_factory=OpenAuthority)
    routes: tuple[APIRouter, ...] = ()
    open_paths: frozenset[str] = frozenset()
    reread: Callable[[], bool] = lambda: True


@contextlib.contextmanager
def admission(config: Config) -> Iterator[Admission]:
    """Set up the access control that the [security] settings specify, for the duration of the block.

    Raises:
        ConfigError: The settings are invalid.
    """
    if not config.security.enabled:
        yield Admission()
        return
    from .authorization import authorization  # noqa: PLC0415 - needed only if security is enabled

    with authorization(config) as access_control:
        yield access_control


class Broker:
    """All parts of one broker, connected to each other. Create it on the event loop."""

    def __init__(
        self, config: Config, store: EmbeddedStore | EndpointStore, access_control: Admission
    ) -> None:
        self.config = config
        self.store = store
        self.admission = access_control
        self.quotas = Quotas(config.limits)
        timetable = Timetable(every_s=config.scheduler.revisit_s)
        background, max_concurrent = None, config.scheduler.evaluators
        if isinstance(store, EmbeddedStore):
            self.subscriptions = Subscriptions(
                config.limits, analyse=self._choose_analyzer(), timetable=timetable
            )
            if store.evaluators is not None:
                background = BackgroundEvaluation(
                    store, self.subscriptions, config.limits.query_s, max_concurrent
                )
        else:
            from triplewire.broker.remote_store.patience import PatientSpu  # noqa: PLC0415 - avoids loading an HTTP client

            self.subscriptions = Subscriptions(
                config.limits, PatientSpu, self._choose_analyzer(), exact=False, timetable=timetable
            )
            store.routed_by(self.subscriptions.touched)
            background = BackgroundEvaluation(
                store, self.subscriptions, _MAX_ENDPOINT_OUTAGE_S, max_concurrent
            )
        core = Core(store, self.subscriptions, background)
        self.scheduler = Scheduler(core, store, config.scheduler, config.limits)
        self.status = Status(self)
        self.watch = Watch(self.status.metrics)
        self.tracing = _create_tracer(config.tracing)
        self.journal: JournalGate | None = None
        self.follower: Follower | Replica | None = None
        self.forwarder: Forwarder | SharedWrites
        self.replica: Replica | None = None  # set if brokers share a journal in Kafka
        if config.follow.url and isinstance(store, EmbeddedStore):
            from triplewire.broker.replication.follower import Follower  # noqa: PLC0415 - needed only by followers
            from triplewire.broker.replication.forwarder import Forwarder  # noqa: PLC0415 - needed only by followers

            self.follower = Follower(config.follow, config.paths, store.dataset)
            self.forwarder = Forwarder(
                config.follow, config.paths, self.follower.auth, self.follower.arrivals
            )
        if config.journal.kafka and isinstance(store, EmbeddedStore):
            self.follower = self.replica = _create_replica(config, store, self.scheduler)
            self.forwarder = self.replica.writes
        self.streams = Streams(config, self.scheduler, self.writes, access_control.authority, self.quotas)
        self.connectors = Connectors(config, self.scheduler, self.writes)

    def _choose_analyzer(self) -> Callable[[Query], Analysis] | None:
        """Return the function that analyzes queries, or None if every query must be evaluated after each update."""
        sparql, store = self.config.sparql, self.config.store
        if isinstance(self.store, EmbeddedStore):
            analyze = partial(analyse, union_default_graph=sparql.union_default_graph)
        elif store.endpoint_routing:
            analyze = partial(analyse_foreign, graphs_apart=store.endpoint_graphs_apart)
        else:
            return None
        return partial(analyze, base_iri=sparql.base_iri, prefixes=sparql.prefixes)

    @property
    def writes(self) -> update.Writes:
        """The component that applies writes: the local scheduler, or the forwarder to another broker."""
        return self.scheduler if self.follower is None else self.forwarder

    async def close(self) -> None:
        """Finish the accepted requests, and reject new ones."""
        await self.streams.close()
        if self.journal is not None:
            self.journal.close()
        await self.scheduler.close()
        if self.tracing is not None:
            await asyncio.to_thread(self.tracing.close)

    def router(self) -> Router:
        """Create the ASGI application of the HTTP port."""
        config, paths = self.config, self.config.paths
        access_control, authority = self.admission, self.admission.authority
        # The stream directory is not only for administrators, and checks the client's rights itself.
        unprotected_paths = open_paths() | access_control.open_paths | {Streams.PATH}
        pages = Deferred(self._create_web_application)
        router = Router(config.http, config.limits, authority, pages, unprotected_paths, self.quotas)
        query_gate = query.QueryGate(self.scheduler, config.limits)
        update_gate = update.UpdateGate(self.writes)
        union_default_graph = config.sparql.union_default_graph
        graph_store_gate = graph_store.GraphStoreGate(
            self.scheduler, self.writes, query_gate, paths.graph_store, union=union_default_graph
        )
        events_gate = sse.EventGate(
            self.scheduler, config.limits, authority, config.http.event_ping_s, self.watch.connections
        )
        # A scope of None means that the gate checks the scope of each operation.
        traced = self._wrap_with_tracing
        router.add(paths.graph_store, traced(graph_store_gate), graph_store.METHODS, None, with_subpaths=True)
        router.add(paths.subscribe, events_gate, sse.METHODS, Scope.SUBSCRIBE)
        if isinstance(self.store, EmbeddedStore):
            self.journal = JournalGate(self.store.dataset, config.journal, authority)
            router.add(paths.journal, self.journal, journal_feed.METHODS, Scope.ADMIN)
            router.add(f"{paths.journal}/snapshot", self.journal, journal_feed.METHODS, Scope.ADMIN)
        if (
            self.replica is not None
        ):  # for writes that other replicas forward, which must not be forwarded again
            local_update_gate = update.UpdateGate(self.scheduler)
            router.add(f"{paths.journal}/update", local_update_gate, update.METHODS, Scope.ADMIN)
            local_graphs_path = f"{paths.journal}/graphs"
            local_graph_store_gate = graph_store.GraphStoreGate(
                self.scheduler, self.scheduler, query_gate, local_graphs_path
            )
            router.add(local_graphs_path, local_graph_store_gate, graph_store.METHODS, Scope.ADMIN)
        explainer = Explaining(config, self.scheduler, self._choose_analyzer())
        router.add(explain.PATH, explain.ExplainGate(explainer.explain), explain.METHODS, Scope.SUBSCRIBE)
        router.add(echo.PATH, echo.EchoGate(), echo.METHODS, None)
        router.add(paths.query, query_gate, query.METHODS, Scope.QUERY)
        router.add(paths.update, traced(update_gate), update.METHODS, Scope.UPDATE)
        endpoint_gate = traced(endpoint.EndpointGate(query_gate, update_gate))
        router.add(paths.sparql, endpoint_gate, endpoint.METHODS, None)
        if paths.query == paths.update:
            router.add(paths.query, endpoint_gate, endpoint.METHODS, None)
        return router

    def _create_web_application(self) -> AsgiApplication:
        """Create the FastAPI application. This happens at its first request, because it would double the startup time."""
        from triplewire.gates.web.pages import application, operation_routes  # noqa: PLC0415 - FastAPI is slow to import

        operations = operation_routes(self.watch, self.subscriptions.held_by)
        return application(
            self.config.paths,
            self.status.health,
            self.status.metrics(),
            units=partial(self.subscriptions.told, _MAX_LISTED_QUERIES),
            streams=self.streams.origin,
            routers=(*self.admission.routes, self.streams.routes(), operations),
        )

    def _wrap_with_tracing(self, gate: Gate) -> Gate:
        return gate if self.tracing is None else TracedGate(gate, self.tracing)

    @contextlib.asynccontextmanager
    async def following(self) -> AsyncIterator[None]:
        """Load the leader's dataset, then replicate its updates for the duration of the block. Do nothing without a leader.

        Raises:
            StoreError: The leader cannot be followed.
        """
        if self.follower is None:
            yield
            return
        try:
            await self.follower.begin()
            task = asyncio.create_task(self.follower.run(self.scheduler))
            try:
                yield
            finally:
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)
        finally:
            await self.forwarder.close()
            await self.follower.close()


def _create_replica(config: Config, store: EmbeddedStore, scheduler: Scheduler) -> Replica:
    try:
        from triplewire.broker.replication.replica import Replica  # noqa: PLC0415 - needs the optional Kafka client
    except ModuleNotFoundError as error:
        raise ConfigError(
            f"journal.kafka needs a client of Kafka ({error.name} is missing): pip install 'triplewire[kafka]'"
        ) from error
    return Replica(config, store, scheduler)


def _create_tracer(config: TracingConfig) -> Tracer | None:
    if not config.endpoint:
        return None
    try:
        from triplewire.broker.telemetry.trace_export import Tracer  # noqa: PLC0415 - needs the optional OpenTelemetry packages
    except ModuleNotFoundError as error:
        raise ConfigError(
            f"tracing.endpoint needs OpenTelemetry ({error.name} is missing): pip install 'triplewire[tracing]'"
        ) from error
    return Tracer(config)
