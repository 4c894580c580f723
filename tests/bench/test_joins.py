"""CPU time of joins on a social network, as queries and as new subscriptions, beside pyoxigraph alone.

Most of the queries have an order of joins that costs many times as much as the best one. Each runs once before it is
measured, so the figures leave out the first planning and its probes.
"""

from __future__ import annotations

import gzip
import re
import time
from contextlib import closing
from pathlib import Path
from statistics import geometric_mean

import pyoxigraph as ox
import pytest
from bench.measured_broker import MeasuredBroker
from bench.result_rows import count_notified_rows, count_response_rows
from support.benchmarks import BenchmarkTable
from support.requirements import LDBC_DATA

# Added to both sides of a ratio, so that the fixed cost of a request does not dominate the small queries.
FIXED_COST_MS = 5
LINES_PER_REQUEST = 20_000


def read_queries():
    text = Path(__file__).with_name("workloads").joinpath("social_queries.rq").read_text()
    prologue, *parts = re.split(r"^## (.*)\n", text, flags=re.MULTILINE)
    return {name: prologue + query for name, query in zip(parts[::2], parts[1::2], strict=True)}


def run_in_pyoxigraph(store, query):
    started_at = time.thread_time()
    body = store.query(query).serialize(format=ox.QueryResultsFormat.JSON)
    return (time.thread_time() - started_at) * 1000, count_response_rows(body)


def run_as_query(broker, query):
    broker.query(query + "# first")
    before_ms = broker.read_cpu_ms_when_idle()
    body = broker.query(query + "# again")
    return broker.read_cpu_ms_when_idle() - before_ms, count_response_rows(body)


def run_as_subscription(broker, query):
    with broker.connect_subscriber() as subscriber:
        before_ms = broker.read_cpu_ms_when_idle()
        message = subscriber.exchange({"subscribe": {"sparql": query}})
        return broker.read_cpu_ms_when_idle() - before_ms, count_notified_rows([message])


@pytest.mark.needs_data("ldbc")
@pytest.mark.timeout(900)
def test_reports_cpu_time_of_joins_beside_pyoxigraph():
    store = ox.Store()
    store.bulk_load(gzip.decompress((LDBC_DATA / "social.nt.gz").read_bytes()), ox.RdfFormat.N_TRIPLES)
    # pyoxigraph turns an xsd:long into an xsd:integer, and the broker does not. Both must have the same terms.
    lines = store.dump(format=ox.RdfFormat.N_TRIPLES, from_graph=ox.DefaultGraph()).splitlines(keepends=True)
    table = BenchmarkTable(f"CPU time in ms, {len(store):,} triples", "query", "pyoxigraph", "query", "subscription")
    ratios = []
    with closing(MeasuredBroker("current")) as broker:
        for start in range(0, len(lines), LINES_PER_REQUEST):
            broker.load_turtle(b"".join(lines[start : start + LINES_PER_REQUEST]))
        for name, query in read_queries().items():
            bare_ms, expected = run_in_pyoxigraph(store, query)
            query_ms, query_rows = run_as_query(broker, query)
            start_ms, initial_rows = run_as_subscription(broker, query)
            assert query_rows == initial_rows == expected, name
            table.add(name, bare_ms, query_ms, start_ms)
            ratios.append([(each + FIXED_COST_MS) / (bare_ms + FIXED_COST_MS) for each in (query_ms, start_ms)])
    columns = list(zip(*ratios, strict=True))
    table.add("ratio, geometric mean", None, *map(geometric_mean, columns))
    table.add("ratio, worst", None, *map(max, columns))
    table.print()
