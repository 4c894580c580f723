"""CPU time of `triplewire import` and the broker together, beside that of a plain PySpark job.

`TRIPLEWIRE_BENCH_BASELINE` may name the `triplewire` script of another installation, which is then measured in the same
run, always on Spark. Select cases with pytest's `-k`.
"""

from __future__ import annotations

import json
import math
import os
import subprocess
import sys
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from random import Random

import pytest
from bench.measured_broker import MeasuredBroker, list_executables
from bench.test_backfill import MAPPING, PROPERTIES, SETTINGS, START_S, STATIONS
from bench.test_historic_mapping import CPU_SECONDS
from support.benchmarks import BenchmarkTable

from triplewire.clients import SparqlClient

QUADS_PER_OBSERVATION = 5


@dataclass(frozen=True)
class Case:
    """An import of at least `min_readings` readings, as points of a history or as parts with quads."""

    kind: str
    min_readings: int
    options: tuple[str, ...] = ()

    @property
    def hours(self):
        return math.ceil(self.min_readings / STATIONS / PROPERTIES)

    @property
    def readings(self):
        return self.hours * STATIONS * PROPERTIES


CASES = {
    "rows_1000_no_spark": Case("points", 1000 * PROPERTIES, ("--no-spark",)),
    "points_500k": Case("points", 500_000),
    "points_4m": Case("points", 4_000_000),
    "observations_1m": Case("quads", 1_000_000),
}


def write_import_files(folder, hours):
    """Write a mapping and its readings. The values rarely repeat, so that no cache hides their cost."""
    rng = Random(1)
    with (folder / "readings.csv").open("w") as file:
        print("station", "time", *(f"p{number}" for number in range(PROPERTIES)), sep=",", file=file)
        for station in range(STATIONS):
            for hour in range(hours):
                moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(START_S + 3600 * hour))
                values = (f"{rng.uniform(-100, 900):.3f}" for _ in range(PROPERTIES))
                print(f"s{station}", moment, *values, sep=",", file=file)
    (folder / "mapping.toml").write_text(MAPPING)


def measure_command(folder, *command):
    """Return the CPU seconds of a command and all its descendants."""
    environment = os.environ | {"XDG_STATE_HOME": str(folder)}
    return float(subprocess.check_output([sys.executable, "-c", CPU_SECONDS, *command], cwd=folder, env=environment))


def measure_import(executable, case, mapping, folder, options):
    """Return the CPU seconds of the command and those of the broker."""
    folder.mkdir()
    command = [executable, "import", f"--mapping={mapping}", "--report=report.json", *options]
    if case.kind == "quads":
        command_s = measure_command(folder, *command, "--out=parts")
        assert json.loads((folder / "report.json").read_text())["quads"] >= QUADS_PER_OBSERVATION * case.readings
        return command_s, 0
    (folder / "broker.toml").write_text(SETTINGS)
    arguments = [f"--config={folder}/broker.toml", f"--data={folder}/data"]
    with closing(MeasuredBroker(folder.name, executable, arguments)) as broker, SparqlClient(broker.url) as client:
        initial_ms = broker.read_cpu_ms_when_idle()
        command_s = measure_command(folder, *command, "--history=readings", f"--url={broker.url}")
        broker_s = (broker.read_cpu_ms_when_idle() - initial_ms) / 1000
        assert sum(row["count"] for row in client.points("readings", every="P3650D", end="2029-01-01")) == case.readings
    return command_s, broker_s


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_cpu_time_of_command_and_broker(case, tmp_path):
    write_import_files(tmp_path, case.hours)
    mapping = tmp_path / "mapping.toml"
    costs = {
        name: measure_import(executable, case, mapping, tmp_path / name, case.options if name == "current" else ())
        for name, executable in list_executables().items()
    }
    program = Path(__file__).with_name("pyspark_program.py")
    costs["plain PySpark"] = measure_command(tmp_path, sys.executable, program, case.kind, "readings.csv", "plain"), 0
    title = f"CPU seconds for {case.readings:,} readings as {case.kind}"
    table = BenchmarkTable(title, "", "command", "broker", "both", "current / this")
    for name, cost in costs.items():
        table.add(name, *cost, sum(cost), f"{sum(costs['current']) / sum(cost):.2f}")
    table.print()
