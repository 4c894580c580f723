"""CPU time of an update under an aggregate over a watch list, and of the start and the updates of an ASK.

`measured_broker.py` describes how to measure another installation too.
"""

from __future__ import annotations

from random import Random
from statistics import median

import pytest
from bench.measured_broker import TIMEOUT_S, start_brokers
from support.benchmarks import BenchmarkTable

PREFIX = "PREFIX : <urn:> "
SENSOR_COUNT = 5000
pytestmark = pytest.mark.timeout(600)


def load_sensors(broker):
    for first in range(0, SENSOR_COUNT, 1000):
        triples = (f":s{n} :in :r{n // 10} ; :of :b{n % 4} ; :v {n * 7 % 13}.5e0 ." for n in range(first, first + 1000))
        broker.update(f"{PREFIX} INSERT DATA {{ {' '.join(triples)} }}")


def replace_value(number, value):
    return f"{PREFIX} DELETE WHERE {{ :s{number} :v ?v }} ; INSERT DATA {{ :s{number} :v {value}e0 }}"


def measure(broker, queries, updates=()):
    """Return the CPU time in ms of the start of some queries, and the mean of the updates after the first ten."""
    with broker.connect_subscriber() as subscriber:
        before_ms = broker.read_cpu_ms_when_idle()
        for query in queries:
            subscriber.say({"subscribe": {"sparql": PREFIX + query}})
            assert "notification" in subscriber.hear(TIMEOUT_S)
        start_ms = broker.read_cpu_ms_when_idle() - before_ms
        for part in (updates[:10], updates[10:]):
            before_ms = broker.read_cpu_ms_when_idle()
            for update in part:
                broker.update(update)
        return start_ms, (broker.read_cpu_ms_when_idle() - before_ms) / max(len(part), 1)


def test_update_under_an_aggregate_over_a_long_list():
    table = BenchmarkTable("CPU time of an update in ms", "broker", "query", "100 listed", "5,000 listed", "ratio")
    rng = Random(1)
    # Each sensor in turn becomes the greatest or the least of its room, and then loses that place.
    updates = [replace_value(n, value) for n in range(50) for value in (rng.choice([-50, 50]) + n / 64, 5 + n / 64)]
    with start_brokers() as brokers:
        for broker in brokers:
            load_sensors(broker)
            for function in ("SUM", "AVG", "MIN", "MAX"):
                costs_ms = []
                for length in (100, SENSOR_COUNT):
                    where = f"VALUES ?s {{ {' '.join(f':s{n}' for n in range(length))} }} ?s :in ?r ; :v ?v"
                    query = f"SELECT ?r ({function}(?v) AS ?n) {{ {where} }} GROUP BY ?r"
                    costs_ms.append(measure(broker, [query], updates)[1])
                table.add(broker.name, function, *costs_ms, costs_ms[1] / costs_ms[0])
    table.print()


def test_start_of_an_ask_with_many_solutions():
    table = BenchmarkTable("CPU time of a start in ms", "broker", "pattern", "LIMIT 1", "ASK", "ratio")
    patterns = {
        "one pattern": "?s :v ?x FILTER(?x > 10.#)",
        "join": "?s :of ?b ; :v ?x . ?other :of ?b ; :v ?y FILTER(?x - ?y > 10.#)",
    }
    with start_brokers() as (broker, *_):
        load_sensors(broker)
        for name, pattern in patterns.items():
            costs_ms = [
                median(measure(broker, [f"{form} {{ {pattern.replace('#', str(n))} }} {limit}"])[0] for n in range(7))
                for form, limit in (("SELECT ?s", "LIMIT 1"), ("ASK", ""))
            ]
            table.add(broker.name, name, *costs_ms, costs_ms[1] / costs_ms[0])
    table.print()


def test_update_under_an_ask():
    table = BenchmarkTable("CPU time of an update in ms", "case", "broker", "update")
    rng = Random(1)
    readings = [replace_value(rng.randrange(SENSOR_COUNT), rng.randrange(1300) / 100) for _ in range(400)]
    moves = [f"{replace_value(n, 1)} ; {replace_value(n + 1, 99)}" for n in range(400)]
    cases = {
        "many solutions": (["ASK { ?s :v ?v FILTER(?v > 10) }"], readings),
        "one moving solution": (["ASK { ?s :v ?v FILTER(?v > 90) }"], moves),
        "200 rooms": ([f"ASK {{ ?s :in :r{n} ; :v ?v FILTER(?v > 12) }}" for n in range(200)], readings[::-1]),
        "50 thresholds": ([f"ASK {{ ?s :v ?v FILTER(?v > {n / 4}) }}" for n in range(50)], readings),
    }
    with start_brokers() as brokers:
        for broker in brokers:
            load_sensors(broker)
        for name, (queries, updates) in cases.items():
            for broker in brokers:
                table.add(name, broker.name, measure(broker, queries, updates)[1])
    table.print()
