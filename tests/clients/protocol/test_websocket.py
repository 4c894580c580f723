"""Tests of `ClientWebSocket`."""

import socket

import pytest

from triplewire.broker.errors import ConnectionLost
from triplewire.clients.protocol.websocket import ClientWebSocket
from triplewire.clients.settings import ClientSettings

SETTINGS = ClientSettings(max_message_bytes=1000)
UNKNOWN_UNSUBSCRIBE = '{"unsubscribe":{"spuid":"nobody"}}'


@pytest.fixture
def unreachable_url():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"ws://127.0.0.1:{probe.getsockname()[1]}/subscribe"


async def test_receive_returns_the_reply_to_a_sent_message_and_none_after_timeout(fake):
    open_socket = await ClientWebSocket.open(fake.ws, SETTINGS)

    await open_socket.send(UNKNOWN_UNSUBSCRIBE)

    assert "sid_not_found" in await open_socket.receive(30)
    assert await open_socket.receive(0.01) is None
    await open_socket.close()


async def test_unreachable_broker_raises_connection_lost_with_url(unreachable_url):
    with pytest.raises(ConnectionLost, match=unreachable_url):
        await ClientWebSocket.open(unreachable_url, SETTINGS)


async def test_opening_websocket_to_a_plain_http_server_raises_connection_lost(fake):
    url = fake.http.replace("http", "ws") + "/subscribe"

    with pytest.raises(ConnectionLost):
        await ClientWebSocket.open(url, SETTINGS)


async def test_broken_connection_raises_on_receive_and_send(fake):
    open_socket = await ClientWebSocket.open(fake.ws, SETTINGS)
    await open_socket.send(UNKNOWN_UNSUBSCRIBE)
    await open_socket.receive(30)
    fake.drop()

    with pytest.raises(ConnectionLost, match="no close frame"):
        await open_socket.receive(30)
    with pytest.raises(ConnectionLost):
        await open_socket.send(UNKNOWN_UNSUBSCRIBE)
    await open_socket.close()


async def test_oversized_message_ends_connection(fake):
    open_socket = await ClientWebSocket.open(fake.ws, SETTINGS)
    await open_socket.send(UNKNOWN_UNSUBSCRIBE)
    await open_socket.receive(30)

    fake.tell_all("x" * 1001)

    with pytest.raises(ConnectionLost, match="1009"):
        await open_socket.receive(30)
    await open_socket.close()
