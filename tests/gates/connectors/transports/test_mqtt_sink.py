"""Delivery of events to a real MQTT server."""

from __future__ import annotations

import aiomqtt
import pytest

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.gates.connectors.events import OutputEvent
from triplewire.gates.connectors.outputs.sink import EventDeliveryError
from triplewire.gates.connectors.transports.mqtt import MqttSink


def events(count, key=None):
    return [OutputEvent(n, f"run-{n}", "triplewire.added", "2026", key, str(n).encode()) for n in range(count)]


def sink_to(mosquitto, topic="changes/all", **settings):
    url = f"mqtt://127.0.0.1:{mosquitto.port}/{topic}"
    config = OutputConfig(url=url, timeout_s=30.0, **settings)
    return MqttSink("outputs.a", "/outputs/a", config, TopicAddress.parse(url))


async def collect_messages(mosquitto, count, sent):
    """Return the messages that a subscriber to all topics receives while `sent` is awaited."""
    protocol = aiomqtt.ProtocolVersion.V5
    async with aiomqtt.Client("127.0.0.1", mosquitto.port, protocol=protocol, timeout=30) as client:
        await client.subscribe("#", qos=1)
        await sent
        return [await anext(client.messages) for _ in range(count)]


async def test_events_are_published_in_order_with_user_properties(mosquitto):
    sink = sink_to(mosquitto)
    received = await collect_messages(mosquitto, 100, sink.send(events(100, "k")))
    await sink.close()
    assert [int(each.payload) for each in received] == [*range(100)]
    assert str(received[3].topic) == "changes/all"
    assert received[3].properties.ContentType == "application/json"
    assert dict(received[3].properties.UserProperty) == {
        "specversion": "1.0",
        "id": "run-3",
        "source": "/outputs/a",
        "type": "triplewire.added",
        "time": "2026",
        "partitionkey": "k",
    }


async def test_partition_key_is_percent_encoded_into_a_single_topic_level(mosquitto):
    sink = sink_to(mosquitto, "rooms/{key}/co2", key="room")
    (received,) = await collect_messages(mosquitto, 1, sink.send(events(1, "urn:a/b+#")))
    await sink.close()
    assert str(received.topic) == "rooms/urn:a%2Fb%2B%23/co2"


async def test_publish_rejected_by_the_mqtt_server_raises_event_delivery_error(mosquitto_with, tmp_path):
    (tmp_path / "acl").write_text("topic read #\ntopic write open\n")
    mosquitto = mosquitto_with("max_queued_messages 1000", f"acl_file {tmp_path / 'acl'}")
    sink = sink_to(mosquitto)
    with pytest.raises(EventDeliveryError, match="Not authorized"):
        await sink.send(events(2))
    await sink.close()
    open_ = sink_to(mosquitto, "open")
    await open_.send(events(2))
    await open_.close()


async def test_sink_reconnects_after_a_server_outage(mosquitto):
    sink = sink_to(mosquitto)
    await sink.send(events(1))
    mosquitto.stop()
    for _ in range(2):
        with pytest.raises(EventDeliveryError, match=rf"mqtt://127\.0\.0\.1:{mosquitto.port}/changes/all"):
            await sink.send(events(1))
    mosquitto.start()
    assert len(await collect_messages(mosquitto, 1, sink.send(events(1)))) == 1
    await sink.close()
