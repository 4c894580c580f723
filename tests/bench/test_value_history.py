"""The size of a history, the cost of reading it, and what recording adds to an update.

The history has a year of hourly temperatures with one decimal, for 115 sensors or for ten times as many. The benchmark
writes them with the broker's own code, an hour of all sensors after the other, and then serves the file. Times are the
CPU time of the broker's process, including HTTP.
"""

from __future__ import annotations

import json
import math
from contextlib import ExitStack, closing
from itertools import repeat
from random import Random
from statistics import median

import pytest
from bench.measured_broker import MeasuredBroker
from pyoxigraph import Literal, NamedNode
from support.benchmarks import BenchmarkTable
from support.following import PREFIX
from support.value_histories import EX, OBSERVATIONS, VALUES

from triplewire.broker.history.points import Position, encode_value, parse_time
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.values.namespaces import XSD

HOURS = 365 * 24
HOURS_PER_COMMIT = 120
READS = {
    "one sensor, the daily means of a year": (f"key={EX}s57&every=P1D", 365),
    "the same, from midnight in Rome": (f"key={EX}s57&every=P1D&timezone=Europe/Rome", 366),
    "one sensor, one day": (f"key={EX}s57&from=2010-06-01&to=2010-06-02", 24),
    "one sensor, the last ten": (f"key={EX}s57&last=10", 10),
    "one sensor, every point of a year": (f"key={EX}s57", HOURS),
}
UPDATES = 3000
REPLACE = PREFIX + "DELETE {{ :s{0} :value ?old }} INSERT {{ :s{0} :value {1}.5 }} WHERE {{ :s{0} :value ?old }}"


def write_year(directory, sensor_count):
    """Write the history of the observations into a data directory, and return the bytes for each point."""
    rng, start_us = Random(1), parse_time("2010-01-01")
    values = [encode_value(Literal(f"{tenths / 10:g}", datatype=NamedNode(f"{XSD}decimal"))) for tenths in range(400)]
    keys = [f"<{EX}s{number}>" for number in range(sensor_count)]
    path = directory / "history/observations.sqlite"
    path.parent.mkdir(parents=True)
    with closing(HistoryFile(path)) as file:
        for first_hour in range(0, HOURS, HOURS_PER_COMMIT):
            points = []
            for hour in range(first_hour, first_hour + HOURS_PER_COMMIT):
                tenths = 150 - round(100 * math.cos(2 * math.pi * hour / HOURS))
                readings = rng.choices(values[tenths : tenths + 50], k=sensor_count)
                points += zip(keys, repeat(start_us + hour * 3600 * 10**6), readings)
            file.append([Change(0, points)], Position(0, 0))
    return path.stat().st_size / (sensor_count * HOURS)


def measure_ms(broker, action, count):
    """Return the CPU time of one of `count` calls, which get their number."""
    before_ms = broker.read_cpu_ms_when_idle()
    for number in range(count):
        action(number)
    return (broker.read_cpu_ms_when_idle() - before_ms) / count


def measure_read_ms(broker, parameters, row_count):
    path = f"/history/observations?{parameters}"
    assert len(json.loads(broker.get(path))["results"]["bindings"]) == row_count
    return measure_ms(broker, lambda _: broker.get(path), 10)


@pytest.mark.timeout(1800)
def test_size_and_cost_of_reading(tmp_path):
    directories = {sensor_count: tmp_path / str(sensor_count) for sensor_count in (115, 1150)}
    figures = {"bytes for a point": [write_year(directory, count) for count, directory in directories.items()]}
    with ExitStack() as stack:
        brokers = [
            stack.enter_context(
                closing(MeasuredBroker("history", store_arguments=["--data", str(path), *OBSERVATIONS]))
            )
            for path in directories.values()
        ]
        for name, (parameters, row_count) in READS.items():
            # The brokers take turns, so that other work on the machine affects both alike.
            rounds = [[measure_read_ms(broker, parameters, row_count) for broker in brokers] for _ in range(7)]
            figures[f"{name}, ms"] = list(map(median, zip(*rounds, strict=True)))
    table = BenchmarkTable("A history", "", "1 million points", "10 million")
    for name, cells in figures.items():
        table.add(name, *cells)
    table.print()
    assert figures["bytes for a point"][0] <= 50
    small_ms, large_ms = figures["one sensor, one day, ms"]
    assert large_ms <= 2 * small_ms


def measure_updates_us(directory, sensor_count, *, has_history=False, has_subscriber=False):
    """Return the CPU time of replacing one sensor's value, including the commit of its point."""
    arguments = ["--data", str(directory), *(VALUES if has_history else ())]
    with closing(MeasuredBroker("update", store_arguments=arguments)) as broker:
        broker.update(f"{PREFIX} INSERT DATA {{ {' '.join(f':s{n} :value 0 .' for n in range(sensor_count))} }}")
        with broker.connect_subscriber() as subscriber:
            if has_subscriber:
                subscriber.subscribe(f"{PREFIX} SELECT ?s ?v {{ ?s :value ?v }}")

            def replace_value(number):
                broker.update(REPLACE.format(number % sensor_count, number))
                if has_history and number == UPDATES - 1:
                    broker.get(f"/history/values?key={EX}s0&last=1")

            time_us = 1000 * measure_ms(broker, replace_value, UPDATES)
        if has_history:
            assert json.loads(broker.get("/health"))["history"]["recorded"] == sensor_count + UPDATES
    return time_us


@pytest.mark.timeout(1800)
def test_cost_of_recording_an_update(tmp_path):
    table = BenchmarkTable("Replacing a value, µs", "sensors", "alone", "with a subscriber", "with a history", "ratio")
    variants = {"alone": {}, "subscriber": {"has_subscriber": True}, "history": {"has_history": True}}
    for sensor_count in (10, 1000):
        rounds = [
            [
                measure_updates_us(tmp_path / f"{sensor_count}-{name}-{number}", sensor_count, **options)
                for name, options in variants.items()
            ]
            for number in range(3)
        ]
        alone_us, subscriber_us, history_us = map(median, zip(*rounds, strict=True))
        table.add(sensor_count, alone_us, subscriber_us, history_us, history_us / subscriber_us)
    table.print()
