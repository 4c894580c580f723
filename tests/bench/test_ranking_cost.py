"""Growth of the cost of rankings and aggregates with 40 times the data. An incremental query has a ratio near 1.

`TRIPLEWIRE_BENCH_READINGS` is the number of readings in the smaller dataset. `subscription_cost.py` and
`measured_broker.py` describe the method and further variables.
"""

from __future__ import annotations

import os

import pytest
from bench.measured_broker import start_brokers
from bench.subscription_cost import SubscriptionMeter, select_queries
from bench.workloads.rankings import Rankings
from support.benchmarks import BenchmarkTable

SMALL_COUNT = int(os.environ.get("TRIPLEWIRE_BENCH_READINGS", "400"))
LARGE_COUNT = 40 * SMALL_COUNT


@pytest.mark.timeout(3600)
def test_reports_cpu_time_of_an_update_for_each_ranking_at_two_sizes():
    small_workload = Rankings(SMALL_COUNT)
    queries = select_queries(small_workload)
    assert queries, "TRIPLEWIRE_BENCH_QUERIES matches no query"
    table = BenchmarkTable(
        f"CPU time of an update in ms, with {SMALL_COUNT:,} and {LARGE_COUNT:,} readings",
        *("query", "broker", "small", "large", "ratio"),
        *("large: unsubscribed", "bare", "updates", "notifications", "strategy at end"),
    )
    wrong_results = []
    with start_brokers() as small_brokers, start_brokers() as large_brokers:
        small_meter = SubscriptionMeter(small_workload, small_brokers)
        large_meter = SubscriptionMeter(Rankings(LARGE_COUNT), large_brokers)
        for name, query in queries.items():
            for small_broker, large_broker in zip(small_brokers, large_brokers, strict=True):
                small = small_meter.measure(small_broker, query)
                large = large_meter.measure(large_broker, query)
                table.add(
                    *(name, large_broker.name, small.subscribed_ms, large.subscribed_ms),
                    *(large.subscribed_ms / small.subscribed_ms, large.unsubscribed_ms, large.bare_ms),
                    *(large.update_count, large.notification_count, large.last_strategy.label),
                )
                if not (small.is_correct and large.is_correct):
                    wrong_results.append((name, large_broker.name))

    table.print()
    assert not wrong_results
