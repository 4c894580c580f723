"""The cost of replacing and dropping a large graph, as a site does that refreshes its model every night.

The graph consists of renamed copies of LDBC's sample network, in which memberships, likes and friendships are blank
nodes. With `TRIPLEWIRE_BENCH_BASELINE`, another installation is measured too. `TRIPLEWIRE_BENCH_TRIPLES` is the size of
the graph in memory. The other setups get a tenth of it.
"""

from __future__ import annotations

import gzip
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count, islice

import httpx
import pytest
from bench.measured_broker import TIMEOUT_S, MeasuredBroker, list_executables
from support.benchmarks import BenchmarkTable
from support.requirements import LDBC_DATA

TRIPLES = int(os.environ.get("TRIPLEWIRE_BENCH_TRIPLES", "2000000"))
LIMITS = [
    "--set=limits.body_bytes=1000000000",
    f"--set=scheduler.timeout_s={TIMEOUT_S}",
    f"--set=limits.update_s={TIMEOUT_S}",
]
SETUPS = {
    "memory": (TRIPLES, []),
    "disk": (TRIPLES // 10, ["--set=store.engine=disk"]),
    "rdfs-plus": (TRIPLES // 10, ["--set=inference.rules=rdfs-plus", "--set=inference.graphs=*"]),
}
SCHEMA = b"".join(
    b"<http://www.ldbc.eu/ldbc_socialnet/1.0/vocabulary/%b> <http://www.w3.org/2000/01/rdf-schema#%b> <urn:%b> .\n"
    % statement
    for statement in [(b"Post", b"subClassOf", b"Message"), (b"hasPerson", b"domain", b"Membership")]
)

pytestmark = [pytest.mark.needs_data("ldbc"), pytest.mark.timeout(3600)]


def build_documents(size):
    """Return today's document and tomorrow's, in which about one triple in two hundred differs."""
    source = gzip.decompress((LDBC_DATA / "social.nt.gz").read_bytes())
    source = re.sub(rb"<[^>]*/data/edge(\w+)>", rb"_:COPY\1", source).replace(b"/1.0/data/", b"/1.0/data/COPY")
    copies = (source.replace(b"COPY", b"c%d" % number).splitlines(keepends=True)[-size:] for number in count())
    lines = [SCHEMA, *islice((line for copy in copies for line in copy), size)]
    today = b"".join(lines)
    lines[::13] = [line.replace(b'browserUsed> "', b'browserUsed> "New ') for line in lines[::13]]
    return today, b"".join(lines)


def measure_write(broker, method, document=b""):
    """Return the broker's CPU seconds for a write of the graph, and the longest wait of another client's updates."""
    url = f"{broker.url}/rdf-graph-store?graph=urn:model"
    headers = {"Content-Type": "application/n-triples"}
    initial_ms = broker.read_cpu_ms_when_idle()
    longest_wait_s = 0.0
    with ThreadPoolExecutor(1) as pool:
        response = pool.submit(httpx.request, method, url, content=document, headers=headers, timeout=TIMEOUT_S)
        while not response.done():
            started_at = time.perf_counter()
            broker.update(f"INSERT DATA {{ <urn:probe> <urn:at> {time.time_ns() // 1000} }}")
            longest_wait_s = max(longest_wait_s, time.perf_counter() - started_at)
            time.sleep(0.1)
    response.result().raise_for_status()
    return (broker.read_cpu_ms_when_idle() - initial_ms) / 1000, longest_wait_s


@pytest.mark.parametrize("setup", SETUPS)
def test_refresh_and_drop(setup, tmp_path):
    size, arguments = SETUPS[setup]
    today, tomorrow = build_documents(size)
    writes = {"first PUT": ("PUT", today), "PUT with 0.5 % changed": ("PUT", tomorrow), "DELETE": ("DELETE", b"")}
    table = BenchmarkTable(f"{size:,} triples, {setup}", "", "version", "CPU seconds", "longest wait in seconds")
    for version, executable in list_executables().items():
        store_arguments = ["--data", str(tmp_path / version), *LIMITS, *arguments]
        with closing(MeasuredBroker(version, executable, store_arguments)) as broker:
            for name, write in writes.items():
                table.add(name, version, *measure_write(broker, *write))
    table.print()


def test_first_put_under_subscriptions(tmp_path):
    document, _ = build_documents(TRIPLES * 3 // 20)
    predicates = sorted({line.split()[1].decode() for line in document.splitlines()})
    table = BenchmarkTable(f"A first PUT of {TRIPLES * 3 // 20:,} triples", "version", "subscriptions", "CPU seconds")
    for version, executable in list_executables().items():
        for subscription_count in (0, 30):
            arguments = ["--data", str(tmp_path / f"{version}{subscription_count}"), *LIMITS]
            with closing(MeasuredBroker(version, executable, arguments)) as broker, broker.connect_subscriber() as ws:
                for predicate in predicates[:subscription_count]:
                    ws.subscribe(f"SELECT ?o {{ GRAPH <urn:model> {{ <urn:absent> {predicate} ?o }} }}")
                table.add(version, subscription_count, measure_write(broker, "PUT", document)[0])
    table.print()
