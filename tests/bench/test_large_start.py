"""CPU time and memory of the disk engine's start with a retention policy, and with unchanged rules.

`TRIPLEWIRE_BENCH_TRIPLES` is the size. `TRIPLEWIRE_BENCH_DIRECTORY` may name a folder that keeps the data directories
between runs, and `TRIPLEWIRE_BENCH_BASELINE` the `triplewire` script of another installation to measure too.
"""

from __future__ import annotations

import os
import shutil
import sysconfig
from datetime import UTC, datetime
from pathlib import Path

import httpx
import psutil
import pytest
from bench.workloads.campus import FIRST_OBSERVED_AT, TIME_PROPERTY, count_observations, generate_campus, load_directory
from pyoxigraph import NamedNode, Quad
from support.benchmarks import BenchmarkTable
from support.processes import read_peak_mb
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH

TRIPLES = int(os.environ.get("TRIPLEWIRE_BENCH_TRIPLES", "500000"))
CURRENT = str(Path(sysconfig.get_path("scripts"), "triplewire"))  # a preloaded fork would not pay for its imports
EXECUTABLES = {"current": CURRENT}
if baseline := os.environ.get("TRIPLEWIRE_BENCH_BASELINE"):
    EXECUTABLES["baseline"] = baseline
RULES = ("--set=inference.rules=rdfs-plus", "--set=inference.max_triples=100000000")
HEADINGS = ("broker", "start", "quads", "CPU s", "peak MB")
pytestmark = pytest.mark.timeout(3600)


@pytest.fixture(scope="module")
def campus(tmp_path_factory):
    directory = Path(os.environ.get("TRIPLEWIRE_BENCH_DIRECTORY") or tmp_path_factory.mktemp("campus"), str(TRIPLES))
    if not directory.exists():
        load_directory(directory, generate_campus(TRIPLES))
    return directory


def measure_start(directory, executable, *arguments, is_done=lambda _: True):
    """Return the quads, CPU seconds and peak megabytes of a start, up to a health report that satisfies `is_done`."""
    arguments = ("--data", str(directory), "--set=store.engine=disk", *arguments)
    broker = RunningBroker.start(*arguments, memory=False, executable=executable)
    try:
        with httpx.Client(base_url=broker.http, timeout=60) as client:
            health = wait_until(lambda: is_done(report := client.get("/health").json()) and report, 600)
        process = psutil.Process(broker.process.pid)
        cpu_s = sum(sum(each.cpu_times()[:4]) for each in (process, *process.children(recursive=True)))
        return health["dataset"]["quads"], cpu_s, read_peak_mb(process.pid)
    finally:
        broker.stop()


def test_start_with_a_retention_policy_including_its_first_scan(campus):
    table = BenchmarkTable("Start of the disk engine with retention", *HEADINGS)
    # The first observation expires in half an hour.
    max_age_s = int((datetime.now(UTC) - FIRST_OBSERVED_AT).total_seconds()) + 1800
    policy = (f"--set=retention.old.time_property={TIME_PROPERTY}", f"--set=retention.old.max_age=PT{max_age_s}S")

    def has_scanned(health):
        return health["retention"]["watched"] == count_observations(TRIPLES)

    for name, executable in EXECUTABLES.items():
        table.add(name, "plain", *measure_start(campus, executable))
        table.add(name, "retention", *measure_start(campus, executable, *policy, is_done=has_scanned))
    table.print()


def test_restart_with_unchanged_rules(campus, tmp_path):
    table = BenchmarkTable("Start of the disk engine with inference", *HEADINGS)
    directory = tmp_path / "data"
    shutil.copytree(campus, directory)
    table.add("current", "new rules", *measure_start(directory, CURRENT, *RULES))
    for name, executable in EXECUTABLES.items():
        table.add(name, "unchanged rules", *measure_start(directory, executable, *RULES))
    # The same quads without inference: the graph of inferred triples gets another name.
    dataset = open_dataset(StoreConfig(data=str(directory), engine="disk"), JournalConfig())
    markers = frozenset(dataset.store.quads_for_pattern(None, None, None, INFERRED_GRAPH))
    copies = frozenset(Quad(*quad.triple, NamedNode("urn:plain")) for quad in markers)
    dataset.write_delta(QuadDelta(copies, markers, dropped_graphs=frozenset({INFERRED_GRAPH})))
    dataset.close()
    table.add("current", "as many plain quads", *measure_start(directory, CURRENT))
    table.print()
