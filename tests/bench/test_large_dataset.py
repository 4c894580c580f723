"""The disk engine with a large dataset: its load, a start, orders under subscriptions, questions, and a follower.

The data is derived from TPC-H, and this is no official result. `TRIPLEWIRE_BENCH_TRIPLES` lists the sizes, separated by
commas. A hundred million triples need 35 GB of disk. `TRIPLEWIRE_BENCH_DIRECTORY` may name a folder that keeps the data
directories between runs. A later run then prints the stored cost of the load and of the follower's first start.
"""

from __future__ import annotations

import json
import os
import time
from contextlib import closing
from datetime import date, timedelta
from pathlib import Path
from statistics import median

import pytest
from bench.measured_broker import TIMEOUT_S, MeasuredBroker
from bench.result_rows import count_notified_rows, count_response_rows
from bench.workloads.wholesale import Cost, WholesaleFolder
from support.benchmarks import BenchmarkTable, call_in_subprocess
from support.tpch import PROLOGUE
from support.tpch.data import Wholesaler, format_triples
from support.waiting import wait_until

TRIPLE_COUNTS = list(map(int, os.environ.get("TRIPLEWIRE_BENCH_TRIPLES", "10000000").split(",")))
ROUND_COUNT, ORDERS_PER_ROUND = 7, 30
CUSTOMER_KEY = 7
QUESTIONS = {
    "one order": "SELECT * { :orders7 ?property ?value }",
    "a customer's items": f"""SELECT ?order ?part ?quantity {{
        ?order :o_customer :customer{CUSTOMER_KEY} .
        ?item :l_order ?order ; :l_part/:p_name ?part ; :l_quantity ?quantity }}""",
    "a supplier's late items": """SELECT (COUNT(*) AS ?count) {
        ?item :l_supplier :supplier9 ; :l_commitdate ?due ; :l_receiptdate ?received FILTER(?received > ?due) }""",
    "orders by status": "SELECT ?status (COUNT(*) AS ?count) { ?order :o_orderstatus ?status } GROUP BY ?status",
    "the ten newest orders": "SELECT ?order ?day { ?order :o_orderdate ?day } ORDER BY DESC(?day) ?order LIMIT 10",
    "very large orders": """SELECT ?order ?name {
        ?order :o_totalprice ?price ; :o_customer/:c_name ?name FILTER(?price > 450000) }""",
    "revenue by nation": """SELECT ?nation (SUM(?price) AS ?revenue) {
        ?order :o_totalprice ?price ; :o_customer/:c_nation/:n_name ?nation } GROUP BY ?nation""",
    "items by way of shipping": """SELECT ?mode (SUM(?quantity) AS ?units) {
        ?item :l_shipmode ?mode ; :l_quantity ?quantity } GROUP BY ?mode""",
}


def draw_orders(stored_count, count):
    """Return the triples of some new orders. Each is the newest so far, and every tenth is the watched customer's."""
    wholesaler = Wholesaler(stored_count, next_order_key=stored_count)
    orders = []
    for number in range(count):
        tables = wholesaler.draw_order()
        (order,) = tables["orders"]
        order["o_orderdate"] = date(1999, 1, 1) + timedelta(number)
        if number % 10 == 0:
            order["o_custkey"] = CUSTOMER_KEY
        orders.append("".join(format_triples(tables)))
    return orders


def read_health(broker):
    return json.loads(broker.get("/health"))


class Run:
    """The steps for one size, which add their costs to a table."""

    def __init__(self, folder, table):
        self._folder = folder
        self._table = table
        self._orders = call_in_subprocess(draw_orders, folder.order_count, (2 * ROUND_COUNT + 2) * ORDERS_PER_ROUND)

    def start(self, directory, *arguments):
        """Start a broker, and return it with the cost of its start."""
        started_at = time.monotonic()
        settings = [f"--data={directory}", "--set=store.engine=disk", f"--set=limits.query_s={TIMEOUT_S}"]
        broker = MeasuredBroker(directory.name, store_arguments=[*settings, *arguments])
        wall_s = time.monotonic() - started_at
        return broker, Cost(wall_s, broker.read_cpu_ms_when_idle() / 1000, broker.read_peak_mb())

    def measure(self, step, broker, action, *arguments):
        """Call `action`, add a row with its times, and return its result."""
        before_ms, started_at = broker.read_cpu_ms_when_idle(), time.monotonic()
        result = action(*arguments)
        wall_s = time.monotonic() - started_at
        self._table.add(step, wall_s, (broker.read_cpu_ms_when_idle() - before_ms) / 1000, None)
        return result

    def add_memory(self, step, broker):
        self._table.add(step, None, None, broker.read_resident_mb(with_readers=True))

    def remove_earlier_orders(self, broker):
        """Remove the orders that an earlier run has left, because adding them again would change nothing."""
        broker.update(f"{PROLOGUE} DELETE DATA {{ {''.join(self._orders)} }}")

    def send_round(self, broker):
        for _ in range(ORDERS_PER_ROUND):
            broker.update(f"{PROLOGUE} INSERT DATA {{ {self._orders.pop(0)} }}")

    def measure_order(self, step, broker):
        """Add a row with the times of one order, as the medians of the rounds. Return its CPU time in ms."""
        wall_samples, cpu_samples = [], []
        for _ in range(ROUND_COUNT):
            before_ms, started_at = broker.read_cpu_ms_when_idle(), time.monotonic()
            self.send_round(broker)
            wall_samples.append((time.monotonic() - started_at) / ORDERS_PER_ROUND)
            cpu_samples.append((broker.read_cpu_ms_when_idle() - before_ms) / ORDERS_PER_ROUND)
        self._table.add(step, median(wall_samples), median(cpu_samples) / 1000, None)
        return median(cpu_samples)

    def measure_subscriptions(self, broker):
        """Subscribe to the questions, send orders, and compare with queries. Return an order's CPU time in ms."""
        with broker.connect_subscriber() as subscriber:

            def subscribe(name):
                subscriber.say({"subscribe": {"sparql": PROLOGUE + QUESTIONS[name], "alias": name}})
                message = subscriber.hear(2 * TIMEOUT_S)
                assert "notification" in message, message
                return message

            messages = [self.measure(f"subscribe: {name}", broker, subscribe, name) for name in QUESTIONS]
            order_ms = self.measure_order(f"an order, with the {len(QUESTIONS)} subscriptions", broker)
            assert broker.count_strategies().keys().isdisjoint({"beside", "whole"})
            messages += subscriber.all_so_far()
            self.add_memory("with the subscriptions", broker)
        broker.query("ASK {}")  # this starts a reader process
        for name, question in QUESTIONS.items():
            response = self.measure(f"query: {name}", broker, broker.query, PROLOGUE + question)
            own_messages = [message for message in messages if message["notification"]["alias"] == name]
            assert count_notified_rows(own_messages) == count_response_rows(response), name
        return order_ms

    def measure_follower(self, leader):
        """Let a follower copy the dataset. Restart it after a stop and after a kill, when it has missed some orders."""
        arguments = (self._folder.follower, f"--follow={leader.url}")

        def copy():
            follower, cost = self.start(*arguments)
            follower.close()
            return cost

        self._table.add("follower: first start", *self._folder.build_once(self._folder.follower, copy))
        for ending, end in (("stop", MeasuredBroker.kill), ("kill", MeasuredBroker.close)):
            self.send_round(leader)
            follower, cost = self.start(*arguments)
            try:
                self._table.add(f"follower: start after a {ending}", *cost)
                compare_brokers(leader, follower)
                self.add_memory("follower: idle", follower)
            finally:
                end(follower)


def compare_brokers(leader, follower):
    last_sequence = read_health(leader)["journal"]["last_sequence"]
    wait_until(lambda: read_health(follower)["following"]["sequence"] == last_sequence, TIMEOUT_S)
    assert read_health(follower)["dataset"]["quads"] == read_health(leader)["dataset"]["quads"]
    question = PROLOGUE + QUESTIONS["a customer's items"]
    assert count_response_rows(follower.query(question)) == count_response_rows(leader.query(question))


def measure_size(folder, table):
    """Fill the table, and return the CPU time of an order under the subscriptions in ms."""
    table.add("load", *folder.build_once(folder.leader, folder.load))
    run = Run(folder, table)
    run.start(folder.leader)[0].close()  # after a load, the store may still rewrite files in the background
    table.add("size on disk", None, None, folder.measure_leader_mb())
    leader, cost = run.start(folder.leader)
    with closing(leader):
        table.add("start", *cost)
        run.add_memory("idle", leader)
        run.remove_earlier_orders(leader)
        table.title = f"{read_health(leader)['dataset']['quads']:,} triples on disk"
        run.measure_order("an order, alone", leader)
        order_ms = run.measure_subscriptions(leader)
        run.measure_follower(leader)
    return order_ms


@pytest.mark.timeout(14400)
def test_reports_costs_of_a_large_dataset(tmp_path):
    parent = Path(os.environ.get("TRIPLEWIRE_BENCH_DIRECTORY") or tmp_path)
    order_times_ms = []
    for triple_count in TRIPLE_COUNTS:
        table = BenchmarkTable("", "step", "wall s", "CPU s", "MB")
        order_times_ms.append(measure_size(WholesaleFolder(parent, triple_count), table))
        table.print()
    ratios = ", ".join(f"{order_ms / order_times_ms[0]:.2f}" for order_ms in order_times_ms)
    print(f"CPU time of an order under the subscriptions, relative to the first size: {ratios}")
