"""CPU time of an order while the 22 questions derived from TPC-H are subscribed, beside evaluating them again.

This is no official TPC-H result. `TRIPLEWIRE_BENCH_ORDERS` lists the sizes, separated by commas.
"""

from __future__ import annotations

import os
from contextlib import closing
from statistics import median

import pytest
from bench.measured_broker import TIMEOUT_S, MeasuredBroker
from bench.result_rows import count_notified_rows, count_response_rows
from support.benchmarks import BenchmarkTable
from support.tpch import PROLOGUE, QUESTIONS
from support.tpch.data import Wholesaler, format_triples
from support.waiting import wait_until

ORDER_COUNTS = list(map(int, os.environ.get("TRIPLEWIRE_BENCH_ORDERS", "3000,30000").split(",")))
ROUND_COUNT, ORDERS_PER_ROUND, TRIPLES_PER_REQUEST = 7, 30, 200_000


def measure_order_ms(broker, wholesaler):
    """Return the CPU time of one update that adds an order with its items, as the median of the rounds."""
    samples = []
    for _ in range(ROUND_COUNT):
        orders = ["".join(format_triples(wholesaler.draw_order())) for _ in range(ORDERS_PER_ROUND)]
        before_ms = broker.read_cpu_ms_when_idle()
        for triples in orders:
            broker.update(f"{PROLOGUE} INSERT DATA {{ {triples} }}")
        samples.append((broker.read_cpu_ms_when_idle() - before_ms) / ORDERS_PER_ROUND)
    return median(samples)


def measure_size(broker, order_count):
    wholesaler = Wholesaler(order_count)
    lines = format_triples(wholesaler.tables)
    for start in range(0, len(lines), TRIPLES_PER_REQUEST):
        broker.load_turtle((PROLOGUE + "".join(lines[start : start + TRIPLES_PER_REQUEST])).encode())
    alone_ms = measure_order_ms(broker, wholesaler)

    with broker.connect_subscriber() as subscriber:
        messages = []
        for name, question in QUESTIONS.items():
            subscriber.say({"subscribe": {"sparql": question.sparql, "alias": name}})
            messages.append(subscriber.hear(TIMEOUT_S))
        wait_until(lambda: "beside" not in broker.count_strategies(), TIMEOUT_S)
        live_ms = measure_order_ms(broker, wholesaler)
        assert broker.count_strategies().keys().isdisjoint({"beside", "whole"})
        messages += subscriber.all_so_far()

        for _ in range(2):  # the first evaluation also measures the data for the order of joins
            before_ms = broker.read_cpu_ms_when_idle()
            responses = {name: broker.query(question.sparql) for name, question in QUESTIONS.items()}
            again_ms = broker.read_cpu_ms_when_idle() - before_ms

    for name, response in responses.items():
        own_messages = [message for message in messages if message["notification"]["alias"] == name]
        assert count_notified_rows(own_messages) == count_response_rows(response), name
    return len(lines), alone_ms, live_ms, again_ms


@pytest.mark.timeout(1800)
def test_reports_cpu_time_of_an_order():
    table = BenchmarkTable(
        "CPU time in ms", "orders", "triples", "order alone", "with 22 questions", "evaluating again"
    )
    for order_count in ORDER_COUNTS:
        with closing(MeasuredBroker("current", store_arguments=["--memory"])) as broker:
            table.add(f"{order_count:,}", *measure_size(broker, order_count))
    table.print()
