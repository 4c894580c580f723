"""The broker's CPU time for a sensor reading, by the way of sending it, with a data directory and a history.

With `TRIPLEWIRE_BENCH_BASELINE`, another installation takes turns with this one.
"""

from __future__ import annotations

import json
import os
import random
import time
from collections import Counter
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count

import pytest
from bench.measured_broker import MeasuredBroker, connect_publisher, list_executables
from support.applications import Mosquitto
from support.benchmarks import BenchmarkTable

SENSORS = 132
ROUNDS = int(os.environ.get("TRIPLEWIRE_BENCH_ROUNDS", "8"))
REPORTS_PER_ROUND = 5
REPLACEMENT = (
    "DELETE {{ {s} e:value ?v0 ; e:time ?t0 }} INSERT {{ {s} e:value {v} ; e:time {t} }} "
    "WHERE {{ {values} OPTIONAL {{ {s} e:value ?v0 ; e:time ?t0 }} }}"
)
TEMPLATE = REPLACEMENT.format(s="?s", v="?v", t="?t", values="")
# Version 0.4.0 has no `newest_by`, and its recipe compares the times in the update.
COMPARING_TEMPLATE = REPLACEMENT.format(s="?s", v="?v", t="?t", values="FILTER(!BOUND(?t0) || ?t0 <= ?t)")
SETTINGS = """
[sparql.prefixes]
e = "http://e/"

[history.values]
query = "SELECT ?s ?t ?v { ?s e:value ?v ; e:time ?t }"
key = "s"
value = "v"
time = "t"
"""
INPUT_SETTINGS = """
[inputs.{topic}]
url = "mqtt://127.0.0.1:{port}/{name}/{topic}"
types = {{s = "iri", v = "xsd:decimal", t = "xsd:dateTime"}}
{more}
"""


def format_terms(reading):
    return {"s": f"<{reading['s']}>", "v": reading["v"], "t": f'"{reading["t"]}"^^xsd:dateTime'}


def format_operation(reading):
    return REPLACEMENT.format(**format_terms(reading), values="")


def send_values(broker, _, readings):
    rows = " ".join("({s} {v} {t})".format(**format_terms(reading)) for reading in readings)
    broker.update(REPLACEMENT.format(s="?s", v="?v", t="?t", values=f"VALUES (?s ?v ?t) {{ {rows} }}"))
    return 0


def send_operations(broker, _, readings):
    broker.update(" ;\n".join(map(format_operation, readings)))
    return 0


def send_requests(broker, _, readings):
    for reading in readings:
        broker.update(format_operation(reading))
    return 0


def send_report(broker, publish, readings, topic="reports"):
    publish(f"{broker.name}/{topic}", json.dumps({"readings": readings}))
    return 1


def send_messages(broker, publish, readings, topic="readings"):
    for reading in readings:
        publish(f"{broker.name}/{topic}", json.dumps(reading))
    return len(readings)


# Each function sends one reading of every sensor, and returns the number of its MQTT messages.
WAYS = {
    "HTTP, one operation with VALUES": send_values,
    f"HTTP, {SENSORS} operations": send_operations,
    "MQTT, one message with `each`": send_report,
    "MQTT, one message with `each`, keeping the newest": partial(send_report, topic="newest_reports"),
    "HTTP, a request for each reading": send_requests,
    "MQTT, a message for each reading": send_messages,
    "MQTT, a message for each reading, keeping the newest": partial(send_messages, topic="newest_readings"),
}


def generate_reports():
    rng = random.Random(1)
    for number in count():
        at = f"{datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=10 * number):%Y-%m-%dT%H:%M:%SZ}"
        yield [{"s": f"http://e/s{sensor}", "v": rng.randrange(1, 10_000) / 10, "t": at} for sensor in range(SENSORS)]


def start_broker(folder, name, executable, mqtt_port):
    settings = folder / f"{name}.toml"
    plain = f'update = "{TEMPLATE}"'
    newest = f'{plain}\nnewest_by = "t"' if name == "current" else f'update = "{COMPARING_TEMPLATE}"'
    each = '\neach = "readings"'
    inputs = {"reports": plain + each, "readings": plain, "newest_reports": newest + each, "newest_readings": newest}
    sections = [
        INPUT_SETTINGS.format(port=mqtt_port, name=name, topic=topic, more=more) for topic, more in inputs.items()
    ]
    settings.write_text(SETTINGS + "".join(sections), encoding="utf-8")
    return MeasuredBroker(name, executable, ["--config", str(settings), "--data", str(folder / name)])


def check_readings(broker, last_report, report_count):
    rows = json.loads(broker.query("SELECT ?s ?v ?t { ?s e:value ?v ; e:time ?t }"))["results"]["bindings"]
    stored = [(row["s"]["value"], float(row["v"]["value"]), row["t"]["value"]) for row in rows]
    assert sorted(stored) == sorted(tuple(reading.values()) for reading in last_report)
    points = broker.get("/history/values?format=csv&limit=100000&key=http://e/s7").splitlines()[1:]
    assert len(points) == report_count


@pytest.mark.timeout(900)
def test_reports_cpu_time_of_a_reading_by_the_way_of_sending(tmp_path):
    cpu_ms, message_counts, reports = Counter(), Counter(), generate_reports()
    with ExitStack() as stack:
        mosquitto = Mosquitto(tmp_path)
        stack.callback(mosquitto.stop)
        brokers = [
            stack.enter_context(closing(start_broker(tmp_path, name, executable, mosquitto.port)))
            for name, executable in list_executables().items()
        ]
        publish = partial(stack.enter_context(connect_publisher(mosquitto.port)).publish, qos=1)
        while mosquitto.log.read_text().count("SUBACK") < 4 * len(brokers):
            time.sleep(0.1)
        for number in range(1 + ROUNDS):  # the first round warms up
            for way, send in WAYS.items():
                burst = [next(reports) for _ in range(REPORTS_PER_ROUND)]
                for broker in brokers:
                    before_ms = broker.read_cpu_ms_when_idle()
                    message_counts[broker] += sum(send(broker, publish, readings) for readings in burst)
                    broker.wait_for_messages(message_counts[broker])
                    broker.get("/history/values?limit=1")  # waits until the history has the points
                    cpu_ms[way, broker.name] += (broker.read_cpu_ms_when_idle() - before_ms) * bool(number)
        for broker in brokers:
            check_readings(broker, burst[-1], (1 + ROUNDS) * len(WAYS) * REPORTS_PER_ROUND)

    columns = ["CPU ms each", "ratio to the cheapest", *["ratio to the baseline"] * (len(brokers) - 1)]
    table = BenchmarkTable(f"Readings of {SENSORS} sensors", "way of sending", *columns)
    cheapest_ms = min(cpu_ms[way, "current"] for way in WAYS)
    for way in WAYS:
        total_ms = cpu_ms[way, "current"]
        ratios = [total_ms / cpu_ms[way, broker.name] for broker in brokers[1:]]
        table.add(way, total_ms / (ROUNDS * REPORTS_PER_ROUND * SENSORS), total_ms / cheapest_ms, *ratios)
    table.print()
