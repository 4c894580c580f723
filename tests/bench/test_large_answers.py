"""Cost of an update that changes one row, for results of ten rows and of a million rows.

Each measurement runs in a separate process.
"""

from __future__ import annotations

import gc
import os
import time
from collections import Counter

import pyoxigraph
import pytest
from support.benchmarks import (
    BenchmarkTable,
    TimedUpdate,
    call_in_subprocess,
    memory_core,
    peak_mb,
    quantile,
    resident_mb,
    subscribe_on_core,
)

FEW_ROWS, MANY_ROWS = 10, int(os.environ.get("TRIPLEWIRE_ROWS", "1000000"))
UPDATES = 200
TIME_LIMIT_S = 30.0  # per measurement; slow cases run fewer updates
EX = "http://example.org/"
PREFIX = f"PREFIX : <{EX}> "
CHUNK = 100_000
QUERIES = {
    "SELECT": "SELECT ?s ?v { ?s :value ?v }",
    "star": "SELECT ?s ?v ?room { ?s a :Sensor ; :value ?v ; :room ?room }",
    "OPTIONAL": "SELECT ?s ?v ?note { ?s :value ?v OPTIONAL { ?s :note ?note } }",
    "FILTER": "SELECT ?s ?v { ?s :value ?v FILTER(?v >= 0) }",
    "CONSTRUCT": "CONSTRUCT { ?s :reading ?v } WHERE { ?s :value ?v }",
    "ASK": "ASK { ?s :value ?v ; :alarm true }",
    "COUNT": "SELECT (COUNT(*) AS ?count) { ?s :value ?v }",
    "AVG by room": "SELECT ?room (AVG(?v) AS ?mean) { ?s :room ?room ; :value ?v } GROUP BY ?room",
}
pytestmark = pytest.mark.timeout(3600)


def sensor_data(first, last):
    """Build N-Triples for sensors with a type, a value and a room. Ten sensors share a room."""
    return "\n".join(
        f"<{EX}s{number}> <http://www.w3.org/1999/02/22-rdf-syntax-ns#type> <{EX}Sensor> .\n"
        f'<{EX}s{number}> <{EX}value> "{number}"^^<http://www.w3.org/2001/XMLSchema#integer> .\n'
        f"<{EX}s{number}> <{EX}room> <{EX}room{number // 10}> ."
        for number in range(first, last)
    )


def filled_core(rows):
    """Build a core whose dataset has `rows` sensors."""
    core = memory_core()
    for first in range(0, rows, CHUNK):
        text = sensor_data(first, min(first + CHUNK, rows))
        core._store.dataset.store.load(text.encode(), format=pyoxigraph.RdfFormat.N_TRIPLES)
    return core


def update(query, number, rows):
    """Build an update that changes one result row of the query."""
    sensor = f"<{EX}s{number * 7919 % rows}>"
    if query == "ASK":
        return f"{PREFIX} {'DELETE' if number % 2 else 'INSERT'} DATA {{ :s{rows // 2} :alarm true }}"
    if query == "COUNT":
        return f"{PREFIX} INSERT DATA {{ :n{number} :value {number} }}"
    return (
        f"{PREFIX} DELETE {{ {sensor} :value ?old }} INSERT {{ {sensor} :value {rows + number} }} "
        f"WHERE {{ {sensor} :value ?old }}"
    )


def measure(query, rows):
    """Return the update times, the time of the initial results, and the retained and peak memory in MB."""
    core = filled_core(rows)
    gc.collect()
    before, started_at = resident_mb(), time.perf_counter()
    subscribe_on_core(core, PREFIX + QUERIES[query])
    first_s = time.perf_counter() - started_at
    gc.collect()
    retained_mb = resident_mb() - before
    durations = []
    deadline = time.perf_counter() + TIME_LIMIT_S
    for number in range(UPDATES):
        timed = TimedUpdate(core, update(query, number, rows))
        delta = timed.delta()
        assert delta.added.total() == delta.removed.total() == 1
        assert not Counter(delta.added) & Counter(delta.removed)
        durations.append(timed.told_s)
        if time.perf_counter() > deadline:
            break
    return durations, first_s, retained_mb, peak_mb()


@pytest.fixture(scope="module")
def table():
    results = BenchmarkTable(
        "an update that changes one row; times in us unless noted",
        *(
            "query",
            "rows",
            "updates",
            "p50",
            "p99",
            f": {FEW_ROWS} rows",
            "first results s",
            "MB retained",
            "MB peak",
        ),
    )
    yield results
    results.print()


@pytest.mark.parametrize("query", QUERIES)
def test_reports_latency_of_a_one_row_change_in_small_and_huge_subscription_results(query, table):
    baseline = None
    for rows in (FEW_ROWS, MANY_ROWS):
        durations, first_s, retained_mb, peak = call_in_subprocess(measure, query, rows)
        p50, p99 = (quantile(durations, share) * 1e6 for share in (0.5, 0.99))
        baseline = baseline or p50
        table.add(query, rows, len(durations), p50, p99, f"{p50 / baseline:.2f}", first_s, retained_mb, peak)
