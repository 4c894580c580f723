"""Tests of the MQTT adapter with a real MQTT broker and a real SPARQL broker."""

from __future__ import annotations

import asyncio

import pytest
from support.applications import monitoring_profile, run_service
from support.monitoring import FORMATS, MAPPINGS, PRESENT, add_profile_mappings, rows
from support.running import RunningBroker
from support.waiting import until

from triplewire.conf.monitoring.adapter import MqttAdapter, MqttMessageCounts
from triplewire.conf.monitoring.topics_manager import TopicMappingManager, TopicToObservationMapping


@pytest.mark.slow
async def test_mqtt_messages_update_an_observation_only_while_their_topic_is_mapped_to_it(
    profile_for, broker, mosquitto, quick
):
    profile = profile_for()
    adapter = MqttAdapter(profile, quick)
    async with (
        run_service(adapter.run()),
        mosquitto.publisher() as publish,
        TopicMappingManager(profile) as manager,
    ):
        await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
        await publish("new/topic", "1")
        await until(lambda: adapter.message_counts.unknown == 1)
        await manager.add_mapping(
            TopicToObservationMapping("new/topic", "monitor:New", "unit:Percent", "monitor:Hall", "New")
        )
        await until(lambda: adapter._topic_to_observation_index.get_observations("new/topic"))
        await publish("new/topic", "2")
        await until(lambda: adapter.message_counts.updates == 1)
        assert [row["value"].value for row in await rows(broker.http, PRESENT)] == ["2"]
        await manager.remove_observation("monitor:New")
        await until(lambda: not adapter._topic_to_observation_index.get_observations("new/topic"))
        await publish("new/topic", "3")
        await until(lambda: adapter.message_counts.unknown == 2)
    assert await rows(broker.http, "SELECT * { ?s ?p ?o }") == []


async def test_mqtt_message_updates_both_observations_that_are_mapped_to_its_topic(
    profile_for, broker, mosquitto, quick
):
    profile = profile_for()
    adapter = MqttAdapter(profile, quick)
    async with TopicMappingManager(profile) as manager:
        for name in ("One", "Other"):
            await manager.add_mapping(
                TopicToObservationMapping("shared", f"monitor:{name}", "unit:Percent", "monitor:Hall", name)
            )
    async with run_service(adapter.run()), mosquitto.publisher() as publish:
        await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
        await publish("shared", "5")
        await until(lambda: adapter.message_counts.updates == 2)
    assert [row["value"].value for row in await rows(broker.http, PRESENT)] == ["5", "5"]


@pytest.mark.timeout(180)
@pytest.mark.slow
async def test_messages_sent_during_broker_outage_are_applied_in_order_afterwards(oxigraph, mosquitto, quick, tmp_path):
    data = ("--data", str(tmp_path / "data"))
    broker = RunningBroker.start(*data, memory=False)
    ports = (
        "--http-port",
        broker.http.rpartition(":")[2],
        "--ws-port",
        broker.ws.split(":")[2].partition("/")[0],
    )
    profile = monitoring_profile(
        broker, mosquitto.port, **{"extended.formats": FORMATS, "extended.semantic-mappings": MAPPINGS}
    )
    try:
        await add_profile_mappings(profile)
        adapter = MqttAdapter(profile, quick)
        async with run_service(adapter.run()), mosquitto.publisher() as publish:
            await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
            await publish("plain/0", "1")
            await until(lambda: adapter.message_counts.updates == 1)
            await asyncio.to_thread(broker.stop)
            for value in range(2, 202):
                await publish("plain/0", str(value))
            # Mosquitto sends this many messages before the first is acknowledged.
            await until(lambda: adapter.mqtt_connection.received_message_queue.qsize() >= 19)
            assert adapter.message_counts.updates == 1
            broker = await asyncio.to_thread(RunningBroker.start, *data, *ports, memory=False)
            await until(lambda: adapter.message_counts.updates == 201)
        assert [row["value"].value for row in await rows(broker.http, PRESENT)] == ["201"]
    finally:
        broker.stop()


@pytest.mark.slow
async def test_rejected_update_is_counted_and_does_not_block_later_messages(profile_for, mosquitto, quick, caplog):
    profile = profile_for(**{"updates.UPDATE_VALUE.sparql": "INSERT { ?observation ?value ?time"})
    await add_profile_mappings(profile)
    adapter = MqttAdapter(profile, quick)
    async with run_service(adapter.run()), mosquitto.publisher() as publish:
        await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
        await publish("plain/0", "1")
        await publish("plain/0", "2")
        await until(lambda: adapter.message_counts.refused == 2)
    assert adapter.message_counts == MqttMessageCounts(messages=2, refused=2)
    assert caplog.text.count("rejected") == 1
