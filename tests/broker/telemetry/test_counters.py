"""Tests that compare the counters and histograms with those of prometheus_client."""

from __future__ import annotations

import threading

import prometheus_client
import pytest
from hypothesis import given
from hypothesis import strategies as st
from prometheus_client import CollectorRegistry, generate_latest

from triplewire.broker.telemetry.metrics import Counter, Histogram, LabeledCounter

BOUNDS = (0.0005, 0.1, 1, 2.5, 60)
VALUES = st.one_of(st.sampled_from([*BOUNDS, 0, 1e9]), st.floats(min_value=0, max_value=100))


def render_metrics(*collectors):
    """Return the lines of the Prometheus exposition, without the `_created` samples."""
    registry = CollectorRegistry()
    for collector in collectors:
        registry.register(collector)
    return [line for line in generate_latest(registry).decode().splitlines() if "_created" not in line]


@given(values=st.lists(VALUES, max_size=50))
def test_histogram_output_equals_prometheus_client(values):
    """The sums are approximate, because the values are added in a different order."""
    ours = Histogram("a_seconds", "How long", BOUNDS)
    theirs = prometheus_client.Histogram("a_seconds", "How long", buckets=BOUNDS, registry=None)
    for value in values:
        ours.observe(value)
        theirs.observe(value)
    actual, expected = render_metrics(ours), render_metrics(theirs)
    assert actual[:-1] == expected[:-1]
    assert float(actual[-1].split()[1]) == pytest.approx(float(expected[-1].split()[1]))


@given(amounts=st.lists(st.tuples(st.sampled_from(["a", "b"]), st.integers(0, 10**6)), max_size=30))
def test_counter_output_equals_prometheus_client(amounts):
    ours = LabeledCounter("b_total", "How many", ["kind"]), Counter("c_total", "How many")
    theirs = (
        prometheus_client.Counter("b_total", "How many", ["kind"], registry=None),
        prometheus_client.Counter("c_total", "How many", registry=None),
    )
    for labeled, plain in (ours, theirs):
        labeled.labels("a")
        for kind, amount in amounts:
            labeled.labels(kind).inc(amount)
            plain.inc(amount)
    assert render_metrics(*ours) == render_metrics(*theirs)


def test_counter_and_histogram_buffers_stay_bounded_if_the_metrics_are_never_read():
    counter, histogram = Counter("f_total", "How many"), Histogram("f_seconds", "How long", BOUNDS)
    for _ in range(5000):
        counter.inc()
        histogram.observe(1)
        assert len(counter._pending_amounts) <= 512 >= len(histogram._pending_values)
    assert counter.value == 5000


def test_concurrent_increments_and_reads_lose_no_values():
    counter, histogram = Counter("d_total", "How many"), Histogram("d_seconds", "How long", BOUNDS)

    def count():
        for _ in range(10_000):
            counter.inc()
            histogram.observe(1)

    threads = [threading.Thread(target=count) for _ in range(4)]
    for thread in threads:
        thread.start()
    while any(thread.is_alive() for thread in threads):
        assert counter.value <= 40_000
        histogram.collect()
    assert counter.value == 40_000
    assert {sample.name: sample.value for sample in histogram.collect()[0].samples}["d_seconds_count"] == 40_000


def test_histogram_timer_records_the_duration_even_if_the_block_raises():
    histogram = Histogram("e_seconds", "How long", BOUNDS)
    with histogram.time():
        pass
    with pytest.raises(KeyError), histogram.time():
        raise KeyError
    samples = {sample.name: sample.value for sample in histogram.collect()[0].samples}
    assert samples["e_seconds_count"] == 2
    assert 0 < samples["e_seconds_sum"] < 1
