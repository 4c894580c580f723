"""Puts the parts of one broker together, as its settings say: the only file that knows everybody."""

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


_UNITS_TOLD = 100  # queries that stand, for the page
_ENDPOINT_AWAY_S = 600.0  # subscriptions outlive a remote endpoint that is away for less


@dataclass(frozen=True, slots=True)
class Admission:
    """Who may come in.  The `authority` judges tokens, `routes` are the authorization server's.

    `open_paths` need no token.  `reread` reads the permissions again, and says whether they are now the file's.
    """

    authority: Authority = field(default_factory=OpenAuthority)
    routes: tuple[APIRouter, ...] = ()
    open_paths: frozenset[str] = frozenset()
    reread: Callable[[], bool] = lambda: True


@contextlib.contextmanager
def admission(config: Config) -> Iterator[Admission]:
    """What the settings under [security] come to, until the block ends.

    Raises:
        ConfigError: they can't be followed.
    """
    if not config.security.enabled:
        yield Admission()
        return
    from .authorization import authorization  # noqa: PLC0415 - a broker that asks nobody needs nothing of it

    with authorization(config) as admitted:
        yield admitted


class Broker:
    """The parts of one broker, put together on the running event loop."""

    def __init__(self, config: Config, store: EmbeddedStore | EndpointStore, admission: Admission) -> None:
        self.config = config
        self.store = store
        self.admission = admission
        self.quotas = Quotas(config.limits)
        timetable = Timetable(every_s=config.scheduler.revisit_s)
        beside, at_once = None, config.scheduler.evaluators
        if isinstance(store, EmbeddedStore):
            self.subscriptions = Subscriptions(config.limits, analyse=self._analysis(), timetable=timetable)
            if store.evaluators is not None:
                beside = BackgroundEvaluation(store, self.subscriptions, config.limits.query_s, at_once)
        else:
            from triplewire.broker.remote_store.patience import PatientSpu  # noqa: PLC0415 - it brings an HTTP client along

            self.subscriptions = Subscriptions(
                config.limits, PatientSpu, self._analysis(), exact=False, timetable=timetable
            )
            store.routed_by(self.subscriptions.touched)
            beside = BackgroundEvaluation(store, self.subscriptions, _ENDPOINT_AWAY_S, at_once)
        core = Core(store, self.subscriptions, beside)
        self.scheduler = Scheduler(core, store, config.scheduler, config.limits)
        self.status = Status(self)
        self.watch = Watch(self.status.metrics)
        self.tracing = _tracing(config.tracing)
        self.journal: JournalGate | None = None
        self.follower: Follower | Replica | None = None
        self.forwarder: Forwarder | SharedWrites
        self.replica: Replica | None = None  # where several brokers share the dataset
        if config.follow.url and isinstance(store, EmbeddedStore):
            from triplewire.broker.replication.follower import Follower  # noqa: PLC0415 - few brokers are followers
            from triplewire.broker.replication.forwarder import Forwarder  # noqa: PLC0415 - as Follower

            self.follower = Follower(config.follow, config.paths, store.dataset)
            self.forwarder = Forwarder(
                config.follow, config.paths, self.follower.auth, self.follower.arrivals
            )
        if config.journal.kafka and isinstance(store, EmbeddedStore):
            self.follower = self.replica = _replica(config, store, self.scheduler)
            self.forwarder = self.replica.writes
        self.streams = Streams(config, self.scheduler, self.writes, admission.authority, self.quotas)
        self.connectors = Connectors(config, self.scheduler, self.writes)

    def _analysis(self) -> Callable[[Query], Analysis] | None:
        """What is known of a query; nothing where all are to be evaluated after each update."""
        sparql, store = self.config.sparql, self.config.store
        if isinstance(self.store, EmbeddedStore):
            known = partial(analyse, union_default_graph=sparql.union_default_graph)
        elif store.endpoint_routing:
            known = partial(analyse_foreign, graphs_apart=store.endpoint_graphs_apart)
        else:
            return None
        return partial(known, base_iri=sparql.base_iri, prefixes=sparql.prefixes)

    @property
    def writes(self) -> update.Writes:
        """Who carries out what writes."""
        return self.scheduler if self.follower is None else self.forwarder

    async def close(self) -> None:
        """Finish what was admitted, and refuse what comes."""
        await self.streams.close()
        if self.journal is not None:
            self.journal.close()
        await self.scheduler.close()
        if self.tracing is not None:
            await asyncio.to_thread(self.tracing.close)

    def router(self) -> Router:
        """The application of the HTTP port."""
        config, paths = self.config, self.config.paths
        admission, authority = self.admission, self.admission.authority
        # The directory looks for itself at who asks: it is not for administrators alone
        is_open = open_paths() | admission.open_paths | {Streams.PATH}
        pages = Deferred(self._pages)
        router = Router(config.http, config.limits, authority, pages, is_open, self.quotas)
        queries = query.QueryGate(self.scheduler, config.limits)
        updates = update.UpdateGate(self.writes)
        union = config.sparql.union_default_graph
        graphs = graph_store.GraphStoreGate(
            self.scheduler, self.writes, queries, paths.graph_store, union=union
        )
        events = sse.EventGate(
            self.scheduler, config.limits, authority, config.http.event_ping_s, self.watch.connections
        )
        # Where the scope depends on the operation, the gate asks for it
        traced = self._traced
        router.add(paths.graph_store, traced(graphs), graph_store.METHODS, None, below=True)
        router.add(paths.subscribe, events, sse.METHODS, Scope.SUBSCRIBE)
        if isinstance(self.store, EmbeddedStore):
            self.journal = JournalGate(self.store.dataset, config.journal, authority)
            router.add(paths.journal, self.journal, journal_feed.METHODS, Scope.ADMIN)
            router.add(f"{paths.journal}/snapshot", self.journal, journal_feed.METHODS, Scope.ADMIN)
        if self.replica is not None:  # for the others: what is carried out here or nowhere
            updates_here = update.UpdateGate(self.scheduler)
            router.add(f"{paths.journal}/update", updates_here, update.METHODS, Scope.ADMIN)
            graphs_at = f"{paths.journal}/graphs"
            graphs_here = graph_store.GraphStoreGate(self.scheduler, self.scheduler, queries, graphs_at)
            router.add(graphs_at, graphs_here, graph_store.METHODS, Scope.ADMIN)
        explaining = Explaining(config, self.scheduler, self._analysis())
        router.add(explain.PATH, explain.ExplainGate(explaining.explain), explain.METHODS, Scope.SUBSCRIBE)
        router.add(echo.PATH, echo.EchoGate(), echo.METHODS, None)
        router.add(paths.query, queries, query.METHODS, Scope.QUERY)
        router.add(paths.update, traced(updates), update.METHODS, Scope.UPDATE)
        both = traced(endpoint.EndpointGate(queries, updates))
        router.add(paths.sparql, both, endpoint.METHODS, None)
        if paths.query == paths.update:
            router.add(paths.query, both, endpoint.METHODS, None)
        return router

    def _pages(self) -> AsgiApplication:
        """What FastAPI serves: made when it is first asked for, as it takes as long as all the rest of the start."""
        from triplewire.gates.web.pages import application, operation_routes  # noqa: PLC0415 - see above

        operations = operation_routes(self.watch, self.subscriptions.held_by)
        return application(
            self.config.paths,
            self.status.health,
            self.status.metrics(),
            units=partial(self.subscriptions.told, _UNITS_TOLD),
            streams=self.streams.origin,
            routers=(*self.admission.routes, self.streams.routes(), operations),
        )

    def _traced(self, gate: Gate) -> Gate:
        return gate if self.tracing is None else TracedGate(gate, self.tracing)

    @contextlib.asynccontextmanager
    async def following(self) -> AsyncIterator[None]:
        """Where this broker follows another: begin with its dataset, then follow until the block ends.

        Raises:
            StoreError: the leader can't be followed.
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


def _replica(config: Config, store: EmbeddedStore, scheduler: Scheduler) -> Replica:
    try:
        from triplewire.broker.replication.replica import Replica  # noqa: PLC0415 - most brokers are alone
    except ModuleNotFoundError as error:
        raise ConfigError(
            f"journal.kafka needs a client of Kafka ({error.name} is missing): pip install 'triplewire[kafka]'"
        ) from error
    return Replica(config, store, scheduler)


def _tracing(config: TracingConfig) -> Tracer | None:
    if not config.endpoint:
        return None
    try:
        from triplewire.broker.telemetry.trace_export import Tracer  # noqa: PLC0415 - without tracing nothing of it is loaded
    except ModuleNotFoundError as error:
        raise ConfigError(
            f"tracing.endpoint needs OpenTelemetry ({error.name} is missing): pip install 'triplewire[tracing]'"
        ) from error
    return Tracer(config)
