"""Damage to the topics of a real Kafka stops updates and is reported, and republishing repairs it."""

from __future__ import annotations

import os
import sys

import pytest
from support import preloaded
from support.following import following, rows, update
from support.kafka_topics import administer, delete_records, produce
from support.sharing import SharedDatasetCluster, send_update, wait_for_same_dataset
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
VALUES = "SELECT ?o { :a :p ?o }"


def republish(broker, *options):
    command = [sys.executable, "-P", "-m", "triplewire.clients", "journal", "republish", "--url", broker.http]
    return preloaded.run([*command, *options], capture_output=True, text=True, check=False)


def start_with_data(sharing, count):
    writer = sharing.start()
    wait_until(lambda: following(writer)["snapshots"])
    send_update(writer, "INSERT DATA { :a :p 1 }", {"Idempotency-Key": "first"}).raise_for_status()
    sharing.start(count - 1)
    return writer


def wait_for_damage(sharing, broker):
    wait_until(lambda: "republish" in sharing.health(broker)["problems"].get("updates", {}).get("reason", ""))
    refused = send_update(broker, "INSERT DATA { :a :p 98 }")
    assert (refused.status_code, refused.json()["error"]) == (503, "journal_damaged")


def assert_republishing_repairs(sharing, broker, expected, *options):
    result = republish(broker, *options)
    assert result.returncode == 0, result.stderr
    wait_until(lambda: all(sharing.health(each)["status"] == "ok" for each in sharing.brokers))
    update(broker, "INSERT DATA { :a :p 9 }")
    newcomer = sharing.start()
    wait_for_same_dataset(sharing.brokers)
    assert rows(newcomer, VALUES) == sorted([*expected, "9"])
    assert send_update(newcomer, "INSERT DATA { :a :p 1 }", {"Idempotency-Key": "first"}).json()["replayed"]


def test_topics_that_are_deleted_and_recreated_by_kafka_stop_updates(sharing, kafka):
    writer = start_with_data(sharing, 2)
    replica = sharing.brokers[1]
    assert "no damage" in republish(replica).stderr
    topics = [sharing.topic, f"{sharing.topic}-snapshots"]
    administer(kafka, lambda admin: admin.delete_topics(topics))
    wait_until(lambda: not any(t["error_code"] for t in administer(kafka, lambda admin: admin.describe_topics(topics))))
    assert send_update(writer, "INSERT DATA { :a :p 99 }").status_code == 503
    for broker in sharing.brokers:
        wait_for_damage(sharing, broker)
        assert rows(broker, VALUES) == ["1"]
    assert_republishing_repairs(sharing, replica, ["1"])


def test_records_dropped_without_a_snapshot_stop_updates_and_starts(sharing, kafka):
    writer = start_with_data(sharing, 1)
    delete_records(kafka, sharing.topic)
    with pytest.raises(RuntimeError, match="no snapshot covers"):
        sharing.start()
    wait_for_damage(sharing, writer)
    assert_republishing_repairs(sharing, writer, ["1"])


@pytest.mark.soak
def test_foreign_message_is_reported_and_only_the_broker_with_all_records_may_republish(sharing, kafka):
    writer = start_with_data(sharing, 2)
    produce(kafka, sharing.topic, [{"value": b"hello"}])
    update(writer, "INSERT DATA { :a :p 2 }")
    wait_for_damage(sharing, sharing.brokers[1])
    with pytest.raises(RuntimeError, match="not a journal record"):
        sharing.start()
    assert "--force" in republish(sharing.brokers[1]).stderr
    assert_republishing_repairs(sharing, writer, ["1", "2"])


def test_truncated_topic_is_noticed_by_running_brokers_and_by_a_later_start(sharing, kafka, request):
    stopped = SharedDatasetCluster(kafka)
    request.addfinalizer(stopped.stop)
    sizes = {}
    for cluster in sharing, stopped:
        writer = start_with_data(cluster, 1)
        (segment,) = (kafka.folder / "data" / f"{cluster.topic}-0").glob("*.log")
        update(writer, "INSERT DATA { :a :p 'lost' }")
        sizes[segment] = segment.read_bytes().index(b"lost")
    stopped.brokers.pop().stop()
    kafka.kill()
    for segment, size in sizes.items():  # as a loss of power would
        os.truncate(segment, size)
    kafka.go_on()
    assert send_update(sharing.brokers[0], "INSERT DATA { :a :p 99 }").status_code == 503
    with pytest.raises(RuntimeError, match="truncated"):
        stopped.start()
    wait_for_damage(sharing, sharing.brokers[0])
    assert_republishing_repairs(sharing, sharing.brokers[0], ["1", "lost"])
    stopped.settings.append("--repair")
    wait_for_damage(stopped, stopped.start())
    stopped.settings.pop()
    assert_republishing_repairs(stopped, stopped.brokers[0], ["1"], "--force")
