"""A tracker's figures in the Prometheus text format: what its state tells, read when somebody asks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from prometheus_client import Metric
from prometheus_client.core import CounterMetricFamily

from triplewire.gates.web.exposition import Exposition, build_info, figure

# Where it is in the state, its name, and what it is.
_FIGURES = (
    ("nodes", "nodes", "Nodes that are alive"),
    ("listeners", "listeners", "Nodes that listen for instructions"),
    ("streams", "streams", "Streams that have nodes"),
    ("members", "members", "Nodes in streams, counted in each"),
    ("links", "links", "Pairs of nodes that are neighbours in some stream"),
    ("collecting", "collecting", "Streams whose nodes only tell what they have, as after a start"),
    ("statuses", "statuses_total", "Statuses that were taken"),
    ("late", "late_statuses_total", "Statuses that came after a newer one, and changed nothing"),
    ("joins", "joins_total", "Times a node came into a stream"),
    ("leaves", "leaves_total", "Times a node left a stream"),
    (
        "put_off",
        "joins_put_off_total",
        "Times a node would come into a stream too often, and was not let in yet",
    ),
    ("gone", "gone_total", "Nodes that fell silent"),
    ("changes", "changes_total", "Times that a node's neighbours in a stream became others"),
    ("instructed", "instructions_total", "Instructions that nodes were given"),
    ("signed", "signed_total", "Tickets and certificates that were signed"),
    ("proofs", "proofs_total", "Proofs of publishing nodes that were verified"),
    ("unproven", "unproven_total", "Certificates refused, as the node did not prove to have the key"),
    ("refused_pairs", "refused_pairs_total", "Neighbours that got others, as they had no link"),
    ("improvements", "improvements_total", "Exchanges of links for better ones"),
    ("sent", "redirects_total", "Consumers that were sent to a node"),
    ("not_sent", "redirects_failed_total", "Consumers for whom there was no node"),
)


class TrackerMetrics:
    """Collects the figures for Prometheus from `state`, which is what /health tells administrators."""

    def __init__(self, state: Callable[[], dict[str, Any]]) -> None:
        self._state = state
        self.page = Exposition(self).page

    def collect(self) -> Iterator[Metric]:
        """The figures of this moment (the interface of a Prometheus collector)."""
        state = self._state()
        yield build_info("triplewire_tracker_")
        for place, name, meaning in _FIGURES:
            yield figure(f"triplewire_tracker_{name}", meaning, state[place])
        refused = CounterMetricFamily(
            "triplewire_tracker_refused", "Requests that were answered by an error", labels=["code"]
        )
        for code, count in state["refused"].items():
            refused.add_metric([code], float(count))
        yield refused
