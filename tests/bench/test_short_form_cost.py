"""The broker's CPU time for a value in the two forms of an input, with a data directory and a history.

Both brokers get the same values in the same number of messages, and work at the same time.
"""

from __future__ import annotations

import json
import random
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta

import pytest
from bench.measured_broker import MeasuredBroker, connect_publisher, list_executables
from support.applications import Mosquitto
from support.benchmarks import BenchmarkTable
from support.waiting import wait_until

DEVICES = 200
ROUNDS = 15
QUANTITIES = ("temperature", "humidity", "battery")
SETTINGS = """
[sparql.prefixes]
ex = "http://example.org/"

[inputs.devices]
url = "mqtt://127.0.0.1:{port}/{form}"
batch = {batch}
"""
FORMS = {
    "long": '''
each = "$body"
update = """
DELETE { ?sensor ex:value ?old ; ex:time ?then } INSERT { ?sensor ex:value ?value ; ex:time ?time }
WHERE { OPTIONAL { ?sensor ex:value ?old } OPTIONAL { ?sensor ex:time ?then } }"""
types = {sensor = "ex:sensor/{}", value = "xsd:decimal", time = "xsd:dateTime"}
newest_by = "time"

[history.readings]
query = "SELECT * { ?sensor ex:value ?value ; ex:time ?time }"
key = "sensor"
value = "value"
time = "time"
''',
    "short": """
sensor = "sensor"
time = "time"
values = {temperature.unit = "°C", humidity.unit = "%", battery.unit = "V"}
history = "readings"
""",
}


def generate_messages(minute):
    """Yield the topic and the body of each device's message in both forms."""
    rng = random.Random(minute)
    for device in range(DEVICES):
        time = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=minute, milliseconds=device)
        values = {name: rng.randrange(10_000) / 100 for name in QUANTITIES}
        report = {"sensor": f"d{device}", "time": time.isoformat()}
        yield "short", report | values
        yield "long", [report | {"sensor": f"d{device}-{name}", "value": value} for name, value in values.items()]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("batch", [1, 200])
def test_reports_cpu_time_of_a_value_by_form(tmp_path, batch):
    cpu_ms = {}
    with ExitStack() as stack:
        mosquitto = Mosquitto(tmp_path)
        stack.callback(mosquitto.stop)
        brokers = []
        for form, text in FORMS.items():
            settings = tmp_path / f"{form}.toml"
            settings.write_text(SETTINGS.format(port=mosquitto.port, form=form, batch=batch) + text, encoding="utf-8")
            arguments = ["--config", str(settings), "--data", str(tmp_path / form)]
            brokers.append(stack.enter_context(closing(MeasuredBroker(form, list_executables()["current"], arguments))))
        publisher = stack.enter_context(connect_publisher(mosquitto.port))
        wait_until(lambda: mosquitto.log.read_text().count("SUBACK") == len(brokers))
        for minutes in range(1), range(1, 1 + ROUNDS):  # the first minute warms up
            before_ms = {broker: broker.read_cpu_ms_when_idle() for broker in brokers}
            for minute in minutes:
                for topic, body in generate_messages(minute):
                    publisher.publish(topic, json.dumps(body), qos=1)
            for broker in brokers:
                broker.wait_for_messages(minutes.stop * DEVICES)
                broker.get("/history/readings?limit=1")  # waits until the history has the points
                cpu_ms[broker.name] = broker.read_cpu_ms_when_idle() - before_ms[broker]
        for broker in brokers:
            assert json.loads(broker.get("/health"))["history"]["recorded"] == (1 + ROUNDS) * DEVICES * len(QUANTITIES)

    table = BenchmarkTable(f"Values of {DEVICES} devices, batch = {batch}", "form", "CPU ms each", "ratio")
    for form, total_ms in cpu_ms.items():
        table.add(form, total_ms / (ROUNDS * DEVICES * len(QUANTITIES)), total_ms / cpu_ms["long"])
    table.print()
