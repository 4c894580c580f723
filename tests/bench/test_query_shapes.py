"""Cost of 64 subscriptions that have the shapes of public SPARQL benchmarks' queries, compared with naive evaluation.

The ratio is the CPU time of an update with the subscription, divided by the sum of that update without it and one bare
evaluation in pyoxigraph. `TRIPLEWIRE_BENCH_TRIPLES` is the approximate size of each dataset, from 2,000 up.
`subscription_cost.py` and `measured_broker.py` describe the method and further variables.
"""

from __future__ import annotations

import os
from collections import defaultdict

import pytest
from bench.measured_broker import start_brokers
from bench.subscription_cost import SubscriptionMeter, select_queries
from bench.workloads import QUERY_SHAPE_FAMILIES
from support.benchmarks import BenchmarkTable

TRIPLE_COUNT = int(os.environ.get("TRIPLEWIRE_BENCH_TRIPLES", "20000"))


@pytest.mark.timeout(3600)
def test_reports_cpu_time_of_an_update_for_each_query_shape():
    table = BenchmarkTable(
        f"CPU time in ms, with about {TRIPLE_COUNT:,} triples",
        *("query", "broker", "update", "unsubscribed", "bare", "ratio"),
        *("updates", "notifications", "rows", "at start", "at end"),
    )
    costs_by_broker, wrong_results = defaultdict(dict), []
    for family in QUERY_SHAPE_FAMILIES:
        for name, broker_name, cost in measure_workload(family(TRIPLE_COUNT)):
            costs_by_broker[broker_name][name] = cost
            table.add(
                *(name, broker_name, cost.subscribed_ms, cost.unsubscribed_ms, cost.bare_ms),
                *(cost.ratio_to_naive, cost.update_count, cost.notification_count, cost.row_count),
                *(cost.first_strategy.label, cost.last_strategy.label),
            )
            if not cost.is_correct:
                wrong_results.append((name, broker_name))
    assert costs_by_broker, "TRIPLEWIRE_BENCH_QUERIES matches no query"

    print_strategies(costs_by_broker["current"])
    table.print()
    for broker_name, costs in costs_by_broker.items():
        print_summary(broker_name, costs)
    assert not wrong_results


def measure_workload(workload):
    if queries := select_queries(workload):
        with start_brokers() as brokers:
            meter = SubscriptionMeter(workload, brokers)
            for name, query in queries.items():
                for broker in brokers:
                    yield name, broker.name, meter.measure(broker, query)


def print_strategies(costs):
    print("\n\nStrategies according to /subscriptions")
    for name, cost in costs.items():
        print(f"{name}: {cost.first_strategy.description}")
        if cost.last_strategy != cost.first_strategy:
            print(f"    at the end: {cost.last_strategy.description}")


def print_summary(broker_name, costs):
    print(f"\n{broker_name}, of {len(costs)} queries:")
    for title, applies in (
        ("re-evaluated completely at the start", lambda cost: cost.first_strategy.is_full_evaluation),
        ("re-evaluated completely at the end", lambda cost: cost.last_strategy.is_full_evaluation),
        ("with a ratio above 2", lambda cost: cost.ratio_to_naive > 2),
    ):
        names = [name for name, cost in costs.items() if applies(cost)]
        print(f"  {len(names)} {title}: {','.join(names)}")
