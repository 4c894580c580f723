"""A broker's reports to its operators: health, problems, metrics, and the banner that it prints at its start."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Protocol

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.runtime.clock import ClockJumpDetector
from triplewire.broker.runtime.file_guard import FileGuard
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.health import HealthMonitor, check_file_descriptors
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.journal_feed import JournalReplicationGate
from triplewire.gates.origins import describe_exposure_to_web_pages

from .access.credentials import ReloadableCredentials
from .clock_keeping import describe_held_deletions
from .ports import ListeningAddresses
from .settings.report import ReloadReport
from .streams.broker_streams import BrokerEventStreams

if TYPE_CHECKING:
    from triplewire.broker.automation.automation import Automation
    from triplewire.broker.remote_store.store import EndpointStore
    from triplewire.broker.replication.follower import Follower
    from triplewire.broker.replication.replica import KafkaReplica
    from triplewire.gates.web.metrics import BrokerMetrics

    from .cluster import KafkaCluster
    from .parts.histories import BrokerHistories

log = logging.getLogger("triplewire.broker.health")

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
    """The collector of health information and metrics from the parts of a broker.

    Attributes:
        credentials: The certificate and the permissions, once the server has loaded them.
        last_reload: The result of the last reload of the settings, if there was one.
    """

    def __init__(self, broker: BrokerParts) -> None:
        self.credentials = ReloadableCredentials(None, lambda: True)
        self.last_reload: ReloadReport | None = None
        self._broker = broker
        self._started_at = time.time()
        self._clock_jump_detector = ClockJumpDetector()
        self._monitoring_errors: dict[Callable[[], Mapping[str, Any]], str] = {}  # by the function that has failed
        self.file_guard = FileGuard()  # `serve_broker` replaces it with the one that has the files
        self.health_monitor = HealthMonitor(self._find_component_problems)

    def health(self) -> dict[str, Any]:
        """Return the status and counters of the broker, for /health. A part that cannot report is left out."""
        counters = self._merge_reports(
            self._report_engine,
            self._broker.store.health,
            lambda: self._broker.connectors.status().report,
            self.credentials.health,
            self._report_reload,
            self._report_deletions,
            self._report_automation,
            self._report_histories,
            self._report_replication,
            self._report_streams,
        )
        if (gate := self._broker.journal_replication_gate) is not None and "journal" in counters:
            counters["journal"] |= {"followers": gate.follower_count, "followers_behind": gate.max_follower_lag_records}
        automation = self._broker.automation
        if automation is not None and "validation" in counters:
            counters["validation"] |= self._merge_reports(automation.describe_constraints)
        return self.health_monitor.report() | counters

    def _merge_reports(self, *reporters: Callable[[], Mapping[str, Any]]) -> dict[str, Any]:
        """Merge the results of some functions. A function that raises becomes the problem `monitoring`."""
        merged: dict[str, Any] = {}
        for report in reporters:
            try:
                merged |= report()
            except Exception as error:
                if report not in self._monitoring_errors:
                    log.exception("a part of the broker cannot report its state")
                self._monitoring_errors[report] = f"a part of the broker cannot report its state: {error!r:.200}"
            else:
                self._monitoring_errors.pop(report, None)
        return merged

    def _report_engine(self) -> dict[str, Any]:
        broker = self._broker
        scheduler = broker.scheduler
        statistics = broker.scheduler.statistics
        return {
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

    def _report_reload(self) -> dict[str, Any]:
        return {} if self.last_reload is None else {"last_reload": self.last_reload.to_json()}

    def _report_deletions(self) -> dict[str, Any]:
        store = self._broker.store
        return {"deletions": store.dataset.deletion_clock.health()} if isinstance(store, EmbeddedStore) else {}

    def _report_automation(self) -> dict[str, Any]:
        return {} if self._broker.automation is None else self._broker.automation.health()

    def _report_histories(self) -> dict[str, Any]:
        return {} if self._broker.histories is None else self._broker.histories.recorder.health()

    def _report_replication(self) -> dict[str, Any]:
        return {} if self._broker.follower is None else {"following": self._broker.follower.health()}

    def _report_streams(self) -> dict[str, Any]:
        streams = self._broker.streams
        relay_health = streams.relay_health()
        return {"streams": streams.health()} | ({} if relay_health is None else {"relay": relay_health})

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
        finders: list[Callable[[], Mapping[str, str]]] = [
            self._find_system_problems,
            self._find_stream_problems,
            self._find_store_problems,
            self._find_core_problems,
            self._find_replication_problems,
            lambda: broker.connectors.status().problems,
            self.credentials.health_problems,
        ]
        if broker.automation is not None:
            finders.append(broker.automation.health_problems)
        if broker.histories is not None:
            finders.append(broker.histories.recorder.health_problems)
        problems = self._merge_reports(*finders)
        if isinstance(broker.store, EmbeddedStore) and (validator := broker.store.validator) is not None:
            problems["validation"] = "; ".join(filter(None, (problems.get("validation"), validator.describe_problem())))
        reload_problem = "" if self.last_reload is None else self.last_reload.describe_problem()
        problems["settings"] = "; ".join(filter(None, (reload_problem, problems.get("settings"))))
        problems["monitoring"] = next(iter(self._monitoring_errors.values()), "")
        return {part: reason for part, reason in problems.items() if reason}

    def _find_system_problems(self) -> dict[str, str]:
        return {
            "clock": self._clock_jump_detector.describe_jump(),
            "files": check_file_descriptors(),
            "storage": self.file_guard.describe_problem(),
        }

    def _find_stream_problems(self) -> dict[str, str]:
        streams = self._broker.streams
        relay_health = streams.relay_health()
        return {
            "streams": streams.describe_first_stream_error(),
            "trackers": "" if relay_health is None else relay_health["tracker_trouble"],
        }

    def _find_store_problems(self) -> dict[str, str]:
        store = self._broker.store
        if not isinstance(store, EmbeddedStore):
            return {"endpoint": store.last_error}
        reader_error = "" if store.reader_pool is None else store.reader_pool.last_start_error
        hold = describe_held_deletions(store.dataset.deletion_clock, self._broker.config)
        return store.dataset.health_problems() | {"queries": reader_error, "deletions": hold}

    def _find_core_problems(self) -> dict[str, str]:
        scheduler = self._broker.scheduler
        timeout_s = self._broker.config.scheduler.timeout_s
        if (busy_s := scheduler.current_request_seconds()) > timeout_s:
            return {"core": f"one request has occupied the core for {busy_s:.0f} s"}
        if (stalled_s := scheduler.write_queue_stalled_seconds()) > timeout_s:
            return {"core": f"nothing has been answered for {stalled_s:.0f} s"}
        return {}

    def _find_replication_problems(self) -> dict[str, str]:
        follower = self._broker.follower
        problems = {} if self._broker.cluster is None else self._broker.cluster.health_problems()
        if follower is not None and (lag_s := follower.replication_state.lag_s) > _MAX_HEALTHY_REPLICATION_LAG_S:
            problems["leader"] = f"the local data is {lag_s:.0f} s old: {follower.last_error}"
        return problems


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
