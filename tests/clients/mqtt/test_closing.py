"""Closing a connection to a real MQTT server."""

from support.cancellation import assert_closing_can_be_cancelled

from triplewire.clients.mqtt.client import MqttClient, MqttConnectionFactory
from triplewire.clients.mqtt.settings import MqttSettings


async def test_cancellation_at_any_step_of_closing_reaches_the_caller(mosquitto):
    """Otherwise a broker that is stopped while an output reconnects would never exit."""
    factory = MqttConnectionFactory(MqttSettings(host="127.0.0.1", port=mosquitto.port), 30)
    await assert_closing_can_be_cancelled(factory.connect, MqttClient.close)
