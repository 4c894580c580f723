"""Rates and quantiles between two readings of the metrics."""

from __future__ import annotations

import pytest
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest
from support.running import RunningBroker

from triplewire.broker.errors import BrokerMisbehaved, ConnectionLost
from triplewire.clients.commands.top_metrics import MetricsClient, MetricsInterval, MetricsSnapshot

pytestmark = pytest.mark.slow


class Page:
    """A metrics page, built with the library that the broker uses."""

    def __init__(self):
        self.registry = CollectorRegistry()
        Gauge("triplewire_healthy", "h", registry=self.registry).set(1)
        self.errors = Counter("triplewire_errors", "e", ["gate", "status"], registry=self.registry)
        self.times = Histogram("triplewire_update_seconds", "u", buckets=(0.1, 0.2, 0.4), registry=self.registry)

    def read(self, at):
        return MetricsSnapshot.parse(generate_latest(self.registry).decode(), at)


@pytest.fixture
def page():
    return Page()


def test_metric_value_is_summed_over_labels_that_are_not_specified(page):
    page.errors.labels("http", "401").inc(2)
    page.errors.labels("stream", "401").inc(3)
    page.errors.labels("http", "500").inc(7)
    reading = page.read(0)
    assert reading.sum_matching_samples("triplewire_errors_total") == 12
    assert reading.sum_matching_samples("triplewire_nothing") is None
    assert reading.sum_by_labels("triplewire_errors_total", "gate") == {("http",): 9, ("stream",): 3}


def test_rate_is_the_increase_per_second_between_readings(page):
    page.errors.labels("http", "401").inc(2)
    page.errors.labels("http", "500").inc(1)
    before = page.read(10)
    page.errors.labels("http", "401").inc(6)
    page.errors.labels("http", "429").inc(3)
    between = MetricsInterval(before, page.read(13))
    assert between.counter_rate("triplewire_errors_total") == pytest.approx(3)
    assert between.counter_rates_by_label("triplewire_errors_total", "status") == pytest.approx(
        {"401": 2.0, "429": 1.0}
    )
    assert between.counter_rate("triplewire_nothing") is None
    assert MetricsInterval(between.end_snapshot, before).counter_rate("triplewire_errors_total") is None


def test_histogram_quantile_uses_only_samples_recorded_between_two_scrapes(page):
    for _ in range(100):
        page.times.observe(0.39)
    before = page.read(0)
    for value in [0.05] * 50 + [0.15] * 50:
        page.times.observe(value)
    between = MetricsInterval(before, page.read(1))
    assert between.histogram_quantile(0.5, "triplewire_update_seconds") == pytest.approx(0.1)
    assert between.histogram_quantile(0.25, "triplewire_update_seconds") == pytest.approx(0.05)
    assert between.histogram_quantile(0.99, "triplewire_update_seconds") == pytest.approx(0.198)


def test_quantile_is_capped_at_the_highest_finite_bucket(page):
    before = page.read(0)
    assert MetricsInterval(before, page.read(1)).histogram_quantile(0.5, "triplewire_update_seconds") is None
    page.times.observe(77)
    assert MetricsInterval(before, page.read(1)).histogram_quantile(0.5, "triplewire_update_seconds") == pytest.approx(
        0.4
    )
    assert MetricsInterval(page.read(1), before).histogram_quantile(0.5, "triplewire_update_seconds") is None


@pytest.mark.parametrize(
    "text", ["<html>", "triplewire_healthy{", "triplewire_healthy one", "up 1\n", "", '{"status": "ok"}']
)
def test_page_that_is_not_broker_metrics_is_refused(text):
    with pytest.raises(BrokerMisbehaved):
        MetricsSnapshot.parse(text, 0)


def test_client_reads_metrics_of_a_real_broker():
    broker = RunningBroker.start()
    client = MetricsClient(broker.http)
    try:
        between = MetricsInterval(client.read(), client.read())
    finally:
        client.close()
        broker.stop()
    assert between.duration_s > 0
    assert between.counter_rate("triplewire_updates_total") == 0
    assert between.end_snapshot.sum_matching_samples("triplewire_requests_waiting_limit") == 1000
    with pytest.raises(ConnectionLost):
        MetricsClient(broker.http).read()
