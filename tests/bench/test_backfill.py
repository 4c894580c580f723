"""A backfill of 132 series into a running broker with `triplewire import --history`, beside InfluxDB.

TRIPLEWIRE_POINTS sets the size. InfluxDB is measured if `influxd` 1.x is installed. Each server's CPU time lasts until
it is idle again. That of the broker includes 50 updates a second by another client, which the same history records.
"""

from __future__ import annotations

import math
import os
import shutil
import subprocess
import threading
import time
from contextlib import closing, contextmanager, suppress
from itertools import islice
from random import Random

import httpx
import psutil
import pytest
from bench.measured_broker import EXECUTABLE
from support.benchmarks import BenchmarkTable, quantile
from support.probing import probe_update_latency
from support.running import RunningBroker, free_port
from support.waiting import wait_until

from triplewire.clients import SparqlClient

STATIONS, PROPERTIES = 12, 11
SERIES = STATIONS * PROPERTIES
HOURS = math.ceil(int(os.environ.get("TRIPLEWIRE_POINTS", "4000000")) / SERIES)
POINTS = HOURS * SERIES
START_S = 1_356_998_400  # 2013-01-01
PROBES_PER_S = 50
POINTS_PER_INFLUX_REQUEST = 20_000
REQUIRED_POINTS_PER_CPU_S = 25_000
TARGET_P99_MS = 100
MAX_MEMORY_GROWTH_MB = 50

SETTINGS = '''
[history.readings]
query = """SELECT * { ?sensor ?property ?value
  BIND("2030-01-01T00:00:00Z"^^<http://www.w3.org/2001/XMLSchema#dateTime> AS ?time) }"""
key = ["sensor", "property"]
value = "value"
time = "time"
'''
MAPPING = """
base = "http://example.org/"
sensor = { column = "station" }
source = { path = "readings.csv" }
time = { column = "time" }
""" + "".join(f'[[observation]]\nproperty = "p{number}"\nvalue = "p{number}"\n' for number in range(PROPERTIES))
INFLUX_SETTINGS = """
reporting-enabled = false
reporting-disabled = true
bind-address = "127.0.0.1:{rpc_port}"
[meta]
dir = "{folder}/meta"
[data]
dir = "{folder}/data"
wal-dir = "{folder}/wal"
cache-snapshot-write-cold-duration = "2s"
[monitor]
store-enabled = false
[http]
bind-address = "127.0.0.1:{port}"
log-enabled = false
"""


def generate_rows():
    """Yield a station, a time in seconds and the values of all properties, which are random walks with one decimal."""
    rng = Random(1)
    for station in range(STATIONS):
        tenths = [500] * PROPERTIES
        for hour in range(HOURS):
            tenths = [abs(value + int(rng.random() * 21) - 10) for value in tenths]
            yield f"s{station}", START_S + 3600 * hour, [value / 10 for value in tenths]


def write_import_files(folder):
    with (folder / "readings.csv").open("w") as file:
        print("station", "time", *(f"p{number}" for number in range(PROPERTIES)), sep=",", file=file)
        for station, time_s, values in generate_rows():
            print(station, time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time_s)), *values, sep=",", file=file)
    (folder / "mapping.toml").write_text(MAPPING)


class ProcessMeter:
    """A sampler of the resident memory of a process and its descendants, and a reader of their CPU time."""

    def __init__(self, pid):
        self._process = psutil.Process(pid)
        self._is_closed = threading.Event()
        self._cpu_s_by_pid = {}
        self.memory_mb = []
        self._sample()
        self._initial_cpu_s = sum(self._cpu_s_by_pid.values())
        self._thread = threading.Thread(target=self._sample_until_closed)
        self._thread.start()

    @property
    def cpu_s(self):
        return sum(self._cpu_s_by_pid.copy().values()) - self._initial_cpu_s

    def wait_until_idle(self, quiet_s):
        """Wait for a period in which the process uses less than a twentieth of a core."""
        for _ in range(60):
            before_s = self.cpu_s
            time.sleep(quiet_s)
            if self.cpu_s - before_s < quiet_s / 20:
                return
        raise TimeoutError("the process did not become idle")

    def close(self):
        self._is_closed.set()
        self._thread.join()

    def _sample_until_closed(self):
        while not self._is_closed.wait(0.2):
            self._sample()

    def _sample(self):
        with suppress(psutil.NoSuchProcess):
            processes = [self._process, *self._process.children(recursive=True)]
            self._cpu_s_by_pid.update({process.pid: sum(process.cpu_times()[:2]) for process in processes})
            # A snapshot runs in a fork, whose shared pages must not count twice.
            child_bytes = sum(child.memory_full_info().uss for child in processes[1:])
            self.memory_mb.append((self._process.memory_info().rss + child_bytes) / 2**20)


def measure_triplewire(folder):
    (folder / "broker.toml").write_text(SETTINGS)
    broker = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    command = [EXECUTABLE, "import", f"--mapping={folder}/mapping.toml", "--history=readings", f"--url={broker.http}"]
    environment = os.environ | {"XDG_STATE_HOME": str(folder / "state")}
    try:
        with closing(ProcessMeter(broker.process.pid)) as server:
            started_at = time.perf_counter()
            with (
                probe_update_latency(broker.http, PROBES_PER_S) as latencies,
                subprocess.Popen(command, stderr=subprocess.PIPE, text=True, env=environment) as process,
                closing(ProcessMeter(process.pid)) as importer,
            ):
                # The command prints its report when Spark has finished, and then sends the points.
                output = [(line, time.perf_counter(), server.cpu_s, len(server.memory_mb)) for line in process.stderr]
            assert process.returncode == 0, "".join(line for line, *_ in output)
            _, sending_at, earlier_cpu_s, earlier_samples = next(e for e in output if e[0].startswith("points out"))
            sending_s = output[-1][1] - sending_at
            server.wait_until_idle(2)
        with SparqlClient(broker.http) as client:
            assert sum(row["count"] for row in client.points("readings", every="P3650D", end="2029-01-01")) == POINTS
    finally:
        broker.stop()
    memory_mb = server.memory_mb[earlier_samples:]
    sending_latencies = latencies[-math.ceil(sending_s * PROBES_PER_S) :]
    return {
        "points for each CPU second of the server": POINTS / (server.cpu_s - earlier_cpu_s),
        "sending, s": sending_s,
        "server's memory before, MB": server.memory_mb[0],
        "its peak in the first quarter, MB": max(memory_mb[: len(memory_mb) // 4 + 1]),
        "its peak, MB": max(memory_mb),
        "whole command, s": output[-1][1] - started_at,
        "whole command, CPU s": importer.cpu_s,
        "whole command, peak MB": max(importer.memory_mb),
        "other updates while sending, p50 ms": 1000 * quantile(sending_latencies, 0.5),
        "other updates while sending, p99 ms": 1000 * quantile(sending_latencies, 0.99),
        "other updates during the whole command, p99 ms": 1000 * quantile(latencies, 0.99),
    }


@contextmanager
def run_influx(folder):
    """Run InfluxDB on loopback without usage reports, and yield its process ID and a client."""
    folder.mkdir()
    port = free_port()
    (folder / "influx.conf").write_text(INFLUX_SETTINGS.format(folder=folder, port=port, rpc_port=free_port()))
    command = ["influxd", "-config", folder / "influx.conf"]
    with (
        subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process,
        httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=120) as client,
    ):

        def is_ready():
            with suppress(httpx.TransportError):
                return client.get("/ping").is_success
            return False

        try:
            wait_until(is_ready, timeout_s=60)
            yield process.pid, client
        finally:
            process.terminate()


def measure_influx(folder):
    lines = (
        f"air,station={station},property=p{number} value={value} {time_s}"
        for station, time_s, values in generate_rows()
        for number, value in enumerate(values)
    )
    with run_influx(folder) as (pid, client):
        client.post("/query", data={"q": "CREATE DATABASE bench WITH SHARD DURATION 52w"}).raise_for_status()
        with closing(ProcessMeter(pid)) as server:
            started_at = time.perf_counter()
            while chunk := "\n".join(islice(lines, POINTS_PER_INFLUX_REQUEST)):
                client.post("/write?db=bench&precision=s", content=chunk).raise_for_status()
            sending_s = time.perf_counter() - started_at
            server.wait_until_idle(4)
        (result,) = client.get("/query", params={"db": "bench", "q": "SELECT count(value) FROM air"}).json()["results"]
        assert result["series"][0]["values"][0][1] == POINTS
    return {
        "points for each CPU second of the server": POINTS / server.cpu_s,
        "sending, s": sending_s,
        "server's memory before, MB": server.memory_mb[0],
        "its peak, MB": max(server.memory_mb),
    }


@pytest.mark.timeout(1800)
def test_backfill_into_a_running_broker(tmp_path):
    write_import_files(tmp_path)
    ours = measure_triplewire(tmp_path)
    theirs = measure_influx(tmp_path / "influx") if shutil.which("influxd") else {}
    table = BenchmarkTable(f"A backfill of {POINTS:,} points", "", "Triplewire", "InfluxDB")
    for name, figure in ours.items():
        table.add(name, figure, theirs.get(name))
    table.print()
    assert ours["points for each CPU second of the server"] >= REQUIRED_POINTS_PER_CPU_S
    assert ours["its peak, MB"] <= ours["its peak in the first quarter, MB"] + MAX_MEMORY_GROWTH_MB
    assert ours["other updates while sending, p99 ms"] <= TARGET_P99_MS
