"""A burst of MQTT messages is applied once, although the broker is killed in the middle of it."""

from __future__ import annotations

import httpx
import paho.mqtt.client as paho
import pytest
from support.numbered_readings import build_input_settings, fetch_readings, format_overrides
from support.running import RunningBroker
from support.sharing import SharedDatasetCluster
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

MESSAGE_COUNT = 8000


@pytest.fixture
def overrides(mosquitto):
    return format_overrides("inputs", {"a": build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/readings")})


def publish_burst(mosquitto):
    wait_until(lambda: "SUBACK" in mosquitto.log.read_text(), 120)
    publisher = paho.Client(paho.CallbackAPIVersion.VERSION2)
    publisher.max_inflight_messages_set(0)
    publisher.connect("127.0.0.1", mosquitto.port)
    publisher.loop_start()
    try:
        messages = [publisher.publish("readings", str(number), qos=1) for number in range(MESSAGE_COUNT)]
        messages[-1].wait_for_publish(120)
    finally:
        publisher.disconnect()
        publisher.loop_stop()


def count_taken(broker):
    return httpx.get(f"{broker.http}/health").json()["inputs"]["taken"]


def wait_for_progress(broker):
    wait_until(lambda: count_taken(broker) >= MESSAGE_COUNT // 20, 120)


def assert_applied_once(broker):
    wait_until(lambda: MESSAGE_COUNT - 1 in fetch_readings(broker), 240)
    assert count_taken(broker), "the burst had ended before the last kill"
    assert fetch_readings(broker) == list(range(MESSAGE_COUNT))


def test_kills_of_a_single_broker_lose_and_double_nothing(mosquitto, overrides, tmp_path):
    def start():
        return RunningBroker.start(f"--data={tmp_path}/data", *(f"--set={each}" for each in overrides), memory=False)

    broker = start()
    try:
        wait_until(lambda: "SUBACK" in mosquitto.log.read_text(), 120)
        broker.stop()
        publish_burst(mosquitto)
        for _ in range(3):
            broker = start()
            wait_for_progress(broker)
            broker.kill()
        broker = start()
        assert_applied_once(broker)
    finally:
        if broker.alive:
            broker.stop()


def test_kills_of_the_writer_on_kafka_lose_and_double_nothing(kafka, mosquitto, overrides):
    cluster = SharedDatasetCluster(kafka, *overrides)
    try:
        cluster.start(3)
        publish_burst(mosquitto)
        for _ in range(2):
            writer = cluster.writer()
            wait_for_progress(writer)
            cluster.kill(writer)
        assert_applied_once(cluster.writer())
    finally:
        cluster.stop()
