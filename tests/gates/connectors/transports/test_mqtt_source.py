"""What an input reports about the messages that it loses at a real MQTT server."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path

import pytest
from paho.mqtt import publish
from support.applications import run_service
from support.numbered_readings import build_input_settings, publish_readings
from support.waiting import until

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.telemetry import losses
from triplewire.gates.connectors import connectors as connectors_module
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS
from triplewire.gates.connectors.transports.mqtt import create_source

pytestmark = pytest.mark.slow

MANUAL = Path(__file__).parents[4] / "docs" / "use" / "inputs.md"


@pytest.fixture
def run_input(run_connectors):
    def run(mosquitto, writes=None, **settings):
        url = f"mqtt://127.0.0.1:{mosquitto.port}/readings/+"
        return run_connectors(writes, inputs={"a": build_input_settings(url, **settings)})

    return run


def read_health(connectors):
    return connectors.status().report["inputs"]["of"]["a"]


def publish_with_qos0(mosquitto, numbers):
    # The last message is acknowledged, so the server has read the others.
    messages = [*(("readings/a", str(number), 0) for number in numbers), ("other", "", 1)]
    publish.multiple(messages, "127.0.0.1", mosquitto.port)


async def create_session(run_input, mosquitto, **settings):
    publish.single("readings/a", "0", 1, retain=True, hostname="127.0.0.1", port=mosquitto.port)
    async with run_input(mosquitto, **settings) as connectors:
        await until(lambda: read_health(connectors)["taken"] == 1)
        assert not read_health(connectors)["trouble"]


def restart_without_sessions(mosquitto):
    mosquitto.stop()
    (mosquitto.log.parent / "mosquitto.db").unlink()
    mosquitto.start()


class HeldWrites:
    """A scheduler whose updates wait for `is_open`."""

    def __init__(self, scheduler):
        self.is_open = asyncio.Event()
        self._scheduler = scheduler

    async def submit(self, update):
        await self.is_open.wait()
        return await self._scheduler.submit(update)


@pytest.mark.parametrize("mqtt_version", ["5", pytest.param("3.1.1", marks=pytest.mark.slow)])
async def test_lost_session_is_reported_until_it_is_dismissed(run_input, mosquitto, mqtt_version):
    await create_session(run_input, mosquitto, mqtt_version=mqtt_version)
    restart_without_sessions(mosquitto)
    async with run_input(mosquitto, mqtt_version=mqtt_version) as connectors:
        await until(lambda: read_health(connectors)["recovered"])
    async with run_input(mosquitto, mqtt_version=mqtt_version) as connectors:
        assert connectors.status().problems["inputs"]
        await connectors.get_retrier("a").discard(ALL_NUMBERS)
        assert not read_health(connectors)["recovered"]
        assert not connectors.status().problems["inputs"]
    async with run_input(mosquitto, mqtt_version=mqtt_version) as connectors:
        assert not connectors.status().problems["inputs"]


async def test_session_that_a_running_input_loses_is_reported_for_a_limited_time(run_input, mosquitto, monkeypatch):
    monkeypatch.setattr(losses, "REPORT_DURATION_S", 2.0)
    async with run_input(mosquitto) as connectors:
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        publish_readings(mosquitto, [0])
        await until(lambda: read_health(connectors)["taken"])
        restart_without_sessions(mosquitto)
        await until(lambda: "discard" in read_health(connectors)["trouble"])
        await until(lambda: not read_health(connectors)["trouble"])


@pytest.mark.parametrize("mqtt_version", ["5", pytest.param("3.1.1", marks=pytest.mark.slow)])
async def test_settings_of_the_manual_keep_messages_with_qos_0(mosquitto_with, run_input, readings, mqtt_version):
    lines = re.search(r"`mosquitto\.conf`:\n\n```text\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1].splitlines()
    mosquitto = mosquitto_with("max_queued_messages 10", "persistence false", *lines)
    await create_session(run_input, mosquitto, mqtt_version=mqtt_version)
    publish_with_qos0(mosquitto, range(1, 50))
    mosquitto.stop()
    mosquitto.start()
    async with run_input(mosquitto, mqtt_version=mqtt_version) as connectors:
        await until(lambda: read_health(connectors)["taken"] == 49, 20)
        assert not read_health(connectors)["trouble"]
    assert await readings() == [*range(50)]


@pytest.mark.parametrize("has_time", [True, False])
async def test_stop_applies_or_reports_messages_with_qos_0(
    run_input, mosquitto, engine, readings, monkeypatch, *, has_time
):
    monkeypatch.setattr(connectors_module, "_MAX_DRAIN_S", 60 if has_time else 0)
    writes = HeldWrites(engine.scheduler)
    async with run_input(mosquitto, writes) as connectors:
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        publish_with_qos0(mosquitto, range(30))
        await until(lambda: read_health(connectors)["waiting"] == 30)
        if has_time:
            writes.is_open.set()
        await connectors.stop_inputs()
    async with run_input(mosquitto) as connectors:
        health = read_health(connectors)
    expected = (30, 0, False) if has_time else (0, 30, True)
    assert (len(await readings()), health["lost"], bool(health["trouble"])) == expected


@pytest.mark.parametrize("mqtt_version", ["3.1.1", pytest.param("5", marks=pytest.mark.slow)])
async def test_source_has_caught_up_only_after_the_waiting_messages(mosquitto, mqtt_version):
    config = InputConfig(url=f"mqtt://127.0.0.1:{mosquitto.port}/readings/+", client_id="a", mqtt_version=mqtt_version)

    async def count_until_caught_up():
        state = InputConnectorStateFile(None, client_id=config.client_id)
        source, count = create_source("inputs.a", config, state), 0

        async def read():
            nonlocal count
            while True:
                for message in await source.receive():
                    await asyncio.sleep(0.002)
                    await source.acknowledge([message])
                    count += 1

        try:
            async with run_service(read()):
                await until(lambda: source.has_caught_up)
                return count
        finally:
            await source.close()
            state.close()

    assert await count_until_caught_up() == 0
    publish_readings(mosquitto, range(300))
    assert await count_until_caught_up() == 300
