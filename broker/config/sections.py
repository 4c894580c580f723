"""The sections of the settings. `conf/broker.toml` documents each setting."""

from dataclasses import dataclass, field
from typing import Annotated

from triplewire.broker.values.namespaces import STANDARD_PREFIXES

from .automation import AlarmConfig, InferenceConfig, RetentionConfig, TriggerConfig
from .connectors import ConnectorsConfig, InputConfig, OutputConfig, ServerLogin
from .file_names import FileName, SecretFileName
from .history import HistoryConfig
from .map_background import MapConfig
from .named_updates import NamedUpdateConfig
from .overlay import RelayConfig, TrackerConfig
from .schema import HttpUrl, Port, PositiveInt, UrlPath, between, one_of
from .summaries import SummaryConfig
from .validation import ValidationConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpConfig:
    """Settings of the HTTP port, which serves SPARQL, the Graph Store, subscriptions and the web interface."""

    host: str = "127.0.0.1"
    port: Port = 8000
    keep_alive_s: float = 60.0
    header_timeout_s: float = 30.0
    body_timeout_s: float = 60.0
    gzip_bytes: int = 4096
    event_ping_s: float = 15.0
    trusted_proxies: tuple[str, ...] = ()
    allowed_origins: tuple[str, ...] = ("auto",)


@dataclass(frozen=True, slots=True, kw_only=True)
class WebSocketConfig:
    """Settings of WebSocket connections, on their own port and on the HTTP port."""

    host: str = "127.0.0.1"
    port: Port = 9000
    ping_interval_s: float = 30.0
    ping_timeout_s: float = 120.0
    open_timeout_s: float = 10.0
    close_timeout_s: float = 5.0
    compression: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsConfig:
    """Settings of the TLS ports, which open if a certificate is given. SIGHUP reloads the certificate."""

    certificate: FileName = ""
    key: SecretFileName = ""
    host: str = "127.0.0.1"
    https_port: Port = 8443
    wss_port: Port = 9443
    stream_port: Port = 8444
    handshake_s: float = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class SecurityConfig:
    """Settings for client registration, tokens (RFC 6749), an external identity provider and permissions."""

    enabled: bool = False
    open_to_network: bool = False
    tokens_without_tls: bool = False
    directory: str = ""
    cluster_key: SecretFileName = ""
    permissions: FileName = ""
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
    unauthenticated_timeout_s: float = 30.0
    token_cache_size: int = 10_000
    attempts_per_minute: int = 60
    java_challenge: Annotated[str, one_of("basic", "bearer")] = "basic"
    secret_kib: int = 19_456
    secret_rounds: int = 2
    provider: str = ""
    provider_kind: Annotated[str, one_of("", "external", "broker")] = ""
    provider_jwks: str = ""
    provider_ca: FileName = ""
    provider_audience: str = ""
    provider_algorithms: tuple[str, ...] = ("RS256", "ES256")
    provider_client_claim: str = ""
    provider_groups_claim: str = "groups"
    provider_leeway_s: float = 10.0
    provider_cache_s: float = 300.0
    provider_timeout_s: float = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class PathsConfig:
    """The URL paths of the endpoints. Each is also served under /secure."""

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
    """Settings of the store: in memory, persistent in the directory `data`, or a remote SPARQL 1.1 endpoint."""

    data: str = ""
    engine: Annotated[str, one_of("auto", "memory", "disk")] = "auto"
    flush_s: float = 30.0
    history_directory: str = ""
    min_free_bytes: int = 1024 * 1024 * 1024
    confirmed_date: str = ""
    query_endpoint: str = ""
    update_endpoint: str = ""
    refresh_s: float = 60.0
    endpoint_probe_s: float = 1.0
    endpoint_burst_s: float = 0.5
    endpoint_timeout_s: float = 30.0
    endpoint_connections: int = 16
    endpoint_credentials: SecretFileName = ""
    endpoint_default_graph: str = ""
    query_method: Annotated[str, one_of("GET", "POST", "URL_ENCODED_POST")] = "POST"
    update_method: Annotated[str, one_of("POST", "URL_ENCODED_POST")] = "POST"
    endpoint_routing: bool = True
    endpoint_separate_graphs: bool = False
    endpoint_evaluations: int = 4
    endpoint_solutions: int = 1000
    endpoint_recheck_patterns: int = 10_000


@dataclass(frozen=True, slots=True, kw_only=True)
class JournalConfig(ServerLogin):
    """Settings for the durability and retention of the journal, the log of all changes to the dataset.

    Retention applies only to files that a snapshot covers.

    `fsync` says when appended records become safe from a power loss: before each response ("always"), every `fsync_s`
    ("interval"), or when the operating system decides ("never"). A crash of the process loses nothing in any mode.

    With `kafka`, several brokers share the journal as a Kafka topic, and reach each other at their `url`.
    """

    fsync: Annotated[str, one_of("always", "interval", "never")] = "always"
    fsync_s: float = 1.0
    segment_bytes: PositiveInt = 64 * 1024 * 1024
    keep_bytes: int = 1024 * 1024 * 1024
    keep_s: float = 7 * 24 * 3600.0
    snapshot_bytes: PositiveInt = 96 * 1024 * 1024
    snapshots_kept: PositiveInt = 2
    followers: int = 16
    heartbeat_s: float = 1.0
    kafka: str = ""
    topic: str = "triplewire"
    url: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class FollowConfig:
    """Settings for replicating a leader's dataset. `updates` says whether updates are forwarded to it or refused."""

    url: str = ""
    identity: str = ""
    credentials: SecretFileName = ""
    ca: FileName = ""
    updates: Annotated[str, one_of("forward", "refuse")] = "forward"
    record_bytes: int = 1024 * 1024 * 1024
    waiting: PositiveInt = 256
    silence_s: float = 15.0
    timeout_s: float = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class IdempotencyConfig:
    """Limits on the age and the number of the idempotency keys that the broker remembers."""

    keep_s: float = 24 * 3600.0
    keys: PositiveInt = 100_000


@dataclass(frozen=True, slots=True, kw_only=True)
class SparqlConfig:
    """Settings that affect how SPARQL is interpreted, and which hosts SERVICE and LOAD may contact."""

    base_iri: str = "http://localhost/"
    prefixes: dict[str, str] = field(default_factory=STANDARD_PREFIXES.copy)
    union_default_graph: bool = False
    service_hosts: tuple[str, ...] = ()
    load_hosts: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class DatasetConfig:
    """The texts that present the dataset on the page and in the service description."""

    title: str = ""
    description: str = ""
    license: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class SchedulerConfig:
    """Settings of the scheduler's queues, the reader processes and background evaluation."""

    queue_size: PositiveInt = 1000
    timeout_s: float = 60.0
    bulk_wait_s: float = 5.0
    readers: PositiveInt = 4
    reader_queue_size: int = 1000
    reader_isolation: Annotated[str, one_of("process", "thread")] = "process"
    reader_idle_s: float = 30.0
    reader_pending_quads: int = 50_000
    evaluation_s: float = 0.05
    evaluators: int = 2
    reevaluation_interval_s: float = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class LimitsConfig:
    """Resource limits for one request, one connection, one client and the whole broker."""

    body_bytes: int = 64 * 1024 * 1024
    bodies_bytes: int = 512 * 1024 * 1024
    message_bytes: int = 4 * 1024 * 1024
    query_chars: int = 1024 * 1024
    nesting: PositiveInt = 200
    operators: int = 1000
    joins: PositiveInt = 64
    query_s: float = 60.0
    update_s: float = 30.0
    query_bytes: int = 1024 * 1024 * 1024
    result_bytes: int = 1024 * 1024 * 1024
    result_rows: int = 10_000_000
    subscription_bytes: int = 256 * 1024 * 1024
    state_rows: int = 5_000_000
    state_rows_per_query: int = 1_000_000
    sockets: PositiveInt = 10_000
    subscriptions: int = 1_000_000
    subscriptions_per_socket: int = 10_000
    send_queue_messages: PositiveInt = 1000
    send_queue_bytes: int = 8 * 1024 * 1024
    send_queue_coalesced_bytes: int = 64 * 1024 * 1024
    resume_s: float = 30.0
    resume_messages: int = 1000
    resume_rows: int = 10_000
    resumable: int = 10_000
    send_s: float = 60.0
    client_requests_per_s: float = 2000.0
    client_burst: int = 4000
    client_queries: int = 32
    client_subscriptions: int = 100_000
    client_sockets: int = 2000
    client_bytes_per_s: float = 0.0
    address_requests_per_s: float = 0.0
    address_burst: int = 0
    address_queries: int = 0
    address_subscriptions: int = 0
    address_sockets: int = 0
    address_bytes_per_s: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamGateConfig:
    """Settings of the port that serves event streams, common to all streams. Each also has a `StreamConfig`."""

    host: str = "127.0.0.1"
    port: Port = 8001
    url: HttpUrl = ""
    workers: int = 0
    keep_alive_s: float = 60.0
    header_timeout_s: float = 30.0
    body_timeout_s: float = 60.0
    body_bytes: int = 16 * 1024 * 1024
    item_bytes: PositiveInt = 4 * 1024 * 1024
    consumers: PositiveInt = 100_000
    unread_bytes: PositiveInt = 1024 * 1024
    unread: Annotated[str, one_of("skip", "close")] = "skip"
    poll_s: float = 43_200.0
    heartbeat_s: float = 300.0
    unindexed_filters: int = 1000
    streams: int = 1000


_DEFAULT_HISTORY_EVENTS = 2_048
_DEFAULT_OVERLAY_HISTORY_EVENTS = 32_768


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamConfig:
    """Settings of one stream: the source of its events, their batching, and its history.

    `kind` decides which other settings apply. A subscription uses `query`, `jsap`, `id`, `bindings` and the
    two lists of graphs. A join uses `of`. A filter uses `of`, `only` and `python`. A relay uses `url` and the
    settings after it. A published stream uses `overlay`, and every kind can use `store_graph`.

    With `keep`, blank nodes get IRIs in the store (RDF 1.1 Concepts, 3.5), so that events that were not yet
    stored at a crash can be stored at the next start. Without `keep`, those events are lost.
    """

    kind: Annotated[str, one_of("publish", "none", "subscription", "join", "filter", "relay")] = "publish"
    title: str = ""
    overlay: bool = False
    source_id: str = ""
    window_s: float = 0.0
    max_window_s: float = 1.0
    history_items: int = 0
    history_bytes: PositiveInt = 16 * 1024 * 1024
    history_s: float = 0.0
    keep: bool = False
    level: Annotated[int, between(1, 9)] = 6  # zlib's compression level
    store_graph: str = ""
    store_mode: Annotated[str, one_of("", "add", "copy")._replace(requirement_text='be "add" or "copy"')] = ""
    query: str = ""
    jsap: FileName = ""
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
    credentials: SecretFileName = ""
    ca: FileName = ""

    @property
    def max_history_events(self) -> int:
        """The maximum number of past events that the stream retains.

        The default is higher for a stream that relays replicate, because its consumers may switch to another relay.
        """
        return self.history_items or (_DEFAULT_OVERLAY_HISTORY_EVENTS if self.overlay else _DEFAULT_HISTORY_EVENTS)


@dataclass(frozen=True, slots=True, kw_only=True)
class LogConfig:
    """Settings of the log on standard error."""

    level: Annotated[str, one_of("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")] = "INFO"
    format: Annotated[str, one_of("text", "json")] = "text"


@dataclass(frozen=True, slots=True, kw_only=True)
class TracingConfig:
    """Settings for OpenTelemetry traces of updates. Without an `endpoint`, tracing is off and costs nothing."""

    endpoint: HttpUrl = ""
    sample: Annotated[float, between(0, 1)] = 1.0
    service: str = "triplewire"
    spans: PositiveInt = 100
    waiting: PositiveInt = 4096
    interval_s: float = 2.0
    timeout_s: float = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """All settings of a broker, relay or tracker.

    Named sections keep the order of the user's file, in which triggers run. So the examples of `conf/broker.toml` are
    not among the defaults. The stream `events` is, because it runs unless it is turned off.
    """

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
    connectors: ConnectorsConfig = field(default_factory=ConnectorsConfig)
    outputs: dict[str, OutputConfig] = field(default_factory=dict)
    inputs: dict[str, InputConfig] = field(default_factory=dict)
    updates: dict[str, NamedUpdateConfig] = field(default_factory=dict)
    inference: InferenceConfig = field(default_factory=InferenceConfig)
    validation: ValidationConfig = field(default_factory=ValidationConfig)
    alarms: dict[str, AlarmConfig] = field(default_factory=dict)
    triggers: dict[str, TriggerConfig] = field(default_factory=dict)
    retention: dict[str, RetentionConfig] = field(default_factory=dict)
    history: dict[str, HistoryConfig] = field(default_factory=dict)
    summaries: dict[str, SummaryConfig] = field(default_factory=dict)
    dataset: DatasetConfig = field(default_factory=DatasetConfig)
    map: MapConfig = field(default_factory=MapConfig)
    tracker: TrackerConfig = field(default_factory=TrackerConfig)
    relay: RelayConfig = field(default_factory=RelayConfig)
    log: LogConfig = field(default_factory=LogConfig)
    tracing: TracingConfig = field(default_factory=TracingConfig)

    @property
    def is_copy(self) -> bool:
        """Whether the dataset is the copy of a journal elsewhere: at a leader, or in Kafka."""
        return bool(self.follow.url or self.journal.kafka)

    @property
    def has_own_journal(self) -> bool:
        """Whether the journal is in `store.data`."""
        return bool(self.store.data) and not self.is_copy
