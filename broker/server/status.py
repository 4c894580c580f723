"""A broker's reports to its operators: health, problems and metrics."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config
from triplewire.broker.model.lifecycle import Status
from triplewire.broker.runtime.clock import ClockJumpDetector
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.health import HealthMonitor, check_file_descriptors

from .clock_keeping import describe_held_deletions
from .parts.part import PartContext
from .parts.table import ALL_COMPONENTS, PART_METRICS

if TYPE_CHECKING:
    from triplewire.gates.web.metrics import BrokerMetrics


log = logging.getLogger("triplewire.broker.health")


class BrokerStatus:
    """The collector of the `Status` of all components. It reports on the engine, the store and the system itself.

    `get_config` returns the settings in force.
    """

    def __init__(self, context: PartContext, get_config: Callable[[], Config]) -> None:
        self.health_monitor = HealthMonitor(self._find_problems)
        self._context = context
        self._engine = context.engine
        self._get_config = get_config
        self._started_at = time.time()
        self._clock_jump_detector = ClockJumpDetector()
        self._sources: list[Callable[[], Status]] = []
        self._monitoring_errors: dict[Callable[[], Status], str] = {}  # by the source that has failed

    def add_source(self, get_status: Callable[[], Status]) -> None:
        """Include a component. If two report under the same key, their entries are merged."""
        self._sources.append(get_status)

    def health(self) -> dict[str, Any]:
        """Return the status and counters of the broker, for /health. A source that cannot report is left out."""
        report: dict[str, Any] = {}
        for status in self._ask(self._report_engine, self._report_store, *self._sources):
            for key, value in status.report.items():
                report[key] = report[key] | value if key in report else value
        return self.health_monitor.report() | report

    def _find_problems(self) -> dict[str, str]:
        problems: dict[str, str] = {}
        own_sources = (self._find_system_problems, self._find_store_problems, self._find_core_problems)
        for status in self._ask(*own_sources, *self._sources):
            for component, reason in status.problems.items():
                problems[component] = "; ".join(filter(None, (problems.get(component), reason)))
        problems["monitoring"] = join_problems(self._monitoring_errors.values())
        return {component: reason for component, reason in problems.items() if reason}

    def _ask(self, *sources: Callable[[], Status]) -> list[Status]:
        """Call some sources. One that raises becomes the problem `monitoring`."""
        statuses = []
        for source in sources:
            try:
                statuses.append(source())
            except Exception as error:
                if source not in self._monitoring_errors:
                    log.exception("a part of the broker cannot report its state")
                self._monitoring_errors[source] = f"a part of the broker cannot report its state: {error!r:.200}"
            else:
                self._monitoring_errors.pop(source, None)
        return statuses

    def _report_engine(self) -> Status:
        scheduler, subscriptions = self._engine.scheduler, self._engine.subscriptions
        statistics = scheduler.statistics
        report = {
            "uptime_s": round(time.time() - self._started_at, 1),
            "subscriptions": len(subscriptions) - scheduler.lost_connections.subscription_count,
            "away": scheduler.lost_connections.subscription_count,
            "units": subscriptions.query_group_count,
            "kinds": subscriptions.count_by_strategy_and_query_form(),
            "sockets": scheduler.subscriber_count,
            "waiting": scheduler.pending_request_count,
            "queue_size": self._get_config().scheduler.queue_size,
            "reading": scheduler.pending_query_count,
            "busy_s": round(scheduler.current_request_seconds(), 3),
            "updates": statistics.update_count,
            "queries": statistics.query_count,
            "subscribes": statistics.subscribe_count,
            "notifications": statistics.notification_count,
            "refused": statistics.refused_request_count,
            "failed": statistics.failed_request_count,
        }
        return Status(report)

    def _report_store(self) -> Status:
        report = self._engine.store.health()
        if (store := self._engine.embedded_store) is not None:
            report["deletions"] = store.dataset.deletion_clock.health()
            if computation := store.derivers.watch.describe():
                report["computing"] = computation
        if (gate := self._context.replication.journal_gate) is not None and "journal" in report:
            report["journal"] |= {"followers": gate.follower_count, "followers_behind": gate.max_follower_lag_records}
        return Status(report)

    def create_metrics(self) -> BrokerMetrics:
        """Create the Prometheus metrics: the counters of `health`, and histograms of durations."""
        from triplewire.gates.web.metrics import BrokerMetrics

        scheduler = self._engine.scheduler
        return BrokerMetrics(
            self.health,
            (
                scheduler.queue_wait_histogram,
                scheduler.work_duration_histogram,
                scheduler.update_latency_histogram,
                *metrics.ALL_METRICS,
            ),
            ALL_COMPONENTS,
            PART_METRICS,
        )

    def _find_system_problems(self) -> Status:
        return Status(
            problems={
                "clock": self._clock_jump_detector.describe_jump(),
                "files": check_file_descriptors(),
                "tasks": self._context.supervisor.describe_problem(),
            }
        )

    def _find_store_problems(self) -> Status:
        store = self._engine.store
        if not isinstance(store, EmbeddedStore):
            return Status(problems={"endpoint": store.last_error})
        reader_error = "" if store.reader_pool is None else store.reader_pool.last_start_error
        hold = describe_held_deletions(store.dataset.deletion_clock, self._get_config())
        return Status(problems=store.dataset.health_problems() | {"queries": reader_error, "deletions": hold})

    def _find_core_problems(self) -> Status:
        scheduler = self._engine.scheduler
        timeout_s = self._get_config().scheduler.timeout_s
        if (awaited_queries := self._engine.core.awaited_queries) is not None and awaited_queries.is_waiting:
            return Status()  # the trigger reports this wait, and a restart would not help
        if (busy_s := scheduler.current_request_seconds()) > timeout_s:
            store = self._engine.embedded_store
            computation = "" if store is None else store.derivers.watch.describe()
            cause = f", now with {computation}" if computation else ""
            return Status(problems={"core": f"one request has occupied the core for {busy_s:.0f} s{cause}"})
        if (stalled_s := scheduler.write_queue_stalled_seconds()) > timeout_s:
            return Status(problems={"core": f"nothing has been answered for {stalled_s:.0f} s"})
        return Status()
