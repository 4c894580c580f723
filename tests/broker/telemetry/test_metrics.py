"""Tests for the module-level metrics."""

from __future__ import annotations

import pytest

from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.metrics import Counter, Histogram, LabeledCounter


def error_count(gate, status):
    return metrics._ERROR_RESPONSES.labels(gate, status).value


@pytest.mark.parametrize(
    ("status", "shown"),
    [(401, "401"), (418, "4xx"), (599, "5xx"), (503, "503"), (200, "4xx"), (12345, "5xx")],
)
def test_uncommon_http_error_status_is_counted_under_the_label_4xx_or_5xx(status, shown):
    """A remote endpoint or a leader may respond with any status."""
    before = error_count("http", shown)
    samples = len(metrics._ERROR_RESPONSES.collect()[0].samples)
    metrics.count_error_response("http", status)
    assert error_count("http", shown) == before + 1
    assert len(metrics._ERROR_RESPONSES.collect()[0].samples) == samples


def test_every_defined_metric_is_exported_with_at_least_one_sample():
    defined = [metric for metric in vars(metrics).values() if isinstance(metric, Counter | LabeledCounter | Histogram)]
    exported_names = {metric.collect()[0].name for metric in metrics.ALL_METRICS}
    assert {metric.collect()[0].name for metric in defined} == exported_names
    assert all(metric in metrics.ALL_METRICS for metric in defined if not isinstance(metric, Counter))
    assert all(metric.collect()[0].samples for metric in metrics.ALL_METRICS)


def test_each_metric_has_fewer_than_100_samples():
    for metric in metrics.ALL_METRICS:
        (family,) = metric.collect()
        assert len(family.samples) < 100
        assert not any(sample.name.endswith("_created") for sample in family.samples)
