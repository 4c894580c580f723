"""WebSocket handshakes behind a proxy that removes a hop-by-hop header."""

import asyncio
import contextlib
import re
from urllib.parse import urlsplit

import pytest

from triplewire.broker.errors import ConnectionLost
from triplewire.clients.protocol.websocket import ClientWebSocket
from triplewire.clients.settings import ClientSettings


@contextlib.asynccontextmanager
async def run_proxy(target, header):
    """Yield the WebSocket URL of a proxy that forwards the head of one request to `target` without a header."""
    parts = urlsplit(target)

    async def forward(reader, writer):
        head = re.sub(rb"(?im)^%b:.*\n" % header, b"", await reader.readuntil(b"\r\n\r\n"))
        broker_reader, broker_writer = await asyncio.open_connection(parts.hostname, parts.port)
        broker_writer.write(head)
        response = await broker_reader.readuntil(b"\r\n\r\n")
        writer.write(response + await broker_reader.readexactly(int(re.search(rb"(?i)length: (\d+)", response)[1])))
        broker_writer.close()
        writer.close()

    async with await asyncio.start_server(forward, "127.0.0.1", 0) as server:
        yield f"ws://127.0.0.1:{server.sockets[0].getsockname()[1]}{parts.path}"


@pytest.mark.parametrize("header", [b"upgrade", b"connection", b"(upgrade|connection)"])
@pytest.mark.parametrize("port", ["http", "websocket", "stream"])
async def test_client_says_that_a_proxy_has_removed_the_header(broker, port, header):
    target = {"http": f"{broker.http}/subscribe", "websocket": broker.ws, "stream": f"{broker.streams}/events/stream"}
    async with run_proxy(target[port], header) as url:
        with pytest.raises(ConnectionLost, match="a proxy has removed its header Upgrade or Connection"):
            await ClientWebSocket.open(url, ClientSettings())
