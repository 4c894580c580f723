"""Inputs between a real MQTT server and a real store."""

from __future__ import annotations

import asyncio
import json
import socket
import sqlite3
from contextlib import closing

import aiomqtt
import pytest
from support.applications import run_service, write_counter_profile
from support.certificates import LocalAuthority
from support.waiting import until

from triplewire.broker.errors import EngineError, RequestError, StoreError
from triplewire.clients.mqtt.link import ReconnectingMqttSubscriber
from triplewire.clients.mqtt.settings import MqttSettings
from triplewire.gates.connectors.post import Post
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile


@pytest.fixture(params=["mosquitto", pytest.param("aedes", marks=pytest.mark.slow)])
def server(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
def counter(connector, tmp_path):
    """Run an input that adds each message's number to a total, which shows lost and repeated messages."""
    settings = {"jsap": str(write_counter_profile(tmp_path)), "id": "SEEN"}
    return lambda server, topic="site/#", **more: connector(
        "inputs", **{"url": f"mqtt://127.0.0.1:{server.port}/{topic}", **settings, **more}
    )


def add(number):
    return f'{{"room": "urn:a", "by": {number}}}'


async def publish(server, topic, *payloads, qos=1, retain=False):
    async with aiomqtt.Client("127.0.0.1", server.port, timeout=30) as client:
        for payload in payloads:
            await client.publish(topic, payload, qos, retain)


async def total(engine):
    ((number,),) = await engine.whole("SELECT ?n { <urn:a> <urn:seen> ?n }")
    return int(number.value)


async def subscribed(counter, server, topic="site/#", **settings):
    """Create the session, by running the input until it has taken a retained message that adds nothing."""
    await publish(server, "site/prod/0", add(0), retain=True)
    async with counter(server, topic, **settings) as health:
        await until(lambda: health()["taken"] == 1)
        await publish(server, "site/prod/0", add(0))
        await until(lambda: health()["taken"] == 2)


class FaultyWrites:
    """A scheduler whose updates first pass `inspect`, which may raise."""

    def __init__(self, scheduler, inspect):
        self._scheduler, self._inspect = scheduler, inspect

    async def submit(self, update):
        self._inspect(update)
        return await self._scheduler.submit(update)


async def test_restarted_input_gets_missed_mqtt_messages_without_repeating_retained_ones(server, counter, engine):
    await subscribed(counter, server)
    await publish(server, "site/a", add(1), add(2))
    async with counter(server) as health:
        await until(lambda: health()["taken"] >= 2)
        await publish(server, "site/a", add(4))
        await until(lambda: health()["taken"] >= 3)
        assert (await total(engine), health()["taken"], health()["trouble"]) == (7, 3, "")


async def test_mqtt_messages_redelivered_after_a_reconnect_are_not_queued_twice(server, quick):
    link = ReconnectingMqttSubscriber(MqttSettings(host="127.0.0.1", port=server.port), quick)
    async with run_service(link.run()):
        await until(link.connected_event.is_set)
        await publish(server, "a", *["the same"] * 10)
        await until(lambda: link.received_message_queue.qsize() == 10)
        link._client._client.socket().shutdown(socket.SHUT_RDWR)
        await until(lambda: link.duplicate_message_count == 10)
        assert link.received_message_queue.qsize() == 10


@pytest.mark.slow
async def test_input_restarted_with_a_narrower_topic_applies_only_matching_messages(server, counter, engine):
    await subscribed(counter, server)
    await publish(server, "site/test/1", add(1000))
    await publish(server, "site/prod/1", add(1))
    async with counter(server, "site/prod/+") as health:
        await until(lambda: health()["taken"] == 2)  # the waiting message, and the retained one
        await publish(server, "site/test/2", add(1000))
        await publish(server, "site/prod/3", add(2), "the end")
        await until(lambda: health()["refused"])
    assert await total(engine) == 3


async def test_old_topic_is_ignored_even_if_the_state_file_does_not_record_subscriptions(
    mosquitto, counter, engine, tmp_path
):
    await subscribed(counter, mosquitto)
    with closing(sqlite3.connect(tmp_path / "inputs" / "a.db")) as file:
        file.execute("DROP TABLE subscriptions")
    await publish(mosquitto, "plant/1", add(1), retain=True)
    await publish(mosquitto, "site/1", add(1000))
    async with counter(mosquitto, "plant/+") as health:
        await until(lambda: health()["taken"])
    assert await total(engine) == 1


@pytest.mark.slow
@pytest.mark.parametrize("batch", [1, 100])
async def test_bad_mqtt_messages_are_refused_while_the_valid_ones_between_them_are_applied(
    mosquitto, counter, engine, caplog, batch
):
    def inspect(update):
        if '"1001"' in update.sparql:
            raise RequestError("refused by the store")
        if '"1002"' in update.sparql:
            raise EngineError("a bug")

    await subscribed(counter, mosquitto)
    bad = [add("1e9999999999999999999999"), b"\xff", add(1001), add(1002)]
    await publish(mosquitto, "site/a", *(payload for message in bad for payload in (message, add(1))))
    async with counter(mosquitto, writes=FaultyWrites(engine.scheduler, inspect), batch=batch) as health:
        await until(lambda: health()["taken"] == 8)
        assert (await total(engine), health()["refused"]) == (4, 4)
    assert caplog.text.count("refused the message") == 4


@pytest.mark.slow
async def test_input_applies_every_message_once_despite_temporary_disk_errors(mosquitto, counter, engine, monkeypatch):
    failures = {"state": 1, "store": 2}

    def fail(part):
        if failures[part]:
            failures[part] -= 1
            raise StoreError("the disk is full")

    await subscribed(counter, mosquitto)
    keys = InputConnectorStateFile.assign_idempotency_keys
    monkeypatch.setattr(
        InputConnectorStateFile,
        "assign_idempotency_keys",
        lambda *arguments: fail("state") or keys(*arguments),
    )
    await publish(mosquitto, "site/a", *[add(1)] * 5)
    async with counter(mosquitto, writes=FaultyWrites(engine.scheduler, lambda _: fail("store"))) as health:
        await until(lambda: health()["taken"] == 5)
        assert (await total(engine), health()["refused"]) == (5, 0)


@pytest.mark.slow
async def test_batch_setting_applies_waiting_messages_in_fewer_updates(mosquitto, counter, engine):
    await subscribed(counter, mosquitto)
    await publish(mosquitto, "site/a", *[add(1)] * 200)
    updates = []
    async with counter(mosquitto, writes=FaultyWrites(engine.scheduler, updates.append), batch=50) as health:
        await until(lambda: health()["taken"] == 200)
    assert await total(engine) == 200
    assert 4 <= len(updates) < 200


@pytest.mark.slow
async def test_burst_does_not_overflow_the_default_queue_of_mosquitto(mosquitto_with, counter, engine):
    """Nothing is applied until the whole burst is published, so only `in_flight` keeps Mosquitto from dropping it."""
    mosquitto, is_published = mosquitto_with("max_queued_messages 1000"), asyncio.Event()

    class WaitingWrites:
        async def submit(self, update):
            await is_published.wait()
            return await engine.scheduler.submit(update)

    async with counter(mosquitto, writes=WaitingWrites()) as health:
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        await publish(mosquitto, "site/a", *[add(1)] * 2000)
        is_published.set()
        await until(lambda: health()["taken"] == 2000)
    assert await total(engine) == 2000


async def test_dropped_messages_of_qos_0_are_counted(mosquitto, counter, engine):
    engine.gate.clear()
    engine.scheduler.try_update_inline = lambda _: None  # updates wait at the gate
    async with counter(mosquitto, in_flight=5) as health:
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        await publish(mosquitto, "site/a", *[add(1)] * 50, qos=0)
        await until(lambda: health()["lost"])
        engine.gate.set()
        await until(lambda: health()["taken"] + health()["lost"] == 50)
        await until(lambda: health()["trouble"])


async def test_health_counts_skipped_messages_and_those_that_changed_no_triples(mosquitto, connector, profile, caplog):
    update = profile("INSERT { ?s <urn:t> ?t } WHERE { BIND(IRI(CONCAT('urn:', ?name)) AS ?s) }", name={}, t={})
    settings = {"each": "$body", "retained": False, "bindings": {"name": "$topic"}}
    await publish(mosquitto, "old", '[{"t": 1}]', retain=True)
    async with connector("inputs", url=f"mqtt://127.0.0.1:{mosquitto.port}/+", **update, **settings) as health:
        await until(lambda: health()["skipped"] == 1)
        await publish(mosquitto, "room", '[{"t": 1}, {"battery": 80}]', "[]", retain=True)
        await publish(mosquitto, "Room 180", '[{"t": 1}]')
        await until(lambda: health()["taken"] == 4)
        assert (health()["skipped"], health()["unchanged"], health()["last_unchanged"]) == (2, 2, "Room 180")
    assert "matched nothing" in caplog.text


async def test_input_subscribes_to_an_mqtt_server_that_requires_a_client_certificate(mosquitto_with, counter, tmp_path):
    authority = LocalAuthority(tmp_path)
    files = (f"cafile {authority.ca}", f"certfile {authority.certificate}", f"keyfile {authority.key}")
    mosquitto = mosquitto_with(*files, "require_certificate true")
    settings = {"ca": authority.ca, "certificate": authority.certificate, "certificate_key": authority.key}
    url = f"mqtts://127.0.0.1:{mosquitto.port}/a"
    async with counter(mosquitto, url=url, **{name: str(path) for name, path in settings.items()}):
        await until(lambda: "SUBACK" in mosquitto.log.read_text())


async def test_values_that_a_message_has_had_are_not_missed_after_a_restart(run_connectors):
    async def post_and_read_warning(values, message):
        async with run_connectors(inputs={"a": {"receive": True, "sensor": "id", "values": values}}) as connectors:
            await connectors.apply_post(Post("a", json.dumps({"id": "s", **message}).encode()))
            return connectors.status().report["inputs"]["of"]["a"]["warning"]

    values = {"door": "contact", "level": "percent"}
    assert "percent" in await post_and_read_warning(values, {"contact": True})
    assert not await post_and_read_warning(values, {"percent": 1})
    assert "typo" in await post_and_read_warning(values | {"door": "typo"}, {"percent": 2})
