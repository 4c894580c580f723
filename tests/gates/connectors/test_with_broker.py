"""Outputs and inputs of a real broker that is killed repeatedly."""

from __future__ import annotations

import asyncio
import random

import httpx
import pytest
from support.applications import write_counter_profile
from support.running import RunningBroker
from support.waiting import until
from support.webhooks import WebhookServer, accumulate_notifications, deduplicate_notifications

from triplewire.clients import SparqlClient

pytestmark = pytest.mark.slow

COUNT = "SELECT ?n { <urn:counter> <urn:n> ?n }"
ROOMS = "SELECT ?room ?n { ?room <urn:seen> ?n }"


@pytest.fixture
def server():
    running = WebhookServer().start()
    yield running
    running.stop()


@pytest.fixture
def start(tmp_path):
    """Return a function that starts a broker on the test's data. All brokers stop when the test ends."""
    started_brokers = []

    def begun(*settings):
        started_brokers.append(RunningBroker.start("--data", str(tmp_path / "data"), *settings, memory=False))
        return started_brokers[-1]

    yield begun
    for broker in started_brokers:
        if broker.alive:
            broker.stop()


def health(broker):
    return httpx.get(f"{broker.http}/health").json()


def rows(broker, query):
    with SparqlClient(f"{broker.http}/") as client:
        return sorted(tuple(value.value for value in row.values()) for row in client.select(query))


def test_webhook_receives_every_change_across_broker_kills(start, server):
    rng = random.Random(7)
    server.answer = lambda _: 500 if rng.random() < 0.2 else 200
    settings = (f"--set=outputs.n.url={server.url}", f"--set=outputs.n.query={COUNT}")
    update_count = 0
    for _ in range(4):
        broker = start(*settings)
        with httpx.Client(base_url=broker.http) as http:
            for _ in range(rng.randint(8, 20)):
                update_count += 1
                text = (
                    f"DELETE {{ ?s <urn:n> ?n }} INSERT {{ <urn:counter> <urn:n> {update_count} }} WHERE {{ "
                    f"OPTIONAL {{ ?s <urn:n> ?n }} }}"
                )
                assert http.post("/update", data={"update": text}).is_success
        broker.kill()
    broker = start(*settings)
    server.wait_for(
        lambda: (
            server.came
            and [row[0].value for row in accumulate_notifications(deduplicate_notifications(server.came))]
            == [str(update_count)]
        )
    )
    server.wait_for(lambda: health(broker)["outputs"]["waiting"] == 0)
    assert broker.stop() == 0
    deliveries = deduplicate_notifications(server.came)
    assert [each.sequence for each in deliveries] == [*range(len(deliveries))]
    assert len({each.spuid for each in deliveries}) == 1


@pytest.mark.parametrize("batch", [1, 20])
@pytest.mark.parametrize("kills", [3, pytest.param(10, marks=pytest.mark.soak)])
async def test_mqtt_messages_are_applied_once_across_broker_kills(start, tmp_path, mosquitto, kills, batch):
    settings = (
        f"--set=inputs.seen.url=mqtt://127.0.0.1:{mosquitto.port}/rooms/+",
        f"--set=inputs.seen.jsap={write_counter_profile(tmp_path)}",
        "--set=inputs.seen.id=SEEN",
        f"--set=inputs.seen.batch={batch}",
    )
    broker = start(*settings)
    await until(lambda: "SUBSCRIBE" in mosquitto.log.read_text())
    rng, sent = random.Random(3), 0
    async with mosquitto.publisher() as publish:
        for _ in range(kills):
            for _ in range(300):
                sent += 1
                await publish("rooms/a", '{"room": "urn:a", "by": 1}')
            await asyncio.sleep(rng.random() / 5)
            broker.kill()
            broker = start(*settings)
        await publish("rooms/b", "no JSON")
        await publish("rooms/b", '{"room": "urn:b", "by": 1}')
    await until(lambda: len(rows(broker, ROOMS)) == 2, 120)
    assert rows(broker, ROOMS) == [("urn:a", str(sent)), ("urn:b", "1")]
    input_health = health(broker)["inputs"]
    assert input_health["refused"] == 1
    assert "not JSON" in input_health["of"]["seen"]["last_refusal"]
    assert broker.stop() == 0


def test_unreachable_receiver_is_reported_in_health_while_the_broker_works(start, server):
    server.stop()
    broker = start(f"--set=outputs.n.url={server.url}", f"--set=outputs.n.query={COUNT}")
    server.wait_for(lambda: health(broker)["status"] != "ok")
    assert "n: 127.0.0.1 can't be reached" in health(broker)["problems"]["outputs"]["reason"]
    assert 'triplewire_problem{part="outputs"} 1.0' in httpx.get(f"{broker.http}/metrics").text
    server.start()
    server.wait_for(lambda: server.came)
    assert broker.stop() == 0
