"""Speed of loading parts into a running broker and into a data directory, compared with Oxigraph's own programs.

The target on an idle machine: during a load of a million rows (TRIPLEWIRE_ROWS=1000000), updates have a p99
of at most 50 ms.
"""

from __future__ import annotations

import csv
import os
import shutil
import subprocess
import sysconfig
import time
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path

import httpx
import pytest
from support.benchmarks import BenchmarkTable, quantile
from support.hand_made_parts import write_parts
from support.probing import probe_update_latency
from support.running import RunningBroker, RunningOxigraph

from triplewire.clients.historic.generator import generate_sensor_csv_rows
from triplewire.clients.historic.loading.loading import load_into_broker, load_into_data_directory
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

ROWS = int(os.environ.get("TRIPLEWIRE_ROWS", "100000"))
QUADS_PER_ROW = 5
TARGET_P99_MS = 50.0
BASE = "http://example.org/"
SOSA = "http://www.w3.org/ns/sosa/"
XSD = "http://www.w3.org/2001/XMLSchema#"
TYPE = "http://www.w3.org/1999/02/22-rdf-syntax-ns#type"


def map_row(row):
    """Yield the N-Triples lines of one row."""
    station, name, value, _, time_ = row
    timestamp = f"{datetime.fromisoformat(time_).astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
    subject = f"<{BASE}observation/{station}/{name}/{timestamp}>"
    yield f"{subject} <{TYPE}> <{SOSA}Observation> .\n"
    yield f"{subject} <{SOSA}madeBySensor> <{BASE}sensor/{station}> .\n"
    yield f"{subject} <{SOSA}observedProperty> <{BASE}property/{name}> .\n"
    yield f'{subject} <{SOSA}resultTime> "{timestamp}"^^<{XSD}dateTime> .\n'
    yield f'{subject} <{SOSA}hasSimpleResult> "{value}"^^<{XSD}decimal> .\n'


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    records = csv.reader(islice(generate_sensor_csv_rows(ROWS), 1, None))
    lines = sorted(line.encode() for row in records for line in map_row(row))
    return write_parts(tmp_path_factory.mktemp("parts"), lines, 8)


@pytest.mark.timeout(1800)
def test_reports_bulk_load_rate_and_latency_of_concurrent_updates(files, tmp_path):
    assert files.total_lines == ROWS * QUADS_PER_ROW
    table = BenchmarkTable(
        f"{ROWS:,} rows, {files.total_lines:,} quads", "way", "rows/s", "p50 ms", "p99 ms", "worst ms"
    )
    unmeasured = (None,) * 3
    table.add("oxigraph load", ROWS / oxigraph_load(files, tmp_path / "theirs"), *unmeasured)
    for name, location in (
        ("oxigraph serve, memory", None),
        ("oxigraph serve, disk", str(tmp_path / "served")),
    ):
        table.add(name, ROWS / oxigraph_serve(files, location), *unmeasured)
    for engine in ("memory", "disk"):
        seconds = load_into_data_directory(files, tmp_path / engine, engine=engine)
        table.add(f"ours, offline, {engine}", ROWS / seconds, *unmeasured)
        shutil.rmtree(tmp_path / engine)
    unprobed_s, _ = load_online(files, tmp_path / "alone", probed=False)
    table.add("ours, running", ROWS / unprobed_s, *unmeasured)
    seconds, latencies = load_online(files, tmp_path / "probed", probed=True)
    quantiles_ms = [quantile(latencies, share) * 1000 for share in (0.5, 0.99, 1.0)]
    table.add("ours, running, 50 updates/s beside it", ROWS / seconds, *quantiles_ms)
    table.print()
    verdict = "within" if quantiles_ms[1] <= TARGET_P99_MS else "OVER"
    print(f"updates beside a load: p99 {quantiles_ms[1]:.1f} ms, {verdict} the bar of {TARGET_P99_MS:.0f} ms")
    assert len(latencies) > seconds  # at least one update a second got through


def oxigraph_load(files, location):
    started_at = time.perf_counter()
    subprocess.run(
        [program(), "load", "--location", location, "--format", "nq", "--file", *paths(files)],
        check=True,
        capture_output=True,
    )
    elapsed_s = time.perf_counter() - started_at
    shutil.rmtree(location)
    return elapsed_s


def oxigraph_serve(files, location):
    """Load with one request per part, as Oxigraph's documentation recommends, and return the seconds."""
    server = RunningOxigraph.start(location)
    try:
        started_at = time.perf_counter()
        for path in paths(files):
            with path.open("rb") as file:
                response = httpx.post(
                    f"{server.url}/store?no_transaction",
                    content=file,
                    headers={"content-type": "application/n-quads"},
                    timeout=600,
                )
            response.raise_for_status()
        elapsed_s = time.perf_counter() - started_at
        assert count(server.query) == files.total_lines
        return elapsed_s
    finally:
        server.stop()


def load_online(files, data, *, probed):
    """Load into a running broker. Return the load's seconds and the latencies of concurrent updates."""
    for stale in Path(files.directory).glob(".loading-*"):
        stale.unlink()
    broker = RunningBroker.start("--data", str(data), "--set=log.level=WARNING", memory=False)
    latencies = []
    try:
        with SparqlClient(broker.http, settings=ClientSettings(urgency=6)) as client:
            if probed:
                with probe_update_latency(broker.http) as latencies:
                    loaded = load_into_broker(files, client, broker.http)
            else:
                loaded = load_into_broker(files, client, broker.http)
        assert loaded.sent_line_count == files.total_lines
        assert count(f"{broker.http}/query") == files.total_lines + probed
        return loaded.duration_s, latencies
    finally:
        broker.kill()
        shutil.rmtree(data)


def count(url):
    response = httpx.post(
        url,
        data={"query": "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }"},
        headers={"Accept": "text/csv"},
        timeout=120,
    )
    response.raise_for_status()
    return int(response.text.split()[1])


def paths(files):
    return [Path(files.directory) / part.name for part in files.manifest_entries]


def program():
    return Path(sysconfig.get_path("scripts")) / "oxigraph"
