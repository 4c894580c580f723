"""The assignment of a gate to each path of a broker. The parts add their own."""

from __future__ import annotations

from dataclasses import astuple
from functools import partial
from typing import TYPE_CHECKING

from triplewire.broker.config import Config, DatasetConfig, PathsConfig
from triplewire.broker.replication import peer_gate
from triplewire.broker.replication.write_format import WRITE_SUBPATH
from triplewire.broker.replication.write_gate import ForwardedWriteGate
from triplewire.broker.rights import Scope
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.security.callers import CallerIris
from triplewire.broker.sparql.sort_columns import SortColumnRewriter
from triplewire.broker.wire.named_updates import NAMED_UPDATES_URL_PATH
from triplewire.broker.wire.proofs import PROOF_SUBPATH, PROOF_URL_PATH
from triplewire.broker.wire.reload import RELOAD_URL_PATH
from triplewire.gates import journal_feed
from triplewire.gates.http import echo
from triplewire.gates.http.asgi import AsgiApplication
from triplewire.gates.http.forwarded import TrustedProxies
from triplewire.gates.http.hosted import HostedGates
from triplewire.gates.http.logins import Caller, HttpLogins
from triplewire.gates.http.router import LazyApplication, Router
from triplewire.gates.named_updates.registry import NamedUpdates
from triplewire.gates.origins import create_cookie_policy
from triplewire.gates.sparql import endpoint, explain, graph_store, named_updates, prefixes, query, update
from triplewire.gates.sparql.conditional import DigestReader
from triplewire.gates.sparql.linked_contexts import UploadContexts
from triplewire.gates.sse import gate as sse
from triplewire.gates.web import alarm_rules, file_import, profile_forms, whoami
from triplewire.gates.web.assets import public_paths
from triplewire.gates.websocket.gate import WebSocketGate

from .explain import proof_gate
from .explain.query_explainer import QueryExplainer
from .explain.text_explainer import explain_patterns, explain_removals
from .parts.automation import AutomationPart
from .parts.histories import HistoriesPart
from .parts.named_updates import NamedUpdatesPart
from .parts.section_digests import SectionChanges
from .query_analyzers import choose_query_analyzer
from .records.routes import add_record_routes
from .streams.broker_streams import BrokerEventStreams
from .wiring import Broker

if TYPE_CHECKING:
    from fastapi import APIRouter

_MAX_QUERIES_IN_WEB_INTERFACE = 100  # subscribed queries shown in the web interface
_ANY_CALLER = Caller.WITH_PASSWORD | Caller.ANONYMOUS


def create_websocket_gate(broker: Broker) -> WebSocketGate:
    """Create the handler of WebSocket connections."""
    config = broker.config
    return WebSocketGate(
        broker.engine.scheduler,
        config.paths,
        limits=config.limits,
        authority=broker.access_control.token_authority,
        quotas=broker.quotas,
        renewal_grace_s=config.security.renew_s,
        authentication_timeout_s=config.security.unauthenticated_timeout_s,
        connections=broker.operations_monitor.subscriber_connections,
        sort_columns=SortColumnRewriter(lambda: broker.config),
        barrier=broker.replication.barrier,
        cookie_policy=create_cookie_policy(config),
        trusted_proxies=TrustedProxies(config.http.trusted_proxies),
    )


def create_in_process_gates(broker: Broker) -> HostedGates:
    """Create the gates that clients in this process use, at the default paths and without tokens."""
    config = broker.config
    paths = PathsConfig()
    authority = AllowAllAuthority()
    router = Router(config.http, config.limits, authority, _create_pages(broker))
    for part in broker.applier.parts:
        part.add_in_process_routes(router)
    query_gate = query.QueryGate(broker.engine.scheduler, config.limits, config.dataset, broker.dataset_facts)
    router.add_route(paths.query, query_gate, query.METHODS, None)
    update_gate = broker.gate_wrappers.add_tracing(_create_update_gate(broker))
    router.add_route(paths.update, update_gate, update.METHODS, None)
    websocket_gate = WebSocketGate(
        broker.engine.scheduler,
        paths,
        limits=config.limits,
        authority=authority,
        quotas=broker.quotas,
        renewal_grace_s=config.security.renew_s,
        connections=broker.operations_monitor.subscriber_connections,
        sort_columns=SortColumnRewriter(lambda: broker.config),
        barrier=broker.replication.barrier,
    )
    return HostedGates(router, websocket_gate.serve_asgi, config.limits)


def create_router(broker: Broker) -> Router:
    """Create the ASGI application of the HTTP port."""
    config = broker.config
    paths = broker.config.paths
    access_control = broker.access_control
    authority = broker.access_control.token_authority
    # The stream directory is not only for administrators, and checks the client's rights itself.
    unprotected_paths = (
        public_paths() | access_control.unauthenticated_paths | {BrokerEventStreams.STREAM_LISTING_URL_PATH}
    )
    if broker.reloader is not None:
        unprotected_paths |= {RELOAD_URL_PATH}
    router = Router(
        http_config=config.http,
        limits=config.limits,
        authority=authority,
        fallback_app=_create_pages(broker),
        open_paths=unprotected_paths,
        quotas=broker.quotas,
        logins=HttpLogins(authority, access_control.passwords, create_cookie_policy(config)),
    )
    query_gate = query.QueryGate(broker.engine.scheduler, config.limits, config.dataset, broker.dataset_facts)
    update_gate = _create_update_gate(broker)
    store = broker.engine.embedded_store
    digests = None
    if store is not None:
        digests = DigestReader(
            store.dataset.graph_digests,
            forwards_writes=broker.replication.forwarder is not None,
        )
    union_default_graph = config.sparql.union_default_graph
    create_graph_gate = partial(
        graph_store.GraphStoreGate,
        broker.engine.scheduler,
        broker.replication.write_executor,
        query_gate,
        digests=digests,
        has_union_default_graph=union_default_graph,
        contexts=UploadContexts(config.sparql.load_hosts),
    )
    graph_store_gate = create_graph_gate(paths.graph_store)
    events_gate = sse.ServerSentEventsGate(
        broker.engine.scheduler,
        config.limits,
        authority,
        config.http.event_ping_s,
        broker.operations_monitor.subscriber_connections,
    )
    whoami_gate = whoami.WhoamiGate(config.security.provider, CallerIris(config))
    router.add_route(whoami.WHOAMI_URL_PATH, whoami_gate, whoami.METHODS, None, also_admits=Caller.ANONYMOUS)
    prefixes_gate = prefixes.PrefixesGate(lambda: broker.engine.store.sparql_config.prefixes)
    router.add_route(prefixes.PREFIXES_URL_PATH, prefixes_gate, prefixes.METHODS, None, also_admits=Caller.ANONYMOUS)
    if alarm_rules.ALARMS_URL_PATH not in astuple(paths):  # otherwise the operator has assigned it to another endpoint
        alarms_gate = alarm_rules.AlarmRulesGate(_get_alarm_counter(broker))
        router.add_route(alarm_rules.ALARMS_URL_PATH, alarms_gate, alarm_rules.METHODS, Scope.QUERY)
    # A scope of None means that the gate checks the scope of each operation.
    wrap = broker.gate_wrappers.wrap_write_gate
    router.add_route(
        paths.graph_store,
        wrap(graph_store_gate),
        graph_store.METHODS,
        None,
        with_subpaths=True,
        also_admits=_ANY_CALLER,
    )
    router.add_route(paths.subscribe, events_gate, sse.METHODS, Scope.SUBSCRIBE, also_admits=Caller.ANONYMOUS)
    _add_replication_routes(broker, router, digests)
    add_record_routes(router, broker.context, lambda: broker.config)
    for part in broker.applier.parts:
        part.add_routes(router)
    _add_explain_routes(broker, router)
    router.add_route(file_import.PREVIEW_URL_PATH, file_import.FilePreviewGate(), file_import.METHODS, Scope.UPDATE)
    if profile_forms.JSAP_URL_PATH not in astuple(paths):  # otherwise the operator has assigned it to another endpoint
        forms_gate = profile_forms.ProfileFormsGate()
        router.add_route(
            profile_forms.JSAP_URL_PATH, forms_gate, profile_forms.METHODS, Scope.QUERY, also_admits=Caller.ANONYMOUS
        )
    router.add_route(echo.ECHO_URL_PATH, echo.EchoGate(), echo.METHODS, None)
    router.add_route(paths.query, query_gate, query.METHODS, Scope.QUERY, also_admits=_ANY_CALLER)
    router.add_route(paths.update, wrap(update_gate), update.METHODS, None, also_admits=_ANY_CALLER)
    if NAMED_UPDATES_URL_PATH not in astuple(paths):  # otherwise the operator has assigned it to another endpoint
        named_gate = wrap(named_updates.NamedUpdateGate(update_gate, _get_named_updates(broker)))
        router.add_route(
            NAMED_UPDATES_URL_PATH, named_gate, named_updates.METHODS, None, with_subpaths=True, also_admits=_ANY_CALLER
        )
    for path in (paths.sparql, paths.query) if paths.query == paths.update else (paths.sparql,):
        endpoint_gate = endpoint.QueryAndUpdateGate(query_gate, update_gate, create_graph_gate(path.rstrip("/")))
        router.add_route(path, wrap(endpoint_gate), endpoint.METHODS, None, also_admits=_ANY_CALLER)
    return router


def _create_update_gate(broker: Broker) -> update.UpdateGate:
    return update.UpdateGate(
        broker.replication.write_executor,
        broker.replication.position,
        _get_named_updates(broker),
        broker.engine.scheduler.mistake_checker,
    )


def _get_named_updates(broker: Broker) -> NamedUpdates:
    return next(part.named_updates for part in broker.applier.parts if isinstance(part, NamedUpdatesPart))


def _get_alarm_counter(broker: Broker) -> alarm_rules.AlarmCounter:
    return next(part.count_alarms for part in broker.applier.parts if isinstance(part, AutomationPart))


def _add_replication_routes(broker: Broker, router: Router, digests: DigestReader | None) -> None:
    config, replication = broker.config, broker.replication
    base = config.paths.journal
    wrappers = broker.gate_wrappers
    if digests is not None and (config.has_own_journal or config.journal.kafka):
        histories = next(part for part in broker.applier.parts if isinstance(part, HistoriesPart))
        write_gate = ForwardedWriteGate(broker.engine.scheduler, digests, histories.check_forwarded_edit)
        gate = wrappers.add_tracing(wrappers.wrap_peer_gate(write_gate))
        router.add_route(base + WRITE_SUBPATH, gate, peer_gate.METHODS, Scope.ADMIN)
        gate = wrappers.wrap_peer_gate(proof_gate.ForwardedProofGate(broker.context))
        router.add_route(base + PROOF_SUBPATH, gate, peer_gate.METHODS, Scope.ADMIN)
        gate = wrappers.wrap_write_gate(peer_gate.UnknownPathGate())
        router.add_route(base, gate, peer_gate.METHODS, Scope.ADMIN, with_subpaths=True)
    if replication.journal_gate is not None:
        for path in (base, f"{base}/snapshot"):
            router.add_route(path, replication.journal_gate, journal_feed.METHODS, Scope.ADMIN)
    if broker.access_control.passwords is not None:
        from triplewire.broker.replication import passwords  # only a broker with logins loads their libraries

        password_gate = passwords.PasswordCheckGate(broker.access_control.passwords)
        router.add_route(f"{base}{passwords.SUBPATH}", password_gate, passwords.METHODS, Scope.ADMIN)
    if replication.cluster is not None:
        replication.cluster.add_routes(router)


def _add_explain_routes(broker: Broker, router: Router) -> None:
    config = broker.config
    engine = broker.engine
    analyze_query = choose_query_analyzer(config, engine.store)
    explainer = QueryExplainer(
        lambda: broker.config, engine.scheduler, analyze_query, engine.subscriptions.find_background_reason
    )
    router.add_route(explain.EXPLAIN_URL_PATH, explain.ExplainGate(explainer.explain), explain.METHODS, Scope.SUBSCRIBE)
    patterns_gate = explain.TextExplanationGate(query.read_query, lambda text: explain_patterns(broker.config, text))
    router.add_route(
        explain.PATTERNS_URL_PATH, patterns_gate, explain.METHODS, Scope.QUERY, also_admits=Caller.ANONYMOUS
    )
    removals_gate = explain.TextExplanationGate(update.read_update, lambda text: explain_removals(broker.config, text))
    router.add_route(explain.REMOVALS_URL_PATH, removals_gate, update.METHODS, Scope.UPDATE)
    router.add_route(PROOF_URL_PATH, proof_gate.ProofGate(broker.context), proof_gate.METHODS, Scope.QUERY)


def _create_pages(broker: Broker) -> LazyApplication:
    pages = LazyApplication(partial(_create_web_application, broker))

    def discard_if_outdated(changes: SectionChanges) -> None:
        if changes.affect("validation", "alarms"):  # the page has a view for each
            pages.discard()

    broker.applier.add_listener(discard_if_outdated)
    return pages


def _create_web_application(broker: Broker) -> AsgiApplication:
    """Create the FastAPI application.

    This happens at its first request, because it would double the startup time.
    """
    from triplewire.gates.web.app import create_application, create_monitoring_routes

    operations = create_monitoring_routes(broker.operations_monitor, broker.engine.subscriptions.count_for_subscriber)
    return create_application(
        broker.config.paths,
        broker.status.health,
        broker.status.create_metrics(),
        units=partial(broker.engine.subscriptions.describe_largest_query_groups, _MAX_QUERIES_IN_WEB_INTERFACE),
        streams=broker.streams.get_stream_port_url_origin,
        count_alarms=_get_alarm_counter(broker),
        session_path=broker.access_control.session_path,
        validates=bool(broker.config.validation.shapes),
        has_alarms=any(alarm.is_enabled for alarm in broker.config.alarms.values()),
        describes_dataset=broker.config.dataset != DatasetConfig(),
        map_config=broker.config.map,
        has_own_streams=any(
            stream.kind != "none" and stream != Config().streams.get(name)
            for name, stream in broker.config.streams.items()
        ),
        routers=(
            *broker.access_control.oauth_routes,
            broker.streams.create_routes(),
            operations,
            *_create_reload_routes(broker),
            *(routes for part in broker.applier.parts for routes in part.create_admin_routes()),
        ),
    )


def _create_reload_routes(broker: Broker) -> list[APIRouter]:
    if broker.reloader is None:
        return []
    from triplewire.gates.web.reload import create_reload_routes

    if not broker.config.security.enabled:
        return [create_reload_routes(broker.reloader.reload, None)]
    from triplewire.gates.oauth.endpoints import has_owner_key

    server = broker.access_control.authorization_server
    return [
        create_reload_routes(
            broker.reloader.reload, lambda request: server is not None and has_owner_key(request, server)
        )
    ]
