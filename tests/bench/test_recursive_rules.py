"""Benchmarks of a recursive rule: a switching beside a path and SQLite, and the first inference beside a load.

The brokers have the default settings, so each update is synced. All figures are processor times.
"""

from __future__ import annotations

import json
import sqlite3
import time
from contextlib import closing
from statistics import median

import pytest
from bench.measured_broker import MeasuredBroker, list_executables
from support.networks import (
    CONTENT_RULES,
    LINK_RULES,
    PROLOGUE,
    SUPPLY_RULES,
    WITHOUT_POWER,
    WITHOUT_POWER_BY_PATH,
    Grid,
    write_packages,
)

pytestmark = pytest.mark.timeout(1800)

SWITCHES = {"1 customer": (Grid.ONE_CUSTOMER, 20), "100": (Grid.ONE_LATERAL, 7), "3,000": (Grid.ONE_AREA, 2)}


def start(folder, rules, executable=None, *settings):
    (folder / "rules.rq").write_text(rules)
    arguments = [f"--data={folder / 'data'}", *settings]
    if rules:
        arguments.append(f'--set=inference.rules=["{folder / "rules.rq"}"]')
    return closing(MeasuredBroker("current", executable or list_executables()["current"], arguments))


def measure(broker, action, *arguments):
    before_ms = broker.read_cpu_ms_when_idle()
    action(*arguments)
    return broker.read_cpu_ms_when_idle() - before_ms


def time_sqlite(grid):
    with closing(sqlite3.connect(":memory:")) as database:
        database.executescript(
            "CREATE TABLE link(a, b, open); CREATE INDEX links ON link(a);"
            "CREATE TABLE source(name, node); CREATE TABLE customer(name, node)"
        )
        database.executemany("INSERT INTO link VALUES (?, ?, ?)", grid.list_links())
        database.executemany("INSERT INTO source VALUES (?, ?)", grid.list_equipment("Source"))
        database.executemany("INSERT INTO customer VALUES (?, ?)", grid.list_equipment("Customer"))
        query = """WITH RECURSIVE live(node) AS (
            SELECT node FROM source UNION SELECT b FROM live JOIN link ON a = node AND NOT open)
            SELECT name FROM customer WHERE node NOT IN live"""
        costs_ms = []
        for _ in range(5):
            started_at = time.process_time()
            database.execute(query).fetchall()
            costs_ms.append((time.process_time() - started_at) * 1000)
    return median(costs_ms)


def toggle(broker, subscriber, grid, switch):
    """Return the cost of a switching, and check the notification against a search."""
    before = grid.find_customers_without_power()
    cost_ms = measure(broker, broker.update, grid.toggle(switch))
    after = grid.find_customers_without_power()
    assert "beside" not in broker.count_strategies()
    notification = subscriber.notification()
    for part, expected in (("addedResults", after - before), ("removedResults", before - after)):
        rows = notification[part]["results"]["bindings"]
        assert {row["customer"]["value"].rpartition("/")[2] for row in rows} == expected
    return cost_ms


@pytest.mark.parametrize(
    ("rules", "query"), [(SUPPLY_RULES, WITHOUT_POWER), (LINK_RULES, WITHOUT_POWER_BY_PATH)], ids=["rule", "path"]
)
def test_switching(tmp_path_factory, rules, query):
    first_costs_ms = []
    for area_count in (1, 10):
        folder, grid = tmp_path_factory.mktemp("grid"), Grid(area_count)
        with start(folder, rules) as broker:
            load_ms = measure(broker, broker.load_turtle, (PROLOGUE + grid.write_turtle()).encode())
        with start(folder, rules) as broker, broker.connect_subscriber() as subscriber:
            start_ms = broker.read_cpu_ms_when_idle()
            subscribe_ms = measure(broker, subscriber.subscribe, query)
            sqlite_ms = time_sqlite(grid)
            print(
                f"\n{area_count * 9300:,} nodes: load {load_ms:,.0f} ms, start {start_ms:,.0f} ms, "
                f"subscription {subscribe_ms:,.0f} ms, SQLite {sqlite_ms:.0f} ms"
            )
            for label, (switch, count) in SWITCHES.items():
                costs_ms = [toggle(broker, subscriber, grid, switch) for _ in range(2 * count)]
                opening_ms, closing_ms = median(costs_ms[::2]), median(costs_ms[1::2])
                print(
                    f"{label:>12}: open {opening_ms:.1f} ms ({opening_ms / sqlite_ms:.3f} of SQLite), "
                    f"close {closing_ms:.1f} ms ({closing_ms / sqlite_ms:.3f}), first opening {costs_ms[0]:.1f} ms"
                )
                first_costs_ms += [opening_ms] * (switch == Grid.ONE_CUSTOMER)
    print(f"one customer costs {first_costs_ms[1] / first_costs_ms[0]:.2f} times as much in the larger network")


def test_restart(tmp_path_factory):
    document = (PROLOGUE + Grid(10).write_turtle()).encode()
    folder = tmp_path_factory.mktemp("rules")
    with start(folder, SUPPLY_RULES, None, "--set=limits.update_s=300") as broker:
        broker.load_turtle(document)
        all_triples = broker.query("CONSTRUCT WHERE { ?s ?p ?o }")
    with start(folder, SUPPLY_RULES) as broker:
        rules_ms = broker.read_cpu_ms_when_idle()
    for label, triples in (("the asserted triples", document), ("also the inferred ones", all_triples)):
        folder = tmp_path_factory.mktemp("plain")
        with start(folder, "", None, "--set=limits.body_bytes=1000000000") as broker:
            broker.load_turtle(triples)
        with start(folder, "") as broker:
            plain_ms = broker.read_cpu_ms_when_idle()
        print(f"\na restart takes {rules_ms:,.0f} ms, {rules_ms / plain_ms:.2f} times one without rules on {label}")


def test_first_inference(tmp_path_factory):
    document = (PROLOGUE + write_packages()).encode()
    for name, executable in list_executables().items():
        with start(tmp_path_factory.mktemp("plain"), "", executable) as broker:
            plain_ms = measure(broker, broker.load_turtle, document)
            load_us = plain_ms * 1000 / json.loads(broker.get("/health"))["dataset"]["quads"]
        with start(tmp_path_factory.mktemp("rules"), CONTENT_RULES, executable) as broker:
            inference_ms = measure(broker, broker.load_turtle, document) - plain_ms
            count = json.loads(broker.get("/health"))["inference"]["triples"]
        inference_us = inference_ms * 1000 / count
        print(
            f"\n{name}: {count:,} triples inferred in {inference_ms:,.0f} ms, {inference_us:.0f} µs each, "
            f"{inference_us / load_us:.1f} times the load of a triple"
        )
