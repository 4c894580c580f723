"""CPU time of converting the same local times in two orders: 2,000 sensors in the night when the clocks go back."""

from __future__ import annotations

import pandas as pd
import psutil
import pytest
from support.benchmarks import BenchmarkTable
from support.spark import INTERPRETED, shared_session

from triplewire.clients.historic import map_to_quads

MAPPING = """
base = "http://example.org/"
sensor = { column = "sensor" }
source = { path = "readings.csv" }
time = { column = "local", zone = "Europe/Rome" }
observation = [{ property = "t", value = "sensor" }]
"""


@pytest.fixture
def spark(tmp_path_factory):
    """A session that generates code, as the command does for an input of this size."""
    session = shared_session(tmp_path_factory)
    for key in INTERPRETED:
        session.conf.unset(key)
    yield session
    for key, value in INTERPRETED.items():
        session.conf.set(key, value)


@pytest.mark.timeout(1800)
def test_order_of_sensors_costs_at_most_twice_the_order_of_time(spark, tmp_path):
    processes = [psutil.Process(), psutil.Process(spark._jvm.ProcessHandle.current().pid())]
    times = pd.date_range("2023-10-28 16:00", periods=25, freq="h", tz="Europe/Rome")
    readings = pd.MultiIndex.from_product([range(2000), times], names=["sensor", "time"]).to_frame(index=False)
    readings["local"] = readings.time.dt.tz_localize(None)
    (tmp_path / "mapping.toml").write_text(MAPPING)
    orders = {"warm-up": readings[:2000], "by sensor": readings, "by time": readings.sort_values("time")}
    table = BenchmarkTable(f"Converting {len(readings):,} local times", "", "CPU s")
    cpu_s = {}
    for name, rows in orders.items():
        rows[["sensor", "local"]].to_csv(tmp_path / "readings.csv", index=False)
        initial_s = sum(process.cpu_times().user for process in processes)
        quads = map_to_quads(spark, tmp_path / "mapping.toml").quads
        assert quads.where("predicate LIKE '%resultTime>'").count() == len(rows)
        cpu_s[name] = sum(process.cpu_times().user for process in processes) - initial_s
        table.add(name, cpu_s[name])
    table.print()
    assert cpu_s["by sensor"] <= 2 * cpu_s["by time"]
