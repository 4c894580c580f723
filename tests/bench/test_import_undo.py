"""CPU time and memory of imports, of their corrections, and of their undoing.

`TRIPLEWIRE_BENCH_BASELINE` may name the `triplewire` script of another installation, which is then measured in the same
run.
"""

from __future__ import annotations

import time
from contextlib import closing
from random import Random

import pytest
from bench.measured_broker import MeasuredBroker, list_executables
from bench.test_backfill import MAPPING, PROPERTIES, SETTINGS, START_S, STATIONS
from bench.test_import_cost import measure_command, write_import_files
from support.benchmarks import BenchmarkTable

from triplewire.clients import SparqlClient

HOURS = 152  # about 20,000 observations
SENSORS, CHUNKS_PER_SENSOR, POINTS_PER_CHUNK = 10, 20, 5000
DOUBLE = "<http://www.w3.org/2001/XMLSchema#double>"


def build_chunks():
    """Yield a million points, five minutes apart, as `triplewire import` sends them."""
    rng = Random(1)
    times = [
        time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(START_S + 300 * step))
        for step in range(CHUNKS_PER_SENSOR * POINTS_PER_CHUNK)
    ]
    for sensor in range(SENSORS):
        for start in range(0, len(times), POINTS_PER_CHUNK):
            rows = "".join(
                f'<urn:s{sensor}>\t<urn:t>\t{moment}\t"{rng.uniform(-10, 30):.2f}"^^{DOUBLE}\n'
                for moment in times[start : start + POINTS_PER_CHUNK]
            )
            yield f"?key_sensor\t?key_property\t?time\t?value\n{rows}".encode()


@pytest.mark.timeout(900)
def test_undo_of_a_backfill(tmp_path):
    (tmp_path / "broker.toml").write_text(SETTINGS)
    chunks = list(build_chunks())
    table = BenchmarkTable("A million points, CPU s of the broker", "", "storing", "undo", "undo/storing")
    for name, executable in list_executables().items():
        arguments = [f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/{name}"]
        with closing(MeasuredBroker(name, executable, arguments)) as broker, SparqlClient(broker.url) as client:
            editor = client.edit_history("readings")
            start_ms = broker.read_cpu_ms_when_idle()
            edits = [edit for chunk in chunks for edit in editor.upload(chunk).edits]
            stored_ms = broker.read_cpu_ms_when_idle()
            assert sum(row["count"] for row in client.points("readings", every="P3650D", end="2029-01-01")) == 10**6
            read_ms = broker.read_cpu_ms_when_idle()
            for edit in reversed(edits):
                editor.undo(edit)
            storing_s, undo_s = (stored_ms - start_ms) / 1000, (broker.read_cpu_ms_when_idle() - read_ms) / 1000
            assert not list(client.points("readings"))
        table.add(name, storing_s, undo_s, undo_s / storing_s)
    table.print()


@pytest.mark.timeout(900)
def test_observations_with_units(tmp_path):
    write_import_files(tmp_path, HOURS)
    mapping = MAPPING.replace("value =", 'unit = "K"\nvalue =')
    mappings = {
        "first import": mapping,
        "beside other observations": mapping.replace("example.org", "example.com"),
        "the same again": mapping,
        "one value in eleven corrected": mapping.replace('value = "p0"', 'value = "p1"'),
    }
    count = HOURS * STATIONS * PROPERTIES
    table = BenchmarkTable(f"{count:,} observations", "", "command, CPU s", "broker, CPU s", "further bytes for each")
    for name, executable in list_executables().items():
        with closing(MeasuredBroker(name, executable)) as broker:
            (tmp_path / name).mkdir()
            for case, text in mappings.items():
                (tmp_path / "mapping.toml").write_text(text)
                command = [executable, "import", "--mapping=../mapping.toml", "--no-spark", f"--url={broker.url}"]
                start_ms, start_mb = broker.read_cpu_ms_when_idle(), broker.read_resident_mb()
                command_s = measure_command(tmp_path / name, *command)
                broker_s = (broker.read_cpu_ms_when_idle() - start_ms) / 1000
                table.add(
                    f"{name}: {case}", command_s, broker_s, (broker.read_resident_mb() - start_mb) * 2**20 / count
                )
    table.print()
