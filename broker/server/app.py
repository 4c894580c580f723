"""Builds the broker from its settings, starts it, and ends it: the only file that knows everybody."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import time
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.engine.background import BackgroundEvaluation
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import Subscriptions
from triplewire.broker.engine.timetable import Timetable
from triplewire.broker.errors import ConfigError
from triplewire.broker.journal.repair import repair as repair_journal
from triplewire.broker.readers.pool import ReaderProcesses
from triplewire.broker.readers.sources import ForkedStore, OpenedStore
from triplewire.broker.rights import Scope
from triplewire.broker.runtime.clock import Clock
from triplewire.broker.runtime.gc import give_back, settle
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.evaluators import Evaluators
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.health import Health, files
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.http import echo
from triplewire.gates.http.router import Router
from triplewire.gates.http.traced import TracedGate
from triplewire.gates.journal import gate as journal_gate
from triplewire.gates.journal.gate import JournalGate
from triplewire.gates.quotas import Quotas
from triplewire.gates.sparql import endpoint, explain, graph_store, query, update
from triplewire.gates.sse import gate as sse
from triplewire.gates.tls import Certificate
from triplewire.gates.web.assets import open_paths
from triplewire.gates.web.deferred import Deferred
from triplewire.gates.web.watch import Watch
from triplewire.gates.websocket.server import WebSocketGate
from triplewire.spu.analysis.analysis import analyse
from triplewire.spu.analysis.foreign import analyse_foreign

from . import programs
from .admission import admission
from .background import background
from .explaining import Explaining
from .ports import http_ports, websocket_ports
from .streams import Streams

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from triplewire.broker.config import Config, LimitsConfig, SchedulerConfig, TracingConfig
    from triplewire.broker.dataset.dataset import Dataset
    from triplewire.broker.model import Query
    from triplewire.broker.remote_store.store import EndpointStore
    from triplewire.broker.telemetry.trace_export import Tracer
    from triplewire.gates.http.router import Gate
    from triplewire.gates.journal.follower import Follower
    from triplewire.gates.journal.forwarder import Forwarder
    from triplewire.gates.journal.replica import Replica
    from triplewire.gates.journal.shared_writes import SharedWrites
    from triplewire.gates.web.deferred import ASGIApplication
    from triplewire.gates.web.metrics import Metrics
    from triplewire.spu.analysis.analysis import Analysis

    from .admission import Admission
    from .ports import Listening

log = logging.getLogger("triplewire.broker.app")

_UNITS_TOLD = 100
_STREAMS_TOLD = 8
_PASSWORD = re.compile(r"//[^/?#]*@")  # with its name, in a URL
_ENDPOINT_WAIT_S = 0.5  # for one subscription, before it is evaluated beside the core
_ENDPOINT_AWAY_S = 600.0  # subscriptions outlive a remote endpoint that is away for less
_BEHIND_S = 5.0  # a follower that is further behind its leader does not follow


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
        self._started = time.time()
        self.well = Health(self._problems)
        self.watch = Watch(self.metrics)
        self._clock = Clock()
        self.tracing = _tracing(config.tracing)
        self.journal: JournalGate | None = None
        self.follower: Follower | Replica | None = None
        self.forwarder: Forwarder | SharedWrites
        self.replica: Replica | None = None  # where several brokers share the dataset
        if config.follow.url and isinstance(store, EmbeddedStore):
            from triplewire.gates.journal.follower import Follower  # noqa: PLC0415 - few brokers are followers
            from triplewire.gates.journal.forwarder import Forwarder  # noqa: PLC0415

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
            router.add(paths.journal, self.journal, journal_gate.METHODS, Scope.ADMIN)
            router.add(f"{paths.journal}/snapshot", self.journal, journal_gate.METHODS, Scope.ADMIN)
        if self.replica is not None:  # for the others: what is carried out here or nowhere
            updates_here = update.UpdateGate(self.scheduler, for_others=True)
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

    def _pages(self) -> ASGIApplication:
        """What FastAPI serves: made when it is first asked for, as it takes as long as all the rest of the start."""
        from triplewire.gates.web.operations import operation_routes  # noqa: PLC0415
        from triplewire.gates.web.pages import application  # noqa: PLC0415

        operations = operation_routes(self.watch, self.subscriptions.held_by)
        return application(
            self.config.paths,
            self.health,
            self.metrics(),
            units=self.units,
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

    def health(self) -> dict[str, Any]:
        """Whether the core answers, and what the broker holds."""
        found = self._health()
        found |= self.store.health() | self.connectors.health()
        if self.journal is not None and "journal" in found:
            found["journal"]["followers"] = self.journal.followers
            found["journal"]["followers_behind"] = self.journal.behind
        if self.follower is not None:
            found["following"] = self.follower.health()
        found["streams"] = self.streams.health()
        if (relaying := self.streams.relaying()) is not None:
            found["relay"] = relaying
        return found

    def units(self) -> list[dict[str, Any]]:
        """The queries that stand, for the page."""
        return self.subscriptions.told(_UNITS_TOLD)

    def metrics(self) -> Metrics:
        """The same for Prometheus, and how long things take."""
        from triplewire.gates.web.metrics import Metrics  # noqa: PLC0415

        scheduler = self.scheduler
        return Metrics(self.health, (scheduler.waited, scheduler.worked, scheduler.answered, *metrics.ALL))

    def _problems(self) -> dict[str, str]:
        """What does not work at this moment, and why; see `Health`."""
        scheduler, timeout_s = self.scheduler, self.config.scheduler.timeout_s
        found = {"clock": self._clock.trouble(), "files": files(), "streams": self.streams.trouble()}
        if isinstance(self.store, EmbeddedStore):
            found |= self.store.dataset.problems()
            found["queries"] = self.store.readers.trouble if self.store.readers is not None else ""
        else:
            found["endpoint"] = self.store.trouble
        if scheduler.busy_s() > timeout_s:
            found["core"] = f"one request has kept it for {scheduler.busy_s():.0f} s"
        elif scheduler.unanswered_s() > timeout_s:
            found["core"] = f"nothing has been answered for {scheduler.unanswered_s():.0f} s"
        if self.follower is not None and (lag_s := self.follower.state.lag_s) > _BEHIND_S:
            found["leader"] = f"what is here is {lag_s:.0f} s old: {self.follower.trouble}"
        if (relaying := self.streams.relaying()) is not None:
            found["trackers"] = relaying["tracker_trouble"]
        found |= self.connectors.problems()
        return {part: reason for part, reason in found.items() if reason}

    def _health(self) -> dict[str, Any]:
        scheduler, statistics = self.scheduler, self.scheduler.statistics
        return {
            **self.well.told(),
            "uptime_s": round(time.time() - self._started, 1),
            "subscriptions": len(self.subscriptions) - scheduler.away.subscriptions,
            "away": scheduler.away.subscriptions,
            "units": self.subscriptions.units,
            "kinds": self.subscriptions.kinds(),
            "sockets": scheduler.subscribers,
            "waiting": scheduler.waiting,
            "queue_size": self.config.scheduler.queue_size,
            "reading": scheduler.reading,
            "busy_s": round(scheduler.busy_s(), 3),
            "updates": statistics.updates,
            "queries": statistics.queries,
            "subscribes": statistics.subscribes,
            "notifications": statistics.notifications,
            "refused": statistics.refused,
            "failed": statistics.failed,
        }


def _replica(config: Config, store: EmbeddedStore, scheduler: Scheduler) -> Replica:
    try:
        from triplewire.gates.journal.replica import Replica  # noqa: PLC0415 - most brokers are alone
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


def open_store(config: Config) -> EmbeddedStore | EndpointStore:
    """The dataset that the settings name.

    Raises:
        StoreError: it can't be opened.
    """
    if config.store.query_endpoint:
        from triplewire.broker.remote_store.store import EndpointStore  # noqa: PLC0415 - it brings an HTTP client along

        return EndpointStore(config.store, config.sparql, config.limits, _ENDPOINT_WAIT_S)
    dataset = open_dataset(config.store, config.journal)
    scheduler, limits = config.scheduler, config.limits
    readers = open_readers(dataset, scheduler, limits)
    evaluators = None
    if readers is not None:
        # One for the core itself; those that work beside it are reserved
        pool = _processes(dataset, 1, scheduler, limits)
        evaluators = Evaluators(dataset, pool, limits, scheduler.evaluation_s)
    return EmbeddedStore(dataset, config.sparql, limits, readers, evaluators)


def open_readers(dataset: Dataset, config: SchedulerConfig, limits: LimitsConfig) -> ReaderProcesses | None:
    """What answers queries of a dataset; None where the settings have it done by threads alone."""
    if config.reader_isolation != "process":
        return None
    dataset.is_copied = not dataset.is_disk
    return _processes(dataset, config.readers, config, limits)


def _processes(
    dataset: Dataset, count: int, config: SchedulerConfig, limits: LimitsConfig
) -> ReaderProcesses:
    source: ForkedStore | OpenedStore = ForkedStore(dataset.quiet, lambda: dataset.store)
    if dataset.is_disk:
        assert dataset.kept is not None
        source = OpenedStore(dataset.kept.directory / "store", dataset.quiet, lambda: dataset.store)
    processes = ReaderProcesses(
        source, count, limits.query_bytes, config.reader_idle_s, config.reader_pending_quads
    )
    dataset.listen(processes.told, processes.renewed)
    return processes


@dataclass(frozen=True, slots=True)
class Running:
    """A broker that answers: where it is `listening`, and how its certificate and permissions are read again."""

    listening: Listening
    reread: Callable[[], None]


@contextlib.asynccontextmanager
async def running(config: Config) -> AsyncIterator[Running]:
    """A broker that answers until the block ends; then it drains, flushes and closes.

    Raises:
        ConfigError: the certificate, or something of security, can't be used.
        StoreError: the store can't be opened.
        OSError: a port can't be opened.
    """
    tls = Certificate(config.tls) if config.tls.certificate else None
    with contextlib.ExitStack() as stack:
        admitted = stack.enter_context(admission(config))
        store = open_store(config)
        stack.callback(store.close)
        broker = Broker(config, store, admitted)
        gate = WebSocketGate(
            broker.scheduler,
            config.paths,
            config.limits,
            admitted.authority,
            broker.quotas,
            config.security.renew_s,
            config.security.stranger_s,
            broker.watch.connections,
        )

        def reread() -> None:
            if tls is not None:
                tls.reread()
            admitted.reread()

        async with (
            broker.following(),  # nobody may ask before there is a dataset
            websocket_ports(config, gate, tls) as websockets,
            broker.streams.served(tls) as streams_at,
            http_ports(config, broker.router(), websockets, tls, broker.quotas) as listening,
        ):
            places = replace(listening, **streams_at._asdict())
            if broker.replica is not None:
                at = f"https://{places.https}" if places.https else f"http://{places.http}"
                broker.replica.join(config.journal.url or at)
            async with (
                broker.watch.running(),
                background(store, config.journal.fsync_s, broker.well.problems),
                broker.connectors.running(),
            ):
                yield Running(places, reread)
            await broker.close()


async def serve(config: Config) -> None:
    """Run until SIGTERM or SIGINT; says where it listens, then `ready`, on standard output."""
    give_back()
    stop = programs.told_to_stop()
    async with programs.begun(running(config), stop) as broker:
        settle()
        programs.announce(announcement(config, broker.listening), broker.reread)
        await stop.wait()
        log.info("= draining")
    log.info("= ended")


def announcement(config: Config, listening: Listening) -> list[str]:
    """One line for each URL, what the data is kept in, then `ready`."""
    paths, http = config.paths, listening.http
    if config.store.query_endpoint:
        kept = f"at {_PASSWORD.sub('//', config.store.query_endpoint)}"
    elif config.follow.url:
        kept = f"at {config.follow.url}, which this broker follows"
    elif config.journal.kafka:
        kept = f"in the topic {config.journal.topic} at {config.journal.kafka}, shared with other brokers"
    elif config.store.data:
        kept = f"in {config.store.data}" + (", answered from disk" if config.store.engine == "disk" else "")
    else:
        kept = "in memory only: nothing outlives this process (--data DIR keeps it)"
    secured: list[str] = []
    if listening.https:
        secured.append(f"tls        https://{listening.https}/ and wss://{listening.wss}{paths.subscribe}")
    names = [name for name, stream in config.streams.items() if stream.kind != "none"]
    if len(names) > _STREAMS_TOLD:
        names[_STREAMS_TOLD:] = [f"and {len(names) - _STREAMS_TOLD} more"]
    streams = f"http://{listening.stream}/" + (
        f" and https://{listening.stream_tls}/" if listening.stream_tls else ""
    )
    at = "" if http.endswith(":8000") else f" --url http://{http}"
    return [
        f"page       http://{http}/",
        f"sparql     http://{http}{paths.sparql}   ({paths.query}, {paths.update}, {paths.graph_store})",
        f"subscribe  ws://{listening.websocket}{paths.subscribe}   (events at http://{http}{paths.subscribe})",
        *secured,
        f"streams    {streams}   ({', '.join(names) or 'there are none'})",
        *(
            [f"links      {listening.links}   (trackers: {', '.join(config.relay.trackers)})"]
            if listening.links
            else []
        ),
        f"data       {kept}",
        *(
            []
            if config.security.enabled
            else [f"try        triplewire subscribe{at} 'SELECT * {{ ?s ?p ?o }}'"]
        ),
        "ready",
    ]


def run(config: Config, *, repair: bool = False) -> None:
    """Configure logging, raise the limit of open files, and serve; `repair` a damaged journal first.

    Raises:
        StoreError: the store can't be opened.
        JournalDamaged: what is kept can't be trusted, and `repair` was not asked for.
        OSError: a port can't be opened.
    """
    programs.prepare(config.log)
    if repair and config.store.data:
        for finding in repair_journal(Path(config.store.data)).findings:
            log.warning("= repair: %s", finding)
    programs.run(serve(config))
