"""Closing a connection to a real MQTT server."""

import asyncio

from support.cancellation import assert_closing_can_be_cancelled
from support.waiting import until

from triplewire.clients.mqtt.client import MqttClient, MqttConnectionFactory
from triplewire.clients.mqtt.settings import MqttSettings


async def test_cancellation_at_any_step_of_closing_reaches_the_caller(mosquitto):
    """Otherwise a broker that is stopped while an output reconnects would never exit."""
    factory = MqttConnectionFactory(MqttSettings(host="127.0.0.1", port=mosquitto.port), 30)
    await assert_closing_can_be_cancelled(factory.connect, MqttClient.close)


async def test_connection_that_ends_right_after_connack_counts_as_closed():
    async def accept_and_close(reader, writer):
        await reader.read(1000)
        writer.write(b"\x20\x02\x01\x00")
        writer.close()

    async with await asyncio.start_server(accept_and_close, "127.0.0.1", 0) as server:
        settings = MqttSettings(host="127.0.0.1", port=server.sockets[0].getsockname()[1], protocol_version="3.1.1")
        client = await MqttConnectionFactory(settings, 30).connect()
        try:
            await until(client.closed_future.done, 10)
        finally:
            await client.close()
