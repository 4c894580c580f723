"""A burst of messages is applied once, although the writer of a journal in Kafka is killed in the middle of it."""

from __future__ import annotations

import paho.mqtt.client as paho
import pytest
from support.numbered_readings import build_input_settings, fetch_readings, format_overrides
from support.sharing import SharedDatasetCluster
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

MESSAGE_COUNT = 6000


@pytest.fixture
def cluster(kafka, mosquitto):
    inputs = {"a": build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/readings")}
    brokers = SharedDatasetCluster(kafka, *format_overrides("inputs", inputs))
    yield brokers
    brokers.stop()


def test_kills_during_a_burst_lose_and_double_nothing(cluster, mosquitto):
    cluster.start(3)
    wait_until(lambda: "SUBACK" in mosquitto.log.read_text(), 120)
    publisher = paho.Client(paho.CallbackAPIVersion.VERSION2)
    publisher.connect("127.0.0.1", mosquitto.port)
    publisher.loop_start()
    try:
        for number in range(MESSAGE_COUNT):
            publisher.publish("readings", str(number), qos=1)
        for _ in range(2):
            writer = cluster.writer()
            wait_until(lambda writer=writer: cluster.health(writer)["inputs"]["taken"] >= MESSAGE_COUNT // 10, 120)
            cluster.kill(writer)
        last = cluster.writer()
        wait_until(lambda: MESSAGE_COUNT - 1 in fetch_readings(last), 240)
    finally:
        publisher.disconnect()
        publisher.loop_stop()
    assert cluster.health(last)["inputs"]["taken"], "the burst had ended before the last kill"
    assert fetch_readings(last) == list(range(MESSAGE_COUNT))
