"""With the settings of the manual, a restart raises an alarm for a dead sensor, and none for working ones."""

from __future__ import annotations

import asyncio
import contextlib
import json
import signal
import time
from datetime import UTC, datetime

import pytest
from paho.mqtt import publish
from support.feeds import FeedServer
from support.guide import read_settings
from support.kafka_topics import create_topic, produce
from support.reloading import write_settings
from support.sharing import SharedDatasetCluster
from support.waiting import until, wait_until
from support.webhooks import WebhookServer

from triplewire.broker.config import Config, build_section
from triplewire.broker.model import Update
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.ports import ListeningAddresses

SENSORS = [f"s{number}" for number in range(20)]
STOP_S = 840
LIMITS = "INSERT { ?s ex:limit 30 } WHERE { VALUES ?s { sensor:s0 sensor:s1 } }"


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


def list_pages(pager):
    return [json.loads(request.body)["text"].strip() for request in pager.came]


def build_settings(url, pager, silence="PT5M"):
    sections = read_settings("use/inputs.md", "use/alarms.md")
    sections["outputs"]["pager"]["url"] = pager.url
    sections["alarms"]["too_high"]["for"] = "3m"
    sections["alarms"]["silent"]["when"] = sections["alarms"]["silent"]["when"].replace("PT3H", silence)
    del sections["alarms"]["silent"]["for"]
    sensors = sections["inputs"]["sensors"]
    sensors |= {"url": url, "sensor": "id", "time": "time"}
    del sensors["history"]  # on Kafka, each broker would need a folder for it
    del sections["summaries"]["rise"], sections["alarms"]["fast_rise"]  # they need that history
    sections["inputs"] = {"sensors": sensors}
    return sections


def build_readings(age_s, sensors=SENSORS, warm=()):
    at = datetime.fromtimestamp(time.time() - age_s, UTC).isoformat()
    return [{"id": sensor, "celsius": 35 if sensor in warm else 20, "time": at} for sensor in sensors]


def send(mosquitto, readings):
    messages = [(f"sensors/{reading['id']}", json.dumps(reading), 1) for reading in readings]
    publish.multiple(messages, "127.0.0.1", mosquitto.port)


def read_input(broker):
    report = broker.applier.parts[-1].status().report
    return report["inputs"]["of"]["sensors"]


@pytest.fixture
def serve(tmp_path):
    """A function that runs a broker without ports, whose clock is `age_s` behind, and always with the same data."""

    @contextlib.asynccontextmanager
    async def run(sections, age_s=0):
        brokers = []

        @contextlib.asynccontextmanager
        async def open_gates(broker, _tls):
            brokers.append(broker)
            yield ListeningAddresses("", "")

        defaults = {"scheduler": {"reader_isolation": "thread"}, "store": {"data": str(tmp_path / "data")}}
        config = build_section(Config, defaults | sections)
        async with serve_broker(config, open_gates, clock=lambda: time.time_ns() - age_s * 10**9):
            yield brokers[0]

    return run


async def test_start_raises_the_alarms_of_the_stop_and_no_others(serve, mosquitto, pager):
    sections = build_settings(f"mqtt://127.0.0.1:{mosquitto.port}/sensors/+", pager)
    async with serve(sections, STOP_S) as broker:
        await broker.engine.scheduler.submit(Update(LIMITS))
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        send(mosquitto, build_readings(STOP_S + 600, ["dead"]) + build_readings(STOP_S, [*SENSORS, "dying"], ["s0"]))
        await until(lambda: read_input(broker)["taken"] == 22 and list_pages(pager) == ["silent: dead"])
    for age_s in range(STOP_S - 120, -1, -120):
        send(mosquitto, build_readings(age_s, warm=["s1"] if 240 <= age_s <= 480 else []))
    async with serve(sections):
        await until(lambda: {"silent: dying", "no longer too_high: s1"} <= {*list_pages(pager)})
    assert sorted(list_pages(pager)) == ["no longer too_high: s1", "silent: dead", "silent: dying", "too_high: s1"]


@pytest.fixture
def feed():
    with FeedServer() as server:
        yield server


@pytest.fixture(params=["alarm", "output"])
async def stopped_site(request, serve, feed, pager):
    """The settings of a broker that has polled the readings of two sensors, and has been stopped since."""
    sections = build_settings(feed.url, pager)
    if request.param == "output":  # the output itself compares the times
        condition = sections.pop("alarms")["silent"]["when"]
        columns = "?sensor (COALESCE() AS ?name) (ex:silent AS ?rule)"
        query = f"SELECT {columns} {{ ?sensor ex:reading [] FILTER({condition}) }}"
        sections["outputs"]["pager"]["query"] = query
    sections["inputs"]["sensors"] |= {"each": "$body"}
    feed.document = json.dumps(build_readings(STOP_S, ["working", "dying"])).encode()
    async with serve(sections, STOP_S) as broker:
        await until(lambda: read_input(broker)["caught_up"])
    return sections


@pytest.mark.slow
async def test_start_without_the_server_reports_a_dead_sensor_after_the_limit(serve, stopped_site, pager):
    stopped_site["inputs"]["sensors"]["url"] = pager.url  # refuses GET
    async with serve(stopped_site | {"connectors": {"catch_up_s": 0.1}}) as broker:
        await until(lambda: "silent: dying" in list_pages(pager))
        assert not read_input(broker)["caught_up"]


@pytest.mark.slow
async def test_start_without_inputs_does_not_wait(serve, stopped_site, pager):
    async with serve(stopped_site | {"inputs": {}, "connectors": {"catch_up_s": 3600}}):
        await until(lambda: "silent: dying" in list_pages(pager))


@pytest.mark.slow
async def test_stop_before_the_inputs_have_caught_up_keeps_the_held_time(serve, stopped_site, feed, pager):
    unreachable = stopped_site["inputs"]["sensors"] | {"url": pager.url}
    async with serve(stopped_site | {"inputs": {"sensors": unreachable}}):
        await asyncio.sleep(0.1)  # time for a page to slip through
    feed.document = json.dumps(build_readings(0, ["working"])).encode()
    async with serve(stopped_site):
        await until(lambda: "silent: dying" in list_pages(pager))
    assert list_pages(pager) == ["silent: dying"]


@pytest.mark.slow
async def test_first_start_after_an_upgrade_continues_from_the_saved_clock(serve, stopped_site, feed, pager, tmp_path):
    path = tmp_path / "data" / "clock.json"
    state = json.loads(path.read_text())
    del state["reached_s"]
    path.write_text(json.dumps(state))
    feed.document = json.dumps(build_readings(0, ["working"])).encode()
    async with serve(stopped_site):
        await until(lambda: "silent: dying" in list_pages(pager))
    assert list_pages(pager) == ["silent: dying"]


@pytest.mark.slow
async def test_running_broker_saves_the_time_of_a_page_for_the_case_of_a_kill(serve, feed, pager, tmp_path):
    sections = build_settings(feed.url, pager)
    sections["inputs"]["sensors"] |= {"each": "$body"}
    feed.document = json.dumps(build_readings(299.8, ["dead"])).encode()
    silent_at_s = time.time() + 0.2
    async with serve(sections):
        await until(lambda: json.loads((tmp_path / "data" / "clock.json").read_text())["reached_s"] > silent_at_s)


def check_kill(pager, send_readings, kill, restart):
    """Kill a broker just after it has reported a dead sensor, and keep it away for longer than the silence of 10 s."""
    send_readings(build_readings(7, ["dead"]) + build_readings(0, [*SENSORS, "dying"]))
    wait_until(lambda: list_pages(pager) == ["silent: dead"])
    kill()
    time.sleep(10)
    # The last readings are from the near future, so that a slow start does not make their sensors silent.
    send_readings([reading for age_s in (9, 6, 3, 0, -200) for reading in build_readings(age_s)])
    restart()
    wait_until(lambda: "silent: dying" in list_pages(pager), 120)
    assert {*list_pages(pager)} == {"silent: dead", "silent: dying"}


@pytest.mark.slow
def test_start_after_a_kill_neither_pages_nor_withdraws_a_page(reloadable, mosquitto, pager, tmp_path):
    sections = build_settings(f"mqtt://127.0.0.1:{mosquitto.port}/sensors/+", pager, "PT10S")
    broker = reloadable("--data", tmp_path / "data", **sections)
    wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
    check_kill(pager, lambda readings: send(mosquitto, readings), broker.running.kill, broker.start)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_takeover_on_kafka_continues_from_the_time_of_the_last_writer(kafka, pager, tmp_path):
    cluster = SharedDatasetCluster(kafka)
    topic = f"{cluster.topic}-in"
    create_topic(kafka, topic, 2)
    write_settings(tmp_path / "broker.toml", build_settings(f"kafka://{kafka.address}/{topic}", pager, "PT10S"))
    cluster.settings += ["--config", str(tmp_path / "broker.toml")]

    def send_readings(readings):
        records = [{"value": json.dumps(each).encode(), "partition": len(each["id"]) % 2} for each in readings]
        produce(kafka, topic, records)

    def kill_writer():
        replica.process.send_signal(signal.SIGSTOP)  # delays the takeover
        cluster.kill(writer)

    try:
        writer, replica = cluster.start(), cluster.start()
        wait_until(lambda: cluster.health(writer)["inputs"]["of"].get("sensors", {}).get("caught_up"))
        check_kill(pager, send_readings, kill_writer, lambda: replica.process.send_signal(signal.SIGCONT))
    finally:
        cluster.stop()
