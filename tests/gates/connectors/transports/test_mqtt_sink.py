"""Delivery of events to a real MQTT server."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import aiomqtt
import pytest
from support.numbered_readings import build_input_settings

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.checks import check_config
from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import ConfigError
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


@pytest.mark.parametrize("mqtt_version", ["5", "3.1.1"])
async def test_sink_connects_to_a_server_that_requires_a_client_id(mosquitto_with, mqtt_version):
    mosquitto = mosquitto_with("allow_zero_length_clientid false")
    sink = sink_to(mosquitto, mqtt_version=mqtt_version)
    await sink.send(events(1))
    await sink.close()


async def test_sink_connects_with_the_configured_client_id(mosquitto_with):
    sink = sink_to(mosquitto_with("clientid_prefixes site-"), client_id="site-displays")
    await sink.send(events(1))
    await sink.close()


@pytest.mark.parametrize("url", ["mqtt://127.0.0.1:1/out", "kafka://127.0.0.1:1/out"])
def test_client_id_that_is_taken_or_has_no_effect_is_refused(url):
    inputs = {"a": build_input_settings("mqtt://127.0.0.1:1/in", client_id="site")}
    outputs = {"a": {"url": url, "query": "SELECT * { ?s ?p ?o }", "client_id": "site"}}
    with pytest.raises(ConfigError, match=r"outputs\.a\.client_id"):
        check_config(build_section(Config, {"inputs": inputs, "outputs": outputs}))


async def test_sink_respects_the_receive_maximum_of_the_server():
    """Mosquitto acknowledges at once, so this server holds its acknowledgments back until nothing more arrives."""
    window_sizes = []

    async def read_packet(reader):
        kind, length, shift = (await reader.readexactly(1))[0] >> 4, 0, 0
        while True:
            (byte,) = await reader.readexactly(1)
            length |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return kind, await reader.readexactly(length)

    async def serve(reader, writer):
        await read_packet(reader)
        writer.write(b"\x20\x06\x00\x00\x03\x21\x00\x03")  # CONNACK with a Receive Maximum of 3
        packet_ids = []
        while sum(window_sizes) < 9:
            try:
                _, body = await asyncio.wait_for(read_packet(reader), 0.05 if packet_ids else None)
                packet_ids.append(body[2 + len("changes/all") :][:2])
            except TimeoutError:
                window_sizes.append(len(packet_ids))
                writer.write(b"".join(b"\x40\x02" + packet_id for packet_id in packet_ids))
                packet_ids.clear()
        await reader.read()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        sink = sink_to(SimpleNamespace(port=server.sockets[0].getsockname()[1]))
        await sink.send(events(9))
        await sink.close()
    assert max(window_sizes) <= 3
