"""Closing a connection to a real MQTT server."""

import asyncio
from itertools import count

from triplewire.clients.mqtt.client import MqttConnectionFactory
from triplewire.clients.mqtt.settings import MqttSettings


async def test_cancellation_at_any_step_of_closing_reaches_the_caller(mosquitto):
    """Otherwise a broker that is stopped while an output reconnects would never exit."""
    factory = MqttConnectionFactory(MqttSettings(host="127.0.0.1", port=mosquitto.port), 30)
    for step_count in count(1):
        client = await factory.connect()
        closing = asyncio.create_task(client.close())
        for _ in range(step_count):
            await asyncio.sleep(0)
        was_running = closing.cancel()
        await asyncio.wait({closing})
        assert closing.cancelled() == was_running, step_count
        if not was_running:
            break
    assert step_count > 1
