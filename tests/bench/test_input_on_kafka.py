"""The rate at which an input applies waiting MQTT messages if the journal is in Kafka, 2 ms away.

With `TRIPLEWIRE_BENCH_BASELINE`, another installation takes turns with this one.
"""

from __future__ import annotations

import asyncio
import json
import statistics
import time
from contextlib import ExitStack, closing

import pytest
from bench.measured_broker import MeasuredBroker, connect_publisher, list_executables
from support.applications import Mosquitto
from support.cutting_proxy import CuttingProxy
from support.kafka import RunningKafka
from support.numbered_readings import build_input_settings, format_overrides
from support.waiting import wait_until

ROUND_TRIP_S = 0.002
MESSAGES_PER_ROUND = 500
ROUNDS = 3


def count_taken(broker):
    return json.loads(broker.get("/health"))["inputs"]["taken"]


def measure_rate(broker, publisher):
    expected_count = count_taken(broker) + MESSAGES_PER_ROUND
    started_at = time.monotonic()
    for number in range(MESSAGES_PER_ROUND):
        publisher.publish(broker.name, str(number), qos=1)
    while count_taken(broker) < expected_count:
        time.sleep(0.05)
    return MESSAGES_PER_ROUND / (time.monotonic() - started_at)


def measure_rates(folder, proxy_address, kafka_ports):
    """Return the median rate of each installation. `kafka_ports` gets the port to which the proxy must forward."""
    with ExitStack() as stack:
        listeners = f"advertised.listeners=PLAINTEXT://{proxy_address},CONTROLLER://127.0.0.1:{{controller}}\n"
        kafka = RunningKafka.start(folder / "kafka", overrides=listeners)
        stack.callback(kafka.stop)
        kafka_ports.append(int(kafka.address.rpartition(":")[2]))
        mosquitto = Mosquitto(folder, "set_tcp_nodelay true")
        stack.callback(mosquitto.stop)
        brokers = []
        for name, executable in list_executables().items():
            inputs = {"a": build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/{name}")}
            settings = [f"journal.kafka={proxy_address}", f"journal.topic={name}", *format_overrides("inputs", inputs)]
            broker = MeasuredBroker(name, executable, [f"--set={setting}" for setting in settings])
            brokers.append(stack.enter_context(closing(broker)))
        wait_until(lambda: mosquitto.log.read_text().count("SUBACK") >= len(brokers), 120)
        publisher = stack.enter_context(connect_publisher(mosquitto.port))
        rounds = [[measure_rate(broker, publisher) for broker in brokers] for _ in range(ROUNDS)]
        return dict(zip(list_executables(), map(statistics.median, zip(*rounds, strict=True)), strict=True))


@pytest.mark.timeout(900)
async def test_reports_the_rate_of_an_input_on_kafka(tmp_path):
    kafka_ports = []
    async with CuttingProxy(lambda _: kafka_ports[0], round_trip_s=ROUND_TRIP_S) as proxy:
        rates = await asyncio.to_thread(measure_rates, tmp_path, proxy.url.removeprefix("http://"), kafka_ports)
    for name, rate in rates.items():
        print(f"\n{name}: {rate:,.0f} messages a second")
    if "baseline" in rates:
        print(f"ratio: {rates['current'] / rates['baseline']:.1f}")
