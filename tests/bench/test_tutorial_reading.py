"""The broker's CPU time for a reading through MQTT, with Soda Hall and all settings of the building tutorial."""

from __future__ import annotations

import json
import random
import time
from contextlib import ExitStack, chdir, closing
from itertools import cycle, islice

import pytest
from bench.measured_broker import MeasuredBroker, connect_publisher, list_executables
from support.applications import Mosquitto
from support.benchmarks import BenchmarkTable
from support.building import copy_soda_hall_files, read_tutorial_file
from support.running import free_port

PREPARATION = "INSERT { ?setpoint ex:value 22 } WHERE { ?setpoint a brick:Zone_Air_Temperature_Setpoint }"
TOPICS = """SELECT ?x {
    ?sensor a brick:Zone_Air_Temperature_Sensor BIND(CONCAT("building/", STRAFTER(STR(?sensor), "zone_")) AS ?x) }"""
POINT_COUNT = "SELECT (SUM(?n) AS ?x) { SERVICE h:readings { [] h:key ?sensor ; h:count ?n } }"
# For each phase, the number of readings and the pause after each. No reading raises an alarm.
PHASES = {"warm-up": (500, 0), "10 a second": (100, 0.1), "100 a second": (500, 0.01), "a burst": (3000, 0)}


def start_broker(folder, mqtt_port, executable):
    settings = read_tutorial_file("broker.toml")
    settings = settings.replace(":1883", f":{mqtt_port}").replace(":5000", f":{free_port()}")
    (folder / "broker.toml").write_text(settings, encoding="utf-8")
    (folder / "shapes.ttl").write_text(read_tutorial_file("shapes.ttl"), encoding="utf-8")
    return MeasuredBroker("tutorial", executable, ["--config", "broker.toml", "--data", "data"])


def select_values(broker, query):
    return [row["x"]["value"] for row in json.loads(broker.query(query))["results"]["bindings"]]


def start_building(stack, folder, executable):
    """Start a broker with the building and an MQTT server of its own. Return the broker and a client of that server."""
    folder.mkdir()
    mosquitto = Mosquitto(folder)
    stack.callback(mosquitto.stop)
    with chdir(folder):
        broker = stack.enter_context(closing(start_broker(folder, mosquitto.port, executable)))
    for path in copy_soda_hall_files(folder):
        broker.load_turtle(path.read_bytes())
    broker.update(PREPARATION)
    return broker, stack.enter_context(connect_publisher(mosquitto.port))


@pytest.mark.timeout(900)
def test_reports_cpu_time_of_a_reading_through_mqtt(tmp_path):
    with ExitStack() as stack:
        buildings = [start_building(stack, tmp_path / name, path) for name, path in list_executables().items()]
        columns = ["count", "CPU ms each", *["ratio to the baseline"] * (len(buildings) - 1)]
        table = BenchmarkTable("The tutorial's reading through MQTT", "readings arrive", *columns)
        topics = cycle(select_values(buildings[0][0], TOPICS))
        rng, total = random.Random(1), 0
        for name, (count, pause_s) in PHASES.items():
            messages = [(topic, f"{rng.uniform(19, 21.9):.1f}") for topic in islice(topics, count)]
            total += count
            times_ms = []
            for broker, client in buildings:
                before_ms = broker.read_cpu_ms_when_idle()
                for topic, body in messages:
                    client.publish(topic, body, qos=1)
                    time.sleep(pause_s)
                broker.wait_for_messages(total)
                times_ms.append(broker.read_cpu_ms_when_idle() - before_ms)
            table.add(name, count, times_ms[0] / count, *[times_ms[0] / other_ms for other_ms in times_ms[1:]])
        table.print()
        for broker, _ in buildings:
            assert select_values(broker, POINT_COUNT) == [str(total)]
