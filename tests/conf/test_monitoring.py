"""End-to-end tests of the monitoring example with Mosquitto, a broker, and Oxigraph as the history endpoint."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from decimal import Decimal

import pytest
from support.applications import run_service
from support.monitoring import PRESENT, STORED, TOPICS, add_profile_mappings, message, observation, rows
from support.waiting import until

from triplewire.conf.monitoring.adapter import MqttAdapter, MqttMessageCounts
from triplewire.conf.monitoring.storing import ObservationHistoryWriter

pytestmark = pytest.mark.slow


@pytest.mark.timeout(180)
async def test_every_mqtt_message_is_stored_despite_mosquitto_restart(profile_for, broker, oxigraph, mosquitto, caplog):
    profile = profile_for()
    await add_profile_mappings(profile)
    adapter, storing = MqttAdapter(profile), ObservationHistoryWriter(profile)
    async with run_service(storing.run()), run_service(adapter.run()):
        await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
        await asyncio.wait_for(storing.subscribed_event.wait(), 30)
        await publish_all(mosquitto, range(5))
        mosquitto.stop()
        await until(lambda: not adapter.mqtt_connection.connected_event.is_set())
        mosquitto.start()
        await publish_all(mosquitto, range(5, 10))
        await until(lambda: storing.stored_value_count == 200, timeout_s=120)
        await until(lambda: adapter.message_counts.messages == 220)
    assert adapter.message_counts == MqttMessageCounts(messages=220, updates=200, unparsable=10, unknown=10)
    assert (
        adapter.mqtt_connection.dropped_qos0_message_count,
        storing.stored_value_count,
        storing.rejected_value_count,
    ) == (0, 200, 0)
    assert caplog.text.count("logged once") == 2
    stored = await rows(oxigraph.url, STORED)
    assert len(stored) == 200
    values = defaultdict(list)
    for row in stored:  # by time, so each topic's are in order
        values[row["observation"].value].append(Decimal(row["value"].value))
    expected = {
        observation(topic): [Decimal(number // 2) + Decimal(index) / 100 for number in range(10)]
        for index, topic in enumerate(TOPICS)
    }
    assert values == expected
    present = {row["observation"].value: Decimal(row["value"].value) for row in await rows(broker.http, PRESENT)}
    assert present == {name: numbers[-1] for name, numbers in expected.items()}


async def publish_all(mosquitto, numbers: range) -> None:
    """Publish the numbered messages on all topics, plus one unparsable and one unmapped message per number."""
    async with mosquitto.publisher() as publish:
        for number in numbers:
            await asyncio.gather(*(publish(*message(topic, number)) for topic in TOPICS))
            await publish("plain/0", "out of order")
            await publish("unknown/topic", "21.5")


async def test_stored_numbers_and_times_compare_by_value(profile_for, oxigraph, mosquitto, quick):
    profile = profile_for(**{"extended.formats": [{"value": "(?<value>.+)"}]})
    await add_profile_mappings(profile)
    adapter, storing = MqttAdapter(profile, quick), ObservationHistoryWriter(profile, quick)
    async with run_service(storing.run()), run_service(adapter.run()), mosquitto.publisher() as publish:
        await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
        await asyncio.wait_for(storing.subscribed_event.wait(), 30)
        for value in ("9", "10", "1.1e1"):
            await publish("plain/0", value)
        await until(lambda: storing.stored_value_count == 3)
    larger = STORED.replace("} ORDER", "FILTER(?value > 9.5 && ?time > '2020-01-01T00:00:00Z'^^xsd:dateTime) } ORDER")
    found = [row["value"] for row in await rows(oxigraph.url, larger)]
    assert [(float(value.value), value.datatype.value.rpartition("#")[2]) for value in found] == [
        (10.0, "decimal"),
        (11.0, "double"),
    ]
