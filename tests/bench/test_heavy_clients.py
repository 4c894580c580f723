"""Latency of other clients, and the broker's memory, while one client sends huge bodies or endless requests.

The other clients send 50 requests a second. Latency counts from when a request was due, so a pause affects
all later ones.
"""

from __future__ import annotations

import http.client
import os
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path

import httpx
import pytest
from support.benchmarks import BenchmarkTable, quantile
from support.running import RunningBroker
from support.subscriber import Subscriber

from triplewire.broker.config import LimitsConfig

BYTES = int(os.environ.get("TRIPLEWIRE_BODY_BYTES", LimitsConfig().body_bytes))
UPDATE, GRAPH = ("/update", "application/sparql-update"), "/rdf-graph-store?default"
TRIPLE = "<http://example.org/observation/{0}> <http://www.w3.org/ns/sosa/hasSimpleResult> {0}.5 .\n"
FILE = (
    "--b\r\nContent-Type: text/turtle\r\n\r\n" + "".join(TRIPLE.replace("{0}", f"{{0}}{n}") for n in range(8)) + "\r\n"
)
ROW = '(<http://example.org/observation/{0}> "reading {0} of the sensor in the north wing")\n'
# Path, media type, and the body's prefix, repeated part and suffix
BODIES = {
    "INSERT DATA": (*UPDATE, "INSERT DATA {", TRIPLE, "}"),
    "INSERT WHERE": (*UPDATE, "INSERT {", TRIPLE, "} WHERE {}"),
    "long literals": (
        *UPDATE,
        "INSERT {",
        "<urn:s{0}> <urn:p> '{0}" + "where " * 2_500_000 + "' .",
        "} WHERE {}",
    ),
    "VALUES": (*UPDATE, "INSERT { ?s <urn:p> ?o } WHERE { VALUES (?s ?o) {", ROW, "} }"),
    "Turtle": (GRAPH, "text/turtle", "", TRIPLE, ""),
    "small files": (GRAPH, "multipart/form-data; boundary=b", "", FILE, "--b--"),
}
PRODUCT = "SELECT (COUNT(*) AS ?n) { ?a ?b ?c . ?d ?e ?f . ?g ?h ?i }"
pytestmark = pytest.mark.timeout(900)


@pytest.fixture(scope="module")
def table():
    results = BenchmarkTable(
        "beside one heavy client", "it sends", "takes s", "others", "p99 ms", "most ms", "memory : body"
    )
    yield results
    results.print()


@pytest.fixture
def broker():
    running = RunningBroker.start("--set=log.level=WARNING", "--set=limits.update_s=300")
    yield running
    assert running.stop() == 0


@contextmanager
def measure_other_clients(broker, form, linger_s=0.5):
    """Send requests during the block. The yielded list then holds their latency figures."""
    stop, row = threading.Event(), []

    def send_requests():
        waits, started_at = [], time.perf_counter()
        with closing(http.client.HTTPConnection(broker.http.removeprefix("http://"), timeout=300)) as client:
            while (due := started_at + len(waits) / 50) < time.perf_counter() or not stop.wait(
                due - time.perf_counter()
            ):
                text = "ASK { <urn:a> ?p ?o }" if form == "query" else f"INSERT DATA {{ <urn:a> <urn:n> {len(waits)} }}"
                client.request("POST", f"/{form}", text, {"Content-Type": f"application/sparql-{form}"})
                response = client.getresponse()
                assert response.read() and response.status == 200
                waits.append((time.perf_counter() - due) * 1e3)
        return time.perf_counter() - started_at, form, quantile(waits, 0.99), max(waits)

    with ThreadPoolExecutor(1) as pool:
        measuring = pool.submit(send_requests)
        try:
            yield row
            time.sleep(linger_s)  # memory is freed, and readers catch up
        finally:
            stop.set()
        row += measuring.result()


def post(broker, path, kind, body):
    return httpx.post(broker.http + path, content=body, headers={"Content-Type": kind}, timeout=800)


def fill(broker, quads):
    for first in range(0, quads, 10_000):
        data = "".join(map(TRIPLE.format, range(first, first + 10_000)))
        post(broker, *UPDATE, f"INSERT DATA {{ {data} }}").raise_for_status()


def peak_bytes(broker):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())[1]) * 1024


@pytest.mark.parametrize("name", BODIES)
def test_reports_query_latency_while_another_client_posts_the_largest_allowed_body(name, broker, table):
    """The memory figure includes the stored data."""
    path, kind, prefix, each, end = BODIES[name]
    body = bytearray(prefix.encode())
    for part in map(each.format, count(1)):
        if len(body) + len(part) + len(end) > BYTES:
            break
        body += part.encode()
    body, before = bytes(body + end.encode()), peak_bytes(broker)
    with measure_other_clients(broker, "query") as row:
        response = post(broker, path, kind, (body[at : at + 2**20] for at in range(0, len(body), 2**20)))
    assert response.is_success, response.text
    table.add(name, *row, (peak_bytes(broker) - before) / len(body))


def test_reports_query_latency_while_a_million_quads_are_dropped(broker, table):
    """During the compaction that follows, Oxigraph frees the old store without releasing the GIL."""
    fill(broker, 1_000_000)
    with measure_other_clients(broker, "query", linger_s=0) as row:
        post(broker, *UPDATE, "DROP ALL").raise_for_status()
    table.add("DROP ALL", *row, None)
    with measure_other_clients(broker, "query", linger_s=10) as row:
        pass
    assert httpx.get(f"{broker.http}/health").json()["dataset"]["renewals"]
    table.add("the compaction after it", *row, None)


def test_reports_latency_of_other_clients_while_a_subscription_query_runs_to_its_timeout(broker, table):
    fill(broker, 100_000)
    with (
        measure_other_clients(broker, "query") as queries,
        measure_other_clients(broker, "update") as updates,
        Subscriber(broker.ws) as client,
    ):
        client.say({"subscribe": {"sparql": PRODUCT}})
        assert "limits.query_s" in client.hear(90)["error_description"]
    for row in (queries, updates):
        table.add("a product, subscribed", *row, None)


def test_reports_query_latency_while_an_update_runs_to_its_timeout(table):
    broker = RunningBroker.start("--set=log.level=WARNING", "--set=limits.update_s=5")
    try:
        fill(broker, 100_000)
        with measure_other_clients(broker, "query") as row:
            assert post(broker, *UPDATE, f"INSERT {{ <urn:a> <urn:n> ?n }} WHERE {{ {PRODUCT} }}").status_code == 504
        table.add("a product, inserted", *row, None)
    finally:
        broker.stop()
