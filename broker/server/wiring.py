"""Assembly of a broker's engine, gates and routes from its settings, around the store that `app.py` opened."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from dataclasses import astuple
from functools import partial
from typing import TYPE_CHECKING, cast

from triplewire.broker.config import Config, PathsConfig, TracingConfig
from triplewire.broker.config.connectors import INPUTS_URL_PATH
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.engine.background import BackgroundQueryCoordinator
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.engine.timetable import QueryDeadlineSchedule
from triplewire.broker.errors import ConfigError
from triplewire.broker.model import ClockTick
from triplewire.broker.replication import forwarded_posts, history_edits, restricted_writes
from triplewire.broker.replication.last_record import LastRecordGate
from triplewire.broker.replication.writer_role import WriterRole
from triplewire.broker.rights import Scope
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.sparql.sort_columns import SortColumnRewriter
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.preconditions import check_precondition
from triplewire.broker.wire.reload import RELOAD_URL_PATH
from triplewire.gates import journal_feed
from triplewire.gates.connectors import gate as connectors_gate
from triplewire.gates.connectors import post_gate
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.connectors.names import CONNECTORS_URL_PATH
from triplewire.gates.history import paths as history_paths
from triplewire.gates.http import echo
from triplewire.gates.http.asgi import AsgiApplication
from triplewire.gates.http.hosted import HostedGates
from triplewire.gates.http.router import HttpPathHandler, LazyApplication, Router, TracedGate
from triplewire.gates.journal_feed import JournalReplicationGate
from triplewire.gates.origins import create_cookie_policy, create_origin_policy, describe_exposure_to_web_pages
from triplewire.gates.quotas import Quotas
from triplewire.gates.sparql import endpoint, explain, graph_store, query, update
from triplewire.gates.sparql.conditional import DigestReader
from triplewire.gates.sse import gate as sse
from triplewire.gates.web import file_import, whoami
from triplewire.gates.web.assets import public_paths
from triplewire.gates.web.monitor import OperationsMonitor
from triplewire.gates.websocket.gate import WebSocketGate
from triplewire.gates.websocket.sync import ReplicationBarrier

from .access.access_control import AccessControl
from .explain.query_explainer import QueryExplainer
from .explain.text_explainer import explain_patterns, explain_removals
from .parts.derivers import check_derived_graph_limits
from .query_analyzers import choose_query_analyzer
from .settings.checking import CheckedSettings, check_settings
from .status import BrokerStatus
from .streams.broker_streams import BrokerEventStreams

if TYPE_CHECKING:
    from fastapi import APIRouter

    from triplewire.broker.automation.automation import Automation
    from triplewire.broker.remote_store.store import EndpointStore
    from triplewire.broker.replication.follower import Follower
    from triplewire.broker.replication.forwarder import UpdateForwarder
    from triplewire.broker.replication.replica import KafkaReplica
    from triplewire.broker.replication.shared_writes import ElectedWriterRouter
    from triplewire.broker.telemetry.trace_export import Tracer
    from triplewire.gates.web.reload import ReloadFunction

    from .cluster import KafkaCluster
    from .parts.histories import BrokerHistories


_MAX_QUERIES_IN_WEB_INTERFACE = 100  # subscribed queries shown in the web interface
_MAX_REMOTE_ENDPOINT_OUTAGE_S = 600.0  # subscriptions survive a shorter outage of a remote endpoint


@contextlib.contextmanager
def open_access_control(config: Config) -> Iterator[AccessControl]:
    """Set up the access control that the [security] settings specify, for the duration of the block.

    Raises:
        ConfigError: The settings are invalid.
    """
    if not config.security.enabled:
        yield AccessControl()
        return
    from .access.authorization import open_token_access_control

    with open_token_access_control(config) as access_control:
        yield access_control


class Broker:
    """All parts of one broker, connected to each other. Create it on the event loop.

    `clock` gives subscriptions and triggers the time, in nanoseconds since 1970.
    """

    def __init__(
        self,
        config: Config,
        store: EmbeddedStore | EndpointStore,
        access_control: AccessControl,
        clock: Callable[[], int] = time.time_ns,
        settings: CheckedSettings | None = None,
    ) -> None:
        self.config = config
        self.settings = settings or check_settings(config)
        self.store = store
        self.access_control = access_control
        self.quotas = Quotas(config.limits)
        self.origin_policy = create_origin_policy(config)
        self.exposure_warning = describe_exposure_to_web_pages(config)  # shown in the web interface
        timetable = QueryDeadlineSchedule(clock, config.scheduler.reevaluation_interval_s)
        background = None
        max_concurrent = config.scheduler.evaluators
        if isinstance(store, EmbeddedStore):
            self.subscriptions = SubscriptionRegistry(
                config.limits,
                analyze_query=choose_query_analyzer(self.config),
                timetable=timetable,
                write_budget=None if store.query_evaluator is None else store.query_evaluator.write_budget,
            )
            if store.query_evaluator is not None:
                background = BackgroundQueryCoordinator(
                    store, self.subscriptions, config.limits.query_s, max_concurrent
                )
        else:
            from triplewire.broker.remote_store.background import EndpointSubscriptionUnit

            self.subscriptions = SubscriptionRegistry(
                config.limits,
                EndpointSubscriptionUnit,
                choose_query_analyzer(self.config),
                has_exact_deltas=False,
                timetable=timetable,
            )
            store.set_affected_query_finder(self.subscriptions.find_affected_query_groups)
            background = BackgroundQueryCoordinator(
                store, self.subscriptions, _MAX_REMOTE_ENDPOINT_OUTAGE_S, max_concurrent
            )
        core = self.core = Core(store, self.subscriptions, background)
        self._digests: DigestReader | None = None
        if isinstance(store, EmbeddedStore):
            core.add_write_check(partial(check_precondition, store.dataset))
            self._digests = DigestReader(store.dataset.graph_digests)
        self.automation: Automation | None = None
        if isinstance(store, EmbeddedStore) and _needs_automation(config, store):
            from triplewire.broker.automation.automation import Automation

            self.automation = Automation(core, store, config)
        self.histories: BrokerHistories | None = None
        self.scheduler = Scheduler(self.automation or core, store, config.scheduler, config.limits)
        self.status_reporter = BrokerStatus(self)
        self.operations_monitor = OperationsMonitor(self.status_reporter.create_metrics)
        self.tracer = _create_tracer(config.tracing)
        self.journal_replication_gate: JournalReplicationGate | None = None
        self.follower: Follower | KafkaReplica | None = None
        self.update_forwarder: UpdateForwarder | ElectedWriterRouter
        self.cluster: KafkaCluster | None = None  # set if brokers share a journal in Kafka
        self.writer_role = WriterRole(is_writer=not config.follow.url)
        if isinstance(store, EmbeddedStore):
            self._set_up_replication(store)
        self.position = secrets.token_hex(8)  # names this run of this broker in the receipts of updates
        self.barrier = ReplicationBarrier(self.position, self.update_forwarder.catch_up) if self.follower else None
        self.streams = BrokerEventStreams(
            config,
            self.scheduler,
            self.write_executor,
            access_control.token_authority,
            self.quotas,
            origin_policy=self.origin_policy,
            deletion_clock=store.dataset.deletion_clock if isinstance(store, EmbeddedStore) else None,
        )
        self.connectors = self._create_connectors()
        if self.settings.history_definitions:
            self.get_or_create_histories()
        self.reload_settings: ReloadFunction | None = None  # set before the ports open, if the broker can reload
        self._pages = LazyApplication(self._create_web_application)

    def _set_up_replication(self, store: EmbeddedStore) -> None:
        config = self.config
        if config.follow.url:
            from triplewire.broker.replication.follower import Follower
            from triplewire.broker.replication.forwarder import UpdateForwarder

            self.follower = Follower(config.follow, config.paths, store.dataset)
            self.update_forwarder = UpdateForwarder(
                config.follow, config.paths, self.follower.auth, self.follower.applied_record_tracker
            )
        if config.journal.kafka:
            self.cluster = _create_kafka_cluster(
                config, store, self.scheduler, self.access_control, lambda: self.settings.shared_digests
            )
            self.follower = replica = self.cluster.replica
            self.update_forwarder = replica.write_router
            self.writer_role = replica.writer_role

    def _create_connectors(self) -> Connectors:
        shared_state = None if self.cluster is None else self.cluster.shared_state
        leader = None
        if self.config.follow.url:
            from triplewire.broker.replication.follower import Follower
            from triplewire.gates.connectors.leader_connectors import LeaderConnectors

            assert isinstance(self.follower, Follower)
            leader = LeaderConnectors(self.config, self.follower.auth)
        return Connectors(
            self.config,
            self.scheduler,
            self.write_executor,
            shared_state,
            leader,
        )

    def get_or_create_histories(self) -> BrokerHistories:
        """Return the recorder and the gate of the histories, which a broker without any does not create."""
        if self.histories is None:
            from .parts.histories import BrokerHistories

            assert isinstance(self.store, EmbeddedStore), "the settings exclude a remote store"
            self.histories = BrokerHistories(
                self.config,
                self.store,
                self.follower,
                self.writer_role,
                get_write_executor=lambda: self.write_executor,
                get_scheduler=lambda: self.scheduler,
            )
        return self.histories

    def has_history_file(self, name: str) -> bool:
        """Return whether a history has been recorded under this name, now or earlier."""
        return self.get_or_create_histories().recorder.has_file(name)

    def adopt_settings(self, settings: CheckedSettings) -> None:
        """Record that a reload has put new settings in force, and renew what was derived from the earlier ones."""
        earlier = self.config
        config = self.config = settings.config
        self.settings = settings
        if (earlier.inference, earlier.validation) != (config.inference, config.validation):
            self.access_control.set_source_graphs(select_source_graphs(config))
        if bool(earlier.validation.shapes) != bool(config.validation.shapes):
            self._pages.discard()

    @property
    def write_executor(self) -> update.WriteExecutor:
        """The component that applies writes: the local scheduler, or the forwarder to another broker."""
        return self.scheduler if self.follower is None else self.update_forwarder

    async def close(self) -> None:
        """Finish the accepted requests, and reject new ones."""
        await self.streams.close()
        if self.journal_replication_gate is not None:
            self.journal_replication_gate.close()
        await self.scheduler.close()
        if self.tracer is not None:
            await asyncio.to_thread(self.tracer.close)

    def create_websocket_gate(self) -> WebSocketGate:
        """Create the handler of WebSocket connections."""
        config = self.config
        return WebSocketGate(
            self.scheduler,
            config.paths,
            limits=config.limits,
            authority=self.access_control.token_authority,
            quotas=self.quotas,
            renewal_grace_s=config.security.renew_s,
            authentication_timeout_s=config.security.unauthenticated_timeout_s,
            connections=self.operations_monitor.subscriber_connections,
            sort_columns=SortColumnRewriter(lambda: self.config),
            barrier=self.barrier,
            cookie_policy=create_cookie_policy(config),
        )

    def create_in_process_gates(self) -> HostedGates:
        """Create the gates that clients in this process use, at the default paths and without tokens."""
        config = self.config
        paths = PathsConfig()
        authority = AllowAllAuthority()
        router = Router(config.http, config.limits, authority, LazyApplication(self._create_web_application))
        self._add_history_route(router)
        router.add_route(paths.query, query.QueryGate(self.scheduler, config.limits), query.METHODS, None)
        update_gate = self._wrap_with_tracing(update.UpdateGate(self.write_executor, self.position))
        router.add_route(paths.update, update_gate, update.METHODS, None)
        websocket_gate = WebSocketGate(
            self.scheduler,
            paths,
            limits=config.limits,
            authority=authority,
            quotas=self.quotas,
            renewal_grace_s=config.security.renew_s,
            connections=self.operations_monitor.subscriber_connections,
            sort_columns=SortColumnRewriter(lambda: self.config),
            barrier=self.barrier,
        )
        return HostedGates(router, websocket_gate.serve_asgi, config.limits)

    def create_router(self) -> Router:
        """Create the ASGI application of the HTTP port."""
        config = self.config
        paths = self.config.paths
        access_control = self.access_control
        authority = self.access_control.token_authority
        # The stream directory is not only for administrators, and checks the client's rights itself.
        unprotected_paths = (
            public_paths() | access_control.unauthenticated_paths | {BrokerEventStreams.STREAM_LISTING_URL_PATH}
        )
        if self.reload_settings is not None:
            unprotected_paths |= {RELOAD_URL_PATH}
        router = Router(
            http_config=config.http,
            limits=config.limits,
            authority=authority,
            fallback_app=self._pages,
            open_paths=unprotected_paths,
            quotas=self.quotas,
        )
        query_gate = query.QueryGate(self.scheduler, config.limits)
        update_gate = update.UpdateGate(self.write_executor, self.position)
        union_default_graph = config.sparql.union_default_graph
        graph_store_gate = graph_store.GraphStoreGate(
            self.scheduler,
            self.write_executor,
            query_gate,
            paths.graph_store,
            digests=self._digests,
            has_union_default_graph=union_default_graph,
        )
        events_gate = sse.ServerSentEventsGate(
            self.scheduler,
            config.limits,
            authority,
            config.http.event_ping_s,
            self.operations_monitor.subscriber_connections,
        )
        router.add_route(whoami.WHOAMI_URL_PATH, whoami.WhoamiGate(config.security.provider), whoami.METHODS, None)
        router.add_route(
            CONNECTORS_URL_PATH,
            connectors_gate.ConnectorsGate(self.connectors),
            connectors_gate.METHODS,
            Scope.ADMIN,
            with_subpaths=True,
        )
        # A scope of None means that the gate checks the scope of each operation.
        wrap = self._wrap_write_gate
        router.add_route(paths.graph_store, wrap(graph_store_gate), graph_store.METHODS, None, with_subpaths=True)
        router.add_route(paths.subscribe, events_gate, sse.METHODS, Scope.SUBSCRIBE)
        if isinstance(self.store, EmbeddedStore):
            self.journal_replication_gate = JournalReplicationGate(self.store.dataset, config.journal, authority)
            router.add_route(paths.journal, self.journal_replication_gate, journal_feed.METHODS, Scope.ADMIN)
            router.add_route(
                f"{paths.journal}/snapshot", self.journal_replication_gate, journal_feed.METHODS, Scope.ADMIN
            )
        if self._digests is not None and (config.store.data or config.journal.kafka):
            router.add_route(
                f"{paths.journal}{restricted_writes.SUBPATH}",
                wrap(restricted_writes.RestrictedWriteGate(self.scheduler, self._digests)),
                restricted_writes.METHODS,
                Scope.ADMIN,
            )
            edit_gate = history_edits.ForwardedEditGate(
                self.scheduler,
                lambda text: None if self.histories is None else self.histories.check_forwarded_edit(text),
            )
            router.add_route(f"{paths.journal}{history_edits.SUBPATH}", edit_gate, update.METHODS, Scope.ADMIN)
        if self.cluster is not None:
            self.cluster.add_routes(router, query_gate)
        self._add_history_route(router)
        self._add_post_routes(router)
        explainer = QueryExplainer(config, self.scheduler, choose_query_analyzer(self.config))
        router.add_route(
            explain.EXPLAIN_URL_PATH, explain.ExplainGate(explainer.explain), explain.METHODS, Scope.SUBSCRIBE
        )
        patterns_gate = explain.TextExplanationGate(query.read_query, partial(explain_patterns, config))
        router.add_route(explain.PATTERNS_URL_PATH, patterns_gate, explain.METHODS, Scope.QUERY)
        removals_gate = explain.TextExplanationGate(
            update.read_update, lambda text: explain_removals(self.config, text)
        )
        router.add_route(explain.REMOVALS_URL_PATH, removals_gate, update.METHODS, Scope.UPDATE)
        router.add_route(file_import.PREVIEW_URL_PATH, file_import.FilePreviewGate(), file_import.METHODS, Scope.UPDATE)
        router.add_route(echo.ECHO_URL_PATH, echo.EchoGate(), echo.METHODS, None)
        router.add_route(paths.query, query_gate, query.METHODS, Scope.QUERY)
        router.add_route(paths.update, wrap(update_gate), update.METHODS, Scope.UPDATE)
        endpoint_gate = wrap(endpoint.QueryAndUpdateGate(query_gate, update_gate))
        router.add_route(paths.sparql, endpoint_gate, endpoint.METHODS, None)
        if paths.query == paths.update:
            router.add_route(paths.query, endpoint_gate, endpoint.METHODS, None)
        return router

    def _add_post_routes(self, router: Router) -> None:
        leader = cast("UpdateForwarder", self.update_forwarder) if self.config.follow.url else None
        writer = None if self.cluster is None else self.cluster.replica.write_router
        post_router = forwarded_posts.PostRouter(self.connectors, leader, writer)
        forwarded_path = f"{self.config.paths.journal}{forwarded_posts.SUBPATH}"
        if self.config.store.data or self.config.journal.kafka:
            router.add_route(forwarded_path, self._wrap_write_gate(post_router), post_gate.METHODS, Scope.ADMIN)
        if INPUTS_URL_PATH in astuple(self.config.paths):  # the operator has given it another use
            return
        gate = post_gate.PostGate(self.connectors, post_router.deliver)
        router.add_route(
            INPUTS_URL_PATH,
            self._wrap_with_tracing(gate),
            post_gate.METHODS,
            Scope.UPDATE,
            with_subpaths=True,
            authenticate=gate.authenticate,
        )

    def _add_history_route(self, router: Router) -> None:
        if history_paths.HISTORY_URL_PATH in astuple(self.config.paths):  # the operator has given it another use
            return
        gate = history_paths.OptionalHistoryGate(lambda: None if self.histories is None else self.histories.edit_gate)
        router.add_route(history_paths.HISTORY_URL_PATH, gate, history_paths.METHODS, None, with_subpaths=True)

    def _create_web_application(self) -> AsgiApplication:
        """Create the FastAPI application.

        This happens at its first request, because it would double the startup time.
        """
        from triplewire.gates.web.app import create_application, create_monitoring_routes

        operations = create_monitoring_routes(
            self.operations_monitor,
            self.subscriptions.count_for_subscriber,
            lambda rights: [] if self.automation is None else self.automation.describe_triggers(rights),
        )
        return create_application(
            self.config.paths,
            self.status_reporter.health,
            self.status_reporter.create_metrics(),
            units=partial(self.subscriptions.describe_largest_query_groups, _MAX_QUERIES_IN_WEB_INTERFACE),
            streams=self.streams.get_stream_port_url_origin,
            warning=self.exposure_warning,
            session_path=self.access_control.session_path,
            validates=bool(self.config.validation.shapes),
            map_config=self.config.map,
            has_own_streams=any(
                stream.kind != "none" and stream != Config().streams.get(name)
                for name, stream in self.config.streams.items()
            ),
            routers=(
                *self.access_control.oauth_routes,
                self.streams.create_routes(),
                operations,
                *self._create_reload_routes(),
            ),
        )

    def _create_reload_routes(self) -> list[APIRouter]:
        if self.reload_settings is None:
            return []
        from triplewire.gates.web.reload import create_reload_routes

        if not self.config.security.enabled:
            return [create_reload_routes(self.reload_settings, None)]
        from triplewire.gates.oauth.endpoints import has_owner_key

        server = self.access_control.authorization_server
        return [
            create_reload_routes(
                self.reload_settings, lambda request: server is not None and has_owner_key(request, server)
            )
        ]

    def _wrap_write_gate(self, gate: HttpPathHandler) -> HttpPathHandler:
        """Add tracing to a gate that accepts writes, and with a journal what other brokers need to forward them."""
        if isinstance(self.store, EmbeddedStore) and self.store.last_sequence_number is not None:
            gate = LastRecordGate(gate, self.store.dataset)
        return self._wrap_with_tracing(gate)

    def _wrap_with_tracing(self, gate: HttpPathHandler) -> HttpPathHandler:
        return gate if self.tracer is None else TracedGate(gate, self.tracer)

    def run_automation(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context in which triggers and retention run whenever this broker is the writer."""
        if self.automation is None:
            return contextlib.nullcontext()
        return self.writer_role.run_while_writer(partial(self._run_automation_term, self.automation))

    @contextlib.asynccontextmanager
    async def _run_automation_term(self, automation: Automation) -> AsyncIterator[None]:
        automation.start_term()
        try:
            await self.scheduler.submit(ClockTick())
            yield
        finally:
            automation.end_term()

    @contextlib.asynccontextmanager
    async def run_connectors(self) -> AsyncIterator[None]:
        """Run the inputs and outputs while the block runs. Of the brokers on Kafka, only the writer runs them."""
        async with self.connectors.plan(self.config, self.settings.message_converters, ()).prepared():
            running = self.connectors.running
        async with running() if self.cluster is None else self.writer_role.run_while_writer(running):
            yield

    @contextlib.asynccontextmanager
    async def run_dataset(self) -> AsyncIterator[None]:
        """Record the histories, and apply the updates of the broker that this one replicates, while the block runs.

        First copy that broker's dataset, if there is one, and let the histories catch up.

        Raises:
            InvalidSetting: On Kafka, the results of the rules or shapes exceed a limit.
            StoreError: The leader cannot be followed, or the file of a history cannot be used.
        """
        async with contextlib.AsyncExitStack() as stack:
            if self.follower is not None:
                stack.push_async_callback(self.follower.close)
                stack.push_async_callback(self.update_forwarder.close)
                await self.follower.load_initial_dataset()
                if isinstance(self.store, EmbeddedStore) and self.store.validator is not None:
                    self.store.validator.count_stored_results()
                if isinstance(self.store, EmbeddedStore) and self.cluster is not None:
                    check_derived_graph_limits(self.store)
            stack.callback(lambda: None if self.histories is None else self.histories.close())
            if self.histories is not None:
                await self.histories.open(self.settings.history_definitions)
            if self.follower is not None:
                task = asyncio.create_task(self.follower.run(self.scheduler))
                stack.push_async_callback(lambda: asyncio.gather(task, return_exceptions=True))
                stack.callback(task.cancel)
            if self.cluster is not None:
                await stack.enter_async_context(self.cluster.share_security())
                await stack.enter_async_context(self.cluster.settings_comparison.running())
            yield


def _needs_automation(config: Config, store: EmbeddedStore) -> bool:
    return (
        any(trigger.is_enabled for trigger in config.triggers.values())
        or any(policy.is_enabled for policy in config.retention.values())
        or (store.validator is not None and store.validator.has_queries)
        or bool(config.journal.kafka)  # a new writer checks the derived graphs
    )


def _create_kafka_cluster(
    config: Config,
    store: EmbeddedStore,
    scheduler: Scheduler,
    access_control: AccessControl,
    get_digests: Callable[[], Mapping[str, str]],
) -> KafkaCluster:
    try:
        from .cluster import KafkaCluster
    except ModuleNotFoundError as error:
        raise ConfigError(describe_missing_extra("journal.kafka", "kafka")) from error
    return KafkaCluster(config, store, scheduler, access_control, get_digests)


def _create_tracer(config: TracingConfig) -> Tracer | None:
    if not config.endpoint:
        return None
    try:
        from triplewire.broker.telemetry.trace_export import Tracer
    except ModuleNotFoundError as error:
        raise ConfigError(describe_missing_extra("tracing.endpoint", "tracing")) from error
    return Tracer(config)
