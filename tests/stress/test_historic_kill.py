"""An import produces the same dataset after its driver, an executor or the broker is killed."""

from __future__ import annotations

import csv
import os
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
import pyspark
import pytest
from support.hand_made_parts import observations, write_parts
from support.histories import (
    MAPPING,
    QUICK,
    dump_default_graph,
    find_spark_executors,
    run,
    run_import_in_background,
)
from support.plain_mapping import map_rows
from support.running import RunningBroker

from triplewire.clients.historic.generator import generate_sensor_csv_rows
from triplewire.clients.historic.mappings import read_mapping

ROWS = int(os.environ.get("TRIPLEWIRE_ROWS", "5000"))
TIMEOUT_S = 300
CHUNK_LINES = 500

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


@contextmanager
def run_broker(data, port=0):
    arguments = ["--data", str(data), "--set=log.level=WARNING", "--http-port", str(port)]
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        yield broker
    finally:
        broker.kill()


@pytest.fixture(scope="module")
def inputs(tmp_path_factory):
    """Write rows and a mapping; return their folder and the triples that plain Python makes of them."""
    folder = tmp_path_factory.mktemp("inputs")
    (folder / "rows.csv").write_text("".join(generate_sensor_csv_rows(ROWS)))
    (folder / "mapping.ttl").write_text(MAPPING)
    lines, rejected = map_rows(
        list(csv.DictReader(generate_sensor_csv_rows(ROWS))), read_mapping(folder / "mapping.ttl")
    )
    assert (len(lines), rejected) == (2 * ROWS, [])
    return folder, sorted(line.encode() for line in lines)


def load_arguments(folder, broker, *extra_arguments):
    return (
        "--mapping",
        folder / "mapping.ttl",
        "--url",
        broker.http,
        "--master",
        "local[2]",
        *QUICK,
        *extra_arguments,
    )


def wait_for(condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def test_csv_import_completes_after_spark_driver_and_executor_are_killed_during_mapping(inputs, tmp_path, monkeypatch):
    """The first run dies before it has written a part. The second maps again, and Spark retries the lost tasks."""
    folder, expected = inputs
    monkeypatch.setenv("SPARK_HOME", str(Path(pyspark.__file__).parent))

    with run_broker(tmp_path / "data") as broker:
        with run_import_in_background(tmp_path, *load_arguments(folder, broker)) as process:
            wait_for(lambda: list((tmp_path / "state").rglob("_temporary")) or process.poll() is not None)
            assert process.poll() is None
            process.kill()
            process.wait()
        assert not dump_default_graph(broker.http)
        with run_import_in_background(
            tmp_path, *load_arguments(folder, broker, "--master", "local-cluster[2,1,1024]")
        ) as process:
            wait_for(lambda: find_spark_executors(process.pid) or process.poll() is not None)
            since = time.time()  # the first run may have left temporary folders behind
            wait_for(lambda: is_writing_parts(tmp_path / "state", since) or process.poll() is not None)
            assert process.poll() is None
            find_spark_executors(process.pid)[0].kill()
            errors = process.communicate(timeout=TIMEOUT_S)[1]
            assert process.returncode == 0, errors
        assert dump_default_graph(broker.http) == expected


def is_writing_parts(state_folder, since):
    """Check whether Spark has changed a temporary output folder after the given time."""
    with suppress(FileNotFoundError):
        return any(path.stat().st_mtime > since for path in state_folder.rglob("_temporary"))
    return False


def test_bulk_load_resumes_after_the_loader_is_killed_alone_or_together_with_the_broker(tmp_path):
    lines = observations(30_000)
    files = write_parts(tmp_path / "parts", lines, 4, gzipped=True)
    port = 0
    for victims in ("driver", "both", "driver", "both"):
        with run_broker(tmp_path / "data", port) as broker:
            port = httpx.URL(broker.http).port
            # The driver saves its progress after the first chunk, before it sends the second.
            target = count_triples(broker) + CHUNK_LINES
            with run_import_in_background(tmp_path, *parts_arguments(files, broker)) as process:
                wait_for(lambda target=target: count_triples(broker) > target or process.poll() is not None)
                assert process.poll() is None
                if victims == "both":
                    broker.kill()
                process.kill()
                process.wait()
    with run_broker(tmp_path / "data", port) as broker:
        result = run(tmp_path, *parts_arguments(files, broker), timeout=TIMEOUT_S)
        assert result.returncode == 0, result.stderr
        assert "loaded before" in result.stderr
        assert dump_default_graph(broker.http) == sorted_triples(lines)


def test_load_continues_after_broker_is_killed_and_restarted(tmp_path):
    lines = observations(30_000)
    files = write_parts(tmp_path / "parts", lines, 4, gzipped=True)
    with run_broker(tmp_path / "data") as broker:
        port = httpx.URL(broker.http).port
        with run_import_in_background(tmp_path, *parts_arguments(files, broker)) as process:
            wait_for(lambda: count_triples(broker) or process.poll() is not None)
            assert process.poll() is None
            broker.kill()
            with run_broker(tmp_path / "data", port) as restarted:
                errors = process.communicate(timeout=TIMEOUT_S)[1]
                assert process.returncode == 0, errors
                assert dump_default_graph(restarted.http) == sorted_triples(lines)


def parts_arguments(files, broker):
    # Small chunks, so that the load is still running when the test sees its first triples.
    return ("parts", files.directory, "--url", broker.http, "--chunk-max", CHUNK_LINES)


def count_triples(broker):
    response = httpx.post(
        f"{broker.http}/query",
        data={"query": "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }"},
        headers={"Accept": "text/csv"},
    )
    return int(response.text.split()[1])


def sorted_triples(lines):
    return sorted(line.rstrip(b"\n") for line in lines)
