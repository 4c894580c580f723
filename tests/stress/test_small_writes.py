"""Small writes cannot use up a broker's memory, and a broker that has too little to start says so."""

from __future__ import annotations

import contextlib
import itertools
import sys

import httpx
import pytest
from support.memory_caps import cap_memory, format_items, read_totals, send_update, start_broker

from triplewire.clients import cli

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the limit")]

MEGABYTE = 1024 * 1024
FEW_THREADS = ["scheduler.readers=1", "scheduler.evaluators=1"]


def read_problems(broker):
    return httpx.get(f"{broker.http}/health").json()["problems"]


def compute_totals(values):
    return {("", "urn:x:old"): (len(values), sum(values))}


def fill_until_refused(broker, size):
    """Add `size` triples at a time, and return the number that were acknowledged, and whether health warned before."""
    has_warned = False
    with httpx.Client(base_url=broker.http, timeout=600, headers={"Content-Type": "application/n-triples"}) as client:
        for first in itertools.count(0, size):
            response = client.post("/rdf-graph-store?default", content=format_items(size, first=first))
            if not response.is_success:
                break
            assert first < 2_000_000, "no write was refused"
            if first % 4500 < size:
                has_warned = has_warned or "memory" in client.get("/health").json()["problems"]
                assert client.get("/query", params={"query": "ASK { ?s ?p ?o FILTER(?o = 0) }"}).json()["boolean"]
    assert (response.status_code, response.json()["error"]) == (413, "not_enough_memory")
    return first, has_warned


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("engine", "free_megabytes", "size"),
    [
        ("memory", 100, 900),
        ("memory", 100, 20),  # With less, the stacks of new threads can take all that is above the floor.
        ("memory", 140, 500),
        ("memory", 200, 900),
        ("memory", 140, 3000),
        ("memory", 330, 900),  # near the size at which Oxigraph doubles its tables
        ("memory", 560, 900),
        ("disk", 90, 900),
        ("disk", 110, 100),
    ],
)
def test_growth_is_refused_while_queries_and_deletions_go_on(tmp_path, engine, free_megabytes, size):
    settings = ["store.flush_s=3600"]  # The disk engine's buffers then grow with each write.
    with contextlib.ExitStack() as stack:
        broker = start_broker(tmp_path / "data", engine, settings)
        stack.callback(broker.kill)
        cap_bytes = cap_memory(broker, free_megabytes * MEGABYTE)
        count, has_warned = fill_until_refused(broker, size)

        assert has_warned
        assert read_totals(broker) == compute_totals(range(count))
        deletion = send_update("DELETE { ?s :old ?o } WHERE { ?s :old ?o FILTER(?o < 1000) }", broker.http, 0)
        assert deletion.is_success, deletion.text
    broker = start_broker(tmp_path / "data", engine, settings, cap_bytes)
    try:
        assert read_totals(broker) == compute_totals(range(1000, count))
    finally:
        broker.kill()


def test_writes_resume_when_the_limit_is_raised(tmp_path):
    broker = start_broker(tmp_path / "data", "memory")
    try:
        cap_memory(broker, 55 * MEGABYTE)
        count, _ = fill_until_refused(broker, 300)
        assert "ulimit -d" in read_problems(broker)["memory"]["reason"]
        assert send_update("INSERT DATA { :a :b :c }", broker.http, 0).status_code == 413
        cap_memory(broker, 1000 * MEGABYTE)
        assert send_update("INSERT DATA { :a :b :c }", broker.http, 0).is_success
        assert not read_problems(broker)
        assert read_totals(broker) == compute_totals(range(count))
    finally:
        broker.kill()


@pytest.mark.parametrize(
    ("engine", "cap_megabytes", "count"),
    [("disk", 150, 1), ("memory", 250, 1), ("disk", 400, 1), ("memory", 340, 900_000)],
)
def test_start_with_too_little_memory_says_so(tmp_path, engine, cap_megabytes, count):
    (tmp_path / "items.nt").write_text(format_items(count))
    assert cli.run(["load", str(tmp_path / "items.nt"), f"--data={tmp_path / 'data'}", f"--engine={engine}"]) == 0
    with pytest.raises(RuntimeError, match="not enough memory") as failure:
        start_broker(tmp_path / "data", engine, FEW_THREADS, cap_megabytes * MEGABYTE)
    assert "Traceback" not in str(failure.value)
