"""Read a broker's /metrics, and compute rates and quantiles between two readings."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TypeAlias

from prometheus_client.parser import text_string_to_metric_families

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.flows import HttpRequestAction, HttpRequestFlows
from triplewire.clients.protocol.http_drivers import HttpDriver
from triplewire.clients.settings import ClientSettings

MetricLabels: TypeAlias = "frozenset[tuple[str, str]]"


@dataclass(frozen=True, slots=True)
class MetricsSnapshot:
    """All samples of one reading of /metrics, by name and labels. `taken_at` is a monotonic time in seconds."""

    samples: Mapping[str, Mapping[MetricLabels, float]]
    taken_at: float

    @classmethod
    def parse(cls, text: str, at: float) -> MetricsSnapshot:
        """Parse a page in Prometheus's text format.

        Raises:
            BrokerMisbehaved: The text is malformed, or is not from a Triplewire broker.
        """
        samples: dict[str, dict[MetricLabels, float]] = {}
        try:
            for family in text_string_to_metric_families(text):
                for sample in family.samples:
                    samples.setdefault(sample.name, {})[frozenset(sample.labels.items())] = sample.value
        except (ValueError, KeyError, IndexError) as error:
            raise BrokerMisbehaved(f"the response is not in the Prometheus text format: {error!s:.200}") from error
        if "triplewire_healthy" not in samples:
            raise BrokerMisbehaved("the server is not a Triplewire broker: its metrics lack triplewire_healthy")
        return cls(samples, at)

    def sum_matching_samples(self, name: str) -> float | None:
        """Return the sum of the samples of metric `name`, or None if there are none."""
        values = self.samples.get(name, {}).values()
        return sum(values) if values else None

    def sum_by_labels(self, name: str, *labels: str) -> dict[tuple[str, ...], float]:
        """Return the sums of the samples of metric `name`, grouped by the values of `labels`."""
        totals: dict[tuple[str, ...], float] = {}
        for sample_labels, value in self.samples.get(name, {}).items():
            label_values = dict(sample_labels)
            key = tuple(label_values.get(label, "") for label in labels)
            totals[key] = totals.get(key, 0.0) + value
        return totals


@dataclass(frozen=True, slots=True)
class MetricsInterval:
    """The interval between two readings of a broker's metrics."""

    start_snapshot: MetricsSnapshot
    end_snapshot: MetricsSnapshot

    @property
    def duration_s(self) -> float:
        """The length of the interval."""
        return self.end_snapshot.taken_at - self.start_snapshot.taken_at

    def counter_rate(self, name: str) -> float | None:
        """Return a counter's increase per second, or None if the counter is missing or the broker has restarted."""
        before = self.start_snapshot.sum_matching_samples(name)
        now = self.end_snapshot.sum_matching_samples(name)
        if before is None or now is None or now < before or self.duration_s <= 0:
            return None
        return (now - before) / self.duration_s

    def counter_rates_by_label(self, name: str, label: str) -> dict[str, float]:
        """Return a counter's increase per second for each value of `label`, omitting those that did not increase."""
        before = self.start_snapshot.sum_by_labels(name, label)
        increases = {
            key: value - before.get(key, 0.0) for key, value in self.end_snapshot.sum_by_labels(name, label).items()
        }
        return {key[0]: increase / self.duration_s for key, increase in increases.items() if increase > 0}

    def histogram_quantile(self, part: float, name: str) -> float | None:
        """Estimate a quantile of the observations that a histogram got in this interval, or return None if it got none.

        As in Prometheus, values are assumed to be spread evenly within a bucket, and to end at the highest
        finite bound.
        """
        before = self.start_snapshot.sum_by_labels(f"{name}_bucket", "le")
        now = self.end_snapshot.sum_by_labels(f"{name}_bucket", "le")
        counts = sorted((float(key[0]), value - before.get(key, 0.0)) for key, value in now.items())
        if not counts or counts[-1][1] <= 0 or any(count < 0 for _, count in counts):
            return None
        rank = part * counts[-1][1]
        low, below = 0.0, 0.0
        for high, count in counts:
            if count >= rank:
                if math.isinf(high):
                    return low
                return high if count == below else low + (high - low) * (rank - below) / (count - below)
            low, below = high, count
        raise AssertionError("the last bucket holds all")


class MetricsClient:
    """A client that reads the /metrics page of one broker."""

    def __init__(
        self,
        url: str,
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
    ) -> None:
        settings = settings or ClientSettings()
        self._http_request_flows = HttpRequestFlows(settings, authorization)
        self._url = f"{EndpointUrls.from_url(url).graph_store.removesuffix('/rdf-graph-store')}/metrics"
        self._driver = HttpDriver(settings)

    def read(self) -> MetricsSnapshot:
        """Fetch the current metrics.

        Raises:
            ConnectionLost: The broker is unreachable.
            BrokerRefused: The client lacks the scope admin, or the server has no metrics.
            BrokerMisbehaved: The response is not a broker's metrics.
        """
        call = HttpRequestAction("GET", self._url, is_safe_to_retry=True)
        reply = self._driver.run_flow(self._http_request_flows.request_or_raise(call, "text/plain; version=0.0.4"))
        return MetricsSnapshot.parse(reply.body.decode("utf-8", "replace"), time.monotonic())

    def close(self) -> None:
        """Close the connection."""
        self._driver.close()
