"""Opens the ports: HTTP, WebSocket and streams, and the same over TLS.

One uvicorn server has both HTTP ports, so that limits and the end are theirs together; the WebSocket ports are the
websockets library's, the stream ports our own.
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
from triplewire.gates.http.connection import ConnectionLimits, HttpConnection, HttpServer
from triplewire.gates.http.fast_path import FastPath, FastPathConnection
from triplewire.gates.http.forwarded import Forwarded
from triplewire.gates.http.held_bodies import Bodies
from triplewire.gates.http.prepared import Quick
from triplewire.gates.http.router import Router
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.port.protocol import Connection
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.workers.workers import Workers
from triplewire.gates.tls import Certificate
from triplewire.gates.websocket.server import WebSocketGate, listen, upgraded

_BACKLOG = 1024


@dataclass(frozen=True, slots=True)
class Listening:
    """Where a running broker is reached; a host and port in each URL, "" where there is no such port.

    `links` is the URL where other nodes of the overlay reach it.
    """

    http: str
    websocket: str
    https: str = ""
    wss: str = ""
    stream: str = ""
    stream_tls: str = ""
    links: str = ""


@contextlib.asynccontextmanager
async def websocket_ports(
    config: Config, gate: WebSocketGate, tls: Certificate | None
) -> AsyncIterator[list[Server]]:
    """The WebSocket port and, with `tls`, the one over it, until the block ends.

    Raises:
        OSError: a port can't be opened.
    """
    async with contextlib.AsyncExitStack() as stack:
        servers: list[Server] = []
        for certificate in (None,) if tls is None else (None, tls):
            server = await listen(gate.handle, config.websocket, config.limits.message_bytes, certificate)
            stack.push_async_callback(_ended, server, config.websocket.close_timeout_s)
            servers += [server]
        yield servers


async def _ended(server: Server, patience_s: float) -> None:
    server.close()
    # A stranger who has not finished the handshake is not waited for longer than this.
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(patience_s):
            await server.wait_closed()


@contextlib.asynccontextmanager
async def http_ports(
    config: Config, router: Router, websockets: list[Server], tls: Certificate | None, quotas: Quotas
) -> AsyncIterator[Listening]:
    """The HTTP port and, with `tls`, the one over it, until the block ends; where all the ports are.

    Raises:
        OSError: a port can't be opened.
    """

    def websocket_side(**_: Any) -> Any:
        return upgraded(websockets[0], config.websocket, config.limits.message_bytes)

    trusted = config.http.trusted_proxies
    application = Forwarded(router, trusted) if trusted else router
    with contextlib.ExitStack() as stack:
        plain = stack.enter_context(_bound(config.http.host, config.http.port))
        secure = stack.enter_context(_bound(tls.config.host, tls.config.https_port)) if tls else None
        settings = _uvicorn_config(config, application, quotas, application, websocket_side)
        async with _create_http_server(settings, tls, secure).running([plain]):
            yield _listening(config, [plain, *([secure] if secure else [])], websockets)


@contextlib.asynccontextmanager
async def tracker_port(
    config: Config, application: Callable[..., Any], tls: Certificate | None, quotas: Quotas
) -> AsyncIterator[str]:
    """The port of a tracker, over TLS where there is a certificate, until the block ends; where it is, as a URL.

    Raises:
        OSError: it can't be opened.
    """
    host = config.tracker.host
    with contextlib.closing(_bound(host, config.tracker.port)) as bound:
        settings = _uvicorn_config(config, application, quotas)
        async with _create_http_server(settings, tls, bound).running([] if tls else [bound]):
            yield f"{'https' if tls else 'http'}://{_address(host, bound)}"


def _create_http_server(
    settings: uvicorn.Config, tls: Certificate | None, tls_socket: socket.socket | None
) -> HttpServer:
    if tls is None or tls_socket is None:
        return HttpServer(settings)
    return HttpServer(settings, lambda create_connection: _over_tls(create_connection, tls_socket, tls))


def _uvicorn_config(
    config: Config,
    application: Callable[..., Any],
    quotas: Quotas,
    quick: Quick | None = None,
    ws: Any = "none",
) -> uvicorn.Config:
    """`quick`: see `connection_class`; `ws` makes the connection of a request that asks for a WebSocket."""
    bodies = Bodies(config.limits.bodies_bytes)
    limits = ConnectionLimits(config.http.header_timeout_s, config.limits.sockets, bodies, quotas)
    create_connection: Any = (
        partial(HttpConnection, limits)
        if quick is None
        else partial(FastPathConnection, FastPath(quick), limits)
    )
    return uvicorn.Config(
        application,
        http=create_connection,
        ws=ws,
        lifespan="off",
        log_config=None,
        access_log=False,
        server_header=False,
        proxy_headers=False,
        timeout_graceful_shutdown=3,
        timeout_keep_alive=config.http.keep_alive_s,  # type: ignore[arg-type]  # a float does as well
    )


@contextlib.asynccontextmanager
async def stream_ports(
    config: Config, server: StreamServer, workers: Workers | None, tls: Certificate | None
) -> AsyncIterator[tuple[str, str]]:
    """The stream port and, with `tls`, the one over it, until the block ends; where they are, "" where there is none.

    `workers` serve the first where there are any, `server` all else.

    Raises:
        OSError: a port can't be opened.
        EngineError: a worker ended as it began.
    """
    async with contextlib.AsyncExitStack() as stack:
        secure = ""
        if tls is not None:
            bound = stack.enter_context(_bound(tls.config.host, tls.config.stream_port))
            secure = _address(tls.config.host, bound)
            listener = await _over_tls(lambda: Connection(server), bound, tls)
            stack.callback(listener.close)
        if workers is None:
            stack.push_async_callback(server.close)
            ports = await server.start()
        else:
            stack.push_async_callback(workers.close)
            ports = await workers.start()
            stack.push_async_callback(server.close)
            await server.start(sockets=[])
        yield _at(config.stream.host, ports[0]), secure


async def _over_tls(
    protocol: Callable[[], asyncio.Protocol], bound: socket.socket, tls: Certificate
) -> asyncio.Server:
    """Listen there, with a bound on the handshake."""
    return await asyncio.get_running_loop().create_server(
        protocol, sock=bound, ssl=tls.context, ssl_handshake_timeout=tls.config.handshake_s, backlog=_BACKLOG
    )


def _bound(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server((host, port), backlog=_BACKLOG, family=family)


def _listening(config: Config, http: list[socket.socket], websockets: list[Server]) -> Listening:
    places = [_address(config.http.host, http[0])]
    places.append(_address(config.websocket.host, websockets[0].sockets[0]))
    places += [_address(config.tls.host, secure) for secure in http[1:]]
    places += [_address(config.tls.host, server.sockets[0]) for server in websockets[1:]]
    return Listening(*places)


def _address(host: str, bound: socket.socket) -> str:
    return _at(host, bound.getsockname()[1])


def _at(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
