"""Runs the MCP server over standard input and output, or over Streamable HTTP."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable, Generator
from contextlib import contextmanager
from dataclasses import dataclass

import uvicorn
from mcp.server.stdio import stdio_server
from mcp.server.transport_security import TransportSecuritySettings

from triplewire.broker.runtime.loopback import is_loopback
from triplewire.broker.runtime.tasks import call_on_stop_signal

from .server import BrokerMcpServer

MCP_ENDPOINT_PATH = "/mcp"
_LOOPBACK_HOSTS = ("127.0.0.1", "localhost", "[::1]")


@dataclass(frozen=True, slots=True)
class McpListenAddress:
    """The address that the server listens on, and the additional Host and Origin headers that it accepts.

    The check prevents DNS rebinding: a web page can make its own name resolve to this machine, but its
    requests then carry that name in the Host header.
    """

    host: str
    port: int
    allowed_hosts: tuple[str, ...] = ()
    allowed_origins: tuple[str, ...] = ()

    @property
    def is_local(self) -> bool:
        """Whether the address is reachable only from this machine."""
        return is_loopback(self.host)

    def build_security_settings(self) -> TransportSecuritySettings:
        """Return the MCP SDK's settings against DNS rebinding: the Host and Origin headers to accept.

        `:*` stands for any port.
        """
        loopback_names = _LOOPBACK_HOSTS if self.is_local else ()
        bound_names = () if self.host in {"0.0.0.0", "::"} else (_format_host_for_url(self.host),)  # noqa: S104 - only compared, not bound
        names = tuple(dict.fromkeys((*loopback_names, *bound_names)))
        return TransportSecuritySettings(
            enable_dns_rebinding_protection=True,
            allowed_hosts=[*names, *(f"{name}:*" for name in names), *self.allowed_hosts],
            allowed_origins=[*(f"http://{name}:*" for name in names), *self.allowed_origins],
        )


class _GracefulUvicornServer(uvicorn.Server):
    """A uvicorn server that calls `on_shutdown` on SIGINT or SIGTERM, and then exits with status 0."""

    def __init__(self, config: uvicorn.Config, on_shutdown: Callable[[], None]) -> None:
        super().__init__(config)
        self._on_shutdown = on_shutdown

    @contextmanager
    def capture_signals(self) -> Generator[None]:
        """Install the signal handlers. Unlike the base class, do not raise the signal again after the shutdown."""
        call_on_stop_signal(self._handle_signal)
        yield

    def _handle_signal(self) -> None:
        self._on_shutdown()
        self.force_exit = self.should_exit  # a second signal forces the exit
        self.should_exit = True


def serve_stdio(mcp_server: BrokerMcpServer) -> None:
    """Serve one client on standard input and output, until it closes them or SIGINT or SIGTERM arrives."""
    shutdown_tasks: set[asyncio.Task[None]] = set()

    async def serve() -> None:
        call_on_stop_signal(lambda: shutdown_tasks.add(asyncio.create_task(_shut_down_and_exit(mcp_server))))
        async with stdio_server() as (read_stream, write_stream):
            await mcp_server.sdk_server.run(
                read_stream, write_stream, mcp_server.sdk_server.create_initialization_options()
            )

    asyncio.run(serve())


async def _shut_down_and_exit(mcp_server: BrokerMcpServer) -> None:
    try:
        async with asyncio.timeout(3):
            await mcp_server.close()
    finally:
        # A thread is blocked reading standard input, and a normal exit would wait for it.
        os._exit(0)


def serve_http(mcp_server: BrokerMcpServer, address: McpListenAddress, on_ready: Callable[[str], None]) -> None:
    """Serve Streamable HTTP until SIGINT or SIGTERM. `on_ready` is called with the URL.

    Raises:
        OSError: The address cannot be bound.
    """
    limits = mcp_server.limits
    app = mcp_server.sdk_server.streamable_http_app(
        streamable_http_path=MCP_ENDPOINT_PATH,
        max_request_body_size=limits.request_bytes,
        session_idle_timeout=limits.idle_s,
        max_sessions=limits.sessions,
        transport_security=address.build_security_settings(),
        host=address.host,
    )
    config = uvicorn.Config(
        app,
        log_config=None,
        access_log=False,
        server_header=False,
        limit_concurrency=limits.connections,
        timeout_graceful_shutdown=2,
        ws="none",
    )
    listener = _create_listening_socket(address)
    try:
        on_ready(f"http://{_format_host_for_url(address.host)}:{listener.getsockname()[1]}{MCP_ENDPOINT_PATH}")
        _GracefulUvicornServer(config, mcp_server.close_resource_update_streams).run(sockets=[listener])
    finally:
        listener.close()


def _create_listening_socket(listen_address: McpListenAddress) -> socket.socket:
    family, _, _, _, address = socket.getaddrinfo(
        listen_address.host, listen_address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
    )[0]
    return socket.create_server(address[:2], family=family, backlog=128)


def _format_host_for_url(host: str) -> str:
    return f"[{host}]" if ":" in host else host
