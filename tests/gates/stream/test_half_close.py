"""Tests that a half-close delivers the last response and tolerates a reset connection."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct

from support.waiting import until

from triplewire.gates.stream.responses import half_close

from .serving import on_uvloop


class ServerSide(asyncio.Protocol):
    """A protocol that exposes its transport, and a future for the end of the connection."""

    is_disconnected = None
    transport = None

    def connection_made(self, transport):
        self.transport = transport
        self.is_disconnected = asyncio.get_running_loop().create_future()

    def connection_lost(self, exc):
        self.is_disconnected.set_result(exc)


@contextlib.asynccontextmanager
async def connected():
    """Yield the server's protocol and the client's socket of a new connection."""
    created = []

    def make():
        created.append(ServerSide())
        return created[-1]

    server = await asyncio.get_running_loop().create_server(make, "127.0.0.1", 0)
    with contextlib.closing(socket.create_connection(server.sockets[0].getsockname())) as client:
        await until(lambda: created and created[0].transport is not None)
        yield created[0], client
        server.close()


async def check_last_response_arrives():
    async with connected() as (ending, client):
        client.sendall(b"unread" * 1000)
        ending.transport.write(b"bye")
        half_close(ending.transport)
        client.settimeout(30)
        assert await asyncio.to_thread(client.recv, 10) == b"bye"
        assert await asyncio.to_thread(client.recv, 10) == b""
        client.close()
        await asyncio.wait_for(ending.is_disconnected, 30)


async def check_reset_connection_is_dropped():
    async with connected() as (ending, client):
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
        half_close(ending.transport)  # before the loop notices the reset
        await asyncio.wait_for(ending.is_disconnected, 30)


async def test_half_close_delivers_last_response_on_asyncio():
    await check_last_response_arrives()


@on_uvloop
async def test_half_close_delivers_last_response_on_uvloop():
    await check_last_response_arrives()


async def test_half_closing_a_connection_reset_by_the_client_raises_no_error_on_asyncio():
    await check_reset_connection_is_dropped()


@on_uvloop
async def test_half_closing_a_connection_reset_by_the_client_raises_no_error_on_uvloop():
    await check_reset_connection_is_dropped()


class TlsTransport:
    """A transport that, like TLS, cannot be half-closed."""

    closed = False

    def can_write_eof(self):
        return False

    def close(self):
        self.closed = True


def test_tls_connection_is_closed_fully_because_it_cannot_be_half_closed():
    transport = TlsTransport()
    half_close(transport)
    assert transport.closed
