"""Tests that a running broker notices deleted and replaced files, and loses nothing that it still has."""

from __future__ import annotations

import shutil
import stat

import httpx
import pytest
from paho.mqtt import publish
from support.backups import format_reading, list_pages, list_settings, read_counts, read_recorded_readings
from support.cluster_clients import log_in, register
from support.following import PREFIX, rows, update
from support.running import RunningBroker
from support.value_histories import VALUES, read_health, read_values, set_value
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.wire.items import Item, encode_event

pytestmark = pytest.mark.slow


@pytest.fixture
def start(tmp_path):
    brokers = []

    def start_broker(*arguments):
        brokers.append(RunningBroker.start("--data", str(tmp_path / "data"), *arguments, memory=False))
        return brokers[-1]

    yield start_broker
    for broker in brokers:
        if broker.alive:
            broker.stop()


def describe_storage_problem(broker, headers=None):
    problems = httpx.get(f"{broker.http}/health", headers=headers).json()["problems"]
    return problems.get("storage", {}).get("reason", "")


@pytest.mark.parametrize("engine", ["memory", "disk"])
@pytest.mark.parametrize("is_replaced", [False, True], ids=["deleted", "replaced"])
def test_readings_alarms_and_clients_survive_the_loss_of_the_directory(start, mosquitto, tmp_path, engine, is_replaced):
    def send(numbers):
        publish.multiple([("rooms", format_reading(number), 1) for number in numbers], "127.0.0.1", mosquitto.port)

    def wait_for_readings(count):
        wait_until(lambda: len(read_counts(broker, operator)) == count)
        wait_until(lambda: list_pages(pager.came) == list(range(0, count, 10)))

    data = tmp_path / "data"
    pager = WebhookServer().start()
    try:
        settings = [*list_settings(tmp_path, mosquitto.port, pager.url), f"store.engine={engine}"]
        options = [f"--set={setting}" for setting in settings]
        broker = start(*options)
        shutil.copytree(data, tmp_path / "old")
        credentials = register(broker, "operator")
        operator = log_in(broker, credentials)
        wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
        send(range(30))
        wait_for_readings(30)

        data.rename(tmp_path / "moved")
        if is_replaced:
            (tmp_path / "old").rename(data)
        shutil.rmtree(tmp_path / "moved")
        send(range(30, 60))

        wait_until(lambda: str(data) in describe_storage_problem(broker, operator))
        wait_for_readings(60)
        files = ("clients.db", "history/rooms.sqlite", "inputs/sensors.db", "outputs/pager.db")
        wait_until(lambda: all(f"{data / name} was " in broker.log for name in files))
        assert ("session.key" in describe_storage_problem(broker, operator)) is not is_replaced
        assert stat.S_IMODE((data / "clients.db").stat().st_mode) == 0o600
        assert read_recorded_readings(broker, operator) == list(range(60))
        broker.kill()
        send(range(60, 90))
        broker = start(*options)
        operator = log_in(broker, credentials)
        wait_for_readings(90)
        assert read_counts(broker, operator) == dict.fromkeys(range(90), 1)
        assert read_recorded_readings(broker, operator) == list(range(90))
    finally:
        pager.stop()


def test_files_that_are_deleted_just_before_the_stop_are_saved(start, tmp_path):
    def increment():
        text = f"{PREFIX} DELETE {{ :c :n ?o }} INSERT {{ :c :n ?n }} WHERE {{ :c :n ?o BIND(?o + 1 AS ?n) }}"
        headers = {"Idempotency-Key": "once"}
        httpx.post(f"{broker.http}/update", data={"update": text}, headers=headers).raise_for_status()

    options = [*VALUES, "--set=streams.events.keep=true"]
    broker = start(*options)
    update(broker, "INSERT DATA { :c :n 0 }")
    increment()
    set_value(broker, "a", 1)
    set_value(broker, "a", 2)
    event = encode_event(Item("kept-event", "source", "text/plain", b"text"))
    headers = {"Content-Type": "application/ztreamy-event"}
    httpx.post(f"{broker.streams}/events/publish", content=event, headers=headers).raise_for_status()
    shutil.rmtree(tmp_path / "data", ignore_errors=True)
    assert broker.stop() == 0
    broker = start(*options)
    increment()
    assert rows(broker, "SELECT ?n { :c :n ?n }") == ["1"]
    assert read_values(broker) == [("a", "1"), ("a", "2")]
    past_events = httpx.get(f"{broker.streams}/events/long-polling?past-events-limit=9&non-blocking=1")
    assert "kept-event" in past_events.text
    assert read_health(broker)["status"] == "ok"


def test_follower_keeps_up_after_its_leader_has_lost_the_journal(start, tmp_path):
    leader = start()
    follower = RunningBroker.start("--follow", leader.http, memory=False)
    try:
        set_value(leader, "a", 1)
        shutil.rmtree(tmp_path / "data" / "journal")
        wait_until(lambda: describe_storage_problem(leader))
        set_value(leader, "a", 2)
        wait_until(lambda: rows(follower, "SELECT ?v { :a :value ?v }") == ["2"])
    finally:
        follower.stop()


def test_history_that_is_overwritten_in_place_is_reported(start, tmp_path):
    broker = start(*VALUES)
    path = tmp_path / "data" / "history" / "values.sqlite"
    set_value(broker, "a", 1)
    assert read_values(broker) == [("a", "1")]
    contents = path.read_bytes()
    wait_until(lambda: path.write_bytes(contents) and str(path) in describe_storage_problem(broker))
