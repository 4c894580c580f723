"""Tests that aiomqtt and paho still have the private attributes that `MqttClient` relies on."""

import inspect
from functools import reduce
from importlib.metadata import version

import aiomqtt
import pytest

OVERRIDDEN_METHODS = {
    "_on_connect": ["client", "userdata", "flags", "reason_code", "properties"],
    "_on_disconnect": ["client", "userdata", "flags", "reason_code", "properties"],
    "_on_message": ["client", "userdata", "message"],
    "_on_publish": ["client", "userdata", "mid", "reason_code", "properties"],
}
ATTRIBUTES = [
    "_client",
    "_client._sock_close",
    "_client._send_pingreq",
    "_client._handle_pingresp",
    "_client._sock_recv",
    "_connected",
    "_disconnected",
    "_loop",
    *OVERRIDDEN_METHODS,
]


def describe_break(problem):
    return (
        f"aiomqtt {version('aiomqtt')} with paho-mqtt {version('paho-mqtt')}: {problem}. "
        "Adapt clients/mqtt/client.py, or exclude this version in pyproject.toml."
    )


@pytest.mark.parametrize("path", ATTRIBUTES)
async def test_private_attribute_of_aiomqtt_or_paho_still_exists(path):
    client = aiomqtt.Client("127.0.0.1")  # never connects

    attribute = reduce(lambda owner, name: getattr(owner, name, None), path.split("."), client)

    assert attribute is not None, describe_break(f"aiomqtt.Client.{path} is gone")


@pytest.mark.parametrize(("name", "parameters"), OVERRIDDEN_METHODS.items())
async def test_overridden_method_is_still_the_paho_callback_with_the_same_parameters(name, parameters):
    client = aiomqtt.Client("127.0.0.1")
    method = getattr(client, name)

    assert getattr(client._client, name[1:]) == method, describe_break(f"paho no longer calls {name}")
    assert list(inspect.signature(method).parameters) == parameters, describe_break(f"{name} has other parameters")
