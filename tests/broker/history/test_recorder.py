"""Histories on followers, and on brokers that share a journal in Kafka."""

from __future__ import annotations

import asyncio
import random
import shutil
import threading

import pytest
from aiokafka import AIOKafkaProducer
from support.following import journal, rows, update, wait_until_caught_up
from support.running import RunningBroker, free_port
from support.sharing import CountingClient, SharedDatasetCluster, wait_for_same_dataset, wait_for_updates
from support.value_histories import (
    EX,
    OBSERVATIONS,
    VALUES,
    backfill,
    edit,
    get_history,
    history_arguments,
    parse_rows,
    read_points,
    read_values,
    set_value,
)

pytestmark = pytest.mark.slow


@pytest.fixture
def follow(start, tmp_path):
    """A function that starts a follower, always with the same directory."""
    return lambda leader: start("--follow", leader.http, f"--set=store.history_directory={tmp_path / 'own'}", *VALUES)


def test_follower_has_the_points_of_its_leader_also_after_it_was_down(start, follow, tmp_path):
    leader = start("--data", tmp_path / "data", *VALUES)
    follower = follow(leader)
    for value in range(10):
        set_value(follower, "a", value)
        assert read_values(follower, last=1) == [("a", str(value))]
    for stop in (RunningBroker.kill, RunningBroker.stop):
        stop(follower)
        for value in range(10):
            set_value(leader, "a", value)
        follower = follow(leader)
    set_value(follower, "b", 1)
    assert len(read_points(leader)) == 31
    assert read_points(follower) == read_points(leader)


def test_late_follower_reports_the_past_as_missing_unless_it_gets_a_copy(start, follow, tmp_path):
    leader = start("--data", tmp_path / "data", *VALUES)
    set_value(leader, "a", 1)
    set_value(leader, "a", 2)
    follower = follow(leader)
    response = get_history(follower, "values")
    assert [value for _, _, value in parse_rows(response)] == ["2"]
    missing_from, missing_to = response.headers["Triplewire-Missing"].split("/")
    assert missing_from == ".."
    assert read_values(follower, at="2100-01-01") == [("a", "2")]
    set_value(follower, "a", 3)
    assert read_values(follower, from_=missing_to) == [("a", "2"), ("a", "3")]
    assert read_points(follower, last=1) == read_points(leader, last=1)
    set_value(follower, "b", 1)
    assert "Triplewire-Missing" in get_history(follower, "values", key=f"{EX}b", last=2).headers
    follower.stop()
    leader.stop()
    shutil.copy(tmp_path / "data/history/values.sqlite", tmp_path / "own")
    leader = start("--data", tmp_path / "data", *VALUES)
    set_value(leader, "a", 4)
    assert read_points(follow(leader)) == read_points(leader)


@pytest.mark.parametrize("is_running", [True, False])
def test_follower_reports_the_period_that_its_leader_no_longer_retains(start, follow, tmp_path, is_running):
    settings = [f"--set=journal.{setting}" for setting in ("keep_s=0", "segment_bytes=300", "snapshot_bytes=300")]
    arguments = ("--data", tmp_path / "data", *VALUES, *settings)
    port = f"--set=http.port={free_port()}"
    leader = start(*arguments, port)
    follower = follow(leader)
    set_value(follower, "a", 0)
    ((_, first_time, _),) = read_points(follower)
    if not is_running:
        follower.stop()
    leader.stop()
    hidden_leader = start(*arguments)
    value = 0
    while journal(hidden_leader)["first_sequence"] < 3:
        set_value(hidden_leader, "a", value := value + 1)
    hidden_leader.stop()
    leader = start(*arguments, port)
    follower = follower if is_running else follow(leader)
    wait_until_caught_up(leader, follower)
    response = get_history(follower, "values")
    assert [int(row[2]) for row in parse_rows(response)] == [0, value]
    assert response.headers["Triplewire-Missing"].startswith(f"{first_time}/")
    assert [int(value) for _, value in read_values(leader)] == list(range(value + 1))


def test_two_brokers_cannot_share_a_directory(start, follow, tmp_path):
    leader = start("--data", tmp_path / "data")
    follow(leader)
    with pytest.raises(RuntimeError, match="in use"):
        follow(leader)


def start_on_kafka(cluster, directory):
    cluster.configure(f"store.history_directory={directory}")
    return cluster.start()


@pytest.mark.timeout(300)
def test_brokers_on_kafka_have_the_same_points_after_the_writer_is_killed(kafka, tmp_path):
    cluster = SharedDatasetCluster(kafka)
    cluster.settings += history_arguments("values", "SELECT * { ?s :n ?v }")
    done = threading.Event()
    try:
        directories = {start_on_kafka(cluster, tmp_path / name).http: tmp_path / name for name in "ab"}
        update(cluster.writer(), "INSERT DATA { :c0 :n 0 . :c1 :n 0 . :c2 :n 0 }")
        clients = [CountingClient(cluster, f"c{number}", random.Random(number), done) for number in range(3)]
        for client in clients:
            client.start()
        wait_for_updates(clients, 30)
        writer = cluster.writer()
        cluster.kill(writer)
        cluster.writer(but=writer)
        wait_for_updates(clients, 10)
        start_on_kafka(cluster, directories[writer.http])
        wait_for_updates(clients, 10)
        done.set()
        for client in clients:
            client.join(60)
        wait_for_same_dataset(cluster.brokers)
        first, second = cluster.brokers
        assert read_values(first) == [(c.called, str(value)) for c in clients for value in range(c.made + 1)]
        assert read_points(second) == read_points(first)
    finally:
        done.set()
        cluster.stop()


@pytest.mark.timeout(300)
def test_edits_reach_every_broker_on_kafka_once_also_through_a_rollback(kafka, tmp_path):
    cluster = SharedDatasetCluster(kafka)
    cluster.settings += OBSERVATIONS
    points = [("a", f"2020-01-0{day}T00:00:00Z", str(day)) for day in range(1, 5)]
    try:
        brokers = [start_on_kafka(cluster, tmp_path / name) for name in "ab"]
        (replica,) = [broker for broker in brokers if broker is not cluster.writer()]
        assert backfill(replica, "observations", points)["stored"] == 4
        asyncio.run(fence_writer(cluster))
        assert edit(cluster.writer(), "delete", "observations", to="2020-01-02")["deleted"] == 1
        assert "1 updates were undone" in brokers[0].log + brokers[1].log
        cluster.kill(brokers[0])
        cluster.writer(but=brokers[0])
        assert edit(brokers[1], "rename", "observations", key=f"{EX}a", new_key=f"{EX}b")["moved"] == 3
        for broker in (start_on_kafka(cluster, tmp_path / "a"), brokers[1]):
            assert read_points(broker, "observations") == [("b", *point[1:]) for point in points[1:]]
    finally:
        cluster.stop()


async def fence_writer(cluster):
    """Take the writer's transactional ID, as a new writer does. The old one notices that at its next commit."""
    producer = AIOKafkaProducer(bootstrap_servers=cluster.kafka.address, transactional_id=cluster.topic)
    await producer.start()
    await producer.stop()


@pytest.mark.timeout(300)
def test_update_that_a_fenced_writer_rolls_back_leaves_no_point(kafka, tmp_path):
    cluster = SharedDatasetCluster(kafka)
    cluster.settings += history_arguments("values", "SELECT * { ?s :value ?v ; :unit ?unit }")
    try:
        broker = start_on_kafka(cluster, tmp_path / "a")
        other = start_on_kafka(cluster, tmp_path / "b")
        update(broker, "INSERT DATA { :a :value 1 ; :unit :celsius }")
        asyncio.run(fence_writer(cluster))
        # The broker repeats the update after its rollback, and the value then differs.
        update(
            cluster.writer(),
            "DELETE { :a :value ?old } INSERT { :a :value ?new } WHERE { :a :value ?old BIND(STRUUID() AS ?new) }",
        )
        assert "1 updates were undone" in broker.log + other.log
        (value,) = rows(cluster.writer(), "SELECT ?v { :a :value ?v }")
        update(broker, "DELETE DATA { :a :unit :celsius }")
        wait_for_same_dataset(cluster.brokers)
        assert read_values(broker) == [("a", "1"), ("a", value), ("a", "")]
        assert read_points(other) == read_points(broker)
    finally:
        cluster.stop()
