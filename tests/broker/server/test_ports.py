"""Opening and closing a broker's ports, and the addresses that they report."""

from __future__ import annotations

import asyncio
import socket
import ssl
from contextlib import closing

import pytest
from support.certificates import LocalAuthority

from triplewire.broker.config import Config, HttpConfig, StreamGateConfig, TlsConfig, WebSocketConfig
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.server.ports import (
    bind_http_sockets,
    open_http_ports,
    open_stream_ports,
    open_websocket_ports,
)
from triplewire.gates.http.router import Router
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.port.connections import bind_sockets
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.tls import ServerCertificate


class ClosingGate:
    """A WebSocket gate that closes every connection immediately."""

    async def serve_connection(self, connection):
        await connection.close()


@pytest.fixture
def config(tmp_path):
    authority = LocalAuthority(tmp_path)
    files = {"certificate": str(authority.certificate), "key": str(authority.key)}
    return Config(
        http=HttpConfig(port=0),
        websocket=WebSocketConfig(port=0, host="::1"),
        tls=TlsConfig(**files, https_port=0, wss_port=0, stream_port=0),
        stream=StreamGateConfig(port=0),
    )


def make_router(config):
    async def fallback_app(scope, receive, send):
        pass

    return Router(config.http, config.limits, AllowAllAuthority(), fallback_app)


@pytest.mark.parametrize("secure", [False, True])
async def test_http_and_websocket_ports_listen_at_their_reported_addresses_until_closed(config, secure):
    tls = ServerCertificate(config.tls) if secure else None
    async with (
        open_websocket_ports(config, ClosingGate(), tls) as websockets,
        bind_http_sockets(config, tls) as sockets,
        open_http_ports(
            config, make_router(config), websockets, tls, Quotas(config.limits), sockets=sockets
        ) as listening,
    ):
        addresses = [listening.http, listening.websocket, listening.https, listening.wss]
        assert listening.websocket.startswith("[::1]:")
        assert [bool(address) for address in addresses] == [True, True, secure, secure]
        open_ports = [int(address.rpartition(":")[2]) for address in addresses if address]
        assert len(set(open_ports)) == len(open_ports)
        for address in filter(None, addresses):
            host, _, port = address.rpartition(":")
            _, writer = await asyncio.open_connection(host.strip("[]"), int(port))
            writer.close()
            await writer.wait_closed()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("127.0.0.1", open_ports[0])


@pytest.mark.parametrize("secure", [False, True])
async def test_stream_ports_listen_at_their_reported_addresses_until_closed(config, secure):
    tls = ServerCertificate(config.tls) if secure else None
    server = StreamServer({}, AllowAllAuthority(), config.limits, config.stream)
    async with open_stream_ports(config, server, None, tls) as (plain, over_tls):
        assert bool(over_tls) is secure
        context = ssl.create_default_context(cafile=config.tls.certificate)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        for address, tls_context in ((plain, None), *([(over_tls, context)] if secure else [])):
            port = int(address.rpartition(":")[2])
            reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=tls_context)
            writer.write(b"GET /nothing/stream HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            assert (await reader.read()).startswith(b"HTTP/1.1 404 ")
            writer.close()
            await writer.wait_closed()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("127.0.0.1", int(plain.rpartition(":")[2]))


async def test_port_in_use_fails_the_start_and_closes_the_other_ports(config):
    with socket.create_server(("127.0.0.1", 0)) as occupied:
        port = occupied.getsockname()[1]
        conflicting = Config(http=HttpConfig(port=port), websocket=WebSocketConfig(port=0))
        with pytest.raises(OSError, match="in use"):
            async with (
                open_websocket_ports(conflicting, ClosingGate(), None) as websockets,
                bind_http_sockets(conflicting, None) as sockets,
                open_http_ports(
                    conflicting,
                    make_router(conflicting),
                    websockets,
                    None,
                    Quotas(conflicting.limits),
                    sockets=sockets,
                ),
            ):
                pytest.fail("it listens")
        assert not websockets[0].is_serving()


async def test_accepted_connections_send_small_writes_without_delay(config):
    """Otherwise the body of a response waits until the client has acknowledged its head, which can take 40 ms."""
    transports = asyncio.Queue()

    class RecordingProtocol(asyncio.Protocol):
        def connection_made(self, transport):
            transports.put_nowait(transport)

    loop = asyncio.get_running_loop()
    async with bind_http_sockets(config, None) as http_listeners:
        for listener in (*http_listeners, *bind_sockets("127.0.0.1", 0)):
            async with await loop.create_server(RecordingProtocol, sock=listener):
                with socket.create_connection(listener.getsockname()), closing(await transports.get()) as transport:
                    assert transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
