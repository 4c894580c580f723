"""Tests of writing topic mappings to the broker."""

from __future__ import annotations

import asyncio

import pytest
from pyoxigraph import Literal, NamedNode
from support.applications import run_service
from support.monitoring import MAPPINGS, add_profile_mappings, rows
from support.waiting import until

from triplewire.broker.errors import ProfileError
from triplewire.conf.monitoring.adapter import MqttAdapter
from triplewire.conf.monitoring.storing import ObservationHistoryWriter
from triplewire.conf.monitoring.topics_manager import TopicMappingManager, TopicToObservationMapping


@pytest.mark.slow
async def test_adding_a_topic_mapping_again_keeps_the_sensor_value_and_sends_no_notification(
    profile_for, broker, mosquitto, quick
):
    profile = profile_for()
    await add_profile_mappings(profile)
    adapter, storing = MqttAdapter(profile, quick), ObservationHistoryWriter(profile, quick)
    heard = []
    storing.on_notification = heard.append
    async with run_service(storing.run()), run_service(adapter.run()), mosquitto.publisher() as publish:
        await asyncio.wait_for(adapter.mqtt_connection.connected_event.wait(), 30)
        await publish("plain/0", "21.5")
        await until(lambda: storing.stored_value_count == 1)
        before = await rows(broker.http, "SELECT * { ?s ?p ?o } ORDER BY ?s ?p ?o")
        await add_profile_mappings(profile)
        assert await rows(broker.http, "SELECT * { ?s ?p ?o } ORDER BY ?s ?p ?o") == before
        assert len(heard) == 1
        async with TopicMappingManager(profile) as manager:
            await manager.add_mapping(
                TopicToObservationMapping(
                    **{"topic": "plain/0", **MAPPINGS["plain/0"], "label": "Renamed", "unit": "unit:Kelvin"}
                )
            )
        await until(lambda: len(heard) == 2)
        (removed,), (added,) = heard[1].delta.removed, heard[1].delta.added
        assert sum(old != new for old, new in zip(removed, added, strict=True)) == 2
        assert Literal("21.5", datatype=NamedNode("http://www.w3.org/2001/XMLSchema#decimal")) in added


async def test_mapping_with_invalid_iri_is_rejected_before_sending(profile_for, broker):
    async with TopicMappingManager(profile_for()) as manager:
        with pytest.raises(ProfileError, match="ADD_OBSERVATION"):
            await manager.add_mapping(TopicToObservationMapping("a", "no iri", "unit:Percent", "monitor:Hall", "x"))
    assert await rows(broker.http, "SELECT * { ?s ?p ?o }") == []
