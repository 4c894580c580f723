"""Brokers that reach the coordinator of their election on a real Kafka, but whose records do not arrive."""

from __future__ import annotations

import secrets

import pytest
from support.following import following, rows, update
from support.sharing import send_update, wait_for_same_dataset
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture
def kafka(kafka_relay):
    kafka_relay.max_produce_bytes = None
    return kafka_relay.kafka


def start_writer_behind_relay(sharing, kafka_relay):
    sharing.configure(f"journal.kafka={kafka_relay.address}", "follow.timeout_s=5")
    writer = sharing.start()
    wait_until(lambda: following(writer)["snapshots"])
    return writer


def increment(broker, padding=""):
    """Send an update that shows if it is applied twice, and return whether the broker has acknowledged it."""
    text = f"INSERT DATA {{ [] :n 1 ; :padding '{padding}' }}"
    return send_update(broker, text, {"Idempotency-Key": "client:1"}).status_code == 200


@pytest.mark.parametrize("max_produce_bytes", [0, 5000], ids=["all commits fail", "takeovers succeed"])
def test_writer_that_cannot_commit_lets_another_broker_write(sharing, kafka_relay, max_produce_bytes):
    writer = start_writer_behind_relay(sharing, kafka_relay)
    sharing.configure(f"journal.kafka={kafka_relay.kafka.address}")
    replica = sharing.start()
    assert sharing.writer() is writer
    kafka_relay.max_produce_bytes = max_produce_bytes
    padding = secrets.token_hex(20_000)
    wait_until(lambda: increment(replica, padding), 180)
    assert following(replica)["leader"] == replica.http
    wait_until(lambda: sharing.health(writer)["status"] == "ok")
    update(writer, "INSERT DATA { :a :n 2 }")
    wait_for_same_dataset(sharing.brokers)
    assert rows(writer, "SELECT ?n { ?s :n ?n }") == ["1", "2"]


@pytest.mark.parametrize("broker_count", [1, 2])
def test_brokers_of_which_none_can_write_report_that_and_recover(sharing, kafka_relay, broker_count):
    first = start_writer_behind_relay(sharing, kafka_relay)
    sharing.start(broker_count - 1)
    kafka_relay.max_produce_bytes = 0
    assert not increment(first)
    for broker in sharing.brokers:
        wait_until(lambda broker=broker: "lets any other broker try" in broker.log)
    for broker in sharing.brokers:
        assert "updates" in sharing.health(broker)["problems"]
    kafka_relay.max_produce_bytes = None
    wait_until(lambda: increment(first))
    wait_until(lambda: all(sharing.health(broker)["status"] == "ok" for broker in sharing.brokers))
    wait_for_same_dataset(sharing.brokers)
    assert rows(first, "SELECT ?n { ?s :n ?n }") == ["1"]
