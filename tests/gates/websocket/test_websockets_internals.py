"""The undocumented parts of websockets on which `gates/websocket/server.py` relies still exist."""

from __future__ import annotations

import asyncio

import websockets
from websockets.asyncio.client import connect
from websockets.asyncio.server import serve

CONNECTION_ATTRIBUTES = ("data_received", "paused", "protocol", "send_context", "transport")
PROTOCOL_ATTRIBUTES = ("close_rcvd",)


async def test_websockets_has_every_attribute_that_the_server_uses():
    accepted = asyncio.Queue()
    async with serve(accepted.put, "127.0.0.1", 0) as server:
        url = f"ws://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with connect(url, proxy=None):
            connection = await accepted.get()

    protocol = getattr(connection, "protocol", None)
    missing = [f"connection.{name}" for name in CONNECTION_ATTRIBUTES if not hasattr(connection, name)]
    missing += [f"protocol.{name}" for name in PROTOCOL_ATTRIBUTES if not hasattr(protocol, name)]

    assert not missing, (
        f"websockets {websockets.__version__} no longer has {', '.join(missing)}: "
        "adapt gates/websocket/server.py, or lower the upper bound of websockets in pyproject.toml"
    )
