"""Opening the HTTP, WebSocket and stream ports, each with an optional second port for TLS.

One uvicorn server serves both HTTP ports, so they share their limits and their shutdown. The websockets library
serves the WebSocket ports, and the stream ports have their own protocol implementation.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

import uvicorn
from websockets.asyncio.server import Server

from triplewire.broker.config import Config
from triplewire.broker.runtime.addresses import format_address
from triplewire.gates.http.body_budget import RequestBodyMemoryBudget
from triplewire.gates.http.connection import ConnectionLimits, HttpConnection, HttpServer
from triplewire.gates.http.fast_path import FastPathConnection, HttpFastPathState
from triplewire.gates.http.forwarded import ProxyHeadersMiddleware
from triplewire.gates.http.origin_check import OriginCheckMiddleware, ProxyLoginCheckMiddleware
from triplewire.gates.http.prepared import FastPathApplication
from triplewire.gates.http.router import Router
from triplewire.gates.origins import OriginPolicy, create_cookie_policy, create_origin_policy
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.port.protocol import StreamPortConnection
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.workers.workers import StreamWorkerPool
from triplewire.gates.tls import ServerCertificate
from triplewire.gates.websocket.gate import WebSocketGate
from triplewire.gates.websocket.server import create_upgraded_connection, listen

_LISTEN_BACKLOG = 1024


@dataclass(frozen=True, slots=True)
class ListeningAddresses:
    """The addresses of a running broker's ports as host:port, or "" for a port that is not open.

    `links` is the URL at which other nodes of the overlay connect.
    """

    http: str
    websocket: str
    https: str = ""
    wss: str = ""
    stream: str = ""
    stream_tls: str = ""
    links: str = ""


@contextlib.asynccontextmanager
async def open_websocket_ports(
    config: Config,
    gate: WebSocketGate,
    tls: ServerCertificate | None,
    origin_policy: OriginPolicy | None = None,
) -> AsyncIterator[list[Server]]:
    """Open the WebSocket port, and the secure WebSocket port if `tls` is given, for the duration of the block.

    Raises:
        OSError: A port cannot be opened.
    """
    async with contextlib.AsyncExitStack() as stack:
        servers: list[Server] = []
        for certificate in (None,) if tls is None else (None, tls):
            server = await listen(
                gate.serve_connection,
                config.websocket,
                config.limits.message_bytes,
                certificate,
                origin_policy,
            )
            stack.push_async_callback(_close_websocket_server, server, config.websocket.close_timeout_s)
            servers += [server]
        yield servers


async def _close_websocket_server(server: Server, timeout_s: float) -> None:
    server.close()
    # The timeout keeps a client with an unfinished handshake from delaying the shutdown.
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await server.wait_closed()


@contextlib.asynccontextmanager
async def bind_http_sockets(config: Config, tls: ServerCertificate | None) -> AsyncIterator[list[socket.socket]]:
    """Bind the HTTP port, and the HTTPS port if `tls` is given, for the duration of the block.

    Raises:
        OSError: A port cannot be opened.
    """
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(_bind_socket(config.http.host, config.http.port))]
        if tls is not None:
            sockets.append(stack.enter_context(_bind_socket(tls.config.host, tls.config.https_port)))
        yield sockets


@contextlib.asynccontextmanager
async def open_http_ports(
    config: Config,
    router: Router,
    websockets: list[Server],
    tls: ServerCertificate | None,
    quotas: Quotas,
    *,
    sockets: list[socket.socket],
    origin_policy: OriginPolicy | None = None,
) -> AsyncIterator[ListeningAddresses]:
    """Serve HTTP on the `sockets` from `bind_http_sockets`, and yield the addresses of the HTTP and WebSocket ports."""

    def create_websocket(**_: Any) -> Any:
        return create_upgraded_connection(websockets[0], config.websocket, config.limits.message_bytes)

    trusted_proxies = config.http.trusted_proxies
    application: Any = ProxyHeadersMiddleware(router, trusted_proxies) if trusted_proxies else router
    if config.security.provider:
        application = ProxyLoginCheckMiddleware(application, create_cookie_policy(config))
    if origin_policy is not None:
        application = OriginCheckMiddleware(application, origin_policy)
    settings = _build_uvicorn_config(config, application, quotas, application, create_websocket)
    async with _create_http_server(settings, tls, sockets[1] if tls else None).running(sockets[:1]):
        yield _collect_listening_addresses(config, sockets, websockets)


@contextlib.asynccontextmanager
async def open_tracker_port(
    config: Config, application: Callable[..., Any], tls: ServerCertificate | None, quotas: Quotas
) -> AsyncIterator[str]:
    """Open the port of a tracker, with TLS if `tls` is given, and yield its URL.

    Raises:
        OSError: The port cannot be opened.
    """
    host = config.tracker.host
    if (origin_policy := create_origin_policy(config)) is not None:
        application = OriginCheckMiddleware(application, origin_policy)
    with contextlib.closing(_bind_socket(host, config.tracker.port)) as listener:
        settings = _build_uvicorn_config(config, application, quotas)
        async with _create_http_server(settings, tls, listener).running([] if tls else [listener]):
            yield f"{'https' if tls else 'http'}://{_format_socket_address(host, listener)}"


def _create_http_server(
    settings: uvicorn.Config, tls: ServerCertificate | None, tls_socket: socket.socket | None
) -> HttpServer:
    if tls is None or tls_socket is None:
        return HttpServer(settings)
    return HttpServer(settings, lambda create_connection: _listen_with_tls(create_connection, tls_socket, tls))


def _build_uvicorn_config(
    config: Config,
    application: Callable[..., Any],
    quotas: Quotas,
    fast_path_app: FastPathApplication | None = None,
    create_websocket: Any = "none",
) -> uvicorn.Config:
    """Build the settings of a uvicorn server that serves `application` within the configured connection limits.

    With `fast_path_app`, short requests are served without ASGI. `create_websocket` handles upgrades.
    """
    body_budget = RequestBodyMemoryBudget(config.limits.bodies_bytes)
    limits = ConnectionLimits(config.http.header_timeout_s, config.limits.sockets, body_budget, quotas)
    create_connection: Any = (
        partial(HttpConnection, limits)
        if fast_path_app is None
        else partial(FastPathConnection, HttpFastPathState(fast_path_app), limits)
    )
    return uvicorn.Config(
        application,
        http=create_connection,
        ws=create_websocket,
        lifespan="off",
        log_config=None,
        access_log=False,
        server_header=False,
        proxy_headers=False,
        timeout_graceful_shutdown=3,
        timeout_keep_alive=config.http.keep_alive_s,  # type: ignore[arg-type]  # a float works too
    )


@contextlib.asynccontextmanager
async def open_stream_ports(
    config: Config, server: StreamServer, workers: StreamWorkerPool | None, tls: ServerCertificate | None
) -> AsyncIterator[tuple[str, str]]:
    """Open the stream port, and its TLS port if `tls` is given, and yield their addresses ("" without TLS).

    If there are `workers`, they serve the plain port, and `server` serves only the TLS port.

    Raises:
        OSError: A port cannot be opened.
        EngineError: A worker process exited during its start.
    """
    async with contextlib.AsyncExitStack() as stack:
        tls_address = ""
        if tls is not None:
            tls_socket = stack.enter_context(_bind_socket(tls.config.host, tls.config.stream_port))
            tls_address = _format_socket_address(tls.config.host, tls_socket)
            listener = await _listen_with_tls(lambda: StreamPortConnection(server), tls_socket, tls)
            stack.callback(listener.close)
        if workers is None:
            stack.push_async_callback(server.close)
            ports = await server.start()
        else:
            stack.push_async_callback(workers.close)
            ports = await workers.start()
            stack.push_async_callback(server.close)
            await server.start(sockets=[])
        yield format_address(config.stream.host, ports[0]), tls_address


async def _listen_with_tls(
    create_connection: Callable[[], asyncio.Protocol], listener: socket.socket, tls: ServerCertificate
) -> asyncio.Server:
    """Accept TLS connections on a bound socket, with a timeout for the handshake."""
    return await asyncio.get_running_loop().create_server(
        create_connection,
        sock=listener,
        ssl=tls.context,
        ssl_handshake_timeout=tls.config.handshake_s,
        backlog=_LISTEN_BACKLOG,
    )


def _bind_socket(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.create_server((host, port), backlog=_LISTEN_BACKLOG, family=family)
    # Connections inherit this option. asyncio's own event loop sets it only on sockets that name their protocol.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listener


def _collect_listening_addresses(
    config: Config, http_sockets: list[socket.socket], websockets: list[Server]
) -> ListeningAddresses:
    addresses = [_format_socket_address(config.http.host, http_sockets[0])]
    addresses.append(_format_socket_address(config.websocket.host, websockets[0].sockets[0]))
    addresses += [_format_socket_address(config.tls.host, tls_socket) for tls_socket in http_sockets[1:]]
    addresses += [_format_socket_address(config.tls.host, server.sockets[0]) for server in websockets[1:]]
    return ListeningAddresses(*addresses)


def _format_socket_address(host: str, listener: socket.socket) -> str:
    return format_address(host, listener.getsockname()[1])
