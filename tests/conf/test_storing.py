"""Tests of the storing service with a real broker and a history endpoint."""

from __future__ import annotations

import asyncio

import pytest
from support.applications import monitoring_profile, run_service
from support.monitoring import FORMATS, MAPPINGS, STORED, TOPICS, add_profile_mappings, observation, rows
from support.running import RunningBroker
from support.waiting import until

from triplewire.clients import AsyncProducer
from triplewire.conf.command_line import build_jsap_endpoint_settings
from triplewire.conf.monitoring import storing as storing_module
from triplewire.conf.monitoring.adapter import MqttAdapter
from triplewire.conf.monitoring.storing import ObservationHistoryWriter

pytestmark = pytest.mark.slow


@pytest.mark.timeout(180)
async def test_sensor_values_queued_while_history_store_is_down_are_stored_when_it_returns(
    broker, mosquitto, quick, caplog
):
    second = RunningBroker.start()
    port = ("--http-port", second.http.rpartition(":")[2])
    url = f"{second.http}/update"
    profile = monitoring_profile(
        broker, mosquitto.port, url, **{"extended.formats": FORMATS, "extended.semantic-mappings": MAPPINGS}
    )
    try:
        await add_profile_mappings(profile)
        adapter, storing = MqttAdapter(profile, quick), ObservationHistoryWriter(profile, quick)
        async with run_service(adapter.run()), mosquitto.publisher() as publish:
            await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
            await publish("plain/0", "1")
            await until(lambda: adapter.message_counts.updates == 1)
            second.stop()
            async with run_service(storing.run()):
                await until(lambda: f"can't reach {url}" in caplog.text)  # the value of the moment
                for value in range(2, 12):
                    await publish("plain/0", str(value))
                await until(lambda: adapter.message_counts.updates == 11)
                await until(lambda: storing._queued_rows.qsize() == 10)
                second = RunningBroker.start(*port)
                await until(lambda: storing.stored_value_count == 11)
            again = ObservationHistoryWriter(profile, quick)
            async with run_service(again.run()):
                await until(lambda: again.stored_value_count == 1)
        stored = await rows(second.http, STORED)
        assert [row["value"].value for row in stored] == [str(value) for value in range(1, 12)]
    finally:
        second.stop()


async def test_queued_values_are_stored_at_shutdown(profile_for, oxigraph, mosquitto, quick, monkeypatch):
    monkeypatch.setattr(storing_module, "_QUEUE_DRAIN_TIMEOUT_S", 60)
    profile = profile_for()
    await add_profile_mappings(profile)
    adapter, storing = MqttAdapter(profile, quick), ObservationHistoryWriter(profile, quick)
    async with run_service(adapter.run()), mosquitto.publisher() as publish:
        await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
        async with run_service(storing.run()):
            await asyncio.wait_for(storing.subscribed_event.wait(), 30)
            for value in range(30):
                await publish("plain/0", str(value))
            await until(lambda: adapter.message_counts.updates == 30)
            await until(lambda: storing.stored_value_count + storing._queued_rows.qsize() >= 29)
    assert len(await rows(oxigraph.url, STORED)) == storing.stored_value_count >= 29


async def test_value_rejected_by_history_endpoint_is_logged(profile_for, mosquitto, quick, caplog):
    profile = profile_for(**{"updates.STORE_OBSERVATION.sparql": "INSERT { ?observation ?unit ?value ; ?time"})
    await add_profile_mappings(profile)
    adapter, storing = MqttAdapter(profile, quick), ObservationHistoryWriter(profile, quick)
    async with run_service(storing.run()), run_service(adapter.run()), mosquitto.publisher() as publish:
        await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
        await publish("plain/0", "1")
        await until(lambda: storing.rejected_value_count == 1)
    assert "rejected" in caplog.text


async def test_full_queue_does_not_block_shutdown(profile_for, quick, monkeypatch, caplog):
    monkeypatch.setattr(storing_module, "MAX_QUEUED_ROWS", 2)
    monkeypatch.setattr(storing_module, "_QUEUE_DRAIN_TIMEOUT_S", 0.1)
    away = {
        "updates.STORE_OBSERVATION.sparql11protocol": build_jsap_endpoint_settings(
            "http://127.0.0.1:1/update", "update"
        )
    }
    profile = profile_for(**away)
    await add_profile_mappings(profile)
    async with AsyncProducer(profile, "UPDATE_VALUE") as update:
        for topic in TOPICS:
            await update.update(observation=observation(topic), value="1", time="2030-01-01T00:00:00Z")
    storing = ObservationHistoryWriter(profile, quick)
    task = asyncio.create_task(storing.run())
    await until(lambda: storing._queued_rows.full() and "can't reach" in caplog.text)
    task.cancel()
    await asyncio.wait({task}, timeout=30)
    assert task.cancelled()
    assert storing.stored_value_count == 0
