"""The CPU time of a reading on the guide's site: MQTT, a journal, a history, two alarm rules, a pager and four tiles.

All brokers, and the floor (`floor_program.py`), get the same messages at the same time.
"""

from __future__ import annotations

import json
import random
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path

import pytest
from bench.measured_broker import MeasuredBroker, connect_publisher, list_executables
from support.benchmarks import BenchmarkTable
from support.guide import read_blocks, read_settings
from support.reloading import write_settings
from support.waiting import wait_until
from support.webhooks import WebhookServer

SENSORS = 2000
HOT_SENSORS = range(7, SENSORS, 500)
READING_INTERVAL = timedelta(seconds=10)
# The number of messages, the readings in each, and the seconds between messages.
PHASES = {
    "first readings": (SENSORS, 1, 0),
    "a backlog": (2 * SENSORS, 1, 0),
    "100 a second": (1500, 1, 0.01),
    "uploads of 12": (250, 12, 0),
}


def read_site_settings():
    settings = read_settings("use/inputs.md", "use/alarms.md")
    del settings["summaries"]["rise"], settings["alarms"]["fast_rise"]  # the site has no river gauges
    input_ = settings["inputs"]["sensors"] | {"each": "$body", "sensor": "sensor", "time": "time"}
    input_["values"]["temperature"]["path"] = "value"
    return settings | {"inputs": {"sensors": input_}}


def read_tile_queries():
    (text,) = (block.text for block in read_blocks("use/dashboards.md") if block.title == "town.json")
    return [tile["sparql"] for tile in json.loads(text)["tiles"] if "sparql" in tile]


def start_site(stack, name, executable, arguments):
    broker = stack.enter_context(closing(MeasuredBroker(name, executable, arguments)))
    limits = "".join(f"sensor:{number} tw:inRegister ex:all ; ex:limit 30 . " for number in range(SENSORS))
    places = "".join(f"sensor:{number} gsp:asWKT 'POINT(10 59.{number})' . " for number in range(0, SENSORS, 4))
    broker.update(f"INSERT DATA {{ {limits} {places} }}")
    dashboard = stack.enter_context(closing(broker.connect_subscriber()))
    for query in read_tile_queries():
        dashboard.subscribe(query)
    return broker


def measure_disk(broker):
    return json.loads(broker.get("/health"))["journal"]["appended_bytes"], broker.read_written_bytes()


def send_messages(publisher, phase, clocks):
    """Send the messages of a phase. `clocks` has the time of each sensor's last reading."""
    rng = random.Random(phase)
    count, size, interval_s = PHASES[phase]
    started_at = time.monotonic()
    for number in range(count):
        time.sleep(max(started_at + number * interval_s - time.monotonic(), 0))
        sensor = number % SENSORS
        base = 35 if sensor in HOT_SENSORS else 15 + sensor % 100 / 10
        readings = []
        for _ in range(size):
            clocks[sensor] += READING_INTERVAL
            readings.append(
                {"sensor": sensor, "value": round(base + rng.random(), 2), "time": clocks[sensor].isoformat()}
            )
        publisher.publish("readings", json.dumps(readings), qos=1)
    publisher.publish("readings", "[]", qos=1)


@pytest.mark.timeout(900)
def test_reports_cpu_time_of_a_reading(tmp_path, mosquitto):
    write_settings(tmp_path / "broker.toml", read_site_settings())
    with ExitStack() as stack:
        pager = WebhookServer().start()
        stack.callback(pager.stop)
        brokers = []
        for (build, executable), batch in product(list_executables().items(), [1, 200]):
            arguments = [
                f"--config={tmp_path}/broker.toml",
                f"--data={tmp_path}/{build}{batch}",
                f"--set=inputs.sensors.url=mqtt://127.0.0.1:{mosquitto.port}/readings",
                f"--set=inputs.sensors.batch={batch}",
                f"--set=outputs.pager.url={pager.url}",
            ]
            brokers.append(start_site(stack, f"{build}, batch {batch}", executable, arguments))
        command = [sys.executable, Path(__file__).with_name("floor_program.py"), str(mosquitto.port), tmp_path / "db"]
        floor = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
        stack.callback(floor.kill)
        publisher = stack.enter_context(connect_publisher(mosquitto.port))
        wait_until(lambda: mosquitto.log.read_text().count("SUBACK") == len(brokers) + 1)

        table = BenchmarkTable("CPU ms for each reading", "arrival", *(broker.name for broker in brokers), "floor")
        disk_table = BenchmarkTable("Bytes for each reading", "arrival", "journal", "written to the disk")
        message_count, before_ms = 0, []
        start = datetime.now(UTC) - timedelta(hours=1)
        clocks = [start + READING_INTERVAL * sensor / SENSORS for sensor in range(SENSORS)]
        for phase, (count, size, _) in PHASES.items():
            before_bytes = [measure_disk(broker) for broker in brokers]
            send_messages(publisher, phase, clocks)
            message_count += count + 1
            after_ms = []
            for broker in brokers:
                broker.wait_for_messages(message_count)
                broker.get("/history/readings?limit=1")  # waits until the history has the points
                after_ms.append(broker.read_cpu_ms_when_idle())
            after_ms.append(float(floor.stdout.readline()))
            if before_ms:  # the first phase warms up
                table.add(phase, *((new - old) / count / size for old, new in zip(before_ms, after_ms, strict=True)))
                for broker, old_bytes in zip(brokers, before_bytes, strict=True):
                    sizes = (new - old for old, new in zip(old_bytes, measure_disk(broker), strict=True))
                    disk_table.add(f"{phase}: {broker.name}", *(each / count / size for each in sizes))
            before_ms = after_ms
        for broker in brokers:
            health = json.loads(broker.get("/health"))
            assert health["history"]["recorded"] == sum(count * size for count, size, _ in PHASES.values())
            assert health["outputs"]["sent"] == len(HOT_SENSORS)
    table.print()
    disk_table.print()
