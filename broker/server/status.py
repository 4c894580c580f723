"""A broker's reports to its operators: health, problems, metrics, and the banner that it prints at its start."""

from __future__ import annotations

import re
import time
from typing import TYPE_CHECKING, Any, Protocol

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.runtime.clock import ClockJumpDetector
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.health import HealthMonitor, check_file_descriptors
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.journal_feed import JournalReplicationGate
from triplewire.gates.origins import describe_exposure_to_web_pages

from .ports import ListeningAddresses
from .streams import BrokerEventStreams

if TYPE_CHECKING:
    from triplewire.broker.automation.automation import Automation
    from triplewire.broker.remote_store.store import EndpointStore
    from triplewire.broker.replication.follower import Follower
    from triplewire.broker.replication.replica import KafkaReplica
    from triplewire.gates.web.metrics import BrokerMetrics

    from .cluster import KafkaCluster
    from .histories import BrokerHistories

_MAX_STREAMS_IN_BANNER = 8
_URL_CREDENTIALS_PATTERN = re.compile(r"//[^/?#]*@")
# A follower that lags further behind its leader is reported as a problem.
_MAX_HEALTHY_REPLICATION_LAG_S = 5.0


class BrokerParts(Protocol):
    """The parts of a broker whose state `BrokerStatus` reports."""

    config: Config
    store: EmbeddedStore | EndpointStore
    scheduler: Scheduler
    subscriptions: SubscriptionRegistry
    streams: BrokerEventStreams
    connectors: Connectors
    automation: Automation | None
    histories: BrokerHistories | None
    journal_replication_gate: JournalReplicationGate | None
    follower: Follower | KafkaReplica | None
    cluster: KafkaCluster | None


class BrokerStatus:
    """The collector of health information and metrics from the parts of a broker."""

    def __init__(self, broker: BrokerParts) -> None:
        self._broker = broker
        self._started_at = time.time()
        self._clock_jump_detector = ClockJumpDetector()
        self.health_monitor = HealthMonitor(self._find_component_problems)

    def health(self) -> dict[str, Any]:
        """Return the status and counters of the broker, for /health."""
        broker = self._broker
        scheduler = broker.scheduler
        statistics = broker.scheduler.statistics
        health: dict[str, Any] = {
            **self.health_monitor.report(),
            "uptime_s": round(time.time() - self._started_at, 1),
            "subscriptions": len(broker.subscriptions) - scheduler.lost_connections.subscription_count,
            "away": scheduler.lost_connections.subscription_count,
            "units": broker.subscriptions.query_group_count,
            "kinds": broker.subscriptions.count_by_strategy_and_query_form(),
            "sockets": scheduler.subscriber_count,
            "waiting": scheduler.pending_request_count,
            "queue_size": broker.config.scheduler.queue_size,
            "reading": scheduler.pending_query_count,
            "busy_s": round(scheduler.current_request_seconds(), 3),
            "updates": statistics.update_count,
            "queries": statistics.query_count,
            "subscribes": statistics.subscribe_count,
            "notifications": statistics.notification_count,
            "refused": statistics.refused_request_count,
            "failed": statistics.failed_request_count,
        }
        health |= broker.store.health() | broker.connectors.health()
        if broker.automation is not None:
            health |= broker.automation.health()
        if broker.histories is not None:
            health |= broker.histories.recorder.health()
        if broker.journal_replication_gate is not None and "journal" in health:
            health["journal"]["followers"] = broker.journal_replication_gate.follower_count
            health["journal"]["followers_behind"] = broker.journal_replication_gate.max_follower_lag_records
        if broker.follower is not None:
            health["following"] = broker.follower.health()
        health["streams"] = broker.streams.health()
        if (relay_health := broker.streams.relay_health()) is not None:
            health["relay"] = relay_health
        return health

    def create_metrics(self) -> BrokerMetrics:
        """Create the Prometheus metrics: the counters of `health`, and histograms of durations."""
        from triplewire.gates.web.metrics import BrokerMetrics

        scheduler = self._broker.scheduler
        return BrokerMetrics(
            self.health,
            (
                scheduler.queue_wait_histogram,
                scheduler.work_duration_histogram,
                scheduler.update_latency_histogram,
                *metrics.ALL_METRICS,
            ),
        )

    def _find_component_problems(self) -> dict[str, str]:
        """Return an error description for each component of the broker that is failing now, by component name."""
        broker = self._broker
        scheduler = broker.scheduler
        timeout_s = broker.config.scheduler.timeout_s
        problems = {
            "clock": self._clock_jump_detector.describe_jump(),
            "files": check_file_descriptors(),
            "streams": broker.streams.describe_first_stream_error(),
        }
        if isinstance(broker.store, EmbeddedStore):
            problems |= broker.store.dataset.health_problems()
            problems["queries"] = (
                broker.store.reader_pool.last_start_error if broker.store.reader_pool is not None else ""
            )
        else:
            problems["endpoint"] = broker.store.last_error
        if scheduler.current_request_seconds() > timeout_s:
            problems["core"] = f"one request has occupied the core for {scheduler.current_request_seconds():.0f} s"
        elif scheduler.write_queue_stalled_seconds() > timeout_s:
            problems["core"] = f"nothing has been answered for {scheduler.write_queue_stalled_seconds():.0f} s"
        if (
            broker.follower is not None
            and (lag_s := broker.follower.replication_state.lag_s) > _MAX_HEALTHY_REPLICATION_LAG_S
        ):
            problems["leader"] = f"the local data is {lag_s:.0f} s old: {broker.follower.last_error}"
        if (relay_health := broker.streams.relay_health()) is not None:
            problems["trackers"] = relay_health["tracker_trouble"]
        if broker.cluster is not None:
            problems |= broker.cluster.health_problems()
        problems |= broker.connectors.describe_failing_connectors()
        if broker.automation is not None:
            problems |= broker.automation.health_problems()
        if broker.histories is not None:
            problems |= broker.histories.recorder.health_problems()
        return {part: reason for part, reason in problems.items() if reason}


def format_startup_banner(config: Config, addresses: ListeningAddresses) -> list[str]:
    """Return the lines to print at the start: one for each URL, one for the location of the data, then `ready`."""
    paths = config.paths
    http = addresses.http
    lines = [
        f"page       http://{http}/",
        f"sparql     http://{http}{paths.sparql}   ({paths.query}, {paths.update}, {paths.graph_store})",
        f"subscribe  ws://{addresses.websocket}{paths.subscribe}   (events at http://{http}{paths.subscribe})",
    ]
    if addresses.https:
        lines.append(f"tls        https://{addresses.https}/ and wss://{addresses.wss}{paths.subscribe}")
    names = [name for name, stream in config.streams.items() if stream.kind != "none"]
    if len(names) > _MAX_STREAMS_IN_BANNER:
        names[_MAX_STREAMS_IN_BANNER:] = [f"and {len(names) - _MAX_STREAMS_IN_BANNER} more"]
    tls_suffix = f" and https://{addresses.stream_tls}/" if addresses.stream_tls else ""
    lines.append(f"streams    http://{addresses.stream}/{tls_suffix}   ({', '.join(names) or 'there are none'})")
    if addresses.links:
        lines.append(f"links      {addresses.links}   (trackers: {', '.join(config.relay.trackers)})")
    lines.append(f"data       {_describe_data_location(config)}")
    if not config.security.enabled:
        url_option = "" if http.endswith(":8000") else f" --url http://{http}"
        lines.append(f"try        triplewire subscribe{url_option} 'SELECT * {{ ?s ?p ?o }}'")
    if warning := describe_exposure_to_web_pages(config):
        lines.append(f"warning    {warning}")
    return [*lines, "ready"]


def _describe_data_location(config: Config) -> str:
    if config.store.query_endpoint:
        return f"at {_URL_CREDENTIALS_PATTERN.sub('//', config.store.query_endpoint)}"
    if config.follow.url:
        return f"at {config.follow.url}, which this broker follows"
    if config.journal.kafka:
        return f"in the topic {config.journal.topic} at {config.journal.kafka}, shared with other brokers"
    if config.store.data:
        return f"in the directory {config.store.data}" + (", queried on disk" if config.store.engine == "disk" else "")
    return "in memory only, and lost when the broker stops (use --data DIR to persist it)"
