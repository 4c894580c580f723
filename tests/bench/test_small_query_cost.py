"""CPU time of a small query on the general path, which runs in a reader process, beside a prepared lookup.

One client sends the requests one after another. With a baseline (see `measured_broker.py`), the brokers take turns.
"""

from __future__ import annotations

from statistics import median

import pytest
from bench.measured_broker import start_brokers
from bench.result_rows import count_response_rows, count_rows
from bench.workloads.rankings import Rankings
from bench.workloads.workload import PROLOGUE, replace
from support.benchmarks import BenchmarkTable

ROUND_COUNT, QUERIES_PER_ROUND = 25, 20
FILTER_QUERY = "SELECT ?v { :reading1 :level ?v FILTER(?v > 20) }"
# The query and the update that precedes it. `$n` is a different number in each request.
CASES = {
    "prepared lookup": ("SELECT ?v { :reading$n :level ?v }", None),
    "FILTER, same text": (FILTER_QUERY, None),
    "FILTER, new constant": ("SELECT ?v { :reading$n :level ?v FILTER(?v > 20) }", None),
    "join and ORDER BY": ("SELECT ?r ?v { ?r :meter :meter1 ; :level ?v } ORDER BY ?v ?r LIMIT 3", None),
    "an update, then FILTER": (FILTER_QUERY, replace(":reading$n", ":flow", 0)),
}


def measure_round_us(broker, query, update, round_number):
    before_ms = broker.read_cpu_ms_when_idle()
    for number in range(round_number * QUERIES_PER_ROUND, (round_number + 1) * QUERIES_PER_ROUND):
        if update:
            broker.update(PROLOGUE + update.replace("$n", str(number)))
        broker.query(PROLOGUE + query.replace("$n", str(number)))
    return (broker.read_cpu_ms_when_idle() - before_ms) * 1000 / QUERIES_PER_ROUND


@pytest.mark.timeout(600)
def test_reports_cpu_time_of_a_small_query():
    workload = Rankings(ROUND_COUNT * QUERIES_PER_ROUND)
    store = workload.create_store()
    table = BenchmarkTable("CPU time in µs, median of the rounds", "request", "current", "baseline", "ratio")
    with start_brokers() as brokers:
        for text in workload.format_inserts():
            for broker in brokers:
                broker.update(text)
        for title, (query, update) in CASES.items():
            rounds = [
                [measure_round_us(broker, query, update, number) for broker in brokers] for number in range(ROUND_COUNT)
            ]
            current, *others = map(median, zip(*rounds, strict=True))
            baseline = others[0] if others else None
            table.add(title, current, baseline, current / baseline if baseline else None)

            text = PROLOGUE + query.replace("$n", "2")
            for broker in brokers:
                assert count_response_rows(broker.query(text)) == count_rows(store.query(text))
    table.print()
