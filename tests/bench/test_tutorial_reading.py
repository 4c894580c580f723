"""The broker's CPU time for a reading through MQTT, with Soda Hall and all settings of the building tutorial."""

from __future__ import annotations

import json
import random
import time
from contextlib import ExitStack, closing
from itertools import cycle, islice

import paho.mqtt.client as paho
import pytest
from bench.measured_broker import TIMEOUT_S, MeasuredBroker
from support.applications import Mosquitto
from support.benchmarks import BenchmarkTable
from support.building import copy_soda_hall_files, read_tutorial_file
from support.running import free_port
from support.waiting import wait_until

PREPARATION = """
    INSERT { ?setpoint b:value 22 . ?sensor b:topic ?topic } WHERE {
        { ?setpoint a brick:Zone_Air_Temperature_Setpoint } UNION
        { ?sensor a brick:Zone_Air_Temperature_Sensor
          BIND(CONCAT("building/", STRAFTER(STR(?sensor), "zone_")) AS ?topic) } }"""
# For each phase, the number of readings and the pause after each. No reading raises an alarm.
PHASES = {"warm-up": (500, 0), "10 a second": (100, 0.1), "100 a second": (500, 0.01), "a burst": (3000, 0)}


def start_broker(folder, mqtt_port):
    settings = read_tutorial_file("broker.toml").replace(":1883", f":{mqtt_port}").replace(":5000", f":{free_port()}")
    (folder / "broker.toml").write_text(settings, encoding="utf-8")
    (folder / "shapes.ttl").write_text(read_tutorial_file("shapes.ttl"), encoding="utf-8")
    return MeasuredBroker("tutorial", store_arguments=["--config", "broker.toml", "--data", "data"])


def select_values(broker, query):
    return [row["x"]["value"] for row in json.loads(broker.query(query))["results"]["bindings"]]


def wait_for_readings(broker, count):
    def has_taken_all():
        time.sleep(0.5)  # each health report costs the broker CPU time
        return json.loads(broker.get("/health"))["inputs"]["taken"] == count

    wait_until(has_taken_all, TIMEOUT_S)


@pytest.mark.timeout(900)
def test_reports_cpu_time_of_a_reading_through_mqtt(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    table = BenchmarkTable("The tutorial's reading through MQTT", "readings arrive", "count", "CPU ms each")
    with ExitStack() as stack:
        mosquitto = Mosquitto(tmp_path)
        stack.callback(mosquitto.stop)
        broker = stack.enter_context(closing(start_broker(tmp_path, mosquitto.port)))
        for path in copy_soda_hall_files(tmp_path):
            broker.load_turtle(path.read_bytes())
        broker.update(PREPARATION)
        topics = cycle(select_values(broker, "SELECT ?x { ?sensor b:topic ?x }"))
        client = paho.Client(paho.CallbackAPIVersion.VERSION2)
        client.connect("127.0.0.1", mosquitto.port)
        client.loop_start()
        stack.callback(client.loop_stop)
        stack.callback(client.disconnect)

        rng, total = random.Random(1), 0
        for name, (count, pause_s) in PHASES.items():
            before_ms = broker.read_cpu_ms_when_idle()
            for topic in islice(topics, count):
                client.publish(topic, f"{rng.uniform(19, 21.9):.1f}", qos=1)
                time.sleep(pause_s)
            total += count
            wait_for_readings(broker, total)
            table.add(name, count, (broker.read_cpu_ms_when_idle() - before_ms) / count)
        table.print()
        assert select_values(broker, "SELECT (COUNT(*) AS ?x) { ?o sosa:hasSimpleResult ?t }") == [str(total)]
