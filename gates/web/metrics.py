"""The broker's Prometheus metrics.

They are read from the broker's state on each scrape, so they cost nothing in between.

Names follow the Prometheus conventions: base units, and `_total` for counters. Each label has a small, fixed set of
values. Metrics that the state cannot provide are recorded where they occur (`broker.telemetry.metrics`).
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator
from typing import Any

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from triplewire.broker.telemetry.health import HEALTH_COMPONENTS

from .exposition import MetricsExporter, build_metric, create_build_info_metric

# Relays and trackers have no parts, but their released metrics include these components.
_DEFAULT_COMPONENTS = (
    *HEALTH_COMPONENTS,
    *("inputs", "outputs", "triggers", "retention", "inference", "validation", "history"),
)

CERTIFICATE_METRIC = ("certificate_remaining_seconds", "Time until the TLS certificate or its chain expires")
# The metrics of a relay in an overlay, in the same form as the table below.
RELAY_METRIC_DEFINITIONS: tuple[tuple[str, str, str], ...] = (
    ("relay.members", "relay_streams", "Overlays that this relay has joined for a consumer or a publisher"),
    ("relay.links", "relay_links", "Open links to other relays"),
    ("relay.links_opened", "relay_links_opened_total", "Links opened"),
    ("relay.links_lost", "relay_links_lost_total", "Links lost to a network error or an idle timeout"),
    ("relay.links_refused", "relay_links_refused_total", "Links rejected for a missing or invalid ticket"),
    ("relay.dials_failed", "relay_dials_failed_total", "Failed attempts to connect to another relay"),
    ("relay.data_in", "relay_data_received_total", "Signed batches received"),
    ("relay.data_in_bytes", "relay_data_received_bytes_total", "Bytes of signed batches received"),
    ("relay.data_out", "relay_data_sent_total", "Signed batches sent"),
    ("relay.data_out_bytes", "relay_data_sent_bytes_total", "Bytes of signed batches sent"),
    ("relay.control_in", "relay_control_received_total", "Control messages received"),
    ("relay.control_in_bytes", "relay_control_received_bytes_total", "Bytes of control messages received"),
    ("relay.control_out", "relay_control_sent_total", "Control messages sent"),
    ("relay.control_out_bytes", "relay_control_sent_bytes_total", "Bytes of control messages sent"),
    ("relay.parcels", "relay_parcels_total", "New signed batches received from other relays"),
    ("relay.items", "relay_items_total", "New events received from other relays"),
    ("relay.duplicates", "relay_duplicate_parcels_total", "Duplicate signed batches received"),
    ("relay.duplicate_items", "relay_duplicates_total", "Events in duplicate signed batches"),
    ("relay.published", "relay_published_parcels_total", "Signed batches published at this relay"),
    ("relay.published_items", "relay_published_total", "Events published at this relay"),
    ("relay.resent", "relay_resent_total", "Signed batches resent to relays that missed them"),
    ("relay.resent_refused", "relay_resends_refused_total", "Resend requests rejected by the rate limit"),
    ("relay.dropped", "relay_dropped_total", "Signed batches dropped because a link was too slow"),
    ("relay.forged", "relay_forged_total", "Signed batches with an invalid signature"),
    ("relay.uncertified", "relay_uncertified_total", "Signed batches from publishers without a certificate"),
    ("relay.certificates_refused", "relay_certificates_refused_total", "Invalid certificates rejected"),
    ("relay.misfit", "relay_misfit_total", "Messages that were malformed or for a stream not on their link"),
    ("relay.wants", "relay_wants_total", "Requests sent for missing events"),
    ("relay.absent", "relay_absent_total", "Requests for missing events that the neighbor did not have"),
    ("relay.origins", "relay_origins_total", "Requests for missing events sent to the publishing relay"),
    ("relay.gaps", "relay_gaps_total", "Gap markers sent to consumers for unrecoverable events"),
    ("relay.markers", "relay_given_up_total", "Gaps that the relay gave up trying to fill"),
    ("relay.lost", "relay_lost_total", "Events lost in gaps that were given up"),
    ("relay.early", "relay_given_up_early_total", "Gaps given up early because too many events waited"),
    ("relay.late", "relay_late_total", "Events that arrived after they were reported as lost"),
    ("relay.forgotten", "relay_forgotten_total", "Times that announced events could not be fetched"),
    ("relay.withheld", "relay_withheld_total", "Signed batches delayed because this process was too slow"),
    ("relay.instructions", "relay_instructions_total", "Tracker instructions applied"),
    ("relay.instructions_ignored", "relay_instructions_ignored_total", "Stale tracker instructions ignored"),
)
# Each entry is the dotted path of a value in the broker's state, the metric's name, and its description.
_BROKER_METRIC_DEFINITIONS: tuple[tuple[str, str, str], ...] = (
    ("uptime_s", "uptime_seconds", "Time since the broker started"),
    ("subscriptions", "subscriptions", "Active subscriptions"),
    ("away", "subscriptions_away", "Subscriptions of disconnected clients that can still resume"),
    ("units", "units", "Distinct queries among the subscriptions"),
    ("sockets", "subscribers", "Open connections that can hold subscriptions"),
    ("waiting", "requests_waiting", "Update, subscribe and unsubscribe requests in the queue or in progress"),
    ("queue_size", "requests_waiting_limit", "Queue length at which requests are rejected"),
    ("reading", "queries_active", "Queries that are running or queued"),
    ("busy_s", "core_busy_seconds", "Time that the core has spent on its current request"),
    ("updates", "updates_total", "Updates applied"),
    ("queries", "queries_total", "Queries accepted"),
    ("subscribes", "subscribes_total", "Subscriptions created"),
    ("notifications", "notifications_total", "Notifications produced for subscribers"),
    ("refused", "refused_total", "Requests rejected because the queue was full"),
    ("failed", "failed_total", "Update, subscribe and unsubscribe requests that failed"),
    ("certificate.remaining_s", *CERTIFICATE_METRIC),
    ("deletions.behind_s", "deletions_behind_seconds", "Step of the clock that deletions by age do not follow yet"),
    ("deletions.held_for_s", "deletions_held_seconds", "Time until deletions by age follow the clock again"),
    ("dataset.quads", "dataset_quads", "Quads in the dataset"),
    ("dataset.free_memory_bytes", "dataset_free_memory_bytes", "Memory that the broker can still use"),
    ("dataset.dead", "dataset_dead_quads", "Deleted quads whose memory the store has not freed"),
    ("dataset.dead_bytes", "dataset_dead_bytes", "Estimated text of deleted terms that the disk engine has not freed"),
    ("dataset.renewals", "dataset_renewals_total", "Compactions and rewrites of the store"),
    ("dataset.renewal_s", "dataset_renewal_seconds", "Duration of the last compaction"),
    ("dataset.swap_s", "dataset_swap_seconds", "Time that the last compaction blocked the core"),
    ("dataset.failures", "dataset_upkeep_failures_total", "Failed flushes, snapshots and compactions"),
    ("streams.count", "streams", "Number of streams"),
    ("streams.consumers", "stream_consumers", "Connections that read a stream"),
    ("streams.lanes", "stream_lanes", "Distinct encodings of streams, each shared by its consumers"),
    ("streams.selections", "stream_selections", "Distinct filters that consumers use"),
    ("streams.workers", "stream_workers", "Worker processes that share the stream port"),
    ("streams.replaced", "stream_workers_replaced_total", "Stream workers restarted after they exited"),
    ("streams.taken", "stream_items_total", "Events accepted by streams"),
    ("streams.duplicates", "stream_duplicates_total", "Duplicate events dropped"),
    ("streams.conflicts", "stream_conflicts_total", "Duplicates that differ from the event with the same ID"),
    ("streams.loops", "stream_loops_total", "Events dropped because they came back through a loop"),
    ("streams.batches", "stream_batches_total", "Batches of events sent"),
    ("streams.kept", "stream_items_kept", "Events in the histories of streams"),
    ("streams.shed", "stream_shed_total", "Connections rejected because there were too many"),
    ("streams.skipped", "stream_skips_total", "Times that a consumer was skipped for too much unread data"),
    ("streams.stored", "stream_items_stored_total", "Events whose RDF was written to the store"),
    ("streams.store_failed", "stream_items_not_stored_total", "Events whose RDF could not be stored"),
    ("streams.not_kept", "stream_histories_failing", "Persistent streams that reject events, as writes fail"),
    ("streams.store_behind", "stream_items_to_store", "Events waiting to be stored"),
    ("journal.last_sequence", "journal_sequence", "Sequence number of the newest journal record"),
    ("journal.first_sequence", "journal_first_sequence", "Sequence number of the oldest retained record"),
    ("journal.segments", "journal_segments", "Segment files of the journal"),
    ("journal.size", "journal_bytes", "Size of the journal"),
    ("journal.unsynced_bytes", "journal_unsynced_bytes", "Journal bytes that a power failure would lose"),
    ("journal.torn_bytes", "journal_torn_bytes", "Bytes of an incomplete last record that were cut off at the start"),
    ("journal.appended_records", "journal_records_total", "Records appended since the start"),
    ("journal.appended_bytes", "journal_appended_bytes_total", "Bytes appended since the start"),
    ("journal.snapshots", "journal_snapshots_total", "Snapshots written since the start"),
    ("journal.snapshot_s", "journal_snapshot_seconds", "Duration of the last snapshot"),
    ("journal.bytes_since_snapshot", "journal_since_snapshot_bytes", "Journal bytes since the last snapshot"),
    ("journal.free_bytes", "journal_free_bytes", "Free space on the journal's disk"),
    ("journal.followers", "journal_followers", "Connected followers"),
    (
        "journal.followers_behind",
        "journal_followers_behind_records",
        "Records not yet sent to the slowest follower",
    ),
    ("readers.children", "reader_processes", "Running reader processes"),
    ("readers.forks", "reader_processes_started_total", "Reader processes started"),
    ("readers.killed", "reader_processes_killed_total", "Reader processes killed during a query"),
    ("readers.deaths", "reader_processes_died_total", "Reader processes that exited unexpectedly"),
    ("following.connected", "following_connected", "Whether this follower is connected to its leader"),
    ("following.sequence", "following_sequence", "Sequence number of the last leader record applied"),
    ("following.leader_sequence", "following_leader_sequence", "Newest sequence number the leader reported"),
    ("following.lag_s", "following_lag_seconds", "Replication lag behind the leader"),
    ("following.snapshots", "following_snapshots_total", "Snapshots fetched from the leader"),
    ("following.connections", "following_connections_total", "Connections opened to the leader"),
    *RELAY_METRIC_DEFINITIONS,
)


class BrokerMetrics:
    """Prometheus collector for the broker's state, exported together with the collectors in `meters`.

    `components` are all that can have a problem, and `part_metrics` extend the table above.
    """

    def __init__(
        self,
        get_broker_health: Callable[[], dict[str, Any]],
        meters: tuple[Collector, ...],
        components: Iterable[str] = _DEFAULT_COMPONENTS,
        part_metrics: Iterable[tuple[str, str, str]] = (),
    ) -> None:
        self._components = tuple(components)
        self._definitions = (*_BROKER_METRIC_DEFINITIONS, *part_metrics)
        self._get_broker_health = get_broker_health
        exporter = MetricsExporter(self, meters)
        self.render = exporter.render
        self.collect_all = exporter.collect_all

    def collect(self) -> Iterator[Metric]:
        """Yield the current metrics. This is the interface of a Prometheus collector."""
        state = self._get_broker_health()
        yield build_metric("triplewire_healthy", "Whether the core responds in time", state["status"] != "stuck")
        yield from collect_component_failure_gauge(state.get("problems"), self._components)
        yield create_build_info_metric("triplewire_")
        yield from _collect_subscription_count_gauges(state.get("kinds", ()))
        yield from _collect_element_counter(state.get("inputs", {}).get("of", {}))
        for path, name, description in self._definitions:
            value: Any = state
            for key in path.split("."):
                value = value.get(key) if isinstance(value, dict) else None
            if value is None:
                continue
            yield build_metric(f"triplewire_{name}", description, value)


def collect_component_failure_gauge(
    problems: Container[str] | None, components: Iterable[str] = _DEFAULT_COMPONENTS
) -> Iterator[Metric]:
    """Yield a gauge that is 1 for each component of the broker named in `problems`, and 0 for the healthy ones."""
    if problems is None:
        return
    gauge = GaugeMetricFamily("triplewire_problem", "Whether a part of the broker has a problem", labels=["part"])
    for part in components:
        gauge.add_metric([part], float(part in problems))
    yield gauge


def _collect_element_counter(inputs: dict[str, dict[str, Any]]) -> Iterator[Metric]:
    """Yield the number of elements that each running input has processed, by outcome."""
    if not inputs:
        return
    description = "Elements of input messages, by outcome"
    counter = CounterMetricFamily("triplewire_input_elements_total", description, labels=["input", "outcome"])
    for name, state in inputs.items():
        for outcome, count in state["elements"].items():
            counter.add_metric([name, outcome], count)
    yield counter


def _collect_subscription_count_gauges(kinds: Iterable[dict[str, Any]]) -> Iterator[Metric]:
    """Yield the numbers of subscriptions and of distinct queries, by evaluation strategy and query form."""
    labels = ["followed", "form"]
    suffix = "by evaluation strategy and query form"
    subscriptions = GaugeMetricFamily("triplewire_subscriptions_by_kind", f"Subscriptions {suffix}", labels=labels)
    units = GaugeMetricFamily("triplewire_units_by_kind", f"Distinct queries {suffix}", labels=labels)
    for kind in kinds:
        subscriptions.add_metric([kind["followed"], kind["form"]], float(kind["subscriptions"]))
        units.add_metric([kind["followed"], kind["form"]], float(kind["units"]))
    yield subscriptions
    yield units
