"""The cost of `increase` for 22 meters, without falls and with them.

With `TRIPLEWIRE_BENCH_BASELINE`, another installation reads a copy of the same file, and takes turns with this one.
"""

from __future__ import annotations

import json
import shutil
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta
from random import Random
from urllib.parse import urlencode

import pytest
from bench.measured_broker import MeasuredBroker, list_executables
from bench.test_value_history import measure_ms
from pyoxigraph import Literal
from support.benchmarks import BenchmarkTable
from support.value_histories import EX, OBSERVATIONS

from triplewire.broker.history.points import Position, encode_value, to_microseconds
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile

METER_COUNT, DAY_COUNT, DAY_S = 22, 24, 86_400
FIRST_DAY = datetime(2020, 1, 1, tzinfo=UTC)
# By name, the first day, the number of days, and the interval. The single day has full margins.
RANGES = {"a day": (15, 1, "1h"), "all days": (0, DAY_COUNT, "1d")}
MIN_ROUND_MS, ROUND_COUNT = 100, 15


def count_sunshine(time_s, _rng):
    day, second = divmod(time_s, DAY_S)
    return min(max(second - 21_600, 0), 43_200) * (20 + day * 7 % 5) // 100


def count_rain(time_s, _rng):
    day, second = divmod(time_s, DAY_S)
    return 0 if day % 3 == 1 else 3 * min(max(second - 30_000, 0) // 1800, 2 + day % 7)


# Each function returns the reading at a time.
WITHOUT_FALLS = {
    "total": lambda time_s, _: 9_000_000 + time_s // 10,
    "total that rises twice a day": lambda time_s, _: 9_000_000 + time_s // 43_000,
    "idle total": lambda *_: 9_000_000,
}
WITH_FALLS = {
    "daily yield": count_sunshine,
    "daily use": lambda time_s, _: 1 + time_s % DAY_S // 10,
    "daily rain": count_rain,
    "total that jitters": lambda time_s, rng: 9_000_000 + time_s // 30 + rng.randrange(-40, 40),
    "total with zeros": lambda time_s, rng: 0 if rng.random() < 0.02 else 9_000_000 + time_s // 10,
}
METERS = WITHOUT_FALLS | WITH_FALLS


def write_meters(directory, read_meter, step_s):
    rng, start_us = Random(1), to_microseconds(FIRST_DAY)
    readings = [
        (start_us + time_s * 10**6, encode_value(Literal(read_meter(time_s, rng))))
        for time_s in range(0, DAY_COUNT * DAY_S, step_s)
    ]
    path = directory / "history/observations.sqlite"
    path.parent.mkdir(parents=True)
    with closing(HistoryFile(path)) as file:
        for number in range(METER_COUNT):
            key = f"<{EX}s{number}>"
            file.append([Change(0, [(key, *reading) for reading in readings])], Position(0, 0))


def measure_read_ms(brokers, first_day, day_count, every):
    """Return the least CPU time of each broker for the request that a tile sends. Other work only adds to it."""
    start = FIRST_DAY + timedelta(days=first_day)
    parameters = {"aggregates": "increase", "fill": "previous", "max_hold": "1ms", "every": every}
    parameters |= {"from": start.isoformat(), "to": (start + timedelta(days=day_count)).isoformat()}
    path = f"/history/observations?{urlencode(parameters)}"

    def measure(broker, count):
        return measure_ms(broker, lambda _: broker.get(path), count)

    for broker in brokers:
        assert len(json.loads(broker.get(path))["results"]["bindings"]) >= METER_COUNT * day_count
    count = 1 + int(MIN_ROUND_MS / measure(brokers[0], 1))
    rounds = [[measure(broker, count) for broker in brokers] for _ in range(ROUND_COUNT)]
    return list(map(min, zip(*rounds, strict=True)))


@pytest.mark.timeout(900)
@pytest.mark.parametrize("step_s", [900, 30])
@pytest.mark.parametrize("meter", METERS)
def test_cost_of_increase(tmp_path, meter, step_s):
    write_meters(tmp_path / "data", METERS[meter], step_s)
    with ExitStack() as stack:
        brokers = []
        for name, executable in list_executables().items():
            directory = shutil.copytree(tmp_path / "data", tmp_path / name)
            broker = MeasuredBroker(name, executable, ["--data", str(directory), *OBSERVATIONS])
            brokers.append(stack.enter_context(closing(broker)))
        figures = {name: measure_read_ms(brokers, *arguments) for name, arguments in RANGES.items()}
    title = f"{METER_COUNT} meters: {meter}, read every {step_s} s"
    table = BenchmarkTable(title, "", *(f"{broker.name}, CPU ms" for broker in brokers), "ratio")
    for name, times_ms in figures.items():
        table.add(name, *times_ms, times_ms[0] / times_ms[-1])
    table.print()
