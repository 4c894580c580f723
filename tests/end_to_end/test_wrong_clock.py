"""Real brokers whose clock libfaketime sets ahead, while they run and between their starts."""

from __future__ import annotations

import subprocess
import sys
import time
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest
from support.following import rows, wait_until_caught_up
from support.kafka_topics import create_journal_topics
from support.running import RunningBroker
from support.sharing import SharedDatasetCluster
from support.value_histories import (
    EX,
    HTTP,
    OBSERVATIONS_QUERY,
    history_arguments,
    observe,
    read_health,
    read_points,
    read_values,
    set_value,
)
from support.waiting import wait_until
from support.wrong_clock import WrongClock

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

SETTINGS = [
    *history_arguments("observations", OBSERVATIONS_QUERY, time="t", max_age="P10D"),
    *history_arguments("values", "SELECT ?s ?v { ?s :value ?v }", max_age="P10D"),
    f"--set=retention.old.time_property={EX}at",
    "--set=retention.old.max_age=P10D",
    "--set=scheduler.reader_isolation=thread",  # a fork can inherit the lock of libfaketime while a thread holds it
]


@pytest.fixture
def clock(tmp_path):
    return WrongClock(tmp_path / "offset")


@pytest.fixture
def start(clock):
    brokers = []

    def start_broker(*arguments):
        brokers.append(RunningBroker.start(*SETTINGS, *map(str, arguments), env=clock.env, memory=False))
        return brokers[-1]

    yield start_broker
    for broker in brokers:
        if broker.alive:
            broker.kill()


def test_program_under_the_wrong_clock_can_sleep(clock):
    clock.set("+10y")
    program = "import time; time.sleep(0.01); print(time.gmtime().tm_year)"
    year = subprocess.check_output([sys.executable, "-c", program], env=clock.env)
    assert int(year) >= datetime.now(UTC).year + 9


def fill(broker):
    now = datetime.now(UTC)
    observe(broker, *(("a", (now - timedelta(days=age)).isoformat(), age) for age in range(5)))
    set_value(broker, "a", 1)


def count_observations(broker):
    """Return how many observations the dataset and the history have."""
    return len(rows(broker, "SELECT * { ?o :at ?t }")), len(read_points(broker, "observations"))


def assert_deletions_are_held(*brokers):
    time.sleep(2.5)  # retention and the histories look at the clock every second
    for broker in brokers:
        assert "deletions" in read_health(broker)["problems"]
        assert count_observations(broker) == (5, 5)


def assert_recovered(*brokers):
    for broker in brokers:
        wait_until(lambda broker=broker: read_values(broker, last=1) == [("a", "3")])
        assert read_values(broker) == [("a", "1"), ("a", "2"), ("a", "3")]
        assert datetime.fromisoformat(read_points(broker)[-1][1]) < datetime.now(UTC) + timedelta(minutes=1)
        assert count_observations(broker) == (5, 5)
        wait_until(lambda broker=broker: read_health(broker)["status"] == "ok")


def test_jump_deletes_nothing_at_a_leader_or_its_follower(start, clock, tmp_path):
    leader = start("--data", tmp_path / "data")
    follow = ("--follow", leader.http, f"--set=store.history_directory={tmp_path / 'own'}")
    follower = start(*follow)
    fill(leader)
    clock.set("+10y")
    set_value(leader, "a", 2)
    assert_deletions_are_held(leader, follower)
    follower.kill()
    follower = start(*follow)
    assert_deletions_are_held(follower)
    clock.set("+0")
    set_value(leader, "a", 3)
    wait_until_caught_up(leader, follower)
    for broker in (leader, follower):
        assert read_values(broker) == [("a", "1"), ("a", "2"), ("a", "3")]
    assert_recovered(leader)


def test_starts_with_a_wrong_clock_delete_nothing(start, clock, tmp_path):
    """This includes idempotency keys, a stream's events, and the journal's old records."""
    arguments = ["--data", tmp_path / "data", "--set=journal.snapshot_bytes=1", "--set=journal.segment_bytes=1"]
    arguments += ["--set=streams.news.keep=true", "--set=streams.news.history_s=3600"]

    def is_repeated(broker):
        update = {"update": "INSERT DATA { [] <urn:p> 1 }"}
        response = HTTP.post(f"{broker.http}/update", data=update, headers={"Idempotency-Key": "once"})
        return "Idempotent-Replayed" in response.raise_for_status().headers

    def publish(broker):
        event = {"Event-Id": str(uuid4()), "Source-Id": "s", "Syntax": "text/plain", "Body": "x"}
        HTTP.post(f"{broker.streams}/news/publish", json=event).raise_for_status()

    broker = start(*arguments)
    fill(broker)
    publish(broker)
    assert not is_repeated(broker)
    for offset, stop in (("+2y", RunningBroker.stop), ("+2y", RunningBroker.kill), ("+3y", RunningBroker.stop)):
        stop(broker)
        clock.set(offset)
        broker = start(*arguments)
        set_value(broker, "a", 2)
        for number in range(3):
            HTTP.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ [] <urn:q> {number} }}"})
        publish(broker)
        assert_deletions_are_held(broker)
        assert is_repeated(broker)
    health = read_health(broker)
    assert (health["journal"]["first_sequence"], health["streams"]["kept"]) == (1, 4)
    broker.stop()
    clock.set("+0")
    broker = start(*arguments)
    set_value(broker, "a", 3)
    assert_recovered(broker)


def test_broker_that_was_off_catches_up_once_the_date_is_confirmed(start, clock, tmp_path):
    data = tmp_path / "data"
    broker = start("--data", data)
    fill(broker)
    broker.stop()
    (data / "clock.json").unlink()  # as in the directory of an earlier version
    clock.set("+30d")
    today = datetime.now(UTC).date()
    broker = start("--data", data, f"--set=store.confirmed_date={today}")
    assert_deletions_are_held(broker)
    assert round(read_health(broker)["deletions"]["held_for_s"] / 3600) == 72
    broker.stop()
    broker = start("--data", data, f"--set=store.confirmed_date={today + timedelta(days=30)}")
    wait_until(lambda: count_observations(broker) == (0, 0))
    assert read_health(broker)["status"] == "ok"


def test_writers_on_kafka_with_a_wrong_clock_delete_nothing(kafka, clock, start, tmp_path):
    cluster = SharedDatasetCluster(kafka)
    # Since version 4, Kafka would refuse messages from the future, unless its own clock is wrong too.
    create_journal_topics(kafka, cluster.topic, {"message.timestamp.after.max.ms": str(2**62)})

    def start_writer():
        broker = start(*cluster.settings, f"--set=store.history_directory={tmp_path / 'own'}")
        wait_until(lambda: read_health(broker)["following"]["leader"] == broker.http, 120)
        return broker

    broker = start_writer()
    fill(broker)
    for _ in range(2):
        broker.stop()
        clock.set("+2y")
        broker = start_writer()
        set_value(broker, "a", 2)
        assert_deletions_are_held(broker)
    broker.stop()
    clock.set("+0")
    broker = start_writer()
    set_value(broker, "a", 3)
    assert_recovered(broker)
