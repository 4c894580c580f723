"""Loading parts into a broker that others use, into its directory, and the same by Oxigraph's own programs, in one run.

Prints figures; asserts that everything is there.  The bar, for a machine with nothing else to do: updates beside a load
of a million rows (TRIPLEWIRE_ROWS=1000000) have a p99 of at most 50 ms.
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
from support.benchmarks import Table, quantile
from support.hand_made_parts import write_parts
from support.probing import probing
from support.running import RunningBroker, RunningOxigraph

from triplewire.clients.historic.generator import rows
from triplewire.clients.historic.loading.loading import load_into_broker, load_offline
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

ROWS = int(os.environ.get("TRIPLEWIRE_ROWS", "100000"))
QUADS_OF_A_ROW = 5
BAR_MS = 50.0
HERE = "http://example.org/"
SOSA = "http://www.w3.org/ns/sosa/"
XSD = "http://www.w3.org/2001/XMLSchema#"
TYPE = "http://www.w3.org/1999/02/22-rdf-syntax-ns#type"


def lines_of(row):
    """What a mapping makes of one row."""
    station, name, value, _, time_ = row
    moment = f"{datetime.fromisoformat(time_).astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
    subject = f"<{HERE}observation/{station}/{name}/{moment}>"
    yield f"{subject} <{TYPE}> <{SOSA}Observation> .\n"
    yield f"{subject} <{SOSA}madeBySensor> <{HERE}sensor/{station}> .\n"
    yield f"{subject} <{SOSA}observedProperty> <{HERE}property/{name}> .\n"
    yield f'{subject} <{SOSA}resultTime> "{moment}"^^<{XSD}dateTime> .\n'
    yield f'{subject} <{SOSA}hasSimpleResult> "{value}"^^<{XSD}decimal> .\n'


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    made = csv.reader(islice(rows(ROWS), 1, None))
    lines = sorted(line.encode() for row in made for line in lines_of(row))
    return write_parts(tmp_path_factory.mktemp("parts"), lines, 8)


@pytest.mark.timeout(1800)
def test_loading(files, tmp_path):
    """Rows a second each way; what others' updates take beside it."""
    assert files.lines == ROWS * QUADS_OF_A_ROW
    table = Table(f"{ROWS:,} rows, {files.lines:,} quads", "way", "rows/s", "p50 ms", "p99 ms", "worst ms")
    unmeasured = (None,) * 3
    table.add("oxigraph load", ROWS / oxigraph_load(files, tmp_path / "theirs"), *unmeasured)
    for name, location in (
        ("oxigraph serve, memory", None),
        ("oxigraph serve, disk", str(tmp_path / "served")),
    ):
        table.add(name, ROWS / oxigraph_serve(files, location), *unmeasured)
    for engine in ("memory", "disk"):
        seconds = load_offline(files, tmp_path / engine, engine=engine)
        table.add(f"ours, offline, {engine}", ROWS / seconds, *unmeasured)
        shutil.rmtree(tmp_path / engine)
    alone, _ = online(files, tmp_path / "alone", probed=False)
    table.add("ours, running", ROWS / alone, *unmeasured)
    seconds, latencies = online(files, tmp_path / "probed", probed=True)
    found = [quantile(latencies, share) * 1000 for share in (0.5, 0.99, 1.0)]
    table.add("ours, running, 50 updates/s beside it", ROWS / seconds, *found)
    table.print()
    verdict = "within" if found[1] <= BAR_MS else "OVER"
    print(f"updates beside a load: p99 {found[1]:.1f} ms, {verdict} the bar of {BAR_MS:.0f} ms")
    assert len(latencies) > seconds  # at least one a second: nobody was shut out


def oxigraph_load(files, location):
    began = time.perf_counter()
    subprocess.run(
        [program(), "load", "--location", location, "--format", "nq", "--file", *paths(files)],
        check=True,
        capture_output=True,
    )
    took = time.perf_counter() - began
    shutil.rmtree(location)
    return took


def oxigraph_serve(files, location):
    """One request for each part, as its documentation says of bulk loads."""
    server = RunningOxigraph.start(location)
    try:
        began = time.perf_counter()
        for path in paths(files):
            with path.open("rb") as file:
                response = httpx.post(
                    f"{server.url}/store?no_transaction",
                    content=file,
                    headers={"content-type": "application/n-quads"},
                    timeout=600,
                )
            response.raise_for_status()
        took = time.perf_counter() - began
        assert count(server.query) == files.lines
        return took
    finally:
        server.stop()


def online(files, data, *, probed):
    """The seconds of the load, and of each update beside it."""
    for stale in Path(files.directory).glob(".loading-*"):
        stale.unlink()
    broker = RunningBroker.start("--data", str(data), "--set=log.level=WARNING", memory=False)
    latencies = []
    try:
        with SparqlClient(broker.http, settings=ClientSettings(urgency=6)) as client:
            if probed:
                with probing(broker.http) as latencies:
                    loaded = load_into_broker(files, client, broker.http)
            else:
                loaded = load_into_broker(files, client, broker.http)
        assert loaded.lines == files.lines
        assert count(f"{broker.http}/query") == files.lines + probed
        return loaded.seconds, latencies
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
    return [Path(files.directory) / part.name for part in files.parts]


def program():
    return Path(sysconfig.get_path("scripts")) / "oxigraph"
