"""Set-aside messages and renames, for inputs from Kafka and for brokers that share a journal there."""

from __future__ import annotations

import pytest
from support.kafka_topics import create_topic, produce
from support.numbered_readings import (
    build_input_settings,
    fetch_readings,
    format_overrides,
    list_set_aside,
    publish_readings,
    run_connectors_command,
)
from support.sharing import SharedDatasetCluster
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture
def cluster(kafka):
    brokers = SharedDatasetCluster(kafka, "journal.snapshot_bytes=9000")
    yield brokers
    brokers.stop()


def test_set_aside_messages_and_orphaned_state_survive_takeovers(cluster, kafka, mosquitto):
    topic, common_settings = f"{cluster.topic}-in", list(cluster.settings)
    kafka_url, mqtt_url = f"kafka://{kafka.address}/{topic}", f"mqtt://127.0.0.1:{mosquitto.port}/readings/+"
    create_topic(kafka, topic, 2)

    def start(**inputs):
        cluster.settings = list(common_settings)
        cluster.configure(*format_overrides("inputs", inputs))
        return cluster.start()

    def send(numbers):
        publish_readings(mosquitto, numbers[::2])
        produce(kafka, topic, [{"value": b"%d" % number, "partition": number // 2 % 2} for number in numbers[1::2]])

    def take_over(**inputs):
        old, new = cluster.brokers[0], start(**inputs)
        assert run_connectors_command(new, "list", "k").exit_code == 1
        cluster.brokers.remove(old)
        assert old.stop() == 0
        wait_until(lambda: cluster.health(new)["inputs"]["of"] or "inputs" in cluster.health(new)["problems"])
        return new

    first = start(k=build_input_settings(kafka_url, "body"), m=build_input_settings(mqtt_url, "body"))
    wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
    k, m = build_input_settings(kafka_url), build_input_settings(mqtt_url)
    writer = start(k=k, m=m)
    send(range(60))
    wait_until(lambda: cluster.health(first)["inputs"]["refused"] == 60)
    cluster.kill(first)
    wait_until(lambda: cluster.health(writer)["inputs"]["set_aside"] == 60)
    assert len(list_set_aside(writer, "k")) == 30
    assert run_connectors_command(writer, "retry", "m").exit_code == 0

    writer = take_over(k2=k, m2=m)
    assert not cluster.health(writer)["inputs"]["of"]
    send(range(60, 80))
    writer = take_over(k2={**k, "state_name": "k"}, m2={**m, "state_name": "m"})
    for name in "k2", "m2":
        assert run_connectors_command(writer, "retry", name).exit_code == 0
    wait_until(lambda: len(fetch_readings(writer)) >= 80 and "inputs" not in cluster.health(writer)["problems"])
    assert fetch_readings(writer) == [*range(80)]

    writer = take_over(m3=m)
    for name in "inputs.k", "inputs.m":
        assert run_connectors_command(writer, "forget", name).exit_code == 0
    writer = take_over(m3=m)
    health = cluster.health(writer)
    assert (list(health["inputs"]["of"]), health["problems"].get("inputs")) == (["m3"], None)
