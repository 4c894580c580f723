"""Six million local times from a file for each sensor: through a standalone Spark cluster into a history, and undone.

All processes listen on loopback. `TRIPLEWIRE_BENCH_READINGS` sets the number of readings of each sensor.
"""

from __future__ import annotations

import json
import os
import shutil
import sqlite3
import subprocess
from contextlib import closing, contextmanager
from importlib import resources

import numpy as np
import pandas as pd
import psutil
import pytest
from bench.measured_broker import EXECUTABLE, MeasuredBroker
from bench.test_import_cost import measure_command
from support.benchmarks import BenchmarkTable
from support.running import free_port, is_listening
from support.value_histories import EX, history_arguments
from support.waiting import wait_until

from triplewire.clients import SparqlClient
from triplewire.clients.historic.parts.sorting import choose_sample_fraction
from triplewire.clients.historic.spark.java import set_java_home

SENSOR_COUNT = 60
READINGS_PER_SENSOR = int(os.environ.get("TRIPLEWIRE_BENCH_READINGS", "100000"))
ZONE = "Europe/Rome"
LOOPBACK = "127.0.0.1"
HISTORY = history_arguments("readings", "SELECT * { ?o :of ?sensor ; :result ?v ; :at ?t }", key="sensor", time="t")
MAPPING = f"""
base = "{EX}"
source = {{ path = "sensors/*.csv" }}
sensor = {{ column = "$file" }}
time = {{ column = "time", zone = "{ZONE}" }}
observation = [{{ property = "energy", value = "value" }}]
"""
READS = {
    "first read": "h:last 1 ; h:value ?value",
    "yearly means": "h:every 'P1Y' ; h:mean ?value",
    "monthly last": "h:every 'P1M' ; h:last ?value",
    "monthly increase": "h:every 'P1M' ; h:increase ?value",
}


def write_readings(folder):
    """Write a meter's readings into each file, and return the monthly counts and means in the order of sensors."""
    folder.mkdir()
    rng = np.random.default_rng(1)
    times = pd.date_range("2023-10-28 23:00", periods=READINGS_PER_SENSOR, freq="5min", tz=ZONE)
    texts = times.tz_localize(None).astype(str)
    months = []
    for number in range(SENSOR_COUNT):
        readings = pd.DataFrame({"time": texts, "value": rng.random(len(times)).cumsum().round(2)}, index=times)
        readings.to_csv(folder / f"s{number:02}.csv", index=False)
        months.append(readings.value.resample("MS").agg(["count", "mean"]))
    return pd.concat(months)


@contextmanager
def run_spark_daemon(folder, name, *arguments):
    launcher = resources.files("pyspark") / "bin" / "spark-class"
    command = [launcher, f"org.apache.spark.deploy.{name}", "--host", LOOPBACK, "--webui-port", str(free_port())]
    with (
        (folder / f"{name}.log").open("w") as log,
        psutil.Popen([*command, *arguments], stdout=log, stderr=subprocess.STDOUT) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Yield the URL of a master, and the process of its worker, which has room for two executors."""
    (tmp_path / "events").mkdir()
    settings = {
        "driver.host": LOOPBACK,
        "driver.bindAddress": LOOPBACK,
        "driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=240m",  # It only plans.
        "master.rest.enabled": "false",
        "ui.enabled": "false",
        "executor.cores": 1,
        "executor.memory": "2g",
        "scheduler.minRegisteredResourcesRatio": 1,
        "cores.max": 2,
        "eventLog.enabled": "true",
        "eventLog.compress": "false",
        "eventLog.dir": (tmp_path / "events").as_uri(),
    }
    (tmp_path / "spark-defaults.conf").write_text("".join(f"spark.{key} {value}\n" for key, value in settings.items()))
    set_java_home()
    monkeypatch.setenv("SPARK_HOME", str(resources.files("pyspark")))
    monkeypatch.setenv("SPARK_CONF_DIR", str(tmp_path))
    monkeypatch.setenv("SPARK_LOCAL_IP", LOOPBACK)
    monkeypatch.setenv("SPARK_DAEMON_JAVA_OPTS", "-XX:TieredStopAtLevel=1")
    port = free_port()
    url = f"spark://{LOOPBACK}:{port}"
    with run_spark_daemon(tmp_path, "master.Master", "--port", str(port)):
        wait_until(lambda: is_listening(port), 120)
        arguments = ["--cores", "2", "--memory", "4g", "--work-dir", tmp_path / "work", url]
        with run_spark_daemon(tmp_path, "worker.Worker", *arguments) as worker:
            yield url, worker


def read_tasks(folder):
    """Return the executor, the CPU seconds and the number of shuffled input records of each task in an event log."""
    tasks = []
    for file in folder.rglob("events_*"):
        for event in map(json.loads, file.read_text().splitlines()):
            if event["Event"] == "SparkListenerTaskEnd":
                metrics = event["Task Metrics"]
                records = metrics["Shuffle Read Metrics"]["Total Records Read"]
                tasks.append((event["Task Info"]["Executor ID"], metrics["Executor CPU Time"] / 1e9, records))
    return pd.DataFrame(tasks, columns=["executor", "cpu_s", "records"])


def start_broker(data):
    return closing(MeasuredBroker("history", store_arguments=[f"--data={data}", *HISTORY]))


@contextmanager
def measure_broker(broker, table, name):
    initial_ms = broker.read_cpu_ms_when_idle()
    yield
    table.add(name, (broker.read_cpu_ms_when_idle() - initial_ms) / 1000)


def wait_for_day_totals(data):
    (file,) = data.rglob("readings.sqlite")
    sql = "SELECT 1 FROM stale_days UNION ALL SELECT 1 FROM unlisted_series LIMIT 1"
    with closing(sqlite3.connect(file)) as connection:
        wait_until(lambda: not connection.execute(sql).fetchall(), 600)


def measure_reads(broker, table):
    for name, properties in READS.items():
        clause = f"[] h:key ?sensor ; h:time ?time ; h:timezone '{ZONE}' ; {properties}"
        with measure_broker(broker, table, name):
            broker.query(f"PREFIX h: <urn:triplewire:history:> SELECT * {{ SERVICE h:readings {{ {clause} }} }}")


@pytest.mark.timeout(3600)
def test_import_divides_evenly_equals_pandas_and_is_undone(cluster, tmp_path):
    master, worker = cluster
    expected = write_readings(tmp_path / "sensors")
    (tmp_path / "mapping.toml").write_text(MAPPING)
    point_count = SENSOR_COUNT * READINGS_PER_SENSOR
    table = BenchmarkTable(f"CPU seconds for {point_count:,} points", "", "")
    with start_broker(tmp_path / "data") as broker, measure_broker(broker, table, "import: broker"):
        options = [f"--master={master}", f"--out={tmp_path.as_uri()}/parts", f"--url={broker.url}"]
        command = [EXECUTABLE, "import", "--mapping=mapping.toml", "--history=readings", *options]
        table.add("import: command and driver", measure_command(tmp_path, *command))
        wait_for_day_totals(tmp_path / "data")
    wait_until(lambda: not worker.children(), 120)
    table.add("import: executors", worker.cpu_times().children_user + worker.cpu_times().children_system)
    tasks = read_tasks(tmp_path / "events")
    table.add("of which in tasks", tasks.cpu_s.sum())
    table.add("largest sort, in % of the points", 100 * tasks.records.max() / point_count)
    table.print()
    shutil.copytree(tmp_path / "data", tmp_path / "before-undo")  # for further measurements, with --basetemp

    with start_broker(tmp_path / "data") as broker, SparqlClient(broker.url) as client:
        months = pd.DataFrame(client.points("readings", every="P1M", timezone=ZONE, aggregates=["count", "mean"]))
        measure_reads(broker, table)
        with measure_broker(broker, table, "dry run of deleting all"):
            plan = client.edit_history("readings").delete(start="2000-01-01", dry_run=True)
        (record,) = (tmp_path / "triplewire" / "imports").iterdir()
        with measure_broker(broker, table, "undo: broker"):
            command = [EXECUTABLE, "import", "undo", record.name, f"--url={broker.url}"]
            table.add("undo: command", measure_command(tmp_path, *command))
        table.print()
        assert client.points("readings", last=1) == []
    assert plan.deleted == point_count
    assert list(months["count"]) == list(expected["count"])
    assert list(months["mean"]) == pytest.approx(list(expected["mean"]), rel=1e-12)
    assert tasks.executor.nunique() == 2
    if choose_sample_fraction(sum(file.stat().st_size for file in (tmp_path / "sensors").iterdir())):
        assert tasks.records.max() <= 0.6 * point_count
