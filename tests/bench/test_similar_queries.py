"""CPU time of an update with 200 similar queries, in Triplewire and in Drasi, an engine for continuous queries.

A building has 20 floors, 400 rooms and 2,000 sensors. A query joins sensor, room and floor, and selects the readings
above a threshold on one floor. The queries differ in these two constants, or also in the name of a variable. An update
replaces one reading.

Triplewire runs as a server, and its time includes HTTP, SPARQL parsing and WebSocket, but not the client. Drasi runs as
a library, and its time includes the Python calls that push the changes and collect the results.

`TRIPLEWIRE_DRASI_PYTHON` names an interpreter with Drasi; otherwise it is installed under build/. It runs without
network access if possible. `measured_broker.py` describes how to add another installation of Triplewire.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import pytest
from bench.isolation import network_isolation_prefix
from bench.measured_broker import start_brokers
from foreign.installs import environment, python_packages
from support.benchmarks import BenchmarkTable
from support.subscriber import values

DRASI = "drasi-lib==0.3.0"
FLOOR_COUNT, ROOM_COUNT, SENSOR_COUNT = 20, 400, 2000
ROOMS_PER_FLOOR, SENSORS_PER_ROOM = ROOM_COUNT // FLOOR_COUNT, SENSOR_COUNT // ROOM_COUNT
READINGS, THRESHOLDS = range(400, 1000), range(900, 1000, 10)
WARM_UP_COUNT, UPDATE_COUNT = 100, 500


@dataclass(frozen=True)
class Alarm:
    """Query for the readings above a threshold on one floor."""

    floor: int
    threshold: int
    variable: str  # the column that holds the sensor

    def format_sparql(self):
        return (
            f"SELECT ?{self.variable} ?r ?v {{ ?{self.variable} <urn:v> ?v ; <urn:at> ?r . "
            f"?r <urn:on> <urn:f{self.floor}> FILTER(?v > {self.threshold}) }}"
        )

    def format_cypher(self):
        return (
            f"MATCH (s:Sensor)-[:AT]->(r:Room)-[:ON]->(f:Floor) WHERE f.id = 'urn:f{self.floor}' "
            f"AND s.v > {self.threshold} RETURN s.id AS {self.variable}, r.id AS r, s.v AS v"
        )

    def select_row(self, sensor, reading):
        """Return the row that a reading contributes to the results, or None."""
        room = sensor // SENSORS_PER_ROOM
        if reading > self.threshold and room // ROOMS_PER_FLOOR == self.floor:
            return {self.variable: f"urn:s{sensor}", "r": f"urn:r{room}", "v": reading}
        return None


class Workload:
    """Queries, and three phases of pairs of sensor and reading: the initial data, the warm-up and the measurement."""

    def __init__(self, *, rename_variable, query_count=200):
        constants = [(floor, threshold) for threshold in THRESHOLDS for floor in range(FLOOR_COUNT)]
        self.alarms = [
            Alarm(floor, threshold, f"s{number}" if rename_variable else "s")
            for number, (floor, threshold) in enumerate(constants[:query_count])
        ]
        generator = random.Random(1)
        readings = generator.choices(READINGS, k=SENSOR_COUNT)
        self.initial_readings = list(enumerate(readings))
        updates = []
        for sensor in generator.choices(range(SENSOR_COUNT), k=WARM_UP_COUNT + UPDATE_COUNT):
            readings[sensor] = generator.choice([reading for reading in READINGS if reading != readings[sensor]])
            updates.append((sensor, readings[sensor]))
        self.update_phases = [updates[:WARM_UP_COUNT], updates[WARM_UP_COUNT:]]

    def compute_expected_rows(self):
        """Return the rows that each phase adds and removes, without using either engine."""
        readings, phases = {}, []
        for updates in [self.initial_readings, *self.update_phases]:
            changes = []
            for sensor, reading in updates:
                if sensor in readings:
                    changes.append(("removed", sensor, readings[sensor]))
                changes.append(("added", sensor, reading))
                readings[sensor] = reading
            phases.append(
                count_rows(
                    (number, kind, row)
                    for kind, sensor, reading in changes
                    for number, alarm in enumerate(self.alarms)
                    if (row := alarm.select_row(sensor, reading))
                )
            )
        return phases


@dataclass(frozen=True)
class Measurement:
    """CPU time of an update in the last phase, and the rows that each phase delivered."""

    update_ms: float
    rows_by_phase: list[Counter]


def count_rows(rows):
    """Return a multiset of the triples of query number, `added` or `removed`, and row, with all values as text."""
    return Counter(
        (number, kind, frozenset((name, str(value)) for name, value in row.items())) for number, kind, row in rows
    )


def measure_triplewire(broker, workload):
    triples = [f"<urn:r{room}> <urn:on> <urn:f{room // ROOMS_PER_FLOOR}>" for room in range(ROOM_COUNT)]
    triples += [
        f"<urn:s{sensor}> <urn:at> <urn:r{sensor // SENSORS_PER_ROOM}> ; <urn:v> {reading}"
        for sensor, reading in workload.initial_readings
    ]
    broker.update(f"INSERT DATA {{ {' . '.join(triples)} }}")
    with broker.connect_subscriber() as subscriber:
        initial_results = [
            subscriber.subscribe(alarm.format_sparql(), alias=str(number))
            for number, alarm in enumerate(workload.alarms)
        ]
        notifications_by_phase = [initial_results]
        for updates in workload.update_phases:
            before_ms = broker.read_cpu_ms_when_idle()
            for sensor, reading in updates:
                subject = f"<urn:s{sensor}> <urn:v>"
                broker.update(f"DELETE {{ {subject} ?v }} INSERT {{ {subject} {reading} }} WHERE {{ {subject} ?v }}")
            phase_ms = broker.read_cpu_ms_when_idle() - before_ms
            notifications_by_phase.append([message["notification"] for message in subscriber.all_so_far()])
    rows_by_phase = [
        count_rows(
            (int(notification["alias"]), kind, row)
            for notification in notifications
            for kind in ("added", "removed")
            for row in values(notification[f"{kind}Results"])
        )
        for notifications in notifications_by_phase
    ]
    return Measurement(phase_ms / UPDATE_COUNT, rows_by_phase)


def measure_drasi(interpreter, workload):
    initial_data = [build_node("insert", "Floor", f"urn:f{floor}") for floor in range(FLOOR_COUNT)]
    for room in range(ROOM_COUNT):
        initial_data.append(build_node("insert", "Room", f"urn:r{room}"))
        initial_data.append(build_relation("ON", f"urn:r{room}", f"urn:f{room // ROOMS_PER_FLOOR}"))
    for sensor, reading in workload.initial_readings:
        initial_data.append(build_node("insert", "Sensor", f"urn:s{sensor}", v=reading))
        initial_data.append(build_relation("AT", f"urn:s{sensor}", f"urn:r{sensor // SENSORS_PER_ROOM}"))
    update_phases = [
        [build_node("update", "Sensor", f"urn:s{sensor}", v=reading) for sensor, reading in updates]
        for updates in workload.update_phases
    ]
    queries = [alarm.format_cypher() for alarm in workload.alarms]
    process = subprocess.run(
        [*network_isolation_prefix(), interpreter, str(Path(__file__).with_name("drasi_program.py"))],
        input=json.dumps({"queries": queries, "phases": [initial_data, *update_phases]}),
        capture_output=True,
        text=True,
        timeout=900,
        env=environment(RUST_LOG="error"),
        check=False,
    )
    assert process.returncode == 0, process.stderr[-2000:]
    phases = json.loads(process.stdout.splitlines()[-1])["phases"]
    return Measurement(phases[-1]["cpu_s"] * 1000 / UPDATE_COUNT, [count_rows(phase["rows"]) for phase in phases])


def build_node(operation, label, name, **properties):
    return {"op": operation, "id": name, "labels": [label], "properties": {"id": name, **properties}}


def build_relation(label, start, end):
    return {"op": "insert", "id": f"{start} {label}", "labels": [label], "start_id": start, "end_id": end}


def measure_engines(drasi_interpreter, workload):
    """Return each engine's CPU time per update, after checking the rows that it delivered."""
    with start_brokers("--memory") as brokers:  # Drasi keeps nothing on disk either
        measurements = {f"Triplewire, {broker.name}": measure_triplewire(broker, workload) for broker in brokers}
    measurements["Drasi"] = measure_drasi(drasi_interpreter, workload)
    expected_rows = workload.compute_expected_rows()
    assert expected_rows[-1]
    for engine, measurement in measurements.items():
        assert measurement.rows_by_phase == expected_rows, engine
    return {engine: measurement.update_ms for engine, measurement in measurements.items()}


@pytest.mark.timeout(3600)
def test_reports_cpu_time_of_an_update_with_200_similar_queries_compared_with_drasi():
    interpreter = os.environ.get("TRIPLEWIRE_DRASI_PYTHON") or str(python_packages("drasi", DRASI))

    constants_ms = measure_engines(interpreter, Workload(rename_variable=False))
    names_ms = measure_engines(interpreter, Workload(rename_variable=True))

    table = BenchmarkTable(
        "CPU time of an update in ms, with 200 queries that differ in constants, or also in variable names",
        *("engine", "constants", "names", "names / constants", "Drasi / engine: constants", "names"),
    )
    for engine in constants_ms:
        table.add(
            *(engine, constants_ms[engine], names_ms[engine], names_ms[engine] / constants_ms[engine]),
            *(constants_ms["Drasi"] / constants_ms[engine], names_ms["Drasi"] / names_ms[engine]),
        )
    table.print()

    table = BenchmarkTable("CPU time of an update in ms, with a single query", "engine", "time")
    for engine, update_ms in measure_engines(interpreter, Workload(rename_variable=False, query_count=1)).items():
        table.add(engine, update_ms)
    table.print()
