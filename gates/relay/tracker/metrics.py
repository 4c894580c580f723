"""A tracker's Prometheus metrics, which are read from its state at each scrape."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from prometheus_client import Metric
from prometheus_client.core import CounterMetricFamily

from triplewire.gates.web.exposition import MetricsExporter, build_metric, create_build_info_metric
from triplewire.gates.web.metrics import CERTIFICATE_METRIC, collect_component_failure_gauge

# The key in the tracker's state, the metric's name, and its description.
_METRIC_DEFINITIONS = (
    ("nodes", "nodes", "Nodes that are alive"),
    ("listeners", "listeners", "Nodes that listen for instructions"),
    ("streams", "streams", "Streams that have nodes"),
    ("members", "members", "Nodes in streams, counted once for each stream"),
    ("links", "links", "Pairs of nodes that are neighbors in at least one stream"),
    (
        "collecting",
        "collecting",
        "Streams in a grace period, in which nodes only report their existing links",
    ),
    ("statuses", "statuses_total", "Statuses that were accepted"),
    ("late", "late_statuses_total", "Statuses that were ignored because a newer one had arrived"),
    ("joins", "joins_total", "Times a node joined a stream"),
    ("leaves", "leaves_total", "Times a node left a stream"),
    (
        "put_off",
        "joins_put_off_total",
        "Joins that were postponed because a node joined too often",
    ),
    ("gone", "gone_total", "Nodes that were removed after a timeout"),
    ("changes", "changes_total", "Changes of a node's neighbors in a stream"),
    ("instructed", "instructions_total", "Instructions sent to nodes"),
    ("signed", "signed_total", "Tickets and certificates that were signed"),
    ("proofs", "proofs_total", "Key proofs of publishing nodes that were verified"),
    ("unproven", "unproven_total", "Certificates refused because the node's key proof was wrong"),
    (
        "refused_pairs",
        "refused_pairs_total",
        "Pairs of neighbors that were separated because they could not link",
    ),
    ("improvements", "improvements_total", "Exchanges of links for better ones"),
    ("sent", "redirects_total", "Consumers that were redirected to a node"),
    ("not_sent", "redirects_failed_total", "Consumers for which no node was available"),
)


class TrackerMetrics:
    """Prometheus collector for a tracker.

    `get_metric_values` returns the values that `/health` shows to administrators.
    """

    def __init__(self, get_metric_values: Callable[[], dict[str, Any]]) -> None:
        self._get_metric_values = get_metric_values
        self.render_metrics_page = MetricsExporter(self).render

    def collect(self) -> Iterator[Metric]:
        """Yield the tracker's current metrics."""
        state = self._get_metric_values()
        yield create_build_info_metric("triplewire_tracker_")
        for key, name, description in _METRIC_DEFINITIONS:
            yield build_metric(f"triplewire_tracker_{name}", description, state[key])
        # These have the names that they have at a broker, so that the same alerts cover them.
        yield from collect_component_failure_gauge(state.get("problems"))
        if "certificate" in state:
            name, description = CERTIFICATE_METRIC
            yield build_metric(f"triplewire_{name}", description, state["certificate"]["remaining_s"])
        refused = CounterMetricFamily(
            "triplewire_tracker_refused", "Requests that were answered by an error", labels=["code"]
        )
        for code, count in state["refused"].items():
            refused.add_metric([code], float(count))
        yield refused
