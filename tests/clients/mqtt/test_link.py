"""Tests of `ReconnectingMqttSubscriber` against a real MQTT server: no QoS 1 message is lost or delivered twice."""

from __future__ import annotations

import asyncio
import socket
import subprocess
import sys
from contextlib import asynccontextmanager

import pytest
from support.applications import run_service
from support.waiting import until

from triplewire.clients import ClientSettings
from triplewire.clients.mqtt.link import ReconnectingMqttSubscriber
from triplewire.clients.mqtt.settings import MqttSettings


@pytest.fixture
def link_to(mosquitto, quick):
    """Provide a context manager that runs a connected link."""

    @asynccontextmanager
    async def start(**settings):
        link = ReconnectingMqttSubscriber(MqttSettings(host="127.0.0.1", port=mosquitto.port, **settings), quick)
        async with run_service(link.run()):
            await asyncio.wait_for(link.connected_event.wait(), 30)
            yield link

    return start


async def process_messages(link: ReconnectingMqttSubscriber, count: int) -> list[str]:
    """Receive and acknowledge a number of messages, and return their payloads."""
    payloads = []
    for _ in range(count):
        message = await asyncio.wait_for(link.received_message_queue.get(), 30)
        payloads.append(message.payload.decode())
        link.mark_message_processed(message)
    return payloads


async def test_messages_arrive_in_order_with_topic_and_payload(mosquitto, link_to):
    async with link_to() as link, mosquitto.publisher() as publish:
        await publish("a/b", "1")
        await publish("a/ü", b"\xff\x00")
        first, second = await link.received_message_queue.get(), await link.received_message_queue.get()
        assert (first.topic, first.payload, second.topic, second.payload) == ("a/b", b"1", "a/ü", b"\xff\x00")
        assert first.received_at <= second.received_at


async def test_link_does_not_keep_the_payload_of_a_processed_message(mosquitto, link_to):
    async with link_to() as link, mosquitto.publisher() as publish:
        await publish("a", "x" * 100_000)
        message = await link.received_message_queue.get()
        link.mark_message_processed(message)
        assert not message.payload


async def test_only_messages_matching_topic_filters_arrive(mosquitto, link_to):
    async with link_to(topics=("a/#", "b/+/c")) as link, mosquitto.publisher() as publish:
        for topic in ("a/x/y", "b/x/y", "c", "b/x/c"):
            await publish(topic, topic)
        assert await process_messages(link, 2) == ["a/x/y", "b/x/c"]
        assert link.received_message_queue.empty()


async def test_server_holds_back_messages_while_the_limit_of_unacknowledged_ones_is_reached(mosquitto, link_to):
    async with link_to(in_flight=5) as link, mosquitto.publisher() as publish:
        for number in range(50):
            await publish("a", str(number))
        await publish("a", "marker", qos=0)  # QoS 0 is not held back
        await until(lambda: link.received_message_queue.qsize() >= 6)
        assert await process_messages(link, 51) == [*map(str, range(5)), "marker", *map(str, range(5, 50))]


async def test_unacknowledged_messages_are_delivered_to_next_run(mosquitto, link_to):
    async with mosquitto.publisher() as publish:
        async with link_to() as link:
            for number in range(6):
                await publish("a", str(number))
            assert await process_messages(link, 2) == ["0", "1"]
        await publish("a", "while we were away")
        async with link_to() as link:
            assert await process_messages(link, 5) == ["2", "3", "4", "5", "while we were away"]


async def test_broken_connection_loses_and_duplicates_nothing(mosquitto, link_to):
    async with link_to() as link, mosquitto.publisher() as publish:
        for _ in range(10):
            await publish("a", "the same")
        await until(lambda: link.received_message_queue.qsize() == 10)
        pending = await link.received_message_queue.get()
        link._client._client.socket().shutdown(2)
        await until(lambda: not link.connected_event.is_set())
        link.mark_message_processed(pending)  # its acknowledgement can't go out
        await until(link.connected_event.is_set)
        await until(lambda: link.duplicate_message_count == 10)
        assert len(await process_messages(link, 9)) == 9
        await publish("a", "new")
        assert await process_messages(link, 1) == ["new"]
        assert link.received_message_queue.empty()
    async with link_to() as link, mosquitto.publisher() as publish:
        await publish("a", "marker")
        assert await process_messages(link, 1) == ["marker"]  # an unacknowledged message would come first


async def test_server_restart_loses_and_duplicates_nothing(mosquitto, link_to):
    async with link_to() as link:
        async with mosquitto.publisher() as publish:
            for number in range(10):
                await publish("a", str(number))
        assert await process_messages(link, 3) == ["0", "1", "2"]
        mosquitto.stop()
        await until(lambda: not link.connected_event.is_set())
        mosquitto.start()
        await asyncio.wait_for(link.connected_event.wait(), 30)
        async with mosquitto.publisher() as publish:
            await publish("a", "10")
            assert await process_messages(link, 8) == [str(number) for number in range(3, 11)]
            await publish("a", "marker")
            assert await process_messages(link, 1) == ["marker"]


async def test_reused_packet_id_after_lost_session_is_a_new_message(mosquitto, link_to, tmp_path):
    async with link_to() as link:
        async with mosquitto.publisher() as publish:
            for _ in range(4):
                await publish("a", "x")
        await until(lambda: link.received_message_queue.qsize() == 4)
        await process_messages(link, 1)
        mosquitto.stop()
        (tmp_path / "mosquitto.db").unlink()
        await until(lambda: not link.connected_event.is_set())
        mosquitto.start()
        await asyncio.wait_for(link.connected_event.wait(), 30)
        async with mosquitto.publisher() as publish:
            await publish("a", "x")
        assert await process_messages(link, 4) == ["x"] * 4
        assert link.duplicate_message_count == 0


async def test_retained_message_arrives_only_for_new_subscription(mosquitto, link_to):
    async with mosquitto.publisher() as publish:
        await publish("a", "last known", retain=True)
        async with link_to() as link:
            assert await process_messages(link, 1) == ["last known"]
        async with link_to() as link:
            await publish("b", "next")
            assert await process_messages(link, 1) == ["next"]


async def test_qos_0_messages_beyond_the_queue_limit_are_dropped_and_counted(mosquitto, link_to):
    async with link_to(max_queued_qos0_messages=5) as link, mosquitto.publisher() as publish:
        for number in range(8):
            await publish("a", str(number), qos=0)
        await publish("a", "certain")
        await until(lambda: link.received_message_queue.qsize() == 6)
        assert link.dropped_qos0_message_count == 3
        assert await process_messages(link, 6) == ["0", "1", "2", "3", "4", "certain"]


async def test_subscriber_retries_connecting_until_mqtt_server_is_available(mosquitto, quick, caplog):
    mosquitto.stop()
    link = ReconnectingMqttSubscriber(MqttSettings(host="127.0.0.1", port=mosquitto.port), quick)
    async with run_service(link.run()):
        await until(lambda: "no connection to MQTT at 127.0.0.1" in caplog.text)
        mosquitto.start()
        await asyncio.wait_for(link.connected_event.wait(), 30)


@pytest.mark.slow
async def test_silent_server_times_out_and_is_retried(caplog):
    with socket.create_server(("127.0.0.1", 0)) as server:
        settings = MqttSettings(host="127.0.0.1", port=server.getsockname()[1])
        link = ReconnectingMqttSubscriber(
            settings, ClientSettings(timeout_s=0.2, backoff_first_s=0.01, backoff_longest_s=0.02)
        )
        async with asyncio.timeout(30), run_service(link.run()):
            await until(lambda: caplog.text.count("no connection to MQTT") >= 2)


async def test_subscriber_falls_back_to_mqtt_3_1_1_if_server_closes_on_mqtt_5_connect(quick):
    """Some servers of 3.1.1 fail to parse the CONNECT packet of MQTT 5, and close without a CONNACK."""
    versions = []

    async def close_after_connect(reader, writer):
        await reader.readuntil(b"MQTT")
        versions.extend(await reader.readexactly(1))
        writer.close()

    async with await asyncio.start_server(close_after_connect, "127.0.0.1", 0) as server:
        link = ReconnectingMqttSubscriber(
            MqttSettings(host="127.0.0.1", port=server.sockets[0].getsockname()[1]), quick
        )
        async with run_service(link.run()):
            await until(lambda: "closed the connection" in link.last_connection_error)
    assert versions[:2] == [5, 4]


@pytest.mark.slow
def test_without_aiomqtt_only_the_mqtt_adapter_fails_to_import_with_an_install_hint():
    blocked = "import sys; sys.modules['aiomqtt'] = None; import triplewire.conf.monitoring"
    program = [sys.executable, "-P", "-c"]
    others = f"{blocked}.__main__, triplewire.conf.monitoring.storing, triplewire.conf.monitoring.topics_manager"
    subprocess.run([*program, others], check=True)
    done = subprocess.run([*program, f"{blocked}.adapter"], check=False, capture_output=True, text=True)
    assert "'triplewire[mqtt]'" in done.stderr
