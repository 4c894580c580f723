import socket

import pytest

from triplewire.broker.errors import ConnectionLost
from triplewire.clients.protocol.sockets import AsyncSocket
from triplewire.clients.settings import ClientSettings

SETTINGS = ClientSettings(max_message_bytes=1000)
HELLO = '{"unsubscribe":{"spuid":"nobody"}}'


@pytest.fixture
def nobody():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"ws://127.0.0.1:{probe.getsockname()[1]}/subscribe"


async def test_texts_go_both_ways_under_asyncio(fake):
    """One message each."""
    open_socket = await AsyncSocket.open(fake.ws, SETTINGS)

    await open_socket.send(HELLO)

    assert "sid_not_found" in await open_socket.receive(30)
    assert await open_socket.receive(0.01) is None
    await open_socket.close()


async def test_a_broker_that_is_away_is_told(nobody):
    """With its URL."""
    with pytest.raises(ConnectionLost, match=nobody):
        await AsyncSocket.open(nobody, SETTINGS)


async def test_a_server_that_knows_no_websockets_is_told(fake):
    """It answers with a status."""
    url = fake.http.replace("http", "ws") + "/subscribe"

    with pytest.raises(ConnectionLost):
        await AsyncSocket.open(url, SETTINGS)


async def test_a_connection_that_breaks_is_told_under_asyncio(fake):
    """While reading, and then while writing."""
    open_socket = await AsyncSocket.open(fake.ws, SETTINGS)
    await open_socket.send(HELLO)
    await open_socket.receive(30)
    fake.drop()

    with pytest.raises(ConnectionLost, match="no goodbye"):
        await open_socket.receive(30)
    with pytest.raises(ConnectionLost):
        await open_socket.send(HELLO)
    await open_socket.close()


async def test_a_message_over_the_bound_ends_the_connection(fake):
    """The bound is a setting."""
    other = await AsyncSocket.open(fake.ws, SETTINGS)
    await other.send(HELLO)
    await other.receive(30)

    fake.tell_all("x" * 1001)

    with pytest.raises(ConnectionLost, match="1009"):
        await other.receive(30)
    await other.close()
