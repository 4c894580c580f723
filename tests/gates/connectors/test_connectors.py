"""Creation of outputs and inputs from the broker's settings."""

from __future__ import annotations

import json
import sys

import pytest
from support.connectors import running_connectors
from support.scheduling import SchedulerHarness
from support.waiting import until
from support.webhooks import WebhookServer

from triplewire.broker.config import load
from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.model import Update

PUT = Update("INSERT DATA { <urn:s> <urn:v> 1 }")
OUTPUT = {"query": "SELECT ?v { ?s <urn:v> ?v }"}


@pytest.fixture
async def broker():
    running = SchedulerHarness()
    yield running
    await running.scheduler.close()


def connectors(broker, section, **settings):
    overrides = [f"{section}.a.{name}={value}" for name, value in settings.items()]
    return running_connectors(load(environment={}, overrides=overrides), broker.scheduler)


async def test_health_is_empty_without_configured_connectors(broker):
    configured = connectors(broker, "outputs")
    async with configured as running:
        assert running.status().report == {
            "outputs": {"sent": 0, "waiting": 0, "waiting_bytes": 0, "set_aside": 0, "of": {}},
            "inputs": {
                **dict.fromkeys(("taken", "refused", "unchanged", "skipped", "lost", "waiting", "set_aside"), 0),
                **dict.fromkeys(("lag_s", "silence_s"), 0),
                "of": {},
            },
        }
        assert not any(running.status().problems.values())


async def test_connector_directory_prevents_resending_after_a_restart(broker, tmp_path):
    server = WebhookServer().start()
    try:
        for _ in range(2):
            configured = connectors(broker, "outputs", url=server.url, directory=tmp_path, **OUTPUT)
            async with configured as running:
                await broker.scheduler.submit(PUT)
                await _is_delivered(running, server)
    finally:
        server.stop()
    assert (tmp_path / "outputs" / "a.db").exists()
    assert [each.notification.sequence for each in server.came] == [*range(len(server.came))]


@pytest.mark.parametrize(
    ("url", "library"), [("kafka://127.0.0.1:1/t", "aiokafka"), ("mqtt://127.0.0.1:1/t", "aiomqtt")]
)
async def test_missing_kafka_or_mqtt_library_error_names_the_pip_extra_to_install(
    broker, monkeypatch, tmp_path, url, library
):
    for name in [*sys.modules]:
        if name.startswith(
            (
                "triplewire.gates.connectors.transports.kafka",
                "triplewire.gates.connectors.transports.mqtt",
                "triplewire.clients.mqtt",
            )
        ):
            monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, library, None)
    profile = tmp_path / "a.jsap"
    profile.write_text(json.dumps({"updates": {"X": {"sparql": "INSERT DATA { <urn:a> <urn:b> 1 }"}}}))
    extra = library.removeprefix("aio")
    for configured in (
        connectors(broker, "outputs", url=url, **OUTPUT),
        connectors(broker, "inputs", url=url, jsap=profile, id="X"),
    ):
        with pytest.raises(ConfigError, match=rf"a\.url .*'triplewire\[{extra}\]'"):
            async with configured:
                pass


async def test_damaged_state_file_prevents_startup(broker, tmp_path):
    (tmp_path / "outputs").mkdir()
    (tmp_path / "outputs" / "a.db").write_bytes(b"no database" * 1000)
    configured = connectors(broker, "outputs", url="http://127.0.0.1:1/", directory=tmp_path, **OUTPUT)
    with pytest.raises(StoreError, match=r"a\.db can't be used"):
        async with configured:
            pass


async def _is_delivered(running, server):
    """Check that the receiver has the value and that the queue is empty."""
    await until(
        lambda: server.came and "1" in str(server.came[-1].body) and not running.status().report["outputs"]["waiting"]
    )
