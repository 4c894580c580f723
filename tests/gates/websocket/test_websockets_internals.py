"""The undocumented parts of websockets on which the WebSocket gate and the relay links rely still exist."""

from __future__ import annotations

import asyncio

import pytest
import websockets
from websockets.asyncio.client import connect
from websockets.asyncio.server import serve


@pytest.mark.parametrize(
    ("module", "connection_attributes", "protocol_attributes"),
    [
        (
            "gates/websocket/server.py",
            ("data_received", "paused", "protocol", "send_context", "transport"),
            ("close_rcvd", "extensions"),
        ),
        ("gates/websocket/handshake_reader.py", (), ("parse", "parser", "reader")),
        (
            "gates/relay/node/link.py",
            ("data_received", "loop", "paused", "process_event", "protocol", "send_data", "transport"),
            ("data_to_send", "fail", "send_binary", "state"),
        ),
    ],
)
async def test_websockets_has_every_attribute_that_a_module_uses(module, connection_attributes, protocol_attributes):
    accepted = asyncio.Queue()
    async with serve(accepted.put, "127.0.0.1", 0) as server:
        url = f"ws://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with connect(url, proxy=None):
            connection = await accepted.get()

    protocol = getattr(connection, "protocol", None)
    missing = [f"connection.{name}" for name in connection_attributes if not hasattr(connection, name)]
    missing += [f"protocol.{name}" for name in protocol_attributes if not hasattr(protocol, name)]

    assert not missing, (
        f"websockets {websockets.__version__} no longer has {', '.join(missing)}: "
        f"adapt {module}, or lower the upper bound of websockets in pyproject.toml"
    )
