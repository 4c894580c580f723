"""Prometheus exposition that the broker, the relay and the tracker share, including the process metrics."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from importlib.metadata import version

from prometheus_client import CollectorRegistry, GCCollector, PlatformCollector, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector


class MetricsExporter:
    """Prometheus registry with the given collectors and the standard process, platform and GC collectors."""

    def __init__(self, collector: Collector, meters: Iterable[Collector] = ()) -> None:
        """Register the collectors. The output starts with `meters` and ends with `collector`."""
        self._registry = CollectorRegistry()
        for meter in meters:
            self._registry.register(meter)
        ProcessCollector(registry=self._registry)
        PlatformCollector(registry=self._registry)
        GCCollector(registry=self._registry)
        self._registry.register(collector)
        self.collect_all = self._registry.collect

    def render(self, accept: str) -> tuple[bytes, str]:
        """Return the metrics in the format that an Accept header asks for, and its media type."""
        encode, content_type = choose_encoder(accept)
        return encode(self._registry), content_type


@cache  # reading the version takes milliseconds
def create_build_info_metric(prefix: str) -> Metric:
    """Return the `<prefix>build_info` gauge, whose label is the installed version of Triplewire."""
    info = GaugeMetricFamily(f"{prefix}build_info", "Always 1; the label gives the running version", labels=["version"])
    info.add_metric([version("triplewire")], 1.0)
    return info


def build_metric(name: str, description: str, value: float) -> Metric:
    """Return a metric with one unlabeled value: a counter if `name` ends in `_total`, otherwise a gauge."""
    family = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
    return family(name.removesuffix("_total"), description, value=float(value))
