"""CPU time of `triplewire load` for valid files, into a directory and into a running broker.

With `TRIPLEWIRE_BENCH_BASELINE`, another installation takes turns with this one. `TRIPLEWIRE_BENCH_TRIPLES` is the size
of the file, and `TRIPLEWIRE_BENCH_ROUNDS` the number of runs, of which the cheapest counts.
"""

from __future__ import annotations

import gzip
import os
from contextlib import closing
from random import Random

import pytest
from bench.measured_broker import MeasuredBroker, list_executables
from bench.test_import_cost import measure_command
from pyoxigraph import Literal, NamedNode, RdfFormat, Triple, serialize
from support.benchmarks import BenchmarkTable

TRIPLES = int(os.environ.get("TRIPLEWIRE_BENCH_TRIPLES", "200000"))
ROUNDS = int(os.environ.get("TRIPLEWIRE_BENCH_ROUNDS", "3"))
NAMESPACE = "http://example.org/"


def write_catalog(path):
    """Write works with ten properties each, in the format and with the compression that the name has."""
    rng = Random(1)

    def build_triple(number):
        values = (
            Literal(f"Title {rng.random()}", language="en"),
            Literal(number),
            NamedNode(f"{NAMESPACE}{number % 997}"),
        )
        return Triple(
            NamedNode(f"{NAMESPACE}work{number // 10}"), NamedNode(f"{NAMESPACE}p{number % 10}"), rng.choice(values)
        )

    format_ = RdfFormat.from_extension(path.suffixes[0][1:])
    data = serialize(map(build_triple, range(TRIPLES)), format=format_, prefixes={"ex": NAMESPACE})
    path.write_bytes(gzip.compress(data) if path.suffix == ".gz" else data)


def measure_load(executable, file, target, folder):
    """Return the CPU seconds of the command and the broker together."""
    folder.mkdir()
    if target == "directory":
        return measure_command(folder, executable, "load", file, "--data=data")
    with closing(MeasuredBroker(folder.name, executable, ["--memory"])) as broker:
        initial_ms = broker.read_cpu_ms_when_idle()
        command_s = measure_command(folder, executable, "load", file, f"--url={broker.url}")
        return command_s + (broker.read_cpu_ms_when_idle() - initial_ms) / 1000


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("target", ["directory", "broker"])
@pytest.mark.parametrize("name", ["works.nt", "works.ttl.gz", "works.jsonld"])
def test_cpu_time_of_a_clean_load(name, target, tmp_path):
    write_catalog(tmp_path / name)
    executables = list_executables()
    costs = {version: [] for version in executables}
    for number in range(ROUNDS):
        for version, executable in executables.items():
            costs[version].append(measure_load(executable, tmp_path / name, target, tmp_path / f"{version}{number}"))
    table = BenchmarkTable(f"{TRIPLES:,} triples from {name} into a {target}", "", "CPU seconds", "current / this")
    for version, seconds in costs.items():
        table.add(version, min(seconds), f"{min(costs['current']) / min(seconds):.2f}")
    table.print()
