"""Every setting: frozen dataclasses, one a section, and how they are read.

Defaults < configuration file < environment (`TRIPLEWIRE_SCHEDULER__QUEUE_SIZE`) < command line (`--set
scheduler.queue_size=10`, `--set streams.events.window_s=0.5`).  SEPA's engine.jpar and endpoint.jpar stand between the defaults and the file.  An unknown
key is refused by its path.  `conf/broker.toml` shows each setting with its default; a test holds the two together.
Units are in the names (`_s` seconds, `_bytes` bytes); each part of the broker is given its own section only.
A field's type has its bounds or choices (schema.py), and is read at run time.
"""

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any

from .checks import check
from .connectors import InputConfig, OutputConfig, ServerLogin
from .jpar import endpoint_settings, engine_settings
from .overlay import RelayConfig, TrackerConfig
from .schema import Count, HttpUrl, UrlPath, between, one_of
from .schema import build as build  # streams that are added at run time are read by it
from .sources import from_environment, from_file, from_override, merged


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpConfig:
    """The HTTP port: SPARQL, Graph Store, server-sent events, WebSocket at the subscribe path, the page."""

    host: str = "127.0.0.1"
    port: int = 8000
    keep_alive_s: float = 60.0
    header_timeout_s: float = 30.0
    body_timeout_s: float = 60.0
    gzip_bytes: int = 4096
    event_ping_s: float = 15.0
    trusted_proxies: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class WebSocketConfig:
    """The WebSocket port, and the WebSocket side of the HTTP port."""

    host: str = "127.0.0.1"
    port: int = 9000
    ping_interval_s: float = 30.0
    ping_timeout_s: float = 120.0
    open_timeout_s: float = 10.0
    close_timeout_s: float = 5.0
    compression: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsConfig:
    """HTTPS and WSS, on ports of their own, once a certificate is given; read again on SIGHUP."""

    certificate: str = ""
    key: str = ""
    host: str = "127.0.0.1"
    https_port: int = 8443
    wss_port: int = 9443
    stream_port: int = 8444
    handshake_s: float = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class SecurityConfig:
    """Who may do what: registration, tokens (RFC 6749), an identity provider of one's own, permissions."""

    enabled: bool = False
    open_to_network: bool = False
    tokens_without_tls: bool = False
    directory: str = ""
    permissions: str = ""
    issuer: str = ""
    audience: str = "triplewire"
    registration: Annotated[str, one_of("listed", "pattern", "open", "closed")] = "listed"
    identity_pattern: str = ""
    reregistration: bool = False
    test_identity: bool = False
    clients: int = 100_000
    algorithm: Annotated[str, one_of("RS256", "ES256")] = "RS256"
    key_s: float = 90 * 24 * 3600.0
    token_s: float = 3600.0
    token_while_valid: Annotated[str, one_of("new", "same", "refuse")] = "new"  # noqa: S105 - no password
    renew_s: float = 60.0
    stranger_s: float = 30.0
    tokens_known: int = 10_000
    attempts_per_minute: int = 60
    secret_kib: int = 19_456
    secret_rounds: int = 2
    provider: str = ""
    provider_jwks: str = ""
    provider_ca: str = ""
    provider_audience: str = ""
    provider_algorithms: tuple[str, ...] = ("RS256", "ES256")
    provider_client_claim: str = ""
    provider_groups_claim: str = "groups"
    provider_leeway_s: float = 10.0
    provider_cache_s: float = 300.0
    provider_timeout_s: float = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class PathsConfig:
    """Where things are; an alias of each under /secure is always there."""

    query: UrlPath = "/query"
    update: UrlPath = "/update"
    sparql: UrlPath = "/sparql"
    graph_store: UrlPath = "/rdf-graph-store"
    subscribe: UrlPath = "/subscribe"
    journal: UrlPath = "/journal"
    register: UrlPath = "/oauth/register"
    token: UrlPath = "/oauth/token"  # noqa: S105 - no password
    revoke: UrlPath = "/oauth/revoke"
    keys: UrlPath = "/oauth/jwks"
    clients: UrlPath = "/oauth/clients"


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreConfig:
    """The dataset: in memory, kept by a journal under `data`, or behind a remote SPARQL 1.1 endpoint."""

    data: str = ""
    engine: Annotated[str, one_of("memory", "disk")] = "memory"
    flush_s: float = 30.0
    query_endpoint: str = ""
    update_endpoint: str = ""
    endpoint_timeout_s: float = 30.0
    endpoint_connections: int = 16
    endpoint_credentials: str = ""
    endpoint_default_graph: str = ""
    query_method: Annotated[str, one_of("GET", "POST", "URL_ENCODED_POST")] = "POST"
    update_method: Annotated[str, one_of("POST", "URL_ENCODED_POST")] = "POST"
    endpoint_routing: bool = True
    endpoint_graphs_apart: bool = False
    endpoint_evaluations: int = 4
    endpoint_solutions: int = 1000
    endpoint_unsettled: int = 10_000


@dataclass(frozen=True, slots=True, kw_only=True)
class JournalConfig(ServerLogin):
    """How safe, how large and how old; sizes and ages are of files that a snapshot has made dispensable.

    `fsync` says when what was appended is made safe from a loss of power: before each answer ("always"), every
    `fsync_s` ("interval"), or when the system likes ("never").  The death of the process loses nothing in any case.

    With `kafka`, brokers share the journal as a topic there, and reach each other at their `url`.
    """

    fsync: Annotated[str, one_of("always", "interval", "never")] = "interval"
    fsync_s: float = 1.0
    segment_bytes: Count = 64 * 1024 * 1024
    keep_bytes: int = 1024 * 1024 * 1024
    keep_s: float = 7 * 24 * 3600.0
    snapshot_bytes: Count = 96 * 1024 * 1024
    snapshots_kept: Count = 2
    followers: int = 16
    beat_s: float = 1.0
    kafka: str = ""
    topic: str = "triplewire"
    url: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class FollowConfig:
    """Another broker whose dataset this one follows; `updates` are forwarded to it, or refused."""

    url: str = ""
    identity: str = ""
    credentials: str = ""
    ca: str = ""
    updates: Annotated[str, one_of("forward", "refuse")] = "forward"
    record_bytes: int = 1024 * 1024 * 1024
    waiting: Count = 256
    silence_s: float = 15.0
    timeout_s: float = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class IdempotencyConfig:
    """Limits on the age and the number of the idempotency keys that the broker remembers."""

    keep_s: float = 24 * 3600.0
    keys: Count = 100_000


@dataclass(frozen=True, slots=True, kw_only=True)
class SparqlConfig:
    """How SPARQL texts are read."""

    base_iri: str = "http://localhost/"
    prefixes: dict[str, str] = field(
        default_factory=lambda: {
            "rdf": "http://www.w3.org/1999/02/22-rdf-syntax-ns#",
            "rdfs": "http://www.w3.org/2000/01/rdf-schema#",
            "owl": "http://www.w3.org/2002/07/owl#",
            "xsd": "http://www.w3.org/2001/XMLSchema#",
        }
    )
    union_default_graph: bool = False
    service_hosts: tuple[str, ...] = ()
    load_hosts: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class SchedulerConfig:
    """The FIFO in front of the core, and what answers queries beside it."""

    queue_size: Count = 1000
    timeout_s: float = 60.0
    bulk_wait_s: float = 5.0
    readers: Count = 4
    reader_queue_size: int = 1000
    reader_isolation: Annotated[str, one_of("process", "thread")] = "process"
    reader_idle_s: float = 30.0
    reader_pending_quads: int = 50_000
    evaluation_s: float = 0.05
    evaluators: int = 2
    revisit_s: float = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class LimitsConfig:
    """What one request, connection or the whole broker may use."""

    body_bytes: int = 64 * 1024 * 1024
    bodies_bytes: int = 512 * 1024 * 1024
    message_bytes: int = 4 * 1024 * 1024
    query_chars: int = 1024 * 1024
    nesting: Count = 200
    operators: int = 1000
    joins: Count = 64
    query_s: float = 60.0
    update_s: float = 30.0
    query_bytes: int = 1024 * 1024 * 1024
    answer_bytes: int = 1024 * 1024 * 1024
    answer_rows: int = 10_000_000
    subscription_bytes: int = 256 * 1024 * 1024
    sockets: Count = 10_000
    subscriptions: int = 1_000_000
    subscriptions_per_socket: int = 10_000
    outbox_messages: Count = 1000
    outbox_bytes: int = 8 * 1024 * 1024
    outbox_composed_bytes: int = 64 * 1024 * 1024
    resume_s: float = 30.0
    resume_messages: int = 1000
    resume_rows: int = 10_000
    resumable: int = 10_000
    send_s: float = 60.0
    client_requests_s: float = 2000.0
    client_burst: int = 4000
    client_queries: int = 32
    client_subscriptions: int = 100_000
    client_sockets: int = 2000
    client_bytes_s: float = 0.0
    address_requests_s: float = 0.0
    address_burst: int = 0
    address_queries: int = 0
    address_subscriptions: int = 0
    address_sockets: int = 0
    address_bytes_s: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamGateConfig:
    """The stream port: connections of all streams together.  The streams themselves are `StreamConfig`s."""

    host: str = "127.0.0.1"
    port: int = 8001
    url: HttpUrl = ""
    workers: int = 0
    keep_alive_s: float = 60.0
    header_timeout_s: float = 30.0
    body_timeout_s: float = 60.0
    body_bytes: int = 16 * 1024 * 1024
    item_bytes: Count = 4 * 1024 * 1024
    consumers: Count = 100_000
    unread_bytes: Count = 1024 * 1024
    unread: Annotated[str, one_of("skip", "close")] = "skip"
    poll_s: float = 43_200.0
    heartbeat_s: float = 300.0
    selections: int = 1000
    streams: int = 1000


_KEPT = 2_048
_KEPT_OVERLAY = 32_768


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamConfig:
    """One stream: what it is made of, how long its items wait to leave together, and what is kept of them.

    `kind` says which of the other settings mean something: `query`, `jsap`, `id`, `bindings` and the two lists of
    graphs to a subscription; `of` to a join and a filter; `only` and `python` to a filter; `url` and what follows it
    to a relay; `overlay` to what is published; `store_graph` to all.  With `keep`, blank nodes get IRIs in the store
    (RDF 1.1 Concepts, 3.5), so that what waited for it at a crash can be stored at the next start; without, that is lost.
    `kept_items` is what `history_items` comes to.
    """

    kind: Annotated[str, one_of("publish", "none", "subscription", "join", "filter", "relay")] = "publish"
    title: str = ""
    overlay: bool = False
    source_id: str = ""
    window_s: float = 0.0
    window_most_s: float = 1.0
    history_items: int = 0
    history_bytes: Count = 16 * 1024 * 1024
    history_s: float = 0.0
    keep: bool = False
    level: Annotated[int, between(1, 9)] = 6  # of zlib
    store_graph: str = ""
    query: str = ""
    jsap: str = ""
    id: str = ""
    bindings: dict[str, str] = field(default_factory=dict)
    default_graphs: tuple[str, ...] = ()
    named_graphs: tuple[str, ...] = ()
    of: tuple[str, ...] = ()
    only: tuple[str, ...] = ()
    python: str = ""
    url: str = ""
    login: str = ""
    identity: str = ""
    credentials: str = ""
    ca: str = ""

    @property
    def kept_items(self) -> int:
        """How many items are kept: in streams with `overlay` for who comes back to another relay, some seconds earlier."""
        return self.history_items or (_KEPT_OVERLAY if self.overlay else _KEPT)


@dataclass(frozen=True, slots=True, kw_only=True)
class LogConfig:
    """What the broker says on standard error."""

    level: Annotated[str, one_of("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")] = "INFO"
    format: Annotated[str, one_of("text", "json")] = "text"


@dataclass(frozen=True, slots=True, kw_only=True)
class TracingConfig:
    """Where spans of writes go (OpenTelemetry); nowhere, and at no cost, without an `endpoint`."""

    endpoint: HttpUrl = ""
    sample: Annotated[float, between(0, 1)] = 1.0
    service: str = "triplewire"
    spans: Count = 100
    waiting: Count = 4096
    interval_s: float = 2.0
    timeout_s: float = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """All settings."""

    http: HttpConfig = field(default_factory=HttpConfig)
    websocket: WebSocketConfig = field(default_factory=WebSocketConfig)
    tls: TlsConfig = field(default_factory=TlsConfig)
    security: SecurityConfig = field(default_factory=SecurityConfig)
    paths: PathsConfig = field(default_factory=PathsConfig)
    store: StoreConfig = field(default_factory=StoreConfig)
    journal: JournalConfig = field(default_factory=JournalConfig)
    follow: FollowConfig = field(default_factory=FollowConfig)
    idempotency: IdempotencyConfig = field(default_factory=IdempotencyConfig)
    sparql: SparqlConfig = field(default_factory=SparqlConfig)
    scheduler: SchedulerConfig = field(default_factory=SchedulerConfig)
    limits: LimitsConfig = field(default_factory=LimitsConfig)
    stream: StreamGateConfig = field(default_factory=StreamGateConfig)
    streams: dict[str, StreamConfig] = field(default_factory=lambda: {"events": StreamConfig()})
    outputs: dict[str, OutputConfig] = field(default_factory=lambda: {"changes": OutputConfig()})
    inputs: dict[str, InputConfig] = field(default_factory=lambda: {"updates": InputConfig()})
    tracker: TrackerConfig = field(default_factory=TrackerConfig)
    relay: RelayConfig = field(default_factory=RelayConfig)
    log: LogConfig = field(default_factory=LogConfig)
    tracing: TracingConfig = field(default_factory=TracingConfig)


def load(
    path: Path | None = None,
    *,
    environment: Mapping[str, str] | None = None,
    overrides: Iterable[str] = (),
    engine_jpar: Path | None = None,
    endpoint_jpar: Path | None = None,
) -> Config:
    """The settings; `overrides` are `section.key=value`.

    Raises:
        ConfigError: a file can't be read, a key is unknown, a value is of the wrong kind or out of range.
    """
    layers: list[Mapping[str, Any]] = []
    if engine_jpar is not None:
        layers.append(engine_settings(engine_jpar))
    if endpoint_jpar is not None:
        layers.append(endpoint_settings(endpoint_jpar))
    if path is not None:
        layers.append(from_file(path))
    layers.append(from_environment(os.environ if environment is None else environment))
    layers.extend(from_override(override) for override in overrides)
    config = build(Config, merged(layers, Config()))
    check(config)
    return config
