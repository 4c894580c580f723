"""The fast path briefly holds the head of a short POST, for clients that write the head and the body separately."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import pytest
import uvicorn
from support.loop_control import advance_loop_clock, run_ready_tasks
from uvicorn.server import ServerState

from triplewire.gates.http import fast_path
from triplewire.gates.http.body_budget import RequestBodyMemoryBudget
from triplewire.gates.http.connection import ConnectionLimits
from triplewire.gates.http.fast_path import FastPathConnection, HttpFastPathState
from triplewire.gates.http.response import EncodedResponse

HEAD = b"POST /update HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\n"


class EchoApplication:
    """An application that echoes the body: 200 on the fast path, 201 over ASGI. /early gets 404 without a read."""

    def create_fast_path_handler(self, _):
        return lambda body, *_: EncodedResponse(200, b"content-length: 4\r\n", body)

    async def __call__(self, scope, receive, send):
        body, more = b"", scope["path"] != "/early"
        while more:
            part = await receive()
            body, more = body + part.get("body", b""), part.get("more_body")
        status, headers = 201 if body else 404, [(b"content-length", b"%d" % len(body))]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})


class Client:
    def __init__(self, reader, writer, state):
        self.reader, self.writer, self.state = reader, writer, state

    async def send(self, *parts):
        """Write each part so that the server receives it separately."""
        for part in parts:
            self.writer.write(part)
            await run_ready_tasks()

    async def response(self):
        head = await asyncio.wait_for(self.reader.readuntil(b"\r\n\r\n"), 30)
        status = int(head.split()[1])
        return status, await self.reader.readexactly(4 if status in {200, 201} else 0)


@pytest.fixture
def connect_client(monkeypatch):
    """A function that connects a client to a server whose fast path waits `wait_s` for a body."""

    @asynccontextmanager
    async def connect(wait_s, keep_alive_s=60):
        monkeypatch.setattr(fast_path, "_MAX_BODY_WAIT_S", wait_s)
        application, state = EchoApplication(), ServerState()
        config = uvicorn.Config(application, log_config=None, access_log=False, timeout_keep_alive=keep_alive_s)
        limits = ConnectionLimits(600, 10, RequestBodyMemoryBudget(2**20))
        protocol = partial(
            FastPathConnection,
            HttpFastPathState(application),
            limits,
            config=config,
            server_state=state,
            app_state={},
        )
        loop = asyncio.get_running_loop()
        async with await loop.create_server(protocol, "127.0.0.1", 0) as server:
            reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
            try:
                yield Client(reader, writer, state)
            finally:
                writer.close()
                await writer.wait_closed()
                await run_ready_tasks()

    return connect


async def test_request_with_headers_and_body_in_separate_writes_takes_the_fast_path(connect_client):
    async with connect_client(60) as client:
        for body in (b"abcd", b"\r\n\r\n", b"efgh"):
            await client.send(HEAD, body)
            assert await client.response() == (200, body)
        await client.send(HEAD + b"\r\n\r\n")
        assert await client.response() == (200, b"\r\n\r\n")
        await client.send(HEAD, b"abcd" + HEAD + b"efgh")
        assert [await client.response() for _ in range(2)] == [(200, b"abcd"), (200, b"efgh")]


@pytest.mark.parametrize(("delay_s", "parts"), [(61, [b"abcd"]), (0, [b"ab", b"cd"])])
async def test_late_or_split_body_takes_the_general_path(connect_client, delay_s, parts):
    async with connect_client(60, keep_alive_s=600) as client:
        await client.send(HEAD)
        await advance_loop_clock(delay_s)
        await client.send(*parts)
        assert await client.response() == (201, b"abcd")


async def test_request_for_an_unknown_path_gets_404_even_if_its_body_never_arrives(connect_client):
    async with connect_client(0.05) as client:
        await client.send(HEAD.replace(b"update", b"early"))
        assert await client.response() == (404, b"")


@pytest.mark.parametrize(
    ("head", "status"),
    [
        (HEAD.replace(b"Host: x", b"Host: x\r\nExpect: 100-continue"), 100),
        (HEAD.replace(b"4\r\n", b"4\r\nexpect: 100-continue\r\n"), 100),
        (HEAD.replace(b"update", b"early").replace(b": 4", b": 40000"), 404),
        (HEAD.replace(b"update", b"early").replace(b"Content-Length: 4", b"Transfer-Encoding: chunked"), 404),
    ],
)
async def test_fast_path_does_not_wait_for_the_body_of_long_chunked_or_100_continue_requests(
    connect_client, head, status
):
    async with connect_client(60) as client:
        await client.send(head)
        assert await client.response() == (status, b"")


async def test_request_awaiting_its_body_is_served_despite_keep_alive_timeout_and_shutdown(connect_client):
    async with connect_client(600) as client:
        await client.send(HEAD + b"abcd", HEAD)
        assert await client.response() == (200, b"abcd")
        await advance_loop_clock(61)
        (served,) = client.state.connections
        served.shutdown()
        await client.send(b"efgh")
        assert await client.response() == (201, b"efgh")


async def test_keep_alive_timeout_is_counted_from_the_last_request(connect_client):
    async with connect_client(600, keep_alive_s=100) as client:
        for _ in range(4):
            await client.send(HEAD + b"abcd")
            assert await client.response() == (200, b"abcd")
            await advance_loop_clock(60)
        await advance_loop_clock(41)
        assert await asyncio.wait_for(client.reader.read(), 30) == b""
