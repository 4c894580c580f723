"""The settings of relays and trackers."""

import re
from dataclasses import dataclass
from typing import Annotated

from .file_names import FileName, SecretFileName
from .schema import AT_LEAST_ONE, Port, PositiveInt, SettingConstraint, between, one_of, url_with_scheme

_NODE_NAME_CONSTRAINT = SettingConstraint(
    "be up to 64 letters, digits, '_', '-' and '.'",
    lambda name: bool(re.fullmatch(r"[A-Za-z0-9_.-]{0,64}", name)),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RelayConfig:
    """Settings of this process as a relay, a node of the peer-to-peer network (overlay) that replicates streams.

    They apply if `trackers` is set.

    The node replicates the streams that have `overlay`. `streams_at` and `links_at` are its public URLs, if
    they differ from the addresses that it listens on.
    """

    trackers: tuple[str, ...] = ()
    node: Annotated[str, _NODE_NAME_CONSTRAINT] = ""
    host: str = "127.0.0.1"
    port: Port = 8002
    links_at: Annotated[str, url_with_scheme("ws", "wss")] = ""
    streams_at: Annotated[str, url_with_scheme("http", "https")] = ""
    region: str = ""
    capacity: int = 10_000
    links: PositiveInt = 1_000
    on_demand: bool = False
    linger_s: float = 10.0
    batch_s: float = 0.005
    batch_bytes: PositiveInt = 64 * 1024
    kept_s: float = 60.0
    kept_bytes: int = 64 * 1024 * 1024
    backfill_s: float = 30.0
    link_bytes: PositiveInt = 8 * 1024 * 1024
    store_queue_batches: PositiveInt = 1_000
    consumer_heartbeat_s: float = 10.0
    ping_s: float = 2.0
    silent_s: float = 6.0
    dial_s: Annotated[float, SettingConstraint("be more than 0", lambda seconds: seconds > 0)] = 5.0
    gap_tries: int = 5
    chains: PositiveInt = 10_000
    gaps: PositiveInt = 10_000
    chain_idle_s: float = 600.0
    login: str = ""
    identity: str = ""
    credentials: SecretFileName = ""
    ca: FileName = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrackerConfig:
    """Settings of `triplewire tracker`, which decides how the relays of each stream are linked.

    `registry` is the HTTP URL of a broker that lists the registered streams in `registry_graph`. The settings
    after it are the tracker's credentials for that broker.
    """

    host: str = "127.0.0.1"
    port: Port = 8003
    data: str = ""
    # Two neighbors make a ring. A node sends every batch once per neighbor, hence the upper bound.
    degree: Annotated[int, between(2, 32)] = 4
    choice: Annotated[str, one_of("detour", "uniform")] = "detour"
    sampled: PositiveInt = 32
    same_region_ms: float = 0.1
    other_region_ms: float = 70.0
    heartbeat_s: float = 3.0
    silent_s: float = 8.0
    gone_s: float = 2.0
    collect_s: float = 4.0
    debounce_s: float = 0.1
    max_debounce_s: float = 1.0
    return_s: float = 35.0
    unlinked_s: float = 10.0
    relink_s: float = 60.0
    refusals: int = 16
    ticket_s: float = 300.0
    improve_s: float = 2.0
    improve_nodes: int = 256
    estimate_interval_s: float = 5.0
    estimate_sources: PositiveInt = 24
    hop_ms: float = 0.5
    nodes: PositiveInt = 10_000
    client_nodes: int = 100
    capacity: PositiveInt = 20_000
    streams: PositiveInt = 1_000
    client_streams: int = 250
    node_streams: PositiveInt = 250
    status_bytes: PositiveInt = 262_144
    statuses_per_s: Annotated[float, AT_LEAST_ONE] = 10.0
    rejoin_s: float = 5.0
    registry: str = ""
    registry_graph: str = "urn:triplewire:registry"
    unregistered: Annotated[str, one_of("open", "refuse")] = "open"
    login: str = ""
    identity: str = ""
    credentials: SecretFileName = ""
    ca: FileName = ""
