"""The cost of daily sums by group, compared with plain daily means, and the delay of updates meanwhile.

The history has a year of hourly readings for 99 sensors, in nine areas.
"""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from statistics import median
from urllib.parse import urlencode

import pytest
from bench.measured_broker import MeasuredBroker
from bench.test_value_history import REPLACE, measure_ms, write_year
from support.benchmarks import BenchmarkTable
from support.following import PREFIX
from support.value_histories import HTTP, OBSERVATIONS

SENSOR_COUNT, AREA_COUNT, DAY_COUNT = 99, 9, 365
GROUPS = {"every": "P1D", "to": "2011-01-01", "keys": f"{PREFIX} SELECT * {{ ?s :in ?area }}", "combine": "sum"}
READS = {
    "means of each sensor": ({"every": "P1D"}, SENSOR_COUNT),
    "sums by area": (GROUPS | {"aggregates": "sum"}, AREA_COUNT),
    "filled weighted means by area": (GROUPS | {"aggregates": "weighted_mean", "fill": "previous"}, AREA_COUNT),
}
UPDATE_PAUSE_S = 0.01


def measure_update_delays_ms(broker, action):
    """Return how long each update takes while another thread performs an action."""
    delays_ms = []
    with ThreadPoolExecutor(1) as thread:
        future = thread.submit(action)
        while not future.done():
            started_at = time.perf_counter()
            broker.update(REPLACE.format(0, len(delays_ms)))
            delays_ms.append(1000 * (time.perf_counter() - started_at))
            time.sleep(UPDATE_PAUSE_S)
        future.result()
    return delays_ms


@pytest.mark.timeout(600)
def test_cost_of_daily_sums_by_group(tmp_path):
    write_year(tmp_path, SENSOR_COUNT)
    table = BenchmarkTable("Daily aggregates of a year", "", "CPU ms", "median update ms", "slowest update ms")
    cpu_ms = {}
    with closing(MeasuredBroker("history", store_arguments=["--data", str(tmp_path), *OBSERVATIONS])) as broker:
        model = " ".join(f":s{number} :in :area{number % AREA_COUNT} ." for number in range(SENSOR_COUNT))
        broker.update(f"{PREFIX} INSERT DATA {{ :s0 :value 0 . {model} }}")
        delays_ms = measure_update_delays_ms(broker, lambda: time.sleep(1))
        table.add("no read", 0, median(delays_ms), max(delays_ms))
        for name, (parameters, line_count) in READS.items():
            path = f"/history/observations?{urlencode(parameters)}"
            assert len(json.loads(broker.get(path))["results"]["bindings"]) == line_count * DAY_COUNT
            cpu_ms[name] = median(measure_ms(broker, lambda _, path=path: broker.get(path), 1) for _ in range(3))
            delays_ms = measure_update_delays_ms(
                broker, lambda path=path: [HTTP.get(broker.url + path).raise_for_status() for _ in range(3)]
            )
            table.add(name, cpu_ms[name], median(delays_ms), max(delays_ms))
    table.print()
    assert cpu_ms["sums by area"] <= 2 * cpu_ms["means of each sensor"]
