"""The waiting messages and the lag of inputs, with a real Mosquitto and a real Kafka."""

from __future__ import annotations

import asyncio
import time
import uuid

import httpx
import pytest
from aiokafka import AIOKafkaProducer
from paho.mqtt import publish
from prometheus_client.parser import text_string_to_metric_families
from support.kafka_topics import create_topic
from support.running import RunningBroker
from support.waiting import until, wait_until

from triplewire.gates.connectors.message import Backlog
from triplewire.gates.connectors.transports.kafka_backlog import KafkaBacklogTracker

BURST = 3000
SETTINGS = {"update": "INSERT DATA { <urn:s> <urn:v> ?v }", "bindings": {"v": "$body"}, "max_lag_s": 0.5}
CAUGHT_UP = {"waiting": 0, "more_waiting": False, "lag_s": 0, "behind": False, "trouble": ""}


class RationedWrites:
    """A scheduler that applies only as many updates as the test allows."""

    def __init__(self, scheduler):
        self._scheduler = scheduler
        self._permits = asyncio.Semaphore(0)

    def allow(self, count):
        for _ in range(count):
            self._permits.release()

    async def submit(self, update):
        await self._permits.acquire()
        return await self._scheduler.submit(update)


@pytest.fixture
def writes(engine):
    return RationedWrites(engine.scheduler)


def publish_burst(server, count=BURST):
    publish.multiple([("a", str(number), 1) for number in range(count)], hostname="127.0.0.1", port=server.port)


async def wait_until_caught_up(health, count):
    await until(lambda: health()["taken"] == count and CAUGHT_UP.items() <= health().items(), 120)


@pytest.mark.slow
async def test_mqtt_burst_is_counted_while_it_waits(mosquitto, connector, writes):
    async with connector("inputs", writes, url=f"mqtt://127.0.0.1:{mosquitto.port}/a", **SETTINGS) as health:
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        assert CAUGHT_UP.items() <= health().items()
        await asyncio.to_thread(publish_burst, mosquitto)
        await until(lambda: health()["waiting"] == BURST and health()["behind"])
        assert str(BURST) in health()["trouble"]
        writes.allow(500)
        await until(lambda: health()["taken"] == 500)
        assert (health()["waiting"], health()["more_waiting"]) == (BURST - 500, False)
        writes.allow(BURST)
        await wait_until_caught_up(health, BURST)


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{"mqtt_version": "3.1.1"}, {"in_flight": 20}], ids=str)
async def test_lag_includes_the_wait_at_the_mqtt_server(mosquitto, connector, writes, settings):
    url = f"mqtt://127.0.0.1:{mosquitto.port}/a"
    async with connector("inputs", writes, url=url, **SETTINGS, **settings) as health:
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        await asyncio.to_thread(publish_burst, mosquitto)
        published_at = time.monotonic()
        pings = mosquitto.log.read_text().count("PINGRESP")
        await until(lambda: mosquitto.log.read_text().count("PINGRESP") >= pings + 3)
        assert health()["waiting"] == 20
        writes.allow(30)  # afterwards, the input holds only messages that the server has just sent
        await until(lambda: health()["taken"] == 30 and health()["more_waiting"])
        waited_s = time.monotonic() - published_at
        assert health()["lag_s"] >= round(waited_s, 3)
        writes.allow(BURST)
        await wait_until_caught_up(health, BURST)


@pytest.mark.slow
def test_broker_shows_a_burst_in_health_and_metrics_until_it_has_caught_up(mosquitto, tmp_path):
    settings = (
        f"url=mqtt://127.0.0.1:{mosquitto.port}/a",
        "update=INSERT DATA { <urn:s> <urn:v> ?v }",
        "bindings=v=$body",
        "max_lag_s=0.001",
    )
    arguments = ("--data", str(tmp_path / "data"), *(f"--set=inputs.sensors.{setting}" for setting in settings))
    # The burst waits in the session of a stopped broker, so that it arrives faster than any machine applies it.
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
    finally:
        broker.stop()
    publish_burst(mosquitto)
    broker = RunningBroker.start(*arguments, "--set=journal.fsync=always", memory=False)
    reports, scrapes = [], []

    def has_caught_up():
        reports.append(http.get("/health").json())
        families = text_string_to_metric_families(http.get("/metrics").text)
        scrapes.append({sample.name: sample.value for family in families for sample in family.samples})
        return reports[-1]["inputs"]["taken"] == BURST and not reports[-1]["inputs"]["lag_s"]

    try:
        with httpx.Client(base_url=broker.http) as http:
            wait_until(has_caught_up, 120)
    finally:
        broker.stop()
    behind = next(report for report in reports if report["status"] == "degraded" and report["inputs"]["waiting"])
    assert behind["problems"]["inputs"]["reason"].startswith("sensors: ")
    names = ("triplewire_input_messages_waiting", "triplewire_input_lag_seconds")
    assert any(all(scrape[name] for name in names) for scrape in scrapes)
    assert (reports[-1]["status"], [scrapes[-1][name] for name in names]) == ("ok", [0, 0])


@pytest.mark.slow
@pytest.mark.timeout(300)
async def test_kafka_backlog_includes_records_that_were_not_fetched(kafka, connector, writes):
    topic = f"burst-{uuid.uuid4()}"
    await asyncio.to_thread(create_topic, kafka, topic, 3)
    async with (
        AIOKafkaProducer(bootstrap_servers=kafka.address) as producer,
        connector("inputs", writes, url=f"kafka://{kafka.address}/{topic}", **SETTINGS) as health,
    ):
        an_hour_ago_ms = int((time.time() - 3600) * 1000)
        await producer.send_and_wait(topic, b"first", timestamp_ms=an_hour_ago_ms)
        await until(lambda: health()["waiting"] == 1, 120)
        for number in range(BURST):  # while the input is stuck, and fetches nothing
            await producer.send(topic, str(number).encode(), partition=number % 3)
        await until(lambda: health()["waiting"] == BURST + 1 and health()["behind"])
        writes.allow(1001)
        await until(lambda: health()["taken"] == 1001 and health()["waiting"] == BURST - 1000)
        assert health()["behind"]
        writes.allow(BURST - 1000)
        await wait_until_caught_up(health, BURST + 1)

        other = AIOKafkaProducer(bootstrap_servers=kafka.address, transactional_id=topic)
        async with other, other.transaction():
            await other.send(topic, b"late", timestamp_ms=an_hour_ago_ms)
        await until(lambda: health()["waiting"] and health()["behind"])
        assert health()["lag_s"] < 3600
        writes.allow(1)
        await wait_until_caught_up(health, BURST + 2)  # the transaction's marker is no waiting message


def test_kafka_record_has_waited_at_most_since_the_input_was_caught_up():
    tracker = KafkaBacklogTracker()
    assert tracker.estimate_append_time(age_s=500, now=1000) == 500
    tracker.record_survey({0: 5, 1: 0}, {0: 5, 1: 0}, 1000)
    assert tracker.backlog == Backlog(0, None)
    assert [tracker.estimate_append_time(age_s, 1010) for age_s in (500, 4, -60)] == [1000, 1006, 1010]
    tracker.record_survey({0: 5, 1: 0}, {0: 9, 1: 2}, 1020)
    tracker.record_fetch({0: 9}, {0: 9})
    tracker.record_survey({0: 9, 1: 0}, {0: 10, 1: 2}, 1030)
    assert tracker.backlog == Backlog(3, 1020)
    tracker.record_survey({0: 0, 1: 0}, {0: 0, 1: 0}, 1040)  # the topic was created anew
    assert tracker.backlog == Backlog(0, None)
