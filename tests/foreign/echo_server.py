"""WebSocket echo server for the Autobahn test suite. It prints the URLs of its two ports.

It uses the broker's WebSocket port (`listen`) and the upgrade path of its HTTP port (`upgraded`), with the broker's
extensions, limits and timeouts. Only the handler differs.
"""

from __future__ import annotations

import asyncio
import dataclasses
import signal
import socket
from functools import partial
from typing import TYPE_CHECKING, Any

import uvicorn
from websockets.exceptions import ConnectionClosed

from triplewire.broker.config import HttpConfig, WebSocketConfig
from triplewire.gates.http.body_budget import RequestBodyMemoryBudget
from triplewire.gates.http.connection import ConnectionLimits, HttpConnection
from triplewire.gates.websocket.server import create_upgraded_connection, listen

if TYPE_CHECKING:
    from websockets.asyncio.server import ServerConnection

MAX_MESSAGE_BYTES = 16 * 1024 * 1024


async def empty_app(scope: Any, receive: Any, send: Any) -> None:
    """Do nothing: plain HTTP is not under test."""


async def echo(connection: ServerConnection) -> None:
    """Send each message back with the same type."""
    try:
        async for message in connection:
            await connection.send(message)
    except ConnectionClosed:
        pass


async def main() -> None:
    """Open both ports, print their URLs, and wait for SIGTERM."""
    config = dataclasses.replace(WebSocketConfig(), port=0)
    ended = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, ended.set)
    async with await listen(echo, config, MAX_MESSAGE_BYTES) as server:
        host, port = server.sockets[0].getsockname()[:2]
        http = uvicorn.Server(
            uvicorn.Config(
                empty_app,
                http=partial(
                    HttpConnection,
                    ConnectionLimits(HttpConfig().header_timeout_s, 1000, RequestBodyMemoryBudget(2**63)),
                ),
                ws=lambda **_: create_upgraded_connection(server, config, MAX_MESSAGE_BYTES),  # type: ignore[arg-type]
                lifespan="off",
                log_level="critical",
            )
        )
        http.install_signal_handlers = lambda: None
        with socket.create_server((host, 0)) as bound:
            serving = asyncio.create_task(http._serve([bound]))
            print(f"ws://{host}:{port}/subscribe", f"ws://{host}:{bound.getsockname()[1]}/subscribe", flush=True)
            await ended.wait()
            http.should_exit = True
            await serving


if __name__ == "__main__":
    asyncio.run(main())
